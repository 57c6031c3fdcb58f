//! The storage engine of clusters on real stores: the suite of all engines, and that of shared storage.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use libtest_mimic::Trial;
use milepost_engine::conformance::{self, Requests, SharedTestStorage, TestStorage};
use milepost_engine::{AcquireError, Engine, MemoryDisk, MemoryEngine};
use milepost_engine_shared::{Contender, VolumeSettings, take_over};
use milepost_shared_store::{Ended, Failure, Reply, Request, RequestId, Store, Waker};
use milepost_store_backends::RemoteStore;

use crate::process::Missing;
use crate::trial;

/// Opens an empty store with this name on a server.
pub(crate) type Fresh = Arc<dyn Fn(&str) -> RemoteStore + Send + Sync>;

macro_rules! checks {
    ($($check:ident)*) => {
        const CHECKS: &[(&str, fn(&mut Cluster))] = &[$((stringify!($check), |cluster| conformance::$check(cluster))),*];
    };
}

checks! {
    new_storage_is_empty
    rounds_come_back_whole_and_in_order
    rounds_of_every_size_come_back
    rounds_in_flight_complete_in_order
    trimmed_rounds_are_removed_and_numbers_continue
    many_rounds_with_trims_between
    ownership_is_proven
    files_are_written_read_and_truncated
    files_are_listed_and_removed
    checkpoints_replace_the_document
    the_newest_downloads_stay_local
    a_second_opener_takes_over
    rounds_in_flight_at_a_takeover_are_kept_or_not_acknowledged
    a_replaced_owner_gets_no_proof
    a_replaced_owner_publishes_no_checkpoint
    a_replaced_owner_removes_no_file
    an_outage_delays_rounds_and_loses_none
    unanswered_writes_count_once
}

/// A test for each check. Each has a store of its own.
pub(crate) fn trials(server: &str, fresh: &Result<Fresh, &Missing>) -> Vec<Trial> {
    let run_check = |(name, check): &(&'static str, fn(&mut Cluster))| {
        let (name, check) = (*name, *check);
        let test = fresh.clone().map(|fresh| {
            move || {
                check(&mut Cluster {
                    store: fresh(name),
                    requests: Arc::new(Mutex::new(Requests::Succeed)),
                    attempts: 0,
                });
            }
        });
        trial(&format!("{server}::engine::{name}"), test)
    };
    CHECKS.iter().map(run_check).collect()
}

/// Servers that take the journal over from each other.
struct Cluster {
    store: RemoteStore,
    requests: Arc<Mutex<Requests>>,
    attempts: u128,
}

impl TestStorage for Cluster {
    fn open(&mut self) -> Result<Engine, AcquireError> {
        self.attempts += 1;
        let node = format!("node-{}", self.attempts);
        let contender = Contender { node, about: Bytes::new(), attempt: self.attempts };
        let connect = || -> Box<dyn Store> {
            let requests = Arc::clone(&self.requests);
            Box::new(Unreliable {
                store: self.store.connect(),
                requests,
                last: 0,
                in_flight: Vec::new(),
                ended: Vec::new(),
            })
        };
        let cache = MemoryEngine::open(&MemoryDisk::new())?.segments;
        take_over(&connect, cache, &contender, VolumeSettings::default())
    }
}

impl SharedTestStorage for Cluster {
    fn set_requests(&mut self, requests: Requests) {
        *self.requests.lock().unwrap() = requests;
    }
}

/// A connection that loses requests or answers when it is told to.
struct Unreliable {
    store: Box<dyn Store>,
    requests: Arc<Mutex<Requests>>,
    last: u64,
    /// The numbers here and in the store.
    in_flight: Vec<(RequestId, RequestId)>,
    ended: Vec<Ended>,
}

fn lost() -> Result<Reply, Failure> {
    Err(Failure { reason: "the network is down".to_owned() })
}

impl Store for Unreliable {
    fn begin(&mut self, request: Request) -> RequestId {
        self.last += 1;
        let id = RequestId(self.last);
        match *self.requests.lock().unwrap() {
            Requests::Fail => self.ended.push(Ended { id, result: lost() }),
            Requests::Succeed | Requests::LoseTheirAnswer => {
                self.in_flight.push((id, self.store.begin(request)));
            }
        }
        id
    }

    fn take_ended(&mut self) -> Vec<Ended> {
        for Ended { id, result } in self.store.take_ended() {
            let index = self.in_flight.iter().position(|(_, inner)| *inner == id).unwrap();
            let (id, _) = self.in_flight.swap_remove(index);
            let is_lost = *self.requests.lock().unwrap() == Requests::LoseTheirAnswer;
            let result = if is_lost && result == Ok(Reply::Created) { lost() } else { result };
            self.ended.push(Ended { id, result });
        }
        std::mem::take(&mut self.ended)
    }

    fn wait(&mut self, longest: Duration) {
        if self.ended.is_empty() {
            self.store.wait(longest);
        }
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
