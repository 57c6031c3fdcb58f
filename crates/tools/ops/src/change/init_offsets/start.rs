//! The part of one group in the change: its plan, and its result.

use std::collections::{BTreeMap, BTreeSet};

use milepost_client::groups::Committed;
use milepost_client::{Cluster, TopicPartition};
use milepost_kafka_admin::plan::{EpochSource, Move, OffsetPlan, Presence, Span};
use milepost_kafka_admin::{GroupFacts, collect, shown_name};
use milepost_model::Offset;

use crate::Error;
use crate::documents::init_offsets::{Method, StartedGroup, StartedPartition};
use crate::documents::offset_change::Written;
use crate::log::{LaneChange, State, Subject};

/// A group that gets an offset at the start of each new partition.
pub(super) struct GroupStart {
    pub(super) plan: OffsetPlan,
    pub(super) method: Method,
    /// The partitions that an unfinished operation has added, so that the group may have begun there.
    pub(super) rewound: BTreeSet<TopicPartition>,
    /// `None` until the offsets are confirmed, or that has failed.
    pub(super) result: Option<Result<(), Error>>,
}

impl GroupStart {
    pub(super) fn new(
        group: &GroupFacts,
        rewound: BTreeSet<TopicPartition>,
        added: &BTreeSet<TopicPartition>,
    ) -> Self {
        let mut plan = OffsetPlan::new(&group.group, Presence::from_description(group.description.as_ref()));
        for partition in rewound.union(added) {
            plan.moves.push(Move {
                partition: partition.clone(),
                old: None,
                new: Committed { offset: Offset(0), leader_epoch: None, metadata: String::new() },
                epoch: EpochSource::AsGiven,
                clamped: None,
                log: None,
                span: Span::default(),
            });
        }
        Self { plan, method: Method::Commit, rewound, result: None }
    }

    pub(super) fn name(&self) -> &str {
        &self.plan.group
    }

    pub(super) fn is_confirmed(&self) -> bool {
        matches!(self.result, Some(Ok(())))
    }

    /// Gives the plan the group's present offsets. It also looks up the log start offsets of the rewound
    /// partitions, which retention may have raised.
    pub(super) fn update(
        &mut self,
        cluster: &mut Cluster,
        committed: &BTreeMap<TopicPartition, Committed>,
    ) -> Result<(), Error> {
        let mut logs = BTreeMap::new();
        if !self.rewound.is_empty() {
            logs = collect::logs(cluster, self.rewound.iter().cloned())?;
        }
        for planned in &mut self.plan.moves {
            planned.old = committed.get(&planned.partition).cloned();
            if let Some(log) = logs.remove(&planned.partition) {
                planned.new.offset = log?.start.offset;
            }
        }
        Ok(())
    }

    /// Returns the error of a failed group, with the group's name.
    pub(super) fn error(&self) -> Option<Error> {
        Some(match self.result.clone()?.err()? {
            Error::Failed(message) => Error::Failed(with_name(self.name(), &message)),
            other => other,
        })
    }

    /// Describes the group for the operation log.
    pub(super) fn subject(&self, cluster_id: Option<&str>) -> Subject {
        let state = match self.result {
            None => State::Started,
            Some(Ok(())) => State::Done,
            // Even a refused commit is not `Unchanged`: the partitions may exist, so a repeat must see it.
            Some(Err(_)) => State::Incomplete,
        };
        let mut lanes = Vec::new();
        for planned in &self.plan.moves {
            let mut lane =
                LaneChange::from_offsets(&planned.partition, planned.old.as_ref(), Some(&planned.new));
            lane.expires_ms = self.plan.expiry.map(|expiry| expiry.time.0);
            lanes.push(lane);
        }
        Subject {
            name: self.plan.group.clone(),
            address: None,
            cluster_id: cluster_id.map(str::to_owned),
            state,
            lanes,
        }
    }

    pub(super) fn document(&self) -> StartedGroup {
        let partitions = self.plan.moves.iter().map(|planned| StartedPartition {
            topic: planned.partition.topic.to_string(),
            partition: planned.partition.partition.0,
            old_offset: planned.old.as_ref().map(|old| old.offset.0),
            new_offset: planned.new.offset.0,
        });
        let (replayed, _) = self.plan.records();
        StartedGroup {
            group: self.plan.group.clone(),
            method: self.method,
            partitions: partitions.collect(),
            replayed,
            result: self
                .result
                .as_ref()
                .map(|result| if result.is_ok() { Written::Ok } else { Written::Failed }),
        }
    }
}

/// Puts the name of a group before a message, unless the message begins with it.
pub(super) fn with_name(group: &str, message: &str) -> String {
    let prefix = format!("{}: ", shown_name(group));
    if message.starts_with(&prefix) { message.to_owned() } else { prefix + message }
}
