//! The hard state as text, so that tests can compare two of them and show a difference.

use std::fmt::Write;

use super::pending::PendingOffset;
use super::{Hard, HardGroup, TopicOffsets};
use crate::sizes;

impl Hard {
    /// The whole state in a fixed order: equal texts mean equal states. The positions of the last records are
    /// left out. Answers wait for them, and compaction may remove them.
    pub(crate) fn describe(&self) -> String {
        if milepost_model::IS_DEVELOPMENT_BUILD {
            assert_eq!(self.size_bytes(), self.count_bytes(), "the counters of memory have drifted");
        }
        let mut text = String::new();
        for group_id in self.group_ids() {
            if let Some(group) = self.group(&group_id) {
                group.describe(&mut text);
            }
        }
        for (producer, offsets) in self.pending.producers() {
            for (key, pending) in offsets {
                line(
                    &mut text,
                    format_args!(
                        "pending producer={} group={:?} {}:{} at={} {:?}",
                        producer.0, key.group, key.topic, key.partition, pending.position, pending.committed
                    ),
                );
            }
        }
        text
    }

    /// What [`Hard::size_bytes`] must be, from a visit of everything.
    fn count_bytes(&self) -> usize {
        let groups = self.ids.iter().filter_map(|group_id| self.group(group_id)).map(|group| {
            let offsets_bytes: usize = group.topics().iter().map(TopicOffsets::size_bytes).sum();
            sizes::GROUP_BYTES + group.id.len() + group.members_bytes() + offsets_bytes
        });
        let pending = self.pending.producers().values().map(|offsets| {
            sizes::PENDING_PRODUCER_BYTES + offsets.values().map(PendingOffset::size_bytes).sum::<usize>()
        });
        groups.chain(pending).sum()
    }
}

impl HardGroup {
    fn describe(&self, text: &mut String) {
        line(text, format_args!("group {:?}", self.id));
        if let Some(classic) = &self.classic {
            line(
                text,
                format_args!(
                    "  generation={} type={:?} protocol={:?} leader={:?} since={:?}",
                    classic.generation.0,
                    classic.protocol_type,
                    classic.protocol,
                    classic.leader,
                    classic.state_timestamp.map(|time| time.0)
                ),
            );
            for member in classic.members.iter() {
                line(text, format_args!("  {member:?}"));
            }
        }
        if let Some(consumer) = &self.consumer {
            line(text, format_args!("  {consumer:?}"));
        }
        for topic in self.topics() {
            for ((partition, committed), (_, position)) in topic.iter().zip(topic.positions()) {
                line(text, format_args!("  {}:{partition} at={position} {committed:?}", topic.topic()));
            }
        }
    }
}

fn line(text: &mut String, line: std::fmt::Arguments<'_>) {
    writeln!(text, "{line}").expect("writing into a string does not fail");
}
