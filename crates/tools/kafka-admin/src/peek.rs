//! The records just before and after an offset.

use milepost_model::Offset;

use crate::facts::LogFacts;

/// A range of offsets to show.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Window {
    /// The first offset.
    pub from: Offset,
    /// The offset after the last one.
    pub to: Offset,
}

impl Window {
    /// Whether the window has this offset.
    #[must_use]
    pub fn has(self, offset: Offset) -> bool {
        (self.from..self.to).contains(&offset)
    }
}

/// Returns the offsets to show around a position: up to `before` offsets before it, and up to `after` offsets
/// from it on. A position outside the log counts as being at the nearest end.
#[must_use]
pub fn window(position: Offset, log: &LogFacts, before: i64, after: i64) -> Window {
    let within_log = |offset: i64| Offset(offset).clamp(log.start.offset, log.end.offset);
    let centre = within_log(position.0);
    Window {
        from: within_log(centre.0.saturating_sub(before)),
        to: within_log(centre.0.saturating_add(after)),
    }
}

#[cfg(test)]
mod tests {
    use milepost_client::offsets::Found;

    use super::*;

    fn seen(position: i64, before: i64, after: i64) -> (i64, i64) {
        let found = |offset| Found { offset: Offset(offset), timestamp: None, leader_epoch: None };
        let log = LogFacts { start: found(10), end: found(20), stable_end: None };
        let window = window(Offset(position), &log, before, after);
        (window.from.0, window.to.0)
    }

    #[test]
    fn a_window_is_within_the_log() {
        assert_eq!(seen(15, 2, 3), (13, 18));
        assert_eq!(seen(11, 5, 5), (10, 16));
        assert_eq!(seen(19, 1, i64::MAX), (18, 20));
        assert_eq!(seen(20, 3, 3), (17, 20));
    }

    #[test]
    fn the_window_of_a_position_outside_of_the_log_is_at_its_end() {
        assert_eq!(seen(4, 2, 2), (10, 12));
        assert_eq!(seen(30, 2, 2), (18, 20));
        assert_eq!(seen(i64::MIN, i64::MAX, 0), (10, 10));
    }
}
