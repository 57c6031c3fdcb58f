//! An entry of the log, as files and `group operations` have it.

use milepost_client::TopicPartition;
use milepost_client::groups::Committed;
use milepost_kafka_admin::ledger::Replaced;
use milepost_positions::Position;
use milepost_systems::kafka::logs;
use serde::{Deserialize, Serialize};

/// A change that milepost has made or tried.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct Operation {
    /// Its name, which its snapshot has too.
    pub id: String,
    /// When it began, in milliseconds since 1970.
    pub time_ms: i64,
    /// The user of the machine, or of the web UI; null if it is not known.
    pub user: Option<String>,
    /// Where it was confirmed; null if only its snapshot exists.
    pub origin: Option<Origin>,
    /// What it was.
    pub kind: Kind,
    /// Why it was made; null if nobody said.
    pub reason: Option<String>,
    /// The snapshot with the positions before; null if none was saved.
    pub snapshot: Option<String>,
    /// The id of the operation, or else of the event, that it takes back; null if there is none.
    pub undoes: Option<String>,
    /// How far it came.
    pub state: State,
    /// The groups or readers that it was to change.
    pub subjects: Vec<Subject>,
    /// Only for `init-offsets`: the topic that gets partitions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub topic: Option<GrownTopic>,
}

/// A topic to which an operation adds partitions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct GrownTopic {
    /// Its name.
    pub name: String,
    /// Its id; null if the cluster has no topic ids.
    pub id: Option<String>,
    /// Number of partitions before the operation.
    pub old_partitions: usize,
    /// The planned number; the same if the operation only finishes an earlier one.
    pub new_partitions: usize,
}

/// Where a change was confirmed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Origin {
    /// In a command.
    CommandLine,
    /// In the web UI, or by its `--keep-offsets`.
    Page,
}

/// The kinds of changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    /// `group reset`
    Reset,
    /// `group create`
    Create,
    /// `group copy`
    Copy,
    /// `group import`
    Import,
    /// `group undo`
    Undo,
    /// `group undelete`
    Undelete,
    /// `group snapshot restore`
    Restore,
    /// `group delete-offsets`
    DeleteOffsets,
    /// `group delete`
    Delete,
    /// `group retention`, or a renewal by `ui --keep-offsets`
    Retention,
    /// `group protect`
    Protect,
    /// `group skip`
    Skip,
    /// A move of `group replay`
    Replay,
    /// `group pause`
    Pause,
    /// `group remove-members`
    RemoveMembers,
    /// `topic alter`
    InitOffsets,
}

/// How far a change came.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum State {
    /// Its end is not known: it still runs, it was killed, or only its snapshot exists.
    Started,
    /// Everything that the plan changes was written.
    Done,
    /// Something may have changed, but not everything is known to have.
    Incomplete,
    /// Nothing had changed when it ended.
    Unchanged,
}

/// A group or reader of an operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct Subject {
    /// The name of a Kafka group, or the address of another reader.
    pub name: String,
    /// The address by which it was changed; null if it was changed by name.
    pub address: Option<String>,
    /// The id of its Kafka cluster; null if it has none, or that is not known.
    pub cluster_id: Option<String>,
    /// How far its change came.
    pub state: State,
    /// The partitions or lanes that the plan changes.
    pub lanes: Vec<LaneChange>,
}

/// A planned change of one position.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct LaneChange {
    /// `TOPIC:PARTITION`, or the name of the lane.
    pub lane: String,
    /// The position before; null if there was none.
    pub from: Option<String>,
    /// The planned position; null if it is deleted, or if only the snapshot exists.
    pub to: Option<String>,
    /// The planned position in a form that can be compared, if it skips records. Only the file has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(skip)]
    pub skips_to: Option<Position>,
    /// Only for a renewal that has overwritten somebody's change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub overwrote: Option<Overwritten>,
    /// In an incomplete change of a Kafka group: whether this part was verified or refused. Only the file has
    /// it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[schemars(skip)]
    pub has_known_result: bool,
    /// When the retention time of the commit ends, if it has one. Only the file has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(skip)]
    pub expires_ms: Option<i64>,
}

/// A change that came between the last read of a renewal and its commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct Overwritten {
    /// The offset that it had set; null if it was a deletion.
    pub offset: Option<i64>,
}

impl From<Replaced> for Overwritten {
    fn from(replaced: Replaced) -> Self {
        match replaced {
            Replaced::Offset(offset) => Self { offset: Some(offset.0) },
            Replaced::Removal => Self { offset: None },
        }
    }
}

impl Kind {
    /// Returns the name of the kind, with which the id of an operation begins.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Reset => "reset",
            Self::Create => "create",
            Self::Copy => "copy",
            Self::Import => "import",
            Self::Undo => "undo",
            Self::Undelete => "undelete",
            Self::Restore => "restore",
            Self::DeleteOffsets => "delete-offsets",
            Self::Retention => "retention",
            Self::Delete => "delete",
            Self::Protect => "protect",
            Self::Skip => "skip",
            Self::Replay => "replay",
            Self::Pause => "pause",
            Self::RemoveMembers => "remove-members",
            Self::InitOffsets => "init-offsets",
        }
    }
}

impl State {
    /// Returns the state of a whole: the one that all its parts share, or else `Incomplete`. Without parts,
    /// nothing has changed.
    pub(crate) fn combine(parts: impl IntoIterator<Item = Self>) -> Self {
        let mut parts = parts.into_iter();
        let Some(first) = parts.next() else { return Self::Unchanged };
        if parts.all(|part| part == first) { first } else { Self::Incomplete }
    }
}

impl Operation {
    /// Whether it was to change a group or reader with a wanted name.
    pub(crate) fn names(&self, is_wanted: impl Fn(&str) -> bool) -> bool {
        self.subjects.iter().any(|subject| is_wanted(&subject.name))
    }

    /// Whether its lanes say where it has moved positions. A snapshot alone has no targets.
    pub(crate) fn has_moves(&self) -> bool {
        self.origin.is_some() && !matches!(self.kind, Kind::Retention | Kind::Protect)
    }

    /// Whether the operation takes back another change.
    pub(crate) fn is_undo(&self) -> bool {
        self.kind == Kind::Undo || self.undoes.is_some()
    }

    /// Returns the reason and the user, as a clause to append to the description of an event. The cluster
    /// sees only the login of a page, so a change there names its person even without a reason.
    pub fn explanation(&self) -> String {
        match (&self.reason, &self.user) {
            (Some(reason), Some(user)) => format!("; reason of {user}: {reason}"),
            (Some(reason), None) => format!("; reason: {reason}"),
            (None, Some(user)) if self.origin == Some(Origin::Page) => {
                format!("; {user} confirmed it in the web UI")
            }
            (None, _) => String::new(),
        }
    }
}

impl LaneChange {
    /// Describes the change of a committed offset in Kafka. `None` means that the partition has no offset
    /// before, or none afterwards.
    pub(crate) fn from_offsets(
        partition: &TopicPartition,
        from: Option<&Committed>,
        to: Option<&Committed>,
    ) -> Self {
        Self {
            lane: logs::partition_lane_name(partition),
            from: from.map(|committed| committed.offset.to_string()),
            to: to.map(|committed| committed.offset.to_string()),
            skips_to: None,
            overwrote: None,
            has_known_result: false,
            expires_ms: None,
        }
    }

    /// Describes the change of a position in any system.
    pub(crate) fn from_positions(lane: &str, from: &Position, to: &Position) -> Self {
        let is_forward = to.compare(from).is_some_and(std::cmp::Ordering::is_gt);
        let text = |position: &Position| match position {
            Position::Never => None,
            position => Some(position.to_string()),
        };
        Self {
            lane: milepost_positions::mask_passwords(lane),
            from: text(from),
            to: text(to),
            skips_to: is_forward.then(|| to.clone()),
            overwrote: None,
            has_known_result: false,
            expires_ms: None,
        }
    }
}
