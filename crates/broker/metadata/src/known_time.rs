//! The record of the known time, with which the next owner of the data judges its wall clock.
//!
//! It is a record of broker settings under a key that no client can name. Never rename a key here: a time
//! that cannot be read protects nothing.

use std::collections::BTreeMap;

use milepost_model::{KnownTime, Suspicion, Timestamp};

/// The key of the record, in the place of a broker's id.
pub(crate) const KNOWN_TIME_KEY: &str = "clock";

const CERTAIN: &str = "certain.ms";
const AHEAD: &str = "suspicion.ahead.ms";
const RUNNING: &str = "suspicion.running.ms";

pub(crate) fn to_settings(time: KnownTime) -> BTreeMap<String, String> {
    let mut settings = BTreeMap::from([(CERTAIN.to_owned(), time.certain.0.to_string())]);
    if let Some(Suspicion { ahead_ms, running_ms }) = time.suspicion {
        settings.insert(AHEAD.to_owned(), ahead_ms.to_string());
        settings.insert(RUNNING.to_owned(), running_ms.to_string());
    }
    settings
}

/// `None` if the settings have no time. Without a complete suspicion the next one begins anew, which only
/// delays deletions.
pub(crate) fn from_settings(settings: &BTreeMap<String, String>) -> Option<KnownTime> {
    let number = |name: &str| settings.get(name)?.parse::<i64>().ok();
    let running_ms = number(RUNNING).and_then(|ms| u64::try_from(ms).ok());
    let suspicion =
        number(AHEAD).zip(running_ms).map(|(ahead_ms, running_ms)| Suspicion { ahead_ms, running_ms });
    Some(KnownTime { certain: Timestamp(number(CERTAIN)?), suspicion })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_names_and_numbers_stay_readable() {
        let stored = [("certain.ms", "17"), ("suspicion.ahead.ms", "9"), ("suspicion.running.ms", "4")];
        let stored = BTreeMap::from(stored.map(|(name, value)| (name.to_owned(), value.to_owned())));
        let suspicion = Some(Suspicion { ahead_ms: 9, running_ms: 4 });
        let time = KnownTime { certain: Timestamp(17), suspicion };
        assert_eq!((KNOWN_TIME_KEY, from_settings(&stored)), ("clock", Some(time)));
        assert_eq!(to_settings(time), stored);
    }
}
