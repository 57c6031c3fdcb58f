//! The moves in the operation log, which the assessment must not take for accidents.

use std::collections::BTreeMap;

use milepost_model::Timestamp;
use milepost_positions::Address;

use crate::Session;
use crate::log::{Log, State};
use milepost_assess::{Behaviour, Observation, OwnMove};

/// A replay that takes longer than this is no longer expected.
const KEPT_MS: i64 = 7 * 86_400_000;
/// While old records wait, the log is read this often. Each reading goes back as far before the last one.
const REFRESH_MS: i64 = 300_000;

/// A copy of the recent moves. The log is read only when a reader's judgement may depend on it.
#[derive(Clone)]
pub(super) struct OwnMoves {
    session: Session,
    read_ms: Option<i64>,
    /// The moves of each reader, sorted by lane.
    by_reader: BTreeMap<String, Vec<OwnMove>>,
}

impl OwnMoves {
    pub(super) fn new(session: &Session) -> Self {
        Self { session: session.clone(), read_ms: None, by_reader: BTreeMap::new() }
    }

    /// Returns the moves of the observed reader, if they may matter to this look.
    pub(super) fn for_look(&mut self, observation: &Observation<'_>, behaviour: &Behaviour) -> &[OwnMove] {
        let now_ms = observation.time_ms;
        let age_max_ms = if behaviour.has_gone_back(observation) {
            0
        } else if behaviour.is_behind() {
            REFRESH_MS
        } else {
            return &[];
        };
        if self.read_ms.is_none_or(|read_ms| (now_ms - read_ms).abs() > age_max_ms) {
            self.read(now_ms);
        }
        self.known(observation.reader)
    }

    /// Returns the moves of a reader, as the log had them when it was last read.
    pub(super) fn known(&self, reader: &str) -> &[OwnMove] {
        self.by_reader.get(&key(reader)).map_or(&[], Vec::as_slice)
    }

    fn read(&mut self, now_ms: i64) {
        let oldest_ms = now_ms - KEPT_MS;
        let since_ms =
            self.read_ms.replace(now_ms).map_or(oldest_ms, |read_ms| read_ms.min(now_ms) - REFRESH_MS);
        self.by_reader.retain(|_, moves| {
            moves.retain(|own| (oldest_ms..since_ms).contains(&own.time_ms));
            !moves.is_empty()
        });

        let log = Log::read_or_note(&self.session, Some(Timestamp(since_ms)), |_| true);
        for operation in log.operations.iter().filter(|operation| operation.has_moves()) {
            for subject in operation.subjects.iter().filter(|subject| subject.state != State::Unchanged) {
                let moved = subject.lanes.iter().filter(|lane| lane.from != lane.to);
                self.by_reader.entry(key(&subject.name)).or_default().extend(moved.map(|lane| OwnMove {
                    time_ms: operation.time_ms,
                    lane: lane.lane.clone(),
                    from: lane.from.as_deref().and_then(number),
                    to: lane.to.as_deref().and_then(number),
                }));
            }
        }
        for moves in self.by_reader.values_mut() {
            moves.sort_by(|own, other| own.lane.cmp(&other.lane));
        }
    }
}

/// Returns the name of a group, or what all spellings of an address have in common.
fn key(reader: &str) -> String {
    Address::parse(reader).map_or_else(|_| reader.to_owned(), |address| address.key())
}

/// Returns the number of the next record at a position such as `18` or `after 17`.
fn number(position: &str) -> Option<u64> {
    let number: u64 = position.rsplit(' ').next()?.parse().ok()?;
    if position.starts_with("after ") { number.checked_add(1) } else { Some(number) }
}
