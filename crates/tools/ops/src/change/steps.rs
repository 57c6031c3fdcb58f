//! The steps in which the kinds of changes differ. `prepared.rs` calls them in their order.
//!
//! A *keeper* is a second reader that milepost makes at the old position, so that the system keeps the data
//! for an undo.

use std::path::PathBuf;

use milepost_kafka_admin::snapshot::{Header, Snapshot};
use milepost_positions::Saved;

use super::request::{Begin, Live, Options};
use super::verdict::{Judged, Named};
use crate::documents::group_delete::GroupDelete;
use crate::documents::group_protect::GroupProtect;
use crate::documents::group_retention::GroupRetention;
use crate::documents::init_offsets::PartitionChange;
use crate::documents::member_change::MemberChange;
use crate::documents::offset_change::OffsetChange;
use crate::documents::plan::{ClusterName, PlanFields};
use crate::documents::positions::changes::{Moves, Released};
use crate::forecast::PlanForecast;
use crate::log::{GrownTopic, Kind, Operation, State, Subject};
use crate::{Error, Remark};

/// A plan or its result, in the JSON form of its kind of request.
#[derive(Debug, serde::Serialize)]
#[serde(untagged)]
pub enum Document {
    /// Offsets of groups with names.
    Offsets(OffsetChange),
    /// Moves of readers with addresses.
    Moves(Moves),
    /// Deletions of groups.
    Deletions(GroupDelete),
    /// Releases of keepers.
    Keepers(Released),
    /// The retention of a group.
    Retention(GroupRetention),
    /// The protection of a group.
    Protection(GroupProtect),
    /// A pause, or a removal of members.
    Members(MemberChange),
    /// New partitions, and the offsets of groups in them.
    Partitions(PartitionChange),
}

/// All that a change prints as JSON.
#[derive(Debug, serde::Serialize)]
pub struct PlanDocument {
    /// The plan or its result.
    #[serde(flatten)]
    pub change: Document,
    /// The clusters, warnings and refusals of the change.
    #[serde(flatten)]
    pub fields: PlanFields,
}

/// What a person must know before a write, in case the program is killed during it. Each has a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notice {
    /// A snapshot is saved.
    Undo {
        /// The name of the snapshot.
        snapshot: String,
        /// The command that restores it.
        command: String,
    },
    /// The command that releases the keeper that is about to be made.
    Keeper(String),
}

impl std::fmt::Display for Notice {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Undo { command, .. } => write!(f, "undo: {command}"),
            Self::Keeper(command) => {
                write!(f, "release the keeper when you no longer need the undo: {command}")
            }
        }
    }
}

/// What there is to tell after a change, beside the result of each position.
#[derive(Debug, Default)]
pub struct Report {
    /// The snapshot with the positions before.
    pub snapshot: Option<String>,
    /// The file with the records that a skip has passed.
    pub records: Option<PathBuf>,
    /// The command that sends the good ones among the passed records to a topic.
    pub resend: Option<String>,
    /// The command that restores the positions. It may run much later, so it lets a person read its plan.
    pub undo: Option<String>,
    /// The command that finishes an incomplete move.
    pub finish: Option<String>,
    /// What became of the keepers of restored positions.
    pub keepers: Vec<String>,
    /// Whether the expiry of a renewal is only assumed, because `__consumer_offsets` has not confirmed it.
    pub has_unverified_expiry: bool,
    /// What else to know, and what to do next.
    pub notes: Vec<String>,
    /// The warnings that have come up since the plan.
    pub warnings: Vec<Remark>,
    /// Whether positions were written, but have not held or are incomplete. A repeat may then move twice.
    pub is_unsettled: bool,
    /// Why the change has failed, wholly or in part. The last error decides the kind of the failure.
    pub errors: Vec<Error>,
}

impl Report {
    /// Returns the command with which a script restores the positions.
    pub(super) fn unattended_undo(&self) -> Option<String> {
        Some(format!("{} --yes", self.undo.as_ref()?))
    }
}

/// What is saved before a change.
pub(super) struct Capture {
    pub(super) snapshot: Snapshot,
    /// The planned positions, so that a restore can finish a move that was killed. Empty if it needs none.
    pub(super) targets: Vec<Saved>,
    /// The flags that a command needs to restore the snapshot, except for the flag of the folder.
    pub(super) undo_flags: String,
    /// The flags that a command needs to restore the targets, except for the flag of the folder.
    pub(super) finish_flags: String,
    pub(super) can_be_undone: bool,
}

/// What the user has asked for, as far as a plan does not show it.
pub(super) struct Intent<'a> {
    pub(super) kind: Kind,
    /// The id of the operation or event that the change takes back.
    pub(super) undoes: Option<&'a str>,
    /// Whether the change must give an offset to every partition of the topics that it names as a whole.
    pub(super) covers_topics: bool,
    /// Where a group begins in those of them with records and no usable offset.
    pub(super) begin: Option<Begin>,
    /// What the arguments name; `None` if the change moves no position forward.
    pub(super) named: Option<Named>,
    pub(super) options: &'a Options,
}

/// A planned change. Nothing changes before `pause`, and no planned position before `write`.
pub(super) trait Steps: Send {
    /// Returns the plan, with the results so far.
    fn document(&self, report: &Report) -> Document;

    /// Returns the groups or readers that the plan changes, each with its state. The list is empty if there
    /// is nothing to write.
    fn subjects(&self) -> Vec<Subject>;

    /// Whether there is nothing to write.
    fn is_noop(&self) -> bool {
        self.subjects().is_empty()
    }

    /// Returns how far the write has come.
    fn state(&self) -> State {
        State::combine(self.subjects().iter().map(|subject| subject.state))
    }

    /// Returns the topic to which the plan adds partitions. Only such a plan can write without subjects.
    fn grown_topic(&self) -> Option<GrownTopic> {
        None
    }

    /// Returns the clusters in which the plan changes something.
    fn clusters(&self) -> Vec<ClusterName>;

    /// Whether the change can cost neither a position nor a record.
    fn is_harmless(&self) -> bool {
        false
    }

    /// Whether a plan without a write has found the positions at their targets.
    fn is_at_target(&self) -> bool {
        false
    }

    /// Returns the reasons why the plan must not be applied.
    fn refusals(&self) -> Vec<Remark> {
        Vec::new()
    }

    /// Returns an error for each part of the request that the plan leaves out. The other parts are still
    /// applied.
    fn shortfalls(&self) -> Vec<Error> {
        Vec::new()
    }

    /// Estimates what the groups have to read after the change.
    fn forecasts(&mut self) -> Result<Vec<PlanForecast>, Error> {
        Ok(Vec::new())
    }

    /// Reports what the consumers get after planned commits, and returns the verdict of each move forward.
    /// Steps without such commits report while they plan.
    fn review(&mut self, _intent: &Intent<'_>) -> Result<Vec<Judged>, Error> {
        Ok(Vec::new())
    }

    /// Allows the change of Kafka groups that have members, and reports what the members will notice.
    fn allow_live(&mut self, _live: Live) -> Result<(), Error> {
        Ok(())
    }

    /// Refuses the plan if its facts have changed.
    fn recheck(&mut self, is_unattended: bool) -> Result<(), Error>;

    /// Whether `pause` removes members, so that the operation must be logged before it.
    fn interrupts(&self) -> bool {
        false
    }

    /// Pauses running groups until the end of `write`, and gives the plan the offsets at which they stand.
    fn pause(&mut self, _operation: &Operation) -> Result<(), Error> {
        Ok(())
    }

    /// Reads the present positions for the snapshot. Returns `None` if the change has nothing to save.
    fn capture(&mut self, header: Header) -> Result<Option<Capture>, Error>;

    /// Writes the change, and reads it back. It keeps a failure or a stop, so that `conclude` can report it.
    fn write(&mut self, notify: &mut dyn FnMut(Notice));

    /// Notes in the cluster's history that the change was confirmed, so that other users do not take it for a
    /// skip.
    fn share(&mut self, _operation: &Operation) -> Result<(), Error> {
        Ok(())
    }

    /// Finds out whether the consumers follow a written change.
    fn follow(&mut self, _operation: &Operation) {}

    /// Reports the results, and cleans up after a success. It also runs if there was nothing to write.
    fn conclude(&mut self, state: State, report: &mut Report);
}
