//! The coordinators of transactions: the shards of `__transaction_state`, requests to them, and their effects.
//!
//! As in Kafka, the first lookup of a transactional id creates the topic. Until then there are no shards, and the data folder
//! contains nothing of transactions.

use std::sync::Arc;

use milepost_coordinator::{Coordinators, Failure, Refusal, Settings as RuntimeSettings};
use milepost_metadata::{MetadataRecord, ProposeError, Topic};
use milepost_model::{Now, PartitionIndex, Room, TopicPartition};
use milepost_transactions::{AbortTimedOut, Effect, Reply, Request, TransactionError, Transactions};

use super::Node;
use super::coordinator_waits::{Answered, Answers, single};
use super::request::RequestKey;
use crate::access::{TransactionRequest, TransactionalIdPermit};
use crate::topics::{self, TRANSACTIONS_TOPIC};

/// The answer of a coordinator of transactions, or of the runtime instead.
pub(crate) type TransactionResult = Answered<Reply>;
/// The results of a request, one for each coordinator that was asked.
pub(crate) type TransactionResults = Answers<Reply>;

/// Responds when all coordinators have answered.
type Respond = Box<dyn FnOnce(&mut Node, Now, &RequestKey, TransactionResults)>;
/// Continues work of the node itself.
type Then = Box<dyn FnOnce(&mut Node, Now, TransactionResult)>;

/// A request that waits.
pub(crate) enum TransactionWait {
    /// That of a client, and how to respond.
    Client(RequestKey, Respond),
    /// The node itself has asked one coordinator.
    Node(Then),
}

impl Node {
    /// Writes the record of `__transaction_state`, unless the topic exists or is being created, or another server owns the journal.
    ///
    /// # Errors
    /// [`ProposeError`] when nothing can be written now.
    pub(crate) fn propose_transactions_topic(&mut self, now: Now) -> Result<(), ProposeError> {
        let id = self.new_uuid();
        let Some(owned) = &mut self.ownership else { return Ok(()) };
        let exists = owned.metadata.image().topic(TRANSACTIONS_TOPIC).is_some();
        if exists || owned.metadata.is_pending(TRANSACTIONS_TOPIC) {
            return Ok(());
        }
        let topic = topics::new_transactions_topic(id, &self.settings);
        owned.metadata.propose(&mut owned.logs, vec![MetadataRecord::Topic(Arc::new(topic))], now)?;
        Ok(())
    }

    /// Creates the shards of `__transaction_state`, which then load.
    pub(super) fn open_transaction_coordinators(&mut self, topic: &Topic) {
        let Some(owned) = &mut self.ownership else { return };
        let settings = self.settings.transactions.clone();
        let make = move |_, epoch| Transactions::new(settings.clone(), epoch);
        let mut coordinators =
            Coordinators::new(topic.id, topic.partition_count, RuntimeSettings::default(), make);
        let epoch = owned.logs.leader_epoch();
        coordinators.load_all(&mut owned.logs, epoch);
        owned.transactions = Some(coordinators);
    }

    /// Asks the coordinator of a transactional id. `finish` responds with its answer.
    pub(crate) fn ask_transactions(
        &mut self,
        now: Now,
        key: &RequestKey,
        request: TransactionRequest<'_>,
        finish: impl FnOnce(&mut Self, Now, &RequestKey, TransactionResult) + 'static,
    ) {
        self.ask_all_transactions(now, key, vec![request], move |node, now, key, results| {
            finish(node, now, key, single(results));
        });
    }

    /// Asks several coordinators of transactions. `finish` responds when all have answered, with the results in this order.
    pub(crate) fn ask_all_transactions(
        &mut self,
        now: Now,
        key: &RequestKey,
        requests: Vec<TransactionRequest<'_>>,
        finish: impl FnOnce(&mut Self, Now, &RequestKey, TransactionResults) + 'static,
    ) {
        let parts = requests.into_iter().map(TransactionRequest::into_parts);
        let parts = parts.map(|(transactional_id, request)| (Shard::Of(transactional_id), request));
        let wait = TransactionWait::Client(key.clone(), Box::new(finish));
        self.ask_transaction_shards(now, wait, parts.collect());
    }

    /// Asks every coordinator of transactions. The guard filters the answers.
    pub(crate) fn ask_every_transaction_shard<'a>(
        &mut self,
        now: Now,
        key: &RequestKey,
        request: impl Fn() -> Request<'a>,
        finish: impl FnOnce(&mut Self, Now, &RequestKey, TransactionResults) + 'static,
    ) {
        if !self.is_owner() {
            return finish(self, now, key, [Err(Refusal::NotCoordinator)].into());
        }
        let shards = (0..self.transaction_shard_count()).map(|index| Shard::Number(PartitionIndex(index)));
        let parts = shards.map(|shard| (shard, request())).collect();
        self.ask_transaction_shards(now, TransactionWait::Client(key.clone(), Box::new(finish)), parts);
    }

    /// Asks a coordinator of transactions for the node itself.
    pub(super) fn ask_transactions_internally(
        &mut self,
        now: Now,
        transactional_id: &str,
        request: Request<'_>,
        then: impl FnOnce(&mut Self, Now, TransactionResult) + 'static,
    ) {
        let parts = vec![(Shard::Of(transactional_id), request)];
        self.ask_transaction_shards(now, TransactionWait::Node(Box::new(then)), parts);
    }

    fn ask_transaction_shards(
        &mut self,
        now: Now,
        wait: TransactionWait,
        parts: Vec<(Shard<'_>, Request<'_>)>,
    ) {
        let room = self.room();
        if room == Room::Exhausted && parts.iter().any(|(_, request)| self.adds_producer(request)) {
            let refuse = |(_, request): &(_, Request<'_>)| match request {
                Request::AddPartitions(_) => Ok(Reply::AddPartitions(Err(TransactionError::NoMemory))),
                _ => Err(Refusal::Busy),
            };
            return self.finish_transaction_wait(now, wait, parts.iter().map(refuse).collect());
        }
        let owned = self.ownership.as_mut().filter(|_| !parts.is_empty());
        let Some((logs, waits, coordinators)) =
            owned.and_then(|owned| Some((&mut owned.logs, &mut owned.waits, owned.transactions.as_mut()?)))
        else {
            let refused = parts.iter().map(|_| Err(Refusal::NotCoordinator)).collect();
            return self.finish_transaction_wait(now, wait, refused);
        };
        coordinators.set_room(room);
        let tickets = waits.transactions.open(wait, parts.len());
        for (ticket, (shard, request)) in tickets.zip(parts) {
            let partition = match shard {
                Shard::Of(transactional_id) => coordinators.partition_of(transactional_id).partition,
                Shard::Number(partition) => partition,
            };
            coordinators.submit(logs, now, partition, ticket, request);
        }
    }

    /// Whether a request adds a partition that does not know the producer. The marker would store it there, and cannot be refused.
    fn adds_producer(&self, request: &Request<'_>) -> bool {
        let (Request::AddPartitions(add), Some(owned)) = (request, &self.ownership) else { return false };
        let mut logs = add.partitions.iter().filter_map(|added| {
            let topic = owned.metadata.image().topic(added.topic)?.id;
            owned.logs.log(TopicPartition { topic, partition: added.partition })
        });
        logs.any(|log| !log.knows_producer(add.producer.id))
    }

    /// The first coordinator of transactions whose log cannot be read.
    pub(crate) fn first_transaction_failure(&self) -> Option<(PartitionIndex, &Failure)> {
        self.ownership.as_ref()?.transactions.as_ref()?.failures().next()
    }

    /// The partition whose leader coordinates a transactional id. `None` until the topic exists.
    pub(crate) fn partition_of_transactional_id(
        &self,
        permit: &TransactionalIdPermit<'_>,
    ) -> Option<TopicPartition> {
        Some(self.ownership.as_ref()?.transactions.as_ref()?.partition_of(permit.id()))
    }

    /// The number of shards of transactions. 0 until the topic exists.
    pub(crate) fn transaction_shard_count(&self) -> i32 {
        let transactions = self.ownership.as_ref().and_then(|owned| owned.transactions.as_ref());
        transactions.map_or(0, Coordinators::partition_count)
    }

    /// Handles the answers of all coordinators and the effects of transactions, and begins the requests that waited for these
    /// responses.
    ///
    /// Answers come before effects. If a coordinator confirms that a partition is part of a transaction and then ends the
    /// transaction, the node appends the records first, so nothing of a transaction follows its marker.
    pub(super) fn release_answers(&mut self, now: Now) {
        loop {
            self.release_proven();
            let goes_on = self.release_group_answers(now)
                || self.release_transaction_answers(now)
                || self.carry_out_effects(now)
                || self.begin_waiting(now);
            if !goes_on {
                return;
            }
        }
    }

    fn release_transaction_answers(&mut self, now: Now) -> bool {
        let Some(owned) = &mut self.ownership else { return false };
        let answers = owned.transactions.iter_mut().flat_map(Coordinators::drain_answers);
        let answered = answers.map(|(ticket, answer)| owned.waits.transactions.answered(ticket, answer));
        let answered: Vec<_> = answered.collect();
        let is_some = !answered.is_empty();
        for (wait, results) in answered.into_iter().flatten() {
            self.finish_transaction_wait(now, wait, results);
        }
        is_some
    }

    /// Continues with the answers of the coordinators, without what the client may not see.
    pub(super) fn finish_transaction_wait(
        &mut self,
        now: Now,
        wait: TransactionWait,
        mut results: TransactionResults,
    ) {
        match wait {
            TransactionWait::Client(key, finish) => {
                let access = self.access(&key);
                results.iter_mut().flatten().for_each(|reply| access.filter_transactions_reply(reply));
                finish(self, now, &key, results);
            }
            TransactionWait::Node(then) => then(self, now, single(results)),
        }
    }

    fn carry_out_effects(&mut self, now: Now) -> bool {
        let coordinators = self.ownership.as_mut().and_then(|owned| owned.transactions.as_mut());
        let effects: Vec<Effect> = coordinators.into_iter().flat_map(Coordinators::drain_effects).collect();
        let is_some = !effects.is_empty();
        for effect in effects {
            match effect {
                Effect::WriteMarkers(markers) => self.begin_markers(now, markers),
                Effect::TakeProducerId { transactional_id, producer } => {
                    self.take_producer_id(now, move |node, now, fresh_producer_id| {
                        // Without an id, the next sweep tries again.
                        if let Some(fresh_producer_id) = fresh_producer_id {
                            let transactional_id = &*transactional_id;
                            let abort = AbortTimedOut { transactional_id, producer, fresh_producer_id };
                            node.abort_timed_out(now, abort);
                        }
                    });
                }
            }
        }
        is_some
    }

    /// Aborts a transaction that timed out, with a new producer id.
    fn abort_timed_out(&mut self, now: Now, abort: AbortTimedOut<'_>) {
        let id = abort.transactional_id;
        self.ask_transactions_internally(now, id, Request::AbortTimedOut(abort), |_, _, _| {});
    }
}

/// A shard of transactions.
#[derive(Clone, Copy, Debug)]
enum Shard<'a> {
    /// The one of a transactional id.
    Of(&'a str),
    /// The one of this partition.
    Number(PartitionIndex),
}
