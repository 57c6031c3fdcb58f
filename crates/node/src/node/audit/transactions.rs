//! Transactions that move a group without being its member, and those that an administrator ended with a marker.

use std::collections::BTreeSet;

use milepost_wire::RequestBody;
use milepost_wire::messages::end_txn::EndTxnRequest;
use milepost_wire::messages::write_txn_markers::WriteTxnMarkersRequest;

use super::draft::{Draft, What};
use super::subject::partition_name;
use crate::audit::{Change, Resource, Value, cut};

/// How many groups in open transactions are remembered. Beyond that, the ends of the oldest producers' transactions get no event.
const MOVING_MAX: usize = 10_000;

/// The id and epoch of a producer.
type Producer = (i64, i16);

/// The part that a request has in a transaction.
pub(super) struct Transactional {
    producer: Producer,
    is_end: bool,
    /// What its events say about that.
    pub(super) detail: String,
}

impl Transactional {
    pub(super) fn of(body: &RequestBody<'_>) -> Option<Self> {
        let (id, producer, is_end, what) = match body {
            RequestBody::TxnOffsetCommit(commit) => {
                (commit.transactional_id, (commit.producer_id, commit.producer_epoch), false, "pending in")
            }
            RequestBody::EndTxn(end) => {
                let what = if end.committed { "commits" } else { "aborts" };
                (end.transactional_id, (end.producer_id, end.producer_epoch), true, what)
            }
            _ => return None,
        };
        Some(Self { producer, is_end, detail: format!("{what} transaction {}", cut(id)) })
    }
}

/// The groups for which open transactions have events. The server aborts a transaction with a new epoch, so its entry never matches again.
#[derive(Default)]
pub(super) struct Moving(BTreeSet<(Producer, String)>);

impl Moving {
    /// A request has succeeded for this group.
    pub(super) fn note(&mut self, request: &Transactional, group: &str) {
        let entry = (request.producer, group.to_owned());
        if request.is_end {
            self.0.remove(&entry);
            return;
        }
        if self.0.len() >= MOVING_MAX && !self.0.contains(&entry) {
            self.0.pop_first();
        }
        self.0.insert(entry);
    }

    /// The end of a transaction decides whether its groups move.
    pub(super) fn ended(&self, request: &EndTxnRequest<'_>) -> Vec<Draft> {
        let producer = (request.producer_id, request.producer_epoch);
        let groups = self.0.range((producer, String::new())..).take_while(|entry| entry.0 == producer);
        groups
            .map(|(_, group)| Draft { resource: Resource::group(group), what: What::Asked(Vec::new()) })
            .collect()
    }
}

pub(super) fn ended(request: &WriteTxnMarkersRequest<'_>) -> Vec<Draft> {
    let mut drafts = Vec::new();
    for marker in &request.markers {
        let end = if marker.transaction_result { "committed" } else { "aborted" };
        for topic in &marker.topics {
            drafts.extend(topic.partition_indexes.iter().map(|index| {
                let (name, value) =
                    (partition_name(topic.name, *index), |text: &str| Value::Text(text.to_owned()));
                let change = Change { name, old: Some(value("open")), new: Some(value(end)) };
                let resource = Resource::new("producer", marker.producer_id.to_string());
                Draft { resource, what: What::Asked(vec![change]) }
            }));
        }
    }
    drafts
}
