//! Places between records, and the positions of readers. Snapshots and histories store these types as JSON.
//!
//! A *look* is one read of an address.

use std::cmp::Ordering;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::passwords::mask_passwords;

/// How a system's value relates to the boundary that it stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Side {
    /// The value names the next record, as an offset of Kafka does.
    Before,
    /// The value names the last record that is done.
    After,
    /// The value names no record.
    Between,
}

/// A boundary between records.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Place {
    /// The value in the system's own notation, such as `0/1BDE280`.
    pub text: String,
    /// Which record the text names.
    pub side: Side,
    /// Decimal numbers of any length that order the places of a lane; empty if the system has no order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    order: Vec<String>,
    /// A second list of numbers for the same boundary, if the boundary lies between two segments.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    alias: Vec<String>,
}

impl Place {
    /// A place with an order. The numbers are decimal and not negative, the most significant first. They must
    /// be the same for both sides of a boundary: "after 3" and "before 4" both have `[4]`.
    pub fn new(text: impl Into<String>, side: Side, order: impl IntoIterator<Item: ToString>) -> Self {
        Self { text: text.into(), side, order: texts(order), alias: Vec::new() }
    }

    /// Adds a second list of numbers for the same boundary. The end of a segment is the start of the next
    /// segment, but a look may know only one of the two segments.
    #[must_use]
    pub fn with_alias(self, order: impl IntoIterator<Item: ToString>) -> Self {
        let alias = texts(order);
        if alias == self.order { self } else { Self { alias, ..self } }
    }

    /// A place that only its reader understands. Equal places must have equal texts.
    pub fn opaque(text: impl Into<String>) -> Self {
        Self { text: text.into(), side: Side::Between, order: Vec::new(), alias: Vec::new() }
    }

    /// Returns the number of the place, in a lane whose places are single numbers. The difference of two
    /// numbers is a distance.
    #[must_use]
    pub fn number(&self) -> Option<u64> {
        if let [only] = &self.order[..] { only.parse().ok() } else { None }
    }

    /// Returns which of two places in a lane comes first, or `None` if that is unknown.
    #[must_use]
    pub fn compare(&self, other: &Self) -> Option<Ordering> {
        // An opaque place has no order, but it equals a place with the same text.
        if self.order.is_empty() || other.order.is_empty() {
            return if self.text == other.text { Some(Ordering::Equal) } else { None };
        }
        // The end of a segment and the start of the next segment are the same boundary, although their
        // numbers differ.
        if self.alias_matches(other) || other.alias_matches(self) {
            return Some(Ordering::Equal);
        }
        Some(self.sort_key().cmp(other.sort_key()))
    }

    /// Whether this place has an alias that is also the order or the alias of `other`.
    fn alias_matches(&self, other: &Self) -> bool {
        !self.alias.is_empty() && (self.alias == other.order || self.alias == other.alias)
    }

    /// Returns the numbers in a form that compares without parsing, because those of Kinesis fit no integer
    /// type. Without leading zeros, the longer number is the larger, and numbers of equal length compare as
    /// texts.
    fn sort_key(&self) -> impl Iterator<Item = (usize, &str)> {
        self.order.iter().map(|number| {
            let digits = number.trim_start_matches('0');
            (digits.len(), digits)
        })
    }
}

fn texts(numbers: impl IntoIterator<Item: ToString>) -> Vec<String> {
    numbers.into_iter().map(|number| number.to_string()).collect()
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let prefix = if self.side == Side::After { "after " } else { "" };
        write!(f, "{prefix}{}", mask_passwords(&self.text))
    }
}

/// Where a reader starts that has a policy instead of a place.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Start {
    /// At the oldest record.
    Earliest,
    /// At the end, wherever the end is when the reader starts.
    Latest,
    /// Where the reader's own configuration or another store says.
    Elsewhere,
}

/// Where a reader goes on in a lane.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Position {
    /// At this place.
    At(Place),
    /// The reader has a policy instead of a place. The text is the system's word for the policy, such as
    /// `TRIM_HORIZON`.
    Policy(Start, String),
    /// The lane has ended, and the reader has read all of it.
    Finished,
    /// The reader has no position.
    Never,
    /// The position is unknown, for this reason.
    Unknown(String),
}

impl Position {
    /// Returns the place, if the position is a place.
    #[must_use]
    pub fn place(&self) -> Option<&Place> {
        if let Self::At(place) = self { Some(place) } else { None }
    }

    /// Returns which of two positions in a lane comes first, or `None` if that is unknown.
    ///
    /// The policy `Earliest` comes before every place, and `Finished` comes after every place.
    #[must_use]
    pub fn compare(&self, other: &Self) -> Option<Ordering> {
        match (self, other) {
            (Self::At(left), Self::At(right)) => left.compare(right),
            (Self::Unknown(_), _) | (_, Self::Unknown(_)) => None,
            (Self::Policy(Start::Earliest, _), Self::At(_) | Self::Finished)
            | (Self::At(_), Self::Finished) => Some(Ordering::Less),
            (Self::At(_) | Self::Finished, Self::Policy(Start::Earliest, _))
            | (Self::Finished, Self::At(_)) => Some(Ordering::Greater),
            (left, right) if left == right => Some(Ordering::Equal),
            _ => None,
        }
    }

    /// Whether both positions are known to be the same. An unknown position is not even the same as itself.
    #[must_use]
    pub fn is_same(&self, other: &Self) -> bool {
        self.compare(other) == Some(Ordering::Equal)
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::At(place) => place.fmt(f),
            Self::Policy(_, word) => f.write_str(word),
            Self::Finished => f.write_str("finished"),
            Self::Never => f.write_str("none"),
            Self::Unknown(_) => f.write_str("unknown"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn places_are_ordered_by_numbers_of_any_length() {
        let at = |order: &[&str]| Place::new("x", Side::Before, order);
        let long = "9".repeat(129);
        assert_eq!(at(&["9"]).compare(&at(&["10"])), Some(Ordering::Less));
        assert_eq!(at(&[&long, "0"]).compare(&at(&["1", "7"])), Some(Ordering::Greater));
        assert_eq!(at(&["3", "9"]).compare(&at(&["03", "10"])), Some(Ordering::Less));
        assert_eq!(Place::new("3", Side::After, [4]).compare(&at(&["4"])), Some(Ordering::Equal));
    }

    #[test]
    fn a_boundary_between_segments_equals_both_of_its_names() {
        let at = |order: [u8; 2]| Place::new("x", Side::After, order);
        let both = at([9, 0]).with_alias([3, 4]);
        assert_eq!([both.compare(&at([3, 4])), at([9, 0]).compare(&both)], [Some(Ordering::Equal); 2]);
        assert_eq!(at([3, 3]).compare(&both), Some(Ordering::Less));
    }

    #[test]
    fn opaque_and_unknown_positions_have_no_order() {
        assert_eq!(Place::opaque("{}").compare(&Place::opaque("{}")), Some(Ordering::Equal));
        assert_eq!(Place::opaque("1").compare(&Place::opaque("2")), None);
        let unknown = Position::Unknown(String::new());
        assert!(!unknown.is_same(&unknown));
    }
}
