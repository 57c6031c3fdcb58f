//! The targets of `group reset`, for readers with addresses.

use milepost_admin::time::write_time;
use milepost_admin::{Target as Typed, TargetError};
use milepost_model::Timestamp;
use milepost_positions::history::What;
use milepost_positions::{Address, Saved, Target};

use super::change::check_one;
use super::{history, snapshots};
use crate::clock;
use crate::cluster_flags::ClusterFlags;
use crate::commands::group::change::ChangeFlags;
use crate::commands::group::reset::invalid;
use crate::failure::{Failure, say};

/// The largest file with positions.
const FILE_BYTES_MAX: u64 = 64 << 20;

/// The target for one reader. What is no general target is a place, which its adapter parses.
pub(in crate::commands::group) fn of(
    text: &str,
    address: &Address,
    flags: &ChangeFlags,
    cluster: &ClusterFlags,
) -> Result<Target, Failure> {
    check_one(address)?;
    let is_number = text.bytes().all(|byte| byte.is_ascii_digit());
    let typed = match Typed::parse(text, clock::now()) {
        Err(error @ (TargetError::Time(_) | TargetError::Unmarked(_))) if !is_number => {
            return Err(invalid(&error));
        }
        Ok(Typed::At(_)) | Err(_) => return Ok(Target::Place(text.to_owned())),
        Ok(typed) => typed,
    };
    Ok(match typed {
        Typed::Earliest => Target::Earliest,
        Typed::Latest => Target::Latest,
        Typed::At(offset) => Target::Place(offset.to_string()),
        Typed::Shift(count) => Target::Shift(count),
        Typed::Since(time) => Target::Since(time),
        Typed::File(path) => {
            let unread = |why: String| Failure::Usage(format!("{}: {why}", path.display()));
            let bytes = milepost_config::input::read(&path, FILE_BYTES_MAX)
                .map_err(|error| unread(error.to_string()))?;
            Target::File(milepost_admin::formats::text::decode(&bytes).map_err(unread)?)
        }
        Typed::Snapshot(name) => {
            let saved = snapshots::load(flags.store(), &name)?
                .readers
                .into_iter()
                .find(|saved| saved.address.is_same(address));
            let saved = saved
                .ok_or_else(|| Failure::Failed(format!("the snapshot {name} has no reader {address}")))?;
            Target::Saved(Saved { address: address.clone(), ..saved })
        }
        Typed::Position(past) if past.group.is_none() => {
            Target::Saved(at(past.time, address, flags, cluster)?)
        }
        Typed::Position(_) | Typed::Group(_) => {
            return Err(Failure::Usage(format!(
                "invalid target {text:?}: a reader with an address cannot take the position of another one"
            )));
        }
    })
}

fn at(
    time: Timestamp,
    address: &Address,
    flags: &ChangeFlags,
    cluster: &ClusterFlags,
) -> Result<Saved, Failure> {
    let mut past = history::open(address, &flags.recorded, cluster)?;
    let sample = past.as_mut().map(|past| past.sample_at(time)).transpose()?.flatten();
    past.iter().for_each(|past| history::say_damage(address, past));
    let when = write_time(time);
    match sample.map(|note| (note.time_ms, note.what)) {
        Some((time_ms, What::Sample(lanes))) if !lanes.is_empty() => {
            say(&format!(
                "using the positions that the recorder saw at {}; it polls, so it may have missed a move back until {when}",
                write_time(Timestamp(time_ms))
            ));
            Ok(Saved::of_lanes(address, lanes))
        }
        _ => Err(Failure::Failed(format!(
            "{address}: the history has no position at {when}; use a later time, or keep a history with `milepost record`"
        ))),
    }
}
