//! Collects entries into chunks, and keeps those in the order in which they must become durable.
//!
//! A *tier* is one of the history's three logs. A chunk is *open* while it takes entries, and *sealed* once
//! it is compressed and queued.

use std::collections::VecDeque;
use std::hash::BuildHasher as _;

use milepost_model::{KeyedHash, Timestamp};

use super::Settings;
use super::quotas::{Quota, Verdict};
use crate::acknowledgement::Acknowledgement;
use crate::event::{Event, Gap, GapReason};
use crate::format::cursor::Cursor;
use crate::format::rebalances::{Part, encode_part, encode_roster};
use crate::format::{self, Chunk, Entry, Kind, Opened, events, samples};
use crate::roster::Roster;
use crate::series::Series;
use crate::subscription::Subscription;
use crate::tier::{HOUR_MS, MINUTE_MS, Rate, Tier};

/// A chunk ends after this many bytes of entries. Larger ones compress hardly better, and take longer to
/// open.
const ENTRIES_BYTES: usize = 128 << 10;
/// The driver must store chunks when this many bytes wait.
const WAITING_BYTES_MAX: usize = 4 << 20;

#[derive(Debug)]
pub(super) struct Outbox {
    /// The time of the driver's last call.
    pub(super) now: Timestamp,
    pub(super) gap_count: u64,
    /// Whether the open chunk of `rebalance_tier` has a rebalance.
    pub(super) has_open_rebalances: bool,
    /// Whether a rebalance was written long after the last coarse cursor, as on an idle server. A restore
    /// looks back from the newest coarse chunk, so a cursor must follow soon.
    pub(super) needs_coarse_cursor: bool,
    last_coarse_cursor: Timestamp,
    has_quotas: bool,
    rebalance_tier: Tier,
    cluster_id: String,
    /// The random number with which this recorder marks its chunks.
    writer: u32,
    /// The next chunk of each tier, indexed by `Tier`.
    open: [OpenChunk; 3],
    /// The finished chunks, in the order in which they must become durable.
    sealed: VecDeque<Chunk>,
    sealed_bytes: usize,
    /// A buffer for the body of an entry, which is kept to save allocations.
    body: Vec<u8>,
}

/// A chunk that still takes entries.
#[derive(Debug, Default)]
struct OpenChunk {
    /// The time of the first entry, which becomes the time of the chunk.
    written: Timestamp,
    entries: Vec<u8>,
}

impl Outbox {
    pub(super) fn new(settings: &Settings) -> Self {
        Self {
            now: Timestamp::default(),
            gap_count: 0,
            has_open_rebalances: false,
            needs_coarse_cursor: false,
            last_coarse_cursor: Timestamp::default(),
            has_quotas: settings.has_quotas,
            rebalance_tier: settings.rebalance_tier.unwrap_or(Tier::Coarse),
            cluster_id: settings.cluster_id.clone(),
            writer: KeyedHash::new(settings.seed).hash_one("writer") as u32,
            open: Default::default(),
            sealed: VecDeque::new(),
            sealed_bytes: 0,
            body: Vec::new(),
        }
    }

    /// Returns the chunk that takes the next entry of a tier. If the current chunk is full or old, it is
    /// sealed first.
    fn chunk_for_entry(&mut self, tier: Tier) -> &mut OpenChunk {
        let current = &self.open[tier as usize];
        let is_full = current.entries.len() >= ENTRIES_BYTES;
        // Readers seek by the time of a chunk, so that time must be near the times of its entries.
        let is_old = !current.entries.is_empty() && self.now > current.written.plus_ms(MINUTE_MS);
        if is_full || is_old {
            self.seal(tier);
        }

        let chunk = &mut self.open[tier as usize];
        if chunk.entries.is_empty() {
            chunk.written = self.now;
        }
        chunk
    }

    /// Adds an entry, and returns the size of its body. `write_body` gets the time of the chunk, and the
    /// buffer for the body.
    fn push(
        &mut self,
        tier: Tier,
        kind: Kind,
        name: &str,
        write_body: impl FnOnce(Timestamp, &mut Vec<u8>),
    ) -> usize {
        let mut body = std::mem::take(&mut self.body);
        let chunk = self.chunk_for_entry(tier);
        write_body(chunk.written, &mut body);
        Entry { kind, name, body: &body }.put(&mut chunk.entries);
        let bytes = body.len();

        // The buffer must not keep the memory of one very large entry.
        body.clear();
        body.shrink_to(ENTRIES_BYTES);
        self.body = body;
        bytes
    }

    /// Adds an event, or a gap if its group has used its quota. Returns whether it added the event.
    /// `offset_count` is the number of offsets that the group has after the event.
    ///
    /// The gap is written once, for the whole time in which the quota will refuse events. So neither a crash
    /// nor a reader can meet a dropped event that no gap covers. [`Gap::end_at`] gives the end to show.
    pub(super) fn push_event(&mut self, event: &Event, quota: &mut Quota, offset_count: usize) -> bool {
        let time = event.time;
        let verdict = if self.has_quotas { quota.admit(time) } else { Verdict::Allowed };
        match verdict {
            Verdict::Allowed => {}
            Verdict::StillBlocked => return false,
            Verdict::BlocksUntil(until) => {
                let group = Some(event.group.clone());
                self.push_gap(&Gap {
                    reason: GapReason::NoisyGroup,
                    from: Some(time),
                    until,
                    source: None,
                    group,
                });
                return false;
            }
        }

        let bytes =
            self.push(Tier::Events, Kind::Event, &event.group, |_, body| events::encode_event(event, body));
        quota.charge_event(event, bytes + event.group.len(), offset_count);
        true
    }

    /// Adds an acknowledgement, unless its group has used its quota. Returns whether it added the
    /// acknowledgement.
    pub(super) fn push_acknowledgement(
        &mut self,
        acknowledgement: &Acknowledgement,
        quota: &mut Quota,
    ) -> bool {
        if !quota.has_room(acknowledgement.time) {
            return false;
        }

        let bytes = self.push(Tier::Events, Kind::Note, &acknowledgement.group, |_, body| {
            format::acknowledgements::encode(acknowledgement, body);
        });
        quota.charge(bytes + acknowledgement.group.len(), acknowledgement.time);
        true
    }

    /// Adds a part of a rebalance, and returns the size of its body.
    pub(super) fn push_rebalance(&mut self, group: &str, part: &Part) -> usize {
        let bytes = self.push(self.rebalance_tier, Kind::Note, group, |_, body| encode_part(part, body));
        self.has_open_rebalances = true;
        self.needs_coarse_cursor |= self.now > self.last_coarse_cursor.plus_ms(HOUR_MS);
        bytes
    }

    /// Adds a subscription, and returns the size of its body.
    pub(super) fn push_subscription(&mut self, subscription: &Subscription) -> usize {
        self.push(Tier::Events, Kind::Note, &subscription.group, |_, body| {
            format::subscriptions::encode(subscription, body);
        })
    }

    pub(super) fn push_roster(&mut self, rate: Rate, group: &str, roster: &Roster) {
        self.push(rate.tier(), Kind::Note, group, |_, body| encode_roster(roster, body));
    }

    pub(super) fn push_gap(&mut self, gap: &Gap) {
        self.gap_count += 1;
        events::put_gap(gap, &mut self.chunk_for_entry(Tier::Events).entries);
    }

    pub(super) fn push_sample(&mut self, rate: Rate, kind: Kind, name: &str, series: &mut Series) {
        self.push(rate.tier(), kind, name, |written, body| samples::encode(series, rate, written, body));
    }

    /// Adds the cursor that ends a pass of samples, and seals its chunk.
    pub(super) fn push_cursor(&mut self, rate: Rate, cursor: &Cursor) {
        self.push(rate.tier(), Kind::Cursor, "", |_, body| cursor.encode(body));
        self.seal(rate.tier());
        if rate == Rate::Coarse {
            self.last_coarse_cursor = cursor.time;
            self.needs_coarse_cursor = false;
        }
    }

    /// Gives the fine log an empty chunk with the time of a coarse cursor.
    ///
    /// A restore continues at a later fine cursor only if it finds a fine chunk that is as old as the coarse
    /// cursor, because retention may otherwise have deleted samples between them. A new or long idle history
    /// has no other such chunk.
    pub(super) fn mark_fine_log(&mut self, time: Timestamp) {
        self.seal(Tier::Fine);
        self.queue(Tier::Fine, time, &[]);
    }

    /// Ends the open chunk of a tier, and queues it if it has entries.
    fn seal(&mut self, tier: Tier) {
        // Events and rebalances must become durable before the samples that include them.
        if tier != Tier::Events {
            self.seal(Tier::Events);
            if std::mem::take(&mut self.has_open_rebalances) {
                self.seal(self.rebalance_tier);
            }
        }

        let OpenChunk { written, entries } = std::mem::take(&mut self.open[tier as usize]);
        if !entries.is_empty() {
            self.queue(tier, written, &entries);
        }
    }

    fn queue(&mut self, tier: Tier, written: Timestamp, entries: &[u8]) {
        let chunk = format::seal(tier, written, self.writer, &self.cluster_id, entries);
        self.sealed_bytes += chunk.bytes.len();
        self.sealed.push_back(chunk);
    }

    /// Whether chunks wait, apart from rebalances. Open events count, because they do not wait for their
    /// chunk to fill up as samples do.
    pub(super) fn has_chunks_with_positions(&self) -> bool {
        !self.sealed.is_empty() || !self.open[Tier::Events as usize].entries.is_empty()
    }

    /// Removes the first chunks of the queue, as far as they belong to one tier.
    pub(super) fn take(&mut self) -> Vec<Chunk> {
        // Events do not wait for their chunk to fill up. But behind samples they could not leave with this
        // call anyway.
        if self.sealed.back().is_none_or(|last| last.tier == Tier::Events) {
            self.seal(Tier::Events);
        }
        // Rebalances do not wait either, but they let everything else go first.
        if self.sealed.is_empty() && self.has_open_rebalances {
            self.seal(self.rebalance_tier);
        }

        let count = self.sealed.iter().take_while(|chunk| chunk.tier == self.sealed[0].tier).count();
        let chunks: Vec<Chunk> = self.sealed.drain(..count).collect();
        self.sealed_bytes -= chunks.iter().map(|chunk| chunk.bytes.len()).sum::<usize>();
        chunks
    }

    /// Removes the first chunks of the queue, and returns their events.
    pub(super) fn take_events(&mut self) -> Vec<Event> {
        let mut events = Vec::new();
        for chunk in self.take() {
            let opened = Opened::new(&chunk.bytes, None).expect("it was just sealed");
            let decoded = opened.for_each(|entry| {
                if entry.kind == Kind::Event {
                    events.extend(events::decode_event(entry)?);
                }
                Ok(())
            });
            decoded.expect("its events were just encoded");
        }
        events
    }

    pub(super) fn is_full(&self) -> bool {
        self.sealed_bytes >= WAITING_BYTES_MAX
    }

    pub(super) fn size_bytes(&self) -> usize {
        self.sealed_bytes + self.open.iter().map(|chunk| chunk.entries.capacity()).sum::<usize>()
    }
}
