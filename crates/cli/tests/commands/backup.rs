//! Backups of a server under load: what a server finds in them is what a crash at that moment would have
//! left.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use milepost_client::groups::{Committed, alter};
use milepost_client::{
    Address, Cluster, Options, OutgoingRecord, Partitioning, Producer, ProducerOptions, TopicPartition,
};
use milepost_model::{Offset, PartitionIndex, Timestamp};

use crate::commands::support::{Server, eventually, run_alone};

const PARTITIONS: i32 = 3;
/// Longer than a stall of a shared disk. The clients also retry for this long after the test has killed the
/// server.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(30);
/// Limits the number of records, because the test reads most of them four times.
const PAUSE_BETWEEN_BATCHES: Duration = Duration::from_millis(10);
/// Small files, so that segments are removed, journal files are used again, and checkpoints follow each other
/// while a backup runs.
const SETTINGS: [&str; 6] = [
    "--set",
    "milepost.checkpoint.journal.bytes=1048576",
    "--set",
    "log.segment.bytes=1048576",
    "--set",
    "log.retention.check.interval.ms=100",
];

/// Clients that write to all partitions, and commit offsets, until they are told to stop or the server is
/// gone.
struct Load {
    /// The number of acknowledged records, and the acknowledged committed offset, of each partition.
    acknowledged: Vec<Arc<(AtomicI64, AtomicI64)>>,
    stop: Arc<AtomicBool>,
    clients: Vec<JoinHandle<()>>,
}

impl Load {
    fn start(server: &Server) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let mut load = Self { acknowledged: Vec::new(), stop: Arc::clone(&stop), clients: Vec::new() };
        for partition in (0..PARTITIONS).map(PartitionIndex) {
            let (stop, acknowledged) = (Arc::clone(&stop), Arc::<(AtomicI64, AtomicI64)>::default());
            load.acknowledged.push(Arc::clone(&acknowledged));
            let address: Address = server.bootstrap.parse().unwrap();
            load.clients.push(std::thread::spawn(move || {
                let options = Options { timeout: CLIENT_TIMEOUT, ..Options::default() };
                let mut cluster = Cluster::connect(vec![address], options).unwrap();
                write(&mut cluster, partition, &stop, &acknowledged);
            }));
        }
        load
    }

    fn now(&self) -> Vec<(i64, i64)> {
        let of = |counters: &Arc<(AtomicI64, AtomicI64)>| {
            (counters.0.load(Ordering::SeqCst), counters.1.load(Ordering::SeqCst))
        };
        self.acknowledged.iter().map(of).collect()
    }

    fn end(self) {
        self.stop.store(true, Ordering::SeqCst);
        self.clients.into_iter().for_each(|client| client.join().unwrap());
    }
}

/// Writes numbered records, and commits their number after each batch.
fn write(
    cluster: &mut Cluster,
    partition: PartitionIndex,
    stop: &AtomicBool,
    acknowledged: &(AtomicI64, AtomicI64),
) {
    let partitioning = Partitioning::Fixed(partition);
    let options = ProducerOptions { partitioning, ..ProducerOptions::default() };
    let mut producer = Producer::open(cluster, "t", options).unwrap();
    // The server deletes old records.
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap().as_millis();
    let timestamp = Timestamp(i64::try_from(now).unwrap());
    let mut next = 0;
    while !stop.load(Ordering::SeqCst) {
        for _ in 0..20 {
            let value = Some(format!("{next:0>2000}").into_bytes());
            let record = OutgoingRecord { timestamp, key: None, value, headers: Vec::new() };
            if producer.send(cluster, record).is_err() {
                return;
            }
            next += 1;
        }
        if producer.flush(cluster).is_err() || producer.delivery().failed > 0 {
            return;
        }
        acknowledged.0.store(next, Ordering::SeqCst);
        let committed = Committed { offset: Offset(next), leader_epoch: None, metadata: String::new() };
        let offsets = BTreeMap::from([(TopicPartition::new("t", partition), committed)]);
        // Each partition has a group of its own, so that the clients do not wait for each other.
        match alter(cluster, &format!("g{partition}"), &offsets) {
            Ok(altered) if altered.values().all(Result::is_ok) => {}
            _ => return,
        }
        acknowledged.1.store(next, Ordering::SeqCst);
        std::thread::sleep(PAUSE_BETWEEN_BATCHES);
    }
}

/// All records and committed offsets of a server, after a check that each record has its number as offset.
fn content(server: &Server) -> Vec<(i64, i64)> {
    (0..PARTITIONS)
        .map(|partition| {
            let partition = partition.to_string();
            let read = ["consume", "t", "--partition", &partition, "--until-end", "--format", "%o %v"];
            let lines = server.run(&read).lines();
            for (number, line) in lines.iter().enumerate() {
                assert_eq!(*line, format!("{number} {number:0>2000}"), "partition {partition}");
            }
            let described = server.run(&["group", "describe", &format!("g{partition}"), "--format", "json"]);
            let partitions = &described.json()["groups"][0]["partitions"];
            let of_partition = partitions
                .as_array()
                .unwrap()
                .iter()
                .find(|entry| entry["partition"] == partition.parse::<i32>().unwrap());
            (i64::try_from(lines.len()).unwrap(), of_partition.unwrap()["offset"].as_i64().unwrap())
        })
        .collect()
}

fn path(path: &Path) -> &str {
    path.to_str().unwrap()
}

#[test]
fn backups_under_load_have_every_acknowledged_record_and_committed_offset() {
    let server = Server::start_with(tempfile::tempdir().unwrap(), &SETTINGS);
    server.run(&["topic", "create", "t", "--partitions", "3"]).ok();
    // A second topic whose segments are removed all the time.
    server.run(&["topic", "create", "short", "--config", "retention.bytes=1048576"]).ok();
    let load = Load::start(&server);
    eventually("the clients write", || load.now().iter().all(|(_, committed)| *committed > 500));
    let data = server.folder.path().join("data");
    let backups = tempfile::tempdir().unwrap();
    let mut before = Vec::new();
    for number in 0..3 {
        let lines = "x".repeat(1000) + "\n";
        server.run_with(&["produce", "short"], &lines.repeat(3000)).ok();
        before.push(load.now());
        let to = backups.path().join(number.to_string()).join("data");
        let ran =
            run_alone(&["backup", "--data-dir", path(&data), path(&to), "--format", "json"], backups.path());
        assert!(ran.json()["bytes"].as_u64().unwrap() > 1_000_000);
    }
    eventually("the load goes on", || load.now().iter().zip(&before[2]).all(|(now, before)| now > before));
    let at_the_end = load.now();
    // Dropping a server kills it.
    let folder = {
        let mut server = server;
        std::mem::replace(&mut server.folder, tempfile::tempdir().unwrap())
    };
    load.end();
    let original = Server::start_in(folder);
    let last = content(&original);
    for (found, acknowledged) in last.iter().zip(&at_the_end) {
        assert!(found.0 >= acknowledged.0 && found.1 >= acknowledged.1, "{found:?} {acknowledged:?}");
    }
    for (number, before) in before.into_iter().enumerate() {
        let folder = tempfile::tempdir_in(backups.path()).unwrap();
        let to = folder.path().join("data");
        std::fs::rename(backups.path().join(number.to_string()).join("data"), &to).unwrap();
        let checked = run_alone(&["check", path(&to), "--format", "json"], backups.path()).json();
        assert_eq!((&checked["sound"], &checked["groups"]), (&true.into(), &3.into()), "{checked}");
        let restored = Server::start_in(folder);
        for ((found, before), last) in content(&restored).iter().zip(&before).zip(&last) {
            assert!(found.0 >= before.0 && found.0 <= last.0, "records: {before:?}, {found:?}, {last:?}");
            assert!(found.1 >= before.1 && found.1 <= last.1, "offsets: {before:?}, {found:?}, {last:?}");
        }
    }
}

#[test]
fn a_backup_never_overwrites_anything() {
    let server = Server::start();
    let folder = server.folder.path();
    let data = folder.join("data");
    let backup = |to: &str| run_alone(&["backup", "--data-dir", path(&data), to], folder);
    let said = backup("copy").ok();
    assert!(said.contains("to check the copy: milepost check copy"), "{said}");
    let again = backup("copy");
    assert!(again.code == 1 && again.stderr.contains("copy already exists"), "{again:?}");
    std::fs::create_dir(folder.join("other.incomplete")).unwrap();
    let interrupted = backup("other");
    assert!(interrupted.code == 1 && interrupted.stderr.contains("was interrupted"), "{interrupted:?}");
    let none = run_alone(&["backup", "--data-dir", "copy/journal", "third"], folder);
    assert!(none.code == 1 && none.stderr.contains("is not a data folder"), "{none:?}");
    assert!(!folder.join("third").exists() && !folder.join("third.incomplete").exists());
}

#[test]
fn a_damaged_partition_is_reported_and_the_others_are_copied() {
    let mut server = Server::start();
    for topic in ["lost", "kept"] {
        server.run(&["topic", "create", topic]).ok();
        server.run_with(&["produce", topic], "one\n").ok();
    }
    server.stop();
    let folder = server.folder.path();
    std::fs::remove_file(folder.join("data/lost-0/00000000000000000000.log")).unwrap();
    let ran = run_alone(&["backup", "--data-dir", "data", "restored/data"], folder);
    assert!(ran.code == 0 && ran.stderr.contains("lost-0 is damaged in the data folder"), "{ran:?}");
    let restored = tempfile::tempdir().unwrap();
    std::fs::rename(folder.join("restored/data"), restored.path().join("data")).unwrap();
    let restored = Server::start_in(restored);
    assert_eq!(restored.run(&["consume", "kept", "--until-end"]).lines(), ["one"]);
}

#[test]
fn a_restored_backup_has_the_retention_of_its_server() {
    let server = Server::start_with(tempfile::tempdir().unwrap(), &["--set", "log.retention.hours=2160"]);
    server.run(&["topic", "create", "t"]).ok();
    let restored = tempfile::tempdir().unwrap();
    run_alone(&["backup", "--data-dir", "data", path(&restored.path().join("data"))], server.folder.path())
        .ok();
    // Retention by time pauses after a start, so the tests of the node show what this setting keeps.
    let settings = Server::start_in(restored).run(&["topic", "config", "t", "--all"]).lines();
    assert!(
        settings.iter().any(|line| line.starts_with("retention.ms") && line.contains("7776000000")),
        "{settings:?}"
    );
}

/// A server with a record, and its backup in the folder `copy`.
fn backed_up() -> Server {
    let server = Server::start();
    server.run(&["topic", "create", "t"]).ok();
    server.run_with(&["produce", "t"], "one\n").ok();
    run_alone(&["backup", "--data-dir", "data", "copy"], server.folder.path()).ok();
    server
}

#[test]
fn half_a_backup_is_not_sound_and_no_server_starts_with_it() {
    let server = backed_up();
    let folder = server.folder.path();
    let run = |command: &str| run_alone(&command.split(' ').collect::<Vec<_>>(), folder);
    assert_eq!(run("check copy --format json").json()["findings"], serde_json::json!([]));
    let journal = std::fs::read_dir(folder.join("copy/journal")).unwrap().map(|file| file.unwrap().path());
    let mut journal: Vec<_> = journal.filter(|path| path.extension().unwrap() == "journal").collect();
    journal.sort();
    std::fs::remove_file(journal.pop().unwrap()).unwrap();
    let cut = std::fs::File::options().write(true).open(journal.pop().unwrap()).unwrap();
    cut.set_len(cut.metadata().unwrap().len() - 100).unwrap();
    for (missing, rule) in [
        (None, "backup-incomplete"),
        (Some("milepost.contents"), "backup-incomplete"),
        (Some("milepost.format"), "other-format"),
    ] {
        if let Some(name) = missing {
            std::fs::remove_file(folder.join("copy").join(name)).unwrap();
        }
        let checked = run("check copy --format csv");
        assert!(checked.code == 1 && checked.stdout.contains(rule), "{checked:?}");
        assert!(!checked.stdout.contains("torn-tail"), "{checked:?}");
        for command in [
            "serve --listen 127.0.0.1:0 --data-dir copy",
            "backup --data-dir copy again",
            "import --from copy",
        ] {
            assert_eq!(run(command).code, 1, "{command} without {missing:?}");
        }
    }
}

#[test]
fn the_data_folder_and_its_backup_are_private() {
    use std::os::unix::fs::PermissionsExt as _;
    fn open_to_others(path: &Path) -> Vec<std::path::PathBuf> {
        let is_open = std::fs::metadata(path).is_ok_and(|found| found.permissions().mode() & 0o077 != 0);
        let below = std::fs::read_dir(path)
            .into_iter()
            .flatten()
            .flat_map(|entry| open_to_others(&entry.unwrap().path()));
        below.chain(is_open.then(|| path.to_owned())).collect()
    }
    let mut server = backed_up();
    server.stop();
    let folder = std::mem::replace(&mut server.folder, tempfile::tempdir().unwrap());
    let [data, copy] = ["data", "copy"].map(|name| folder.path().join(name));
    assert_eq!([open_to_others(&data), open_to_others(&copy)].concat(), Vec::<std::path::PathBuf>::new());
    std::fs::set_permissions(&data, std::fs::Permissions::from_mode(0o755)).unwrap();
    let _server = Server::start_in(folder);
    assert!(open_to_others(&data).is_empty());
}

#[test]
fn a_server_with_a_cluster_id_starts_only_with_the_data_of_that_cluster() {
    let server = backed_up();
    server.run(&["group", "create", "g", "0", "--topic", "t", "--yes"]).ok();
    let exported = server.run(&["group", "export", "--all"]).lines();
    let header: serde_json::Value = serde_json::from_str(&exported[0]).unwrap();
    let setting = format!("milepost.cluster.id={}", header["cluster_id"].as_str().unwrap());
    for (data, setting, words) in [
        ("empty", setting.as_str(), "the data folder is empty"),
        ("copy", "milepost.cluster.id=other", "this server to other"),
    ] {
        let ran = run_alone(
            &["serve", "--listen", "127.0.0.1:0", "--data-dir", data, "--set", setting],
            server.folder.path(),
        );
        assert!(ran.code == 1 && ran.stderr.contains(words), "{ran:?}");
    }
    let restored = tempfile::tempdir().unwrap();
    std::fs::rename(server.folder.path().join("copy"), restored.path().join("data")).unwrap();
    assert_eq!(
        Server::start_with(restored, &["--set", &setting]).run(&["consume", "t", "--until-end"]).lines(),
        ["one"]
    );
}
