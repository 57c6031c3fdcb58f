//! Finds a value that does not decode like its neighbours. That is a hint at a bad record, and no proof.

use std::collections::BTreeMap;

use milepost_model::Offset;

use crate::documents::content::Content;

/// A shape is the usual one if it has this many values for each value of another shape.
const USUAL_PER_OTHER: usize = 3;

/// How a value decodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Shape {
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

/// Returns the first unusual value from `position` on, and says how it differs.
pub(super) fn first_unusual(values: &[(Offset, Shape)], position: Offset) -> Option<(Offset, String)> {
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
    // Many topics have tombstones, so any other unusual value comes first.
    let unusual = unread.iter().filter(|(_, shape)| is_unusual(*shape));
    let (offset, shape) = unusual.min_by_key(|(_, shape)| *shape == Shape::Null)?;
    Some((
        *offset,
        format!("its value is {}, while {count} values around it are {}", shape.words(), usual.words()),
    ))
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
