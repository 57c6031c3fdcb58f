//! The targets of `group reset`, for readers with addresses.

use std::collections::BTreeMap;

use milepost_kafka_admin::time::write_time;
use milepost_kafka_admin::{Target as Typed, TargetError};
use milepost_model::Timestamp;
use milepost_positions::history::What;
use milepost_positions::{Address, Problem, Saved, Target};

use crate::addresses::check_one;
use crate::pipeline::Pipeline;
use crate::recorded::readers as history;
use crate::{Error, Session};

/// The largest file with positions.
const FILE_BYTES_MAX: u64 = 64 << 20;

/// Parses a target, and returns it for each of these readers, or why a reader has none.
///
/// A text that is no general target is a place in the notation of the reader's system, which its adapter
/// parses.
pub(crate) fn resolve(
    pipeline: &Pipeline,
    text: &str,
    addresses: &[Address],
) -> Result<Vec<Result<Target, Problem>>, Error> {
    for address in addresses {
        check_one(address)?;
    }

    let is_number = text.bytes().all(|byte| byte.is_ascii_digit());
    let target = match Typed::parse(text, pipeline.session.clock.now()) {
        // The text was meant as a time, and is wrong. A number may look like a time, but can also be a place.
        Err(error @ (TargetError::Time(_) | TargetError::Unmarked(_))) if !is_number => {
            return Err(error.into());
        }
        Ok(Typed::At(_)) | Err(_) => Target::Place(text.to_owned()),
        Ok(Typed::Earliest) => Target::Earliest,
        Ok(Typed::Latest) => Target::Latest,
        Ok(Typed::Shift(count)) => Target::Shift(count),
        Ok(Typed::Since(time)) => Target::Since(time),
        Ok(Typed::File(path)) => {
            let text = milepost_properties::input::read_text(&path, FILE_BYTES_MAX)
                .map_err(|error| Error::Usage(format!("{}: {error}", path.display())))?;
            Target::File(text)
        }
        Ok(Typed::Snapshot(name)) => return in_snapshot(&pipeline.session, &name, addresses),
        Ok(Typed::Position(past)) if past.group.is_none() => {
            return addresses
                .iter()
                .map(|address| in_history(&pipeline.session, past.time, address))
                .collect();
        }
        Ok(Typed::Position(_) | Typed::Group(_)) => {
            return Err(Error::Usage(format!(
                "invalid target {text:?}: a reader with an address cannot take the position of another one"
            )));
        }
    };
    Ok(vec![Ok(target); addresses.len()])
}

/// Returns the positions that the snapshot `name` has for each of these readers.
fn in_snapshot(
    session: &Session,
    name: &str,
    addresses: &[Address],
) -> Result<Vec<Result<Target, Problem>>, Error> {
    let snapshot = session.store()?.load(name)?;
    let time = Some(snapshot.header.created);
    let mut readers: BTreeMap<String, Saved> =
        snapshot.readers.into_iter().map(|saved| (saved.address.key(), saved)).collect();
    let target = |address: &Address| match readers.remove(&address.key()) {
        Some(saved) => Ok(Target::Saved(Saved { address: address.clone(), time, ..saved })),
        None => Err(Problem::not_found(format!("the snapshot {name} has no reader {address}"))),
    };
    Ok(addresses.iter().map(target).collect())
}

/// Returns the positions that a reader had at a time, as the recorder last saw them before.
fn in_history(
    session: &Session,
    time: Timestamp,
    address: &Address,
) -> Result<Result<Target, Problem>, Error> {
    let mut past = history::open(session, address)?;
    let mut sample = None;
    if let Some(past) = &mut past {
        sample = past.sample_at(time)?;
        history::note_damage(session, address, past);
    }

    let when = write_time(time);
    match sample.map(|note| (note.time_ms, note.what)) {
        Some((time_ms, What::Sample(lanes))) if !lanes.is_empty() => {
            session.note(&format!(
                "using the positions that the recorder saw at {}; it polls, so it may have missed a move back until {when}",
                write_time(Timestamp(time_ms))
            ));
            Ok(Ok(Target::Saved(Saved {
                time: Some(Timestamp(time_ms)),
                ..Saved::from_lanes(address, lanes)
            })))
        }
        _ => Ok(Err(Problem::not_found(format!(
            "{address}: the history has no position at {when}; use a later time, or keep a history with `milepost record`"
        )))),
    }
}
