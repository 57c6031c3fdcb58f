//! The table that turns the evidence for one step into a claim about the offsets that the step has passed.
//!
//! A commit has no author: a reset, a short job and a mirror can leave the same bytes. So the table does not
//! ask who has committed, but only what the evidence proves. `docs/history.md` has it in words, which
//! `tests/table.rs` generates.

use crate::delivery::Delivery;

/// The evidence for one step. It has no offset, time, count or neighbouring step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Facts {
    /// What has happened to the offset.
    pub change: Change,
    /// The client, as far as it is known.
    pub client: Client,
    /// How the history has learned of the step.
    pub source: Source,
    /// Whether the group had members.
    pub presence: Presence,
    /// What our server has given to the group.
    pub delivery: Delivery,
    /// What has become of the leader epoch.
    pub epoch: Epoch,
}

/// What has happened to an offset. An *unusable* offset is removed, overtaken or outside its partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// Retention has passed the offset by one. That is often only the marker of a transaction.
    OvertakenByOne,
    /// Retention has passed the offset by more.
    Overtaken,
    /// A usable offset was removed, lowered, or set outside its partition.
    Displaced,
    /// The first commit after an unusable offset is higher, or is in a recreated topic.
    Return,
    /// The same, after retention has passed the offset by one.
    ReturnAfterOne,
    /// The first commit in a log that is newer than the group.
    FirstInNewLog,
    /// A usable offset was raised.
    Advance,
    /// Anything else, such as a lower commit after an unusable offset.
    Other,
}

/// The client that has made a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Client {
    /// Our operation or a shared plan has exactly these offsets, or our server saw our client id.
    Milepost,
    /// Our server saw MirrorMaker's client id.
    Mirror,
    /// Any other client, or an unknown one.
    Other,
}

/// How the history has learned of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// `__consumer_offsets` has shown the very commit.
    Log,
    /// Two polls that are at most three seconds apart.
    ClosePolls,
    /// Two polls that are further apart, or the two sides of a gap.
    DistantPolls,
}

/// Whether a group had members during a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Presence {
    /// The log shows members, or both polls show the same member. Kafka then refuses the commits of tools.
    Throughout,
    /// The log shows members and the guest of a live move. It does not tell which of them has committed.
    BesideGuest,
    /// At least one of the polls shows members, but none of them has stayed.
    Partly,
    /// The group had members earlier, and had none in the log or in either poll.
    Stopped,
    /// The group is not known to have had members.
    Never,
}

/// What a commit has done to the leader epoch. A consumer takes that from the records that it has read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Epoch {
    /// The commit has an epoch, and the one before it has one too, or is ours.
    Kept,
    /// Only the commit before has an epoch, and neither commit is ours.
    Dropped,
    /// The same, but one commit is ours. Our resets add epochs, and our renewals remove them.
    DroppedBesideOurs,
    /// The commit before has no epoch.
    Absent,
}

/// What milepost claims about a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Claim {
    /// The row of the table, from 1.
    pub row: u8,
    /// What has become of the offsets that the step has passed.
    pub verdict: Verdict,
    /// Whether an undo without `--event` takes the step back.
    pub undo: PlainUndo,
}

/// What has become of the offsets that a step has passed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The group has skipped them, and somebody has confirmed a plan that said so.
    Acknowledged,
    /// The group has skipped them.
    Skipped,
    /// The group may have skipped them.
    MayHaveSkipped,
    /// Ordinary use looks the same as a skip.
    NotChecked,
    /// The group has read them.
    Read,
    /// The step passes no offsets.
    NonePassed,
}

/// Whether an undo without `--event` takes a step back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlainUndo {
    /// It takes the last such step.
    Yes,
    /// It never does.
    No,
    /// It does if it takes the step that has made the offset unusable.
    WithCause,
    /// It does only if the group has no other step to take, and had no members.
    IfOnlyStep,
}

/// Returns the claim of the first row that matches.
#[must_use]
pub fn claim(facts: Facts) -> Claim {
    use Change::{Advance, Displaced, Overtaken, OvertakenByOne, Return, ReturnAfterOne};
    use Delivery::{All, Nothing, Part, ToOthers};
    use Epoch::{Absent, Dropped, Kept};
    use PlainUndo::{IfOnlyStep, No, WithCause, Yes};
    use Presence::{BesideGuest, Partly, Stopped, Throughout};
    use Source::{ClosePolls, Log};
    use Verdict::{Acknowledged, MayHaveSkipped, NonePassed, NotChecked, Read, Skipped};

    let (row, verdict, undo) = match facts {
        Facts { client: Client::Milepost, .. } => (1, Acknowledged, Yes),
        Facts { change: OvertakenByOne, .. } => (2, NotChecked, No),
        Facts { change: Overtaken, presence: Throughout | Partly, delivery: All, .. } => (2, NotChecked, No),
        Facts { change: Overtaken, presence: Stopped, .. } => (2, Skipped, No),
        Facts { change: Overtaken, .. } => (2, MayHaveSkipped, No),
        Facts { change: Displaced, .. } => (3, NonePassed, Yes),
        Facts { client: Client::Mirror, .. } => (4, Read, No),
        Facts { delivery: All, epoch: Kept | Absent, .. } => (4, Read, No),
        Facts { delivery: Nothing | Part, .. } => (5, Skipped, Yes),
        Facts { delivery: ToOthers, .. } => (5, MayHaveSkipped, Yes),
        Facts { change: ReturnAfterOne, .. } => (6, NotChecked, WithCause),
        Facts { change: Return, .. } => (6, MayHaveSkipped, WithCause),
        Facts { change: Advance, presence: Throughout, .. } => (7, Read, No),
        Facts { change: Advance, epoch: Dropped, source: Log, presence: Stopped, .. } => (8, Skipped, Yes),
        Facts { change: Advance, epoch: Dropped, .. } => (8, MayHaveSkipped, Yes),
        Facts { change: Advance, presence: Stopped, source: Log | ClosePolls, .. } => {
            (9, MayHaveSkipped, Yes)
        }
        Facts { change: Advance, presence: BesideGuest, .. } => (9, MayHaveSkipped, Yes),
        Facts { change: Advance, epoch: Kept, presence: Partly, .. } => (10, Read, No),
        _ => (11, NotChecked, IfOnlyStep),
    };
    Claim { row, verdict, undo }
}
