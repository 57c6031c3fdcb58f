//! Requests that write within a transaction and wait for the verification that their partitions are part of it (KIP-890).
//!
//! The node holds such a request as its undecoded frame, and handles it again when the coordinator has answered. Meanwhile its
//! connection admits no further requests, so there is at most one frame for each connection.
//!
//! Kafka guards against a marker between the answer and the append. Here none can come between them: the node appends when it
//! receives the answer, and handles effects after answers.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;

use milepost_coordinator::Refusal;
use milepost_model::{Instant, Now, PartitionIndex, ProducerIdentity};
use milepost_transactions::{
    AddPartitions, PartitionToAdd, Reply, Request, TransactionError, TransactionVersion, VerifyPartitions,
};
use milepost_wire::RequestBody;

use super::request::{ConnectionId, Context, Handled, HeldFrame};
use super::transactions::TransactionResult;
use super::{Node, Phase};
use crate::access::TransactionalIdPermit;

/// How long a request waits for the markers of the producer's last transaction
/// (`add.partitions.to.txn.retry.backoff.max.ms` in Kafka).
const CONCURRENT_MAX_MS: u64 = 100;

/// What the coordinator does with the partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verification {
    /// Checks that they are part of the transaction.
    Verify,
    /// Adds them (from the second version of transactions on).
    Add,
}

/// The question to the coordinator.
#[derive(Debug)]
pub(crate) struct ToVerify {
    transactional_id: String,
    producer: ProducerIdentity,
    verification: Verification,
    partitions: Vec<(String, PartitionIndex)>,
}

impl ToVerify {
    pub(crate) fn new(
        transactional_id: &TransactionalIdPermit<'_>,
        producer: ProducerIdentity,
        verification: Verification,
        partitions: Vec<(String, PartitionIndex)>,
    ) -> Self {
        let transactional_id = transactional_id.id().to_owned();
        Self { transactional_id, producer, verification, partitions }
    }
}

/// Continues a request with the results of its verification.
type Resume = Box<dyn FnOnce(&mut Node, Context<'_>, RequestBody<'_>, &Verdicts) -> Handled>;

/// A request that waits for its verification.
pub(crate) struct HeldRequest {
    request: HeldFrame,
    asked: ToVerify,
    /// `None` once the request has continued.
    resume: Cell<Option<Resume>>,
    /// When it stops waiting for an earlier transaction.
    give_up_at: Instant,
}

/// Requests whose producer's last transaction is not complete, by their deadlines. At most one for each connection.
#[derive(Default)]
pub(crate) struct HeldRequests(BTreeMap<(Instant, ConnectionId), Rc<HeldRequest>>);

impl HeldRequests {
    fn add(&mut self, held: Rc<HeldRequest>) {
        self.0.insert((held.give_up_at, held.request.key.connection), held);
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.0.values().next().map(|held| held.give_up_at)
    }

    /// Takes the first request whose time is up.
    pub(super) fn take_expired(&mut self, now: Instant) -> Option<Rc<HeldRequest>> {
        let first = self.0.first_entry().filter(|first| first.get().give_up_at <= now)?;
        Some(first.remove())
    }

    pub(super) fn take_all(&mut self) -> Vec<Rc<HeldRequest>> {
        std::mem::take(&mut self.0).into_values().collect()
    }

    fn take(&mut self, is_wanted: impl Fn(&HeldRequest) -> bool) -> Vec<Rc<HeldRequest>> {
        self.0.extract_if(.., |_, held| is_wanted(held)).map(|(_, held)| held).collect()
    }
}

/// Why a partition is not known to be part of the transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unverified {
    /// The coordinator refused.
    Refused(TransactionError),
    /// The coordinator did not answer.
    NoAnswer,
}

/// The results of the verification.
#[derive(Debug, Default)]
pub(crate) struct Verdicts(BTreeMap<String, BTreeMap<PartitionIndex, Result<(), Unverified>>>);

impl Verdicts {
    /// The result for a partition. Without one, the partition needs no verification.
    pub(crate) fn of(&self, topic: &str, partition: PartitionIndex) -> Result<(), Unverified> {
        let known = self.0.get(topic).and_then(|partitions| partitions.get(&partition));
        known.copied().unwrap_or(Ok(()))
    }
}

impl Node {
    /// Holds a request until the coordinator has verified its partitions, and continues it with `resume`. The client may have lost its
    /// permissions meanwhile.
    pub(crate) fn hold(
        &mut self,
        context: Context<'_>,
        asked: ToVerify,
        resume: impl FnOnce(&mut Self, Context<'_>, RequestBody<'_>, &Verdicts) -> Handled + 'static,
    ) {
        self.connections.get_mut().hold(context.key.connection);
        let held = HeldRequest {
            request: HeldFrame::new(context),
            asked,
            resume: Cell::new(Some(Box::new(resume))),
            give_up_at: context.now.monotonic.plus_ms(CONCURRENT_MAX_MS),
        };
        self.verify(context.now, Rc::new(held));
    }

    fn verify(&mut self, now: Now, held: Rc<HeldRequest>) {
        let asked = Rc::clone(&held);
        let ToVerify { transactional_id, producer, verification, partitions } = &asked.asked;
        let (transactional_id, producer) = (transactional_id.as_str(), *producer);
        let partitions = partitions
            .iter()
            .map(|(topic, partition)| PartitionToAdd { topic, partition: *partition })
            .collect();
        let request = match verification {
            Verification::Add => Request::AddPartitions(AddPartitions {
                transactional_id,
                producer,
                version: TransactionVersion::V2,
                partitions,
            }),
            Verification::Verify => {
                Request::VerifyPartitions(VerifyPartitions { transactional_id, producer, partitions })
            }
        };
        self.ask_transactions_internally(now, transactional_id, request, |node, now, result| {
            node.verified(now, held, result);
        });
    }

    /// The coordinator has answered, and the request continues. A request that adds partitions may have to wait for the markers of the
    /// last transaction, which are usually written soon.
    fn verified(&mut self, now: Now, held: Rc<HeldRequest>, result: TransactionResult) {
        let is_concurrent =
            matches!(result, Ok(Reply::AddPartitions(Err(TransactionError::ConcurrentTransactions))));
        let waits_on = is_concurrent && now.monotonic < held.give_up_at && self.phase == Phase::Running;
        match &mut self.ownership {
            Some(owned) if waits_on => owned.waits.held.add(held),
            _ => self.resume(now, &held, result),
        }
    }

    fn resume(&mut self, now: Now, held: &HeldRequest, result: TransactionResult) {
        let Some(resume) = held.resume.take() else { return };
        let verdicts = verdicts(&held.asked, result);
        let connection = held.request.key.connection;
        self.connections.get_mut().resume(connection);
        let decoded = held.request.decode(now);
        let handled = decoded.and_then(|(context, body)| resume(self, context, body, &verdicts));
        self.handled_later(connection, handled);
    }

    /// The last transaction of this transactional id is complete: verifies the requests that waited for that.
    pub(super) fn verify_held(&mut self, now: Now, transactional_id: &str) {
        let Some(owned) = &mut self.ownership else { return };
        for held in owned.waits.held.take(|held| held.asked.transactional_id == transactional_id) {
            self.verify(now, held);
        }
    }

    /// Continues a request whose producer's last transaction did not complete in time.
    pub(super) fn give_up_held(&mut self, now: Now, held: &HeldRequest) {
        self.resume(now, held, Ok(Reply::AddPartitions(Err(TransactionError::ConcurrentTransactions))));
    }
}

fn verdicts(asked: &ToVerify, result: TransactionResult) -> Verdicts {
    let each = |verdict: Result<(), Unverified>| vec![verdict; asked.partitions.len()];
    let results = match result {
        Ok(Reply::AddPartitions(result)) => each(result.map_err(Unverified::Refused)),
        Ok(Reply::VerifyPartitions(Ok(results))) => {
            results.into_iter().map(|result| result.map_err(Unverified::Refused)).collect()
        }
        Ok(Reply::VerifyPartitions(Err(error))) => each(Err(Unverified::Refused(error))),
        Ok(other) => panic!("a coordinator answered a verification with {other:?}"),
        Err(
            Refusal::Loading
            | Refusal::NotCoordinator
            | Refusal::TimedOut
            | Refusal::TooLarge
            | Refusal::FencedProducer
            | Refusal::NoSpace
            | Refusal::Busy,
        ) => each(Err(Unverified::NoAnswer)),
    };
    let mut verdicts = Verdicts::default();
    for ((topic, partition), result) in asked.partitions.iter().zip(results) {
        if let Some(partitions) = verdicts.0.get_mut(topic) {
            partitions.insert(*partition, result);
        } else {
            verdicts.0.insert(topic.clone(), BTreeMap::from([(*partition, result)]));
        }
    }
    verdicts
}
