//! The names of the snapshots that commands save before a change.

use jiff::civil::DateTime;
use jiff::tz::Offset;
use milepost_model::Timestamp;

use crate::time::write_time;

/// The longest part of a group's name in the name of an automatic snapshot.
const GROUP_IN_NAME_MAX: usize = 120;

/// Returns a unique name such as `reset-billing-20261128T120000123Z`.
#[must_use]
pub fn automatic_name(verb: &str, group: &str, now: Timestamp) -> String {
    let safe_char = |letter: char| if letter.is_ascii_alphanumeric() || letter == '_' { letter } else { '-' };
    let group: String = group.chars().take(GROUP_IN_NAME_MAX).map(safe_char).collect();
    let time: String = write_time(now).chars().filter(char::is_ascii_alphanumeric).collect();
    format!("{verb}-{group}-{time}")
}

/// Returns the time in a name that [`automatic_name`] has made, or `None` for any other name.
#[must_use]
pub fn automatic_time(name: &str) -> Option<Timestamp> {
    // The time has the form `20261128T120000123Z`: 15 characters up to the seconds, then the milliseconds.
    let (_, time) = name.rsplit_once('-')?;
    let (up_to_seconds, ms) = time.strip_suffix('Z')?.split_at_checked(15)?;

    let date_time: DateTime = up_to_seconds.parse().ok()?;
    let ms: u16 = ms.parse().ok()?;
    let moment = Offset::UTC.to_timestamp(date_time).ok()?;
    Some(Timestamp(moment.as_millisecond()).plus_ms(ms.into()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::snapshot::is_name;

    #[test]
    fn an_automatic_snapshot_has_a_valid_file_name_with_its_time() {
        let name = automatic_name("reset", "a/b c.ü", Timestamp(1_700_000_000_123));
        assert_eq!(name, "reset-a-b-c---20231114T221320123Z");
        assert_eq!(automatic_time(&name), Some(Timestamp(1_700_000_000_123)));
        assert_eq!(automatic_time("before-the-release"), None);
        assert!(is_name(&automatic_name("delete-offsets", &"x".repeat(9000), Timestamp(0))));
    }
}
