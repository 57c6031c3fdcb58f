//! Which broker leads a partition, and where clients reach it. The leader of a partition of an internal topic
//! coordinates the groups or transactional ids in that partition.
//!
//! The owner of the journal leads all partitions except those whose log it cannot use; these have no leader,
//! as in a Kafka broker whose log folder has failed. In a cluster, clients also see the servers that are
//! ready to take over.

use milepost_config::{BrokerSettings, Endpoint, Listener, ListenerId};
use milepost_log::{LogSet, PartitionLog};
use milepost_metadata::{MetadataImage, Topic};
use milepost_model::{LeaderEpoch, TopicPartition};
use milepost_wire::ErrorCode;

use crate::topics;

/// The setting in the record of a server that a person has told the cluster to forget.
pub(super) const FORGOTTEN: &str = "forgotten";

/// A broker, as clients of one listener reach it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Broker<'a> {
    pub(crate) id: i32,
    pub(crate) host: &'a str,
    pub(crate) port: i32,
}

/// Another server of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OtherBroker {
    /// Its id.
    pub id: i32,
    /// The names of its listeners, and where their clients reach it.
    pub addresses: Vec<(String, Endpoint)>,
}

/// The part of a server in its cluster, as the owner of the journal sees it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ServerState {
    /// It owns the journal.
    Owner,
    /// It can take over at once.
    Warm,
    /// It can take over after it has read from the store.
    Cold,
    /// It has joined once, and has no link to the owner now.
    #[default]
    Absent,
}

impl ServerState {
    pub(crate) const ALL: [Self; 4] = [Self::Owner, Self::Warm, Self::Cold, Self::Absent];
    const STANDBY: [Self; 2] = [Self::Warm, Self::Cold];

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Owner => "owner",
            Self::Warm => "warm",
            Self::Cold => "cold",
            Self::Absent => "absent",
        }
    }
}

/// A server of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Server {
    /// Its id as a broker.
    pub id: i32,
    /// Its name.
    pub name: String,
    /// Its part.
    pub state: ServerState,
    /// Its rack or zone.
    pub rack: Option<String>,
    /// The version of its program; `None` if it is absent.
    pub version: Option<String>,
    /// The newest format level that it understands; `None` if it is absent.
    pub format_level_max: Option<i16>,
}

/// The brokers of the cluster.
#[derive(Debug)]
pub(crate) struct Placement {
    broker_id: i32,
    listeners: Vec<Listener>,
    others: Vec<OtherBroker>,
    /// This server and then the others; empty without a cluster.
    servers: Vec<Server>,
}

/// The leader and the replicas of a partition, as Metadata and DescribeTopicPartitions name them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Replicas {
    /// −1 for none.
    pub(crate) leader_id: i32,
    pub(crate) leader_epoch: i32,
    pub(crate) all: Vec<i32>,
    pub(crate) in_sync: Vec<i32>,
    pub(crate) offline: Vec<i32>,
}

impl Placement {
    pub(crate) fn new(settings: &BrokerSettings) -> Self {
        Self {
            broker_id: settings.node_id,
            listeners: settings.listeners.clone(),
            others: Vec::new(),
            servers: Vec::new(),
        }
    }

    pub(crate) fn join_cluster(&mut self, me: Server) {
        self.servers = vec![me];
    }

    pub(crate) fn set_other_servers(&mut self, others: Vec<Server>) {
        self.servers.truncate(1);
        self.servers.extend(others);
    }

    /// This server, if it belongs to a cluster.
    pub(crate) fn me(&self) -> Option<&Server> {
        self.servers.first()
    }

    pub(crate) fn servers(&self) -> &[Server] {
        &self.servers
    }

    pub(crate) fn rack(&self, id: i32) -> Option<&str> {
        self.servers.iter().find(|server| server.id == id)?.rack.as_deref()
    }

    /// Whether requests to this broker end here. The other servers of a cluster forward theirs.
    pub(crate) fn answers_for(&self, id: i32) -> bool {
        id == self.broker_id || self.servers.iter().any(|server| server.id == id)
    }

    /// The same for an id in the form that the APIs of settings use.
    pub(crate) fn answers_for_name(&self, name: &str) -> bool {
        name.parse().is_ok_and(|id: i32| id.to_string() == name && self.answers_for(id))
    }

    /// Replaces the other brokers.
    pub(crate) fn set_others(&mut self, others: Vec<OtherBroker>) {
        self.others = others;
    }

    /// The brokers that have an address for the listener that the client is connected to.
    pub(crate) fn brokers(&self, listener: ListenerId) -> impl Iterator<Item = Broker<'_>> {
        let ids = std::iter::once(self.broker_id).chain(self.others.iter().map(|other| other.id));
        ids.filter_map(move |id| self.broker(id, listener))
    }

    /// The broker that changes the cluster's metadata.
    pub(crate) fn controller_id(&self) -> i32 {
        self.broker_id
    }

    /// The listeners of the controller.
    pub(crate) fn controller_listeners(&self) -> &[Listener] {
        &self.listeners
    }

    /// Whether a client may choose these replicas for a partition. Only their number has an effect.
    pub(crate) fn accepts_replicas(&self, ids: &[i32]) -> bool {
        let is_valid = |(index, id): (usize, &i32)| self.answers_for(*id) && !ids[..index].contains(id);
        !ids.is_empty() && ids.iter().enumerate().all(is_valid)
    }

    /// The servers beside this one that clients see as replicas of a topic. Without a replication factor,
    /// these are the running standbys. With one, absent servers fill the places for which no standby runs.
    fn followers<'a>(
        &'a self,
        image: &'a MetadataImage,
        replication_factor: Option<i16>,
    ) -> impl Iterator<Item = &'a Server> {
        let running = self.servers.iter().filter(|server| ServerState::STANDBY.contains(&server.state));
        let absent = self.servers.iter().skip(1).filter(move |server| {
            replication_factor.is_some()
                && server.state == ServerState::Absent
                && !is_forgotten(image, server)
        });
        let places = replication_factor.map_or(usize::MAX, |factor| factor.unsigned_abs().into());
        running.chain(absent).take(places.saturating_sub(1))
    }

    /// How many replicas clients see of a topic with this replication factor.
    pub(crate) fn replica_count(&self, image: &MetadataImage, replication_factor: Option<i16>) -> usize {
        1 + self.followers(image, replication_factor).count()
    }

    /// The broker that leads a partition, if there is one. `logs` is `None` while another server owns them.
    pub(crate) fn leader_id(&self, logs: Option<&LogSet>, partition: TopicPartition) -> Option<i32> {
        online(logs?, partition).is_ok().then_some(self.broker_id)
    }

    /// Where a partition of a topic is.
    /// `logs` is `None` while another server owns them.
    pub(crate) fn replicas(
        &self,
        logs: Option<&LogSet>,
        image: &MetadataImage,
        leader_epoch: LeaderEpoch,
        topic: &Topic,
        index: i32,
    ) -> Replicas {
        let log = topics::partition(topic, index).and_then(|id| logs?.log(id));
        let mut replicas = Replicas {
            leader_id: self.broker_id,
            leader_epoch: leader_epoch.0,
            all: vec![self.broker_id],
            in_sync: vec![self.broker_id],
            offline: Vec::new(),
        };
        for follower in self.followers(image, topic.replication_factor) {
            replicas.all.push(follower.id);
            match follower.state {
                ServerState::Warm => replicas.in_sync.push(follower.id),
                ServerState::Absent => replicas.offline.push(follower.id),
                ServerState::Owner | ServerState::Cold => {}
            }
        }

        match log.map(PartitionLog::offline) {
            Some(None) => replicas,
            Some(Some(_)) => {
                Replicas { leader_id: -1, in_sync: Vec::new(), offline: replicas.all.clone(), ..replicas }
            }
            // There was no room for its log yet, and the node tries again soon; or the new owner has it.
            None => Replicas { leader_id: -1, in_sync: Vec::new(), ..replicas },
        }
    }

    /// The broker with this id. `None`: there is none, or it has no address for the listener that the client
    /// is connected to.
    pub(crate) fn broker(&self, id: i32, listener: ListenerId) -> Option<Broker<'_>> {
        let own = &self.listeners[listener.0];
        let other = || {
            let other = self.others.iter().find(|other| other.id == id)?;
            other.addresses.iter().find(|(name, _)| *name == own.name).map(|(_, address)| address)
        };
        let advertised = if id == self.broker_id { own.advertised.as_ref() } else { other() }?;
        Some(Broker { id, host: &advertised.host, port: i32::from(advertised.port) })
    }

    /// The brokers for metrics, with their addresses for the first listener.
    pub(crate) fn measured_brokers(&self) -> Vec<milepost_metrics::Broker> {
        let address = |broker: Broker<'_>| format!("{}:{}", broker.host, broker.port);
        let brokers = self.brokers(ListenerId(0));
        brokers.map(|broker| milepost_metrics::Broker { id: broker.id, address: address(broker) }).collect()
    }

    /// A topic and its partitions, for metrics.
    pub(crate) fn measure(
        &self,
        logs: &LogSet,
        image: &MetadataImage,
        topic: &Topic,
    ) -> milepost_metrics::Topic {
        let replicas = self.replica_count(image, topic.replication_factor);
        let followers = self.followers(image, topic.replication_factor);
        let in_sync = 1 + followers.filter(|server| server.state == ServerState::Warm).count();
        let partitions = (0..topic.partition_count).map(|partition| {
            let log = topics::partition(topic, partition).and_then(|id| online(logs, id).ok());
            milepost_metrics::TopicPartition {
                partition,
                start: log.map(|log| log.log_start_offset().0),
                end: log.map(|log| log.high_watermark().0),
                leader: log.map(|_| self.broker_id),
                preferred_leader: Some(self.broker_id),
                replicas,
                in_sync: log.map_or(0, |_| in_sync),
            }
        });
        milepost_metrics::Topic { topic: topic.name.as_str().into(), partitions: partitions.collect() }
    }
}

impl Replicas {
    pub(crate) fn has_leader(&self) -> bool {
        self.leader_id >= 0
    }
}

/// The key of a server's record among the settings of brokers; see `roster`.
pub(super) fn record_key(name: &str) -> String {
    format!("server {name}")
}

pub(super) fn is_forgotten(image: &MetadataImage, server: &Server) -> bool {
    if server.state != ServerState::Absent {
        return false;
    }
    let record = image.configs_of_broker(&record_key(&server.name));
    record.is_some_and(|record| record.configs.contains_key(FORGOTTEN))
}

/// The log of a partition that can be read and written.
///
/// # Errors
/// NOT_LEADER_OR_FOLLOWER if there is none yet, KAFKA_STORAGE_ERROR if it is held offline.
pub(crate) fn online(logs: &LogSet, id: TopicPartition) -> Result<&PartitionLog, ErrorCode> {
    let log = logs.log(id).ok_or(ErrorCode::NotLeaderOrFollower)?;
    if log.offline().is_some() { Err(ErrorCode::KafkaStorageError) } else { Ok(log) }
}
