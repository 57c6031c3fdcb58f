//! How sure a skip is.
//!
//! Tools, mirrors and jobs that use `assign()` all commit from outside a group. A tool does that once or twice, and the others again and
//! again. So a *row* of such commits, each from where the last one ended, proves less the longer it gets.

use crate::delivery::Delivery;
use crate::event::{Event, Move, is_mirror, is_tool};
use crate::position::{Members, Position};

/// The longest row that only a tool would write.
pub(super) const SHORT_ROW: usize = 2;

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
    has_dropped_epoch: bool,
    /// Whether the committer has not read up to its commit, in a group that has had consumers.
    is_by_tool: bool,
    /// Whether the last committer may be a consumer that has read a part.
    pub(super) is_bound: bool,
}

impl<'a> Row<'a> {
    /// The row that ends with this reset.
    pub(super) fn with(earlier: Option<Self>, event: &Event, moved: &'a Move, is_epoch_added: bool) -> Self {
        let earlier = earlier.filter(|row| {
            row.last.after == moved.before
                && has_epoch(&moved.before) == has_epoch(&moved.after)
                && !event.is_own()
        });
        let is_named_tool = event.actor.as_ref().is_some_and(|actor| is_tool(&actor.client_id));
        // A consumer takes the leader epoch from the records that it has read.
        let may_be_consumer =
            is_epoch_added || (event.members == Members::Never && moved.delivery == Delivery::All);
        // A job may read as a member, leave, and then commit through an admin client. Its positions never have an epoch.
        let may_be_job = moved.delivery == Delivery::All && !event.is_own();
        let is_tool_in_empty_group = is_named_tool && event.members == Members::Empty && !may_be_job;
        let is_whole = (drops_epoch(moved) && !may_be_consumer)
            || (is_named_tool && has_epoch(&moved.before))
            || is_tool_in_empty_group;
        let is_by_tool = is_whole
            || matches!(moved.delivery, Delivery::Nothing | Delivery::Part)
            || (moved.delivery != Delivery::All && earlier.as_ref().is_some_and(|row| row.is_by_tool));
        let earlier = earlier.filter(|row| row.is_by_tool == is_by_tool);
        let has_dropped_epoch =
            drops_epoch(moved) || earlier.as_ref().is_some_and(|row| row.has_dropped_epoch);
        Self {
            last: moved,
            has_dropped_epoch,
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
        if !is_suspect {
            return self.has_dropped_epoch.then_some(Evidence::Unverified);
        }
        if event.actor.as_ref().is_some_and(|actor| is_mirror(&actor.client_id)) {
            return None;
        }
        let (is_short, is_delivered) = (self.length <= SHORT_ROW, *delivery == Delivery::All);
        let is_like_consumer =
            if is_short { has_epoch(after) && is_delivered } else { has_epoch(after) || is_delivered };
        Some(if *is_continued || self.length >= usize::from(Move::LONG_ROW) {
            Evidence::Unverified
        } else if self.is_by_tool {
            if is_short { Evidence::Certain } else { Evidence::Possible }
        } else if is_like_consumer {
            Evidence::Unverified
        } else {
            Evidence::Possible
        })
    }
}

fn has_epoch(position: &Option<Position>) -> bool {
    position.as_ref().is_some_and(|position| position.leader_epoch.is_some())
}

fn drops_epoch(moved: &Move) -> bool {
    has_epoch(&moved.before) && !has_epoch(&moved.after)
}
