//! A colleague traces records while the story waits. That takes none of the story's time or random numbers,
//! so it changes nothing in the story.

use std::ops::Range;

use fastrand::Rng;

use super::Case;
use crate::operator::{Background, Machine, Ran};
use crate::oracle::change::planned_moves;
use crate::oracle::mishap::SkippedRecord;
use crate::oracle::plan::Place;
use crate::oracle::trace::Trace;
use crate::oracle::{Symptom, text};
use crate::setup::{pick, random_stream};
use crate::time::SECOND;

/// A command begins only if the story waits for this long, which is enough for it to end.
const CALM_MS: i64 = 2 * SECOND;

/// One offset of the group's topics.
#[derive(Clone, Copy)]
struct Target {
    /// The index in [`Case::places`].
    place: usize,
    offset: i64,
    machine: Machine,
}

enum Question {
    /// A trace of an offset that is drawn when the command begins.
    AnyRecord,
    Record(Target),
    /// The dry run of the undo that a trace has printed.
    Undo(Target, String),
}

struct Running {
    command: Background,
    target: Target,
    /// The committed offset and the log when the command began.
    state: (Option<i64>, Range<i64>),
}

pub(super) struct Traces {
    rng: Rng,
    /// Each question with the time from which it may be asked.
    planned: Vec<(i64, Question)>,
    running: Vec<Running>,
}

impl Traces {
    pub(super) fn new(seed: u64, number: usize) -> Self {
        Self {
            rng: random_stream(seed, &format!("traces {number}")),
            planned: Vec::new(),
            running: Vec::new(),
        }
    }

    /// Forgets the planned questions, because their topic is deleted.
    pub(super) fn cancel(&mut self) {
        self.planned.clear();
    }
}

fn draw_machine(rng: &mut Rng) -> Machine {
    pick(rng, &[Machine::Team, Machine::Team, Machine::Laptop])
}

fn state(place: &Place<'_>) -> (Option<i64>, Range<i64>) {
    (place.committed, place.log.clone())
}

impl Case {
    /// Has a random record traced when the story next waits.
    pub(crate) fn plan_trace(&mut self) {
        self.traces.planned.push((0, Question::AnyRecord));
    }

    /// Has a record inside a skip traced from this time on, and one on either side of each of its edges.
    pub(super) fn plan_traces_of_skip(&mut self, skipped: &[SkippedRecord], time_ms: i64) {
        let inside = &skipped[self.traces.rng.usize(..skipped.len())];
        let places = self.places();
        let place = places.iter().position(|place| inside.is_in(place)).expect("the group reads it");
        let mut offsets =
            skipped.iter().filter(|record| record.is_in(&places[place])).map(|record| record.offset);
        let first = offsets.next().unwrap_or(inside.offset);
        let last = offsets.next_back().unwrap_or(first);

        let rng = &mut self.traces.rng;
        for offset in [first - rng.i64(0..=1), inside.offset, last + rng.i64(0..=1)] {
            let target = Target { place, offset, machine: draw_machine(rng) };
            self.traces.planned.push((time_ms, Question::Record(target)));
        }
    }

    /// Begins the commands that are due, if the story does nothing until this time.
    pub(super) fn begin_traces(&mut self, calm_until_ms: i64) {
        let now_ms = self.now_ms();
        let outage = self.world.setup.broker_outage.as_ref();
        let is_near_outage =
            outage.is_some_and(|outage| (outage.start - CALM_MS..outage.end).contains(&now_ms));
        if calm_until_ms < now_ms + CALM_MS || is_near_outage || self.has_harm() {
            // The story may now take a skip back itself, which outdates the printed undo.
            self.traces.planned.retain(|(_, question)| !matches!(question, Question::Undo(..)));
            return;
        }

        let due: Vec<_> = self.traces.planned.extract_if(.., |(time_ms, _)| *time_ms <= now_ms).collect();
        for (_, question) in due {
            match question {
                Question::AnyRecord => {
                    if let Some(target) = self.draw_target() {
                        self.begin_trace(target);
                    }
                }
                Question::Record(target) => self.begin_trace(target),
                Question::Undo(target, line) => {
                    self.begin_command(target, &format!("{line} --dry-run --format json"));
                }
            }
        }
    }

    /// Draws any offset, or one at the edge of a move, of the group's position, or of the log.
    fn draw_target(&mut self) -> Option<Target> {
        let mut rng = self.traces.rng.fork();
        let places = self.places();
        let (index, place) =
            rng.choice(places.iter().enumerate().filter(|(_, place)| place.log.end > 0).collect::<Vec<_>>())?;

        let moves = self.changes.iter().filter_map(|change| place.row(&change.moves));
        let edges = moves.flat_map(|row| [row.old, row.new]).chain([place.committed, Some(place.log.start)]);
        let mut edges: Vec<i64> = edges.flatten().flat_map(|edge| [edge - 1, edge]).collect();
        edges.retain(|edge| (1..place.log.end).contains(edge));
        let mut offset = rng.i64(0..place.log.end);
        if rng.bool() {
            offset = rng.choice(edges).unwrap_or(offset);
        }
        Some(Target { place: index, offset, machine: draw_machine(&mut rng) })
    }

    fn begin_trace(&mut self, target: Target) {
        let place = self.places().swap_remove(target.place);
        if (0..place.log.end).contains(&target.offset) {
            let line =
                format!("milepost trace {place} {} --group {} --format json", target.offset, self.app.group);
            self.begin_command(target, &line);
        }
    }

    fn begin_command(&mut self, target: Target, line: &str) {
        self.note(format!("{:?}, a colleague$ {line}", target.machine));
        let state = state(&self.places()[target.place]);
        let command = Background::start(&self.world, target.machine.host(&self.world, 0), line);
        self.traces.running.push(Running { command, target, state });
    }

    /// Judges the commands that have ended. The application must not have acted since.
    pub(super) fn judge_traces(&mut self) {
        for running in std::mem::take(&mut self.traces.running) {
            let Some(ran) = running.command.result() else {
                self.traces.running.push(running);
                continue;
            };
            // Retention and expiry go on, and nobody knows which of the two states the command has seen.
            if state(&self.places()[running.target.place]) != running.state {
                continue;
            }
            if ran.name() == "trace" {
                self.judge_trace(running.target, &ran);
            } else {
                self.judge_undo_of_trace(running.target, &ran);
            }
        }
    }

    fn judge_trace(&mut self, target: Target, ran: &Ran) {
        if ran.errors.contains("GROUP_ID_NOT_FOUND") && self.may_be_unknown_to(target.machine) {
            return;
        }
        if ran.exit_code != 0 {
            return self.fail(Symptom::RecipeFailed, "trace", ran.last_error());
        }
        let traced = &ran.document["records"][0];
        let row = &traced["groups"][0];
        self.note(format!("  {} is {}: {}", target.offset, text(&row["answer"]), text(&row["says"])));

        let place = self.places().swap_remove(target.place);
        let trace = Trace { view: self.view(target.machine), place, offset: target.offset, traced };
        self.fail_all(trace.judge().into_iter().collect());

        if let Some(undo) = row["undo"].as_str() {
            self.traces.planned.push((0, Question::Undo(target, undo.to_owned())));
        }
    }

    /// Whether the group has no offset, and no history that this machine can read has one.
    fn may_be_unknown_to(&self, machine: Machine) -> bool {
        let has_recorder = self.view(machine).has_recorder();
        let is_known = |place: &Place<'_>| {
            place.committed.is_some() || (has_recorder && !place.ledger.commits.is_empty())
        };
        !self.places().iter().any(is_known)
    }

    fn judge_undo_of_trace(&mut self, target: Target, plan: &Ran) {
        let rows = planned_moves(&plan.document, &self.app.group);
        let place = self.places().swap_remove(target.place);
        let new = place.row(&rows).and_then(|row| place.usable(row.new));
        if new.is_some_and(|new| new <= target.offset) {
            return;
        }
        let details = format!("{place} goes to {new:?}, and not to {}; {}", target.offset, plan.last_error());
        self.fail(Symptom::FixFailed, "trace: undo", details);
    }
}
