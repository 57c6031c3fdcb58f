//! The reader of `__consumer_offsets` reads only what is new, unless its cache may differ from the log.

use std::sync::Arc;
use std::time::{Duration, Instant};

use milepost_client::{Clock, Cluster, Metadata, Options, TimeSource};
use milepost_kafka_admin::log_reader::{Cache, LogReader, Pass, Route, Summarize};
use milepost_kafka_admin::offsets_topic::TOPIC;
use milepost_model::{PartitionIndex, Timestamp, TopicId};

use crate::commands::doctor_history::{ago, committed, server_with_offsets};
use crate::commands::exporter::series;
use crate::commands::group_describe::commit;
use crate::commands::interfaces::word;
use crate::commands::proxy::{FETCH, LIST_OFFSETS, Proxied};
use crate::commands::support::{Server, eventually};

/// The log is large enough for the cache.
const COMMITS: i64 = 4_000;
const HOUR_MS: i64 = 3_600_000;

struct HoursLater(i64);

impl TimeSource for HoursLater {
    fn now(&self) -> Timestamp {
        ago(-self.0 * HOUR_MS)
    }

    fn instant(&self) -> Instant {
        Instant::now()
    }

    fn sleep(&self, pause: Duration) {
        std::thread::sleep(pause);
    }
}

fn connect(server: &Server, hours_later: i64) -> Cluster {
    let options = Options { clock: Clock::new(Arc::new(HoursLater(hours_later))), ..Options::default() };
    Cluster::connect(vec![server.bootstrap.parse().unwrap()], options).unwrap()
}

/// Reads as a new process would, and returns the size of what it has fetched.
fn fetched_bytes(cache: &Cache, mut cluster: Cluster, metadata: &Metadata) -> u64 {
    let log = Arc::new(LogReader::new(Some(cache.clone()), 1));
    let route =
        Route { starts: [(PartitionIndex(0), None)].into(), summarize: Summarize::ToEnd, ..Route::default() };
    let mut pass = Pass::begin(&log, &mut cluster, metadata, route);
    while pass.fetch(&mut cluster).unwrap().is_some() {}
    assert_eq!(pass.whole().len(), 1, "{:?}", pass.check());
    pass.progress().bytes
}

#[test]
fn the_cache_ends_with_a_truncation_a_compaction_a_new_topic_id_or_the_retention_of_tombstones() {
    let time = ago(HOUR_MS);
    let server = |records: std::ops::Range<i64>, offset| {
        let idle = (0, committed("i", 1, time, None));
        server_with_offsets(
            [idle].into_iter().chain(records.map(|at| (at, committed("g", offset, time, None)))),
        )
    };
    let original = server(1..COMMITS, 5);
    // Each other server stands for the original at a later time, so it gets the same topic id.
    let metadata = connect(&original, 0).metadata(Some(&[TOPIC])).unwrap();
    let commits_read_again = |later: &Server, hours_later, later_metadata: &Metadata| {
        let folder = tempfile::tempdir().unwrap();
        let cache = Cache { folder: folder.path().to_owned(), owner: String::new() };
        let all_bytes = fetched_bytes(&cache, connect(&original, 0), &metadata);
        let bytes = fetched_bytes(&cache, connect(later, hours_later), later_metadata);
        bytes.cast_signed() * COMMITS / all_bytes.cast_signed()
    };

    assert_eq!(commits_read_again(&original, 23, &metadata), 0);
    assert_eq!(commits_read_again(&original, 25, &metadata), COMMITS);
    assert_eq!(commits_read_again(&server(1..COMMITS + 7, 5), 0, &metadata), 7, "grown");
    assert_eq!(commits_read_again(&server(1..100, 5), 0, &metadata), 100, "truncated");
    assert_eq!(
        commits_read_again(&server(1..COMMITS + 7, 6), 0, &metadata),
        COMMITS + 7,
        "truncated and grown"
    );
    assert_eq!(commits_read_again(&server(COMMITS - 9..COMMITS, 5), 0, &metadata), 10, "compacted");

    let mut recreated = metadata.clone();
    recreated.topics[0].id = Some(TopicId([7; 16]));
    assert_eq!(commits_read_again(&original, 0, &recreated), COMMITS);
}

#[test]
fn a_doctor_without_the_time_for_the_log_is_not_clean() {
    let server = server_with_offsets([(0, committed("old", 5, ago(156 * HOUR_MS), None))]);
    let doctor = |flags: &[&str]| {
        server.run(
            &[&["doctor", "--fail-on=warning", "--ignore=offsets-topic-partitions-changed"], flags].concat(),
        )
    };
    assert!(doctor(&[]).stdout.contains("near-expiry"));

    let hurried = doctor(&["--history", "0.000001"]);
    assert_eq!(hurried.code, 4, "{hurried:?}");
    assert!(hurried.stderr.contains("1 of 1 partitions of __consumer_offsets were not read"), "{hurried:?}");
    assert_eq!(doctor(&["--history", "0"]).code, 0);
}

#[test]
fn a_reset_reads_no_old_commits_that_its_plan_does_not_need() {
    let server = server_with_offsets((0..COMMITS).map(|at| (at, committed("g", 5, ago(HOUR_MS), None))));
    // Only a reading from the start of the log leaves a cache.
    let has_read_old_commits = || server.folder.path().join("cache/milepost").exists();

    let reset = ["group", "reset", "g", "3", "--topic", "t", "--dry-run"];
    server.run(&reset).ok();
    assert!(!has_read_old_commits());
    server.run(&["group", "reset", "g", "+0", "--topic", "t", "--renew", "--dry-run"]).ok();
    assert!(has_read_old_commits());
}

#[test]
fn a_pass_gives_a_failed_leader_one_more_chance_if_it_has_the_time() {
    let proxied = Proxied::start();
    proxied.server.run(&["topic", "create", "t"]).ok();
    proxied.server.run(&["group", "create", "g", "0", "--topic", "t", "--yes"]).ok();
    let mut cluster = connect(&proxied.server, 0);
    let log = Arc::new(LogReader::new(None, 1));
    let answer_fetches_as = |topic: &str| proxied.disguise(FETCH, TOPIC.as_bytes(), topic.as_bytes());
    let mut read_after_failure = |limit, topic_afterwards| {
        let route = Route { starts: [(PartitionIndex(0), None)].into(), limit, ..Route::default() };
        let mut pass = Pass::begin(&log, &mut cluster, &Metadata::default(), route);
        // A broker that does not know the partition looks like a former leader.
        answer_fetches_as("__unknown_offsets_");
        pass.fetch(&mut cluster).unwrap();
        answer_fetches_as(topic_afterwards);
        while pass.fetch(&mut cluster).unwrap().is_some() {}
        (pass.whole().len(), pass.errors().count())
    };

    assert_eq!(read_after_failure(None, TOPIC), (1, 0));
    assert_eq!(read_after_failure(None, "__unknown_offsets_"), (0, 1));
    assert_eq!(read_after_failure(Some(Options::default().timeout), TOPIC), (0, 1));
}

#[test]
fn a_leader_that_stays_away_is_an_error_after_a_round() {
    let proxied = Proxied::start();
    proxied.server.run(&["topic", "create", "t"]).ok();
    proxied.server.run(&["group", "create", "g", "0", "--topic", "t", "--yes"]).ok();
    let mut cluster = connect(&proxied.server, 0);
    let route = Route { starts: [(PartitionIndex(0), None)].into(), ..Route::default() };
    let mut pass = Pass::begin(&Arc::new(LogReader::new(None, 1)), &mut cluster, &Metadata::default(), route);
    for api in [FETCH, LIST_OFFSETS] {
        proxied.disguise(api, TOPIC.as_bytes(), b"__unknown_offsets_");
    }

    // `offsets dump` takes the end of the rounds for the end of the log.
    while pass.check().is_ok() {
        assert!(pass.fetch(&mut cluster).unwrap().is_some());
    }
}

#[test]
fn an_exporter_reports_a_small_partition_while_it_still_reads_a_large_one() {
    let proxied = Proxied::start_with(&[
        "--set=milepost.history.enable=false",
        "--set=offsets.topic.num.partitions=2",
        "--set=log.cleaner.min.compaction.lag.ms=3600000",
    ]);
    let server = &proxied.server;
    server.run(&["topic", "create", "t", "--partitions", "100"]).ok();
    server.run_with(&["produce", "t", "--partition", "0"], "a\nb\nc\n").ok();
    // The groups `a` and `b` lie in different partitions of the log.
    commit(server, "a", &[(0, 0, Some(0), "")]);
    commit(server, "a", &[(0, 3, None, "")]);
    let large = "m".repeat(4_000);
    for metadata in [large.as_str(); 75].into_iter().chain([""]) {
        commit(server, "b", &Vec::from_iter((0..100).map(|partition| (partition, 0, None, metadata))));
    }

    proxied.slow_down_fetches(300_000.0);
    let mut exporter = server.spawn(&["exporter", "--listen=0", "--interval=1"]);
    let address = word(&exporter.line(), "listen=");
    let wanted = [
        r#"milepost_finding{system="kafka",reader="a",rule="skipped-records""#,
        "milepost_checks_incomplete 1",
    ];
    eventually("the skip shows during the reading", || series(&address, &wanted).len() == 2);
    exporter.signal("TERM");
    exporter.end().ok();
}
