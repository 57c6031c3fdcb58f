//! Times in the form for people.

use milepost_model::Timestamp;

pub(crate) const MINUTE_MS: i64 = 60_000;
pub(crate) const HOUR_MS: i64 = 60 * MINUTE_MS;
pub(crate) const DAY_MS: i64 = 24 * HOUR_MS;

/// A time in UTC, to the second.
#[must_use]
pub fn moment(time: Timestamp) -> String {
    let whole = time.0.div_euclid(1000);
    jiff::Timestamp::from_second(whole).map_or_else(|_| time.0.to_string(), |moment| moment.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_written_in_words() {
        assert_eq!(moment(Timestamp(1_700_000_000_999)), "2023-11-14T22:13:20Z");
        assert_eq!(moment(Timestamp(i64::MAX)), i64::MAX.to_string());
    }
}
