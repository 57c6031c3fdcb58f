//! What happened to readers with addresses. The log of operations has milepost's own moves, and the recorder
//! the rest.
//!
//! The *recorder* is a process that polls readers, and a [`Note`] is one event or sample that it has written.
//! A *snapshot* has the positions of a reader before a move, and a *keeper* is a reader that milepost makes
//! before a move, so that the system keeps the data that an undo needs.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::Arc;

use milepost_doctor::over_time::MOVED_BACK;
use milepost_doctor::{Finding, RuleInfo, Severity, Subject, moment};
use milepost_history::SKIP_LASTS_MS;
use milepost_kafka_admin::few;
use milepost_kafka_admin::history::polled::Past;
use milepost_kafka_admin::time::write_time;
use milepost_model::Timestamp;
use milepost_positions::history::{Change, Note, What, event_id};
use milepost_positions::rules::shared::{READER_REPLACED, RECORDED_LOSS};
use milepost_positions::{
    Address, Effect, Position, Reader, Saved, SavedLane, Step, differences, mask_passwords,
};
use milepost_systems::System;

use crate::addresses::is_kafka;
use crate::documents::VERSION;
use crate::documents::positions::past::{Difference, Event, Events};
use crate::log::recorded::load_snapshot;
use crate::log::{Kind, Log, Operation, State};
use crate::{Error, Session};

/// How far back progress is shown by default.
const RECENT_MS: i64 = 7 * 86_400_000;
/// How many samples a history shows.
const PROGRESS_ROWS_MAX: usize = 12;
/// A move is logged before it is written, so a poll may still see the old reader this much later.
const MOVE_MS: i64 = 2000;

/// A move of one reader that milepost has made, from the log of operations.
struct OwnMove {
    operation: Arc<Operation>,
    address: Address,
    state: State,
    /// The reader before the move, or `None` if the move has no snapshot.
    before: Option<Saved>,
}

impl OwnMove {
    /// Returns the id by which `group undo --event` names this move.
    fn id(&self) -> String {
        event_id(&format!("{} {}", self.operation.id, self.address.key()))
    }

    fn time_ms(&self) -> i64 {
        self.operation.time_ms
    }

    /// Whether this is an undo that was not completed. Only the log can tell that, because after a completed
    /// undo a reader often reads up to its old position again.
    fn is_unfinished_undo(&self) -> bool {
        self.operation.kind == Kind::Undo && self.state != State::Done
    }

    /// Reads the moves of the wanted readers from the log, the oldest first.
    fn read_all(
        session: &Session,
        since: Option<Timestamp>,
        is_wanted: impl Fn(&Address) -> bool,
    ) -> Result<Vec<Self>, Error> {
        let log = Log::read(session, since, |operation| {
            operation.subjects.iter().any(|subject| subject.address.is_some())
        })?;
        log.note_unreadable(session);

        let mut moves = Vec::new();
        for operation in log.operations.into_iter().filter(|operation| operation.kind != Kind::Delete) {
            let mut moved_readers: Vec<(Address, State)> = Vec::new();
            for subject in operation.subjects.iter().filter(|subject| subject.state != State::Unchanged) {
                if let Some(text) = &subject.address
                    && let Ok(address) = Address::parse(text)
                    && is_wanted(&address)
                {
                    moved_readers.push((address, subject.state));
                }
            }
            if moved_readers.is_empty() {
                continue;
            }

            let mut saved_by_key = BTreeMap::new();
            for saved in load_snapshot(session, &operation).into_iter().flat_map(|saved| saved.readers) {
                saved_by_key.insert(saved.address.key(), saved);
            }
            let operation = Arc::new(operation);
            for (address, state) in moved_readers {
                let before = saved_by_key.remove(&address.key());
                moves.push(Self { operation: Arc::clone(&operation), address, state, before });
            }
        }
        Ok(moves)
    }

    /// Whether this move leaves some change taken back. An undo does, but the undo of an undo makes the
    /// change again.
    fn is_taking_back(&self, moves: &[Self]) -> bool {
        // The restore of a named snapshot may take back anything, or nothing.
        if self.operation.kind == Kind::Restore {
            return true;
        }

        // This follows the chain from this move to the operation that it undoes, and on while that is an undo
        // too.
        let mut next_id = Some(&self.operation.id);
        let mut undos_in_chain = 0;
        for undo in moves.iter().rev().filter(|own| own.operation.is_undo()) {
            if next_id == Some(&undo.operation.id) {
                next_id = undo.operation.undoes.as_ref();
                undos_in_chain += 1;
            }
        }
        undos_in_chain % 2 == 1
    }

    /// Returns, by lane, the positions to which this move has skipped.
    fn skip_targets(&self) -> BTreeMap<String, Position> {
        // An undo skips nothing, because it only returns to where the reader was.
        if self.operation.is_undo() {
            return BTreeMap::new();
        }

        let address = self.address.to_string();
        let subjects =
            self.operation.subjects.iter().filter(|subject| subject.address.as_ref() == Some(&address));
        subjects
            .flat_map(|subject| &subject.lanes)
            .filter_map(|lane| Some((lane.lane.clone(), lane.skips_to.clone()?)))
            .collect()
    }

    /// Returns this move as an event of `group history`. Without a snapshot it cannot be undone, so it has no
    /// id.
    fn event(&self) -> Event {
        let origin = match &self.before {
            Some(before) => {
                let positions: Vec<String> = before
                    .lanes
                    .iter()
                    .map(|lane| format!("{} {}", mask_passwords(&lane.name), lane.position))
                    .collect();
                format!("from {} (snapshot {})", few(positions.iter().map(String::as_str)), self.operation.id)
            }
            None => "without a snapshot".to_owned(),
        };
        Event {
            id: self.before.is_some().then(|| self.id()),
            time_ms: self.time_ms(),
            address: self.address.to_string(),
            kind: "move",
            message: Some(origin + &self.operation.explanation()),
            lanes: Vec::new(),
        }
    }
}

/// Opens the recorded history of an address, or returns `None` if there is none.
pub(crate) fn open(session: &Session, address: &Address) -> Result<Option<Past>, Error> {
    let Some(root) = session.history_root()? else { return Ok(None) };
    Ok(Past::open(&root, address)?)
}

/// Says which of the logs that were read are damaged.
pub(crate) fn note_damage(session: &Session, address: &Address, past: &Past) {
    for damage in past.damage() {
        session.note(&format!("{address}: {}", milepost_kafka_admin::recorded::words::damage(*damage)));
    }
}

/// Opens the recorded history of an address, and reads its events since a time. A [`Note`] is one such event.
/// It tells the user if the history is damaged.
fn read_recorded(
    session: &Session,
    address: &Address,
    since: Option<Timestamp>,
) -> Result<(Option<Past>, Vec<Note>), Error> {
    let Some(mut past) = open(session, address)? else { return Ok((None, Vec::new())) };
    let mut notes = past.events(since)?;
    note_damage(session, address, &past);
    // The history is read in whole chunks, and the first of them may begin before `since`.
    notes.retain(|note| since.is_none_or(|since| note.time_ms >= since.0));
    Ok((Some(past), notes))
}

/// Returns the document of `group history` for these addresses: their newest `limit` events and samples of
/// progress, the oldest first.
pub fn history(
    session: &Session,
    addresses: &[Address],
    since: Option<Timestamp>,
    limit: usize,
) -> Result<Events, Error> {
    let mut events = Vec::new();
    for address in addresses {
        events.extend(address_events(session, address, since)?);
    }
    events.sort_by_key(|event| event.time_ms);
    events.drain(..events.len().saturating_sub(limit));
    Ok(Events { version: VERSION, events })
}

/// Returns the events of `group history` for one address, in no order.
fn address_events(
    session: &Session,
    address: &Address,
    since: Option<Timestamp>,
) -> Result<Vec<Event>, Error> {
    let mut events = Vec::new();
    let (past, notes) = read_recorded(session, address, since)?;
    if let Some(mut past) = past {
        // Progress is shown only for an address that names a single reader.
        if System::for_address(address)?.names_one_reader(address) {
            events.extend(progress(&mut past, since.unwrap_or(session.clock.now().plus_ms(-RECENT_MS)))?);
        }
    } else if is_kafka(address) {
        session.note(&format!(
            "{address}: a Kafka cluster has a history of its own; name only this address to see it"
        ));
    } else {
        session.note(&format!(
            "{address}: found no recorded history, so only milepost's own moves show; `milepost record` keeps one"
        ));
    }

    events.extend(notes.iter().map(Event::from));
    let moves = OwnMove::read_all(session, since, |moved| moved.is_within(address))?;
    events.extend(moves.iter().map(OwnMove::event));
    Ok(events)
}

/// The losses that a recorder has seen at an address.
pub(crate) struct Losses {
    pub(crate) found: Vec<RecordedLoss>,
    /// The removals and rewinds that no move of milepost has caused or followed, the oldest first.
    pub(crate) removals: Vec<Note>,
    /// Whether damage to the history may hide further losses.
    pub(crate) is_damaged: bool,
}

/// A loss in the past.
pub(crate) struct RecordedLoss {
    /// The rule that the recorder applied when it saw the loss.
    pub(crate) recorded_rule: String,
    /// The id of the event that has recreated the reader, if that is the cause.
    pub(crate) recreation: Option<String>,
    pub(crate) finding: Finding,
}

/// Returns the recent losses that the recorder has seen, except in readers that somebody has moved with
/// milepost since.
pub(crate) fn losses(session: &Session, address: &Address) -> Result<Losses, Error> {
    let since = Some(session.clock.now().plus_ms(-SKIP_LASTS_MS));
    let (past, notes) = read_recorded(session, address, since)?;
    let moves = OwnMove::read_all(session, since, |moved| moved.is_within(address))?;
    let open_notes = unhandled_notes(&notes, &moves);

    // A reader that was created again, or whose data was replaced, gets a notice. If that has cost records,
    // the recorder has also written a loss with the same reader and time. That loss becomes a warning, which
    // takes the notice's place.
    let reader_and_time = |note: &Note| (note.address.key(), note.time_ms);
    let mut replacement_notices = BTreeMap::new();
    for note in &open_notes {
        if let Some(notice) = replacement_notice(note) {
            replacement_notices.insert(reader_and_time(note), (note.id(), notice));
        }
    }

    let mut found = Vec::new();
    for note in &open_notes {
        let What::Loss(loss) = &note.what else { continue };
        let mut severity = RECORDED_LOSS.severity;
        let mut recreation = None;
        if loss.rule == READER_REPLACED.id {
            // The notice is missing if a move of ours has caused or followed the replacement, and that ends
            // the loss too.
            let Some((id, _)) = replacement_notices.remove(&reader_and_time(note)) else { continue };
            recreation = Some(id);
            severity = Severity::Warning;
        }
        let time = write_time(Timestamp(note.time_ms));
        // The history cannot see that somebody has fetched the records in another way.
        let end = write_time(Timestamp(note.time_ms).plus_ms(SKIP_LASTS_MS));
        let message = format!(
            "the recorder found {} at {time}: {}; after a repair by hand, this finding stays until {end}",
            loss.rule, loss.message
        );
        let finding = finding(&RuleInfo { severity, ..RECORDED_LOSS }, note, loss.lane.as_deref(), &message);
        found.push(RecordedLoss { recorded_rule: loss.rule.clone(), recreation, finding });
    }

    // The notices of a reader are in the order of time, so only its newest one remains.
    let mut newest_notices = BTreeMap::new();
    for ((reader, _), (_, notice)) in replacement_notices {
        newest_notices.insert(reader, notice);
    }
    for notice in newest_notices.into_values() {
        found.push(RecordedLoss { recorded_rule: notice.rule.to_owned(), recreation: None, finding: notice });
    }
    let is_removal = |note: &&Note| {
        matches!(note.what, What::Change { kind: Change::Removal | Change::Recreation | Change::Rewind, .. })
    };
    let removals = open_notes.into_iter().filter(is_removal).cloned().collect();
    Ok(Losses { found, removals, is_damaged: past.is_some_and(|past| !past.damage().is_empty()) })
}

/// Returns the recorded events that no move of milepost has caused or followed.
fn unhandled_notes<'a>(notes: &'a [Note], moves: &[OwnMove]) -> Vec<&'a Note> {
    let times_by_id: BTreeMap<String, i64> = notes.iter().map(|note| (note.id(), note.time_ms)).collect();
    let handles = |own: &OwnMove, note: &Note| {
        // The undo of a later event does not reach back to this one.
        let undone_ms = own.operation.undoes.as_ref().and_then(|id| times_by_id.get(id));
        let undoes_later_event = undone_ms.is_some_and(|undone_ms| *undone_ms > note.time_ms);
        !undoes_later_event && own.time_ms() > earliest_cause_ms(note) && own.address.is_same(&note.address)
    };
    notes.iter().filter(|note| !moves.iter().any(|own| handles(own, note))).collect()
}

/// Returns the earliest time at which a move of ours may have caused an event. A change has happened at some
/// time since the poll before.
fn earliest_cause_ms(note: &Note) -> i64 {
    match note.what {
        What::Change { kind: Change::Recreation, previous_ms, .. } => previous_ms - MOVE_MS,
        What::Change { previous_ms, .. } => previous_ms,
        // A loss that only the count of deliveries shows has the time of the poll before.
        What::Loss(ref loss) if loss.rule == RECORDED_LOSS.id => note.time_ms - MOVE_MS,
        _ => note.time_ms,
    }
}

/// Returns a notice if the event shows a new reader that is further on than the old one, or a reader whose
/// data was replaced.
fn replacement_notice(note: &Note) -> Option<Finding> {
    let What::Change { differences, .. } = &note.what else { return None };
    let difference = differences.iter().find(|difference| {
        difference.is_other_source || difference.new.compare(&difference.old) == Some(Ordering::Greater)
    })?;

    let what =
        if difference.is_other_source { "its data was replaced" } else { "it was deleted and recreated" };
    let time = moment(Timestamp(note.time_ms));
    let message = format!(
        "the recorder found at {time} that {what}: the position in {} was {}, and then {}",
        difference.lane, difference.old, difference.new
    );
    Some(finding(&READER_REPLACED, note, Some(&difference.lane), &message))
}

/// Returns a notice if `reader` is still behind the position that it had before this removal.
pub(crate) fn restart_notice(removal: &Note, reader: &Reader) -> Option<Finding> {
    let What::Change { kind, previous_ms, before, differences } = &removal.what else { return None };
    if differences.iter().any(|difference| difference.is_other_source) {
        return None;
    }
    let (old, lane) = before.iter().find_map(|old| {
        let lane = reader.lane(&old.name)?;
        // A reader that starts over between two polls is recorded as a rewind.
        if *kind == Change::Rewind && lane.tally.as_ref()?.created_ms < previous_ms - MOVE_MS {
            return None;
        }
        // A log that ends before the old position is another log.
        let is_same_log = lane.end.get()?.compare(old.position.place()?)?.is_ge();
        (is_same_log && lane.position.compare(&old.position)?.is_lt()).then_some((old, lane))
    })?;

    let time = moment(Timestamp(removal.time_ms));
    let message = format!(
        "it was deleted at {time}, and has started over: the position in {} was {}, and is {}",
        old.name, old.position, lane.position
    );
    let info = RuleInfo { why: MOVED_BACK.why, ..READER_REPLACED };
    Some(finding(&info, removal, Some(&old.name), &message))
}

/// Makes a finding about the reader of a recorded event, which holds since that event.
fn finding(info: &RuleInfo, note: &Note, lane: Option<&str>, message: &str) -> Finding {
    let subject =
        Subject { group: Some(note.address.to_string()), topic: lane.map(mask_passwords), partition: None };
    let mut finding = info.finding(subject, mask_passwords(message));
    finding.extent.since = Some(Timestamp(note.time_ms));
    finding
}

/// An event that an undo can take back.
pub(crate) struct Undoable {
    pub(crate) id: String,
    time_ms: i64,
    kind: &'static str,
    /// The reader before the event.
    pub(crate) before: Saved,
    /// The operation, if the event is a move of our own.
    pub(crate) operation: Option<Operation>,
    /// Whether the event has taken back a change, which its undo would make again.
    is_taking_back: bool,
    /// Whether we have moved the reader since the event.
    pub(crate) is_superseded: bool,
    /// For each lane, the position to which our last move before the event had skipped.
    skipped_before: BTreeMap<String, Position>,
}

impl Undoable {
    /// Whether this step of the undo may skip records that the event had brought back.
    pub(crate) fn is_skipped_again(&self, step: &Step) -> bool {
        let skip_target = self.skipped_before.get(&step.lane);
        let is_before_skip_target =
            skip_target.is_some_and(|target| step.from.compare(target) == Some(Ordering::Less));
        match step.effect {
            Effect::Skips(_) => self.is_taking_back || is_before_skip_target,
            // The direction of this step is not known, so it counts only if the undo makes an undone change
            // again.
            Effect::Changes => self.is_taking_back,
            Effect::Nothing | Effect::Replays(_) => false,
        }
    }
}

/// Returns the event with this id, or by default the last event that is not an unfinished undo. Also returns
/// the unfinished undos after it.
pub(crate) fn to_undo(
    session: &Session,
    address: &Address,
    id: Option<&str>,
) -> Result<(Undoable, Vec<Operation>), Error> {
    let (_, notes) = read_recorded(session, address, None)?;
    let moves = own_moves(session, address, id.is_some())?;

    let mut candidates: Vec<Undoable> =
        notes.iter().filter_map(|note| undoable_note(note, address, &moves, id)).collect();
    candidates.extend(last_undoable_move(address, &moves, id));
    let Some(mut event) = candidates.into_iter().max_by_key(|event| event.time_ms) else {
        let which = id.map_or_else(|| "no move, rewind or removal".to_owned(), |id| format!("no event {id}"));
        return Err(Error::Failed(format!(
            "{address}: there is {which} to undo; `milepost group history` shows the events"
        )));
    };

    let later_moves: Vec<&OwnMove> =
        moves.iter().filter(|own| own.time_ms() > event.time_ms && own.address.is_same(address)).collect();
    if id.is_none()
        && let Some(without_snapshot) = later_moves.iter().rfind(|own| own.before.is_none())
    {
        let time = write_time(Timestamp(without_snapshot.time_ms()));
        session.note(&format!(
            "the move of {time} has no snapshot, so this undo goes back to before an earlier event"
        ));
    }
    session.note(&format!("taking back the {} of {}", event.kind, write_time(Timestamp(event.time_ms))));

    let mut unfinished_undos = Vec::new();
    for own in later_moves {
        if own.is_unfinished_undo() {
            unfinished_undos.push(Operation::clone(&own.operation));
        } else {
            event.is_superseded = true;
        }
    }
    Ok((event, unfinished_undos))
}

/// Returns a recorded rewind or removal as a candidate for an undo. With an `id`, only the event with that id
/// is one.
fn undoable_note(note: &Note, address: &Address, moves: &[OwnMove], id: Option<&str>) -> Option<Undoable> {
    let What::Change { kind: Change::Rewind | Change::Removal | Change::Recreation, before, .. } = &note.what
    else {
        return None;
    };
    let is_candidate = if let Some(id) = id {
        id == note.id()
    } else {
        // If the recorder has only seen a move of ours, that move is the better candidate: its snapshot is
        // exact, and knows the keeper.
        let cause_times = earliest_cause_ms(note)..=note.time_ms;
        !moves.iter().any(|own| own.before.is_some() && cause_times.contains(&own.time_ms()))
    };
    if !is_candidate {
        return None;
    }

    Some(Undoable {
        id: note.id(),
        time_ms: note.time_ms,
        kind: note.kind(),
        before: Saved::from_lanes(address, before.clone()),
        operation: None,
        is_taking_back: false,
        is_superseded: false,
        skipped_before: skip_targets_before(moves, note.time_ms),
    })
}

/// Returns our last move that has a snapshot and this id. Without an id, any move counts but an unfinished
/// undo.
fn last_undoable_move(address: &Address, moves: &[OwnMove], id: Option<&str>) -> Option<Undoable> {
    let is_candidate = |own: &OwnMove| match id {
        Some(id) => id == own.id(),
        None => !own.is_unfinished_undo(),
    };
    let own = moves.iter().rfind(|own| is_candidate(own) && own.before.is_some())?;

    Some(Undoable {
        id: own.id(),
        time_ms: own.time_ms(),
        kind: if own.operation.kind == Kind::Reset { "move" } else { own.operation.kind.name() },
        // The move may have named the reader through another host.
        before: Saved {
            address: address.clone(),
            time: Some(Timestamp(own.time_ms())),
            ..own.before.clone()?
        },
        operation: Some(Operation::clone(&own.operation)),
        is_taking_back: own.is_taking_back(moves),
        is_superseded: false,
        skipped_before: skip_targets_before(moves, own.time_ms()),
    })
}

/// Returns, by lane, the positions to which our last move before `time_ms` has skipped.
fn skip_targets_before(moves: &[OwnMove], time_ms: i64) -> BTreeMap<String, Position> {
    let last_move = moves.iter().rfind(|own| own.time_ms() < time_ms);
    last_move.map(OwnMove::skip_targets).unwrap_or_default()
}

/// Returns our moves of a reader, the oldest first.
///
/// A reader of the same name on another host may be the same one, through another node of its cluster, or a
/// copy. Only the user can tell, so the moves of such a reader are included only if the user has named an
/// event.
fn own_moves(session: &Session, address: &Address, is_event_named: bool) -> Result<Vec<OwnMove>, Error> {
    let system = |address: &Address| System::for_address(address).ok().map(|system| system.name);
    let has_same_name = |moved: &Address| moved.path == address.path && system(moved) == system(address);
    let mut moves = OwnMove::read_all(session, None, has_same_name)?;
    if is_event_named {
        return Ok(moves);
    }

    if let Some(last) = moves.last()
        && !last.address.is_same(address)
        && last.before.is_some()
    {
        session.note(&format!(
            "milepost last moved a reader of this name as {}; if that is the same one, add --event {}",
            last.address,
            last.id()
        ));
    }
    moves.retain(|own| own.address.is_same(address));
    Ok(moves)
}

/// Returns the recorded positions of one reader since a time.
pub fn positions(session: &Session, address: &Address, since: Timestamp) -> Result<Samples, Error> {
    match open(session, address)? {
        Some(mut past) => samples(&mut past, since),
        None => Ok(Vec::new()),
    }
}

/// Times, each with the address and the positions of a reader, the oldest first.
pub type Samples = Vec<(i64, (Address, Vec<SavedLane>))>;

/// Reads the samples since a time that have any position.
fn samples(past: &mut Past, since: Timestamp) -> Result<Samples, Error> {
    let mut by_time: BTreeMap<i64, (Address, Vec<SavedLane>)> = BTreeMap::new();
    past.samples(since, |note| {
        if note.time_ms >= since.0
            && let What::Sample(lanes) = note.what
        {
            by_time.insert(note.time_ms, (note.address, lanes));
        }
    })?;
    by_time.retain(|_, (_, lanes)| !lanes.is_empty());
    Ok(by_time.into_iter().collect())
}

/// Returns events of the kind "progress" for some of the samples in which the reader had moved. They are
/// evenly spread, and end with the last.
fn progress(past: &mut Past, since: Timestamp) -> Result<Vec<Event>, Error> {
    let mut samples = samples(past, since)?;
    samples.dedup_by(|(_, (_, later_lanes)), (_, (_, earlier_lanes))| later_lanes == earlier_lanes);

    // The steps are counted from the newest sample, so that it is always shown.
    let step = samples.len().div_ceil(PROGRESS_ROWS_MAX).max(1);
    let mut shown: Vec<_> = samples.iter().rev().step_by(step).collect();
    shown.reverse();

    let mut events = Vec::new();
    let mut lanes_before: &[SavedLane] = &[];
    for (time_ms, (address, lanes)) in shown {
        events.push(Event {
            id: None,
            time_ms: *time_ms,
            address: address.to_string(),
            kind: "progress",
            message: None,
            lanes: Difference::all(address, &differences(lanes_before, lanes)),
        });
        lanes_before = lanes;
    }
    Ok(events)
}
