//! Probes of the owner and of the store, on a store that refuses deletions.

use std::sync::atomic::{AtomicBool, Ordering};

use milepost_shared_store::{Ended, RequestId, SimulatedStore, StoreFaults, Waker};

use super::*;

/// Long enough for a busy machine; only a failure waits for it.
const TIMEOUT: Duration = Duration::from_secs(120);
const RUN: Run = Run(7);

/// A connection whose deletions fail while the flag is set.
struct Throttled {
    store: Box<dyn Store>,
    refuses: Arc<AtomicBool>,
    refused: Vec<Ended>,
}

impl Store for Throttled {
    fn begin(&mut self, request: Request) -> RequestId {
        if matches!(request, Request::Delete { .. }) && self.refuses.load(Ordering::SeqCst) {
            let (id, reason) = (RequestId(0), "429 Too Many Requests".to_owned());
            self.refused.push(Ended { id, result: Err(Failure { reason }) });
            return id;
        }
        self.store.begin(request)
    }

    fn take_ended(&mut self) -> Vec<Ended> {
        self.refused.drain(..).chain(self.store.take_ended()).collect()
    }

    fn wait(&mut self, longest: Duration) {
        self.store.wait(longest);
    }

    fn set_waker(&mut self, waker: Waker) {
        self.store.set_waker(waker);
    }

    fn place(&self) -> String {
        self.store.place()
    }

    fn connections_opened(&self) -> u64 {
        self.store.connections_opened()
    }
}

struct World {
    store: SimulatedStore,
    refuses: Arc<AtomicBool>,
    connect: Connect,
    litter: Litter,
}

impl World {
    fn refusing_deletions() -> Self {
        let store =
            SimulatedStore::new(1, StoreFaults { request_time: Duration::ZERO, ..StoreFaults::default() });
        let refuses = Arc::new(AtomicBool::new(true));
        let (inner, flag) = (store.clone(), Arc::clone(&refuses));
        let connect: Connect = Arc::new(move || {
            Box::new(Throttled { store: inner.connect(), refuses: Arc::clone(&flag), refused: Vec::new() })
        });
        Self { litter: Litter::start(store.connect()).unwrap(), store, refuses, connect }
    }

    fn probe(&self, timeout: Duration) -> Result<bool, Failure> {
        is_answered(&self.connect, &self.litter, RUN, timeout)
    }

    /// Probes while the owner does something again and again.
    fn probe_while(&self, mut owner: impl FnMut()) -> Result<bool, Failure> {
        thread::scope(|scope| {
            let probing = scope.spawn(|| self.probe(TIMEOUT));
            while !probing.is_finished() {
                owner();
                thread::sleep(POLL);
            }
            probing.join().unwrap()
        })
    }

    fn wait_until_empty(&self) {
        let begun = Instant::now();
        while !self.store.objects().is_empty() {
            assert!(begun.elapsed() < TIMEOUT, "{:?}", self.store.objects());
            thread::sleep(POLL);
        }
    }
}

#[test]
fn a_probe_of_the_store_needs_no_deletion_and_leaves_nothing() {
    let world = World::refusing_deletions();
    assert_eq!(probe_store(&mut *(world.connect)(), &world.litter, PROBE_BYTES_MIN), Ok(()));
    world.wait_until_empty();
}

#[test]
fn a_probe_is_answered_before_it_can_be_deleted_and_leaves_nothing() {
    let world = World::refusing_deletions();
    let mut responder = Responder::new(&world.connect, RUN, world.litter.clone());
    assert_eq!(world.probe_while(|| responder.look().unwrap()), Ok(true));
    world.refuses.store(false, Ordering::SeqCst);
    for _ in 0..3 {
        responder.look().unwrap();
    }
    world.wait_until_empty();
}

#[test]
fn an_old_answer_does_not_keep_a_dead_owner() {
    let world = World::refusing_deletions();
    let mut responder = Responder::new(&world.connect, RUN, world.litter.clone());
    assert_eq!(world.probe_while(|| responder.look().unwrap()), Ok(true));
    world.probe(Duration::ZERO).unwrap_err();
    world.refuses.store(false, Ordering::SeqCst);
    world.probe(Duration::ZERO).unwrap_err();
    assert_eq!(world.probe(Duration::ZERO), Ok(false));
    assert_eq!(world.probe(Duration::ZERO), Ok(false), "the probe of another server serves as well");
}

#[test]
fn the_deletion_of_a_probe_is_an_answer() {
    let world = World::refusing_deletions();
    let delete =
        || _ = ask(&mut *world.store.connect(), Request::Delete { key: key("knock", RUN.0) }).unwrap();
    assert_eq!(world.probe_while(delete), Ok(true));
}

#[test]
fn a_look_without_a_probe_is_one_request() {
    let world = World::refusing_deletions();
    Responder::new(&world.connect, RUN, world.litter.clone()).look().unwrap();
    assert_eq!(world.store.requests(), 1);
}

#[test]
fn only_a_store_that_is_still_slow_gives_the_owner_more_time() {
    let ms = Duration::from_millis;
    assert_eq!(answer_time(ms(700), ms(50), || panic!("a quick probe is enough")), Ok(ms(850)));
    assert_eq!(answer_time(ms(700), ms(15_000), || Ok(ms(100))), Ok(ms(1_000)));
    assert_eq!(answer_time(ms(700), ms(3_000), || Ok(ms(6_000))), Ok(ms(9_700)));
}
