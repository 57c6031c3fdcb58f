//! The simulated store fulfils the contracts of all engines and of shared storage.

use super::*;
use crate::JournalState;
use crate::conformance::{Requests, SharedTestStorage, TestStorage, entry};

/// A store whose clock a check moves.
struct Clocked {
    store: SimulatedStore,
    settings: StoreSettings,
    now: Duration,
}

impl Clocked {
    fn new(settings: StoreSettings) -> Self {
        Self { store: SimulatedStore::new(7, settings), settings, now: Duration::ZERO }
    }
}

impl TestStorage for Clocked {
    fn open(&mut self) -> Result<Engine, AcquireError> {
        self.store.open()
    }

    fn pass_time(&mut self) {
        self.now += Duration::from_millis(10);
        self.store.advance_to(self.now);
    }
}

impl SharedTestStorage for Clocked {
    fn set_requests(&mut self, requests: Requests) {
        let percent = |wanted| if requests == wanted { 100 } else { 0 };
        self.store.configure(StoreSettings {
            refused_percent: percent(Requests::Fail),
            unanswered_percent: percent(Requests::LoseTheirAnswer),
            ..self.settings
        });
    }
}

mod steady {
    use super::*;
    fn fresh() -> Clocked {
        Clocked::new(StoreSettings::default())
    }
    crate::engine_tests!(fresh);
    crate::shared_store_tests!(fresh);
}

/// Requests overtake each other, fail now and then, and lose answers.
mod troubled {
    use super::*;
    fn fresh() -> Clocked {
        Clocked::new(StoreSettings {
            slow_percent: 30,
            refused_percent: 10,
            unanswered_percent: 10,
            rounds_in_flight: 5,
            ..StoreSettings::default()
        })
    }
    crate::engine_tests!(fresh);
}

#[test]
fn three_rounds_take_as_long_as_one() {
    let store = SimulatedStore::new(1, StoreSettings::default());
    let mut engine = store.open().unwrap();
    for tag in 0..3 {
        engine.journal.submit(vec![entry(1, tag, b"x")]);
    }
    assert_eq!((engine.journal.free_slots(), store.next_event()), (0, Some(Duration::from_millis(50))));
    store.advance_to(Duration::from_millis(49));
    assert_eq!(engine.journal.poll(), JournalState::Durable(crate::RoundNumber(0)));
    store.advance_to(Duration::from_millis(50));
    assert_eq!(engine.journal.poll(), JournalState::Durable(crate::RoundNumber(3)));
    assert_eq!(store.next_event(), None);
}

#[test]
fn a_store_that_is_down_cannot_be_taken_over() {
    let store = SimulatedStore::new(1, StoreSettings { refused_percent: 100, ..StoreSettings::default() });
    assert!(matches!(store.open(), Err(AcquireError::Io { .. })));
    store.configure(StoreSettings::default());
    assert_eq!(store.open().unwrap().journal.epoch(), 1);
}
