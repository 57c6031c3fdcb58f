//! Connect's answers as readers. Configurations and stack traces hold passwords, so only the fields named here are parsed.

use std::collections::BTreeMap;

use milepost_positions::{Activity, Address, Lane, Native, Place, Position, Reader};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::debezium::{Config, Debezium, Source};
use super::topic::TopicFacts;

/// The longest name of an exception that is shown.
const EXCEPTION_BYTES_MAX: usize = 200;

/// The offsets of a connector by their partitions, both as JSON with sorted fields.
pub(super) type Offsets = BTreeMap<String, String>;

/// The body of `GET` and `PATCH /connectors/NAME/offsets`.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct OffsetList {
    pub(super) offsets: Vec<Entry>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Entry {
    // Without the attributes, a misspelt field would count as null, and a null offset deletes.
    #[serde(deserialize_with = "Value::deserialize")]
    pub(super) partition: Value,
    #[serde(deserialize_with = "Value::deserialize")]
    pub(super) offset: Value,
}

impl OffsetList {
    pub(super) fn stored(&self) -> Offsets {
        let stored = self.offsets.iter().filter(|entry| !entry.offset.is_null());
        stored.map(|entry| (entry.partition.to_string(), entry.offset.to_string())).collect()
    }
}

/// A connector that is being created or deleted may lack either part.
#[derive(Debug, Deserialize)]
pub(super) struct Connector {
    pub(super) info: Option<Info>,
    pub(super) status: Option<Status>,
}

#[derive(Debug, Deserialize)]
pub(super) struct Info {
    #[serde(rename = "type")]
    kind: Option<String>,
    config: Config,
}

#[derive(Debug, Deserialize)]
pub(super) struct Status {
    connector: State,
    tasks: Vec<State>,
}

#[derive(Debug, Deserialize)]
struct State {
    id: Option<u32>,
    state: String,
    trace: Option<String>,
}

impl Connector {
    pub(super) fn failures(&self) -> Vec<Failure> {
        let states =
            self.status.iter().flat_map(|status| [&status.connector].into_iter().chain(&status.tasks));
        states.filter_map(failure).collect()
    }

    pub(super) fn is_sink(&self) -> bool {
        self.info.as_ref().is_some_and(|info| info.kind.as_deref() == Some("sink"))
    }
}

/// The own fields of a reader.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Facts {
    /// Whether only its offsets exist.
    pub(super) is_orphan: bool,
    pub(super) class: Option<String>,
    pub(super) state: Option<String>,
    pub(super) tasks: usize,
    pub(super) failures: Vec<Failure>,
    pub(super) debezium: Option<Debezium>,
}

impl Facts {
    /// The replication slot, if the connector is Debezium for PostgreSQL.
    pub(super) fn slot(&self) -> Option<&Source> {
        self.debezium.as_ref()?.postgres.as_ref()
    }

    pub(super) fn has_only_failed_tasks(&self) -> bool {
        self.tasks > 0 && self.failures.iter().filter(|one| one.task.is_some()).count() == self.tasks
    }
}

/// The own fields of a listing. Sinks are no readers, because Kafka's groups have their offsets.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct ClusterFacts {
    #[serde(flatten)]
    pub(super) topic: Option<TopicFacts>,
    pub(super) failures_of_sinks: BTreeMap<String, Vec<Failure>>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Failure {
    /// `None` is the connector itself.
    pub(super) task: Option<u32>,
    /// The class, without the message.
    pub(super) exception: Option<String>,
}

impl Failure {
    pub(super) fn who(&self) -> String {
        self.task.map_or_else(|| "the connector".to_owned(), |task| format!("task {task}"))
    }
}

/// A failed connector counts as active, and an orphan as idle, so their state does not show it.
pub(super) fn trouble(reader: &Reader) -> Option<String> {
    let facts = reader.native.get::<Facts>()?;
    match &facts.failures[..] {
        [] => facts.is_orphan.then(|| "orphan: the connector is deleted".to_owned()),
        [one] => Some(format!("failed: {}", one.who())),
        [first, others @ ..] => Some(format!("failed: {} and {} more", first.who(), others.len())),
    }
}

fn failure(state: &State) -> Option<Failure> {
    let is_class = |word: &&str| {
        word.len() <= EXCEPTION_BYTES_MAX
            && word.contains('.')
            && word.chars().all(|one| one.is_ascii_alphanumeric() || "._$".contains(one))
    };
    let exception = state.trace.as_ref().and_then(|trace| trace.split([':', '\n']).next()).filter(is_class);
    (state.state == "FAILED").then(|| Failure { task: state.id, exception: exception.map(str::to_owned) })
}

/// The URL of a connector, for the commands that a message suggests.
pub(super) fn url(address: &Address) -> String {
    let scheme = address.scheme.trim_start_matches("connect+");
    let host = address.hosts_with_ports(super::requests::DEFAULT_PORT).into_iter().next().unwrap_or_default();
    format!("{scheme}://{host}/connectors/{}", Address::encoded(address.name()))
}

pub(super) fn reader(cluster: &Address, name: &str, connector: &Connector, offsets: &Offsets) -> Reader {
    let address = cluster.with_path([name]);
    let (config, status) = (connector.info.as_ref().map(|info| &info.config), connector.status.as_ref());
    let activity = match status.map(|status| (status.connector.state.as_str(), status.tasks.len())) {
        None => Activity::Unknown("Connect has no status for the connector yet".to_owned()),
        Some(("STOPPED", 0)) => Activity::Idle,
        Some(("STOPPED", _)) => Activity::Unknown("its tasks are still stopping; try again".to_owned()),
        Some((state, _)) => Activity::Active(format!(
            "the connector is {state}, and offsets can change only after `curl -X PUT {}/stop`",
            url(&address)
        )),
    };
    let facts = Facts {
        is_orphan: false,
        class: config.and_then(|config| config.class.clone()),
        state: status.map(|status| status.connector.state.clone()),
        tasks: status.map_or(0, |status| status.tasks.len()),
        failures: connector.failures(),
        debezium: config.and_then(Debezium::of),
    };
    Reader { address, activity, lanes: lanes(offsets), native: Native::from_facts(&facts) }
}

pub(super) fn orphan(cluster: &Address, name: &str, offsets: &Offsets) -> Reader {
    let native = Native::from_facts(&Facts { is_orphan: true, ..Facts::default() });
    Reader { address: cluster.with_path([name]), activity: Activity::Idle, lanes: lanes(offsets), native }
}

fn lanes(offsets: &Offsets) -> Vec<Lane> {
    offsets
        .iter()
        .map(|(partition, offset)| Lane::new(partition, Position::At(Place::opaque(offset))))
        .collect()
}

/// The JSON of a lane's name, or of its position.
pub(super) fn json(text: &str) -> Option<Value> {
    serde_json::from_str(text).ok()
}
