//! Incremental fetch sessions (KIP-227). The server remembers what each consumer fetches, so a request names
//! only what has changed, and a response contains only what is new.
//!
//! This module has no clock, no randomness and no log. A session belongs to the principal that began it, and
//! outlives connections. The server can remove a session at any time; its client gets an error and begins a
//! new one. So the number of sessions, the bytes of one, and the bytes of all have limits. The handler of
//! Fetch uses this module.

mod session;

use std::collections::{BTreeMap, BTreeSet};

use milepost_access::Principal;
use milepost_model::Instant;
use milepost_wire::ErrorCode;
use milepost_wire::messages::fetch::FetchPartition;

use session::{FIRST_EPOCH, Session};

pub(crate) use session::{Seen, SessionPartition, TopicKey, TopicKeys};

#[cfg(test)]
mod tests;

/// The maximum size of one session: about 18,000 partitions. A client that fetches more gets a full response
/// every time.
const SESSION_BYTES_MAX: usize = 4 << 20;
/// How long a session must have been idle, or must have existed, before a new one can replace it. Kafka has
/// the same value.
const EVICTION_MS: u64 = 120_000;

/// The id of a session, above 0 on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SessionId(pub(crate) i32);

/// The next epoch. After the highest one, it is the first again.
pub(crate) fn next_epoch(epoch: i32) -> i32 {
    epoch.checked_add(1).unwrap_or(FIRST_EPOCH)
}

/// The changes in an incremental request.
#[derive(Debug)]
pub(crate) struct Update<'a> {
    pub(crate) id: SessionId,
    pub(crate) epoch: i32,
    pub(crate) topic_keys: TopicKeys,
    /// New partitions, and those whose offset or limit has changed.
    pub(crate) partitions: Vec<(TopicKey, &'a FetchPartition)>,
    pub(crate) forgotten: Vec<(TopicKey, i32)>,
}

/// The result of an incremental request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Updated {
    /// The session continues, and its response belongs to this epoch.
    Continues,
    /// No partition was left, and the session is closed.
    Closed,
}

/// All sessions.
#[derive(Debug)]
pub(crate) struct FetchSessions {
    slots_max: usize,
    /// The maximum size of all sessions together.
    max_bytes: usize,
    sessions: BTreeMap<SessionId, Session>,
    by_use: BTreeSet<(Instant, SessionId)>,
    /// By the number of partitions, and then by the time of creation.
    by_size: BTreeSet<(usize, Instant, SessionId)>,
    /// The approximate size of all sessions.
    size_bytes: usize,
}

impl FetchSessions {
    /// Creates an empty set for at most `slots_max` sessions, which take at most `max_bytes` together.
    pub(crate) fn new(slots_max: usize, max_bytes: usize) -> Self {
        Self {
            slots_max,
            max_bytes,
            sessions: BTreeMap::new(),
            by_use: BTreeSet::new(),
            by_size: BTreeSet::new(),
            size_bytes: 0,
        }
    }

    /// Begins a session with the result of its first request, if there is room. `numbers` returns random
    /// numbers, of which the first free one becomes the id.
    pub(crate) fn create(
        &mut self,
        owner: &Principal,
        now: Instant,
        topic_keys: TopicKeys,
        partitions: Vec<(SessionPartition, Seen)>,
        mut numbers: impl FnMut() -> i32,
    ) -> Option<SessionId> {
        let session = Session::new(owner.clone(), now, topic_keys, partitions);
        if session.size_bytes() > SESSION_BYTES_MAX || !self.make_room(now, &session) {
            return None;
        }
        let id = loop {
            let id = SessionId(numbers() & i32::MAX);
            if id.0 != 0 && !self.sessions.contains_key(&id) {
                break id;
            }
        };
        self.size_bytes += session.size_bytes();
        self.by_use.insert((now, id));
        self.by_size.insert((session.len(), session.created, id));
        self.sessions.insert(id, session);
        Some(id)
    }

    /// Whether this session exists and the principal began it.
    pub(crate) fn is_of(&self, id: SessionId, principal: &Principal) -> bool {
        self.sessions.get(&id).is_some_and(|session| session.owner == *principal)
    }

    /// Applies an incremental request, if its epoch is the next one.
    ///
    /// # Errors
    /// FETCH_SESSION_ID_NOT_FOUND, FETCH_SESSION_TOPIC_ID_ERROR, INVALID_FETCH_SESSION_EPOCH.
    pub(crate) fn update(&mut self, now: Instant, update: &Update<'_>) -> Result<Updated, ErrorCode> {
        let session = self.sessions.get_mut(&update.id).ok_or(ErrorCode::FetchSessionIdNotFound)?;
        if session.topic_keys() != update.topic_keys {
            return Err(ErrorCode::FetchSessionTopicIdError);
        }
        if session.epoch != update.epoch {
            return Err(ErrorCode::InvalidFetchSessionEpoch);
        }
        self.by_use.remove(&(session.last_used, update.id));
        session.last_used = now;
        session.epoch = next_epoch(update.epoch);
        let before = session.size_bytes();
        let partitions_before = session.len();
        session.change(&update.partitions, &update.forgotten);
        if session.len() != partitions_before {
            self.by_size.remove(&(partitions_before, session.created, update.id));
            self.by_size.insert((session.len(), session.created, update.id));
        }
        let is_empty = session.len() == 0;
        let after = session.size_bytes();
        self.by_use.insert((now, update.id));
        self.size_bytes = self.size_bytes - before + after;
        if is_empty {
            self.remove(update.id);
            return Ok(Updated::Closed);
        }
        if after > SESSION_BYTES_MAX || self.size_bytes > self.max_bytes {
            self.remove(update.id);
            return Err(ErrorCode::FetchSessionIdNotFound);
        }
        Ok(Updated::Continues)
    }

    /// The partitions of a session, in the order in which they are read.
    pub(crate) fn partitions(&self, id: SessionId) -> impl Iterator<Item = &SessionPartition> {
        self.sessions.get(&id).into_iter().flat_map(Session::partitions)
    }

    /// Updates a session with the result of each partition, in the order of [`FetchSessions::partitions`].
    /// Returns whether the response must contain each of them. `epoch` is that of the request.
    ///
    /// # Errors
    /// INVALID_FETCH_SESSION_EPOCH if a later request has come meanwhile, or the session does not exist any
    /// more.
    pub(crate) fn answer(
        &mut self,
        id: SessionId,
        epoch: i32,
        seen: &[Seen],
    ) -> Result<Vec<bool>, ErrorCode> {
        match self.sessions.get_mut(&id) {
            Some(session) if session.epoch == next_epoch(epoch) => Ok(session.answer(seen)),
            _ => Err(ErrorCode::InvalidFetchSessionEpoch),
        }
    }

    /// Closes a session, if it exists.
    pub(crate) fn remove(&mut self, id: SessionId) {
        if let Some(session) = self.sessions.remove(&id) {
            self.by_use.remove(&(session.last_used, id));
            self.by_size.remove(&(session.len(), session.created, id));
            self.size_bytes -= session.size_bytes();
        }
    }

    /// Whether there is room for this session. It can replace a session that has been idle for long, or the
    /// smallest of those that have existed for long, if that is smaller.
    fn make_room(&mut self, now: Instant, session: &Session) -> bool {
        if self.sessions.len() >= self.slots_max {
            let Some(id) = self.evictable(now, session.len()) else { return false };
            self.remove(id);
        }
        // With a limit of 0 there is still no room.
        self.sessions.len() < self.slots_max && self.size_bytes + session.size_bytes() <= self.max_bytes
    }

    fn evictable(&self, now: Instant, size: usize) -> Option<SessionId> {
        let (last_used, oldest) = self.by_use.first()?;
        if last_used.plus_ms(EVICTION_MS) < now {
            return Some(*oldest);
        }

        // A Java consumer without a session asks for one with each Fetch. So this visits only the oldest
        // session of each smaller size.
        let mut least_size = 0;
        loop {
            let (other_size, created, id) =
                *self.by_size.range((least_size, Instant(0), SessionId(0))..).next()?;
            if other_size >= size {
                return None;
            }
            if created.plus_ms(EVICTION_MS) < now {
                return Some(id);
            }
            least_size = other_size + 1;
        }
    }
}
