//! The output of `milepost group members`.

use std::collections::{BTreeMap, BTreeSet};

use milepost_client::groups::{
    Assigned, ConnectWorker, ConnectorTasks, GroupDescription, MemberDescription, StreamsMember,
    StreamsTasks, Work,
};
use serde::Serialize;

use super::{Groups, Identity, Optional};

/// Partitions of topics by topic name, or of subtopologies by their id.
pub type Partitions = BTreeMap<String, Vec<i32>>;

/// Members of groups and their assignments.
#[derive(Debug, Serialize, schemars::JsonSchema)]
#[serde(transparent)]
pub struct GroupMembers(pub Groups<Group>);

/// A group.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct Group {
    /// Its name, type and state.
    #[serde(flatten)]
    pub identity: Identity<String>,
    /// Its members.
    pub members: Vec<Member>,
}

/// A member of a group.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct Member {
    /// Member id.
    pub member_id: String,
    /// Its `group.instance.id`; null for a dynamic member.
    pub instance_id: Option<String>,
    /// Its `client.id`.
    pub client_id: String,
    /// The address that it connects from.
    pub host: String,
    /// Member epoch; null in a classic group.
    pub epoch: Option<i32>,
    /// Names of the topics that it subscribes to; null if they are not known.
    pub subscribed: Option<BTreeSet<String>>,
    /// Assigned partitions, by topic.
    pub assigned: Partitions,
    /// Partitions that the group coordinator wants it to have, by topic; null in a classic group.
    pub target: Option<Partitions>,
    /// Its Kafka Streams tasks; only in a streams group.
    #[serde(skip_serializing_if = "Optional::is_absent")]
    pub streams: Optional<Streams>,
    /// Its connectors and tasks; only for Kafka Connect workers.
    #[serde(skip_serializing_if = "Optional::is_absent")]
    pub connect: Optional<Connect>,
}

/// A member of a streams group.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct Streams {
    /// Id of the process that the member runs in.
    process_id: String,
    /// Epoch of the topology that it runs.
    topology_epoch: i32,
    /// Its tasks.
    pub tasks: Tasks,
    /// The tasks that the group coordinator wants it to have.
    target_tasks: Tasks,
}

/// Tasks of Kafka Streams: lists of partitions, by subtopology id.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct Tasks {
    /// Active tasks: partitions by subtopology id.
    pub active: Partitions,
    /// Standby tasks, likewise.
    pub standby: Partitions,
    /// Warm-up tasks, likewise.
    pub warmup: Partitions,
}

/// A worker of Kafka Connect.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct Connect {
    /// URL of its REST interface.
    url: String,
    /// Version of the protocol between the workers.
    protocol_version: i16,
    /// The offset up to which it has read the configuration topic.
    config_offset: i64,
    /// Whether it leads the workers; null if that is not known.
    is_leader: Option<bool>,
    /// Its connectors.
    pub assigned: Vec<Connector>,
}

/// What a worker runs of a connector.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct Connector {
    /// Name of the connector.
    pub connector: String,
    /// Whether the worker runs the connector itself, which distributes the tasks.
    pub runs_connector: bool,
    /// Numbers of the connector's tasks that it runs.
    pub tasks: Vec<i32>,
}

impl Group {
    pub(crate) fn new(name: &str, known: &GroupDescription) -> Self {
        Self {
            identity: Identity::new(name, known),
            members: known.members.iter().map(Member::new).collect(),
        }
    }
}

impl Member {
    fn new(member: &MemberDescription) -> Self {
        let (streams, connect) = match &member.work {
            Some(Work::Streams(streams)) => (Some(Streams::new(streams)), None),
            Some(Work::Connect(worker)) => (None, Some(Connect::new(worker, &member.member_id))),
            None => (None, None),
        };
        Self {
            member_id: member.member_id.clone(),
            instance_id: member.instance_id.clone(),
            client_id: member.client_id.clone(),
            host: member.host.clone(),
            epoch: member.epoch,
            subscribed: member.subscribed.clone(),
            assigned: by_topic(&member.assigned),
            target: member.target.as_ref().map(by_topic),
            streams: Optional(streams),
            connect: Optional(connect),
        }
    }
}

fn by_topic(assigned: &Assigned) -> Partitions {
    let mut topics = Partitions::new();
    for partition in assigned {
        topics.entry(partition.topic.to_string()).or_default().push(partition.partition.0);
    }
    topics
}

impl Streams {
    fn new(member: &StreamsMember) -> Self {
        Self {
            process_id: member.process_id.clone(),
            topology_epoch: member.topology_epoch,
            tasks: Tasks::new(&member.tasks),
            target_tasks: Tasks::new(&member.target),
        }
    }
}

impl Tasks {
    fn new(tasks: &StreamsTasks) -> Self {
        Self { active: tasks.active.clone(), standby: tasks.standby.clone(), warmup: tasks.warmup.clone() }
    }
}

impl Connect {
    fn new(worker: &ConnectWorker, member_id: &str) -> Self {
        let connector = |assigned: &ConnectorTasks| Connector {
            connector: assigned.connector.clone(),
            runs_connector: assigned.runs_connector,
            tasks: assigned.tasks.clone(),
        };
        Self {
            url: worker.url.clone(),
            protocol_version: worker.version,
            config_offset: worker.config_offset,
            is_leader: worker.leader.as_ref().map(|leader| leader == member_id),
            assigned: worker.assigned.iter().map(connector).collect(),
        }
    }
}
