//! The condition of `group reset --if-at`, which makes a reset safe to run late or twice.

use std::str::FromStr;

use milepost_kafka_admin::plan::{Move, OffsetPlan};
use milepost_kafka_admin::{counted, shown_name};
use milepost_model::Offset;

use crate::Session;

/// Where a partition must be for a reset to move it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IfAt {
    /// At this committed offset.
    Offset(Offset),
    /// Without an offset, or outside its log, so that `auto.offset.reset` would apply.
    Invalid,
}

impl FromStr for IfAt {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text.parse() {
            Ok(offset @ 0..) => Ok(Self::Offset(Offset(offset))),
            _ if text == "invalid" => Ok(Self::Invalid),
            _ => Err("use an offset, or `invalid`"),
        }
    }
}

impl IfAt {
    fn holds(self, planned: &Move) -> bool {
        let Some(old) = &planned.old else { return self == Self::Invalid };
        match self {
            Self::Offset(offset) => old.offset == offset,
            Self::Invalid => {
                planned.log.is_some_and(|log| !(log.start.offset..=log.end.offset).contains(&old.offset))
            }
        }
    }
}

/// Removes the moves that meet none of the conditions, if there are any conditions.
pub(super) fn apply(session: &Session, conditions: &[IfAt], plan: &mut OffsetPlan) {
    if conditions.is_empty() {
        return;
    }
    // A running group may read on before the write, and must not be moved then.
    plan.is_conditional = true;

    let planned_count = plan.moves.len();
    plan.moves.retain(|planned| conditions.iter().any(|condition| condition.holds(planned)));
    if plan.moves.len() < planned_count {
        session.note(&format!(
            "{}: nothing to change in {}, where --if-at does not hold; `milepost doctor` shows what is left to do",
            shown_name(&plan.group),
            counted(planned_count - plan.moves.len(), "partition")
        ));
    }
}
