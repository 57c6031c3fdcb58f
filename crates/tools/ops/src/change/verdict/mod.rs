//! Decides whether a move may pass the offsets on its way.
//!
//! A planner says only where offsets go. [`verdict`] then judges each partition of every plan, by where the
//! group stands, what the move passes, and what the arguments name. It does not know the command.
//!
//! `named` reads the arguments, `groups` and `lanes` apply the verdict to the plans of Kafka and of other
//! systems, and `unread` adds the results up for the warnings and the question.

mod groups;
mod lanes;
mod named;
#[cfg(test)]
mod tests;
mod unread;

use milepost_kafka_admin::recorded::passage::{Passage, Start};

use crate::Code;

pub(super) use groups::Evidence;
pub(super) use lanes::judge_lanes;
pub(super) use named::Named;
pub use unread::Unread;
pub(super) use unread::{Judged, Totals};

/// Returns the code of the warning about one move, or `None` if the move needs none.
pub(super) fn verdict(passage: &Passage, named: Named) -> Option<Code> {
    let Passage { start, passed, is_return, is_refilling } = *passage;
    if passed.total() == 0 || named == Named::End {
        return None;
    }
    if start == Start::NewGroup {
        return is_refilling.then_some(Code::EndsReplay);
    }
    if named == Named::Loss {
        return Some(Code::NamedSkip);
    }

    // A group that has come to a place by itself has probably read what lies before it.
    let names_return = named == Named::Undo || (named == Named::SavedOffsets && is_return);
    let is_loss = passed.missed > 0 || (passed.unread() > 0 && !names_return);
    if is_loss {
        return Some(if start == Start::BeyondEnd { Code::FromBeyondEnd } else { Code::SkipsRecords });
    }

    if is_refilling {
        return Some(Code::EndsReplay);
    }
    // Without a usable offset, the group is in no other replay.
    if start != Start::Valid {
        return None;
    }
    // To end a replay is the purpose of the undo of a rewind.
    if named == Named::Undo && passed.unchecked == 0 {
        return None;
    }
    Some(Code::EndsReplay)
}
