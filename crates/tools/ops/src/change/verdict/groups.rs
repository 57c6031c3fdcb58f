//! Asks what has become of the offsets that the plans of Kafka's groups pass, and judges each move.

use std::collections::BTreeSet;
use std::ops::Range;
use std::thread;

use milepost_client::{ClientError, Cluster, TopicPartition, record_counts};
use milepost_history::{History, Timelines};
use milepost_kafka_admin::plan::{OffsetPlan, Span};
use milepost_kafka_admin::recorded::passage::{ForwardMove, Start, forward_moves};
use milepost_kafka_admin::{GroupFacts, shown_name};
use milepost_model::Offset;
use milepost_positions::{Measure, Unit};

use super::{Judged, Named, verdict};
use crate::recorded::{self, OffsetsLog};
use crate::{Error, Session};

/// A longer move is taken to pass records, and costs no Fetch.
const MARKERS_MAX: i64 = 1_000;

/// What is known about the offsets that some plans pass.
#[derive(Default)]
pub(in crate::change) struct Evidence {
    /// `None` until a planner or the review has loaded it.
    pub(in crate::change) history: Option<History>,
    /// The partition, first offset and end of each range that has only markers, or aborted or compacted
    /// records.
    without_records: BTreeSet<(TopicPartition, Offset, Offset)>,
}

impl Evidence {
    /// Asks for what the verdict needs. `groups` has the group of each plan. With `has_history`, the planner
    /// has loaded that.
    pub(in crate::change) fn ask(
        session: &Session,
        cluster: &mut Cluster,
        (plans, groups): (&[OffsetPlan], &[GroupFacts]),
        named: Named,
        has_history: bool,
    ) -> Result<Self, Error> {
        let mut names = BTreeSet::new();
        let mut ranges = Vec::new();
        for (plan, group) in plans.iter().zip(groups) {
            for forward in forward_moves(plan, group).filter(|forward| forward.start != Start::NewGroup) {
                // A share group has no history, and nobody knows which of the passed offsets are open.
                if plan.share.is_some() {
                    continue;
                }
                names.insert(plan.group.clone());
                ranges.push((forward.planned.partition.clone(), forward.offsets));
            }
        }
        if ranges.is_empty() || named == Named::End {
            return Ok(Self::default());
        }

        // A named loss needs no consent and may be urgent, so it reads no log.
        let offsets_log = if named.accepts_loss() { OffsetsLog::Never } else { OffsetsLog::IfNeeded };
        let wanted = recorded::Wanted { groups: Some(names), offsets_log, ..recorded::Wanted::default() };
        // A move needs no history, so it says nothing about one that is missing or damaged.
        let quiet_session = session.with_notes().0;
        thread::scope(|scope| {
            let loading = (!has_history)
                .then(|| cluster.spawn(scope, |cluster| recorded::load(&quiet_session, cluster, &wanted)));
            let mut evidence = Self::default();
            if !named.accepts_loss() {
                evidence.find_ranges_without_records(cluster, &ranges)?;
            }

            let needs_history =
                ranges.iter().any(|(partition, offsets)| !evidence.lacks_records(partition, offsets));
            if needs_history && let Some(loading) = loading {
                match loading.join() {
                    Ok(found) => evidence.history = Some(found.history),
                    Err(Error::Stopped) => return Err(Error::Stopped),
                    Err(_) => {}
                }
            }
            Ok(evidence)
        })
    }

    /// A group that has read everything stands before the marker of the last transaction.
    fn find_ranges_without_records(
        &mut self,
        cluster: &mut Cluster,
        ranges: &[(TopicPartition, Range<Offset>)],
    ) -> Result<(), Error> {
        let short: Vec<_> = ranges
            .iter()
            .filter(|(_, offsets)| offsets.end.0 - offsets.start.0 <= MARKERS_MAX)
            .cloned()
            .collect();
        let counts = match record_counts::in_ranges(cluster, &short, 0) {
            Ok(counts) => counts,
            Err(ClientError::Stopped) => return Err(Error::Stopped),
            // A range that cannot be read is taken to have records.
            Err(_) => return Ok(()),
        };
        for ((partition, offsets), count) in short.into_iter().zip(counts) {
            if count == Some(0) {
                self.without_records.insert((partition, offsets.start, offsets.end));
            }
        }
        Ok(())
    }

    fn lacks_records(&self, partition: &TopicPartition, offsets: &Range<Offset>) -> bool {
        self.without_records.contains(&(partition.clone(), offsets.start, offsets.end))
    }

    /// Judges the moves of one plan, and makes the plan count what they pass from the start of a log.
    pub(in crate::change) fn judge(
        &self,
        plan: &mut OffsetPlan,
        group: &GroupFacts,
        named: Named,
    ) -> Vec<Judged> {
        let mut moves: Vec<ForwardMove<'_>> = forward_moves(plan, group).collect();
        if plan.share.is_none() {
            moves.retain(|forward| !self.lacks_records(&forward.planned.partition, &forward.offsets));
        }
        let mut timelines = Timelines::new();
        if let Some(history) = &self.history
            && plan.share.is_none()
            && !moves.is_empty()
        {
            timelines = history.timelines(&plan.group);
        }

        let mut all_judged = Vec::new();
        let mut from_log_start = BTreeSet::new();
        for forward in &moves {
            let partition = &forward.planned.partition;
            if let Some((timeline, old)) = timelines.get_mut(partition).zip(forward.planned.old.as_ref()) {
                timeline.read_to(old.offset);
            }
            let passage = forward.passage(timelines.get(partition));
            let doubtful = timelines.get(partition).and_then(|timeline| forward.doubtful_offsets(timeline));
            let named =
                if plan.chosen_starts.contains(partition) { Named::End } else { named_for(forward, named) };

            let is_exact = forward.start == Start::Valid && plan.share.is_none();
            let measure = if is_exact { Measure::exact } else { Measure::at_most };
            let judged = Judged {
                reader: shown_name(&plan.group).into_owned(),
                lane: partition.to_string(),
                noun: "more partition",
                amount: Some(measure(passage.passed.unread(), Unit::Offsets)),
                doubtful: doubtful.map(|offsets| format!("{partition}{offsets}")),
                code: verdict(&passage, named),
                passage,
                named,
            };
            if forward.start != Start::Valid && judged.is_skip() {
                from_log_start.insert(partition.clone());
            }
            all_judged.push(judged);
        }

        for planned in plan.moves.iter_mut().filter(|planned| from_log_start.contains(&planned.partition)) {
            // The times that were looked up are those between the old and the new offset.
            planned.span = Span::default();
        }
        plan.from_log_start = from_log_start;
        all_judged
    }
}

/// A distance from an offset beyond the end is clamped to the end, which the user has not named.
fn named_for(forward: &ForwardMove<'_>, named: Named) -> Named {
    let is_guess = forward.start == Start::BeyondEnd && forward.planned.clamped.is_some();
    if is_guess && named == Named::Loss { Named::Nothing } else { named }
}
