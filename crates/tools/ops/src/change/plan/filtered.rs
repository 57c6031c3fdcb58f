//! The readers that filters choose for a change.
//!
//! A *pipeline* is the addresses that a command names, with the settings that reach them.

use std::collections::BTreeSet;

use milepost_positions::{Address, Effort, Reader, keeper};

use crate::addresses::{is_address, is_kafka, is_other_system};
use crate::pipeline::{Pipeline, Poller};
use crate::select::{Lanes, Selection};
use crate::{Error, Session};

/// The most readers that filters may choose. A change plans, writes and reads back each by itself.
const READERS_MAX: usize = 200;

/// Which kind of readers the filters choose from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Wants {
    /// All readers except keepers.
    Readers,
    /// The readers that milepost has made to hold data for an undo.
    Keepers,
}

/// Returns the addresses of a change, or `None` if the change is about Kafka groups.
///
/// Filters reach another system only below an address that the request itself has: a script that was written
/// for Kafka must not move a slot because somebody has added that slot to a profile.
pub(super) fn pipeline(session: &Session, selection: &Selection) -> Result<Option<Pipeline>, Error> {
    let has_base_address = session.bootstrap.as_deref().is_some_and(is_other_system);

    if selection.names.is_empty() {
        if !selection.has_filters() {
            return Ok(None);
        }
        // The profile has addresses, but none of Kafka, so the filters could only mean other systems.
        if session.bootstrap.is_none()
            && let Some(from_profile) = Pipeline::resolve(session, &[])?
            && !from_profile.addresses.iter().any(is_kafka)
        {
            return Err(Error::Usage(
                "filters change readers of other systems only below an address on the command line; add one, such as nats://HOST/STREAM".to_owned(),
            ));
        }
        if !has_base_address {
            return Ok(None);
        }
    }

    let Some(pipeline) = Pipeline::resolve(session, &selection.names)? else { return Ok(None) };
    // A plain name that has led to addresses has got them from the profile.
    if selection.has_filters()
        && !has_base_address
        && let Some(name) = selection.names.iter().find(|name| !is_address(name))
    {
        return Err(Error::Usage(format!(
            "{name:?} is not an address, and filters change readers only below one; write the whole address"
        )));
    }

    if pipeline.addresses.iter().all(is_kafka) {
        return Ok(None);
    }
    if let Some(address) = pipeline.addresses.iter().find(|address| is_kafka(address)) {
        return Err(Error::Usage(format!(
            "{address} is in Kafka, and other addresses are not; change it with a command of its own"
        )));
    }
    Ok(Some(pipeline))
}

/// Returns the readers below the pipeline's addresses that match the filters, and that have some of the
/// chosen lanes.
pub(super) fn readers(
    pipeline: &Pipeline,
    selection: &Selection,
    lanes: Lanes<'_>,
    wants: Wants,
) -> Result<Vec<Address>, Error> {
    // This call only refuses the filters that apply to nothing but Kafka groups.
    selection.pipeline(&pipeline.session)?;
    let poll = Poller::new(pipeline)?.poll(Effort::Routine)?;
    pipeline.session.fail(poll.errors())?;

    let all_names = poll.readers().map(|(_, reader)| reader.address.name());
    selection.filter.warn_of_unmatched_exclusion(&pipeline.session, all_names);

    let wants_keepers = wants == Wants::Keepers;
    let is_chosen = |reader: &&Reader| {
        let is_keeper = keeper::creation_time(&reader.address).is_some();
        selection.filter.takes_reader(reader) && is_keeper == wants_keepers
    };
    let mut chosen: Vec<&Reader> = poll.readers().map(|(_, reader)| reader).filter(is_chosen).collect();
    if chosen.is_empty() {
        let which = if wants_keepers { "keeper" } else { "reader" };
        return Err(Error::Failed(format!(
            "no {which} matches the filters; `milepost group list` with the address shows all"
        )));
    }

    let names: BTreeSet<&str> =
        chosen.iter().flat_map(|reader| &reader.lanes).map(|lane| lane.name.as_str()).collect();
    lanes.check_used(&Vec::from_iter(names))?;
    chosen.retain(|reader| lanes.is_all() || reader.lanes.iter().any(|lane| lanes.takes(&lane.name)));

    let count = chosen.len();
    if count > READERS_MAX {
        return Err(Error::Usage(format!(
            "the filters select {count} readers; change at most {READERS_MAX} at a time, with --match"
        )));
    }
    Ok(chosen.into_iter().map(|reader| reader.address.clone()).collect())
}
