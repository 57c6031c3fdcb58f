//! How sure a skip is.
//!
//! Tools, mirrors and jobs that use `assign()` all commit from outside a group. A tool does that once or twice, and the others again and
//! again. So a *row* of such commits, each from where the last one ended, proves less the longer it gets.

use crate::delivery::Delivery;
use crate::event::{Event, Move, is_mirror, is_tool};
use crate::position::{Members, Position};

/// The longest row that only a tool would write.
const SHORT_ROW: usize = 2;

/// How sure a skip is, from the most to the least.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Evidence {
    /// The group skipped offsets.
    Certain,
    /// Something unusual happened, but a consumer may have read them all.
    Possible,
    /// Ordinary use looks the same. That is no reason for an alarm.
    Unverified,
}

impl Evidence {
    /// What a delivery proves. `None`: there was no skip.
    pub(super) fn of(delivery: Delivery, if_unknown: Self) -> Option<Self> {
        match delivery {
            Delivery::All => None,
            Delivery::Nothing | Delivery::Part => Some(Self::Certain),
            Delivery::ToOthers => Some(Self::Possible),
            Delivery::Unknown => Some(if_unknown),
        }
    }
}

/// Commits from outside that have moved a partition forward, with nothing between them.
pub(super) struct Row<'a> {
    last: &'a Move,
    length: usize,
    /// Whether the committer has not read up to its commit, in a group that has had consumers.
    is_by_tool: bool,
    /// Whether the last committer may be a consumer that has read a part.
    pub(super) is_bound: bool,
}

impl<'a> Row<'a> {
    /// The row that ends with this reset.
    pub(super) fn with(earlier: Option<Self>, event: &Event, moved: &'a Move) -> Self {
        let earlier = earlier.filter(|row| {
            row.last.after == moved.before
                && has_epoch(&moved.before) == has_epoch(&moved.after)
                && !event.is_own()
        });
        let is_named_tool = event.actor.as_ref().is_some_and(|actor| is_tool(&actor.client_id));
        // A consumer takes the leader epoch from the records that it has read.
        let is_whole = (has_epoch(&moved.before) && !has_epoch(&moved.after))
            || (is_named_tool && (event.members == Members::Empty || has_epoch(&moved.before)));
        let is_by_tool = is_whole
            || matches!(moved.delivery, Delivery::Nothing | Delivery::Part)
            || (moved.delivery != Delivery::All && earlier.as_ref().is_some_and(|row| row.is_by_tool));
        let earlier = earlier.filter(|row| row.is_by_tool == is_by_tool);
        Self {
            last: moved,
            length: earlier.map_or(1, |row| row.length + 1),
            is_by_tool,
            is_bound: !is_whole && moved.delivery == Delivery::Part,
        }
    }

    pub(super) fn is_new(&self) -> bool {
        self.length == 1
    }

    /// What its last reset proves, and with it the whole row. `None`: nothing suggests a skip.
    pub(super) fn evidence(&self, event: &Event) -> Option<Evidence> {
        let Move { after, delivery, is_continued, .. } = self.last;
        let is_suspect =
            self.is_by_tool || *delivery == Delivery::ToOthers || event.members == Members::Empty;
        if !is_suspect || event.actor.as_ref().is_some_and(|actor| is_mirror(&actor.client_id)) {
            return None;
        }
        let is_short = self.length <= SHORT_ROW;
        Some(if *is_continued || self.length >= usize::from(Move::LONG_ROW) {
            Evidence::Unverified
        } else if self.is_by_tool {
            if is_short { Evidence::Certain } else { Evidence::Possible }
        } else if *delivery == Delivery::All || (has_epoch(after) && !is_short) {
            Evidence::Unverified
        } else {
            Evidence::Possible
        })
    }
}

fn has_epoch(position: &Option<Position>) -> bool {
    position.as_ref().is_some_and(|position| position.leader_epoch.is_some())
}
