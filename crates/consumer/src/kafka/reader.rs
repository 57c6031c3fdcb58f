//! Moves records from the client into the dispatch.
//!
//! Each partition has its own queue in the client, which is read only while the partition has room. Pausing would discard what
//! the client has fetched.
//!
//! librdkafka pauses all partitions of a member until a revocation is complete. During a long one, a second client outside the
//! group, the stand-in, therefore fetches the partitions that the member keeps.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use rdkafka::consumer::Consumer as _;
use rdkafka::consumer::base_consumer::PartitionQueue;
use rdkafka::error::{KafkaError, KafkaResult, RDKafkaErrorCode as Code};
use rdkafka::{ClientContext, Message, Offset};

use super::call::Call;
use super::context::{Client, Context};
use super::dispatch::{Located, Room, size_bytes};
use super::error::{Error, is_fatal};
use super::lists::list_of;
use super::problem_log::Subject;
use super::settings::Settings;
use super::shared::Shared;
use crate::Partition;

/// The most records that are read from one partition before the next has its turn.
const MAX_READ: usize = 500;

struct Source<C: ClientContext> {
    queue: PartitionQueue<Context<C>>,
    stand_in: Option<PartitionQueue<Context<C>>>,
    /// The stand-in has delivered the records before this offset, and the member's own client has yet to pass them.
    delivered_to: Option<i64>,
}

pub(super) struct Reader<C: ClientContext> {
    sources: BTreeMap<Partition, Source<C>>,
    client: Arc<Client<C>>,
    stand_in: Option<Arc<Client<C>>>,
    shared: Arc<Shared>,
    turn: usize,
}

fn queue<C: ClientContext>(
    client: &Arc<Client<C>>,
    partition: &Partition,
) -> KafkaResult<PartitionQueue<Context<C>>> {
    let queue = client.split_partition_queue(partition.topic(), partition.index());
    let (mut queue, poller) =
        (queue.ok_or(KafkaError::Rebalance(Code::UnknownPartition))?, thread::current());
    queue.set_nonempty_callback(move || poller.unpark());
    Ok(queue)
}

impl<C: ClientContext + 'static> Reader<C> {
    pub(super) fn new(client: Arc<Client<C>>, shared: Arc<Shared>) -> Self {
        Self { sources: BTreeMap::new(), client, stand_in: None, shared, turn: 0 }
    }

    pub(super) fn partitions(&self) -> Vec<Partition> {
        self.sources.keys().cloned().collect()
    }

    pub(super) fn add(&mut self, partition: Partition) -> KafkaResult<()> {
        let queue = queue(&self.client, &partition)?;
        self.sources.insert(partition, Source { queue, stand_in: None, delivered_to: None });
        Ok(())
    }

    /// The member's own client has sought the partition.
    pub(super) fn begin(&mut self, located: Located) {
        if let Some(source) = self.sources.get_mut(&located.lease.partition) {
            (source.stand_in, source.delivered_to) = (None, None);
        }
        self.shared.with(|dispatch| dispatch.located(located, Instant::now()));
    }

    /// Ends a hand-over.
    pub(super) fn remove(&mut self, partitions: &[Partition]) -> Result<(), Error> {
        self.sources.retain(|partition, _| !partitions.contains(partition));
        self.sources.values_mut().for_each(|source| source.stand_in = None);
        self.stand_in
            .take()
            .map(|client| Call::start("consumer-close", || drop(client)))
            .transpose()
            .map(drop)
    }

    /// Starts the stand-in if a partition needs it, or serves its events.
    pub(super) fn run_stand_in(&mut self, settings: &Settings) -> KafkaResult<()> {
        if let Some(client) = &self.stand_in {
            return client.poll(Duration::from_millis(1)).transpose().map(drop);
        }
        let kept: Vec<_> = self.shared.with(|dispatch| {
            self.sources
                .iter_mut()
                .filter_map(|(it, source)| Some((it, source, dispatch.expected(it)?)))
                .collect()
        });
        if kept.is_empty() {
            return Ok(());
        }
        let client = settings.helper_config().create_with_context(self.client.context().for_helper())?;
        let client = self.stand_in.insert(Arc::new(client));
        let list = list_of(kept.iter().map(|(partition, _, offset)| (*partition, Offset::Offset(*offset))))?;
        for (partition, source, _) in kept {
            source.stand_in = Some(queue(client, partition)?);
        }
        client.assign(&list)
    }

    /// Delivers what there is room for, and returns the number of records that it took from the clients.
    pub(super) fn read(&mut self) -> Result<usize, Error> {
        let (mut rooms, mut common_bytes) = self.shared.with(|dispatch| dispatch.rooms());
        // The first partition may take all common bytes.
        self.turn = (self.turn + 1) % rooms.len().max(1);
        rooms.rotate_left(self.turn);
        rooms.iter().map(|room| self.read_one(room, &mut common_bytes)).sum()
    }

    fn read_one(&mut self, room: &Room, common_bytes: &mut usize) -> Result<usize, Error> {
        let partition = &room.partition;
        let Some(source) = self.sources.get_mut(partition) else { return Ok(0) };
        let (mut messages, mut count, mut result) = (Vec::new(), 0, Ok(()));
        let mut free_bytes = room.reserved_bytes.saturating_add(*common_bytes);
        while count < room.records.min(MAX_READ) && free_bytes > 0 && result.is_ok() {
            match source.stand_in.as_ref().unwrap_or(&source.queue).poll(Duration::ZERO) {
                None => break,
                Some(Ok(message))
                    if source.stand_in.is_none() && Some(message.offset()) < source.delivered_to => {}
                Some(Ok(message)) => {
                    source.delivered_to = source.stand_in.as_ref().map(|_| message.offset() + 1);
                    free_bytes = free_bytes.saturating_sub(size_bytes(&message));
                    messages.push(message.detach());
                }
                Some(Err(error)) => result = check_fetch_error(&self.shared, partition, error),
            }
            count += 1;
        }
        *common_bytes = free_bytes.min(*common_bytes);
        if !messages.is_empty() {
            let now = Instant::now();
            self.shared
                .with(|dispatch| messages.into_iter().for_each(|it| dispatch.deliver(partition, it, now)));
        }
        result.map(|()| count)
    }
}

/// Fails if the consumer must not continue after an error in the queue of a partition.
fn check_fetch_error(shared: &Shared, partition: &Partition, error: KafkaError) -> Result<(), Error> {
    match error.rdkafka_error_code() {
        _ if is_fatal(&error) => Err(error.into()),
        _ if matches!(error, KafkaError::PartitionEOF(_)) => Ok(()),
        Some(Code::AutoOffsetReset | Code::LogTruncation) => Err(Error::OutOfRange(partition.clone())),
        Some(
            Code::BadMessage | Code::BadCompression | Code::NotImplemented | Code::CriticalSystemResource,
        ) => Err(Error::Unreadable { partition: partition.clone(), source: error }),
        _ => {
            shared.warn(
                Subject::Client,
                format!("the consumer continues after an error of {partition}: {error}"),
            );
            Ok(())
        }
    }
}
