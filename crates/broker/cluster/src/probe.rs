//! Questions that go through the store, because a link cannot answer them.
//!
//! ```text
//! cluster/knock/<run>      a probe: another server asks whether this process lives; it has a random number,
//! and the process deletes it cluster/answer/<random>  the process has seen the probe with this number
//! cluster/probe/<random>   a server tests whether it can write (`probe_store`)
//! ```
//!
//! A cut line and a machine without power look the same on a link. A probe tells them apart, also if the
//! owner is idle.
//!
//! The deletion of the probe counts as an answer too, because a full store may refuse the other. But it may
//! come late, because Google's storage allows one change a second for each key.
//!
//! A test of the store stands in for a real write, and a store that is full or limits sizes may take the one
//! and refuse the other. So the test has the size of that write, and an owner gives up only if it fails the
//! very test that its successor passes ([`OwnProbe`]).

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;
use milepost_engine::AcquireError;
use milepost_engine_shared::find_owner;
use milepost_shared_store::{Failure, Key, Reply, Request, Store, ask};

use crate::litter::Litter;
use crate::member::{Member, Run};
use crate::messages::Role;
use crate::{Connect, Shared};

/// How often an owner looks for a probe.
const LOOK_INTERVAL: Duration = Duration::from_millis(300);
/// The requests of an answer: a look that just missed the probe, the next one, and the answer itself.
const ANSWER_REQUESTS: u32 = 3;
/// How often the probing server looks for the answer.
const POLL: Duration = Duration::from_millis(100);
/// The least size of a test of the store. It stands for the first objects of a takeover.
pub(crate) const PROBE_BYTES_MIN: usize = 4 << 10;
/// The size of a question.
const TINY_PROBE_BYTES: usize = 5;
/// The pause after a failed test, which may have sent megabytes.
pub(crate) const PROBE_PAUSE: Duration = Duration::from_millis(500);

fn key(folder: &str, number: u64) -> Key {
    Key::new(&format!("cluster/{folder}/{number:020}")).expect("fixed words and a number")
}

fn random() -> Result<u64, Failure> {
    getrandom::u64().map_err(|error| Failure { reason: format!("cannot get random numbers: {error}") })
}

/// The key of the answer to a probe with this content.
fn answer_key(probe: &[u8]) -> Key {
    let number = std::str::from_utf8(probe).ok().and_then(|text| text.parse().ok());
    key("answer", number.unwrap_or_default())
}

/// Answers probes while this server owns the journal or takes it over.
pub(crate) fn answer(shared: &Arc<Shared>) -> io::Result<()> {
    let shared = Arc::clone(shared);
    let answer = move || {
        let mut responder = Responder::new(&shared.connect, shared.me.run, shared.litter.clone());
        loop {
            thread::sleep(LOOK_INTERVAL);
            shared.note_store_standby(responder.store.has_synchronous_standby());
            if shared.state().claimed_role() == Role::Waiting {
                continue;
            }
            if let Err(failure) = responder.look() {
                tracing::debug!("cannot look for questions of other servers: {failure}");
            }
        }
    };
    thread::Builder::new().name("milepost-knocks".into()).spawn(answer).map(drop)
}

/// The side of the process that is asked.
struct Responder {
    store: Box<dyn Store>,
    /// For deletions of the probe, which nothing waits for.
    deleter: Box<dyn Store>,
    probe: Key,
    /// The last answer. It stays as long as its probe does.
    answered: Option<Key>,
    /// Whether the store has confirmed it.
    is_created: bool,
    litter: Litter,
}

impl Responder {
    fn new(connect: &Connect, run: Run, litter: Litter) -> Self {
        Self {
            store: connect(),
            deleter: connect(),
            probe: key("knock", run.0),
            answered: None,
            is_created: false,
            litter,
        }
    }

    fn look(&mut self) -> Result<(), Failure> {
        let answer = read(&mut *self.store, &self.probe)?.map(|probe| answer_key(&probe));
        if let Some(old) = self.answered.take_if(|old| Some(&*old) != answer.as_ref()) {
            self.litter.add(&old);
        }
        // After a deletion that failed, this look has found the probe again.
        self.deleter.take_ended();
        let Some(answer) = answer else { return Ok(()) };
        self.deleter.begin(Request::Delete { key: self.probe.clone() });
        if self.answered.replace(answer.clone()).is_none() || !self.is_created {
            self.is_created = false;
            let created = ask(&mut *self.store, Request::Create { key: answer, bytes: "alive".into() })?;
            self.is_created = created == Reply::Created;
        }
        Ok(())
    }
}

fn read(store: &mut dyn Store, key: &Key) -> Result<Option<Bytes>, Failure> {
    Ok(match ask(store, Request::Get { key: key.clone(), part: None })? {
        Reply::Found(bytes) => Some(bytes),
        _ => None,
    })
}

/// Whether a process owns the journal or takes it over, and reaches the store. It has `base_timeout`, besides
/// the time of its requests.
pub(crate) fn is_answered(
    connect: &Connect,
    litter: &Litter,
    run: Run,
    base_timeout: Duration,
) -> Result<bool, Failure> {
    let mut store = connect();
    let mut second = connect();
    let key = key("knock", run.0);
    let begun = Instant::now();
    let own = Bytes::from(random()?.to_string());
    let created = ask(&mut *store, Request::Create { key: key.clone(), bytes: own.clone() })?;
    let took = begun.elapsed();
    let probe = if created == Reply::Created { own } else { open_probe(&mut *store, &key)? };
    let until = begun + took + answer_time(base_timeout, took, || write_time(&mut *store, litter))?;
    loop {
        thread::sleep(POLL.min(until.saturating_duration_since(Instant::now())));
        let is_last = until <= Instant::now();
        // Side by side, because a takeover waits for both.
        second.begin(Request::Get { key: answer_key(&probe), part: None });
        if read(&mut *store, &key)?.as_ref() != Some(&probe) || is_found(&mut *second)? {
            return Ok(true);
        }
        if is_last {
            return Ok(false);
        }
    }
}

/// The name of the server that owns the journal, if it runs and reaches the store. For programs that are not
/// part of the cluster.
///
/// # Errors
/// The store does not answer.
pub fn running_owner(connect: &Connect) -> Result<Option<String>, Failure> {
    const TIMEOUT: Duration = Duration::from_secs(2);
    let failure = |reason: String| Failure { reason };
    let owner = match find_owner(&mut *connect()) {
        // Nothing tells whom to ask.
        Err(AcquireError::Corrupt { .. }) => None,
        owner => owner.map_err(|error| failure(error.to_string()))?,
    };
    let Some(owner) = owner.and_then(|owner| Member::decode(&owner.about)) else { return Ok(None) };
    let litter =
        Litter::start(connect()).map_err(|error| failure(format!("cannot start a thread: {error}")))?;
    Ok(is_answered(connect, &litter, owner.run, TIMEOUT)?.then_some(owner.name))
}

/// The probe of another server, which serves as well. One that has its answer says nothing about the present,
/// and must go first.
fn open_probe(store: &mut dyn Store, key: &Key) -> Result<Bytes, Failure> {
    let failure = |reason: &str| Failure { reason: reason.to_owned() };
    let probe = read(store, key)?.ok_or_else(|| failure("it refuses to create an object"))?;
    if read(store, &answer_key(&probe))?.is_none() {
        return Ok(probe);
    }
    // The process may have ended before its deletion succeeded.
    ask(store, Request::Delete { key: key.clone() })?;
    Err(failure("the last question was still in the store"))
}

/// Waits for the only read in flight.
fn is_found(store: &mut dyn Store) -> Result<bool, Failure> {
    loop {
        if let Some(ended) = store.take_ended().pop() {
            return Ok(matches!(ended.result?, Reply::Found(_)));
        }
        store.wait(POLL);
    }
}

/// How long the answer to a probe may take. A slow probe may only have waited for the end of an outage, so
/// the store is measured again.
fn answer_time(
    base_timeout: Duration,
    probe: Duration,
    measure: impl FnOnce() -> Result<Duration, Failure>,
) -> Result<Duration, Failure> {
    let request = if probe > base_timeout { probe.min(measure()?) } else { probe };
    Ok(base_timeout + request * ANSWER_REQUESTS)
}

fn write_time(store: &mut dyn Store, litter: &Litter) -> Result<Duration, Failure> {
    let begun = Instant::now();
    probe_store(store, litter, TINY_PROBE_BYTES).map(|()| begun.elapsed())
}

/// Tests whether this server can write an object of this size. A full store still answers reads.
pub(crate) fn probe_store(store: &mut dyn Store, litter: &Litter, size_bytes: usize) -> Result<(), Failure> {
    let key = key("probe", random()?);
    let created = ask(store, Request::Create { key: key.clone(), bytes: vec![0; size_bytes].into() });
    litter.add(&key);
    created.map(drop)
}

/// The owner's own test of the store. It is repeated until it passes, or this is dropped.
pub struct OwnProbe {
    has_passed: Arc<AtomicBool>,
}

impl OwnProbe {
    pub(crate) fn start(shared: &Shared, size_bytes: usize) -> io::Result<Self> {
        let has_passed = Arc::new(AtomicBool::new(false));
        let wanted = Arc::downgrade(&has_passed);
        let mut store = (shared.connect)();
        let litter = shared.litter.clone();
        let identity = Arc::clone(&shared.identity);
        let repeat = move || {
            while let Some(has_passed) = wanted.upgrade() {
                // A standby's test reads too, and so does an idle owner to prove its role.
                match identity
                    .confirm(&mut *store)
                    .and_then(|()| probe_store(&mut *store, &litter, size_bytes))
                {
                    Ok(()) => return has_passed.store(true, Ordering::Relaxed),
                    Err(failure) => tracing::debug!("cannot write to the store: {failure}"),
                }
                thread::sleep(PROBE_PAUSE);
            }
        };
        thread::Builder::new().name("milepost-probe".into()).spawn(repeat)?;
        Ok(Self { has_passed })
    }

    /// Whether the store has taken the object.
    #[must_use]
    pub fn has_passed(&self) -> bool {
        self.has_passed.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests;
