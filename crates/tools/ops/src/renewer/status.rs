//! What a renewer tells the page of its process.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

/// The state of a [`Renewer`](super::Renewer). Clones share it.
#[derive(Clone, Debug, Default)]
pub struct RenewalStatus {
    problem: Arc<Mutex<Option<String>>>,
    has_written: Arc<AtomicBool>,
}

impl RenewalStatus {
    /// Why the renewer cannot do its work; `None` while all is well.
    pub fn problem(&self) -> Option<String> {
        self.problem.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Returns whether the problem has changed.
    pub(super) fn set_problem(&self, problem: Option<String>) -> bool {
        let mut current = self.problem.lock().unwrap_or_else(PoisonError::into_inner);
        let has_changed = *current != problem;
        *current = problem;
        has_changed
    }

    /// Whether the renewer has written offsets since the last call. Findings about their expiry are then outdated.
    pub fn take_has_written(&self) -> bool {
        self.has_written.swap(false, Ordering::Relaxed)
    }

    pub(super) fn note_written(&self) {
        self.has_written.store(true, Ordering::Relaxed);
    }
}
