//! Saves a recorder that only finds events, so that a later process finds the same events as this one would.

use milepost_model::{Offset, PartitionIndex, Timestamp};

use super::groups::Group;
use super::source::Source;
use super::{Recorder, Settings};
use crate::saved::Saved;

/// What the events depend on in a source that was neither restored nor restarted.
struct SavedSource {
    index: PartitionIndex,
    next: Offset,
    last_time: Option<Timestamp>,
    is_uncertain: bool,
    gap_number: u16,
}

crate::save_fields!(SavedSource { index, next, last_time, is_uncertain, gap_number });

impl Recorder {
    /// Saves a recorder that began with [`Recorder::new`], and has only taken batches. Its waiting chunks are
    /// not saved.
    pub fn save(&self, out: &mut Vec<u8>) {
        let groups: Vec<&Group> =
            (0..self.groups.places()).filter_map(|index| self.groups.get(index)).collect();
        groups.len().save(out);
        for group in groups {
            group.save(out);
        }
        self.groups.has_left_out.save(out);
        self.groups.long_stop_count.save(out);
        self.groups.subscriptions.save(out);

        let mut sources = Vec::new();
        for &(index, Source { next, last_time, is_uncertain, gap_number, .. }) in self.sources.iter() {
            sources.push(SavedSource { index, next, last_time, is_uncertain, gap_number });
        }
        sources.save(out);
        self.open.save(out);
    }

    /// Loads what [`Recorder::save`] has written.
    pub fn load(settings: Settings, input: &mut &[u8]) -> Option<Self> {
        let mut recorder = Self::new(settings);
        for mut group in Vec::<Group>::load(input)? {
            let index = recorder.groups.insert(&group.name);
            // `replace_series` counts the memory and the topics of the group.
            let series = std::mem::take(&mut group.series);
            *recorder.groups.at(index) = Group { bytes: 0, ..group };
            recorder.groups.replace_series(index, series);
            recorder.groups.note_if_gone(index);
        }
        recorder.groups.has_left_out = Saved::load(input)?;
        recorder.groups.long_stop_count = Saved::load(input)?;
        recorder.groups.subscriptions = Saved::load(input)?;

        for saved in Vec::<SavedSource>::load(input)? {
            let source = recorder.sources.get_or_insert(saved.index, Source::new);
            source.resume(saved.next, saved.is_uncertain, saved.last_time);
            source.gap_number = saved.gap_number;
        }
        recorder.open = Saved::load(input)?;
        Some(recorder)
    }

    /// Whether the recorder has had no memory for a position.
    #[must_use]
    pub fn has_left_out(&self) -> bool {
        self.groups.has_left_out || self.open.left_out() > 0
    }
}
