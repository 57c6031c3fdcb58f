//! Pages of the history for clients. A page has only the names that its client may describe.
//!
//! A page has *chunks*, the stored pieces of one of the history's logs. A *sweep* is one reading of all of
//! `__consumer_offsets` by the recorder. Once a sweep is durable, the history has each event from before that
//! sweep began.
//!
//! A page is read in *parts*, one in each turn of its request. The entries of other groups leave nothing in
//! it, so the page of a quiet group can cover a whole log.

use std::collections::BTreeSet;
use std::sync::Arc;

use milepost_history::{ChunkHeader, Damage, Filter, Tier, extract};
use milepost_history_logs::{self as history_logs, Unread};
use milepost_log::{LogSet, Space};
use milepost_model::{Instant, Offset, Timestamp};
use milepost_wire::messages::read_history::{DISABLED, RECORDING};

use super::deliveries::Doubt;
use super::follower::{History, State};
use crate::access::Access;

/// A part ends when its chunks have this many bytes of entries: about a millisecond.
const PART_BYTES: usize = 256 << 10;
/// A page takes no further part when the chunks that it keeps have this size.
const PAGE_BYTES: usize = 512 << 10;
/// A page of samples takes no further part after this many bytes of entries, about the time of a distant
/// round trip. Its client may want samples only up to some time, which the request does not name.
const SAMPLES_READ_BYTES: usize = 32 << 20;
/// What a chunk costs beside its entries, in bytes.
const CHUNK_BYTES: usize = 512;

/// What a client asks for.
pub(crate) struct HistoryQuery {
    pub(crate) tier: Tier,
    /// The client wants the chunks that were written from this time on.
    pub(crate) from: Timestamp,
    /// Where the last page or part has ended; `None` at the start of the first page.
    pub(crate) offset: Option<Offset>,
    /// The groups to read; `None` for all.
    pub(crate) groups: Option<BTreeSet<String>>,
    /// The topics whose logs to read, beside the topics in which the page has positions; `None` for all.
    pub(crate) topics: Option<BTreeSet<String>>,
    /// The number of the first sweep that has all records from before the request. The first attempt to read
    /// the page sets it.
    pub(crate) sweep: Option<u64>,
}

#[derive(Default)]
pub(crate) struct HistoryPage {
    /// The state of the history, as its code in the response.
    pub(crate) state: i8,
    /// On the first page of events: whether the log has each event from before the request, or a gap.
    pub(crate) is_current: bool,
    /// On the first page of events: the time until which the log has each event, or a gap.
    pub(crate) through: Option<Timestamp>,
    pub(crate) chunks: Vec<Vec<u8>>,
    /// Where the next page begins; `None` while that is not known.
    pub(crate) next: Option<Offset>,
    pub(crate) has_more: bool,
    pub(crate) is_disk_full: bool,
    /// On the first page of events: the groups that cannot be checked for skips.
    pub(crate) unchecked: Vec<(Arc<str>, Doubt)>,
    /// Whether the page would be better after a download, or when the history has caught up.
    pub(crate) is_worth_waiting: bool,
    /// The work that the page has taken, counted in bytes of entries.
    pub(crate) cost_bytes: usize,
}

impl HistoryPage {
    /// Appends the part that follows.
    pub(crate) fn extend(&mut self, part: Self) {
        self.chunks.extend(part.chunks);
        self.next = part.next;
        self.has_more = part.has_more;
        self.is_disk_full = part.is_disk_full;
        self.cost_bytes += part.cost_bytes;
    }

    pub(crate) fn size_bytes(&self) -> usize {
        self.chunks.iter().map(Vec::len).sum()
    }

    /// Whether the log goes on, and the page has room for more of it.
    pub(crate) fn takes_more(&self, tier: Tier) -> bool {
        let may_read_on = tier == Tier::Events || self.cost_bytes < SAMPLES_READ_BYTES;
        self.has_more && may_read_on && self.size_bytes() < PAGE_BYTES
    }
}

impl History {
    /// Reads one part of a page, without filtering its names. With `may_wait`, the first page of events has
    /// no chunks until the history has everything from before the request.
    pub(super) fn read(
        &mut self,
        logs: &mut LogSet,
        query: &mut HistoryQuery,
        may_wait: bool,
        now: Instant,
    ) -> Result<HistoryPage, Unread> {
        let state = match &self.state {
            State::Damaged(why) => return Err(Unread::Damaged(why.clone())),
            State::Off => DISABLED,
            State::Waiting | State::Restoring(_) | State::Recording(_) => RECORDING,
        };
        let is_disk_full = logs.space() == Space::Full;
        let mut page =
            HistoryPage { state, next: query.offset, has_more: true, is_disk_full, ..HistoryPage::default() };

        let is_first_of_events = query.tier == Tier::Events && query.offset.is_none();
        if is_first_of_events && let State::Recording(recording) = &self.state {
            // A sweep that is in progress may lack the latest commits, so the request needs the next one.
            let needed_sweep = *query.sweep.get_or_insert(recording.next_sweep());
            if let Some(durable) = recording.durable() {
                page.is_current = durable.number >= needed_sweep;
                page.through = Some(durable.began.wall);
            }
            // The needed sweep has not begun, so it is started at once.
            if recording.next_sweep() == needed_sweep {
                self.follow_at(now, now);
            }
        }

        // Waiting helps only if the history runs, and has room to write.
        if is_first_of_events && may_wait && !page.is_current && self.is_running() && !is_disk_full {
            return Ok(HistoryPage { is_worth_waiting: true, ..page });
        }

        match read_chunks(logs, query, &mut page) {
            Ok(()) => {}
            // A page that has some chunks is sent without waiting, and the client asks again from `next`.
            Err(Unread::Downloading) => page.is_worth_waiting = page.chunks.is_empty(),
            Err(error) => return Err(error),
        }

        // A client that reads only events learns here what else limits the history.
        if is_first_of_events
            && !page.is_worth_waiting
            && let State::Recording(recording) = &self.state
        {
            page.chunks.extend(recording.damaged_samples().map(|damage| damage.stand_in().bytes));
            page.unchecked = self.notes.unchecked.list(now);
        }
        Ok(page)
    }

    /// Returns a value that changes whenever a waiting reader should try again: when a sweep becomes durable,
    /// or the state changes. Callers only compare it with an earlier value, so the numbers themselves mean
    /// nothing.
    pub(crate) fn readable(&self) -> Option<u64> {
        match &self.state {
            State::Recording(recording) => Some(recording.durable().map_or(0, |sweep| sweep.number + 1)),
            State::Restoring(_) => None,
            State::Waiting | State::Off | State::Damaged(_) => Some(u64::MAX),
        }
    }
}

/// Adds chunks to a page until it is full or the log ends, and notes where the next page begins.
fn read_chunks(logs: &mut LogSet, query: &HistoryQuery, page: &mut HistoryPage) -> Result<(), Unread> {
    let next = match &mut page.next {
        Some(next) => next,
        None => page.next.insert(history_logs::offset_at(logs, query.tier, query.from)?),
    };
    let has_ended = history_logs::read(logs, query.tier, next, |chunk| {
        page.cost_bytes += ChunkHeader::parse(chunk)?.entries_bytes + CHUNK_BYTES;
        page.chunks.push(chunk.to_vec());
        Ok(page.cost_bytes < PART_BYTES)
    })?;
    page.has_more = !has_ended;
    Ok(())
}

/// Removes from a page what the client has not asked for, or may not see.
pub(super) fn filter(
    page: &mut HistoryPage,
    query: &mut HistoryQuery,
    access: Access<'_, '_>,
) -> Result<(), Unread> {
    let tier = query.tier;
    let mut visible = Visible { query, access };
    page.unchecked.retain(|(group, _)| visible.keeps_group(group));

    for chunk in std::mem::take(&mut page.chunks) {
        // A stand-in for damage has no entries, so the filter would drop it.
        if Damage::from_stand_in(&chunk).is_some() {
            page.chunks.push(chunk);
            continue;
        }
        if let Some(kept) = extract(&chunk, &mut visible).map_err(|error| Unread::damaged(tier, error))? {
            page.chunks.push(kept.bytes);
        }
    }
    Ok(())
}

/// Keeps what a client has asked for and may describe.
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
        // The client also gets the logs of each topic in which its groups have positions.
        if let Some(topics) = &mut self.query.topics
            && !topics.contains(topic)
        {
            topics.insert(topic.to_owned());
        }
        self.access.sees_topic(topic)
    }

    fn keeps_logs_of(&mut self, topic: &str) -> bool {
        self.query.topics.as_ref().is_none_or(|topics| topics.contains(topic))
            && self.access.sees_topic(topic)
    }
}
