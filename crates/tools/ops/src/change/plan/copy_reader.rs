//! Plans a copy of offsets between two readers of one system, such as two connectors.
//!
//! A *pipeline* is the addresses that a command names, with the settings that reach them.
//!
//! `group copy` of a connector works even if the old connector is already deleted, as long as milepost can
//! read the workers' offsets topic.

use milepost_kafka_admin::gather::Places;
use milepost_positions::{Activity, Effort, Reader};
use milepost_systems::System;

use crate::addresses::check_one;
use crate::change::readers::ReaderChange;
use crate::change::{Mapping, Options, Prepared};
use crate::log::Kind;
use crate::pipeline::{Pipeline, Poller};
use crate::{Error, Session, select};

/// Plans the copy from the reader with the address `from` to the first reader of the pipeline `to`.
pub(super) fn plan(
    session: &Session,
    from: &str,
    from_profile: Option<String>,
    to: &Pipeline,
    mapping: &Mapping,
    options: &Options,
) -> Result<Prepared, Error> {
    select::refuse(&[
        ("--map-topic", !mapping.topics.is_empty()),
        ("--by-time", mapping.places == Places::ByTime),
        ("--by-record", matches!(mapping.places, Places::ByRecord(_))),
        ("--skip-non-empty", mapping.skip_non_empty),
    ])?;
    let target = &to.addresses[0];
    check_one(target)?;
    let system = System::for_address(target)?;

    let source_session = match from_profile {
        Some(profile) => {
            // `--bootstrap` and `--client-config` are meant for the target, so the source takes neither.
            Session { profile: Some(profile), bootstrap: None, client_config: None, ..session.clone() }
        }
        None => session.clone(),
    };
    let is_same_system = |from: &Pipeline| system.schemes.contains(&from.addresses[0].scheme.as_str());
    let Some(from) = Pipeline::resolve(&source_session, &[from.to_owned()])?.filter(is_same_system) else {
        return Err(Error::Usage(format!(
            "{target} takes offsets only from a reader of its own system; write the source as {}",
            system.address_form(&target.scheme)
        )));
    };
    let source = read_source(&from, options)?;

    // The flags have chosen the lanes of the source. The snapshot must have the whole target, so that an undo
    // deletes new lanes.
    let whole_target = Options { lanes: Vec::new(), topics: Vec::new(), ..options.clone() };
    let change = ReaderChange::plan_with(to, &whole_target, move |adapter, reader| {
        adapter.plan_copy(reader, &source)
    })?;
    Ok(Prepared::new(session, options, Kind::Copy, change))
}

/// Reads the source of a copy, and keeps only its chosen lanes.
fn read_source(from: &Pipeline, options: &Options) -> Result<Reader, Error> {
    let address = &from.addresses[0];
    check_one(address)?;
    let poll = Poller::new(from)?.poll(Effort::Routine)?;
    from.session.fail(poll.errors())?;
    let Some(mut source) = poll
        .readers()
        .map(|(_, reader)| poll.unmasked_reader(reader).clone())
        .find(|reader| !reader.lanes.is_empty())
    else {
        return Err(Error::Failed(format!("{address} has no offsets to copy")));
    };

    if source.activity != Activity::Idle {
        from.session.note(&format!("{address} is not stopped, so the copy may be outdated at once"));
    }
    let names: Vec<&str> = source.lanes.iter().map(|lane| lane.name.as_str()).collect();
    options.lanes().check_used(&names)?;
    source.lanes.retain(|lane| options.lanes().takes(&lane.name));
    Ok(source)
}
