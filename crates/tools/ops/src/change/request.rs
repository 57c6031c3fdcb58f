//! What a caller can ask for.
//!
//! A *keeper* is a second reader that milepost makes at the old position, so that the system keeps the data
//! for an undo.

use std::time::Duration;

use milepost_client::TopicPartition;
use milepost_client::groups::Retention;
use milepost_history::EventId;
use milepost_kafka_admin::formats::OffsetFile;
use milepost_kafka_admin::gather::Places;
use milepost_kafka_admin::plan::reset::Metadata;
use milepost_kafka_admin::plan::{Deletion, Unchanged};
use milepost_kafka_admin::{TopicFilter, is_selected};
use milepost_positions::Consent;

use super::condition::IfAt;
use crate::select::{Lanes, Selection};
use crate::{Code, Error};

/// A change.
#[derive(Clone)]
pub enum Request {
    /// Move groups or readers.
    Reset(Reset),
    /// Create a group with offsets.
    Create {
        /// The name of the group, which must not exist.
        group: String,
        /// As in [`Reset::target`].
        target: String,
    },
    /// Copy offsets into a group, or from one connector to another.
    Copy {
        /// A group, a reader that keeps offsets of Kafka, or a connector.
        from: String,
        /// The profile of the source's cluster, if that differs from the target's.
        from_profile: Option<String>,
        /// A group or a connector.
        to: String,
        /// How the topics and offsets of the source translate to the target.
        mapping: Mapping,
    },
    /// Commit the offsets of a file.
    Import(Import),
    /// Take back an event.
    Undo {
        /// A group or an address.
        name: String,
        /// The event to take back; by default the last one.
        event: Option<EventId>,
    },
    /// Restore deleted offsets where this group has none.
    Undelete(String),
    /// Restore a snapshot.
    Restore {
        /// The name of the snapshot.
        snapshot: String,
        /// Groups, addresses, or the last parts of saved addresses; all if empty.
        names: Vec<String>,
    },
    /// Restore one group in the session's cluster, even if the snapshot has readers of that name in other
    /// systems too.
    RestoreGroup {
        /// The name of the snapshot.
        snapshot: String,
        /// The group.
        group: String,
    },
    /// Delete offsets. A group loses those of the chosen topics, and those that the fields choose. A
    /// connector loses those of the chosen lanes, or all.
    DeleteOffsets {
        /// The group or the connector.
        group: String,
        /// Whether to delete the offsets of topics that no member subscribes to.
        unsubscribed: bool,
        /// Whether to delete the offsets of topics that are gone.
        gone: bool,
        /// How the offsets are deleted.
        deletion: Deletion,
    },
    /// Delete groups, or release keepers.
    Delete(Selection),
    /// Step over records, also while the group runs.
    Skip {
        /// A group or an address.
        name: String,
        /// The records; by default the one at the position. Each of several is skipped only when the group
        /// has reached it.
        offsets: Vec<String>,
    },
    /// Send a group through a window of its logs again, and return it to its position.
    ReplayWindow {
        /// The group.
        group: String,
        /// The first record of the window, as in [`Reset::target`].
        from: String,
        /// The first record after it.
        until: String,
    },
    /// Send a group through the records that it has skipped, and return it to its position.
    Replay {
        /// The group.
        group: String,
        /// The event that has skipped them.
        event: Option<EventId>,
        /// Whether the records that `group skip` has named are left out.
        without_bad_record: bool,
    },
    /// Keep the partitions from the consumers of a group, until the time is over or the session stops.
    Pause {
        /// The group.
        group: String,
        /// The length of the pause, at most a day.
        duration: Duration,
    },
    /// Remove members from a group.
    RemoveMembers {
        /// The group.
        group: String,
        /// Instance ids or member ids; all static members if empty.
        members: Vec<String>,
    },
    /// Protect a group, or end that.
    Protect(Protect),
    /// Set how long the offsets of a group are kept.
    Retention {
        /// The group, which need not exist.
        group: String,
        /// The group's own retention, or `Some(None)` for the cluster's. With `None`, the plan only shows the
        /// present retention.
        own: Option<Option<Retention>>,
    },
    /// Commit the offsets of a stopped group again as they are.
    Renew {
        /// The group.
        group: String,
        /// For how long the offsets are then kept.
        lifetime_ms: i64,
        /// Whether a plain commit would not keep them that long.
        needs_retention_time: bool,
    },
    /// As [`Request::Undelete`], with the checks of a renewal, for a caller that no person watches.
    RestoreExpired(String),
    /// Add partitions to a topic, and start its groups at the beginning of each.
    InitOffsets(InitOffsets),
}

impl Request {
    /// Whether the request interrupts a running group even without [`Options::live`].
    pub(super) fn is_always_live(&self) -> bool {
        matches!(
            self,
            Self::Skip { .. } | Self::Replay { .. } | Self::ReplayWindow { .. } | Self::Pause { .. }
        )
    }
}

/// New partitions, with offsets for the groups that read their topic.
#[derive(Clone)]
pub struct InitOffsets {
    /// The topic.
    pub topic: String,
    /// The new total number of partitions.
    pub partitions: i32,
    /// The groups to leave alone.
    pub excluded: Vec<String>,
}

/// A change to the protection of a group.
#[derive(Clone)]
pub struct Protect {
    /// The group. It need not exist if `topics` names some.
    pub group: String,
    /// The topics to add or remove; if empty, all of the group.
    pub topics: Vec<String>,
    /// The size of its hold, if that changes.
    pub max_bytes: Option<i64>,
    /// Whether the topics are removed.
    pub is_off: bool,
}

/// A move to a target.
#[derive(Clone)]
pub struct Reset {
    /// The groups or readers that move.
    pub selection: Selection,
    /// The target as a person writes it: `earliest`, `@-1h`, or a place in the notation of the system.
    pub target: String,
    /// Whether all topics of a group move. The reset of a Kafka group needs either this or
    /// [`Options::topics`].
    pub all_topics: bool,
    /// What becomes of the metadata of offsets.
    pub metadata: Metadata,
    /// What becomes of offsets that stay.
    pub unchanged: Unchanged,
}

/// The offsets of a file.
#[derive(Clone)]
pub struct Import {
    /// The content of the file.
    pub file: OffsetFile,
    /// The group, if the file names none.
    pub group: Option<String>,
    /// Old and new names of groups.
    pub groups: Vec<(String, String)>,
    /// Where the offsets go.
    pub mapping: Mapping,
}

/// Where copied offsets go.
#[derive(Clone)]
pub struct Mapping {
    /// Old and new names of topics.
    pub topics: Vec<(String, String)>,
    /// How a position of the source is found in the target's log.
    pub places: Places,
    /// Whether a group with members is left out. Otherwise it refuses the change.
    pub skip_non_empty: bool,
}

/// The options that all kinds of changes share.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// Only these topics or partitions.
    pub topics: Vec<TopicFilter>,
    /// Only these lanes of a reader with an address.
    pub lanes: Vec<String>,
    /// The risks that the user accepts.
    pub consent: Consent,
    /// Whether the change saves nothing for an undo.
    pub no_snapshot: bool,
    /// Whether the plan is applied at once, without a person who reads it.
    pub is_unattended: bool,
    /// The codes for which an unattended change has consent.
    pub accepted: Vec<Code>,
    /// Whether the change behaves as Kafka's tools do: it needs no consent, writes what it can, and gives no
    /// other partition an offset.
    pub is_like_kafka: bool,
    /// Where a group begins in partitions with records and no usable offset.
    pub begin: Option<Begin>,
    /// Whether a reset leaves the partitions alone in which it would pass unread records.
    pub only_back: bool,
    /// If this is not empty, a reset moves only the partitions that meet one of these conditions.
    pub if_at: Vec<IfAt>,
    /// A reset leaves out the partitions that have been moved to its target, or before it, since this time.
    pub once_since: Option<milepost_model::Timestamp>,
    /// Whether a Kafka group moves while its consumers run.
    pub live: Option<Live>,
}

/// How a running group is moved or paused.
#[derive(Clone, Copy, Debug, Default)]
pub struct Live {
    /// The longest time for which the group's commits are watched once the consumers read again; `None` for
    /// the default.
    pub watch: Option<Duration>,
    /// What happens if a member does not come back.
    pub missing_members: MissingMembers,
    /// A copy of [`Options::begin`].
    pub(super) begin: Option<Begin>,
    /// Whether the move is a skip. Any commit beyond its record shows that the consumer is no longer stuck.
    pub(super) is_skip: bool,
}

impl Live {
    /// Returns the options of a live move.
    pub const fn new(watch: Option<Duration>, missing_members: MissingMembers) -> Self {
        Self { watch, missing_members, begin: None, is_skip: false }
    }

    /// Returns the options for the steps after the plan, which has refused all partitions with records that
    /// the user has made no choice for. Any other records have arrived since, so the group must read them.
    pub(super) fn after_plan(self) -> Self {
        Self { begin: self.begin.or(Some(Begin::Earliest)), ..self }
    }
}

/// What to do about members that have not joined again after their removal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MissingMembers {
    /// Wait for this long, and then leave without a change.
    WaitFor(Duration),
    /// Go on after some seconds, because the user knows that they are dead.
    AreDead,
}

impl MissingMembers {
    /// How long a change waits for busy members if no person watches it.
    pub const DEFAULT_WAIT: Duration = Duration::from_secs(30);
    /// The wait that outlasts a batch: Kafka's default for `max.poll.interval.ms`.
    pub const LONG_WAIT: Duration = Duration::from_mins(5);
}

impl Default for MissingMembers {
    fn default() -> Self {
        Self::WaitFor(Self::DEFAULT_WAIT)
    }
}

/// Where a group begins in a partition without an offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Begin {
    /// At the first record.
    Earliest,
    /// At the end that the log has before the change.
    Latest,
}

impl Options {
    pub(super) fn lanes(&self) -> Lanes<'_> {
        Lanes { names: &self.lanes, topics: &self.topics }
    }

    /// Whether the user has chosen this partition. Without topics, all partitions are chosen.
    pub(super) fn takes(&self, partition: &TopicPartition) -> bool {
        is_selected(&self.topics, partition)
    }

    /// Refuses `--lane` for a Kafka group, which would ignore it.
    pub(super) fn check_for_groups(&self) -> Result<(), Error> {
        if self.lanes.is_empty() {
            return Ok(());
        }
        Err(Error::Usage("--lane applies to other systems; for a Kafka group, use --topic".to_owned()))
    }
}
