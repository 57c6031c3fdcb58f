//! A *run* is the commits, or the tombstones, of one group that follow each other in a batch. It usually
//! comes from one request. The recorder collects the changes of a run, and decides at its end whether they
//! are an event.
//!
//! The *guest* is the member with which a command of ours pauses a running group for a *live move*. In an
//! *overtaking*, the start of a log has passed a group's offset.

use milepost_model::{Offset, Timestamp};

use crate::event::Move;
use crate::position::{Position, RecordId};
use crate::settled::Written;

/// A run ends when its changes take about this much. The reader joins the events again.
const RUN_BYTES_MAX: usize = 256 << 10;
/// What a change takes besides its texts.
const CHANGE_BYTES: usize = 80;

/// When a change takes effect.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct At {
    /// `None` if the change comes from polling.
    pub(super) record: Option<RecordId>,
    pub(super) time: Timestamp,
}

impl From<Written> for At {
    fn from(written: Written) -> Self {
        Self { record: Some(RecordId { source: written.log, offset: written.offset }), time: written.time }
    }
}

/// What all records of a run have in common.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RunKey {
    pub(super) group_index: usize,
    /// Whether the records are tombstones.
    pub(super) is_removal: bool,
}

impl RunKey {
    #[inline]
    pub(super) fn commits(group_index: usize) -> Self {
        Self { group_index, is_removal: false }
    }

    pub(super) fn removals(group_index: usize) -> Self {
        Self { group_index, is_removal: true }
    }
}

/// What one record has done to a partition.
#[derive(Debug)]
pub(super) struct Change {
    pub(super) moved: Move,
    /// Whether the commit leaves a position that the start of the log had passed.
    pub(super) was_overtaken: bool,
}

/// Progress of a consumer that uses `assign()`, in a form that is cheap to keep. It becomes a [`Change`] if
/// its run has other changes too, because the run may then turn out to be a tool's.
#[derive(Clone, Copy, Debug)]
pub(super) struct Step {
    pub(super) list_index: usize,
    pub(super) slot: usize,
    pub(super) before: Offset,
}

/// Who has written a run, as far as the recorder can tell.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Committer {
    /// The group has members, so one of them.
    #[default]
    Member,
    /// Somebody outside the group, who may be a tool or a consumer that uses `assign()`.
    Outsider,
    /// Somebody outside who commits steadily, and so is taken for a consumer that uses `assign()`.
    SelfAssigned,
    /// Somebody outside who is known to be a tool.
    Tool,
    /// The guest of a live move, or a member beside it.
    GuestOrMember,
}

#[derive(Debug, Default)]
pub(super) struct Run {
    /// `None` between runs.
    pub(super) key: Option<RunKey>,
    /// The first record of the run.
    pub(super) at: At,
    /// The time of the group's last change before the run; `None` if the group had no offsets.
    pub(super) previous: Option<Timestamp>,
    pub(super) committer: Committer,
    pub(super) changes: Vec<Change>,
    pub(super) steps: Vec<Step>,
    bytes: usize,
    /// Whether any change is a step back or a first commit, follows an overtaking, or passes offsets that
    /// were not delivered.
    is_notable: bool,
    /// The most commits from outside in a row that any partition of the run has had.
    pub(super) longest_streak: u8,
    /// The time of the last commit in the topics of the removed offsets.
    pub(super) last_commit: Option<Timestamp>,
}

impl Run {
    /// Begins a run. The last one must be finished, so that `changes` and `steps` are empty.
    pub(super) fn begin(&mut self, key: RunKey, at: At, previous: Option<Timestamp>, committer: Committer) {
        self.key = Some(key);
        self.at = at;
        self.previous = previous;
        self.committer = committer;
        self.bytes = 0;
        self.is_notable = false;
        self.longest_streak = 0;
        self.last_commit = None;
    }

    /// Whether a record with this key can join the run.
    #[inline]
    pub(super) fn accepts(&self, key: RunKey) -> bool {
        self.key == Some(key) && self.bytes <= RUN_BYTES_MAX
    }

    /// Whether the run's commits are nothing but the ordinary progress of a consumer.
    #[inline]
    pub(super) fn is_progress(&self) -> bool {
        !self.is_notable && matches!(self.committer, Committer::Member | Committer::SelfAssigned)
    }

    /// Adds a change. If the change gives a tool away, the whole run counts as that tool's.
    #[inline]
    pub(super) fn push(&mut self, change: Change) {
        let moved = &change.moved;
        self.bytes += CHANGE_BYTES + moved.partition.topic.len();
        self.bytes += metadata_bytes(moved.before.as_ref()) + metadata_bytes(moved.after.as_ref());
        self.is_notable |=
            is_first_commit(moved) || change.was_overtaken || moved.delivery.is_miss() || moved.is_backward();

        // A consumer takes the leader epoch from the records that it has read, and a tool has read none.
        let may_be_member = matches!(self.committer, Committer::Member | Committer::GuestOrMember);
        let drops_epoch = moved.after.is_some() && moved.drops_epoch();
        // A consumer that seeks forward still reads up to its commit.
        let has_not_read = moved.delivery.is_miss() && !moved.is_jump();
        if (drops_epoch && !may_be_member) || (has_not_read && self.committer == Committer::SelfAssigned) {
            self.committer = Committer::Tool;
        }

        self.changes.push(change);
    }

    /// Returns the streak of a partition after a commit of this run: the number of commits by outsiders in a
    /// row that did not go back.
    #[inline]
    pub(super) fn streak_after(&mut self, streak: u8, is_backward: bool) -> u8 {
        if self.committer != Committer::Outsider || is_backward {
            return 0;
        }
        let streak = streak.saturating_add(1);
        self.longest_streak = self.longest_streak.max(streak);
        streak
    }
}

/// Whether the partition had no usable offset before a move. Consumers treat a negative offset as none.
#[inline]
pub(super) fn is_first_commit(moved: &Move) -> bool {
    moved.offset_before().is_none_or(|offset| offset < Offset::ZERO)
}

#[inline]
fn metadata_bytes(position: Option<&Position>) -> usize {
    position.and_then(|position| position.metadata.as_deref()).map_or(0, str::len)
}
