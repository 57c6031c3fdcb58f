//! Folds the steps of a partition into [`Ranges`]. Our server adds where a consumer *began* to read before a
//! commit, and which offsets it has given to the group's clients ([`Delivery`]).

use std::ops::Range;

use milepost_model::{Offset, Timestamp};

use super::ranges::{Evidence, Ranges, Skip};
use super::step::{Author, Step};
use crate::delivery::Delivery;
use crate::event::{EventKind, Resumed};
use crate::position::Members;

/// A running consumer commits at least this often. It is Kafka's default of `max.poll.interval.ms`.
const COMMIT_PAUSE_MS_MAX: i64 = 5 * 60_000;
const LATE_MS: i64 = 60_000;

#[derive(Debug, Default)]
pub(super) struct Fold<'a> {
    pub(super) ranges: Ranges<'a>,
    /// The last usable offset. It begins at 0, so the offsets before the history count as read.
    pub(super) position: Offset,
    /// Whether the offset is removed or negative, so that the next commit proves no reading.
    lacks_offset: bool,
    began_without_members: bool,
    /// The offset to which a reset may have added a leader epoch. A consumer without epochs drops that one.
    epoch_added_at: Option<Offset>,
}

impl<'a> Fold<'a> {
    pub(super) fn read_to(&mut self, offset: Offset) {
        if !self.lacks_offset && self.position < offset {
            self.ranges.pass(self.position..offset, None);
            self.position = offset;
        }
    }

    pub(super) fn take(&mut self, step: &Step<'a>) {
        // Consumers treat a negative offset as none.
        let [from, to] = [step.from, step.to].map(|offset| offset.filter(|offset| *offset >= Offset::ZERO));
        if step.enters_new_log() {
            *self = Self::default();
        } else if let Some(from) = from {
            if step.returns_into_log() {
                self.ranges.first = self.ranges.first.min(to.unwrap_or(from));
                self.pass(step, self.position..from, Some(Evidence::Unverified), true);
            } else {
                self.read_to(from);
            }
            self.position = from;
        }
        self.ranges.log_end = step.log_end;
        // If the consumers are members, only a tool can have committed before the first of them.
        self.ranges.is_first_exact |= self.began_without_members && step.had_members;
        // A group that has lost its offset skips nothing until it commits again. The step of a removal
        // already covers a negative commit after it.
        let Some(to) = to else {
            self.lacks_offset |= step.from.is_some() || step.to.is_none();
            return;
        };

        if step.enters_new_log() {
            self.pass_with_delivery(step, Offset::ZERO..to, Evidence::Unverified);
        } else if from.is_none() && !(step.event.kind.is_removal() && step.leaves_invalid_offset()) {
            self.take_first_commit(step, to);
        } else if step.event.kind == EventKind::Overtaken {
            self.take_overtaking(step, to);
        } else if let Some(resumed) = &step.moved.resumed {
            self.take_return(step, resumed);
        } else if to < self.position {
            self.go_back(step, to);
        } else {
            self.take_advance(step, self.position..to);
        }
        let lacks_own_epoch = !step.moved.has_epoch_before() || self.epoch_added_at == from;
        if step.event.kind == EventKind::Reset && from.is_some() && lacks_own_epoch {
            self.epoch_added_at = Some(to);
        }
        self.position = to;
        self.lacks_offset = false;
    }

    /// Notes that a step has passed these offsets. Without evidence of a skip, the group has read them.
    fn pass(&mut self, step: &Step<'a>, offsets: Range<Offset>, evidence: Option<Evidence>, is_bound: bool) {
        let skip = evidence.map(|evidence| Skip::new(step, offsets.clone(), evidence, is_bound));
        self.ranges.pass(offsets, skip.as_ref());
    }

    /// Passes offsets of which the consumer has read at least those from where it began.
    fn pass_with_delivery(&mut self, step: &Step<'a>, offsets: Range<Offset>, if_unknown: Evidence) {
        let (delivery, began) = match &step.moved.resumed {
            Some(resumed) => (resumed.delivery, resumed.began),
            None => (step.moved.delivery, step.moved.began),
        };
        let began = began.unwrap_or(offsets.end);
        self.pass(
            step,
            offsets.start..began,
            evidence_of(delivery, if_unknown),
            delivery != Delivery::Nothing,
        );
        self.ranges.pass(began..offsets.end, None);
    }

    /// Where a group begins is its own choice, and no skip. But if a tool chooses that for an existing group,
    /// the group has not read the earlier records.
    fn take_first_commit(&mut self, step: &Step<'a>, to: Offset) {
        // A pattern may have found the topic late.
        if let Some(began) = step.moved.began
            && step.moved.delivery.is_miss()
        {
            self.pass(step, self.position..began, Some(Evidence::Unverified), true);
            self.position = self.position.max(began);
        }
        if step.is_change() && step.event.is_exact {
            return;
        }
        if self.ranges.is_empty() && self.position == Offset::ZERO {
            self.position = step.moved.began.unwrap_or(to).min(to);
            self.ranges.first = self.position;
            self.ranges.is_first_exact = step.moved.began.is_some() || step.by == Author::Us;
            self.began_without_members = step.event.is_exact && !step.had_members;
        }
        self.read_to(to);
    }

    fn take_advance(&mut self, step: &Step<'a>, offsets: Range<Offset>) {
        let Step { event, moved, .. } = step;
        if !step.is_stop && (event.kind == EventKind::Jump || step.is_seek()) {
            // A single offset may be the marker of a transaction.
            if moved.began == Some(offsets.start.plus(1)) {
                self.pass(step, offsets.start..offsets.start.plus(1), Some(Evidence::Unverified), true);
            }
            self.pass_with_delivery(step, offsets, Evidence::Possible);
            return;
        }

        let mut evidence = match step.by {
            Author::Us | Author::Tool | Author::Broker => Some(Evidence::Certain),
            Author::LikelyTool => Some(Evidence::Possible),
            Author::Unknown | Author::LikelyConsumer => Some(Evidence::Unverified),
            Author::Consumer => None,
        };
        // A consumer cannot read on from a deleted offset, and may have started again at the end of the log.
        if let Some(loss) = self.ranges.skips_mut(offsets.clone()).find(|skip| skip.is_deleted) {
            let after_loss = loss.evidence.max(Evidence::Possible);
            if step.by != Author::Us && (self.epoch_added_at == step.from || !moved.drops_epoch()) {
                doubt_if_running(loss, event.time, moved.delivery);
            }
            // The offsets that the group was not given may be only the deleted ones.
            if step.may_have_read_part || evidence.is_none_or(|evidence| after_loss < evidence) {
                evidence = Some(after_loss);
            }
        }
        self.pass(step, offsets, evidence, step.may_have_read_part);
    }

    /// Notes the offsets that retention has deleted ahead of the group, and those from the start of the log
    /// to the group's next commit.
    fn take_overtaking(&mut self, step: &Step<'a>, to: Offset) {
        let Step { event, moved, .. } = step;
        let Some((from, log_start)) = moved.offsets() else { return };
        let mut delivery = moved.resumed.as_ref().map_or(Delivery::Unknown, |resumed| resumed.delivery);
        let follows_loss = self.ranges.skips_mut(from.plus(-1)..from).any(|skip| skip.is_deleted);

        let evidence = if from.plus(1) == log_start {
            // Many consumers stay before the marker that ends a transaction.
            Evidence::Unverified
        } else if event.members == Members::Active {
            // A running consumer has fetched beyond its commit, and goes on with what it was given.
            evidence_of(delivery, Evidence::Possible).unwrap_or(Evidence::Unverified)
        } else if follows_loss && event.members == Members::Never {
            // Nothing shows whether a consumer with `assign()` has started and fetched since its last loss.
            evidence_of(delivery, Evidence::Possible).unwrap_or(Evidence::Possible)
        } else {
            // A consumer that has stopped drops what it was given, so even a full delivery leaves a doubt.
            evidence_of(delivery, Evidence::Certain).unwrap_or(Evidence::Possible)
        };
        let mut loss =
            Skip { is_deleted: true, time: event.time, ..Skip::new(step, from..log_start, evidence, true) };
        if let Some(resumed) = &moved.resumed {
            doubt_if_running(&mut loss, resumed.time, delivery);
        }
        self.ranges.pass(from..log_start, Some(&loss));

        let Some(resumed) = &moved.resumed else { return };
        let began = resumed.began.unwrap_or(to);
        // The offsets that the group was not given may be only the deleted ones.
        if delivery == Delivery::Part && began == to {
            delivery = Delivery::Unknown;
        }
        let later_evidence = evidence_of(delivery, evidence.max(Evidence::Possible)).unwrap_or(evidence);
        self.pass(step, log_start..began, Some(later_evidence), delivery != Delivery::Nothing);
        self.ranges.pass(began..to, None);
    }

    /// Takes the first commit after the group has lost its offset. The consumer has begun at the start or at
    /// the end of the log, and only a server that has seen its first fetch can tell which.
    fn take_return(&mut self, step: &Step<'a>, resumed: &Resumed) {
        let from = self.position;
        let to = resumed.position.offset;
        // Deliveries from before the group lost its offset do not show where it began afterwards.
        let Some(began) = resumed.began.filter(|began| !resumed.delivery.is_miss() || *began > from) else {
            for skip in self.ranges.skips_mut(Offset::ZERO..to).filter(|skip| !skip.is_deleted) {
                skip.doubt(Evidence::Possible);
            }
            // A partition that was empty gets its first commit long after the others, as a new one does.
            let mut others = step.event.moves.iter().filter_map(|other| other.resumed.as_ref());
            let is_idle = self.ranges.is_empty()
                && from == Offset::ZERO
                && others.any(|other| other.time.plus_ms(LATE_MS) < resumed.time);
            let evidence = if is_idle { Evidence::Unverified } else { Evidence::Possible };
            self.pass(step, from..to, Some(evidence), true);
            return;
        };
        let evidence = evidence_of(resumed.delivery, Evidence::Certain).unwrap_or(Evidence::Possible);
        self.pass(step, from..began, Some(evidence), resumed.delivery == Delivery::Part);
        self.ranges.pass(began..to, None);
    }

    /// A consumer commits after it has read. So if it goes back into a skip, it may have read the lower part
    /// too. Of a skip that is only an upper bound, the lower part may have no unread record.
    fn go_back(&mut self, step: &Step<'a>, to: Offset) {
        for skip in self.ranges.skips_mut(to.plus(-1)..to) {
            if to < skip.offsets.end && !skip.is_deleted && (skip.is_bound || !step.by.is_tool()) {
                skip.doubt(Evidence::Possible);
            }
        }
    }
}

/// Returns what a delivery proves, or `None` if the group was given all offsets.
fn evidence_of(delivery: Delivery, if_unknown: Evidence) -> Option<Evidence> {
    match delivery {
        Delivery::All => None,
        Delivery::Nothing | Delivery::Part => Some(Evidence::Certain),
        Delivery::ToOthers => Some(Evidence::Possible),
        Delivery::Unknown => Some(if_unknown),
    }
}

/// A consumer with `assign()` that commits soon after a loss to retention may have been running, and so may
/// have fetched the records before they were deleted.
fn doubt_if_running(loss: &mut Skip<'_>, commit_time: Timestamp, delivery: Delivery) {
    let is_soon = commit_time <= loss.event.time.plus_ms(COMMIT_PAUSE_MS_MAX);
    if is_soon && loss.event.members == Members::Never && delivery == Delivery::Unknown {
        loss.doubt(Evidence::Possible);
    }
}
