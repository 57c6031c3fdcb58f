//! Skips as facts for `doctor`.

use milepost_doctor::SkipFacts;
use milepost_history::{EventKind, Evidence, Skip};

use super::{next_position, words};

/// A skip as a fact for `doctor`.
pub(crate) fn facts(skip: &Skip<'_>) -> SkipFacts {
    let moved = skip.event.move_in(skip.place);
    let began = moved.and_then(|moved| moved.resumed.as_ref()?.began);
    let target = began.or(moved.and_then(next_position).map(|next| next.offset));
    let is_undoable = skip.event.kind != EventKind::Overtaken;
    let commit = if is_undoable || skip.is_deleted { "" } else { "the first commit after " };
    SkipFacts {
        topic: skip.place.topic.to_string(),
        partition: skip.place.partition,
        offsets: skip.offsets.clone(),
        is_certain: skip.evidence == Evidence::Certain,
        is_overtaken: skip.is_deleted,
        is_undoable,
        has_gone_back: Some(skip.offsets.end) < target,
        event: skip.event.id().to_string(),
        cause: format!("{commit}{}", words::headline(skip.event)),
    }
}
