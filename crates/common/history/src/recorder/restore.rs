//! Builds a recorder from the end of its history, so that it knows the last positions even if compaction has
//! removed them since.
//!
//! *Samples* have the positions of groups, at two *rates*: coarse and fine. A sample is whole, or the
//! difference from the one before it in its *chain*. A *cursor* says how far the recorder had read each
//! *source*, which is a partition of `__consumer_offsets`. A group is *gone* when it has neither offsets nor
//! a record about its members.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use milepost_model::{Budget, Offset, PartitionIndex, Timestamp};

use super::groups::Groups;
use super::source::{EventKey, Source};
use super::{Recorder, Settings};
use crate::acknowledgement::Acknowledgement;
use crate::event::{Event, EventKind, Gap, GapReason};
use crate::format::cursor::{Cursor, SourceCursor};
use crate::format::damage::Damage;
use crate::format::{
    ChunkHeader, Entry, FormatError, Kind, Opened, acknowledgements, events, samples, subscriptions,
};
use crate::optional_time::OptionalTime;
use crate::planted_bug::PlantedBug;
use crate::position::Members;
use crate::series::{Chain, Series};
use crate::subscription::Subscription;
use crate::tier::{DAY_MS, HOUR_MS, MINUTE_MS, Rate, Tier};

/// The most groups whose last subscription a restore holds.
const SUBSCRIPTIONS_MAX: usize = 200_000;

/// A recorder that is being restored. The driver passes the chunks of each log from [`Restore::from`] on, in
/// the order of [`Tier::ALL`], and then calls [`Restore::finish`] until it returns the recorder.
#[derive(Debug)]
pub struct Restore {
    /// `None` once [`Restore::finish`] has returned the recorder.
    recorder: Option<Recorder>,
    /// When the last coarse chunk was written, or earlier.
    newest: Timestamp,
    /// For each rate, the state of each group in its last sample.
    states: [BTreeMap<Arc<str>, Restored>; 2],
    /// For each rate, the last cursor.
    cursors: [Option<Cursor>; 2],
    /// When the first fine chunk was written.
    oldest_fine: Option<Timestamp>,
    /// When the last fine sample was written that is a difference from a missing one.
    last_unusable_fine: Option<Timestamp>,
    /// The last events of each source.
    recorded: BTreeMap<PartitionIndex, LastEvents>,
    /// When each source was last replaced.
    replaced: BTreeMap<PartitionIndex, Timestamp>,
    /// The last events that the new recorder will not read again from records. Samples may lack them.
    polled: Vec<Event>,
    /// The last subscription of each group.
    subscriptions: BTreeMap<Arc<str>, Subscription>,
    /// Groups that are gone, but still needed. They come last, so that they take no room from the others.
    gone: Vec<(Arc<str>, Series)>,
    damage: Vec<Damage>,
}

#[derive(Debug, Default)]
struct Restored {
    series: Series,
    /// When the chunk with the last sample was written.
    written: Timestamp,
}

/// The last record of a source that has events, and those events.
#[derive(Debug, Default)]
struct LastEvents {
    offset: Offset,
    keys: BTreeSet<EventKey>,
}

/// An entry of the log of events.
#[derive(Clone, Copy, Debug)]
pub enum Stored<'a> {
    /// An event.
    Event(&'a Event),
    /// An acknowledgement.
    Acknowledgement(&'a Acknowledgement),
}

impl Restore {
    /// Begins a restore. `newest` is when the last chunk of [`Tier::Coarse`] was written, or any earlier
    /// time; `None` if that log is empty.
    #[must_use]
    pub fn new(settings: Settings, newest: Option<Timestamp>) -> Self {
        Self {
            recorder: Some(Recorder::new(settings)),
            newest: newest.unwrap_or_default(),
            states: Default::default(),
            cursors: Default::default(),
            oldest_fine: None,
            last_unusable_fine: None,
            recorded: BTreeMap::new(),
            replaced: BTreeMap::new(),
            polled: Vec::new(),
            subscriptions: BTreeMap::new(),
            gone: Vec::new(),
            damage: Vec::new(),
        }
    }

    /// The restore needs the chunks of a log that were written from this time on. Earlier ones do no harm.
    #[must_use]
    pub fn from(&self, tier: Tier) -> Timestamp {
        match tier {
            // Without a usable cursor, the recorder reads all records again, and only the stored events tell
            // which are written already.
            Tier::Events => Timestamp::default(),
            // A sample may build on a whole one that is a day older in the coarse log, or an hour older in
            // the fine log. The last cursor may be older than `newest`, so the restore reads about twice as
            // far back.
            Tier::Coarse => self.newest.plus_ms(-2 * DAY_MS),
            Tier::Fine => self.newest.plus_ms(-2 * HOUR_MS - 10 * MINUTE_MS),
        }
    }

    /// Takes the next chunk, or the stand-in for [`Damage`].
    ///
    /// # Errors
    /// If it is damaged, newer than this version, or of another cluster. The driver must then write nothing.
    pub fn take(&mut self, chunk: &[u8]) -> Result<(), FormatError> {
        self.take_and_tell(chunk, &mut |_| {})
    }

    /// Does what [`Restore::take`] does, and calls `tell` with each event and acknowledgement.
    ///
    /// # Errors
    /// The same as for [`Restore::take`].
    pub fn take_and_tell(
        &mut self,
        chunk: &[u8],
        tell: &mut dyn FnMut(Stored<'_>),
    ) -> Result<(), FormatError> {
        if let Some(damage) = Damage::from_stand_in(chunk) {
            self.take_damage(damage);
            return Ok(());
        }

        let opened = Opened::new(chunk, Some(&self.settings().cluster_id))?;
        if opened.header.tier == Tier::Fine {
            self.oldest_fine.get_or_insert(opened.header.written);
        }
        opened.for_each(|entry| self.take_entry(&opened.header, entry, tell))
    }

    /// Notes damage, and forgets what may be out of date because of it.
    fn take_damage(&mut self, damage: Damage) {
        damage.add_to(&mut self.damage);
        match damage.tier.rate() {
            // A lost sample may have replaced the state of any group.
            Some(rate) => self.states[rate as usize].clear(),
            // The lost events may include a gap which said that positions were left out for lack of memory.
            None => self.groups().has_left_out = true,
        }
        if damage.tier == Tier::Fine {
            self.last_unusable_fine = Some(damage.until);
        }
    }

    fn settings(&self) -> &Settings {
        &self.recorder.as_ref().expect("the restore is not finished").settings
    }

    fn groups(&mut self) -> &mut Groups {
        &mut self.recorder.as_mut().expect("the restore is not finished").groups
    }

    /// Takes what the new recorder needs from one entry. It needs no samples of logs, because the driver
    /// notes those again.
    fn take_entry(
        &mut self,
        chunk: &ChunkHeader,
        entry: Entry<'_>,
        tell: &mut dyn FnMut(Stored<'_>),
    ) -> Result<(), FormatError> {
        match (entry.kind, chunk.tier.rate()) {
            (Kind::Event, _) => {
                let Some(event) = events::decode_event(entry)? else { return Ok(()) };
                tell(Stored::Event(&event));
                self.take_event(event, chunk.written);
            }
            (Kind::Note, Some(_)) => {
                let settings = self.settings();
                if settings.rebalance_tier.is_some() && !settings.is_polling && settings.records(entry.name) {
                    self.groups().rosters.restore(chunk, entry)?;
                }
            }
            (Kind::Note, None) => {
                if let Some(acknowledgement) = acknowledgements::decode(entry)? {
                    tell(Stored::Acknowledgement(&acknowledgement));
                } else if let Some(subscription) = subscriptions::decode(entry)? {
                    self.take_subscription(subscription);
                }
            }
            (Kind::Gap, _) => self.take_gap(&events::decode_gap(entry)?),
            (Kind::Cursor, Some(rate)) => {
                self.cursors[rate as usize] = Some(Cursor::decode(entry.body)?);
                self.groups().rosters.restore_cursor(chunk);
            }
            (Kind::GroupSample, Some(rate)) if self.settings().records(entry.name) => {
                self.take_sample(rate, chunk, entry)?;
            }
            _ => {}
        }
        Ok(())
    }

    /// Notes an event that an earlier recorder has `written`, so that the new recorder does not write it
    /// again.
    fn take_event(&mut self, event: Event, written: Timestamp) {
        let Some(record) = event.record else {
            // An overtaking or a jump without a record changes no committed offset. All other events without
            // one count as polled.
            let is_polled = !matches!(event.kind, EventKind::Overtaken | EventKind::Jump);
            if is_polled && written >= self.from(Tier::Fine) {
                self.polled.push(event);
            }
            return;
        };

        let last = self.recorded.entry(record.source).or_default();
        if record.offset > last.offset {
            *last = LastEvents { offset: record.offset, keys: BTreeSet::new() };
        }
        if record.offset == last.offset {
            last.keys.insert(EventKey::new(&event));
        }

        // A recorder that polls never reads this record. It would take the offset from before the event for
        // the last one.
        let is_commit = !matches!(event.kind, EventKind::Overtaken | EventKind::SelfAssigned);
        if is_commit && self.settings().is_polling && written >= self.from(Tier::Fine) {
            self.polled.push(event);
        }
    }

    fn take_subscription(&mut self, subscription: Subscription) {
        if !self.settings().records(&subscription.group) {
            return;
        }
        // Without its subscription, a group only writes that once more.
        if self.subscriptions.len() >= SUBSCRIPTIONS_MAX {
            self.subscriptions.clear();
        }
        self.subscriptions.insert(Arc::clone(&subscription.group), subscription);
    }

    /// Notes what a stored gap means for the new recorder.
    fn take_gap(&mut self, gap: &Gap) {
        if gap.reason == GapReason::Memory {
            self.groups().has_left_out = true;
        }
        // The offsets of the earlier events mean nothing in the log that has replaced theirs.
        if gap.reason == GapReason::Replaced
            && let Some(source) = gap.source
        {
            self.recorded.remove(&source);
            self.replaced.insert(source, gap.until);
        }
    }

    /// Applies the sample of a group to its state at this rate.
    fn take_sample(&mut self, rate: Rate, chunk: &ChunkHeader, entry: Entry<'_>) -> Result<(), FormatError> {
        let states = &mut self.states[rate as usize];
        if !states.contains_key(entry.name) {
            states.insert(entry.name.into(), Restored::default());
        }

        let state = states.get_mut(entry.name).expect("it was just added");
        if samples::apply(&mut state.series, chunk, entry.body)? {
            state.written = chunk.written;
        } else if rate == Rate::Fine {
            self.last_unusable_fine = Some(chunk.written);
        }
        Ok(())
    }

    /// Builds the recorder after the last chunk, as far as the budget allows. Returns the recorder once it is
    /// complete, and only once.
    pub fn finish(&mut self, budget: &mut Budget<'_>) -> Option<Recorder> {
        while let Some(name) = self.states.iter().find_map(|states| states.keys().next()).cloned() {
            if !budget.take() {
                return None;
            }
            let coarse = self.take_state(Rate::Coarse, &name);
            let fine = self.take_state(Rate::Fine, &name);
            self.add_group(name, coarse, fine, budget);
        }

        while !self.gone.is_empty() {
            if !budget.take() {
                return None;
            }
            let (name, series) = self.gone.pop().expect("there is one");
            let index = self.groups().insert(&name);
            self.set_series(index, series);
        }

        let recorder = self.recorder.take()?;
        Some(self.apply_cursors(recorder))
    }

    /// Tells a recorder that has all its groups where to continue in `__consumer_offsets`, and which events
    /// are written already.
    fn apply_cursors(&mut self, mut recorder: Recorder) -> Recorder {
        let resumed = self.cursor_to_resume().cloned();
        recorder.damage = std::mem::take(&mut self.damage);
        recorder
            .groups
            .rosters
            .finish_restore(recorder.damage.iter().any(|damage| damage.tier != Tier::Events));
        let [coarse, fine] = std::mem::take(&mut self.cursors);
        let coarse = coarse.filter(|cursor| self.has_day_before(cursor));
        let latest = [&coarse, &fine].into_iter().flatten().max_by_key(|cursor| cursor.time);
        recorder.through = latest.and_then(|cursor| cursor.through);

        // The last recorder polled, and this one follows the log. Polled positions belong to no record, so it
        // reads the log from its start.
        if latest.is_some_and(|cursor| cursor.is_polled) && !recorder.settings.is_polling {
            let through = recorder.through;
            let new = Recorder::new(recorder.settings);
            return Recorder { through, polled_until: through, damage: recorder.damage, ..new };
        }
        recorder.replay_polled(std::mem::take(&mut self.polled));

        // The latest cursor says which events are written, even if the recorder has to resume at an earlier
        // one.
        for cursor in latest.into_iter().chain(&resumed) {
            for position in self.unreplaced_sources(cursor) {
                let source = recorder.sources.get_or_insert(position.source, Source::new);
                source.recorded_until = source.recorded_until.max(position.next);
            }
        }
        if let Some(cursor) = &resumed {
            for position in self.unreplaced_sources(cursor) {
                let source = recorder.sources.get_or_insert(position.source, Source::new);
                source.resume(position.resume, position.is_uncertain, cursor.through);
            }
        }

        // Events become durable before cursors do, so they may reach further.
        for (index, last) in std::mem::take(&mut self.recorded) {
            let source = recorder.sources.get_or_insert(index, Source::new);
            if last.offset >= source.recorded_until {
                source.recorded_until = last.offset;
                source.recorded_there = last.keys;
            }
            if recorder.settings.planted.is(PlantedBug::ResumedAtLastEvent) {
                source.next = source.next.max(last.offset);
            }
        }

        for (sampler, cursor) in recorder.samplers.iter_mut().zip([coarse, fine]) {
            sampler.written = cursor.map(|cursor| cursor.sources).unwrap_or_default();
        }
        recorder
    }

    /// Returns the cursor from which the recorder continues. Without one, it reads `__consumer_offsets` from
    /// its start.
    ///
    /// A cursor is usable only if the restore has all samples on which the state at that cursor rests.
    fn cursor_to_resume(&self) -> Option<&Cursor> {
        // The coarse tier has a whole sample of each group each day, so its cursor needs the undamaged day
        // before it.
        let coarse = self.cursors[Rate::Coarse as usize].as_ref()?;
        let has_coarse_damage = self.damage.iter().any(|damage| damage.tier == Tier::Coarse);
        if has_coarse_damage || !self.has_day_before(coarse) {
            return None;
        }

        // A later fine cursor also needs all fine samples since the coarse cursor, and the hour of samples on
        // which those build.
        let has_fine_samples = coarse.time.plus_ms(-HOUR_MS - 5 * MINUTE_MS) >= self.from(Tier::Fine)
            && self.oldest_fine.is_some_and(|oldest| oldest <= coarse.time)
            && self.last_unusable_fine.is_none_or(|unusable| unusable < coarse.time.plus_ms(-MINUTE_MS));
        match &self.cursors[Rate::Fine as usize] {
            Some(fine) if has_fine_samples && fine.time >= coarse.time => Some(fine),
            _ => Some(coarse),
        }
    }

    /// Whether the restore has asked for the coarse samples of the whole day before this cursor.
    fn has_day_before(&self, coarse: &Cursor) -> bool {
        coarse.time.plus_ms(-DAY_MS - HOUR_MS) >= self.from(Tier::Coarse)
    }

    /// Whether the recorder will get the last changes of a group again, without the changes before them. It
    /// must then know the group, so that it passes over these changes.
    fn is_replayed_in_part(&self, series: &Series) -> bool {
        // Without records, the recent events are replayed.
        let is_recent = series.time >= self.from(Tier::Fine);
        if self.settings().is_polling {
            return is_recent;
        }
        let Some(record) = series.record else { return is_recent };
        let Some(cursor) = self.cursor_to_resume() else { return false };
        cursor
            .sources
            .iter()
            .any(|position| position.source == record.source && position.resume <= record.offset)
    }

    /// The positions of a cursor in the partitions of `__consumer_offsets` that have not been replaced since.
    fn unreplaced_sources<'a>(&'a self, cursor: &'a Cursor) -> impl Iterator<Item = &'a SourceCursor> {
        cursor.sources.iter().filter(|position| !self.is_replaced_after(position.source, cursor.time))
    }

    fn is_replaced_after(&self, source: PartitionIndex, time: Timestamp) -> bool {
        self.replaced.get(&source).is_some_and(|replaced| time < *replaced)
    }

    /// Removes the state of a group at one rate. Returns it, unless it lacks a whole sample, or its source
    /// was replaced afterwards.
    fn take_state(&mut self, rate: Rate, name: &str) -> Option<Series> {
        let Restored { series, written } = self.states[rate as usize].remove(name)?;
        let has_whole_sample = series.chains[rate as usize].begun.is_some();
        let is_stale = series.record.is_some_and(|record| self.is_replaced_after(record.source, written));
        if has_whole_sample && !is_stale { Some(series) } else { None }
    }

    /// Gives the recorder the newer of a group's two states.
    fn add_group(
        &mut self,
        name: Arc<str>,
        coarse: Option<Series>,
        fine: Option<Series>,
        budget: &mut Budget<'_>,
    ) {
        let coarse_begun =
            coarse.as_ref().and_then(|series| series.chains[Rate::Coarse as usize].begun.get());
        let is_in_coarse = coarse.as_ref().is_some_and(|series| !series.is_gone());
        let is_fine_newer = match (&fine, &coarse) {
            (Some(fine), Some(coarse)) => (fine.record, fine.time) > (coarse.record, coarse.time),
            (Some(_), None) => true,
            (None, _) => false,
        };
        let newer = if is_fine_newer { fine } else { coarse };
        let Some(mut series) = newer else { return };

        // A recorder cannot continue the chains of another one, so the next samples are whole. The coarse one
        // is due at once if only the fine tier has the latest state, and otherwise a day after the last whole
        // one.
        series.chains = [Chain::default(); 2];
        let coarse_chain = &mut series.chains[Rate::Coarse as usize];
        coarse_chain.begun = coarse_begun.into();
        if is_fine_newer {
            coarse_chain.unsampled_since = OptionalTime::some(series.time);
        }
        budget.spend(series.slot_count());

        if series.is_gone() {
            // If the coarse log still has the group, it must learn that the group is gone.
            if is_in_coarse || self.is_replayed_in_part(&series) {
                self.gone.push((name, series));
            }
        } else if let Some(index) = self.groups().find_or_add(&name, series.time) {
            if let Some(subscription) = self.subscriptions.remove(&name) {
                let has_members = series.membership.members() == Members::Active;
                self.groups().subscriptions.restore(&subscription, has_members);
            }
            self.set_series(index, series);
        }
    }

    /// Gives a group its restored state, and notes which records that state includes.
    fn set_series(&mut self, index: usize, series: Series) {
        let groups = self.groups();
        let group = groups.at(index);
        group.restored_end =
            series.record.map_or(Offset::ZERO, |record| Offset(record.offset.0.saturating_add(1)));
        group.since =
            if series.lists.is_empty() { OptionalTime::NONE } else { OptionalTime::some(series.time) };

        groups.replace_series(index, series);
        groups.note_if_gone(index);
    }
}
