//! Warns of a plan that passes unread records. Its code says whether the arguments name that loss.

use milepost_kafka_admin::Target;
use milepost_positions::Address;

use super::way_back::CHECK;
use crate::change::steps::{Effort, Passed};
use crate::change::{Prepared, Request, Reset};
use crate::log::is_targets_name;
use crate::{Code, Error, PlantedBug, Remark, Remedy, Session};

/// What the arguments of a request name, as far as its moves forward are concerned.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Named {
    /// They name the loss.
    Loss,
    /// They name saved offsets, which may be the group's own from before a rewind.
    SavedOffsets,
    /// They name a time or another group, which meets an earlier offset only by chance.
    Neither,
}

/// What a request says about moves forward.
pub(super) struct Forward {
    arguments: Named,
    remedy: Remedy,
}

impl Forward {
    /// Returns `None` if the request needs no such warning, because its target is the end, or because its
    /// plan has warnings of its own.
    pub(super) fn from_request(session: &Session, request: &Request) -> Option<Self> {
        let arguments = match request {
            Request::Reset(Reset { target, .. }) | Request::Create { target, .. } => {
                let arguments = match Target::parse(target, session.clock.now()) {
                    Ok(Target::Latest) => return None,
                    // Any other text is a place in the notation of another system.
                    Ok(Target::Earliest | Target::At(_) | Target::Shift(_)) | Err(_) => Named::Loss,
                    Ok(Target::Since(_)) if target.eq_ignore_ascii_case("@now") => Named::Loss,
                    Ok(Target::Since(_)) if session.planted.is(PlantedBug::TimeNamesLoss) => Named::Loss,
                    Ok(Target::Since(_) | Target::Group(_)) => Named::Neither,
                    Ok(Target::Position(_) | Target::File(_) | Target::Snapshot(_)) => Named::SavedOffsets,
                };
                return Some(Self { arguments, remedy: Remedy::OnlyBack });
            }
            // The restore of targets finishes a move that had its consent.
            Request::Restore { snapshot, .. } | Request::RestoreGroup { snapshot, .. }
                if is_targets_name(snapshot) =>
            {
                Named::Loss
            }
            Request::Restore { .. } | Request::RestoreGroup { .. } | Request::Import(_) => {
                Named::SavedOffsets
            }
            Request::Copy { from, to, .. } if is_same_group_in_zookeeper(from, to) => Named::Loss,
            Request::Copy { .. } => Named::Neither,
            _ => return None,
        };
        Some(Self { arguments, remedy: Remedy::Manual(CHECK.to_owned()) })
    }

    pub(super) fn names_loss(&self) -> bool {
        self.arguments == Named::Loss
    }

    /// Returns `None` for an undo, which has asked the history already.
    pub(super) fn effort(&self, prepared: &Prepared) -> Option<Effort> {
        if prepared.is_undo() {
            return None;
        }
        Some(if self.names_loss() { Effort::Quick } else { Effort::Thorough })
    }

    pub(super) fn warn(self, session: &Session, prepared: &mut Prepared) -> Result<(), Error> {
        if prepared.unread().is_none() {
            return Ok(());
        }
        let passed = match self.effort(prepared) {
            Some(effort) => prepared.steps.count_passed(effort)?,
            None => None,
        };
        if let Some(passed) = passed {
            prepared.read_count = passed.read_count;
            prepared.skips_nothing = passed.has_no_records;
        }

        let Some(unread) = prepared.unread() else { return Ok(()) };
        let message = format!("the move SKIPS {} in {}", unread.amount, unread.place);
        session.warn(Remark::new(self.code(prepared, passed), message, self.remedy));
        Ok(())
    }

    fn code(&self, prepared: &Prepared, passed: Option<Passed>) -> Code {
        let may_return = match self.arguments {
            Named::Loss => return Code::NamedSkip,
            Named::SavedOffsets => true,
            Named::Neither => false,
        };
        let is_harmless = match passed {
            Some(passed) if passed.count == 0 => return Code::FirstOffset,
            Some(passed) if may_return => passed.harmless_count + passed.returned_count >= passed.count,
            Some(passed) => passed.harmless_count >= passed.count,
            None => prepared.is_return || (may_return && prepared.steps.returns_readers()),
        };
        if is_harmless { Code::EndsReplay } else { Code::SkipsRecords }
    }
}

/// Whether a copy takes a group's own offsets from ZooKeeper, so that it passes what its old consumers have
/// read.
fn is_same_group_in_zookeeper(from: &str, to: &str) -> bool {
    let (Ok(source), Ok(target)) = (Address::parse(from), Address::parse(to)) else { return false };
    Address::scheme_of(from).as_deref() == Some("zookeeper") && source.name() == target.name()
}
