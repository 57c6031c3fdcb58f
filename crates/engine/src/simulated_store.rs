//! A simulated remote store: one journal and its files, as in object storage.
//!
//! Each round is an object that is created only if its number is free. A request takes time and may be refused, or it succeeds
//! and its answer is lost; the engine then repeats it. A second opener takes the journal over. The earlier owner continues
//! in its own cache, and learns that it was replaced when it writes the next round or requests a proof.
//!
//! Time passes only in [`SimulatedStore::advance_to`], and one seed gives one history. For tests and simulations.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::{AcquireError, Engine, FileName, MemoryDisk, MemoryEngine, Pace};
use journal::StoreJournal;
use state::State;

mod journal;
mod owner;
mod state;
#[cfg(test)]
mod tests;

/// How a simulated store behaves. Percentages are from 0 to 100.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoreSettings {
    /// The duration of a request.
    pub request_time: Duration,
    /// How many requests take two to four times as long, so that later rounds overtake earlier ones.
    pub slow_percent: usize,
    /// How many requests are refused, and repeated by the engine. At 100 the store is down.
    pub refused_percent: usize,
    /// How many writes succeed without an answer. The engine repeats them, and finds its own round.
    pub unanswered_percent: usize,
    /// How many rounds may be in flight.
    pub rounds_in_flight: usize,
}

impl Default for StoreSettings {
    /// Rounds of 50 ms, three of them at a time, and no faults.
    fn default() -> Self {
        Self {
            request_time: Duration::from_millis(50),
            slow_percent: 0,
            refused_percent: 0,
            unanswered_percent: 0,
            rounds_in_flight: 3,
        }
    }
}

/// The store. Clones share it.
#[derive(Clone)]
pub struct SimulatedStore(Arc<Mutex<State>>);

impl SimulatedStore {
    /// An empty store at time 0.
    #[must_use]
    pub fn new(seed: u64, settings: StoreSettings) -> Self {
        Self(Arc::new(Mutex::new(State::new(seed, settings))))
    }

    /// Takes the journal over. Some of the rounds that the earlier owner has in flight may still arrive before that.
    ///
    /// # Errors
    /// [`AcquireError::Io`] while the store is down.
    pub fn open(&self) -> Result<Engine, AcquireError> {
        let taken = self.state().take_over().ok_or_else(|| AcquireError::Io {
            action: "take over the journal".into(),
            source: std::io::Error::other("the store refuses requests"),
        })?;
        // The cache of this owner: a disk whose checkpoints the store completes, once they are uploaded.
        taken.cache.set_pace(Pace::Held);
        let segments = MemoryEngine::open(&taken.cache)?.segments;
        let journal = Box::new(StoreJournal::new(self.clone(), taken.epoch));
        Ok(Engine { journal, segments, checkpoint: taken.checkpoint, replay: taken.replay })
    }

    /// Changes the behaviour for requests that end from now on.
    pub fn configure(&self, settings: StoreSettings) {
        self.state().settings = settings;
    }

    /// Lets time pass up to `now`, which counts from the beginning of the simulation: requests end, and owners are woken.
    pub fn advance_to(&self, now: Duration) {
        loop {
            let ended = self.state().end_next_request(now);
            let Some(ended) = ended else { return };
            if let Some(cache) = ended.checkpointed {
                cache.complete();
            }
            if let Some(waker) = ended.waker {
                waker();
            }
        }
    }

    /// When the next request ends; `None` if there is none.
    #[must_use]
    pub fn next_event(&self) -> Option<Duration> {
        self.state().next_event().map(|(at, ..)| at)
    }

    /// The size in bytes of the rounds since the last trim.
    #[must_use]
    pub fn untrimmed_bytes(&self) -> u64 {
        self.state().untrimmed_bytes()
    }

    /// The files of the last finished checkpoint.
    #[must_use]
    pub fn files(&self) -> BTreeMap<FileName, Vec<u8>> {
        self.state().files.clone()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// What a new owner receives.
struct TakenOver {
    epoch: u32,
    cache: MemoryDisk,
    checkpoint: Option<Vec<u8>>,
    replay: crate::Replay,
}
