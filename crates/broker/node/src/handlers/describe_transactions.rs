//! DescribeTransactions (65), version 0: the state, producer and partitions of transactional ids.

use std::collections::BTreeSet;

use milepost_transactions::{
    DescribeTransaction, DescribedTransaction, Reply, Request, TransactionPartition,
};
use milepost_wire::ErrorCode;
use milepost_wire::messages::describe_transactions::{
    DescribeTransactionsRequest, DescribeTransactionsResponse, TopicData, TransactionState,
};

use super::{Context, Handled};
use crate::access::permit_each;
use crate::errors;
use crate::node::Node;
use crate::request::RequestKey;
use crate::schedule::coordinators::{TransactionResult, TransactionResults};

/// What the response repeats.
#[derive(Debug)]
struct Asked {
    transactional_ids: Vec<String>,
    denied: Vec<(String, ErrorCode)>,
}

pub(crate) fn handle(
    node: &mut Node,
    context: Context<'_>,
    request: &DescribeTransactionsRequest<'_>,
) -> Handled {
    // Each id once, so that a short request cannot ask for the same long description a million times.
    let mut seen = BTreeSet::new();
    let names = request.transactional_ids.iter().copied().filter(|id| seen.insert(*id));
    let access = node.access(context.key);
    let (ids, denied) = permit_each(names, |id| access.transactional_id(id));
    let asked = Asked { transactional_ids: ids.iter().map(|id| id.id().to_owned()).collect(), denied };
    let describe = |transactional_id| Request::Describe(DescribeTransaction { transactional_id });
    let parts = ids.into_iter().map(|id| id.ask(describe)).collect();
    let finish = move |node: &mut Node, _, key: &RequestKey, results| finish(node, key, &asked, results);
    node.ask_all_transactions(context.now, context.key, parts, finish);
    Ok(())
}

fn finish(node: &mut Node, key: &RequestKey, asked: &Asked, results: TransactionResults) {
    let described: Vec<Result<DescribedTransaction, ErrorCode>> =
        results.into_iter().map(described).collect();
    let denied = asked.denied.iter().map(|(id, code)| refused(id, *code));
    let described = asked.transactional_ids.iter().zip(&described).map(|(id, result)| state(id, result));
    let transaction_states = denied.chain(described).collect();
    let response =
        DescribeTransactionsResponse { transaction_states, ..DescribeTransactionsResponse::default() };
    node.respond(key, &response);
}

fn described(result: TransactionResult) -> Result<DescribedTransaction, ErrorCode> {
    match result {
        Ok(Reply::Describe(described)) => described.map_err(errors::transaction_error_code),
        Ok(other) => panic!("a coordinator answered DescribeTransactions with {other:?}"),
        Err(refusal) => Err(errors::runtime_error_code(refusal)),
    }
}

fn state<'a>(
    transactional_id: &'a str,
    result: &'a Result<DescribedTransaction, ErrorCode>,
) -> TransactionState<'a> {
    match result {
        Ok(described) => TransactionState {
            error_code: ErrorCode::None,
            transactional_id,
            transaction_state: described.state.name(),
            transaction_timeout_ms: described.timeout_ms,
            transaction_start_time_ms: described.start.map_or(-1, |start| start.0),
            producer_id: described.producer.id.0,
            producer_epoch: described.producer.epoch.0,
            topics: topics(&described.partitions),
        },
        Err(error_code) => refused(transactional_id, *error_code),
    }
}

fn refused(transactional_id: &str, error_code: ErrorCode) -> TransactionState<'_> {
    TransactionState { error_code, transactional_id, ..TransactionState::default() }
}

fn topics(partitions: &BTreeSet<TransactionPartition>) -> Vec<TopicData<'_>> {
    let mut topics: Vec<TopicData<'_>> = Vec::new();
    for TransactionPartition { topic, partition } in partitions {
        match topics.last_mut() {
            Some(last) if last.topic == &**topic => last.partitions.push(partition.0),
            _ => topics.push(TopicData { topic, partitions: vec![partition.0] }),
        }
    }
    topics
}
