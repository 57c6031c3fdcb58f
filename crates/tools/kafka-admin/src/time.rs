//! Parses and writes times in the forms that people use on a command line and in tables.

use std::fmt;
use std::ops::{Range, RangeInclusive};
use std::str::FromStr;

use jiff::civil::DateTime;
use jiff::{Span, SpanRelativeTo, Timestamp as Moment};
use milepost_model::Timestamp;

/// The accepted forms of a time, for messages and help.
pub const TIMES: &str =
    "milliseconds since 1970, 2026-01-31T12:00Z, 2026-01-31T12:00+01:00, -1h30m before now, or now";

/// Numbers that probably count seconds: from 1980 to 2286, where they get an eleventh digit.
const LIKELY_SECONDS: Range<i64> = 315_532_800..10_000_000_000;
/// The times that microseconds and nanoseconds may mean: from 2011, when Kafka appeared, to 2100. This
/// excludes 999…9, with which scripts mean the distant future.
const LIKELY_MS: Range<i64> = 1_293_840_000_000..4_102_444_800_000;
/// The range of years that the digits of a date may mean.
const LIKELY_YEARS: RangeInclusive<i16> = 1980..=2100;

/// Why a text is not accepted as a time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TimeError {
    /// The text is not a time.
    Unreadable(String),
    /// The text has a date and a time, but no time zone.
    NoZone {
        /// The text.
        text: String,
        /// The same time in UTC, in an accepted form.
        utc: String,
    },
    /// The text is a number that is probably not in milliseconds.
    Number {
        /// The text.
        text: String,
        /// The time that the number means in milliseconds.
        in_ms: String,
        /// The other way to read the number.
        reading: &'static str,
        /// The time by that other reading, in an accepted form.
        meant: String,
    },
}

impl TimeError {
    /// The text and its probable meaning, if there is one.
    #[must_use]
    pub fn correction(&self) -> Option<(&str, &str)> {
        match self {
            Self::Unreadable(_) => None,
            Self::NoZone { text, utc } => Some((text, utc)),
            Self::Number { text, meant, .. } => Some((text, meant)),
        }
    }
}

impl fmt::Display for TimeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unreadable(text) => write!(f, "invalid time {text:?}: expected {TIMES}"),
            Self::NoZone { text, utc } => {
                let plain = utc.trim_end_matches('Z');
                write!(f, "{text:?} has no time zone: write {utc} for UTC, or for example {plain}+01:00")
            }
            Self::Number { text, in_ms, reading, meant } => write!(
                f,
                "ambiguous time {text}: {in_ms} if it is in milliseconds, {meant} {reading}; write the full time, or for example -1h for one hour ago"
            ),
        }
    }
}

impl std::error::Error for TimeError {}

/// Parses a time: milliseconds (or a smaller unit) since 1970, a date and time with a time zone (seconds are
/// optional), `now`, or a time before now such as `-1h30m`.
///
/// # Errors
/// If the text is not a time, or is ambiguous.
pub fn parse_time(text: &str, now: Timestamp) -> Result<Timestamp, TimeError> {
    let unreadable = || TimeError::Unreadable(text.to_owned());
    if text.eq_ignore_ascii_case("now") {
        return Ok(now);
    }
    if !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit()) {
        let number = text.parse().map_err(|_| unreadable())?;
        return time_from_number(text, number);
    }

    let time = if let Some(span) = text.strip_prefix('-') {
        let ago_ms = parse_span_ms(span).ok_or_else(unreadable)?;
        now.plus_ms(-ago_ms)
    } else if let Ok(moment) = Moment::from_str(text) {
        Timestamp(moment.as_millisecond())
    } else if let Ok(local) = DateTime::from_str(text) {
        return Err(TimeError::NoZone { text: text.to_owned(), utc: format!("{local}Z") });
    } else {
        return Err(unreadable());
    };

    // Kafka has no times before 1970.
    if time.0 < 0 {
        return Err(unreadable());
    }
    Ok(time)
}

/// Refuses a time such as `10:00`, whose day and zone are unknown, and offers that time of today in UTC.
pub(crate) fn refuse_time_of_day(text: &str, now: Timestamp) -> Result<(), TimeError> {
    let Ok(now) = Moment::from_millisecond(now.0) else { return Ok(()) };
    let utc = format!("{}T{text}Z", now.strftime("%F"));
    if text.contains(':') && Moment::from_str(&utc).is_ok() {
        return Err(TimeError::NoZone { text: text.to_owned(), utc });
    }
    Ok(())
}

/// Reads a number as milliseconds since 1970, or as a smaller unit. Refuses a number that more likely means a
/// date or seconds.
fn time_from_number(text: &str, number: i64) -> Result<Timestamp, TimeError> {
    let written = |ms| {
        Moment::from_millisecond(ms)
            .expect("a date in digits or a likely time is before the year 9999")
            .to_string()
    };
    let ambiguous = |reading, meant| {
        Err(TimeError::Number { text: text.to_owned(), in_ms: written(number), reading, meant })
    };
    if let Some(date) = date_from_digits(text) {
        return ambiguous("if it is a date", date);
    }
    if LIKELY_SECONDS.contains(&number) {
        return ambiguous("if it is in seconds", written(number * 1000));
    }

    // Microseconds and nanoseconds are not ambiguous: as milliseconds they would be after the year 9999.
    let converted_ms = [number / 1000, number / 1_000_000].into_iter().find(|ms| LIKELY_MS.contains(ms));
    Ok(Timestamp(converted_ms.unwrap_or(number)))
}

/// Reads digits as a year, or as a date with an optional time and without separators: `2026`, `20261217`,
/// `202612171200`, `20261217120000`. Returns that time in an accepted form, if it is a plausible one.
fn date_from_digits(digits: &str) -> Option<String> {
    let whole = match digits.len() {
        4 => format!("{digits}0101000000"),
        8 => format!("{digits}000000"),
        12 => format!("{digits}00"),
        14 => digits.to_owned(),
        _ => return None,
    };
    let [year, month, day] = [&whole[..4], &whole[4..6], &whole[6..8]];
    let [hour, minute, second] = [&whole[8..10], &whole[10..12], &whole[12..]];
    let date = DateTime::from_str(&format!("{year}-{month}-{day}T{hour}:{minute}:{second}")).ok()?;
    if LIKELY_YEARS.contains(&date.year()) { Some(format!("{date}Z")) } else { None }
}

/// Parses a duration such as `1h30m` and returns milliseconds.
#[must_use]
pub fn parse_span_ms(text: &str) -> Option<i64> {
    let span = Span::from_str(text).ok()?.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?;
    i64::try_from(span.as_millis()).ok().filter(|ms| *ms >= 0)
}

/// Writes a time in a form that [`parse_time`] accepts: `2026-01-31T12:00:00.000Z`. It always has
/// milliseconds, so that times are aligned in a column.
#[must_use]
pub fn write_time(time: Timestamp) -> String {
    Moment::from_millisecond(time.0).map_or_else(|_| time.0.to_string(), |moment| format!("{moment:.3}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Timestamp = Timestamp(1_700_000_000_000);

    #[test]
    fn a_written_time_can_be_parsed() {
        assert_eq!(write_time(NOW), "2023-11-14T22:13:20.000Z");
        assert_eq!(write_time(NOW.plus_ms(120)), "2023-11-14T22:13:20.120Z");
        assert_eq!(parse_time(&write_time(Timestamp(250)), NOW), Ok(Timestamp(250)));
    }

    #[test]
    fn a_number_in_another_unit_is_refused_with_both_readings() {
        for (text, words) in [
            (
                "1700000000",
                "1970-01-20T16:13:20Z if it is in milliseconds, 2023-11-14T22:13:20Z if it is in seconds",
            ),
            (
                "20261217",
                "1970-01-01T05:37:41.217Z if it is in milliseconds, 2026-12-17T00:00:00Z if it is a date",
            ),
            (
                "2026",
                "1970-01-01T00:00:02.026Z if it is in milliseconds, 2026-01-01T00:00:00Z if it is a date",
            ),
            (
                "202612171200",
                "1976-06-03T01:09:31.2Z if it is in milliseconds, 2026-12-17T12:00:00Z if it is a date",
            ),
            ("20261217120000", "if it is in milliseconds, 2026-12-17T12:00:00Z if it is a date"),
        ] {
            let error = parse_time(text, NOW).unwrap_err();
            assert!(error.to_string().contains(words), "{error}");
            let (_, meant) = error.correction().unwrap();
            assert!(parse_time(meant, NOW).is_ok(), "{meant}");
        }
        for text in ["0", "315532800000", "1700000000000", "4102444800000"] {
            assert_eq!(parse_time(text, NOW), Ok(Timestamp(text.parse().unwrap())));
        }
    }

    #[test]
    fn a_number_with_one_plausible_reading_is_accepted() {
        for text in ["1", "3600", "315532799999", "999999999999999", "9999999999999999"] {
            assert_eq!(parse_time(text, NOW), Ok(Timestamp(text.parse().unwrap())));
        }
        for text in ["1700000000000000", "1700000000000000000"] {
            assert_eq!(parse_time(text, NOW), Ok(NOW));
        }
    }

    #[test]
    fn a_time_without_a_zone_is_refused_with_the_same_time_in_utc() {
        for (text, utc) in [
            ("2023-11-14T22:13:20.000", "2023-11-14T22:13:20Z"),
            ("2023-11-14T22:13", "2023-11-14T22:13:00Z"),
            ("2023-11-14 22:13:20.5", "2023-11-14T22:13:20.5Z"),
            ("2023-11-14", "2023-11-14T00:00:00Z"),
        ] {
            let error = parse_time(text, NOW).unwrap_err();
            assert_eq!(error.correction(), Some((text, utc)));
            assert!(error.to_string().contains("time zone") && parse_time(utc, NOW).is_ok(), "{error}");
        }
        assert_eq!(parse_time("Now", NOW), Ok(NOW));
    }
}
