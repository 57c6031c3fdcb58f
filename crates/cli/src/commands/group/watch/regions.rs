//! How the lines of the screen are divided.

/// The smallest terminal that can show something useful.
const LEAST_WIDTH: u16 = 24;
const LEAST_HEIGHT: u16 = 5;
/// The least height at which a group's lag over time has a line of its own.
const TREND_FROM_HEIGHT: u16 = 10;

/// The heights of the parts of the screen.
#[derive(Clone, Copy, Debug)]
pub(super) struct Regions {
    pub(super) title: u16,
    pub(super) trend: u16,
    pub(super) table: u16,
    pub(super) status: u16,
    pub(super) keys: u16,
}

impl Regions {
    /// Divides a screen of this size. `is_open` says that the screen shows one group, and not the overview.
    pub(super) fn new(width: u16, height: u16, is_open: bool) -> Self {
        if width < LEAST_WIDTH || height < LEAST_HEIGHT {
            return Self { title: 0, trend: 0, table: 0, status: 0, keys: 0 };
        }

        let mut regions = Self { title: 1, trend: 0, table: height - 3, status: 1, keys: 1 };
        if is_open && height >= TREND_FROM_HEIGHT {
            regions.trend = 1;
            regions.table -= 1;
        }
        regions
    }

    /// How many rows of a table fit below its headings.
    pub(super) fn table_rows(self) -> u16 {
        self.table.saturating_sub(1)
    }

    pub(super) fn is_too_small(self) -> bool {
        self.title == 0
    }
}
