//! A node for tests that look into it.

use std::collections::BTreeMap;

use milepost_config::random::Random;
use milepost_config::{Loader, log_settings};
use milepost_engine::{MemoryDisk, MemoryEngine};
use milepost_log::LogSet;
use milepost_metadata::{MetadataImage, MetadataRecord, Topic};
use milepost_model::{Instant, Now, Timestamp, TopicId};

use super::Node;
use crate::owner::settings::StartValues;

pub(crate) const NOW: Now = Now { monotonic: Instant(0), wall: Timestamp(1_750_000_000_000) };
pub(crate) const TOPIC: TopicId = TopicId([1; 16]);
/// More entries than one step may look at: those of a budget, and those that each kind of work gets at least.
pub(crate) const PER_STEP_MAX: usize = 1_500;

/// Bytes that differ from call to call, so that ids do.
struct Bytes(u8);

impl Random for Bytes {
    fn fill(&mut self, bytes: &mut [u8]) {
        self.0 += 1;
        bytes.fill(self.0);
    }
}

/// A node on an empty disk, ready to serve.
pub(crate) fn started() -> Node {
    started_on(&MemoryDisk::new())
}

/// A node on this disk, ready to serve.
pub(crate) fn started_on(disk: &MemoryDisk) -> Node {
    let settings = Loader::default().finish().unwrap();
    let logs = log_settings(&settings);
    let engine = MemoryEngine::open(disk).unwrap();
    let (mut node, _) = Node::start(engine, settings, logs, Box::new(Bytes(100)), NOW).unwrap();
    settle(&mut node);
    node
}

/// Returns whether another step would do more.
pub(crate) fn step(node: &mut Node) -> bool {
    node.step(NOW, &|| NOW.monotonic, &mut |_| {})
}

pub(crate) fn settle(node: &mut Node) {
    while step(node) {}
}

/// The record of a topic with the id [`TOPIC`].
pub(crate) fn topic(name: &str, partition_count: i32) -> MetadataRecord {
    let topic = Topic {
        id: TOPIC,
        name: name.to_owned(),
        partition_count,
        replication_factor: None,
        is_internal: false,
        configs: BTreeMap::new(),
    };
    MetadataRecord::Topic(topic.into())
}

/// Adds a record to the metadata log. The next steps write it.
pub(crate) fn write(node: &mut Node, record: MetadataRecord) {
    let owned = node.ownership.as_mut().unwrap();
    owned.metadata.propose(&mut owned.logs, vec![record], NOW).unwrap();
}

pub(crate) fn image(node: &Node) -> &MetadataImage {
    node.image()
}

/// The logs that the node leads, or is about to.
pub(crate) fn logs(node: &mut Node) -> &LogSet {
    match (&node.ownership, &mut node.opening) {
        (Some(owned), _) => &owned.logs,
        (None, opening) => opening.as_mut().unwrap().logs_mut(),
    }
}

pub(crate) fn start_values() -> StartValues {
    started().settings.start_values().clone()
}
