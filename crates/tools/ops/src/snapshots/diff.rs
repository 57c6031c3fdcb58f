//! Compares two snapshots, or a snapshot with the present.

use std::collections::BTreeMap;

use milepost_kafka_admin::snapshot::{self, Header, Snapshot};
use milepost_positions::{Address, Cause, Effort, Problem, Saved, SavedLane, differences};

use super::forms::{as_groups, groups_in};
use crate::documents::VERSION;
use crate::documents::positions::past::{Difference, Differences};
use crate::documents::snapshots::SnapshotDiff;
use crate::pipeline::{Pipeline, Poller};
use crate::{Error, Session};

/// Above this number of readers with one parent, a comparison lists the parent.
const READ_SINGLY_MAX: usize = 8;

/// The positions that differ.
pub enum Diff {
    /// One of the snapshots has groups with names.
    Groups(SnapshotDiff),
    /// Both sides have addresses. The problems say which readers could not be read.
    Readers(Differences, Vec<Problem>),
}

/// Compares a snapshot with a newer one, or with the present positions.
pub fn diff(session: &Session, old: &str, new: Option<&str>) -> Result<Diff, Error> {
    let store = session.store()?;
    let old = store.load(old)?;
    match new {
        Some(name) => diff_snapshots(session, &old, &store.load(name)?),
        None => diff_with_present(session, &old),
    }
}

fn diff_snapshots(session: &Session, old: &Snapshot, new: &Snapshot) -> Result<Diff, Error> {
    if !old.readers.is_empty() && !new.readers.is_empty() {
        return Ok(Diff::Readers(diff_readers(&old.readers, &new.readers), Vec::new()));
    }
    let old_groups = as_groups_beside(old, new)?;
    let new_groups = as_groups_beside(new, old)?;
    Ok(diff_groups(session, &old_groups, &new_groups))
}

fn diff_with_present(session: &Session, old: &Snapshot) -> Result<Diff, Error> {
    if !old.readers.is_empty() {
        let (present, problems) = read_present(session, &old.readers)?;
        return Ok(Diff::Readers(diff_readers(&old.readers, &present), problems));
    }

    let mut cluster = session.connect()?;
    let old = as_groups(&mut cluster, old)?;
    let names: Vec<&str> = old.groups().into_keys().collect();
    let present = snapshot::capture(&mut cluster, Header::default(), &names)?;
    session.fail(present.lacking)?;
    Ok(diff_groups(session, &old, &present.snapshot))
}

fn diff_groups(session: &Session, old: &Snapshot, new: &Snapshot) -> Diff {
    let old_cluster = old.header.cluster_id.as_deref().unwrap_or("-");
    let new_cluster = new.header.cluster_id.as_deref().unwrap_or("-");
    if old_cluster != new_cluster {
        session.note(&format!(
            "the snapshots are from different clusters ({old_cluster} and {new_cluster}), so the same offsets mean different records"
        ));
    }
    Diff::Groups(SnapshotDiff::new(&snapshot::diff(old, new)))
}

/// Returns a snapshot in the form of groups. If it has addresses, it keeps those in the cluster of the
/// `other` snapshot.
fn as_groups_beside(snapshot: &Snapshot, other: &Snapshot) -> Result<Snapshot, Error> {
    if snapshot.readers.is_empty() {
        return Ok(snapshot.clone());
    }
    let topic_ids = other.rows.iter().filter_map(|row| row.place.as_ref()?.topic_id.clone()).collect();
    groups_in(snapshot, other.header.cluster_id.clone(), &topic_ids, &[])
        .map_err(|error| Error::Usage(error.to_string()))
}

/// The lanes of one reader on both sides of a comparison. A side that lacks the reader has none.
struct ReaderSides<'a> {
    address: &'a Address,
    old: &'a [SavedLane],
    new: &'a [SavedLane],
}

fn diff_readers<'a>(old: &'a [Saved], new: &'a [Saved]) -> Differences {
    let without_lanes = |saved: &'a Saved| ReaderSides { address: &saved.address, old: &[], new: &[] };
    let mut readers = BTreeMap::new();
    for saved in old {
        readers.entry(saved.address.key()).or_insert(without_lanes(saved)).old = &saved.lanes;
    }
    for saved in new {
        readers.entry(saved.address.key()).or_insert(without_lanes(saved)).new = &saved.lanes;
    }

    let all =
        readers.values().flat_map(|sides| Difference::all(sides.address, &differences(sides.old, sides.new)));
    Differences { version: VERSION, differences: all.collect() }
}

/// Reads the present positions of saved readers. A reader that no longer exists is left out. One that cannot
/// be read keeps its saved positions, so that it shows no difference, and has a problem instead.
fn read_present(session: &Session, old: &[Saved]) -> Result<(Vec<Saved>, Vec<Problem>), Error> {
    let pipeline = Pipeline::with(session, addresses_to_poll(old))?;
    let mut poll = Poller::new(&pipeline)?.poll(Effort::Routine)?;
    poll.failed.retain(|(_, problem)| problem.cause != Cause::NotFound);

    let incomplete =
        poll.listings.iter().filter(|listing| !listing.missing.is_empty()).map(|listing| &listing.address);
    let unreadable: Vec<&Address> =
        poll.failed.iter().map(|(address, _)| address).chain(incomplete).collect();
    let found: BTreeMap<String, _> =
        poll.readers().map(|(_, reader)| (reader.address.key(), reader)).collect();

    let mut present = Vec::new();
    for saved in old {
        if let Some(reader) = found.get(&saved.address.key()) {
            let mut now = Saved::positions_of(poll.unmasked_reader(reader));
            if saved.is_partial {
                now.lanes.retain(|lane| saved.lane(&lane.name).is_some());
            }
            present.push(now);
        } else if unreadable.iter().any(|address| saved.address.is_within(address)) {
            present.push(saved.clone());
        }
    }
    Ok((present, poll.errors()))
}

/// Returns the addresses of the saved readers. Where many have one parent, the parent replaces them, so that
/// one listing reads them all.
fn addresses_to_poll(readers: &[Saved]) -> Vec<Address> {
    let mut by_parent: BTreeMap<Address, Vec<Address>> = BTreeMap::new();
    for Saved { address, .. } in readers {
        let parent = address.with_path(&address.path[..address.path.len().saturating_sub(1)]);
        by_parent.entry(parent).or_default().push(address.clone());
    }

    let mut addresses = Vec::new();
    for (parent, children) in by_parent {
        // Where the path of an address is that of a file, its parent is only a folder, and lists no readers.
        let is_file =
            milepost_systems::System::for_address(&parent).is_ok_and(|system| system.path.is_empty());
        if children.len() > READ_SINGLY_MAX && !is_file {
            addresses.push(parent);
        } else {
            addresses.extend(children);
        }
    }
    addresses
}
