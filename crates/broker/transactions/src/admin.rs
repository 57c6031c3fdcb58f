//! Administrators' requests: DescribeTransactions and ListTransactions.

use std::sync::Arc;

use milepost_model::{Budget, DependsOn, Ticket};

use crate::decision::Decision;
use crate::hard::HardTransaction;
use crate::request::{DescribeTransaction, ListTransactions};
use crate::{DescribedTransaction, ListedTransaction, Reply, Transaction, TransactionError};

/// Handles DescribeTransactions for one transactional id.
pub(crate) fn describe(decision: &mut Decision<'_>, ticket: Ticket, request: &DescribeTransaction<'_>) {
    let hard = decision.hard.transaction(request.transactional_id);
    let described = if request.transactional_id.is_empty() {
        Err(TransactionError::InvalidRequest)
    } else {
        hard.map(described).ok_or(TransactionError::TransactionalIdNotFound)
    };
    decision.answer(hard, ticket, Reply::Describe(described));
}

fn described(hard: &HardTransaction) -> DescribedTransaction {
    let transaction = hard.transaction();
    DescribedTransaction {
        producer: transaction.producer,
        state: transaction.state,
        timeout_ms: transaction.timeout_ms,
        start: transaction.start,
        partitions: Arc::clone(&transaction.partitions),
    }
}

/// Handles ListTransactions. A shard with many transactional ids answers later, after several steps.
pub(crate) fn list(decision: &mut Decision<'_>, ticket: Ticket, request: &ListTransactions) {
    let mut budget = decision.soft.listings.add(ticket, request.clone());
    continue_listing(decision, &mut budget);
}

/// Continues a listing as far as the budget allows. Its answer depends on every record.
pub(crate) fn continue_listing(decision: &mut Decision<'_>, budget: &mut Budget<'_>) {
    let hard = decision.hard;
    let now_ms = decision.now.wall.0;
    let complete = decision.soft.listings.step(budget, |request, last| {
        let hard = hard.next_id(last).and_then(|id| hard.transaction(&id))?;
        Some((Arc::clone(hard.id()), is_wanted(request, hard.transaction(), now_ms).then(|| listed(hard))))
    });
    if let Some((ticket, transactions)) = complete {
        decision.outcome.answer(ticket, Reply::List(transactions), DependsOn::ShardEnd);
    }
}

fn is_wanted(request: &ListTransactions, transaction: &Transaction, now_ms: i64) -> bool {
    // In Kafka a transaction that never started has the start −1, so it is older than any filter.
    let age_ms = now_ms.saturating_sub(transaction.start.map_or(-1, |start| start.0));
    request.states.as_ref().is_none_or(|states| states.contains(&transaction.state))
        && request.producer_ids.as_ref().is_none_or(|ids| ids.contains(&transaction.producer.id))
        && request.longer_than_ms.is_none_or(|longer_than_ms| age_ms > longer_than_ms)
}

fn listed(hard: &HardTransaction) -> ListedTransaction {
    ListedTransaction {
        transactional_id: Arc::clone(hard.id()),
        producer_id: hard.transaction().producer.id,
        state: hard.transaction().state,
    }
}
