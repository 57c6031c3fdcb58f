//! Who has written the records of `__consumer_offsets` that the recorder has not read yet.
//!
//! A *source* is one partition of that topic. A *tool* is a client with the default id of our command line or
//! of Java's admin client.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::rc::Rc;

use milepost_batch::BatchView;
use milepost_history::{Actor, Cause, OWN_CLIENT_ID, PAGE_CLIENT_ID, RecordId};
use milepost_metadata::MetadataImage;
use milepost_model::{Instant, Offset, PartitionIndex, ProducerId};
use milepost_wire::ApiKey;

use crate::access::Session;
use crate::audit::cut;
use crate::request::RequestKey;

/// The most requests that are kept, 3 MB. The events of further requests name no client.
const REQUESTS_MAX: usize = 65_536;
/// With this many requests, the recorder reads at once.
const REQUESTS_URGENT: usize = REQUESTS_MAX / 8;
/// An empty queue keeps the memory of this many requests.
const IDLE_REQUESTS_MAX: usize = 1_024;
/// The most open transactions whose client is kept.
const TRANSACTIONS_MAX: usize = 16_384;
/// The most deleted topics that are kept. They matter only if their names are used again.
const DELETED_MAX: usize = 1_000;
/// For how long a deleted topic explains the removal of offsets, in milliseconds.
const DELETED_MS: u64 = 60_000;

/// The sender of a request: its client id, and the principal and host of its session.
#[derive(Clone)]
pub(super) struct Client {
    session: Rc<Session>,
    id: Rc<str>,
}

impl Client {
    #[inline]
    pub(super) fn from_request(key: &RequestKey) -> Self {
        Self { session: Rc::clone(&key.session), id: Rc::clone(&key.client_id) }
    }

    /// Whether a request may be from the same program. A consumer has several connections.
    pub(super) fn has_sent(&self, key: &RequestKey) -> bool {
        self.id == key.client_id
            && self.session.host == key.session.host
            && self.session.principal == key.session.principal
    }

    #[inline]
    fn is_tool(&self) -> bool {
        milepost_history::is_tool(&self.id)
    }

    /// Whether the server notes what this client is given. Our commands and the page fetch at the positions
    /// of groups to learn the age of records, and that must not hide a skip.
    #[inline]
    pub(super) fn is_tracked(&self) -> bool {
        *self.id != *OWN_CLIENT_ID && *self.id != *PAGE_CLIENT_ID
    }

    /// Whether the client is one of our commands, such as `milepost consume`.
    #[inline]
    pub(super) fn is_own_command(&self) -> bool {
        *self.id == *OWN_CLIENT_ID
    }

    /// The client as events name it. A long principal is shortened.
    pub(super) fn actor(&self) -> Actor {
        Actor {
            principal: Some(cut(self.session.principal.as_str()).into_owned()),
            client_id: self.id.to_string(),
            host: self.session.host.clone(),
        }
    }
}

impl std::hash::Hash for Client {
    #[inline]
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        (&*self.id, &*self.session.host, self.session.principal.as_str()).hash(state);
    }
}

/// The requests that have written to one partition of `__consumer_offsets`.
struct Source {
    /// From this offset on, no request was left out. So a record without a request is the server's own.
    complete_from: Offset,
    /// The offsets of each request's records, in order, and its client.
    requests: VecDeque<(Range<Offset>, Client)>,
    /// The end of the last records of a tool.
    tools_until: Offset,
}

impl Source {
    /// The client whose request has written the record at this offset.
    fn client_at(&self, offset: Offset) -> Option<&Client> {
        let index = self.requests.partition_point(|(offsets, _)| offsets.end <= offset);
        let (offsets, client) = self.requests.get(index)?;
        offsets.contains(&offset).then_some(client)
    }
}

/// The clients and the deleted topics that explain the records which the recorder has yet to read.
#[derive(Default)]
pub(super) struct Causes {
    /// One for each partition of `__consumer_offsets`.
    sources: Vec<Source>,
    /// The number of requests in all sources.
    requests: usize,
    /// The client that has committed offsets in each open transaction.
    transactions: BTreeMap<(PartitionIndex, ProducerId), Client>,
    /// The last marker, and the client whose commits it settles.
    marker: Option<(RecordId, Option<Client>)>,
    /// The topics that were deleted last, and when.
    deleted: VecDeque<(String, Instant)>,
}

impl Causes {
    /// `next_offsets` has, for each partition, the offset from which [`Causes::note_request`] will be told of
    /// all requests.
    pub(super) fn new(next_offsets: impl Iterator<Item = Offset>) -> Self {
        let sources = next_offsets.map(|complete_from| Source {
            complete_from,
            requests: VecDeque::new(),
            tools_until: complete_from,
        });
        Self { sources: sources.collect(), ..Self::default() }
    }

    /// Notes that a request has written records. Returns whether the recorder should read them as soon as
    /// they are durable.
    #[inline]
    pub(super) fn note_request(
        &mut self,
        key: &RequestKey,
        source: PartitionIndex,
        offsets: Range<Offset>,
    ) -> bool {
        let Some(source) = self.sources.get_mut(index(source)) else { return false };
        // A shard that is loaded again has lost its last records, and uses their offsets again.
        while source.requests.pop_back_if(|(last, _)| last.end > offsets.start).is_some() {
            self.requests -= 1;
        }

        if self.requests < REQUESTS_MAX {
            let client = Client::from_request(key);
            if client.is_tool() {
                source.tools_until = offsets.end;
            }
            source.requests.push_back((offsets, client));
            self.requests += 1;
        } else {
            // The request is left out, so its records must not pass for the server's own.
            source.complete_from = offsets.end;
        }

        // A consumer may return right after a deletion, and the history must know by then that the group has
        // lost its offsets.
        let is_deletion = matches!(key.api, ApiKey::DeleteGroups | ApiKey::OffsetDelete);
        self.is_filling() || is_deletion
    }

    /// Whether the queue of requests is filling up. Once it is full, new events lack their client.
    #[inline]
    pub(super) fn is_filling(&self) -> bool {
        self.requests >= REQUESTS_URGENT
    }

    /// Notes a batch of a transaction, right before the recorder takes it. The commits of a transaction count
    /// only at its marker, so their client is kept until then.
    pub(super) fn note_transactional(&mut self, source: PartitionIndex, batch: &BatchView<'_>) {
        let Some(producer) = batch.producer() else { return };
        let offset = batch.base_offset();
        if batch.is_control() {
            let client = self.transactions.remove(&(source, producer.id));
            self.marker = Some((RecordId { source, offset }, client));
        } else if let Some(client) =
            self.sources.get(index(source)).and_then(|source| source.client_at(offset))
            && self.transactions.len() < TRANSACTIONS_MAX
        {
            self.transactions.insert((source, producer.id), client.clone());
        }
    }

    /// Remembers a deleted topic, so that the removal of its offsets does not pass for an expiry if a new
    /// topic takes its name.
    pub(super) fn note_topic_deleted(&mut self, name: &str, now: Instant) {
        self.deleted.push_back((name.to_owned(), now));
        if self.deleted.len() > DELETED_MAX {
            self.deleted.pop_front();
        }
    }

    /// Forgets the requests whose records all lie before `next`, because the recorder has read them.
    pub(super) fn forget_before(&mut self, source: PartitionIndex, next: Offset) {
        let Some(Source { requests, .. }) = self.sources.get_mut(index(source)) else { return };
        let read_count = requests.partition_point(|(offsets, _)| offsets.end <= next);
        requests.drain(..read_count);
        self.requests -= read_count;

        if requests.is_empty() {
            requests.shrink_to(IDLE_REQUESTS_MAX);
        }
    }

    /// Whether a client with the id of a tool has written this record.
    #[inline]
    pub(super) fn is_by_tool(&self, record: RecordId) -> bool {
        let Some(source) = self.sources.get(index(record.source)) else { return false };
        // Tools are rare, so the first test saves most searches.
        record.offset < source.tools_until && source.client_at(record.offset).is_some_and(Client::is_tool)
    }

    /// The client whose commit or deletion takes effect with this record.
    #[inline]
    pub(super) fn client(&self, record: RecordId) -> Option<&Client> {
        match &self.marker {
            Some((marker, client)) if *marker == record => client.as_ref(),
            _ => self.sources.get(index(record.source))?.client_at(record.offset),
        }
    }

    /// Returns what has caused a record about this topic, if that is known.
    pub(super) fn cause(
        &self,
        record: RecordId,
        topic: &str,
        image: &MetadataImage,
        now: Instant,
    ) -> Option<Cause> {
        let source = self.sources.get(index(record.source))?;
        if let Some(client) = self.client(record) {
            return Some(Cause::Client(client.actor()));
        }
        // The request may have been left out, or is older than this ownership.
        if record.offset < source.complete_from {
            return None;
        }

        // The server has written the record by itself. It removes offsets when their topic is deleted, and
        // when they expire.
        let mut recently_deleted =
            self.deleted.iter().rev().take_while(|(_, at)| now.ms_since(*at) < DELETED_MS);
        let is_deleted = image.topic(topic).is_none() || recently_deleted.any(|(name, _)| name == topic);
        Some(if is_deleted { Cause::TopicDeleted } else { Cause::Expiry })
    }
}

/// The index of a partition of `__consumer_offsets` in [`Causes::sources`].
#[inline]
fn index(source: PartitionIndex) -> usize {
    source.0.unsigned_abs() as usize
}
