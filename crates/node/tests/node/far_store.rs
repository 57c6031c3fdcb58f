//! Brokers over one store far away: rounds take 50 ms, requests fail now and then, and one broker takes over from another.

use std::time::Duration;

use milepost_engine::{SimulatedStore, StoreSettings};
use milepost_wire::Request;

use crate::node::harness::{Broker, Client, Frame};

/// How finely time passes.
const TICK_MS: u64 = 5;
/// No response takes longer than `offsets.commit.timeout.ms` and a few rounds.
pub(crate) const PATIENCE_MS: u64 = 6_000;

/// Requests overtake each other, fail, and lose their answers.
pub(crate) const TROUBLED: StoreSettings = StoreSettings {
    request_time: Duration::from_millis(50),
    slow_percent: 20,
    refused_percent: 10,
    unanswered_percent: 10,
    rounds_in_flight: 3,
};

/// The store and the brokers that use it, of which one owns the journal.
pub(crate) struct FarStore {
    pub(crate) store: SimulatedStore,
    now_ms: u64,
    pub(crate) brokers: Vec<Broker>,
}

impl FarStore {
    /// One broker on an empty store. It admits requests.
    pub(crate) fn start(seed: u64, settings: StoreSettings) -> Self {
        let store = SimulatedStore::new(seed, settings);
        let broker = Broker::start_on(store.open().expect("the store answers"));
        let mut far = Self { store, now_ms: 0, brokers: vec![broker] };
        far.pass_ms(1_000);
        far
    }

    pub(crate) fn now_ms(&self) -> u64 {
        self.now_ms
    }

    pub(crate) fn pass_ms(&mut self, ms: u64) {
        for _ in 0..ms.div_ceil(TICK_MS) {
            self.now_ms += TICK_MS;
            self.store.advance_to(Duration::from_millis(self.now_ms));
            self.brokers.iter_mut().for_each(|broker| broker.pass_ms(TICK_MS));
        }
    }

    /// Another process takes over. Returns its number.
    pub(crate) fn start_another(&mut self) -> usize {
        self.brokers.push(Broker::start_on(self.store.open().expect("the store answers")));
        self.brokers.len() - 1
    }

    /// A running broker takes over.
    pub(crate) fn acquire(&mut self, broker: usize) {
        let engine = self.store.open().expect("the store answers");
        self.brokers[broker].acquire(engine);
    }

    /// Asks a broker and waits for its response.
    pub(crate) fn ask<'a, R: Request<'a>>(&mut self, broker: usize, version: i16, request: &R) -> Frame {
        let client = self.brokers[broker].main();
        self.brokers[broker].send(client, version, request);
        self.answer(broker, client)
    }

    pub(crate) fn answer(&mut self, broker: usize, client: Client) -> Frame {
        for _ in 0..PATIENCE_MS / TICK_MS {
            if let Some(frame) = self.brokers[broker].answer(client) {
                return frame;
            }
            self.pass_ms(TICK_MS);
        }
        panic!("a request waits for ever");
    }
}
