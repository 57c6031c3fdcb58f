//! Amounts in the units of each system.

use milepost_model::words::format_ms;

use std::fmt;

/// A unit. Amounts in different units are never added or converted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Unit {
    /// Offsets of Kafka.
    Offsets,
    /// Messages.
    Messages,
    /// Entries of Pulsar, each with one message or a batch.
    Entries,
    /// Bytes.
    Bytes,
    /// Milliseconds.
    Milliseconds,
}

impl Unit {
    /// Its name in the plural.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Offsets => "offsets",
            Self::Messages => "messages",
            Self::Entries => "entries",
            Self::Bytes => "bytes",
            Self::Milliseconds => "milliseconds",
        }
    }
}

/// How an amount relates to the true amount.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quality {
    /// The amount is the true amount.
    Exact,
    /// The true amount may be smaller.
    AtMost,
    /// The true amount may be larger.
    AtLeast,
    /// The true amount may be smaller or larger. Only margins have this quality.
    About,
}

/// An amount with its unit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Measure {
    /// The amount.
    pub amount: u64,
    /// Its unit.
    pub unit: Unit,
    /// Whether it is exact.
    pub quality: Quality,
}

impl Measure {
    /// An exact amount.
    #[must_use]
    pub const fn exact(amount: u64, unit: Unit) -> Self {
        Self { amount, unit, quality: Quality::Exact }
    }

    /// An upper bound. A bound of 0 is exact.
    #[must_use]
    pub const fn at_most(amount: u64, unit: Unit) -> Self {
        Self { amount, unit, quality: if amount == 0 { Quality::Exact } else { Quality::AtMost } }
    }

    /// A lower bound.
    #[must_use]
    pub const fn at_least(amount: u64, unit: Unit) -> Self {
        Self { amount, unit, quality: Quality::AtLeast }
    }

    /// An estimate.
    #[must_use]
    pub const fn about(amount: u64, unit: Unit) -> Self {
        Self { amount, unit, quality: Quality::About }
    }

    /// Combines the amounts of two lanes: times give the longer time, and other units the sum.
    /// Returns `None` for different units, and for two inexact amounts of different quality.
    #[must_use]
    pub fn combined_with(self, other: Self) -> Option<Self> {
        if self.unit != other.unit {
            return None;
        }
        let quality = match (self.quality, other.quality) {
            (Quality::Exact, quality) | (quality, Quality::Exact) => quality,
            (left, right) if left == right => left,
            _ => return None,
        };
        let amount = match self.unit {
            // A reader is as far behind in time as its slowest lane.
            Unit::Milliseconds => self.amount.max(other.amount),
            _ => self.amount.saturating_add(other.amount),
        };
        Some(Self { amount, unit: self.unit, quality })
    }
}

impl fmt::Display for Measure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.quality {
            Quality::Exact => "",
            Quality::AtMost => "up to ",
            Quality::AtLeast => "at least ",
            Quality::About => "about ",
        })?;
        match (self.unit, self.amount) {
            (Unit::Milliseconds, ms) => f.write_str(&format_ms(i64::try_from(ms).unwrap_or(i64::MAX))),
            (Unit::Entries, 1) => f.write_str("1 entry"),
            (unit, 1) => write!(f, "1 {}", unit.name().trim_end_matches('s')),
            (Unit::Bytes, bytes) => write_bytes(f, bytes),
            (unit, amount) => write!(f, "{amount} {}", unit.name()),
        }
    }
}

/// Writes a size in the largest unit that it reaches.
fn write_bytes(f: &mut fmt::Formatter<'_>, bytes: u64) -> fmt::Result {
    for (unit_bytes, name) in [(1_u64 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB")] {
        if bytes >= unit_bytes {
            return write!(f, "{:.1} {name}", bytes as f64 / unit_bytes as f64);
        }
    }
    write!(f, "{bytes} bytes")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_amount_is_shown_with_its_unit_and_its_bound() {
        assert_eq!(Measure::exact(1, Unit::Entries).to_string(), "1 entry");
        assert_eq!(Measure::at_most(12, Unit::Messages).to_string(), "up to 12 messages");
        assert_eq!(Measure::exact(3 << 19, Unit::Bytes).to_string(), "1.5 MiB");
        assert_eq!(Measure::at_least(90_000, Unit::Milliseconds).to_string(), "at least 1m30s");
    }

    #[test]
    fn counts_add_up_and_times_do_not() {
        let both = |unit| Measure::exact(2, unit).combined_with(Measure::at_most(3, unit));
        assert_eq!(both(Unit::Entries), Some(Measure::at_most(5, Unit::Entries)));
        assert_eq!(both(Unit::Milliseconds), Some(Measure::at_most(3, Unit::Milliseconds)));
        assert_eq!(Measure::exact(1, Unit::Bytes).combined_with(Measure::exact(1, Unit::Entries)), None);
        assert_eq!(Measure::at_least(1, Unit::Bytes).combined_with(Measure::at_most(1, Unit::Bytes)), None);
    }
}
