//! Where notes and progress go while an operation runs.

use std::sync::{Mutex, PoisonError};

use milepost_kafka_admin::log_reader;

use crate::Remark;

/// The most notes that [`Notes`] keeps.
const NOTES_MAX: usize = 100;

/// Advances a long step by so many units. Dropping it ends the step.
pub type Progress = Box<dyn Fn(usize) + Send + Sync>;

/// Shows how far a reading of `__consumer_offsets` has come. Dropping it ends the reading's display.
pub type LogProgress = Box<dyn Fn(log_reader::Progress)>;

/// Tells a person what happens. It cannot fail, so a closed output never ends a change.
pub trait Reporter: Send + Sync {
    /// Reports something to know beside the result.
    fn note(&self, message: &str);

    /// Keeps a note that may explain why no plan could be made. Outside of a plan, nobody needs it.
    fn note_if_plan_fails(&self, _message: &str) {}

    /// Reports something that may go wrong. A plan keeps its warnings, and the caller shows them last.
    fn warn(&self, warning: Remark) {
        let label = if warning.needs_consent() { "WARNING: " } else { "" };
        self.note(&format!("{label}{warning}"));
    }

    /// Reports what a long step waits for. Unlike a note, a status is never held back.
    fn status(&self, message: &str) {
        self.note(message);
    }

    /// Whether the person has asked to end a wait for members. It does not block.
    fn is_told_to_go_on(&self) -> bool {
        false
    }

    /// Begins a long step.
    fn progress(&self, _what: &'static str, _units: usize) -> Progress {
        Box::new(|_| {})
    }

    /// Begins a reading of `__consumer_offsets`.
    fn log_progress(&self) -> LogProgress {
        Box::new(|_| {})
    }
}

/// A reporter that keeps the notes.
#[derive(Debug, Default)]
pub struct Notes(Mutex<Vec<String>>);

impl Notes {
    /// Removes and returns the notes since the last call.
    pub fn take(&self) -> Vec<String> {
        std::mem::take(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

impl Reporter for Notes {
    fn note(&self, message: &str) {
        let mut notes = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        match notes.len() {
            ..NOTES_MAX => notes.push(message.to_owned()),
            NOTES_MAX => notes.push("… and more; use the command line".to_owned()),
            _ => {}
        }
    }
}
