//! `group history` and `group undo`, for readers with addresses. The snapshots tell milepost's own moves, and the recorder the rest.

use std::collections::BTreeMap;

use milepost_admin::history::polled::Past;
use milepost_admin::snapshot::{Store, automatic_time};
use milepost_admin::time::write_time;
use milepost_doctor::{Finding, Fix, Severity, Subject};
use milepost_history::SKIP_LASTS_MS;
use milepost_model::Timestamp;
use milepost_positions::history::{Change, Note, What, id_of};
use milepost_positions::{Address, Saved, SavedLane, differences};
use milepost_systems::System;

use crate::clock;
use crate::cluster_flags::ClusterFlags;
use crate::documents::VERSION;
use crate::documents::positions::past::{Difference, Event, Events};
use crate::failure::{Failure, say};
use crate::palette::Tone;
use crate::pipeline::Pipeline;
use crate::recorded::RecordedFlags;
use crate::report::{IfEmpty, ReportFlags};
use crate::table::{Cell, Column};

/// How far back progress is shown by default.
const RECENT_MS: i64 = 7 * 86_400_000;
/// How many samples a history shows.
const PROGRESS_ROWS_MAX: usize = 12;
/// The commands whose snapshots mark a move. The last two take one back.
const VERBS: [&str; 3] = ["reset-", "restore-", "undo-"];

const COLUMNS: &[Column<Event>] = &[
    Column::new("TIME", |row| write_time(Timestamp(row.time_ms)).into()),
    Column::new("READER", |row| row.address.as_str().into()),
    Column::new("WHAT", |row| {
        Cell::toned(row.kind, if row.kind == "loss" { Tone::Bad } else { Tone::Plain })
    }),
    Column::new("ID", |row| Cell::or_dash(row.id.as_ref())),
    Column::new("DETAILS", |row| row.words().into()),
];

/// The snapshot with the targets of a move. It exists until the move has finished.
pub(super) fn targets_name(snapshot: &str) -> String {
    format!("{snapshot}.targets")
}

/// A move that milepost has made.
struct OwnMove {
    snapshot: String,
    /// The position cannot tell this: after a finished undo, a reader often reads up to its old position again.
    is_unfinished_undo: bool,
    time: Timestamp,
    before: Saved,
}

impl OwnMove {
    fn id(&self) -> String {
        id_of(&format!("{} {}", self.snapshot, self.before.address.key()))
    }

    /// Those of some readers, the oldest first.
    fn all(store: &Store, takes: &dyn Fn(&Address) -> bool) -> Result<Vec<Self>, Failure> {
        let mut moves = Vec::new();
        let names = store.names().map_err(|error| Failure::Failed(error.to_string()))?;
        for name in &names {
            let Some(time) = automatic_time(name).filter(|_| VERBS.iter().any(|verb| name.starts_with(verb)))
            else {
                continue;
            };
            let is_unfinished_undo = name.starts_with(VERBS[2]) && names.contains(&targets_name(name));
            match store.load(name) {
                Ok(snapshot) => {
                    let readers = snapshot
                        .readers
                        .into_iter()
                        .filter(|saved| !saved.is_unmoved && takes(&saved.address));
                    moves.extend(readers.map(|before| Self {
                        snapshot: name.clone(),
                        is_unfinished_undo,
                        time,
                        before,
                    }));
                }
                Err(error) => say(&format!("skipped a snapshot: {error}")),
            }
        }
        moves.sort_by_key(|one| one.time);
        Ok(moves)
    }
}

pub(super) fn open(
    address: &Address,
    recorded: &RecordedFlags,
    cluster: &ClusterFlags,
) -> Result<Option<Past>, Failure> {
    Ok(recorded.root(cluster)?.map(|root| Past::open(&root, address)).transpose()?.flatten())
}

/// Says which of the logs that were read are damaged.
pub(super) fn say_damage(address: &Address, past: &Past) {
    for damage in past.damage() {
        say(&format!("{address}: {}", milepost_admin::recorded::words::damage(*damage)));
    }
}

/// The recorded history of an address, its events, and milepost's own moves.
type Known = (Option<Past>, Vec<Note>, Vec<OwnMove>);

/// What a recorder has seen of an address.
pub(in crate::commands) struct Losses {
    /// Each with the rule that the recorder applied.
    pub(in crate::commands) found: Vec<(String, Finding)>,
    /// Whether damage may hide further ones.
    pub(in crate::commands) is_damaged: bool,
}

/// Where the events of an address are.
pub(in crate::commands) struct Sources<'a> {
    pub(in crate::commands) recorded: &'a RecordedFlags,
    pub(in crate::commands) cluster: &'a ClusterFlags,
    /// `None` without a home folder.
    pub(in crate::commands) store: Option<Store>,
}

impl Sources<'_> {
    fn events(&self, address: &Address, since: Option<Timestamp>) -> Result<Known, Failure> {
        self.events_with(address, since, &|moved| moved.is_within(address))
    }

    /// `takes` chooses the readers of milepost's own moves.
    fn events_with(
        &self,
        address: &Address,
        since: Option<Timestamp>,
        takes: &dyn Fn(&Address) -> bool,
    ) -> Result<Known, Failure> {
        let mut past = open(address, self.recorded, self.cluster)?;
        let mut notes = past.as_mut().map(|past| past.events(since)).transpose()?.unwrap_or_default();
        past.iter().for_each(|past| say_damage(address, past));
        let mut moves =
            self.store.as_ref().map(|store| OwnMove::all(store, takes)).transpose()?.unwrap_or_default();
        notes.retain(|note| since.is_none_or(|since| note.time_ms >= since.0));
        moves.retain(|one| since.is_none_or(|since| one.time >= since));
        Ok((past, notes, moves))
    }

    /// The events of `group history`, in no order.
    pub(in crate::commands) fn history(
        &self,
        address: &Address,
        since: Option<Timestamp>,
    ) -> Result<Vec<Event>, Failure> {
        let mut events = Vec::new();
        let (past, notes, moves) = self.events(address, since)?;
        match past {
            None if crate::pipeline::is_kafka(address) => say(&format!(
                "{address}: a Kafka cluster has a history of its own; name only this address to see it"
            )),
            None => say(&format!(
                "{address}: found no recorded history, so only milepost's own moves show; `milepost record` keeps one"
            )),
            Some(mut past) if System::of(address)?.names_one(address) => {
                events.extend(progress(&mut past, since.unwrap_or(clock::now().plus_ms(-RECENT_MS)))?);
            }
            Some(_) => {}
        }
        events.extend(notes.iter().map(Event::from));
        events.extend(moves.iter().map(|one| {
            let positions: Vec<String> =
                one.before.lanes.iter().map(|lane| format!("{} {}", lane.name, lane.position)).collect();
            let says = format!(
                "from {} (snapshot {})",
                milepost_admin::few(positions.iter().map(String::as_str)),
                one.snapshot
            );
            let (address, time_ms) = (one.before.address.to_string(), one.time.0);
            Event { id: Some(one.id()), time_ms, address, kind: "move", says: Some(says), lanes: Vec::new() }
        }));
        Ok(events)
    }

    /// The recorded positions of one reader.
    pub(in crate::commands) fn samples(
        &self,
        address: &Address,
        since: Timestamp,
    ) -> Result<Samples, Failure> {
        open(address, self.recorded, self.cluster)?
            .map_or(Ok(Vec::new()), |mut past| samples(&mut past, since))
    }

    /// The recent losses that the recorder has seen, unless somebody has moved the reader with milepost since.
    pub(in crate::commands) fn losses(&self, address: &Address) -> Result<Losses, Failure> {
        let (past, notes, moves) = self.events(address, Some(clock::now().plus_ms(-SKIP_LASTS_MS)))?;
        let finding = |note: Note| {
            let What::Loss(loss) = note.what else { return None };
            let is_handled = moves
                .iter()
                .any(|one| one.time.0 > note.time_ms && one.before.address.is_same(&note.address));
            let finding = Finding {
                rule: "skipped-records",
                severity: Severity::Critical,
                subject: Subject { group: Some(note.address.to_string()), topic: loss.lane, partition: None },
                says: format!(
                    "the recorder found {} at {}: {}",
                    loss.rule,
                    write_time(Timestamp(note.time_ms)),
                    loss.says
                ),
                why: "the reader has gone on since, and the system no longer shows the loss",
                fix: Fix::ByHand(
                    "check what the reader has missed, and get those records from their origin".to_owned(),
                ),
                read: None,
            };
            (!is_handled).then_some((loss.rule, finding))
        };
        let is_damaged = past.is_some_and(|past| !past.damage().is_empty());
        Ok(Losses { found: notes.into_iter().filter_map(finding).collect(), is_damaged })
    }

    /// The positions before an event; by default before the last one that is not an unfinished undo.
    /// It also returns the targets of the unfinished undos since that event, for [`Self::forget`].
    pub(in crate::commands::group) fn before(
        &self,
        address: &Address,
        id: Option<&str>,
        is_unasked: bool,
    ) -> Result<(Saved, Vec<String>), Failure> {
        let system = |address: &Address| System::of(address).ok().map(|system| system.name);
        let is_namesake = |moved: &Address| moved.path == address.path && system(moved) == system(address);
        let (_, notes, mut moves) = self.events_with(address, None, &is_namesake)?;
        // Another host may be a node of the same cluster, or a copy with the same source. Only the user can tell.
        if id.is_none() {
            if let Some(last) = moves.last().filter(|last| !last.before.address.is_same(address)) {
                say(&format!(
                    "milepost last moved a reader of this name as {}; if that is the same one, add --event {}",
                    last.before.address,
                    last.id()
                ));
            }
            moves.retain(|one| one.before.address.is_same(address));
        }
        let mut events: Vec<(i64, String, &str, Saved)> = Vec::new();
        for note in &notes {
            let What::Change { kind: Change::Rewind | Change::Removal, previous_ms, before, .. } = &note.what
            else {
                continue;
            };
            // The snapshot of such a move is exact, and knows the keeper.
            let is_own = moves.iter().any(|one| (*previous_ms..=note.time_ms).contains(&one.time.0));
            if !is_own || id.is_some() {
                events.push((note.time_ms, note.id(), note.kind(), Saved::of_lanes(address, before.clone())));
            }
        }
        let unfinished: Vec<(Timestamp, String)> = moves
            .iter()
            .filter(|one| one.is_unfinished_undo && one.before.address.is_same(address))
            .map(|one| (one.time, targets_name(&one.snapshot)))
            .collect();
        for one in moves.into_iter().filter(|one| id.is_some() || !one.is_unfinished_undo) {
            let kind = if one.snapshot.starts_with(VERBS[0]) { "move" } else { "restore" };
            events.push((one.time.0, one.id(), kind, Saved { address: address.clone(), ..one.before }));
        }
        let chosen =
            events.into_iter().filter(|event| id.is_none_or(|id| id == event.1)).max_by_key(|event| event.0);
        let Some((time_ms, found, kind, before)) = chosen else {
            let which =
                id.map_or_else(|| "no move, rewind or removal".to_owned(), |id| format!("no event {id}"));
            return Err(Failure::Failed(format!(
                "{address}: there is {which} to undo; `milepost group history` shows the events"
            )));
        };
        if kind == "restore" && id.is_none() && is_unasked {
            return Err(Failure::Failed(format!(
                "{address}: nothing was changed, because the last move was an undo or a restore itself; to take that back, add --event {found}"
            )));
        }
        say(&format!("taking back the {kind} of {}", write_time(Timestamp(time_ms))));
        let since = unfinished.into_iter().filter(|(time, _)| time.0 > time_ms);
        Ok((before, since.map(|(_, name)| name).collect()))
    }

    /// Deletes the targets of the undos that a later one has finished.
    pub(in crate::commands::group) fn forget(&self, targets: &[String]) -> Result<(), Failure> {
        let Some(store) = &self.store else { return Ok(()) };
        targets
            .iter()
            .try_for_each(|name| store.delete(name))
            .map_err(|error| Failure::Failed(error.to_string()))
    }
}

pub(in crate::commands::group) fn run(
    pipeline: &Pipeline,
    sources: &Sources<'_>,
    (since, limit): (Option<Timestamp>, usize),
    report: &ReportFlags,
) -> Result<(), Failure> {
    report.check_columns(COLUMNS)?;
    let mut events = Vec::new();
    for address in &pipeline.addresses {
        events.extend(sources.history(address, since)?);
    }
    events.sort_by_key(|event| event.time_ms);
    events.drain(..events.len().saturating_sub(limit));
    let document = Events { version: VERSION, events };
    report.show(&document, COLUMNS, &document.events, IfEmpty::Say("no events"))
}

/// Times with the positions of a reader, the oldest first.
type Samples = Vec<(i64, (Address, Vec<SavedLane>))>;

fn samples(past: &mut Past, since: Timestamp) -> Result<Samples, Failure> {
    let mut samples: BTreeMap<i64, (Address, Vec<SavedLane>)> = BTreeMap::new();
    past.samples(since, |note| {
        if let (What::Sample(lanes), true) = (note.what, note.time_ms >= since.0) {
            samples.insert(note.time_ms, (note.address, lanes));
        }
    })?;
    Ok(samples.into_iter().filter(|(_, (_, lanes))| !lanes.is_empty()).collect())
}

/// Some of the samples in which the reader had moved, evenly spread, and the last one.
fn progress(past: &mut Past, since: Timestamp) -> Result<Vec<Event>, Failure> {
    let mut samples = samples(past, since)?;
    samples.dedup_by(|later, earlier| later.1.1 == earlier.1.1);
    let shown: Vec<_> =
        samples.iter().rev().step_by(samples.len().div_ceil(PROGRESS_ROWS_MAX).max(1)).collect();
    let mut before: &[SavedLane] = &[];
    let event =
        |(time_ms, (address, lanes)): &'_ (i64, (Address, Vec<SavedLane>)), before: &[SavedLane]| Event {
            id: None,
            time_ms: *time_ms,
            address: address.to_string(),
            kind: "progress",
            says: None,
            lanes: Difference::all(address, &differences(before, lanes)),
        };
    Ok(shown
        .into_iter()
        .rev()
        .map(|sample| event(sample, std::mem::replace(&mut before, &sample.1.1)))
        .collect())
}
