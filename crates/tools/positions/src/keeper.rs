//! Keepers: readers that milepost creates before a move, so that a system keeps the data that the undo needs.

use milepost_model::Timestamp;

use crate::Address;

const PREFIX: &str = "milepost_undo_";

/// Returns the name for the keeper of the reader with this index in a command. Every system accepts such a
/// name.
#[must_use]
pub fn name(now: Timestamp, index: usize) -> String {
    format!("{PREFIX}{}_{index}", now.0)
}

/// Returns when the keeper at this address was made, or `None` if the address does not name a keeper.
#[must_use]
pub fn creation_time(address: &Address) -> Option<Timestamp> {
    time_and_index(address.name()).map(|(time, _)| time)
}

/// Whether this is the name of a keeper.
#[must_use]
pub fn is_name(name: &str) -> bool {
    time_and_index(name).is_some()
}

/// Returns the arguments from which [`name`] has made this name.
#[must_use]
pub fn time_and_index(name: &str) -> Option<(Timestamp, usize)> {
    let (time, index) = name.strip_prefix(PREFIX)?.split_once('_')?;
    Some((Timestamp(time.parse().ok()?), index.parse().ok()?))
}
