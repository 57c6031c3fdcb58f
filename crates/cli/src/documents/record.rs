//! The output of `milepost record`.

use milepost_client::groups::Committed;
use milepost_history::{Event, Move, Position};
use serde::Serialize;

use super::{OldAndNew, VERSION};

/// An event, such as an offset reset, that `milepost record` has stored. `group history` may show fewer
/// events, because it merges related ones, and hides the first commits of consumers that use `assign()`.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct RecordedEvent {
    /// Version of the document.
    version: u32,
    /// When it happened, in milliseconds since 1970; if the recorder polls, when it noticed.
    time_ms: i64,
    /// Group id.
    group: String,
    /// `start`, `reset`, `rewind`, `deletion`, `expiry`, `removal` (one of these two), `overtaken` or
    /// `self-assigned`.
    kind: &'static str,
    /// Whether the old offsets are certain to be those right before the event.
    exact: bool,
    /// The partitions that it changed. For `overtaken`, the new offset is the start of the log.
    partitions: Vec<Partition>,
}

/// What an event did to a partition.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct Partition {
    /// Topic name.
    topic: String,
    /// Partition number.
    partition: i32,
    #[serde(flatten)]
    offsets: OldAndNew,
}

impl From<&Event> for RecordedEvent {
    fn from(event: &Event) -> Self {
        Self {
            version: VERSION,
            time_ms: event.time.0,
            group: event.group.to_string(),
            kind: event.kind.name(),
            exact: event.is_exact,
            partitions: event.moves.iter().map(Partition::from).collect(),
        }
    }
}

impl From<&Move> for Partition {
    fn from(moved: &Move) -> Self {
        let committed = |position: &Position| Committed {
            offset: position.offset,
            leader_epoch: position.leader_epoch,
            metadata: position.metadata.as_deref().unwrap_or_default().to_owned(),
        };
        let old = moved.before.as_ref().map(committed);
        let new = moved.after.as_ref().map(committed);
        let offsets = OldAndNew::new(old.as_ref(), new.as_ref());
        Self { topic: moved.partition.topic.to_string(), partition: moved.partition.partition.0, offsets }
    }
}
