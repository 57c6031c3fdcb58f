//! `milepost import`: creates a data folder from that of a stopped Kafka broker, or fills the store of a new
//! cluster.

use std::fmt::Display;
use std::path::{Path, PathBuf};

use clap::Args;
use milepost_config::Loader;
use milepost_config::random::Random as _;
use milepost_data_folder::backup::Copied;
use milepost_data_folder::import::{
    self, Import as Order, Imported, Incomplete, Mode, NoMetadata, Progress, Scope, Stage, Unclean,
    is_data_folder, read_data_folder,
};
use milepost_engine_shared::VolumeSettings;
use milepost_kafka_admin::counted;
use milepost_ops::quote;
use milepost_server::{SystemClock, SystemRandom};
use milepost_store_backends::RemoteStore;

use super::backup::{scratch, store};
use crate::cluster_flags::Format;
use crate::failure::{Failure, say};
use crate::meter::{Meter, Reading};
use crate::paths::folder;
use crate::{documents, output};

/// The flags of `import`.
#[derive(Debug, Args)]
pub(crate) struct Import {
    /// Data folder of the stopped broker (its log.dirs), or a copy of it
    ///
    /// With --store, the --from folder can also be the data folder of a stopped milepost server, or a backup.
    #[arg(long, value_name = "DIR", value_parser = folder())]
    from: PathBuf,
    /// Data folder to create; an interrupted import continues there
    #[arg(long, value_name = "DIR", value_parser = folder(), default_value = "./milepost-data")]
    data_dir: PathBuf,
    /// Fill the store of a new cluster instead of a data folder
    ///
    /// --store names the bucket or database that holds a milepost cluster's data. It takes the same address
    /// and credentials as `milepost serve --store`. Start the servers after the import.
    #[arg(long, value_name = "ADDRESS", conflicts_with = "data_dir")]
    store: Option<String>,
    /// Import only committed offsets and groups, but no topics
    #[arg(long)]
    offsets_only: bool,
    /// Import even if the broker did not shut down cleanly
    ///
    /// With --accept-unclean, milepost imports each partition up to its last complete record batch.
    #[arg(long)]
    accept_unclean: bool,
    /// Import even if Kafka's metadata log is missing, or lacks a topic
    ///
    /// The ACLs, SCRAM users and topic settings are in the folder __cluster_metadata-0. Without it, the
    /// result has no ACLs and no users, and its topics keep all records.
    #[arg(long)]
    accept_no_metadata: bool,
    /// Import a Kafka folder that lacks some topics or partitions
    #[arg(long)]
    accept_incomplete: bool,
    /// Read and check everything, but write nothing
    #[arg(long)]
    dry_run: bool,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
}

impl Import {
    fn mode(&self) -> Mode {
        if self.dry_run { Mode::CheckOnly } else { Mode::Write }
    }
}

pub(crate) fn run(import: &Import) -> Result<(), Failure> {
    let mut meter = Meter::default();
    let imported = match &import.store {
        Some(address) => into_store(import, address, &mut meter),
        None => into_folder(import, &import.data_dir, &mut meter),
    };
    meter.end();
    let imported = imported?;
    match import.format {
        Format::Text => output::print(&sentences(import, &imported)),
        Format::Json => output::print_json(&documents::import::Import::new(import.mode(), &imported)),
    }
}

fn into_folder(import: &Import, to: &Path, meter: &mut Meter) -> Result<Imported, Failure> {
    let order = Order {
        from: import.from.clone(),
        to: to.to_owned(),
        scope: if import.offsets_only { Scope::OffsetsOnly } else { Scope::Everything },
        unclean: if import.accept_unclean { Unclean::Accept } else { Unclean::Refuse },
        no_metadata: if import.accept_no_metadata { NoMetadata::Accept } else { NoMetadata::Refuse },
        incomplete: if import.accept_incomplete { Incomplete::Accept } else { Incomplete::Refuse },
        mode: import.mode(),
    };
    let settings = Loader::default().finish().map_err(|error| Failure::Usage(error.to_string()))?;
    let clock = SystemClock::default();
    import::import(&order, &settings, &|| clock.now(), &mut SystemRandom, &mut |done| {
        show_progress(meter, done);
    })
    .map_err(failed)
}

/// Fills the store of a new cluster. The folder of a Kafka broker is converted into a temporary data folder
/// first.
fn into_store(import: &Import, address: &str, meter: &mut Meter) -> Result<Imported, Failure> {
    let is_milepost_folder = is_data_folder(&import.from);
    if is_milepost_folder && import.offsets_only {
        return Err(Failure::Usage(
            "--offsets-only needs the folder of a Kafka broker; to move only the offsets of a milepost server, use group export".to_owned(),
        ));
    }
    let store = store(address)?;
    milepost_engine_shared::require_new(&mut *store.connect()).map_err(failed)?;
    if let Some(id) = milepost_cluster::named_cluster(&mut *store.connect()).map_err(failed)? {
        return Err(failed(format!(
            "the store still has objects of the cluster {id}; specify a new path or database"
        )));
    }
    if is_milepost_folder {
        return upload(&import.from, &store, import.mode(), meter);
    }
    let converted = tempfile::TempDir::with_prefix("milepost-import-")
        .map_err(|error| failed(format!("cannot create a temporary folder: {error}")))?;
    let imported = into_folder(import, converted.path(), meter)?;
    if import.mode() == Mode::Write {
        upload(converted.path(), &store, Mode::Write, meter)?;
    }
    Ok(imported)
}

fn upload(folder: &Path, store: &RemoteStore, mode: Mode, meter: &mut Meter) -> Result<Imported, Failure> {
    let now = SystemClock::default().now();
    let read =
        read_data_folder(folder, [scratch()?, scratch()?], now, &mut |done| show_progress(meter, done));
    let (imported, whole) = read.map_err(failed)?;
    if mode != Mode::Write {
        return Ok(imported);
    }

    let settings = VolumeSettings::default();
    let on_progress = &mut |copied| show_upload(meter, copied);
    milepost_engine_shared::import(&mut *store.connect(), whole, new_attempt_id(), &settings, on_progress)
        .map_err(failed)?;
    if let Some(id) = &imported.cluster_id
        && let Err(error) = milepost_cluster::name_cluster(&mut *store.connect(), id)
    {
        say(&format!(
            "the import is complete, and the first server will record the id of the cluster: {error}"
        ));
    }
    Ok(imported)
}

/// A random number that tells the objects of this run from all others.
pub(super) fn new_attempt_id() -> u128 {
    let mut attempt = [0; 16];
    SystemRandom.fill(&mut attempt);
    u128::from_le_bytes(attempt)
}

pub(super) fn show_upload(meter: &mut Meter, copied: Copied) {
    meter.show(Reading {
        verb: "uploaded",
        done: copied.files,
        total: copied.total_files,
        things: "files",
        bytes: copied.bytes,
    });
}

pub(super) fn show_progress(meter: &mut Meter, progress: Progress) {
    let verb = match progress.stage {
        Stage::Checking => "checked",
        Stage::Writing => "wrote",
    };
    meter.show(Reading {
        verb,
        done: progress.partitions,
        total: progress.total,
        things: "partitions",
        bytes: progress.bytes,
    });
}

pub(super) fn failed(error: impl Display) -> Failure {
    Failure::Failed(error.to_string())
}

fn sentences(import: &Import, imported: &Imported) -> String {
    let verb = if import.dry_run { "would import" } else { "imported" };
    let partitions: usize = imported.topics.iter().map(|(_, partitions)| partitions).sum();
    let mut text = format!(
        "{verb} {} of {} from {} of __consumer_offsets, and {} with {}; {} bytes\n",
        counted(imported.committed_offsets, "committed offset"),
        counted(imported.groups, "group"),
        counted(imported.offsets_partitions, "partition"),
        counted(imported.topics.len(), "topic"),
        counted(partitions, "partition"),
        imported.bytes
    );
    if imported.acls + imported.users > 0 {
        text += &format!(
            "{verb} {} and {}; give the server Kafka's settings for listeners and the authorizer\n",
            counted(imported.acls, "ACL"),
            counted(imported.users, "user")
        );
    }
    for torn in &imported.torn_ends {
        text += &format!(
            "skipped: {} from byte {} on, because the batch there is incomplete\n",
            torn.path.display(),
            torn.position
        );
    }
    for topic in &imported.left_out {
        text += &format!("skipped: the internal topic {topic}\n");
    }
    if !imported.missing_topics.is_empty() {
        text += &format!(
            "some committed offsets are of topics that do not exist: {}. If you create such a topic, delete these offsets \
             first\n",
            imported.missing_topics.join(", ")
        );
    }
    if imported.open_transactions > 0 {
        text += &format!(
            "{} did not end; their offsets stay pending\n",
            counted(imported.open_transactions, "transaction")
        );
    }
    if !is_data_folder(&import.from) {
        text += &sentences_on_settings(imported);
    }
    if !import.dry_run && import.store.is_some() {
        // The text does not repeat the address of the store, which may contain a password.
        text +=
            "to start the cluster, run milepost serve with the same --store, and a --node for each server\n";
    } else if !import.dry_run {
        let flag = quote::flag("--data-dir", &import.data_dir.to_string_lossy());
        text += &format!("to start the server: {}\n", quote::command("serve", [], &flag));
    }
    text
}

fn sentences_on_settings(imported: &Imported) -> String {
    let mut text = String::new();
    for (topic, name) in &imported.skipped_settings {
        text += &format!("skipped: the setting {name} of topic {topic}, which milepost does not accept\n");
    }
    let unknown = imported.topics_without_settings.len();
    if unknown > 0 {
        text += &format!(
            "found no settings for {}; retention.ms=-1 and retention.bytes=-1 keep all records there until you change them\n",
            counted(unknown, "topic")
        );
    }
    if unknown < imported.topics.len() {
        text += "the folder does not have Kafka's configuration file, so give the server Kafka's log.cleanup.policy; \
                 log.retention.ms is -1, unless kafka-configs has set it\n";
    }
    text
}
