//! A flag that ends all waiting. A signal handler or another thread sets it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Ends the waiting of a client when it is set. Clones share the flag.
#[derive(Clone, Debug, Default)]
pub struct Stop {
    flag: Arc<AtomicBool>,
    parent: Option<Arc<Stop>>,
}

impl Stop {
    /// Uses an existing flag, for example of a signal handler.
    #[must_use]
    pub fn watching(flag: Arc<AtomicBool>) -> Self {
        Self { flag, parent: None }
    }

    /// Returns a stop that follows this one, and can also be set alone.
    pub(crate) fn child(&self) -> Self {
        Self { flag: Arc::default(), parent: Some(Arc::new(self.clone())) }
    }

    /// Ends all waiting, now and in the future.
    pub fn set(&self) {
        self.flag.store(true, Ordering::Relaxed);
    }

    /// Lets work go on after a stop that was meant for only one of its steps.
    pub fn clear(&self) {
        self.flag.store(false, Ordering::Relaxed);
    }

    /// Whether the flag is set.
    #[must_use]
    pub fn is_set(&self) -> bool {
        self.flag.load(Ordering::Relaxed) || self.parent.as_ref().is_some_and(|parent| parent.is_set())
    }
}
