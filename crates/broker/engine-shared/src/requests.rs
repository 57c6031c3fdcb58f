//! Requests of a thread that waits for their answers.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use milepost_engine::{AcquireError, Place};
use milepost_shared_store::{Failure, Key, Reply, Request, Store};

use crate::codec::Invalid;
use crate::inventory::Inventory;
use crate::keys::{self, ObjectRef};
use crate::object::Object;

/// How often a request is sent before the attempt is given up. The next attempt begins anew.
const ATTEMPTS: usize = 20;
/// How many objects are read at the same time.
const READS_IN_FLIGHT: usize = 32;
/// After this many failed reads in a row, the attempt is given up. One broken connection can fail all that
/// are in flight.
const FAILED_READS_MAX: usize = READS_IN_FLIGHT + 4;
/// The pause after a failure.
const PAUSE: Duration = Duration::from_millis(100);
const WAIT: Duration = Duration::from_secs(1);

/// What an operator can do when the store has lost something.
pub(crate) const REMEDY: &str = "restore the store from a backup, or go on without what is lost: stop all servers, and run milepost cluster \
                                 accept-loss";
pub(crate) const MISSING: &str = "the object is missing";

/// Tells the operator that a part with live records is missing or too short.
pub(crate) fn log_lost_part(store: &dyn Store, part: ObjectRef) {
    let key = keys::part(part);
    let store = store.place();
    tracing::error!(
        "the store {store} lacks {key}, so its records cannot be read; unless another server has taken over, {REMEDY}"
    );
}

/// Who has the place of an object that was to be created.
pub(crate) enum Outcome {
    /// The object was created, by this attempt or an earlier request of it.
    Created,
    /// There is another one.
    Taken(Object),
}

/// A store that is asked one question after the other.
pub(crate) struct Requests<'s>(pub(crate) &'s mut dyn Store);

impl Requests<'_> {
    /// Sends a request that changes nothing, and repeats it after a failure.
    pub(crate) fn ask(&mut self, request: &Request) -> Result<Reply, AcquireError> {
        let mut failure = None;
        for _ in 0..ATTEMPTS {
            match milepost_shared_store::ask(self.0, request.clone()) {
                Ok(reply) => return Ok(reply),
                Err(failed) => {
                    failure = Some(failed);
                    self.0.wait(PAUSE);
                }
            }
        }
        Err(self.unavailable(failure))
    }

    /// Creates an object, or finds out what is there. After an unclear answer only a look at the object
    /// tells.
    pub(crate) fn create(&mut self, key: &Key, object: &Object) -> Result<Outcome, AcquireError> {
        let bytes = object.encode();
        let mut failure = None;
        for _ in 0..ATTEMPTS {
            let request = Request::Create { key: key.clone(), bytes: bytes.clone() };
            let result = milepost_shared_store::ask(self.0, request);
            if result == Ok(Reply::Created) {
                return Ok(Outcome::Created);
            }
            failure = result.err();
            // If it is missing, the request may still arrive. Sending the same bytes again does no harm.
            if let Some(found) = self.find(key)? {
                let is_ours = found.attempt == object.attempt;
                return Ok(if is_ours { Outcome::Created } else { Outcome::Taken(found) });
            }
        }
        Err(self.unavailable(failure))
    }

    /// Creates an object whose key nobody else uses.
    pub(crate) fn upload(&mut self, key: &Key, bytes: &Bytes) -> Result<(), AcquireError> {
        let mut failure = None;
        for _ in 0..ATTEMPTS {
            let result = milepost_shared_store::ask(
                self.0,
                Request::Create { key: key.clone(), bytes: bytes.clone() },
            );
            let look = Request::Get { key: key.clone(), part: Some(0..1) };
            if result == Ok(Reply::Created) || matches!(self.ask(&look)?, Reply::Found(_)) {
                return Ok(());
            }
            failure = result.err();
        }
        Err(self.unavailable(failure))
    }

    /// The object with this key, if it exists.
    pub(crate) fn find(&mut self, key: &Key) -> Result<Option<Object>, AcquireError> {
        match self.ask(&Request::Get { key: key.clone(), part: None })? {
            Reply::Found(bytes) => self.decode(key, bytes).map(Some),
            _ => Ok(None),
        }
    }

    /// The object with this key, which must exist.
    pub(crate) fn get(&mut self, key: &Key) -> Result<Object, AcquireError> {
        self.find(key)?.ok_or_else(|| self.corrupt(key, MISSING))
    }

    /// All of these objects, which must exist. Reads several at the same time.
    pub(crate) fn get_all(&mut self, keys: &[Key]) -> Result<Vec<Object>, AcquireError> {
        let found = self.find_all(keys)?;
        let missing = keys.iter().zip(&found).filter(|(_, object)| object.is_none());
        self.refuse_missing(&missing.map(|(key, _)| key.clone()).collect())?;
        Ok(found.into_iter().flatten().collect())
    }

    /// Returns the keys among `keys` whose objects the store lacks. Local copies do not count.
    pub(crate) fn missing(&mut self, keys: &BTreeSet<Key>) -> Result<BTreeSet<Key>, AcquireError> {
        let inventory = Inventory::begin(self.0, keys, BTreeSet::new());
        self.finish(inventory)
    }

    /// Waits for an inventory that has begun on this connection, and returns the missing objects.
    pub(crate) fn finish(&mut self, mut inventory: Inventory) -> Result<BTreeSet<Key>, AcquireError> {
        let mut failures = 0;
        while !inventory.is_done() {
            self.0.wait(WAIT);
            for ended in self.0.take_ended() {
                inventory.answered(self.0, &ended);
                failures = if ended.result.is_ok() { 0 } else { failures + 1 };
                if failures > ATTEMPTS {
                    return Err(self.unavailable(ended.result.err()));
                }
            }
        }
        Ok(inventory.finish().missing)
    }

    /// Fails unless the store has all of these objects.
    pub(crate) fn require(&mut self, keys: &BTreeSet<Key>) -> Result<(), AcquireError> {
        let missing = self.missing(keys)?;
        self.refuse_missing(&missing)
    }

    /// The error that names these objects, if there are any.
    pub(crate) fn refuse_missing(&self, missing: &BTreeSet<Key>) -> Result<(), AcquireError> {
        match missing.first().zip(missing.last()) {
            None => Ok(()),
            Some((first, last)) if first == last => Err(self.corrupt(first, MISSING)),
            Some((first, last)) => {
                let more = missing.len() - 1;
                Err(self.corrupt(first, &format!("{MISSING}, as are {more} more up to {last}")))
            }
        }
    }

    /// Sends two requests at once, in this order, and repeats neither. Returns their replies if both succeed.
    pub(crate) fn try_both(&mut self, requests: [Request; 2]) -> Option<[Reply; 2]> {
        let ids = requests.map(|request| self.0.begin(request));
        let mut results = BTreeMap::new();
        while !ids.iter().all(|id| results.contains_key(id)) {
            self.0.wait(WAIT);
            results.extend(self.0.take_ended().into_iter().map(|ended| (ended.id, ended.result)));
        }
        let [first, second] = ids.map(|id| results.remove(&id)?.ok());
        Some([first?, second?])
    }

    /// Each of these objects, if it exists.
    pub(crate) fn find_all(&mut self, keys: &[Key]) -> Result<Vec<Option<Object>>, AcquireError> {
        let reads: Vec<_> = keys.iter().map(|key| Request::Get { key: key.clone(), part: None }).collect();
        let found = keys.iter().zip(self.read_all(&reads)?);
        found.map(|(key, bytes)| bytes.map(|bytes| self.decode(key, bytes)).transpose()).collect()
    }

    /// The bytes that each of these reads finds. Sends several at the same time, and gives up when many in a
    /// row have failed.
    pub(crate) fn read_all(&mut self, reads: &[Request]) -> Result<Vec<Option<Bytes>>, AcquireError> {
        let mut found = vec![None; reads.len()];
        let mut in_flight = BTreeMap::new();
        let mut next = 0;
        let mut failures = 0;
        while next < reads.len() || !in_flight.is_empty() {
            while in_flight.len() < READS_IN_FLIGHT && next < reads.len() {
                in_flight.insert(self.0.begin(reads[next].clone()), next);
                next += 1;
            }
            self.0.wait(WAIT);
            for ended in self.0.take_ended() {
                let Some(index) = in_flight.remove(&ended.id) else { continue };
                failures = if ended.result.is_ok() { 0 } else { failures + 1 };
                match ended.result {
                    Ok(Reply::Found(bytes)) => found[index] = Some(bytes),
                    Ok(_) => {}
                    Err(failure) if failures > FAILED_READS_MAX => {
                        return Err(self.unavailable(Some(failure)));
                    }
                    Err(_) => _ = in_flight.insert(self.0.begin(reads[index].clone()), index),
                }
            }
        }
        Ok(found)
    }

    fn decode(&self, key: &Key, bytes: Bytes) -> Result<Object, AcquireError> {
        Object::decode(bytes).map_err(|invalid| self.invalid(key, &invalid))
    }

    pub(crate) fn invalid(&self, key: &Key, invalid: &Invalid) -> AcquireError {
        match invalid {
            Invalid::Version(version) => AcquireError::Version {
                found: format!("version {version} of {key}"),
                expected: "an earlier version".to_owned(),
            },
            Invalid::Damaged => self.corrupt(key, "the object is damaged"),
        }
    }

    pub(crate) fn corrupt(&self, key: &Key, reason: &str) -> AcquireError {
        let place = Place { path: format!("{}/{key}", self.0.place()), position: None };
        AcquireError::Corrupt { place, reason: format!("{reason}; {REMEDY}") }
    }

    fn unavailable(&self, failure: Option<Failure>) -> AcquireError {
        let reason =
            failure.map_or_else(|| "it refuses to create an object".to_owned(), |failure| failure.reason);
        AcquireError::Io {
            action: format!("use the store {}", self.0.place()),
            source: std::io::Error::other(reason),
        }
    }
}
