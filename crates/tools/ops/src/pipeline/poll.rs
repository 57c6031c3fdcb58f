//! Reads all addresses at once, so that a slow or unreachable system hides nothing about the others.
//!
//! A *listing* is what one address has shown: the readers at or below it.

use std::collections::BTreeSet;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use milepost_client::Stop;
use milepost_doctor::Finding;
use milepost_model::Timestamp;
use milepost_positions::rules::{Rule, Survey};
use milepost_positions::{Address, Cause, Effort, Listing, Problem, Reader};
use milepost_systems::{Opened, System};

use super::Pipeline;
use crate::{Error, clock};

/// How many addresses are read at the same time.
const THREADS_MAX: usize = 16;
/// How long to wait before checking whether a signal arrived.
const SIGNAL_CHECK: Duration = Duration::from_millis(50);

/// What all addresses showed at one moment.
pub struct Poll {
    /// When the poll began.
    pub time: Timestamp,
    /// The addresses that answered.
    pub listings: Vec<Listing>,
    /// The addresses that could not be read.
    pub failed: Vec<(Address, Problem)>,
}

impl Poll {
    /// Returns the readers, each once, with the names of their systems.
    pub fn readers(&self) -> impl Iterator<Item = (&'static str, &Reader)> {
        // Only different listings can have the same reader, as when one address is below another.
        let may_overlap = self.listings.len() > 1;
        let mut seen = BTreeSet::new();
        let all = self
            .listings
            .iter()
            .flat_map(|listing| listing.readers.iter().map(|reader| (listing.system, reader)));
        all.filter(move |(_, reader)| !may_overlap || seen.insert(&reader.address))
    }

    /// Returns why readers are missing from the poll.
    pub fn errors(&self) -> Vec<Problem> {
        let failed = self.failed.iter().map(|(address, problem)| problem.clone().about(address));
        failed.chain(self.listed_problems(|listing| &listing.missing)).collect()
    }

    /// Returns why facts other than readers are missing from the poll.
    pub fn unseen(&self) -> Vec<Problem> {
        self.listed_problems(|listing| &listing.unseen).collect()
    }

    /// Returns the problems in one field of each listing, each with the address of its listing.
    fn listed_problems(&self, field: fn(&Listing) -> &Vec<Problem>) -> impl Iterator<Item = Problem> {
        self.listings.iter().flat_map(move |listing| {
            field(listing).iter().map(|problem| problem.clone().about(&listing.address))
        })
    }

    /// Runs the rules of each system, and returns each finding with its listing and its rule. Some rules compare with an `earlier` poll.
    pub fn findings(&self, earlier: Option<&Self>) -> Vec<(&Listing, &'static Rule, Finding)> {
        let earlier = earlier.map(|poll| (poll.time, &poll.listings[..]));
        let survey = Survey { earlier, ..Survey::new(self.time, &self.listings) };
        let mut found = Vec::new();
        for listing in &self.listings {
            for rule in System::for_address(&listing.address).map_or(&[][..], |system| system.rules) {
                found.extend(rule.find(listing, &survey).into_iter().map(|finding| (listing, rule, finding)));
            }
        }
        found
    }
}

/// An adapter for each address, which keeps its connection between polls.
pub struct Poller {
    adapters: Vec<(Address, Opened)>,
    stop: Stop,
}

impl Poller {
    /// Opens the adapters. It refuses an invalid address or setting at once, and keeps any other failure for the polls to report.
    pub fn new(pipeline: &Pipeline) -> Result<Self, Error> {
        let open = |address: &Address| match pipeline.open(address) {
            Err(problem) if problem.cause == Cause::Invalid => Err(Error::from(problem.about(address))),
            opened => Ok((address.clone(), opened)),
        };
        Ok(Self {
            adapters: pipeline.addresses.iter().map(open).collect::<Result<_, _>>()?,
            stop: pipeline.session.stop.clone(),
        })
    }

    /// Reads all addresses. After an error the poller has no adapters left, because the abandoned thread owns them.
    pub fn poll(&mut self, effort: Effort) -> Result<Poll, Error> {
        let mut adapters = std::mem::take(&mut self.adapters);
        let time = clock::now();
        let (adapters, results) = run_until_stopped(&self.stop, move || {
            let mut results = read_all(&mut adapters, effort);
            reread_overtaken(&mut adapters, &mut results, effort);
            (adapters, results)
        })?;
        self.adapters = adapters;

        let mut poll = Poll { time, listings: Vec::new(), failed: Vec::new() };
        for ((address, _), result) in self.adapters.iter().zip(results) {
            match result {
                Ok(listing) => poll.listings.push(listing),
                Err(problem) => poll.failed.push((address.clone(), problem)),
            }
        }
        Ok(poll)
    }
}

/// Reads each address again whose listing another one has overtaken.
///
/// The addresses are not read at quite the same moment. A connector that is read after its PostgreSQL server can therefore seem to be
/// beyond the end of that server's log.
fn reread_overtaken(
    adapters: &mut [(Address, Opened)],
    results: &mut [Result<Listing, Problem>],
    effort: Effort,
) {
    for (index, (_, adapter)) in adapters.iter_mut().enumerate() {
        let Ok(adapter) = adapter else { continue };
        let Ok(listing) = &results[index] else { continue };
        if results.iter().flatten().any(|other| milepost_systems::is_overtaken(listing, other)) {
            results[index] = adapter.read(effort);
        }
    }
}

/// Reads all addresses on a few threads, and returns the results in the order of the adapters.
fn read_all(adapters: &mut [(Address, Opened)], effort: Effort) -> Vec<Result<Listing, Problem>> {
    let mut results: Vec<_> = adapters.iter().map(|_| Err(Problem::other("it was not read"))).collect();
    let threads = adapters.len().min(THREADS_MAX);
    let queue = Mutex::new(adapters.iter_mut().zip(&mut results));
    let next = || queue.lock().unwrap_or_else(PoisonError::into_inner).next();
    thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                while let Some(((_, adapter), result)) = next() {
                    *result = match adapter {
                        Ok(adapter) => adapter.read(effort),
                        Err(problem) => Err(problem.clone()),
                    };
                }
            });
        }
    });
    results
}

/// Runs work on another thread, and waits for its result. At a signal it abandons the thread, so the work must only read.
pub(crate) fn run_until_stopped<T: Send + 'static>(
    stop: &Stop,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Error> {
    let (sender, receiver) = mpsc::sync_channel(1);
    // Sending fails only if the work was abandoned.
    let spawned = thread::Builder::new().name("poll".to_owned()).spawn(move || drop(sender.send(work())));
    spawned.map_err(|error| Error::Failed(format!("cannot start a thread: {error}")))?;
    loop {
        let received = receiver.recv_timeout(SIGNAL_CHECK);
        if stop.is_set() {
            return Err(Error::Stopped);
        }
        match received {
            Ok(result) => return Ok(result),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => {
                return Err(Error::Failed("a thread has failed".to_owned()));
            }
        }
    }
}
