//! One change of a group's offset in one partition, and the evidence that its event has for the table.
//!
//! These are no steps:
//!
//! - the steady commits of a consumer with `assign()`, or of a mirror;
//! - our renewals, which commit the same offset again;
//! - a first commit, unless we made it, or the partition is newer than the group or belongs to an event;
//! - the first advance after our own change, if only two runs of a command have seen it, and one of them saw
//!   members.

use milepost_model::Offset;

use super::claim::{Change, Claim, Client, Epoch, Facts, PlainUndo, Presence, Source, Verdict, claim};
use crate::delivery::Delivery;
use crate::event::{Event, EventKind, Move, is_mirror};
use crate::position::Members;

/// A consumer rarely starts, commits and ends within this time.
const CLOSE_POLLS_MS_MAX: i64 = 3_000;

/// What a stored event, a polled stop or an operation of ours has done to one partition.
#[derive(Clone, Copy, Debug)]
pub struct Step<'a> {
    /// The event or the stop.
    pub event: &'a Event,
    /// What the history has stored about the partition.
    pub moved: &'a Move,
    /// The offset before, if the group had one and it is known.
    pub from: Option<Offset>,
    /// The offset with which the group went on. After a removal, that is its next commit, if there is one.
    pub to: Option<Offset>,
    /// The claim of the table. A renewal has none, and neither has a group's own choice of where to begin.
    pub claim: Option<Claim>,
    /// The claim about [`Move::resumed`].
    pub return_claim: Option<Claim>,
    /// Whether this is the advance around a polled stop, which is not among the events of a history.
    pub is_stop: bool,
    /// Whether any event so far shows members. Kafka forgets them when a group is deleted or expires.
    pub(super) had_members: bool,
    /// Whether the guest of a live move may have made the commit, for a command of which nothing is known.
    pub(super) is_beside_guest: bool,
    pub(super) log_end: Option<Offset>,
}

impl Event {
    /// Whether the table takes the event for a reset that skips records, or may. Whoever passes a single
    /// record only frees a stuck consumer.
    pub(crate) fn skips_by_reset(&self) -> bool {
        self.moves.iter().any(|moved| {
            let passes_several = moved.offsets().is_some_and(|(before, after)| before.plus(1) < after);
            let verdict = claim(Step::new(self, moved).facts(Change::Advance, false)).verdict;
            passes_several && matches!(verdict, Verdict::Skipped | Verdict::MayHaveSkipped)
        })
    }
}

impl<'a> Step<'a> {
    pub(super) fn new(event: &'a Event, moved: &'a Move) -> Self {
        let from = moved.offset_before();
        // Retention does not change the committed offset.
        let stays = event.kind == EventKind::Overtaken && moved.resumed.is_none();
        let to = if stays { from } else { moved.next_position().map(|next| next.offset) };
        Self {
            event,
            moved,
            from,
            to,
            claim: None,
            return_claim: None,
            is_stop: false,
            had_members: false,
            is_beside_guest: false,
            log_end: None,
        }
    }

    /// Whether a command of milepost has made the step.
    #[must_use]
    pub fn is_ours(&self) -> bool {
        self.moved.is_ours || self.event.has_own_client()
    }

    /// Whether an undo without `--event` takes the step back, if it is the last such step.
    #[must_use]
    pub fn is_change(&self) -> bool {
        self.claim.iter().chain(&self.return_claim).any(|claim| claim.undo == PlainUndo::Yes)
    }

    /// Whether the step is an advance of the table's last row, in which a reset may hide.
    #[must_use]
    pub fn may_hide_reset(&self) -> bool {
        self.moved.is_forward() && self.claim.is_some_and(|claim| claim.undo == PlainUndo::IfOnlyStep)
    }

    /// Whether the group went on at a higher offset.
    #[must_use]
    pub fn is_forward(&self) -> bool {
        self.from.zip(self.to).is_some_and(|(from, to)| from < to)
    }

    /// Whether no consumer could use the offset before. Without a topic id, one beyond the end of the log may
    /// have been valid in an earlier topic.
    #[must_use]
    pub fn leaves_invalid_offset(&self) -> bool {
        let Some(before) = &self.moved.before else { return false };
        let is_in_present_log = before.topic_id.is_some() && !self.enters_new_log();
        before.offset < Offset::ZERO || (self.is_outside(before.offset) && is_in_present_log)
    }

    /// Whether an offset may have expired in a log that has never had a record.
    #[must_use]
    pub fn is_idle_expiry(&self) -> bool {
        let may_be_expiry = matches!(self.event.kind, EventKind::Expiry | EventKind::Removal);
        may_be_expiry && !self.is_ours() && self.from == Some(Offset::ZERO) && self.log_end == self.from
    }

    /// Whether the group goes on in a log that is newer than the group: the topic was deleted or created
    /// again, or the partition is new.
    #[must_use]
    pub fn enters_new_log(&self) -> bool {
        if self.event.kind == EventKind::TopicDeletion {
            return true;
        }
        match &self.moved.before {
            Some(before) => self.moved.next_position().is_some_and(|next| before.is_of_other_topic(next)),
            None => self.moved.is_new_log,
        }
    }

    /// Whether the group had no members around the step, as Kafka demands of a tool.
    #[must_use]
    pub fn lacks_members(&self) -> bool {
        matches!(self.presence(), Presence::Stopped | Presence::Never)
    }

    pub(super) fn is_overtaken_by_one(&self) -> bool {
        self.event.kind == EventKind::Overtaken
            && self.moved.offsets().is_some_and(|(offset, log_start)| offset.plus(1) == log_start)
    }

    pub(super) fn is_outside(&self, offset: Offset) -> bool {
        offset < Offset::ZERO || self.log_end.is_some_and(|end| end < offset)
    }

    /// The evidence for the event's own change. `follows_ours` says that the commit before it was ours.
    pub(super) fn facts(&self, change: Change, follows_ours: bool) -> Facts {
        Facts {
            change,
            client: self.client(),
            source: self.source(),
            presence: self.presence(),
            delivery: self.moved.delivery,
            epoch: self.epoch(follows_ours),
        }
    }

    /// The evidence for the first commit after the event.
    pub(super) fn return_facts(&self, change: Change, delivery: Delivery, is_ours: bool) -> Facts {
        let client = if is_ours { Client::Milepost } else { Client::Other };
        Facts { client, delivery, epoch: Epoch::Absent, ..self.facts(change, false) }
    }

    fn client(&self) -> Client {
        if self.is_ours() {
            return Client::Milepost;
        }
        let is_mirror = self.event.actor.as_ref().is_some_and(|actor| is_mirror(&actor.client_id));
        if is_mirror { Client::Mirror } else { Client::Other }
    }

    fn source(&self) -> Source {
        let event = self.event;
        if event.is_exact {
            return Source::Log;
        }
        let is_close = event.previous.is_some_and(|poll| event.time <= poll.plus_ms(CLOSE_POLLS_MS_MAX));
        if is_close && !event.is_between_commands { Source::ClosePolls } else { Source::DistantPolls }
    }

    fn presence(&self) -> Presence {
        let event = self.event;
        // A recorder writes a stop or a jump only if one of the two polls has members.
        let is_around_stop = event.is_around_stop();
        match event.members {
            Members::Active if self.is_beside_guest => Presence::BesideGuest,
            Members::Active if event.is_exact => Presence::Throughout,
            Members::Active => Presence::Partly,
            Members::Empty if is_around_stop => Presence::Partly,
            Members::Empty => Presence::Stopped,
            Members::Never if self.had_members => Presence::Stopped,
            Members::Never => Presence::Never,
        }
    }

    fn epoch(&self, follows_ours: bool) -> Epoch {
        let moved = self.moved;
        // Between the polls of two commands, the offset may have expired together with its epoch.
        let has_epoch_before = moved.has_epoch_before() && !self.event.is_between_commands;
        if moved.has_epoch_after() && (has_epoch_before || follows_ours) {
            return Epoch::Kept;
        }
        // Without an offset before, only the other partitions of the commit can show a tool.
        let drops_epoch = if moved.is_assumed {
            !moved.has_epoch_after() && self.event.moves.iter().any(Move::drops_epoch)
        } else {
            moved.drops_epoch()
        };
        if !drops_epoch {
            return Epoch::Absent;
        }
        if follows_ours || moved.precedes_ours { Epoch::DroppedBesideOurs } else { Epoch::Dropped }
    }
}
