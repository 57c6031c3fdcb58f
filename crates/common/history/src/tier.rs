//! The three logs of a history.

use milepost_model::Timestamp;

pub(crate) const MINUTE_MS: i64 = 60_000;
pub(crate) const HOUR_MS: i64 = 60 * MINUTE_MS;
pub(crate) const DAY_MS: i64 = 24 * HOUR_MS;

/// One of the logs of a history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Tier {
    /// Events and gaps.
    Events,
    /// Samples that are taken seldom and kept long: by default each hour, for 90 days.
    Coarse,
    /// Samples that are taken often and kept briefly: by default each minute, for a day.
    Fine,
}

impl Tier {
    /// All tiers, in the order in which a reader or a restore takes them.
    pub const ALL: [Self; 3] = [Self::Events, Self::Coarse, Self::Fine];

    /// The number of the tier in chunks. In a topic that holds a history, it is also the partition of the
    /// tier.
    #[must_use]
    pub const fn number(self) -> u8 {
        self as u8
    }

    /// The tier with this number.
    #[must_use]
    pub fn from_number(number: u8) -> Option<Self> {
        Self::ALL.get(usize::from(number)).copied()
    }

    /// The name of the tier in files, labels and messages.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Events => "events",
            Self::Coarse => "coarse",
            Self::Fine => "fine",
        }
    }

    /// For how long the tier's chunks are kept by default.
    #[must_use]
    pub const fn default_retention_ms(self) -> i64 {
        match self {
            Self::Events | Self::Coarse => 90 * DAY_MS,
            Self::Fine => DAY_MS,
        }
    }

    /// The tier's part of the limit for the size of a history. Each tier has its own part, so that samples
    /// cannot push events out.
    #[must_use]
    pub const fn share_bytes(self, history_bytes: u64) -> u64 {
        let eighths = match self {
            Self::Events => 1,
            Self::Coarse => 4,
            Self::Fine => 3,
        };
        history_bytes / 8 * eighths
    }

    /// How long before a time a reader must begin, to know the positions at that time. A sample may be a
    /// difference from earlier ones. `None` for events, of which a reader needs all.
    #[must_use]
    pub const fn lookback_ms(self) -> Option<i64> {
        match self {
            Self::Events => None,
            Self::Coarse => Some(Rate::Coarse.chain_ms() + 3 * HOUR_MS),
            Self::Fine => Some(Rate::Fine.chain_ms() + HOUR_MS + 10 * MINUTE_MS),
        }
    }

    pub(crate) const fn rate(self) -> Option<Rate> {
        match self {
            Self::Events => None,
            Self::Coarse => Some(Rate::Coarse),
            Self::Fine => Some(Rate::Fine),
        }
    }
}

/// One of the two tiers that hold samples. `rate as usize` is the index into arrays that have an element for
/// each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rate {
    Coarse,
    Fine,
}

impl Rate {
    pub(crate) const ALL: [Self; 2] = [Self::Coarse, Self::Fine];

    pub(crate) const fn tier(self) -> Tier {
        match self {
            Self::Coarse => Tier::Coarse,
            Self::Fine => Tier::Fine,
        }
    }

    /// For how long differences may follow a whole sample.
    pub(crate) const fn chain_ms(self) -> i64 {
        match self {
            Self::Coarse => DAY_MS,
            Self::Fine => HOUR_MS,
        }
    }
}

/// Whether a recorder would still keep an event of this time.
pub(crate) fn is_kept(time: Timestamp, now: Timestamp) -> bool {
    now < time.plus_ms(Tier::Events.default_retention_ms())
}
