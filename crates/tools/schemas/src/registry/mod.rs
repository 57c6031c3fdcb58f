//! Gets schemas from a registry with Confluent's API, and keeps them. It only reads, and asks no host but those of its endpoints.

mod lookup;

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use milepost_http::{Client, Tls};

use self::lookup::{Learned, Lookup};
use crate::Schema;

/// Twice the longest schema, because JSON escapes the quotes in its text.
const ANSWER_BYTES_MAX: u64 = 2 << 20;
/// The schemas that are kept, and their text. The oldest ones leave first.
const KEPT_MAX: usize = 256;
const KEPT_BYTES_MAX: usize = 2 << 20;
/// How long failures and the list of contexts are remembered.
const PAUSE: Duration = Duration::from_secs(60);
/// The failed lookups within one pause. Binary data of other kinds can look like any number of ids.
const FAILURES_MAX: usize = 250;
/// A reason may quote a name from the schema.
const REASON_CHARS_MAX: usize = 300;

/// One server of a registry. It has no `Debug`, because its headers hold secrets.
#[derive(Clone)]
pub struct Endpoint {
    /// Its address, without a login or a slash at the end.
    pub url: String,
    /// The headers of each request, such as `authorization`.
    pub headers: Vec<(&'static str, String)>,
}

/// A registry, for any number of threads.
pub struct Registry {
    endpoints: Vec<Endpoint>,
    client: Client,
    timeout: Duration,
    kept: Mutex<VecDeque<Kept>>,
    /// Held during a lookup, so that many callers cost a dead registry one timeout too.
    lookups: Mutex<Lookups>,
}

/// The same id can mean different schemas for different subjects.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    subject: String,
    id: u32,
}

struct Kept {
    key: Key,
    schema: Arc<Schema>,
    text_bytes: usize,
}

#[derive(Default)]
struct Lookups {
    learned: Learned,
    failures: Option<Failures>,
}

/// The failed lookups of one pause.
struct Failures {
    since: Instant,
    spent: Duration,
    reasons: BTreeMap<Key, String>,
    last: String,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Registry {
    /// A registry whose endpoints share `timeout`. Nothing is sent yet.
    pub fn new(endpoints: Vec<Endpoint>, tls: Tls, timeout: Duration) -> Self {
        let each = timeout / u32::try_from(endpoints.len()).unwrap_or(u32::MAX).max(1);
        let client = Client::new(tls, each, ANSWER_BYTES_MAX);
        Self { endpoints, client, timeout, kept: Mutex::default(), lookups: Mutex::default() }
    }

    /// The schema with this id for a subject such as `orders-value`. Once failed lookups have taken half the timeout, it asks nothing for the rest of a minute.
    ///
    /// # Errors
    /// Why there is none, in words.
    pub fn schema(&self, subject: &str, id: u32) -> Result<Arc<Schema>, String> {
        let key = Key { subject: subject.to_owned(), id };
        let kept =
            || lock(&self.kept).iter().find(|kept| kept.key == key).map(|kept| Arc::clone(&kept.schema));
        if let Some(schema) = kept() {
            return Ok(schema);
        }
        let mut lookups = lock(&self.lookups);
        // Another thread may have got it meanwhile.
        if let Some(schema) = kept() {
            return Ok(schema);
        }
        lookups.failures.take_if(|failures| failures.since.elapsed() > PAUSE);
        if let Some(failures) = &lookups.failures {
            if let Some(reason) = failures.reasons.get(&key) {
                return Err(reason.clone());
            }
            if failures.spent >= self.timeout / 2 || failures.reasons.len() >= FAILURES_MAX {
                return Err(format!("lookups pause for a minute, because {}", failures.last));
            }
        }
        let begun = Instant::now();
        let source = Lookup { registry: self, learned: &mut lookups.learned, begun }.source(&key);
        let parsed = source.and_then(|source| {
            let schema = Schema::parse(source.format, &source.text, &source.references)
                .map_err(|why| format!("schema {id} cannot be used: {why}"))?;
            Ok(Kept { key: key.clone(), schema: Arc::new(schema), text_bytes: source.text_bytes() })
        });
        match parsed {
            Ok(new) => Ok(self.keep(new)),
            Err(reason) => {
                let reason: String = reason.chars().take(REASON_CHARS_MAX).collect();
                let failures = lookups.failures.get_or_insert_with(|| Failures {
                    since: Instant::now(),
                    spent: Duration::ZERO,
                    reasons: BTreeMap::new(),
                    last: String::new(),
                });
                failures.spent += begun.elapsed();
                failures.reasons.insert(key, reason.clone());
                failures.last.clone_from(&reason);
                Err(reason)
            }
        }
    }

    fn keep(&self, new: Kept) -> Arc<Schema> {
        let (schema, mut kept) = (Arc::clone(&new.schema), lock(&self.kept));
        kept.push_back(new);
        while kept.len() > KEPT_MAX || kept.iter().map(|one| one.text_bytes).sum::<usize>() > KEPT_BYTES_MAX {
            kept.pop_front();
        }
        schema
    }
}
