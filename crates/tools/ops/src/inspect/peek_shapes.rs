//! Finds a value that does not decode like its neighbours. That is a hint at a bad record, and no proof.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use milepost_client::ranges::{Flow, Visible};
use milepost_client::{Cluster, Record, TopicPartition};
use milepost_kafka_admin::LogFacts;
use milepost_kafka_admin::peek::{Window, window};
use milepost_model::Offset;

use super::windows::read_windows;
use crate::decoding::{Decoder, Side};
use crate::documents::content::Content;
use crate::{Error, Session};

/// A shape is the usual one if it has this many values for each value of another shape.
const USUAL_PER_OTHER: usize = 2;
/// How far ahead values are compared. A consumer fails on a whole poll, which has 500 records by default.
const COMPARED_AHEAD_MAX: i64 = 500;
const COMPARED_BEFORE: i64 = 10;
/// The most offsets ahead that are compared in all partitions together.
const COMPARED_TOTAL_MAX: i64 = 50_000;

/// The shapes of some values in each partition, in the order of their offsets.
pub(crate) type Shapes = BTreeMap<TopicPartition, Vec<(Offset, Shape)>>;

/// How a value decodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Shape {
    Null,
    Decoded,
    Undecoded,
    Json,
    Text,
    Binary,
}

impl Shape {
    pub(super) fn classify(value: Option<Content<'_>>) -> Self {
        let Some(value) = value else { return Self::Null };
        if let Some(decoded) = value.decoded {
            return if decoded.json.is_some() { Self::Decoded } else { Self::Undecoded };
        }
        let Some(text) = value.text() else { return Self::Binary };
        // A number among words is valid JSON too, but nothing unusual.
        let is_structure = text.trim_start().starts_with(['{', '[']);
        if is_structure && serde_json::from_str::<serde::de::IgnoredAny>(text).is_ok() {
            Self::Json
        } else {
            Self::Text
        }
    }

    const fn words(self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Decoded => "data that fits its schema",
            Self::Undecoded => "undecoded data with a schema id",
            Self::Json => "JSON",
            Self::Text => "text that is not JSON",
            Self::Binary => "binary data",
        }
    }
}

/// Reads how the committed values around a position in each of these logs decode, until `goes_on` breaks.
/// After an error, `shapes` has the values that came before it.
pub(crate) fn read(
    session: &Session,
    cluster: &mut Cluster,
    positions: &BTreeMap<TopicPartition, (Offset, LogFacts)>,
    shapes: &mut Shapes,
    goes_on: impl Fn() -> ControlFlow<()> + Sync,
) -> Result<(), Error> {
    let mut classifier = Classifier::new(session);
    read_windows(cluster, compared_windows(positions), Visible::Committed, |visit| {
        let record = visit.record;
        shapes.entry(record.partition.clone()).or_default().push((record.offset, classifier.shape(record)));
        if goes_on().is_break() { Flow::EndAll } else { Flow::Continue }
    })
}

/// Returns the offsets around each position whose values are compared.
pub(super) fn compared_windows(
    positions: &BTreeMap<TopicPartition, (Offset, LogFacts)>,
) -> BTreeMap<TopicPartition, Window> {
    let count = i64::try_from(positions.len()).unwrap_or(i64::MAX);
    let ahead = COMPARED_AHEAD_MAX.min(COMPARED_TOTAL_MAX / count.max(1));
    let mut windows = BTreeMap::new();
    for (partition, (position, log)) in positions {
        let Window { from, to } = window(*position, log, COMPARED_BEFORE, ahead);
        windows.insert(partition.clone(), Window { from, to: to.min(log.stable_end.unwrap_or(from)) });
    }
    windows
}

/// Tells how values decode.
pub(super) struct Classifier(Decoder);

impl Classifier {
    pub(super) fn new(session: &Session) -> Self {
        // Only the records that are shown get notes about their decoding.
        Self(Decoder::new(&session.with_notes().0))
    }

    pub(super) fn shape(&mut self, record: &Record<'_>) -> Shape {
        let decoded = self.0.decode(&record.partition.topic, Side::Value, record.value);
        Shape::classify(record.value.map(|value| Content::new(value).with_decoded(&decoded)))
    }
}

/// How some values compare with each other.
struct Comparison {
    usual: Shape,
    usual_count: usize,
    /// The values from the group's position on whose shape is neither the usual one, nor one that it has
    /// passed.
    unusual: Vec<(Offset, Shape)>,
}

/// Returns `None` if no shape is the usual one.
fn compare(values: &[(Offset, Shape)], position: Offset) -> Option<Comparison> {
    let mut counts: BTreeMap<Shape, usize> = BTreeMap::new();
    for (_, shape) in values {
        *counts.entry(*shape).or_default() += 1;
    }
    let (usual, count) = counts.into_iter().max_by_key(|(_, count)| *count)?;
    if usual == Shape::Null || count < USUAL_PER_OTHER * (values.len() - count) {
        return None;
    }

    let (read, unread) = values.split_at(values.partition_point(|(offset, _)| *offset < position));
    let is_unusual = |shape: Shape| {
        // Binary data can look like text or like a schema id by chance.
        let is_chance = usual == Shape::Binary && matches!(shape, Shape::Text | Shape::Undecoded);
        shape != usual && !is_chance && read.iter().all(|(_, passed)| *passed != shape)
    };
    let unusual = unread.iter().copied().filter(|(_, shape)| is_unusual(*shape)).collect();
    Some(Comparison { usual, usual_count: count, unusual })
}

/// Returns the first unusual value from `position` on, and says how it differs.
pub(crate) fn first_unusual(values: &[(Offset, Shape)], position: Offset) -> Option<(Offset, String)> {
    let Comparison { usual, usual_count, unusual } = compare(values, position)?;
    // Many topics have tombstones, so any other unusual value comes first.
    let (offset, shape) = unusual.into_iter().min_by_key(|(_, shape)| *shape == Shape::Null)?;
    Some((
        offset,
        format!("its value is {}, while {usual_count} values around it are {}", shape.words(), usual.words()),
    ))
}

/// Returns the offsets of the unusual values from `first` on, which [`first_unusual`] has found for this
/// `position`. Tombstones are rarely bad, so they have no part in such a series.
pub(crate) fn unusual_series(values: &[(Offset, Shape)], position: Offset, first: Offset) -> Vec<Offset> {
    let mut offsets = vec![first];
    if let Some(Comparison { unusual, .. }) = compare(values, position) {
        let later = unusual.into_iter().filter(|(offset, shape)| *offset > first && *shape != Shape::Null);
        offsets.extend(later.map(|(offset, _)| offset));
    }
    offsets
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unusual(values: &str, position: i64) -> Option<i64> {
        let shapes = values.split(' ').map(|value| Shape::classify(Some(Content::new(value.as_bytes()))));
        let values: Vec<_> = (0..).map(Offset).zip(shapes).collect();
        first_unusual(&values, Offset(position)).map(|(offset, _)| offset.0)
    }

    #[test]
    fn only_a_rare_shape_that_the_group_has_not_passed_is_unusual() {
        assert_eq!(unusual("{} {} {} { {}", 1), Some(3));
        assert_eq!(unusual("x {} {} {} {} {} {} x", 1), None);
        assert_eq!(unusual("{} x {} x {}", 0), None);
        assert_eq!(unusual("a b c 7 d", 0), None);
    }
}
