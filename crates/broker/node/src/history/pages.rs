//! Pages of the history for clients. A page has only the names that its client may describe.

use std::collections::BTreeSet;
use std::sync::Arc;

use milepost_history::{ChunkHeader, Damage, Filter, Tier, extract};
use milepost_history_logs::{self as history_logs, Unread};
use milepost_log::{LogSet, Space};
use milepost_model::{Instant, Offset, Timestamp};
use milepost_wire::messages::read_history::{BELOW_FORMAT_LEVEL, DISABLED, RECORDING};

use super::deliveries::Doubt;
use super::follower::{History, State};
use crate::access::Access;

/// A page ends when its chunks have this many bytes of entries: about a millisecond.
const PAGE_BYTES: usize = 256 << 10;
/// What a chunk costs beside its entries, in bytes.
const CHUNK_BYTES: usize = 512;

/// What a client asks for.
pub(crate) struct HistoryQuery {
    pub(crate) tier: Tier,
    /// The chunks that were written from this time on.
    pub(crate) from: Timestamp,
    /// Where the last page has ended.
    pub(crate) offset: Option<Offset>,
    /// `None`: all.
    pub(crate) groups: Option<BTreeSet<String>>,
    /// The logs of these topics, and of those in which the page has positions. `None`: all.
    pub(crate) topics: Option<BTreeSet<String>>,
    /// The first sweep that has all records from before the request, once it has asked for one.
    pub(crate) sweep: Option<u64>,
}

#[derive(Default)]
pub(crate) struct HistoryPage {
    /// As on the wire.
    pub(crate) state: i8,
    /// On the first page of events: whether the log has each event from before the request, or a gap.
    pub(crate) is_current: bool,
    /// The time until which it has.
    pub(crate) through: Option<Timestamp>,
    pub(crate) chunks: Vec<Vec<u8>>,
    /// Where the next page begins; `None` while that is not known.
    pub(crate) next: Option<Offset>,
    pub(crate) has_more: bool,
    pub(crate) is_disk_full: bool,
    /// On the first page of events: the groups that cannot be checked for skips.
    pub(crate) unchecked: Vec<(Arc<str>, Doubt)>,
    /// The page would be better after a download, or when the history has caught up.
    pub(crate) is_worth_waiting: bool,
    /// The work that it has taken.
    pub(crate) cost_bytes: usize,
}

impl History {
    /// Reads a page, with all names. The first page of events has no chunks while it `may_wait` for the newest ones.
    pub(super) fn read(
        &mut self,
        logs: &mut LogSet,
        query: &mut HistoryQuery,
        may_wait: bool,
        now: Instant,
    ) -> Result<HistoryPage, Unread> {
        let mut page = HistoryPage { next: query.offset, has_more: true, ..HistoryPage::default() };
        let is_first = query.tier == Tier::Events && query.offset.is_none();
        page.is_disk_full = logs.space() == Space::Full;
        page.state = match &self.state {
            State::Damaged(why) => return Err(Unread::Damaged(why.clone())),
            State::Waiting => BELOW_FORMAT_LEVEL,
            State::Off => DISABLED,
            State::Recording(recording) if is_first => {
                let sweep = *query.sweep.get_or_insert(recording.next_sweep());
                let durable = recording.durable();
                page.is_current = durable.is_some_and(|durable| durable.number >= sweep);
                page.through = durable.map(|durable| durable.began.wall);
                if recording.next_sweep() == sweep {
                    self.follow_at(now, now);
                }
                RECORDING
            }
            State::Restoring(_) | State::Recording(_) => RECORDING,
        };
        if is_first && may_wait && !page.is_current && self.is_running() && !page.is_disk_full {
            return Ok(HistoryPage { is_worth_waiting: true, ..page });
        }
        match read_chunks(logs, query, &mut page) {
            Err(Unread::Downloading) => page.is_worth_waiting = page.chunks.is_empty(),
            other => other?,
        }
        if let (State::Recording(recording), true, false) = (&self.state, is_first, page.is_worth_waiting) {
            page.chunks.extend(recording.damaged_samples().map(|damage| damage.stand_in().bytes));
            page.unchecked = self.notes.unchecked.list(now);
        }
        Ok(page)
    }

    /// A number that changes when a reader may have to wait no longer.
    pub(crate) fn readable(&self) -> Option<u64> {
        match &self.state {
            State::Recording(recording) => Some(recording.durable().map_or(0, |sweep| sweep.number + 1)),
            State::Restoring(_) => None,
            State::Waiting | State::Off | State::Damaged(_) => Some(u64::MAX),
        }
    }
}

fn read_chunks(logs: &mut LogSet, query: &HistoryQuery, page: &mut HistoryPage) -> Result<(), Unread> {
    let next = match &mut page.next {
        Some(next) => next,
        None => page.next.insert(history_logs::offset_at(logs, query.tier, query.from)?),
    };
    page.has_more = !history_logs::read(logs, query.tier, next, |chunk| {
        page.cost_bytes += ChunkHeader::parse(chunk)?.entries_bytes + CHUNK_BYTES;
        page.chunks.push(chunk.to_vec());
        Ok(page.cost_bytes < PAGE_BYTES)
    })?;
    Ok(())
}

/// Removes what the client has not asked for, or may not see.
pub(super) fn filter(
    page: &mut HistoryPage,
    query: &mut HistoryQuery,
    access: Access<'_, '_>,
) -> Result<(), Unread> {
    let (tier, mut visible) = (query.tier, Visible { query, access });
    page.unchecked.retain(|(group, _)| visible.keeps_group(group));
    for chunk in std::mem::take(&mut page.chunks) {
        if Damage::of_chunk(&chunk).is_some() {
            page.chunks.push(chunk);
            continue;
        }
        let kept = extract(&chunk, &mut visible).map_err(|error| Unread::damaged(tier, error))?;
        page.chunks.extend(kept.map(|kept| kept.bytes));
    }
    Ok(())
}

struct Visible<'a> {
    query: &'a mut HistoryQuery,
    access: Access<'a, 'a>,
}

impl Filter for Visible<'_> {
    fn keeps_group(&mut self, group: &str) -> bool {
        self.query.groups.as_ref().is_none_or(|groups| groups.contains(group))
            && self.access.sees_group(group)
    }

    fn keeps_positions_in(&mut self, topic: &str) -> bool {
        if let Some(topics) = self.query.topics.as_mut().filter(|topics| !topics.contains(topic)) {
            topics.insert(topic.to_owned());
        }
        self.access.sees_topic(topic)
    }

    fn keeps_logs_of(&mut self, topic: &str) -> bool {
        self.query.topics.as_ref().is_none_or(|topics| topics.contains(topic))
            && self.access.sees_topic(topic)
    }
}
