//! Reads all addresses at once, so that a slow or unreachable system hides nothing about the others.
//!
//! A *listing* is what one address has shown: the readers at or below it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use milepost_client::Stop;
use milepost_doctor::Finding;
use milepost_model::Timestamp;
use milepost_positions::rules::{Rule, Survey};
use milepost_positions::{Adapter, Address, Cause, Effort, Listing, Problem, Reader};
use milepost_systems::{Opened, System, Workers};

use super::Pipeline;
use crate::Error;

/// The poller reopens an adapter after this many failed polls in a row, because a certificate may be new.
const FAILURES_BEFORE_REOPENING: u32 = 4;
/// How many addresses are read at the same time.
const THREADS_MAX: usize = 16;
/// How long to wait before checking whether a signal arrived.
const SIGNAL_CHECK: Duration = Duration::from_millis(50);

/// What all addresses showed at one moment.
#[derive(Default)]
pub struct Poll {
    /// When the poll began.
    pub time: Timestamp,
    /// The addresses that answered. Passwords in lanes and positions are masked.
    pub listings: Vec<Listing>,
    /// The listings that have such passwords, as they were read.
    unmasked: Vec<Listing>,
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

    /// Returns one of the listings with its passwords, for a history.
    pub(crate) fn unmasked_listing<'a>(&'a self, listing: &'a Listing) -> &'a Listing {
        self.unmasked.iter().find(|unmasked| unmasked.address == listing.address).unwrap_or(listing)
    }

    /// Returns one of the readers with its passwords, for a snapshot or a copy.
    pub(crate) fn unmasked_reader<'a>(&'a self, reader: &'a Reader) -> &'a Reader {
        let mut readers = self.unmasked.iter().flat_map(|listing| &listing.readers);
        readers.find(|unmasked| unmasked.address == reader.address).unwrap_or(reader)
    }

    fn add_listing(&mut self, listing: Listing) {
        match listing.with_masked_passwords() {
            Some(masked) => {
                self.listings.push(masked);
                self.unmasked.push(listing);
            }
            None => self.listings.push(listing),
        }
    }

    /// Whether no address could be read.
    pub(crate) const fn has_failed_wholly(&self) -> bool {
        self.listings.is_empty() && !self.failed.is_empty()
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

    /// Runs the wanted rules of each system, and returns each finding with its listing and its rule. Some
    /// rules compare with an `earlier` poll.
    pub fn findings(
        &self,
        earlier: Option<&Self>,
        is_wanted: impl Fn(&Listing, &Rule) -> bool,
    ) -> Vec<(&Listing, &'static Rule, Finding)> {
        let earlier = earlier.map(|poll| (poll.time, &poll.listings[..]));
        let survey = Survey { earlier, ..Survey::new(self.time, &self.listings) };
        let mut found = Vec::new();
        for listing in &self.listings {
            let rules = System::for_address(&listing.address).map_or(&[][..], |system| system.rules);
            for rule in rules.iter().filter(|rule| is_wanted(listing, rule)) {
                found.extend(rule.find(listing, &survey).into_iter().map(|finding| (listing, rule, finding)));
            }
        }
        found
    }
}

/// An adapter for each address, which keeps its connection between polls.
pub struct Poller {
    pipeline: Pipeline,
    /// An address has no adapter after a refusal, so that the next poll reads its credentials again.
    adapters: BTreeMap<Address, Box<dyn Adapter>>,
    /// How many polls of each adapter have failed in a row.
    failures: BTreeMap<Address, u32>,
}

impl Poller {
    /// Opens the adapters. It refuses an invalid address or setting, and leaves any other failure to the
    /// polls.
    pub fn new(pipeline: &Pipeline) -> Result<Self, Error> {
        let mut poller = Self::unopened(pipeline.clone());
        for address in &pipeline.addresses {
            match pipeline.open(address) {
                Ok(adapter) => {
                    poller.adapters.insert(address.clone(), adapter);
                }
                Err(problem) if problem.cause == Cause::Invalid => return Err(problem.about(address).into()),
                Err(_) => {}
            }
        }
        Ok(poller)
    }

    /// Makes a poller whose first poll opens the adapters.
    pub const fn unopened(pipeline: Pipeline) -> Self {
        Self { pipeline, adapters: BTreeMap::new(), failures: BTreeMap::new() }
    }

    pub(crate) const fn pipeline(&self) -> &Pipeline {
        &self.pipeline
    }

    /// Reads all addresses. It fails only after a stop, or if it has no thread.
    pub fn poll(&mut self, effort: Effort) -> Result<Poll, Error> {
        let mut adapters = self.take_adapters();
        let session = &self.pipeline.session;
        let mut poll = Poll { time: session.clock.now(), ..Poll::default() };

        let (adapters, results) = run_until_stopped(&session.stop, move || {
            let mut results = read_all(&mut adapters, effort);
            reread_overtaken(&mut adapters, &mut results, effort);
            (adapters, results)
        })?;

        for ((address, adapter), result) in adapters.into_iter().zip(results) {
            if let Ok(adapter) = adapter {
                self.keep_if_usable(&address, adapter, result.as_ref().err());
            }
            match result {
                Ok(listing) => poll.add_listing(listing),
                Err(problem) => poll.failed.push((address, problem)),
            }
        }
        Ok(poll)
    }

    /// Keeps an adapter for the next poll, with what it has learned, unless it may need new credentials.
    fn keep_if_usable(&mut self, address: &Address, adapter: Box<dyn Adapter>, problem: Option<&Problem>) {
        let earlier_failures = self.failures.remove(address).unwrap_or_default();
        if let Some(problem) = problem {
            let failures = earlier_failures + 1;
            if problem.cause == Cause::Denied || failures >= FAILURES_BEFORE_REOPENING {
                return;
            }
            self.failures.insert(address.clone(), failures);
        }
        self.adapters.insert(address.clone(), adapter);
    }

    /// Polls like [`Poller::poll`], and turns an error into a failure of each address.
    pub(crate) fn poll_or_fail_all(&mut self, effort: Effort) -> Poll {
        self.poll(effort).unwrap_or_else(|error| {
            let problem = error.into_problem();
            let failed = self.pipeline.addresses.iter().map(|address| (address.clone(), problem.clone()));
            Poll { time: self.pipeline.session.clock.now(), failed: failed.collect(), ..Poll::default() }
        })
    }

    /// Returns the adapter of each address, and opens those that are missing.
    fn take_adapters(&mut self) -> Vec<(Address, Opened)> {
        if self.adapters.len() < self.pipeline.addresses.len() {
            self.pipeline.read_settings_again();
        }

        let mut adapters = Vec::new();
        for address in &self.pipeline.addresses {
            let adapter = match self.adapters.remove(address) {
                Some(adapter) => Ok(adapter),
                None => self.pipeline.open(address),
            };
            adapters.push((address.clone(), adapter));
        }
        adapters
    }
}

/// Reads each address again whose listing another one has overtaken.
///
/// The addresses are not read at quite the same moment. A connector that is read after its PostgreSQL server
/// can therefore seem to be beyond the end of that server's log.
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
    Workers::new(THREADS_MAX).map(adapters, |(_, adapter)| match adapter {
        Ok(adapter) => adapter.read(effort),
        Err(problem) => Err(problem.clone()),
    })
}

/// Runs work on another thread, and waits for its result. At a signal it abandons the thread, so the work
/// must only read.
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
