//! Questions that go through the store, because a link cannot answer them.
//!
//! ```text
//! cluster/knock/<run>     another server asks whether this process lives; the process deletes the object
//! cluster/probe/<random>  a server tests whether it can write, and deletes the object
//! ```
//!
//! A cut line and a machine without power look the same on a link. A knock tells them apart, also if the owner is idle.

use std::io;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;
use milepost_store::{Failure, Key, Reply, Request, Store, ask};

use crate::Shared;
use crate::member::Run;
use crate::messages::Role;

/// How often an owner looks for a knock.
const LOOK_INTERVAL: Duration = Duration::from_millis(300);
/// The requests of an answer: a look that just missed the knock, the next one, and the deletion.
const ANSWER_REQUESTS: u32 = 3;
/// How often the knocking server looks for the answer.
const POLL: Duration = Duration::from_millis(100);

fn key(folder: &str, number: u64) -> Key {
    Key::new(&format!("cluster/{folder}/{number:020}")).expect("fixed words and a number")
}

fn random() -> Result<u64, Failure> {
    getrandom::u64().map_err(|error| Failure { reason: format!("cannot get random numbers: {error}") })
}

/// Answers knocks while this server owns the journal or takes it over.
pub(crate) fn answer(shared: &Arc<Shared>) -> io::Result<()> {
    let shared = Arc::clone(shared);
    let answer = move || {
        let (mut store, key) = ((shared.connect)(), key("knock", shared.me.run.0));
        loop {
            thread::sleep(LOOK_INTERVAL);
            if shared.state().claimed_role() == Role::Waiting {
                continue;
            }
            let answered = read(&mut *store, &key).and_then(|found| {
                found.map(|_| ask(&mut *store, Request::Delete { key: key.clone() })).transpose()
            });
            if let Err(failure) = answered {
                tracing::debug!("cannot look for questions of other servers: {failure}");
            }
        }
    };
    thread::Builder::new().name("milepost-knocks".into()).spawn(answer).map(drop)
}

fn read(store: &mut dyn Store, key: &Key) -> Result<Option<Bytes>, Failure> {
    Ok(match ask(store, Request::Get { key: key.clone(), part: None })? {
        Reply::Found(bytes) => Some(bytes),
        _ => None,
    })
}

/// Whether a process owns the journal or takes it over, and reaches the store. It has `patience`, besides the time of its requests.
pub(crate) fn is_answered(store: &mut dyn Store, run: Run, patience: Duration) -> Result<bool, Failure> {
    let (key, begun) = (key("knock", run.0), Instant::now());
    let own = Bytes::from(random()?.to_string());
    let created = ask(store, Request::Create { key: key.clone(), bytes: own.clone() })?;
    let took = begun.elapsed();
    // The knock of another server serves as well.
    let knock = if created == Reply::Created { Some(own) } else { read(store, &key)? };
    let knock = knock.ok_or_else(|| Failure { reason: "it refuses to create an object".to_owned() })?;
    let until = begun + took + answer_time(patience, took, || write_time(store))?;
    loop {
        thread::sleep(POLL.min(until.saturating_duration_since(Instant::now())));
        let is_last = until <= Instant::now();
        if read(store, &key)?.as_ref() != Some(&knock) {
            return Ok(true);
        }
        if is_last {
            return Ok(false);
        }
    }
}

/// How long the answer to a knock may take. A slow knock may only have waited for the end of an outage, so the store is measured again.
fn answer_time(
    patience: Duration,
    knock: Duration,
    measure: impl FnOnce() -> Result<Duration, Failure>,
) -> Result<Duration, Failure> {
    let request = if knock > patience { knock.min(measure()?) } else { knock };
    Ok(patience + request * ANSWER_REQUESTS)
}

fn write_time(store: &mut dyn Store) -> Result<Duration, Failure> {
    let begun = Instant::now();
    probe(store).map(|()| begun.elapsed())
}

/// Tests whether this server can write to the store. A full store still answers reads.
pub(crate) fn probe(store: &mut dyn Store) -> Result<(), Failure> {
    let key = key("probe", random()?);
    let created = ask(store, Request::Create { key: key.clone(), bytes: "probe".into() });
    ask(store, Request::Delete { key })?;
    created.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_store_that_is_still_slow_gives_the_owner_more_time() {
        let ms = Duration::from_millis;
        assert_eq!(answer_time(ms(700), ms(50), || panic!("a quick knock is enough")), Ok(ms(850)));
        assert_eq!(answer_time(ms(700), ms(15_000), || Ok(ms(100))), Ok(ms(1_000)));
        assert_eq!(answer_time(ms(700), ms(3_000), || Ok(ms(6_000))), Ok(ms(9_700)));
    }
}
