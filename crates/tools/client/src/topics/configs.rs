//! The settings of topics and brokers.

use std::collections::BTreeMap;

use milepost_wire::messages::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResponse, DescribeConfigsResult,
};
use milepost_wire::{ApiKey, ErrorCode};

use crate::cluster::{Cluster, Target};
use crate::connection::Connection;
use crate::deadline::Deadline;
use crate::error::ClientError;
use crate::metadata::Broker;

/// The resource types of Kafka's protocol.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;
/// The config source of a value that was set for the topic itself.
const SET_ON_THE_TOPIC: i8 = 1;
/// The most topics or brokers in one request.
const RESOURCES_PER_REQUEST: usize = 500;
const HOUR_MS: i64 = 3_600_000;

/// A setting of a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicConfig {
    /// Its name.
    pub name: String,
    /// Its value; `None` if the broker hides it.
    pub value: Option<String>,
}

/// Effective settings by name, without those that the broker hides.
pub type Settings = BTreeMap<String, String>;

/// The effective settings of these topics, defaults included.
///
/// # Errors
/// If the cluster does not answer. Each topic has its own error.
pub fn settings_of_topics(
    cluster: &mut Cluster,
    names: &[&str],
) -> Result<BTreeMap<String, Result<Settings, ClientError>>, ClientError> {
    if names.is_empty() {
        return Ok(BTreeMap::new());
    }
    let deadline = cluster.deadline();
    let answers = cluster.with(Target::Any, deadline, |connection| {
        ask(connection, TOPIC, names, deadline, visible_settings)
    })?;
    Ok(names.iter().map(|name| (*name).to_owned()).zip(answers).collect())
}

/// The effective settings of the first of these brokers that answers. Each broker knows only its own. `None`
/// without brokers.
///
/// # Errors
/// If no broker answers, or one refuses.
pub fn settings_of_a_broker(
    cluster: &mut Cluster,
    brokers: &[Broker],
) -> Option<Result<Settings, ClientError>> {
    let now = cluster.clock().instant();
    if cluster.is_reusing_metadata()
        && let Some(settings) = cluster.known().metadata_cache.broker_settings(now)
    {
        return Some(settings.clone());
    }

    let deadline = cluster.deadline();
    let mut last = None;
    for broker in brokers {
        let id = broker.id.to_string();
        let connection = cluster.connection(Target::Broker(&broker.address), deadline);
        let outcome = connection
            .and_then(|connection| ask(connection, BROKER, &[&id], deadline, visible_settings))
            .and_then(|answers| {
                answers
                    .into_iter()
                    .next()
                    .unwrap_or_else(|| Err(ClientError::incomplete("DescribeConfigs", id)))
            });
        if outcome.as_ref().err().is_none_or(|error| error.code().is_some() && !error.is_transient()) {
            cluster.known().metadata_cache.set_broker_settings(outcome.clone(), now);
        }
        match outcome {
            Err(error) if error.is_connection() => {
                cluster.known().metadata_cache.clear();
                last = Some(Err(error));
            }
            outcome => return Some(outcome),
        }
    }
    last
}

/// Whether the cluster is known to commit the starts of new partitions itself, as a milepost server can.
/// Without the right to read its settings, that is unknown.
///
/// # Errors
/// If the cluster does not answer.
pub fn inits_offsets(cluster: &mut Cluster) -> Result<bool, ClientError> {
    if !crate::history::is_milepost(cluster)? {
        return Ok(false);
    }
    let brokers = cluster.metadata(Some(&[]))?.brokers;
    let Some(Ok(settings)) = settings_of_a_broker(cluster, &brokers) else { return Ok(false) };
    Ok(settings.get("milepost.init.offsets.enable").is_some_and(|value| value == "true"))
}

/// For each setting that lets a topic remove records: the broker's settings that give its default, the
/// strongest first, each with its unit in those of the topic's setting.
const DEFAULTS: &[(&str, &[(&str, i64)])] = &[
    ("cleanup.policy", &[("log.cleanup.policy", 1)]),
    ("delete.retention.ms", &[("log.cleaner.delete.retention.ms", 1)]),
    ("max.compaction.lag.ms", &[("log.cleaner.max.compaction.lag.ms", 1)]),
    ("min.cleanable.dirty.ratio", &[("log.cleaner.min.cleanable.ratio", 1)]),
    ("min.compaction.lag.ms", &[("log.cleaner.min.compaction.lag.ms", 1)]),
    ("retention.bytes", &[("log.retention.bytes", 1)]),
    (
        "retention.ms",
        &[("log.retention.ms", 1), ("log.retention.minutes", 60_000), ("log.retention.hours", HOUR_MS)],
    ),
    ("segment.bytes", &[("log.segment.bytes", 1)]),
    ("segment.index.bytes", &[("log.index.size.max.bytes", 1)]),
    ("segment.jitter.ms", &[("log.roll.jitter.ms", 1), ("log.roll.jitter.hours", HOUR_MS)]),
    ("segment.ms", &[("log.roll.ms", 1), ("log.roll.hours", HOUR_MS)]),
];

/// Returns the defaults of the settings that let a topic remove records. Kafka's answer about a topic lacks
/// some of them, so they come from a broker. Without the right to read its settings, there are none.
///
/// # Errors
/// If the cluster does not answer.
pub fn removal_defaults(cluster: &mut Cluster) -> Result<Settings, ClientError> {
    let brokers = cluster.metadata(Some(&[]))?.brokers;
    let Some(Ok(settings)) = settings_of_a_broker(cluster, &brokers) else { return Ok(Settings::new()) };

    let mut defaults = Settings::new();
    for (name, sources) in DEFAULTS {
        let found = sources.iter().find_map(|(source, unit)| Some((settings.get(*source)?, *unit)));
        let Some((value, unit)) = found else { continue };
        let value = match value.parse::<i64>() {
            Ok(number) => number.saturating_mul(unit).to_string(),
            Err(_) => value.clone(),
        };
        defaults.insert((*name).to_owned(), value);
    }
    Ok(defaults)
}

fn visible_settings(result: &DescribeConfigsResult<'_>) -> Settings {
    let known = result.configs.iter().filter(|config| !config.is_sensitive);
    known.filter_map(|config| Some((config.name.to_owned(), config.value?.to_owned()))).collect()
}

/// The settings that were set for each of these topics, in the order of `topics`, without defaults.
pub(crate) fn own_settings(
    connection: &mut Connection,
    topics: &[&str],
    deadline: Deadline,
) -> Result<Vec<Result<Vec<TopicConfig>, ClientError>>, ClientError> {
    ask(connection, TOPIC, topics, deadline, |result| {
        let own = result.configs.iter().filter(|config| config.config_source == SET_ON_THE_TOPIC);
        let mut own: Vec<TopicConfig> = own
            .map(|config| TopicConfig {
                name: config.name.to_owned(),
                value: if config.is_sensitive { None } else { config.value.map(str::to_owned) },
            })
            .collect();
        own.sort_by(|left, right| left.name.cmp(&right.name));
        own
    })
}

/// Requests the settings of resources of one type. The results have the order of `names`.
///
/// A broker without DescribeConfigs is like one that refuses each resource, so callers go on with unknown
/// settings.
pub(crate) fn ask<T>(
    connection: &mut Connection,
    kind: i8,
    names: &[&str],
    deadline: Deadline,
    read: impl Fn(&DescribeConfigsResult<'_>) -> T,
) -> Result<Vec<Result<T, ClientError>>, ClientError> {
    let version = match connection.version(ApiKey::DescribeConfigs) {
        Ok(version) => version,
        Err(error) => return Ok(names.iter().map(|_| Err(error.clone())).collect()),
    };
    let resource =
        |name| DescribeConfigsResource { resource_type: kind, resource_name: name, configuration_keys: None };
    let mut parts = names.chunks(RESOURCES_PER_REQUEST);
    let requests = parts.clone().map(|part| DescribeConfigsRequest {
        resources: part.iter().map(|name| resource(*name)).collect(),
        ..DescribeConfigsRequest::default()
    });
    let read_resource = |answer: &DescribeConfigsResponse<'_>, name: &str| {
        let Some(result) = answer.results.iter().find(|result| result.resource_name == name) else {
            return Err(ClientError::incomplete("DescribeConfigs", name));
        };
        if result.error_code != ErrorCode::None {
            let what = format!("settings of {name}");
            return Err(ClientError::refused(what, result.error_code, result.error_message));
        }
        Ok(read(result))
    };

    let mut results = Vec::with_capacity(names.len());
    connection.pipeline(requests, version, deadline, |answer| {
        let answer: DescribeConfigsResponse<'_> = answer.decode()?;
        results.extend(parts.next().into_iter().flatten().map(|name| read_resource(&answer, name)));
        Ok(())
    })?;
    Ok(results)
}
