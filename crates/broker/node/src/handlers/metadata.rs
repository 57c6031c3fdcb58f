//! Metadata (3), versions 0–13: the brokers, topics and partitions. If allowed, it creates missing topics.
//!
//! A request that creates topics is answered when they are durable. Others that would create them get
//! LEADER_NOT_AVAILABLE meanwhile, as from Kafka with ZooKeeper. Later versions of Kafka answer
//! UNKNOWN_TOPIC_OR_PARTITION, at which a consumer of KafkaJS gives up.

use std::collections::{BTreeMap, BTreeSet};

use milepost_model::{Offset, PartitionIndex, TopicId, TopicPartition};
use milepost_wire::ErrorCode;
use milepost_wire::messages::metadata::{
    MetadataRequest, MetadataResponse, MetadataResponseBroker, MetadataResponsePartition,
    MetadataResponseTopic,
};

use super::{Context, Handled};
use crate::access::{NewTopicPermit, OPERATIONS_NOT_ASKED, PermittedTopic, Resource};
use crate::audit::notices::Notice;
use crate::cluster::roster::BrokerUse;
use crate::errors::Refusal;
use crate::node::Node;
use crate::node::durable::ChangeResult;
use crate::owner::controller::NewTopic;
use crate::request::RequestKey;
use crate::topics;

/// The first version that tells clients that their listener is not advertised.
const LISTENER_NOT_FOUND_FROM: i16 = 6;
/// The first version that lists absent servers. KafkaJS uses the one before: its admin client names topics
/// too, and its other clients return to their bootstrap addresses.
const ABSENT_BROKERS_FROM: i16 = 7;
/// The first version of clients that bootstrap again (KIP-1102). librdkafka uses it, and lists groups at all
/// brokers that it knows.
const REBOOTSTRAP_FROM: i16 = 13;

/// The topics that the client asks for.
enum Wanted<'a> {
    All,
    Names(BTreeSet<&'a str>),
    Ids(BTreeSet<TopicId>),
    /// Versions 10 and 11 have ids in the response but not in the request.
    Malformed,
}

/// A topic of the response.
enum Entry<'k> {
    Topic(PermittedTopic<'k>),
    Refused { name: Option<&'k str>, id: TopicId, error: ErrorCode },
}

/// The authorized operations that the client asks for.
#[derive(Clone, Copy)]
struct Operations {
    for_topics: bool,
    for_cluster: bool,
}

/// The codes of missing topics that are not simply unknown.
type Reasons = BTreeMap<String, ErrorCode>;

/// A request that waits for the topics that it has created.
struct Creating {
    names: Vec<String>,
    reasons: Reasons,
    operations: Operations,
}

impl ChangeResult for Creating {
    /// The response shows only durable topics anyway.
    fn refuse(&mut self, _: ErrorCode) {}
}

pub(crate) fn handle(node: &mut Node, context: Context<'_>, request: &MetadataRequest<'_>) -> Handled {
    let key = context.key;
    let operations = Operations {
        for_topics: request.include_topic_authorized_operations,
        for_cluster: request.include_cluster_authorized_operations,
    };
    let wanted = wanted(key.version, request);
    let (error_code, entries) = match &wanted {
        Wanted::All => (
            ErrorCode::None,
            node.metadata().visible_topics(node.access(key)).into_iter().map(Entry::Topic).collect(),
        ),
        Wanted::Names(names) => {
            let may_create =
                node.settings().auto_create_topics && (key.version < 4 || request.allow_auto_topic_creation);
            let mut written = Vec::new();
            let reasons =
                if may_create { create_missing(node, context, names, &mut written) } else { Reasons::new() };
            if !written.is_empty() {
                let names = names.iter().copied().map(str::to_owned).collect();
                let creating = vec![Creating { names, reasons, operations }];
                node.finish_new_partitions(context, &written, context.disk_deadline(0), creating, finish);
                return Ok(());
            }
            (ErrorCode::None, by_names(node, key, names, &reasons))
        }
        Wanted::Ids(ids) => (ErrorCode::None, by_ids(node, context, ids)),
        Wanted::Malformed => (ErrorCode::InvalidRequest, refuse_all(request)),
    };
    let names_topics = !matches!(wanted, Wanted::All) && !entries.is_empty();
    let used = if names_topics { use_with_topics(key) } else { BrokerUse::Each };
    respond(node, key, error_code, &entries, operations, used);
    Ok(())
}

fn finish(node: &mut Node, key: &RequestKey, creating: &[Creating]) {
    let Creating { names, reasons, operations } = creating.first().expect("`handle` passes one");
    let entries = by_names(node, key, &names.iter().map(String::as_str).collect(), reasons);
    respond(node, key, ErrorCode::None, &entries, *operations, use_with_topics(key));
}

/// Producers and consumers name their topics. Admin clients ask for none or for all before they send a
/// request to each broker.
fn use_with_topics(key: &RequestKey) -> BrokerUse {
    match key.version {
        REBOOTSTRAP_FROM.. => BrokerUse::Both,
        ABSENT_BROKERS_FROM.. => BrokerUse::AnyOne,
        _ => BrokerUse::Each,
    }
}

fn respond(
    node: &Node,
    key: &RequestKey,
    error_code: ErrorCode,
    entries: &[Entry<'_>],
    operations: Operations,
    used: BrokerUse,
) {
    let topics = entries.iter().map(|entry| to_wire(node, key, entry, operations.for_topics)).collect();
    let placement = node.placement();
    let running = placement.brokers(key.session.listener).map(|broker| (broker, placement.rack(broker.id)));
    let absent = node.cluster().absent_brokers(key.session.listener, used);
    let brokers = running.chain(absent).map(|(broker, rack)| MetadataResponseBroker {
        node_id: broker.id,
        host: broker.host,
        port: broker.port,
        rack,
    });
    let response = MetadataResponse {
        brokers: brokers.collect(),
        cluster_id: node.metadata().cluster_id(),
        controller_id: placement.controller_id(),
        topics,
        cluster_authorized_operations: node
            .access(key)
            .operations_if(operations.for_cluster, Resource::Cluster),
        error_code: if key.version >= 13 { error_code } else { ErrorCode::None },
        ..MetadataResponse::default()
    };
    node.respond(key, &response);
}

fn wanted<'a>(version: i16, request: &MetadataRequest<'a>) -> Wanted<'a> {
    let Some(asked) = &request.topics else { return Wanted::All };
    if asked.is_empty() && version == 0 {
        return Wanted::All;
    }
    let by_id = asked.iter().any(|topic| !topic.topic_id.is_zero());
    let nameless = asked.iter().any(|topic| topic.name.is_none());
    if version < 12 && (by_id || nameless) {
        return Wanted::Malformed;
    }
    if by_id {
        return Wanted::Ids(asked.iter().map(|topic| topic.topic_id).filter(|id| !id.is_zero()).collect());
    }
    if nameless {
        return Wanted::Malformed;
    }
    Wanted::Names(asked.iter().filter_map(|topic| topic.name).collect())
}

/// Creates the topics that do not exist, and adds the last partition and the record of each to `written`.
/// Obstacles other than a missing permission only go to the server's log: the client sees an unknown topic
/// either way.
fn create_missing<'k>(
    node: &mut Node,
    context: Context<'k>,
    names: &BTreeSet<&'k str>,
    written: &mut Vec<(TopicPartition, Offset)>,
) -> Reasons {
    let mut missing = Vec::new();
    let mut reasons = Reasons::new();
    for name in names.iter().copied().filter(|name| is_missing(node, context, name)) {
        match node.access(context.key).new_topic(name) {
            Ok(permit) if can_be_created(node, context.key, &permit) => missing.push(permit),
            Ok(permit) if is_being_created(node, &permit) => {
                reasons.insert(name.to_owned(), ErrorCode::LeaderNotAvailable);
            }
            Ok(_) => {}
            Err(_) => _ = reasons.insert(name.to_owned(), ErrorCode::TopicAuthorizationFailed),
        }
    }
    let partition_count = node.settings().num_partitions;
    let count = i64::from(partition_count).saturating_mul(missing.len() as i64);
    if let Err(refusal) = topics::check_partitions_of_request(count) {
        warn(node, context.key, format!("did not auto-create {} topics", missing.len()), refusal);
        return reasons;
    }
    for permit in missing {
        let new = NewTopic { partition_count, replication_factor: None, configs: BTreeMap::new() };
        match node.controller().create_topic(&permit, new, context.now) {
            Ok((topic, record)) => {
                written
                    .push((TopicPartition { topic, partition: PartitionIndex(partition_count - 1) }, record));
            }
            // The memory is full. The node logs that at a bounded rate.
            Err(refusal) if refusal.code == ErrorCode::PolicyViolation => break,
            Err(refusal) => {
                // The others would fail for the same reason.
                warn(node, context.key, format!("cannot auto-create topic {}", permit.name()), refusal);
                break;
            }
        }
        reasons.insert(permit.name().to_owned(), ErrorCode::LeaderNotAvailable);
        node.audit().expect_topic(context.key, permit.name());
    }
    reasons
}

fn warn(node: &Node, key: &RequestKey, what: String, refusal: Refusal) {
    let why = refusal.message.unwrap_or_default().to_string();
    node.audit().log(Notice::about_request(key, what, why).warning());
}

/// Whether the client may know that the topic does not exist, and it does not.
fn is_missing(node: &Node, context: Context<'_>, name: &str) -> bool {
    let found = node.access(context.key).topic(name).and_then(|permit| node.metadata().topic(permit));
    found.is_err_and(|code| code == ErrorCode::UnknownTopicOrPartition) && !topics::is_reserved(name)
}

/// Whether an earlier request has written the record of a missing topic.
fn is_being_created(node: &Node, permit: &NewTopicPermit<'_>) -> bool {
    node.metadata()
        .check_new_topic(permit)
        .is_err_and(|refusal| refusal.code == ErrorCode::TopicAlreadyExists)
}

fn can_be_created(node: &Node, key: &RequestKey, permit: &NewTopicPermit<'_>) -> bool {
    let Err(refusal) = node.metadata().check_new_topic(permit) else { return true };
    let name = permit.name();
    // Invalid names and topics that are being created need no line in the log.
    if refusal.code == ErrorCode::InvalidTopicException && topics::check_name(name).is_ok() {
        warn(node, key, format!("did not auto-create topic {name}"), refusal);
    }
    false
}

/// The topics that exist, and then the others.
fn by_names<'k>(
    node: &Node,
    key: &'k RequestKey,
    names: &BTreeSet<&'k str>,
    reasons: &Reasons,
) -> Vec<Entry<'k>> {
    let entry_for_name = |name: &&'k str| {
        let found = node.access(key).topic(name).and_then(|permit| node.metadata().topic(permit));
        let error = match found {
            Ok(topic) => return Entry::Topic(topic),
            Err(ErrorCode::UnknownTopicOrPartition) if reasons.contains_key(*name) => reasons[*name],
            Err(ErrorCode::UnknownTopicOrPartition) if topics::check_name(name).is_err() => {
                ErrorCode::InvalidTopicException
            }
            // Another server leads the partitions, and may have created the topic.
            Err(ErrorCode::NotLeaderOrFollower) => ErrorCode::LeaderNotAvailable,
            Err(code) => code,
        };
        Entry::Refused { name: Some(name), id: TopicId::ZERO, error }
    };
    let (known, unknown): (Vec<_>, Vec<_>) =
        names.iter().map(entry_for_name).partition(|entry| matches!(entry, Entry::Topic(_)));
    known.into_iter().chain(unknown).collect()
}

/// The topics that do not exist, and then the others.
fn by_ids<'k>(node: &Node, context: Context<'k>, ids: &BTreeSet<TopicId>) -> Vec<Entry<'k>> {
    let entry_for_id = |id: &TopicId| match node.metadata().topic_by_id(node.access(context.key), *id) {
        Ok(topic) => Entry::Topic(topic),
        Err(ErrorCode::NotLeaderOrFollower) => {
            Entry::Refused { name: None, id: *id, error: ErrorCode::LeaderNotAvailable }
        }
        Err(error) => Entry::Refused { name: None, id: *id, error },
    };
    let (known, unknown): (Vec<_>, Vec<_>) =
        ids.iter().map(entry_for_id).partition(|entry| matches!(entry, Entry::Topic(_)));
    unknown.into_iter().chain(known).collect()
}

fn refuse_all<'a>(request: &MetadataRequest<'a>) -> Vec<Entry<'a>> {
    let asked = request.topics.iter().flatten();
    // Before version 12 a name may not be null, in the response either.
    let refused = asked.map(|topic| Entry::Refused {
        name: Some(topic.name.unwrap_or("")),
        id: topic.topic_id,
        error: ErrorCode::InvalidRequest,
    });
    refused.collect()
}

fn to_wire<'a>(
    node: &Node,
    key: &RequestKey,
    entry: &'a Entry<'_>,
    include_operations: bool,
) -> MetadataResponseTopic<'a> {
    let operations = |name: &str| node.access(key).operations_if(include_operations, Resource::Topic(name));
    let topic = match entry {
        Entry::Topic(topic) => topic,
        Entry::Refused { name, id, error } => {
            // As in Kafka, the response has the operations for a named topic whether it exists or not.
            let topic_authorized_operations = match (name, error) {
                (Some(name), ErrorCode::UnknownTopicOrPartition | ErrorCode::InvalidTopicException) => {
                    operations(name)
                }
                _ => OPERATIONS_NOT_ASKED,
            };
            return MetadataResponseTopic {
                error_code: *error,
                name: *name,
                topic_id: *id,
                topic_authorized_operations,
                ..MetadataResponseTopic::default()
            };
        }
    };
    let partition = |index| {
        let replicas = node.partitions().replicas(topic, index);
        let leader = node.placement().broker(replicas.leader_id, key.session.listener);
        MetadataResponsePartition {
            error_code: match (replicas.has_leader(), leader.is_some()) {
                (true, true) => ErrorCode::None,
                // Clients of a listener without an advertised address learn that they must use another one.
                (true, false) if key.version >= LISTENER_NOT_FOUND_FROM => ErrorCode::ListenerNotFound,
                _ => ErrorCode::LeaderNotAvailable,
            },
            partition_index: index,
            leader_id: leader.map_or(-1, |leader| leader.id),
            leader_epoch: replicas.leader_epoch,
            replica_nodes: replicas.all,
            isr_nodes: replicas.in_sync,
            offline_replicas: replicas.offline,
        }
    };
    MetadataResponseTopic {
        error_code: ErrorCode::None,
        name: Some(&topic.name),
        topic_id: topic.id,
        is_internal: topic.is_internal,
        partitions: (0..topic.partition_count).map(partition).collect(),
        topic_authorized_operations: operations(&topic.name),
    }
}
