//! What the arguments of a request say about the records that its plan passes.

use milepost_kafka_admin::Target;
use milepost_positions::Address;

use crate::change::{Request, Reset};
use crate::log::is_targets_name;
use crate::{PlantedBug, Session};

/// What the arguments name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::change) enum Named {
    /// The user names the end of the log, or a bad record, and expects the group to move past it.
    End,
    /// An offset, a distance or the present, and so the loss of what lies before that.
    Loss,
    /// A change to take back, and so the place at which the group stood before it.
    Undo,
    /// Saved offsets, which may be the group's own from before a rewind.
    SavedOffsets,
    /// A time or another group, which meets an earlier offset only by chance.
    Nothing,
}

impl Named {
    /// Returns `None` for a request that moves no position forward.
    pub(in crate::change) fn by(session: &Session, request: &Request) -> Option<Self> {
        Some(match request {
            Request::Reset(Reset { target, .. }) | Request::Create { target, .. } => {
                Self::by_target(session, target)
            }
            // The restore of targets finishes a move that had its consent.
            Request::Restore { snapshot, .. } | Request::RestoreGroup { snapshot, .. }
                if is_targets_name(snapshot) =>
            {
                Self::Loss
            }
            Request::Restore { .. } | Request::RestoreGroup { .. } | Request::Import(_) => Self::SavedOffsets,
            Request::Copy { from, to, .. } if is_same_group_in_zookeeper(from, to) => Self::Loss,
            Request::Copy { .. } => Self::Nothing,
            Request::Undo { .. } | Request::Undelete(_) | Request::RestoreExpired(_) => Self::Undo,
            Request::Skip { .. } => Self::End,
            Request::DeleteOffsets { .. }
            | Request::Delete(_)
            | Request::ReplayWindow { .. }
            | Request::Replay { .. }
            | Request::Pause { .. }
            | Request::RemoveMembers { .. }
            | Request::Protect(_)
            | Request::Retention { .. }
            | Request::Renew { .. }
            | Request::InitOffsets(_) => return None,
        })
    }

    fn by_target(session: &Session, target: &str) -> Self {
        match Target::parse(target, session.clock.now()) {
            Ok(Target::Latest) => Self::End,
            // Any other text is a place in the notation of another system.
            Ok(Target::Earliest | Target::At(_) | Target::Shift(_)) | Err(_) => Self::Loss,
            Ok(Target::Since(_)) if target.eq_ignore_ascii_case("@now") => Self::Loss,
            Ok(Target::Since(_)) if session.planted.is(PlantedBug::TimeNamesLoss) => Self::Loss,
            Ok(Target::Since(_) | Target::Group(_)) => Self::Nothing,
            Ok(Target::Position(_) | Target::File(_) | Target::Snapshot(_)) => Self::SavedOffsets,
        }
    }

    /// Returns what an undo names. One that takes back a rescue of records names no safe place.
    pub(in crate::change) const fn by_undo(takes_back_rescue: bool) -> Self {
        if takes_back_rescue { Self::Nothing } else { Self::Undo }
    }

    /// Whether the user has chosen to lose what the move passes.
    pub(in crate::change) const fn accepts_loss(self) -> bool {
        matches!(self, Self::End | Self::Loss)
    }
}

/// Whether a copy takes a group's own offsets from ZooKeeper, so that it passes what its old consumers have
/// read.
fn is_same_group_in_zookeeper(from: &str, to: &str) -> bool {
    let (Ok(source), Ok(target)) = (Address::parse(from), Address::parse(to)) else { return false };
    Address::scheme_of(from).as_deref() == Some("zookeeper") && source.name() == target.name()
}
