//! Keeps the notes of a plan and all warnings of a change, so that the caller can show them in order and each
//! once.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::{Code, LogProgress, Progress, Remark, Reporter, Session};

/// The most notes of a plan.
const KEPT_MAX: usize = 1_000;

pub(super) struct Collector {
    caller: Arc<dyn Reporter>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// Whether the plan is complete. From then on, notes go to the caller at once.
    is_planned: bool,
    notes: Vec<String>,
    notes_for_failure: Vec<String>,
    warnings: BTreeMap<Code, Vec<Remark>>,
}

impl Collector {
    /// Returns a copy of the session that reports to a new collector, and that collector.
    pub(super) fn wrap(session: &Session) -> (Session, Arc<Self>) {
        let collector = Arc::new(Self { caller: Arc::clone(&session.reporter), state: Mutex::default() });
        (Session { reporter: collector.clone(), ..session.clone() }, collector)
    }

    /// Ends the planning, and returns the notes that were kept during it.
    pub(super) fn end_plan(&self) -> Vec<String> {
        let mut state = self.state();
        state.is_planned = true;
        state.notes_for_failure.clear();
        std::mem::take(&mut state.notes)
    }

    /// Returns the warnings since the last call, in the order of their codes.
    pub(super) fn take_warnings(&self) -> Vec<Remark> {
        std::mem::take(&mut self.state().warnings).into_values().flatten().collect()
    }

    /// Gives everything to the caller, because there is no plan or result that could keep it.
    pub(super) fn flush(&self) {
        let explanations = std::mem::take(&mut self.state().notes_for_failure);
        for note in explanations.into_iter().chain(self.end_plan()) {
            self.caller.note(&note);
        }
        for warning in Remark::fold(&self.take_warnings()) {
            self.caller.warn(warning);
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Reporter for Collector {
    /// Keeps each note of a plan once. After the planning, or when too many are kept, a note goes to the
    /// caller at once.
    fn note(&self, message: &str) {
        let mut state = self.state();
        if state.is_planned || state.notes.len() == KEPT_MAX {
            drop(state);
            self.caller.note(message);
        } else if !state.notes.iter().any(|note| note == message) {
            state.notes.push(message.to_owned());
        }
    }

    fn note_if_plan_fails(&self, message: &str) {
        let mut state = self.state();
        if !state.is_planned && state.notes_for_failure.len() < KEPT_MAX {
            state.notes_for_failure.push(message.to_owned());
        }
    }

    fn warn(&self, warning: Remark) {
        let mut state = self.state();
        let alike = state.warnings.entry(warning.code).or_default();
        if alike.len() < Remark::ALIKE_MAX && !alike.contains(&warning) {
            alike.push(warning);
        }
    }

    fn status(&self, message: &str) {
        self.caller.status(message);
    }

    fn is_told_to_go_on(&self) -> bool {
        self.caller.is_told_to_go_on()
    }

    fn progress(&self, what: &'static str, units: usize) -> Progress {
        self.caller.progress(what, units)
    }

    fn log_progress(&self) -> LogProgress {
        self.caller.log_progress()
    }
}
