//! Places in the WAL.

use std::fmt;

use milepost_positions::{Measure, Place, Position, Reader, Side, Unit};
use serde::{Deserialize, Serialize};

/// The address of a byte in the WAL, written as two hexadecimal halves.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub(crate) struct Lsn(pub(crate) u64);

impl Lsn {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (high, low) = text.split_once('/')?;
        // Rust's parser accepts a plus sign, which an LSN never has.
        if high.starts_with('+') || low.starts_with('+') {
            return None;
        }
        let high = u32::from_str_radix(high, 16).ok()?;
        let low = u32::from_str_radix(low, 16).ok()?;
        Some(Self(u64::from(high) << 32 | u64::from(low)))
    }

    pub(crate) fn from_position(position: &Position) -> Option<Self> {
        Self::parse(&position.place()?.text)
    }

    /// Returns the confirmed position of a slot, which is that of its only lane.
    pub(crate) fn from_slot(slot: &Reader) -> Option<Self> {
        Self::from_position(&slot.lanes.first()?.position)
    }

    pub(crate) fn place(self) -> Place {
        Place::new(self.to_string(), Side::Between, [self.0])
    }

    pub(crate) fn distance(self, other: Self) -> Measure {
        Measure::exact(self.0.abs_diff(other.0), Unit::Bytes)
    }
}

impl fmt::Display for Lsn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:X}/{:X}", self.0 >> 32, self.0 & u64::from(u32::MAX))
    }
}

impl From<Lsn> for String {
    fn from(lsn: Lsn) -> Self {
        lsn.to_string()
    }
}

impl TryFrom<String> for Lsn {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        Self::parse(&text).ok_or("expected an LSN")
    }
}
