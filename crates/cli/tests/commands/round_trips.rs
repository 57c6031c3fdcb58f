//! Commands ask a cluster only once for what they need often, and still see what changes.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use milepost_client::{Clock, Cluster, Options, TimeSource, TopicPartition, offsets, record_counts};
use milepost_model::{Offset, PartitionIndex, Timestamp};
use milepost_ops::change::{self, Request};
use milepost_ops::environment::Environment;
use milepost_ops::{Notes, Session};

use crate::commands::proxy::{API_VERSIONS, FETCH, METADATA, Proxied};

/// A clock that only pauses advance, so that a slow machine lets no metadata get old.
struct FrozenTime(Mutex<Instant>);

impl TimeSource for FrozenTime {
    fn now(&self) -> Timestamp {
        Clock::default().now()
    }

    fn instant(&self) -> Instant {
        *self.0.lock().unwrap()
    }

    fn sleep(&self, pause: Duration) {
        std::thread::sleep(pause);
        *self.0.lock().unwrap() += pause;
    }
}

fn frozen_clock() -> Clock {
    Clock::new(Arc::new(FrozenTime(Mutex::new(Instant::now()))))
}

/// Starts a server whose topic `t` has 300 records of a kilobyte, in at least three batches.
fn start() -> (Proxied, Cluster) {
    let proxied = Proxied::start();
    proxied.server.run(&["topic", "create", "t", "--partitions", "1"]).ok();
    let lines = format!("{}\n", "x".repeat(1000)).repeat(100);
    for _ in 0..3 {
        proxied.server.run_with(&["produce", "t"], &lines).ok();
    }
    let options = Options { clock: frozen_clock(), ..Options::default() };
    let cluster = Cluster::connect(vec![proxied.server.bootstrap.parse().unwrap()], options).unwrap();
    proxied.take_requests();
    (proxied, cluster)
}

fn partition(index: i32) -> TopicPartition {
    TopicPartition::new("t", PartitionIndex(index))
}

fn count(requests: &[i16], api: i16) -> usize {
    requests.iter().filter(|key| **key == api).count()
}

#[test]
fn a_plan_asks_for_the_metadata_of_each_topic_once() {
    let (proxied, _) = start();
    proxied.server.run(&["group", "create", "g", "5", "--topic", "t", "--yes"]).ok();
    proxied.server.run(&["group", "reset", "g", "latest", "--topic", "t", "--yes"]).ok();
    let folder = tempfile::tempdir().unwrap();
    let session = Session {
        bootstrap: Some(proxied.server.bootstrap.clone()),
        snapshots: Some(folder.path().to_owned()),
        clock: frozen_clock(),
        ..Session::new(Environment::default(), Arc::new(Notes::default()))
    };

    proxied.take_requests();
    let undo = Request::Undo { name: "g".to_owned(), event: None };
    let plan = change::plan(&session, undo, &change::Options::default()).unwrap();
    assert_eq!(plan.subjects().len(), 1);
    let requests = proxied.take_requests();
    // A reader of `__consumer_offsets` may have its own connection, and look up its own leaders.
    assert!(count(&requests, METADATA) <= 4, "{requests:?}");
    assert!(count(&requests, API_VERSIONS) <= 3, "{requests:?}");
}

#[test]
fn remembered_leaders_hide_no_change_of_a_topic() {
    let (proxied, mut cluster) = start();
    let mut end =
        |index| offsets::ends(&mut cluster, &[partition(index)]).map(|ends| ends[&partition(index)].1);
    for _ in 0..3 {
        assert_eq!(end(0).unwrap(), Offset(300));
    }
    assert_eq!(count(&proxied.take_requests(), METADATA), 1);

    proxied.server.run(&["topic", "delete", "t", "--yes"]).ok();
    proxied.server.run(&["topic", "create", "t", "--partitions", "2"]).ok();
    assert_eq!(end(0).unwrap(), Offset(0));
    assert_eq!(end(1).unwrap(), Offset(0));

    proxied.server.run(&["topic", "delete", "t", "--yes"]).ok();
    proxied.take_requests();
    assert!(end(0).unwrap_err().to_string().contains("UNKNOWN_TOPIC_OR_PARTITION"));
    assert_eq!(count(&proxied.take_requests(), METADATA), 1, "the word of a remembered leader is not final");
}

#[test]
fn a_wait_or_a_write_sees_a_recreated_topic() {
    let (proxied, mut cluster) = start();
    let topic_id = |cluster: &mut Cluster| cluster.metadata(Some(&["t"])).unwrap().topics[0].id.unwrap();
    let endings: [fn(&mut Cluster); 3] = [
        Cluster::stop_reusing_metadata,
        |cluster| cluster.pause(Duration::ZERO).unwrap(),
        |cluster| cluster.reconnect(cluster.options().clone()).unwrap(),
    ];
    for end_reuse in endings {
        cluster.reuse_metadata();
        let old_id = topic_id(&mut cluster);
        proxied.server.run(&["topic", "delete", "t", "--yes"]).ok();
        proxied.server.run(&["topic", "create", "t"]).ok();
        assert_eq!(topic_id(&mut cluster), old_id);
        end_reuse(&mut cluster);
        assert_ne!(topic_id(&mut cluster), old_id);
    }
}

#[test]
fn ranges_share_the_fetches_that_count_their_records() {
    let (proxied, mut cluster) = start();
    let range = |start, end| (partition(0), Offset(start)..Offset(end));
    let ranges: Vec<_> = (1..=100).map(|size| range(300 - 3 * size, 300 - 2 * size)).collect();
    let counts = record_counts::in_ranges(&mut cluster, &ranges, usize::MAX).unwrap();
    assert_eq!(counts, (1..=100).map(Some).collect::<Vec<_>>());
    assert!(count(&proxied.take_requests(), FETCH) <= 3);

    let ranges = [range(0, 300), range(299, 300), range(400, 401)];
    assert_eq!(record_counts::in_ranges(&mut cluster, &ranges, 0).unwrap(), [None, Some(1), None]);
}

#[test]
fn each_of_many_times_gets_its_own_offset() {
    let (_proxied, mut cluster) = start();
    let times = [Timestamp(0), Timestamp(i64::MAX)].repeat(50);
    let mut found = offsets::look_up_times(&mut cluster, &BTreeMap::from([(partition(0), times)])).unwrap();
    let found = found.remove(&partition(0)).unwrap().unwrap();
    let offsets: Vec<_> = found.into_iter().map(|found| found.map(|found| found.offset)).collect();
    assert_eq!(offsets, [Some(Offset(0)), None].repeat(50));
}
