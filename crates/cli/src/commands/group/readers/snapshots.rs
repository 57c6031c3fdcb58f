//! `group snapshot`, for readers with addresses.

use std::collections::{BTreeMap, BTreeSet};

use milepost_admin::counted;
use milepost_admin::snapshot::{Header, Snapshot, Store};
use milepost_positions::{Address, Cause, Effort, Position, Problem, Saved, Target, differences, keeper};

use crate::cluster_flags::ClusterFlags;
use crate::commands::group::{Filter, StoreFlags};
use crate::documents::VERSION;
use crate::documents::positions::past::{Difference, Differences, SavedLane, SavedReaders};
use crate::failure::{Failure, say};
use crate::output;
use crate::pipeline::{Looker, Pipeline};
use crate::report::{IfEmpty, ReportFlags};
use crate::table::{Cell, Column};

/// Above this number of readers with one parent, a comparison lists the parent.
const READ_SINGLY_MAX: usize = 8;

const LANES: &[Column<SavedLane>] = &[
    Column::new("READER", |row| row.address.as_str().into()),
    Column::new("LANE", |row| Cell::name(&row.lane)),
    Column::new("POSITION", |row| row.position.words.as_str().into()),
    Column::if_any("KEEPER", |row| row.keeper.is_some(), |row| Cell::or_dash(row.keeper.as_ref())),
    Column::wide("DONE", |row| row.done.join(" ").into()),
];

const DIFFERENCES: &[Column<Difference>] = &[
    Column::new("READER", |row| row.address.as_str().into()),
    Column::new("LANE", |row| Cell::name(&row.lane)),
    Column::new("OLD", |row| row.old.words.as_str().into()),
    Column::new("NEW", |row| row.new.words.as_str().into()),
    Column::new("MOVED", |row| row.moved.into()),
];

pub(super) fn load(store: &StoreFlags, name: &str) -> Result<Snapshot, Failure> {
    store.store()?.load(name).map_err(|error| Failure::Failed(error.to_string()))
}

/// Saves all selected readers or none, because an incomplete backup is noticed too late. It makes no keeper.
pub(in crate::commands::group) fn create(
    pipeline: &Pipeline,
    filter: &Filter,
    header: Header,
    store: &Store,
) -> Result<(), Failure> {
    let look = Looker::new(pipeline)?.look(Effort::Thorough)?;
    let readers = look.readers().map(|(_, reader)| reader);
    let readers: Vec<Saved> = readers
        .filter(|one| filter.takes_reader(one) && keeper::made(&one.address).is_none())
        .map(Saved::of)
        .collect();
    let mut lacking = look.errors();
    for saved in &readers {
        let unknown = saved
            .lanes
            .iter()
            .find_map(|lane| if let Position::Unknown(why) = &lane.position { Some(why) } else { None });
        lacking.extend(unknown.map(|why| Problem::other(why).about(&saved.address)));
    }
    if !lacking.is_empty() {
        say("nothing was saved, because the result would be incomplete");
    }
    Failure::of_problems(lacking)?;
    if readers.is_empty() {
        return Err(Failure::Failed("there is no reader to save".to_owned()));
    }
    let count = counted(readers.len(), "reader");
    let path = store
        .save(&Snapshot { header, readers, rows: Vec::new() })
        .map_err(|error| Failure::Failed(error.to_string()))?;
    output::print(&format!("saved {count} to {}\n", path.display()))
}

pub(in crate::commands::group) fn show(snapshot: &Snapshot, report: &ReportFlags) -> Result<(), Failure> {
    let document = SavedReaders::from(snapshot);
    report.show(&document, LANES, &document.lanes, IfEmpty::Say("the readers had no positions"))
}

/// Compares with another snapshot, or with the present positions of the saved readers.
pub(in crate::commands::group) fn diff(
    old: &Snapshot,
    new: Option<Snapshot>,
    flags: &ClusterFlags,
    report: &ReportFlags,
) -> Result<(), Failure> {
    let (new, problems) = match new {
        Some(new) if new.readers.is_empty() || old.readers.is_empty() => {
            return Err(Failure::Usage(
                "one snapshot is of addresses and one of groups; compare two of the same kind".to_owned(),
            ));
        }
        Some(new) => (new.readers, Vec::new()),
        None => present(&old.readers, flags)?,
    };
    let mut pairs: BTreeMap<String, (&Address, [&[milepost_positions::SavedLane]; 2])> = BTreeMap::new();
    for (side, saved) in old.readers.iter().map(|saved| (0, saved)).chain(new.iter().map(|saved| (1, saved)))
    {
        pairs.entry(saved.address.key()).or_insert((&saved.address, [&[], &[]])).1[side] = &saved.lanes;
    }
    let all =
        pairs.values().flat_map(|(address, [old, new])| Difference::all(address, &differences(old, new)));
    let document = Differences { version: VERSION, differences: all.collect() };
    let if_empty = if problems.is_empty() { IfEmpty::Say("no differences") } else { IfEmpty::Reported };
    report.show(&document, DIFFERENCES, &document.differences, if_empty)?;
    Failure::of_problems(problems)
}

/// The same readers and lanes now. One that cannot be read counts as unchanged, and has a problem.
fn present(old: &[Saved], flags: &ClusterFlags) -> Result<(Vec<Saved>, Vec<Problem>), Failure> {
    let mut siblings: BTreeMap<Address, Vec<Address>> = BTreeMap::new();
    for Saved { address, .. } in old {
        let parent = address.with_path(&address.path[..address.path.len().saturating_sub(1)]);
        siblings.entry(parent).or_default().push(address.clone());
    }
    let is_file =
        |address: &Address| milepost_systems::System::of(address).is_ok_and(|system| system.path.is_empty());
    let addresses = siblings.into_iter().flat_map(|(parent, all)| {
        if all.len() > READ_SINGLY_MAX && !is_file(&parent) { vec![parent] } else { all }
    });
    let mut look = Looker::new(&Pipeline::with(flags, addresses.collect())?)?.look(Effort::Routine)?;
    look.failed.retain(|(_, problem)| problem.cause != Cause::NotFound);
    let incomplete =
        look.listings.iter().filter(|listing| !listing.missing.is_empty()).map(|listing| &listing.address);
    let unread: Vec<&Address> = look.failed.iter().map(|(address, _)| address).chain(incomplete).collect();
    let found: BTreeMap<String, _> =
        look.readers().map(|(_, reader)| (reader.address.key(), reader)).collect();
    let now = |then: &Saved| match found.get(&then.address.key()) {
        Some(reader) => {
            let mut now = Saved::positions_of(reader);
            now.lanes.retain(|lane| !then.is_partial || then.lane(&lane.name).is_some());
            Some(now)
        }
        None => unread.iter().any(|address| then.address.is_within(address)).then(|| then.clone()),
    };
    Ok((old.iter().filter_map(now).collect(), look.errors()))
}

/// The saved readers that the names select, all without names, each with its target. A name is an address, or its last part.
pub(in crate::commands::group) fn chosen(
    snapshot: Snapshot,
    names: &[String],
) -> Result<Vec<(Address, Target)>, Failure> {
    let mut indexes = BTreeSet::new();
    for name in names {
        let address = crate::pipeline::is_address(name).then(|| crate::pipeline::parse(name)).transpose()?;
        let is_meant = |saved: &Saved| {
            address.as_ref().map_or(saved.address.name() == name, |address| saved.address.is_within(address))
        };
        let found: Vec<usize> =
            (0..snapshot.readers.len()).filter(|index| is_meant(&snapshot.readers[*index])).collect();
        if found.is_empty() {
            return Err(Failure::Failed(format!("the snapshot has no reader {name}")));
        }
        indexes.extend(found);
    }
    let chosen = snapshot
        .readers
        .into_iter()
        .enumerate()
        .filter(|(index, _)| names.is_empty() || indexes.contains(index));
    Ok(chosen.map(|(_, saved)| (saved.address.clone(), Target::Saved(saved))).collect())
}
