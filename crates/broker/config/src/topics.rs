//! Valid names of topics, and the internal topic that settings describe.

use std::collections::BTreeMap;

use milepost_metadata::Topic;
use milepost_model::TopicId;

use crate::{BrokerSettings, broker_setting};

/// The topic that holds transactional ids and their transactions.
pub const TRANSACTIONS_TOPIC: &str = "__transaction_state";

/// The longest topic name, in bytes.
pub const NAME_BYTES_MAX: usize = 249;

/// Checks the name of a topic (INVALID_TOPIC_EXCEPTION).
///
/// # Errors
/// The reason.
pub fn check_name(name: &str) -> Result<(), String> {
    if name.is_empty() {
        return Err("the topic name is empty".to_owned());
    }
    if name == "." || name == ".." {
        return Err(format!("invalid topic name {name:?}"));
    }
    if name.len() > NAME_BYTES_MAX {
        return Err(format!("the topic name has {} characters; the limit is {NAME_BYTES_MAX}", name.len()));
    }
    if !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-')) {
        return Err(format!("invalid topic name {name:?}: use only ASCII letters, digits, '.', '_' and '-'"));
    }
    Ok(())
}

/// [`TRANSACTIONS_TOPIC`], which the server creates when it is first needed.
pub fn new_transactions_topic(id: TopicId, settings: &BrokerSettings) -> Topic {
    let segment_bytes = settings.values.get(broker_setting("transaction.state.log.segment.bytes")).0;
    let configs = BTreeMap::from([
        ("cleanup.policy".to_owned(), "compact".to_owned()),
        ("compression.type".to_owned(), "uncompressed".to_owned()),
        ("segment.bytes".to_owned(), segment_bytes.to_owned()),
    ]);
    Topic {
        id,
        name: TRANSACTIONS_TOPIC.to_owned(),
        partition_count: settings.transactions_partitions,
        replication_factor: None,
        is_internal: true,
        configs,
    }
}

#[cfg(test)]
mod tests {
    use super::check_name;

    #[test]
    fn names_are_those_kafka_accepts() {
        for good in ["t", "a.b_c-D9", &"x".repeat(249)] {
            assert!(check_name(good).is_ok(), "{good}");
        }
        for bad in ["", ".", "..", "a b", "a/b", "é", &"x".repeat(250)] {
            assert!(check_name(bad).is_err(), "{bad}");
        }
    }
}
