//! Takes up to 32 running groups through one live move, and gives each group its result.

use std::collections::BTreeMap;

use milepost_client::Cluster;
use milepost_client::groups::Committed;
use milepost_kafka_admin::gather;
use milepost_kafka_admin::plan::OffsetPlan;

use super::start::GroupStart;
use crate::change::live::{LiveMoves, Outcomes, RunningGroup};
use crate::change::request::Live;
use crate::documents::init_offsets::Method;
use crate::log::Operation;
use crate::{Error, Session};

/// Running groups, by their indexes among the starts.
type Found = BTreeMap<usize, RunningGroup>;

/// Looks at these groups again, and interrupts none. One that has stopped since the plan needs only a commit.
pub(super) fn find_running(
    cluster: &mut Cluster,
    starts: &mut [GroupStart],
    indexes: &[usize],
    live: Live,
) -> Found {
    let mut found = Found::new();
    for &index in indexes {
        let start = &mut starts[index];
        let group = gather::group(cluster, start.name()).map_err(Error::from);
        let written = start.plan.all_partitions();
        match group.and_then(|group| RunningGroup::find(cluster, &group, &written, live.begin)) {
            Ok(Some(running)) if running.protocol.is_none() => {
                start.fail(Error::Failed("Kafka Streams cannot be paused".to_owned()));
            }
            Ok(Some(running)) => {
                found.insert(index, running);
            }
            Ok(None) => start.method = Method::Commit,
            Err(error) => start.fail(error),
        }
    }
    found
}

pub(super) struct Batch {
    moves: LiveMoves,
    /// For each plan, the index of its group among the starts.
    indexes: Vec<usize>,
    plans: Vec<OffsetPlan>,
    outcomes: Outcomes,
}

impl Batch {
    pub(super) fn pause(
        session: &Session,
        cluster: &mut Cluster,
        starts: &[GroupStart],
        found: Found,
        live: Live,
        operation: &Operation,
    ) -> Result<Self, Error> {
        let indexes: Vec<usize> = found.keys().copied().collect();
        let mut plans: Vec<OffsetPlan> = indexes.iter().map(|&index| starts[index].renewing_plan()).collect();
        let mut moves = LiveMoves::announced(session, live, found.into_values());
        moves.find_running(cluster, &mut plans)?;
        // The operation log covers the new partitions. A restore of their ends would skip records.
        moves.forget_written_ends(&plans);
        moves.pause(cluster, &mut plans, operation)?;
        Ok(Self { moves, indexes, plans, outcomes: Outcomes::new() })
    }

    /// Commits for the groups, and releases them.
    pub(super) fn commit(&mut self, cluster: &mut Cluster, starts: &mut [GroupStart]) {
        for (position, &index) in self.indexes.iter().enumerate() {
            let start = &mut starts[index];
            // The group may have started since the plan, and a member's commit has no retention time.
            start.plan.expiry = None;
            match start.commit(cluster, self.moves.committer(position)) {
                Ok(outcomes) => {
                    self.outcomes.insert(start.name().to_owned(), outcomes);
                    start.result = Some(self.moves.check_pause(cluster, position));
                }
                Err(error) => start.fail(error),
            }

            // Only after the addition can a member have had a position in a new partition.
            if start.method == Method::LiveMove {
                self.plans[position] = as_rewind(start.renewing_plan());
            }
        }
        self.moves.resume(cluster, &self.plans, &self.outcomes);
        self.moves.fail_overwritten_in_pause(&mut self.outcomes);
        self.report_failures(starts);
    }

    /// Watches the next commits of the groups.
    pub(super) fn follow(mut self, cluster: &mut Cluster, starts: &mut [GroupStart]) -> Result<(), Error> {
        let watched = self.moves.follow(cluster, &mut self.plans, &mut self.outcomes);
        self.report_failures(starts);
        watched
    }

    /// Ends a batch that was paused before the addition, and so has no late commits to watch for.
    pub(super) fn end(self) {
        self.moves.end_unwatched();
    }

    fn report_failures(&self, starts: &mut [GroupStart]) {
        for &index in &self.indexes {
            let mut outcomes = self.outcomes.get(starts[index].name()).into_iter().flatten();
            if let Some(reason) = outcomes.find_map(|outcome| outcome.result.clone().err()) {
                starts[index].fail(reason.into());
            }
        }
    }
}

/// A consumer may have begun anywhere in a new partition without committing. So the watch must take the move
/// for a rewind, in which any commit beyond the target may be a late one.
fn as_rewind(mut plan: OffsetPlan) -> OffsetPlan {
    for planned in &mut plan.moves {
        if planned.old.as_ref().is_none_or(|old| old.offset <= planned.new.offset) {
            planned.old = Some(Committed { offset: planned.new.offset.plus(1), ..planned.new.clone() });
        }
    }
    plan
}
