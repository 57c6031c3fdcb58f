//! Builds a recorder from the end of its history, so that it knows the last positions even if compaction has removed them since.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use milepost_model::{Budget, Offset, PartitionIndex, Timestamp};

use super::groups::Groups;
use super::source::{EventKey, Source, key_of};
use super::{Recorder, Settings};
use crate::acknowledgement::Acknowledgement;
use crate::format::cursor::Cursor;
use crate::format::{ChunkHeader, Entry, Kind, Opened, events, samples};
use crate::series::{Chain, Series};
use crate::tier::{DAY_MS, HOUR_MS, MINUTE_MS, Rate};
use crate::{Damage, Event, EventKind, FormatError, GapReason, Tier};

/// A recorder that is being restored. The driver passes the chunks of each log from [`Restore::from`] on, in the order of
/// [`Tier::ALL`], and then calls [`Restore::finish`] until it returns the recorder.
#[derive(Debug)]
pub struct Restore {
    recorder: Option<Recorder>,
    newest: Timestamp,
    /// By rate: the state of each group, and the last cursor.
    states: [BTreeMap<Arc<str>, Restored>; 2],
    cursors: [Option<Cursor>; 2],
    /// When the first fine chunk was written.
    oldest_fine: Option<Timestamp>,
    /// When the last fine sample was written that is a difference from a missing one.
    last_unusable_fine: Option<Timestamp>,
    /// The last record with events in each source, and those events.
    recorded: BTreeMap<PartitionIndex, (Offset, BTreeSet<EventKey>)>,
    /// When each source was last replaced.
    replaced: BTreeMap<PartitionIndex, Timestamp>,
    /// The last events from polling. No record repeats them, and samples may lack them.
    polled: Vec<Event>,
    /// Groups that are gone, but still needed. They come last, so that they take no room from the others.
    gone: Vec<(Arc<str>, Series)>,
    damage: Vec<Damage>,
}

#[derive(Debug, Default)]
struct Restored {
    series: Series,
    written: Timestamp,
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
    /// `newest`: when the last chunk of [`Tier::Coarse`] was written, or any earlier time. `None` if that log is empty.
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
            gone: Vec::new(),
            damage: Vec::new(),
        }
    }

    /// The restore needs the chunks of a log that were written from this time on. Earlier ones do no harm.
    #[must_use]
    pub fn from(&self, tier: Tier) -> Timestamp {
        match tier {
            // Without a usable cursor, only the events tell which of them are written.
            Tier::Events => Timestamp::default(),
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

    /// As [`Restore::take`], and calls `tell` with each event and acknowledgement.
    ///
    /// # Errors
    /// Those of [`Restore::take`].
    pub fn take_and_tell(
        &mut self,
        chunk: &[u8],
        tell: &mut dyn FnMut(Stored<'_>),
    ) -> Result<(), FormatError> {
        if let Some(damage) = Damage::of_chunk(chunk) {
            self.take_damage(damage);
            return Ok(());
        }
        let settings = &self.recorder.as_ref().expect("the restore is not finished").settings;
        let opened = Opened::new(chunk, Some(&settings.cluster_id))?;
        if opened.header.tier == Tier::Fine {
            self.oldest_fine.get_or_insert(opened.header.written);
        }
        opened.for_each(|entry| self.take_entry(&opened.header, entry, tell))
    }

    fn take_damage(&mut self, damage: Damage) {
        damage.add_to(&mut self.damage);
        match damage.tier.rate() {
            // A lost sample may have replaced any of these.
            Some(rate) => self.states[rate as usize].clear(),
            // A gap for lack of memory may be lost.
            None => self.groups().has_left_out = true,
        }
        if damage.tier == Tier::Fine {
            self.last_unusable_fine = Some(damage.until);
        }
    }

    fn groups(&mut self) -> &mut Groups {
        &mut self.recorder.as_mut().expect("the restore is not finished").groups
    }

    fn take_entry(
        &mut self,
        chunk: &ChunkHeader,
        entry: Entry<'_>,
        tell: &mut dyn FnMut(Stored<'_>),
    ) -> Result<(), FormatError> {
        let settings = &self.recorder.as_ref().expect("the restore is not finished").settings;
        match (entry.kind, chunk.tier.rate()) {
            (Kind::GroupSample, _) if !settings.records(entry.name) => {}
            (Kind::Event, _) => {
                let event = events::decode_event(entry)?;
                tell(Stored::Event(&event));
                if let Some(record) = event.record {
                    let (last, there) = self.recorded.entry(record.source).or_default();
                    if record.offset > *last {
                        (*last, *there) = (record.offset, BTreeSet::new());
                    }
                    there.extend((record.offset == *last).then(|| key_of(&event)));
                } else if !matches!(event.kind, EventKind::Overtaken | EventKind::Jump)
                    && chunk.written >= self.from(Tier::Fine)
                {
                    self.polled.push(event);
                }
            }
            (Kind::Note, _) => crate::format::acknowledgements::decode(entry)?
                .iter()
                .for_each(|one| tell(Stored::Acknowledgement(one))),
            (Kind::Gap, _) => {
                let gap = events::decode_gap(entry)?;
                self.groups().has_left_out |= gap.reason == GapReason::Memory;
                if let (GapReason::Replaced, Some(source)) = (gap.reason, gap.source) {
                    self.recorded.remove(&source);
                    self.replaced.insert(source, gap.until);
                }
            }
            (Kind::Cursor, Some(rate)) => self.cursors[rate as usize] = Some(Cursor::decode(entry.body)?),
            (Kind::GroupSample, Some(rate)) => {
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
            }
            _ => {}
        }
        Ok(())
    }

    /// Continues after the last chunk, as far as the budget allows. Returns the recorder, once.
    pub fn finish(&mut self, budget: &mut Budget<'_>) -> Option<Recorder> {
        while let Some(name) = self.states.iter().find_map(|states| states.keys().next()).cloned() {
            if !budget.take() {
                return None;
            }
            let [coarse, fine] = Rate::ALL.map(|rate| self.take_state(rate, &name));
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
        let mut recorder = self.recorder.take()?;
        let resumed = self.resumed().cloned();
        recorder.damage = std::mem::take(&mut self.damage);
        let [coarse, fine] = std::mem::take(&mut self.cursors);
        let coarse = coarse.filter(|cursor| self.has_day_before(cursor));
        let latest = [&coarse, &fine].into_iter().flatten().max_by_key(|cursor| cursor.time);
        recorder.through = latest.and_then(|cursor| cursor.through);
        if latest.is_some_and(|cursor| cursor.is_polled) && !recorder.settings.is_polling {
            // Polled positions belong to no record, so they are read again from the start.
            let through = recorder.through;
            let new = Recorder::new(recorder.settings);
            return Some(Recorder { through, polled_until: through, damage: recorder.damage, ..new });
        }
        recorder.replay_polled(std::mem::take(&mut self.polled));
        for (cursor, is_resumed) in [(latest, false), (resumed.as_ref(), true)] {
            let Some(cursor) = cursor else { continue };
            for one in cursor.sources.iter().filter(|one| !self.is_replaced(one.source, cursor.time)) {
                let source = recorder.sources.get_or_insert(one.source, Source::new);
                source.recorded_until = source.recorded_until.max(one.next);
                if is_resumed {
                    source.resume(one.resume, one.is_uncertain, cursor.through);
                }
            }
        }
        for (index, (last, there)) in std::mem::take(&mut self.recorded) {
            let source = recorder.sources.get_or_insert(index, Source::new);
            if last >= source.recorded_until {
                (source.recorded_until, source.recorded_there) = (last, there);
            }
            if recorder.settings.planted.is(crate::PlantedBug::ResumedAtLastEvent) {
                source.next = source.next.max(last);
            }
        }
        for (sampler, cursor) in recorder.samplers.iter_mut().zip([coarse, fine]) {
            sampler.written = cursor.map(|cursor| cursor.sources).unwrap_or_default();
        }
        Some(recorder)
    }

    /// The cursor from which the recorder continues. Without one, it reads `__consumer_offsets` from its start.
    fn resumed(&self) -> Option<&Cursor> {
        // A cursor holds only with all samples before it: those of the last day, and the fine ones since the coarse cursor.
        let is_whole = self.damage.iter().all(|damage| damage.tier != Tier::Coarse);
        let coarse = self.cursors[Rate::Coarse as usize].as_ref();
        let coarse = coarse.filter(|cursor| is_whole && self.has_day_before(cursor))?;
        let has_fine = coarse.time.plus_ms(-HOUR_MS - 5 * MINUTE_MS) >= self.from(Tier::Fine)
            && self.oldest_fine.is_some_and(|oldest| oldest <= coarse.time)
            && self.last_unusable_fine.is_none_or(|unusable| unusable < coarse.time.plus_ms(-MINUTE_MS));
        let fine = self.cursors[Rate::Fine as usize].as_ref();
        fine.filter(|fine| has_fine && fine.time >= coarse.time).or(Some(coarse))
    }

    fn has_day_before(&self, coarse: &Cursor) -> bool {
        coarse.time.plus_ms(-DAY_MS - HOUR_MS) >= self.from(Tier::Coarse)
    }

    /// Whether the recorder gets the last changes of a group again, without the ones before them.
    fn is_replayed_in_part(&self, series: &Series) -> bool {
        let Some(record) = series.record else { return series.time >= self.from(Tier::Fine) };
        let mut sources = self.resumed().into_iter().flat_map(|cursor| &cursor.sources);
        sources.any(|one| one.source == record.source && one.resume <= record.offset)
    }

    fn is_replaced(&self, source: PartitionIndex, time: Timestamp) -> bool {
        self.replaced.get(&source).is_some_and(|replaced| time < *replaced)
    }

    fn take_state(&mut self, rate: Rate, name: &str) -> Option<Series> {
        let Restored { series, written } = self.states[rate as usize].remove(name)?;
        let is_stale = series.record.is_some_and(|record| self.is_replaced(record.source, written));
        (series.chains[rate as usize].begun.is_some() && !is_stale).then_some(series)
    }

    fn add_group(
        &mut self,
        name: Arc<str>,
        coarse: Option<Series>,
        fine: Option<Series>,
        budget: &mut Budget<'_>,
    ) {
        let age = |series: &Option<Series>| series.as_ref().map(|series| (series.record, series.time));
        let begun = coarse.as_ref().and_then(|series| series.chains[Rate::Coarse as usize].begun.get());
        let is_in_coarse = coarse.as_ref().is_some_and(|series| !series.is_gone());
        let is_fine_newer = age(&fine) > age(&coarse);
        let Some(mut series) = (if is_fine_newer { fine } else { coarse }) else { return };
        series.chains = [Chain::default(); 2];
        series.chains[Rate::Coarse as usize] = Chain {
            begun: begun.into(),
            unsampled_since: is_fine_newer.then_some(series.time).into(),
            ..Chain::default()
        };
        budget.spend(series.lists.iter().map(|list| list.slots.len()).sum());
        if series.is_gone() {
            // The coarse log must still learn that it is gone.
            if is_in_coarse || self.is_replayed_in_part(&series) {
                self.gone.push((name, series));
            }
        } else if let Some(index) = self.groups().find_or_add(&name, series.time) {
            self.set_series(index, series);
        }
    }

    fn set_series(&mut self, index: usize, series: Series) {
        let groups = self.groups();
        groups.at(index).restored_end =
            series.record.map_or(Offset::ZERO, |record| Offset(record.offset.0.saturating_add(1)));
        groups.at(index).since = (!series.lists.is_empty()).then_some(series.time).into();
        groups.replace_series(index, series);
        groups.note_if_gone(index);
    }
}
