//! The targets of a reset: where a group continues.

use std::path::PathBuf;

use milepost_model::{Offset, Timestamp};

use crate::time::{TIMES, TimeError, refuse_time_of_day};
pub use crate::time::{parse_time, write_time};

/// Why a text is not a target.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TargetError {
    /// The text has none of the forms of a target.
    #[error(
        "invalid target {0:?}: expected earliest, latest, N, +N, -N, @TIME ({TIMES}), position@TIME, group:NAME, file:PATH, or snapshot:NAME"
    )]
    Unreadable(String),
    /// The text is a time without an `@` before it.
    #[error("invalid target {0:?}: a time begins with @")]
    Unmarked(String),
    /// The text after its `@` is not a time.
    #[error(transparent)]
    Time(#[from] TimeError),
}

/// A target.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Target {
    /// The first record of the log.
    Earliest,
    /// After the last record.
    Latest,
    /// This offset.
    At(Offset),
    /// This many offsets after the committed offset, or before it if negative.
    Shift(i64),
    /// The first record at this time or later.
    Since(Timestamp),
    /// Where a group was at a time.
    Position(PastTarget),
    /// The committed offsets of another group.
    Group(String),
    /// The offsets in a file.
    File(PathBuf),
    /// The offsets in a snapshot.
    Snapshot(String),
}

/// `position@TIME`, or `position:GROUP@TIME`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PastTarget {
    /// The group whose position is meant; `None`: the one that is moved.
    pub group: Option<String>,
    /// The time.
    pub time: Timestamp,
}

impl PastTarget {
    /// Parses a text of this form; `None` for any other text.
    #[must_use]
    pub fn parse(text: &str, now: Timestamp) -> Option<Result<Self, TimeError>> {
        // The id of a group may contain an `@`, and a time does not.
        let (before, time) = text.strip_prefix("position")?.rsplit_once('@')?;
        let group = if before.is_empty() { None } else { Some(before.strip_prefix(':')?.to_owned()) };
        Some(parse_time(time, now).map(|time| Self { group, time }))
    }
}

impl Target {
    /// Parses a target. Relative times count from `now`.
    ///
    /// # Errors
    /// What is wrong, and what is expected.
    pub fn parse(text: &str, now: Timestamp) -> Result<Self, TargetError> {
        if let Some(time) = text.strip_prefix('@') {
            refuse_time_of_day(time, now)?;
            return Ok(Self::Since(parse_time(time, now)?));
        }
        if let Some(past) = PastTarget::parse(text, now) {
            return Ok(Self::Position(past?));
        }
        let target = if text.eq_ignore_ascii_case("earliest") {
            Some(Self::Earliest)
        } else if text.eq_ignore_ascii_case("latest") {
            Some(Self::Latest)
        } else if let Some(group) = text.strip_prefix("group:") {
            // The id of a group may be empty.
            Some(Self::Group(group.to_owned()))
        } else if let Some(path) = text.strip_prefix("file:")
            && !path.is_empty()
        {
            Some(Self::File(path.into()))
        } else if let Some(name) = text.strip_prefix("snapshot:")
            && !name.is_empty()
        {
            Some(Self::Snapshot(name.to_owned()))
        } else if let Some(count) = text.strip_prefix('+') {
            parse_digits(count).map(Self::Shift)
        } else if let Some(count) = text.strip_prefix('-') {
            parse_digits(count).map(|count| Self::Shift(-count))
        } else {
            parse_digits(text).map(|offset| Self::At(Offset(offset)))
        };
        if let Some(target) = target {
            return Ok(target);
        }

        // If the text looks like a time, the user has probably forgotten the `@`.
        match parse_time(text, now) {
            Ok(_) | Err(TimeError::NoZone { .. }) => Err(TargetError::Unmarked(text.to_owned())),
            Err(_) => Err(TargetError::Unreadable(text.to_owned())),
        }
    }
}

/// Parses a number without a sign.
fn parse_digits(text: &str) -> Option<i64> {
    if text.bytes().all(|byte| byte.is_ascii_digit()) { text.parse().ok() } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Timestamp = Timestamp(1_700_000_000_000);

    #[test]
    fn every_form_of_a_target_is_parsed() {
        let known = [
            ("earliest", Target::Earliest),
            ("Earliest", Target::Earliest),
            ("LATEST", Target::Latest),
            ("0", Target::At(Offset(0))),
            ("42", Target::At(Offset(42))),
            ("+7", Target::Shift(7)),
            ("-7", Target::Shift(-7)),
            ("@1700000000000", Target::Since(NOW)),
            ("@2023-11-14T22:13:20Z", Target::Since(NOW)),
            ("@2023-11-14T23:13:20+01:00", Target::Since(NOW)),
            ("@2023-11-14T23:13+01:00", Target::Since(Timestamp(1_699_999_980_000))),
            ("@2024-02-29T00:00Z", Target::Since(Timestamp(1_709_164_800_000))),
            ("@1970-01-01T00:00:00.25Z", Target::Since(Timestamp(250))),
            ("@-1h", Target::Since(Timestamp(NOW.0 - 3_600_000))),
            ("@-1h30m", Target::Since(Timestamp(NOW.0 - 5_400_000))),
            ("@-90s", Target::Since(Timestamp(NOW.0 - 90_000))),
            ("@-2d", Target::Since(Timestamp(NOW.0 - 172_800_000))),
            ("@now", Target::Since(NOW)),
            ("position@now", Target::Position(PastTarget { group: None, time: NOW })),
            ("position:a@b@now", Target::Position(PastTarget { group: Some("a@b".to_owned()), time: NOW })),
            ("group:other", Target::Group("other".to_owned())),
            ("group:", Target::Group(String::new())),
            ("file:a/b.csv", Target::File("a/b.csv".into())),
            ("snapshot:before", Target::Snapshot("before".to_owned())),
        ];
        for (text, target) in known {
            assert_eq!(Target::parse(text, NOW).as_ref(), Ok(&target), "{text}");
        }
    }

    #[test]
    fn an_invalid_target_is_refused() {
        for text in [
            "",
            "first",
            "--1",
            "+-1",
            "1.5",
            "99999999999999999999",
            "@",
            "@soon",
            "@1700000000",
            "@2024-02-30T00:00Z",
            "@2024-02-28T00:00",
            "@2024-02-28",
            "@--1h",
            "@-",
            "@1969-12-31T23:59Z",
            "position",
            "position@",
            "position:g",
            "positions@now",
            "file:",
            "snapshot:",
        ] {
            assert!(Target::parse(text, NOW).is_err(), "{text:?}");
        }
        let Err(TargetError::Time(error)) = Target::parse("@10:00", NOW) else { panic!("no zone") };
        assert_eq!(error.correction(), Some(("10:00", "2023-11-14T10:00Z")));
        for text in ["-1h", "-1h30m", "2024-02-29T00:00Z", "2024-02-29", "now"] {
            assert_eq!(Target::parse(text, NOW), Err(TargetError::Unmarked(text.to_owned())));
        }
    }
}
