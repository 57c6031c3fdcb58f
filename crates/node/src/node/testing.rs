//! A node for tests that look into it.

use std::collections::BTreeMap;

use milepost_engine::{MemoryDisk, MemoryEngine};
use milepost_metadata::{MetadataRecord, Topic};
use milepost_model::{Instant, Now, Timestamp, TopicId};

use super::Node;
use milepost_config::Loader;
use milepost_config::log_settings;
use milepost_config::random::Random;

pub(super) const NOW: Now = Now { monotonic: Instant(0), wall: Timestamp(1_750_000_000_000) };
pub(super) const TOPIC: TopicId = TopicId([1; 16]);
/// More entries than one step may look at: those of a budget, and those that each kind of work gets at least.
pub(super) const PER_STEP_MAX: usize = 1_500;

/// Bytes that differ from call to call, so that ids do.
struct Bytes(u8);

impl Random for Bytes {
    fn fill(&mut self, bytes: &mut [u8]) {
        self.0 += 1;
        bytes.fill(self.0);
    }
}

/// A node on an empty disk, ready to serve.
pub(super) fn started() -> Node {
    started_on(&MemoryDisk::new())
}

/// A node on this disk, ready to serve.
pub(super) fn started_on(disk: &MemoryDisk) -> Node {
    let settings = Loader::default().finish().unwrap();
    let logs = log_settings(&settings);
    let engine = MemoryEngine::open(disk).unwrap();
    let (mut node, _) = Node::start(engine, settings, logs, Box::new(Bytes(100)), NOW).unwrap();
    settle(&mut node);
    node
}

/// Returns whether another step would do more.
pub(super) fn step(node: &mut Node) -> bool {
    node.step(NOW, &|| NOW.monotonic, &mut |_| {})
}

pub(super) fn settle(node: &mut Node) {
    while step(node) {}
}

/// The record of a topic with the id [`TOPIC`].
pub(super) fn topic(name: &str, partition_count: i32) -> MetadataRecord {
    let topic = Topic {
        id: TOPIC,
        name: name.to_owned(),
        partition_count,
        replication_factor: 1,
        is_internal: false,
        configs: BTreeMap::new(),
    };
    MetadataRecord::Topic(topic.into())
}

/// Adds a record to the metadata log. The next steps write it.
pub(super) fn write(node: &mut Node, record: MetadataRecord) {
    let owned = node.ownership.as_mut().unwrap();
    owned.metadata.propose(&mut owned.logs, vec![record], NOW).unwrap();
}
