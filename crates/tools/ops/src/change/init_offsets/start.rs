//! The part of one group in the change: its plan, its commit, and its result.

use std::collections::{BTreeMap, BTreeSet};

use milepost_client::groups::Committed;
use milepost_client::guest::Committer;
use milepost_client::{Cluster, TopicPartition};
use milepost_kafka_admin::execute::{self, Outcome};
use milepost_kafka_admin::plan::{EpochSource, Move, OffsetPlan, Presence, Span, Unchanged};
use milepost_kafka_admin::{GroupFacts, Reason, collect, shown_name};
use milepost_model::Offset;

use crate::change::live::{POLL_INTERVAL, committed};
use crate::documents::init_offsets::{Method, StartedGroup, StartedPartition};
use crate::documents::offset_change::Written;
use crate::log::{LaneChange, State, Subject};
use crate::{Error, Remedy, Session, quote};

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

    pub(super) fn waits_for(&self, method: Method) -> bool {
        self.method == method && self.result.is_none()
    }

    pub(super) fn is_confirmed(&self) -> bool {
        matches!(self.result, Some(Ok(())))
    }

    /// Whether a rewound partition no longer begins at 0, as every new partition does.
    pub(super) fn has_deleted_records(&self) -> bool {
        self.plan.moves.iter().any(|planned| planned.new.offset > Offset::ZERO)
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

    /// Returns a plan that also writes the offsets that are there already, because only an accepted commit
    /// shows that no member reads on from another position.
    pub(super) fn renewing_plan(&self) -> OffsetPlan {
        OffsetPlan { unchanged: Unchanged::Renewed, ..self.plan.clone() }
    }

    /// Commits the offsets, and reads them back.
    pub(super) fn commit(
        &mut self,
        cluster: &mut Cluster,
        committer: Committer<'_>,
    ) -> Result<Vec<Outcome>, Error> {
        let present = committed(cluster, self.name())?;
        self.update(cluster, &present)?;
        let plan = self.renewing_plan();

        let begun = cluster.clock().instant();
        loop {
            let outcomes = execute::write(cluster, &plan, committer)?;
            // The coordinator may learn of the partitions later than the broker that has shown them to us.
            let is_too_early =
                outcomes.iter().any(|outcome| outcome.result.as_ref().is_err_and(Reason::is_gone));
            if !is_too_early || cluster.clock().since(begun) >= cluster.options().timeout {
                return Ok(outcomes);
            }
            cluster.pause(POLL_INTERVAL)?;
        }
    }

    /// Commits for a group without members. If it has started meanwhile and `may_defer` is set, it is left to
    /// a live move instead.
    pub(super) fn commit_stopped(&mut self, cluster: &mut Cluster, may_defer: bool) {
        let committer = self.plan.retention_ms.map_or(Committer::Outside, Committer::Retaining);
        let outcomes = match self.commit(cluster, committer) {
            Ok(outcomes) => outcomes,
            Err(error) => return self.fail(error),
        };
        match outcomes.into_iter().find_map(|outcome| outcome.result.err()) {
            None => self.result = Some(Ok(())),
            Some(reason) if may_defer && reason.code() == Some("UNKNOWN_MEMBER_ID") => {
                self.method = Method::LiveMove;
            }
            Some(reason) => self.fail(reason.into()),
        }
    }

    /// Leaves the group unconfirmed. Its first error stays.
    pub(super) fn fail(&mut self, error: Error) {
        if !matches!(self.result, Some(Err(_))) {
            self.result = Some(Err(error));
        }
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

/// Says which group an error is about.
pub(super) fn with_name(group: &str, message: &str) -> String {
    format!("cannot give {} its offsets: {message}", shown_name(group))
}

/// Returns the command that moves a group to the start of these partitions of one topic.
pub(super) fn reset_to_start(
    session: &Session,
    group: &str,
    partitions: &BTreeSet<TopicPartition>,
    condition: &str,
) -> Remedy {
    let topic = partitions.first().map_or("", |first| &*first.topic);
    let numbers: Vec<String> = partitions.iter().map(|partition| partition.partition.0.to_string()).collect();
    let scope = quote::flag("--topic", &format!("{topic}:{}", numbers.join(",")));
    let flags = format!(
        "{scope}{condition} --live --begin-at earliest{}{}",
        session.snapshots_flag(),
        session.cluster_flags()
    );
    Remedy::Command(quote::command("group reset", [group, "earliest"], &flags))
}
