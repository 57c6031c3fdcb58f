//! What happened to readers with addresses. The log of operations has milepost's own moves, and the recorder the rest.

use milepost_doctor::Severity;
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::Arc;

use milepost_doctor::{Finding, RuleInfo, Subject};
use milepost_history::SKIP_LASTS_MS;
use milepost_kafka_admin::few;
use milepost_kafka_admin::history::polled::Past;
use milepost_kafka_admin::snapshot::StoreError;
use milepost_kafka_admin::time::write_time;
use milepost_model::Timestamp;
use milepost_positions::history::{Change, Note, What, id_of};
use milepost_positions::rules::shared::{READER_REPLACED, RECORDED_LOSS};
use milepost_positions::{Address, Effect, Position, Saved, SavedLane, Step, differences};
use milepost_systems::System;

use crate::addresses::is_kafka;
use crate::documents::VERSION;
use crate::documents::positions::past::{Difference, Event, Events};
use crate::log::{Kind, Log, Operation, State};
use crate::{Error, Session, clock};

/// How far back progress is shown by default.
const RECENT_MS: i64 = 7 * 86_400_000;
/// How many samples a history shows.
const PROGRESS_ROWS_MAX: usize = 12;
/// A move is logged before it is written, so a poll may still see the old reader this much later.
const MOVE_MS: i64 = 2000;

/// A move that milepost has made.
struct OwnMove {
    operation: Arc<Operation>,
    address: Address,
    state: State,
    /// `None` without a snapshot.
    before: Option<Saved>,
}

impl OwnMove {
    fn id(&self) -> String {
        id_of(&format!("{} {}", self.operation.id, self.address.key()))
    }

    /// The position cannot tell this: after a finished undo, a reader often reads up to its old position again.
    fn is_unfinished_undo(&self) -> bool {
        self.operation.kind == Kind::Undo && self.state != State::Done
    }

    /// Those of some readers, the oldest first.
    fn all(
        session: &Session,
        since: Option<Timestamp>,
        takes: impl Fn(&Address) -> bool,
    ) -> Result<Vec<Self>, Error> {
        let (log, mut moves) = (Log::read(session, since)?, Vec::new());
        log.note_unreadable(session);
        for operation in log.operations.into_iter().filter(|one| one.kind != Kind::Delete).map(Arc::new) {
            let moved = operation.subjects.iter().filter(|one| one.state != State::Unchanged);
            let moved: Vec<(Address, State)> = moved
                .filter_map(|one| {
                    Some((Address::parse(one.address.as_ref()?).ok().filter(&takes)?, one.state))
                })
                .collect();
            let mut saved = BTreeMap::new();
            if let Some(name) = operation.snapshot.as_ref().filter(|_| !moved.is_empty()) {
                match session.store()?.load(name) {
                    Ok(snapshot) => {
                        saved.extend(snapshot.readers.into_iter().map(|one| (one.address.key(), one)));
                    }
                    Err(StoreError::Missing(_)) => {}
                    Err(error) => session.note(&format!("skipped a snapshot: {error}")),
                }
            }
            for (address, state) in moved {
                moves.push(Self {
                    operation: Arc::clone(&operation),
                    before: saved.remove(&address.key()),
                    address,
                    state,
                });
            }
        }
        Ok(moves)
    }

    /// Whether it leaves a change taken back: it is an undo or a restore, and not the undo of such a one.
    fn is_taking_back(&self, earlier: &[Self]) -> bool {
        // The restore of a named snapshot may take back anything, or nothing.
        if self.operation.kind == Kind::Restore {
            return true;
        }
        let (mut undone, mut count) = (Some(&self.operation.id), 0);
        for one in earlier.iter().rev().filter(|one| one.operation.is_undo()) {
            if undone == Some(&one.operation.id) {
                (undone, count) = (one.operation.undoes.as_ref(), count + 1);
            }
        }
        count % 2 == 1
    }

    /// The positions to which it has skipped, by lane. An undo only returns to where the reader was.
    fn skips(&self) -> BTreeMap<String, Position> {
        let address = Some(self.address.to_string());
        let own =
            self.operation.subjects.iter().filter(|one| one.address == address && !self.operation.is_undo());
        own.flat_map(|one| &one.lanes)
            .filter_map(|one| Some((one.lane.clone(), one.skips_to.clone()?)))
            .collect()
    }

    fn event(&self) -> Event {
        let from = self.before.as_ref().map_or_else(
            || "without a snapshot".to_owned(),
            |before| {
                let positions: Vec<String> =
                    before.lanes.iter().map(|lane| format!("{} {}", lane.name, lane.position)).collect();
                format!("from {} (snapshot {})", few(positions.iter().map(String::as_str)), self.operation.id)
            },
        );
        Event {
            id: self.before.as_ref().map(|_| self.id()),
            time_ms: self.operation.time_ms,
            address: self.address.to_string(),
            kind: "move",
            message: Some(from + &self.operation.explanation()),
            lanes: Vec::new(),
        }
    }
}

pub(crate) fn open(session: &Session, address: &Address) -> Result<Option<Past>, Error> {
    Ok(session.history_root()?.map(|root| Past::open(&root, address)).transpose()?.flatten())
}

/// Says which of the logs that were read are damaged.
pub(crate) fn note_damage(session: &Session, address: &Address, past: &Past) {
    for damage in past.damage() {
        session.note(&format!("{address}: {}", milepost_kafka_admin::recorded::words::damage(*damage)));
    }
}

/// The recorded history of an address, and its events.
fn recorded(
    session: &Session,
    address: &Address,
    since: Option<Timestamp>,
) -> Result<(Option<Past>, Vec<Note>), Error> {
    let mut past = open(session, address)?;
    let mut notes = past.as_mut().map(|past| past.events(since)).transpose()?.unwrap_or_default();
    past.iter().for_each(|past| note_damage(session, address, past));
    notes.retain(|note| since.is_none_or(|since| note.time_ms >= since.0));
    Ok((past, notes))
}

/// The newest events and progress of these addresses, up to a limit.
pub fn history(
    session: &Session,
    addresses: &[Address],
    since: Option<Timestamp>,
    limit: usize,
) -> Result<Events, Error> {
    let mut events = Vec::new();
    for address in addresses {
        events.extend(events_of(session, address, since)?);
    }
    events.sort_by_key(|event| event.time_ms);
    events.drain(..events.len().saturating_sub(limit));
    Ok(Events { version: VERSION, events })
}

/// What a recorder has seen of an address.
pub(crate) struct Losses {
    /// Each with the rule that the recorder applied.
    pub(crate) found: Vec<(String, Finding)>,
    /// Whether damage may hide further ones.
    pub(crate) is_damaged: bool,
}

/// The events of `group history`, in no order.
fn events_of(session: &Session, address: &Address, since: Option<Timestamp>) -> Result<Vec<Event>, Error> {
    let mut events = Vec::new();
    let (past, notes) = recorded(session, address, since)?;
    match past {
            None if is_kafka(address) => session.note(&format!(
                "{address}: a Kafka cluster has a history of its own; name only this address to see it"
            )),
            None => session.note(&format!(
                "{address}: found no recorded history, so only milepost's own moves show; `milepost record` keeps one"
            )),
            Some(mut past) if System::of(address)?.names_one(address) => {
                events.extend(progress(&mut past, since.unwrap_or(clock::now().plus_ms(-RECENT_MS)))?);
            }
            Some(_) => {}
        }
    events.extend(notes.iter().map(Event::from));
    events.extend(OwnMove::all(session, since, |moved| moved.is_within(address))?.iter().map(OwnMove::event));
    Ok(events)
}

/// The recent losses that the recorder has seen, unless somebody has moved the reader with milepost since.
pub(crate) fn losses(session: &Session, address: &Address) -> Result<Losses, Error> {
    let since = Some(clock::now().plus_ms(-SKIP_LASTS_MS));
    let (past, notes) = recorded(session, address, since)?;
    let moves = OwnMove::all(session, since, |moved| moved.is_within(address))?;
    let times: BTreeMap<String, i64> = notes.iter().map(|note| (note.id(), note.time_ms)).collect();
    let is_handled = |note: &Note| {
        // The undo of a later event does not reach back to this one.
        let reaches = |one: &&OwnMove| {
            one.operation.undoes.as_ref().and_then(|id| times.get(id)).is_none_or(|ms| *ms <= note.time_ms)
        };
        moves
            .iter()
            .filter(reaches)
            .any(|one| one.operation.time_ms > earliest_cause_ms(note) && one.address.is_same(&note.address))
    };
    let key = |note: &Note| (note.address.key(), note.time_ms);
    let mut replaced: BTreeMap<_, _> = notes
        .iter()
        .filter(|note| !is_handled(note))
        .filter_map(|note| Some((key(note), replacement(note)?)))
        .collect();
    let mut found = Vec::new();
    for note in notes.iter().filter(|note| !is_handled(note)) {
        let What::Loss(loss) = &note.what else { continue };
        // The loss of a replacement takes the place of its notice, and ends with it.
        if loss.rule != READER_REPLACED.id || replaced.remove(&key(note)).is_some() {
            let time = write_time(Timestamp(note.time_ms));
            let message = format!("the recorder found {} at {time}: {}", loss.rule, loss.message);
            let severity =
                if loss.rule == READER_REPLACED.id { Severity::Warning } else { RECORDED_LOSS.severity };
            found.push((
                loss.rule.clone(),
                finding(&RuleInfo { severity, ..RECORDED_LOSS }, note, loss.lane.clone(), message),
            ));
        }
    }
    let newest: BTreeMap<_, _> = replaced.into_iter().map(|((reader, _), notice)| (reader, notice)).collect();
    found.extend(newest.into_values().map(|notice| (notice.rule.to_owned(), notice)));
    Ok(Losses { found, is_damaged: past.is_some_and(|past| !past.damage().is_empty()) })
}

/// From when on a move of ours may have caused an event.
fn earliest_cause_ms(note: &Note) -> i64 {
    match note.what {
        What::Change { previous_ms, .. } if note.is_recreation() => previous_ms - MOVE_MS,
        What::Change { previous_ms, .. } => previous_ms,
        _ => note.time_ms,
    }
}

/// The notice about a new reader that is further on than the old one, or about new data.
fn replacement(note: &Note) -> Option<Finding> {
    let What::Change { differences, .. } = &note.what else { return None };
    let one = differences
        .iter()
        .find(|one| one.is_other_source || one.new.compare(&one.old) == Some(Ordering::Greater))?;
    let what = if one.is_other_source { "its data was replaced" } else { "it was deleted and created again" };
    let time = write_time(Timestamp(note.time_ms));
    let message = format!(
        "the recorder found at {time} that {what}: the position in {} was {}, and then {}",
        one.lane, one.old, one.new
    );
    Some(finding(&READER_REPLACED, note, Some(one.lane.clone()), message))
}

fn finding(info: &RuleInfo, note: &Note, lane: Option<String>, message: String) -> Finding {
    let subject = Subject { group: Some(note.address.to_string()), topic: lane, partition: None };
    let mut finding = info.finding(subject, message);
    finding.extent.since = Some(Timestamp(note.time_ms));
    finding
}

/// An event that an undo can take back.
pub(crate) struct Undoable {
    pub(crate) id: String,
    time_ms: i64,
    kind: &'static str,
    pub(crate) before: Saved,
    /// Our own operation that it is.
    pub(crate) operation: Option<Operation>,
    /// Whether its undo repeats a change that it has taken back.
    is_taking_back: bool,
    /// Whether we have moved the reader since.
    pub(crate) is_superseded: bool,
    /// Where our last move before it had skipped to.
    skipped_before: BTreeMap<String, Position>,
}

impl Undoable {
    /// Whether this step of its undo may skip records that were brought back.
    pub(crate) fn is_skipped_again(&self, step: &Step) -> bool {
        let is_in_skip = self
            .skipped_before
            .get(&step.lane)
            .and_then(|end| step.from.compare(end))
            .is_some_and(Ordering::is_lt);
        match step.effect {
            Effect::Skips(_) => self.is_taking_back || is_in_skip,
            Effect::Changes => self.is_taking_back,
            Effect::Nothing | Effect::Replays(_) => false,
        }
    }
}

/// The event with this id; by default the last one that is not an unfinished undo. Also returns the unfinished undos since.
pub(crate) fn to_undo(
    session: &Session,
    address: &Address,
    id: Option<&str>,
) -> Result<(Undoable, Vec<Operation>), Error> {
    let (notes, moves) = (recorded(session, address, None)?.1, own_moves(session, address, id.is_some())?);
    let skipped_before = |time_ms| {
        moves.iter().rfind(|one| one.operation.time_ms < time_ms).map(OwnMove::skips).unwrap_or_default()
    };
    let mut events = Vec::new();
    for note in &notes {
        let What::Change { kind: Change::Rewind | Change::Removal, before, .. } = &note.what else {
            continue;
        };
        // The snapshot of such a move is exact, and knows the keeper.
        let is_own = moves.iter().any(|one| {
            one.before.is_some() && (earliest_cause_ms(note)..=note.time_ms).contains(&one.operation.time_ms)
        });
        if !is_own || id.is_some() {
            let before = Saved::of_lanes(address, before.clone());
            events.push(Undoable {
                id: note.id(),
                time_ms: note.time_ms,
                kind: note.kind(),
                before,
                operation: None,
                is_taking_back: false,
                is_superseded: false,
                skipped_before: skipped_before(note.time_ms),
            });
        }
    }
    let is_candidate = |one: &&OwnMove| id.map_or(!one.is_unfinished_undo(), |id| id == one.id());
    events.extend(moves.iter().rev().filter(is_candidate).find_map(|one| {
        Some(Undoable {
            id: one.id(),
            time_ms: one.operation.time_ms,
            kind: if one.operation.kind == Kind::Reset { "move" } else { one.operation.kind.name() },
            before: Saved { address: address.clone(), ..one.before.clone()? },
            operation: Some(Operation::clone(&one.operation)),
            is_taking_back: one.is_taking_back(&moves),
            is_superseded: false,
            skipped_before: skipped_before(one.operation.time_ms),
        })
    }));
    let chosen = events
        .into_iter()
        .filter(|event| id.is_none_or(|id| id == event.id))
        .max_by_key(|event| event.time_ms);
    let Some(event) = chosen else {
        let which = id.map_or_else(|| "no move, rewind or removal".to_owned(), |id| format!("no event {id}"));
        return Err(Error::Failed(format!(
            "{address}: there is {which} to undo; `milepost group history` shows the events"
        )));
    };
    let later =
        || moves.iter().filter(|one| one.operation.time_ms > event.time_ms && one.address.is_same(address));
    if let Some(one) = later().rfind(|one| one.before.is_none()).filter(|_| id.is_none()) {
        let time = write_time(Timestamp(one.operation.time_ms));
        session.note(&format!(
            "the move of {time} has no snapshot, so this undo goes back to before an earlier event"
        ));
    }
    session.note(&format!("taking back the {} of {}", event.kind, write_time(Timestamp(event.time_ms))));
    let unfinished =
        later().filter(|one| one.is_unfinished_undo()).map(|one| Operation::clone(&one.operation)).collect();
    let is_superseded = later().any(|one| !one.is_unfinished_undo());
    Ok((Undoable { is_superseded, ..event }, unfinished))
}

/// Our moves of a reader. Another host may be a node of the same cluster, or a copy with the same source. Only the user can tell, by
/// naming the event.
fn own_moves(session: &Session, address: &Address, is_event_named: bool) -> Result<Vec<OwnMove>, Error> {
    let system = |address: &Address| System::of(address).ok().map(|system| system.name);
    let mut moves =
        OwnMove::all(session, None, |moved| moved.path == address.path && system(moved) == system(address))?;
    if !is_event_named {
        if let Some(last) =
            moves.last().filter(|last| !last.address.is_same(address) && last.before.is_some())
        {
            session.note(&format!(
                "milepost last moved a reader of this name as {}; if that is the same one, add --event {}",
                last.address,
                last.id()
            ));
        }
        moves.retain(|one| one.address.is_same(address));
    }
    Ok(moves)
}

/// The recorded positions of one reader.
pub fn positions(session: &Session, address: &Address, since: Timestamp) -> Result<Samples, Error> {
    open(session, address)?.map_or(Ok(Vec::new()), |mut past| samples(&mut past, since))
}

/// Times with the positions of a reader, the oldest first.
pub type Samples = Vec<(i64, (Address, Vec<SavedLane>))>;

fn samples(past: &mut Past, since: Timestamp) -> Result<Samples, Error> {
    let mut samples: BTreeMap<i64, (Address, Vec<SavedLane>)> = BTreeMap::new();
    past.samples(since, |note| {
        if let (What::Sample(lanes), true) = (note.what, note.time_ms >= since.0) {
            samples.insert(note.time_ms, (note.address, lanes));
        }
    })?;
    Ok(samples.into_iter().filter(|(_, (_, lanes))| !lanes.is_empty()).collect())
}

/// Some of the samples in which the reader had moved, evenly spread, and the last one.
fn progress(past: &mut Past, since: Timestamp) -> Result<Vec<Event>, Error> {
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
            message: None,
            lanes: Difference::all(address, &differences(before, lanes)),
        };
    Ok(shown
        .into_iter()
        .rev()
        .map(|sample| event(sample, std::mem::replace(&mut before, &sample.1.1)))
        .collect())
}
