//! The data folder of a Kafka broker, which `milepost import` reads. The first byte of an input selects a
//! file, the rest is its content.

use std::fs;
use std::path::Path;

use milepost_config::Loader;
use milepost_data_folder::import::{Import, Incomplete, Mode, NoMetadata, Scope, Unclean, import};
use milepost_server::{SystemClock, SystemRandom};
use tempfile::tempdir;

use crate::{Memory, Target};

pub(crate) const TARGET: Target = Target {
    name: "kafka_folder",
    parse,
    // Batches may decompress to as much as the largest request.
    memory: Memory { fixed_bytes: 256 << 20, per_input_byte: 100 },
    mutations: 1000,
};

/// The files of a folder, with a valid content of each.
const FILES: [(&str, &[u8]); 7] = [
    ("__consumer_offsets-0/00000000000000000000.log", b""),
    ("orders-0/00000000000000000000.log", b""),
    ("orders-0/partition.metadata", b"version: 0\ntopic_id: dG9waWMgaWQ6IG9yZGVycw\n"),
    ("meta.properties", b"version=1\ncluster.id=a-cluster\nnode.id=1\n"),
    ("log-start-offset-checkpoint", b"0\n1\norders 0 0\n"),
    (".kafka_cleanshutdown", b"{\"version\":0,\"brokerEpoch\":5}"),
    ("__cluster_metadata-0/00000000000000000000.log", b""),
];

fn parse(input: &[u8]) {
    let Some((number, content)) = input.split_first() else { return };
    let folder = tempdir().expect("there is a folder for temporary files");
    for (index, (name, valid)) in FILES.iter().enumerate() {
        let content = if index == usize::from(*number) % FILES.len() { content } else { valid };
        put(&folder.path().join(name), content);
    }
    let order = Import {
        from: folder.path().to_owned(),
        to: folder.path().join("imported"),
        scope: Scope::Everything,
        unclean: Unclean::Accept,
        no_metadata: NoMetadata::Accept,
        incomplete: Incomplete::Refuse,
        mode: Mode::CheckOnly,
    };
    let settings = Loader::default().finish().expect("the defaults are valid");
    let clock = SystemClock::default();
    let _ = import(&order, &settings, &|| clock.now(), &mut SystemRandom, &mut |_| {});
}

fn put(path: &Path, content: &[u8]) {
    fs::create_dir_all(path.parent().expect("the file is in a folder")).expect("the folder is writable");
    fs::write(path, content).expect("the folder is writable");
}
