//! The busy cluster: a real Kafka broker with hours of commits in `__consumer_offsets`, and commits that go
//! on. `bench tools` measures on it, and `bench busy-cluster` runs it for the stories.

mod brokers;
pub(super) mod groups;
mod live;
pub(super) mod proxy;
mod segments;

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::net::TcpListener;
use std::path::PathBuf;
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use milepost_model::{LeaderEpoch, Timestamp, TopicId};
use milepost_wire::ErrorCode;
use milepost_wire::messages::create_acls::{AclCreation, CreateAclsRequest, CreateAclsResponse};
use milepost_wire::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
};
use milepost_wire::messages::metadata::{MetadataRequest, MetadataResponse};
use rustix::process::Signal;
use serde_json::json;

use crate::client::Client;
use crate::cluster;
use crate::compare::launch::{Launcher, Subject};
use crate::compare::progress;
use crate::compare::server::{self, Protocol, Server};
use crate::error::BenchError;
use crate::report::Report;
use groups::{INCIDENT_TOPIC, PARTITIONS, TOPICS};
use live::LiveCommits;
use proxy::{Proxy, Route};

const OFFSETS_TOPIC: &str = "__consumer_offsets";
/// Kafka's default.
const OFFSETS_PARTITIONS: u32 = 50;
const SETTINGS: &[&str] = &[
    // The cleaner spares the commits of 30 days, until `__consumer_offsets` gets a shorter lag of its own.
    "log.cleaner.min.compaction.lag.ms=2592000000",
    "log.cleaner.backoff.ms=1000",
    // On a cluster that has run for long, the new commits can outweigh the generated ones.
    "log.cleaner.min.cleanable.ratio=0",
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "allow.everyone.if.no.acl.found=true",
];
/// How long Kafka may take to stop, or to index, load or compact the log.
const BROKER_TIMEOUT: Duration = Duration::from_secs(900);
const BROKER_PAUSE: Duration = Duration::from_millis(500);
const METADATA_VERSION: i16 = 12;
const CREATE_ACLS_VERSION: i16 = 3;
const ALTER_CONFIGS_VERSION: i16 = 1;

/// The flags of `busy-cluster`.
#[derive(Debug, clap::Args)]
pub(crate) struct Busy {
    /// Size of __consumer_offsets at the start
    #[arg(long, default_value_t = 2000, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    megabytes: u32,
    /// Folder for the broker's data, which is removed afterwards [default: the folder of this program]
    #[arg(long, value_name = "DIR")]
    folder: Option<PathBuf>,
}

/// Prints the addresses as a line of JSON, and runs until a signal ends it. Each connection to the address
/// `counts` gets the size and the state of the log, and the traffic since the previous such connection.
pub(crate) fn run(flags: &Busy) -> Result<Report, BenchError> {
    let launcher = Launcher::new(None, None, server::absolute_folder(flags.folder.as_deref())?);
    let cluster = BusyCluster::start(&launcher, flags.megabytes)?;
    let proxies = [
        ("near", cluster.proxy(Route::NEAR)?),
        ("far", cluster.proxy(Route::FAR)?),
        ("near-twelve", cluster.proxy(Route { brokers: 12, ..Route::NEAR })?),
        ("far-twelve", cluster.proxy(Route { brokers: 12, ..Route::FAR })?),
    ];

    let listener = TcpListener::bind("127.0.0.1:0").map_err(BenchError::Poll)?;
    let mut addresses: BTreeMap<_, _> =
        proxies.iter().map(|(name, proxy)| (*name, proxy.address())).collect();
    addresses.insert("direct", cluster.address().to_owned());
    addresses.insert("counts", listener.local_addr().map_err(BenchError::Poll)?.to_string());
    writeln!(io::stdout(), "{}", json!(addresses)).map_err(BenchError::Print)?;

    loop {
        let (mut asker, _) = listener.accept().map_err(BenchError::Poll)?;
        cluster.check_commits()?;
        let traffic: BTreeMap<_, _> =
            proxies.iter().map(|(name, proxy)| (*name, proxy.take_traffic())).collect();
        let log_bytes = segments::log_bytes(&cluster.broker.data_folder())?;
        let is_compacted = cluster.is_compacted()?;
        let answer = json!({ "log_bytes": log_bytes, "is_compacted": is_compacted, "traffic": traffic });
        let answer = answer.to_string();
        if let Err(error) = writeln!(asker, "{answer}") {
            progress("busy cluster", &format!("cannot send the counts: {error}"));
        }
    }
}

/// A running busy cluster.
pub(super) struct BusyCluster {
    // The commits must end before the broker does.
    commits: LiveCommits,
    broker: Server,
    offsets_topic_id: TopicId,
    /// The size with which each segment of `__consumer_offsets` was generated.
    generated_bytes: Vec<Option<u64>>,
}

impl BusyCluster {
    /// Lets a broker create the topics, writes their segments while it is stopped, and starts it again.
    pub(super) fn start(launcher: &Launcher, megabytes: u32) -> Result<Self, BenchError> {
        progress("busy cluster", "creating the topics");
        let mut broker = Server::start(launcher, Subject::Kafka, Protocol::Plaintext, SETTINGS)?;
        let mut client = Client::connect(broker.address())?;
        for topic in (0..TOPICS).map(groups::topic_name).chain([INCIDENT_TOPIC.to_owned()]) {
            cluster::create_topic(&mut client, &topic, PARTITIONS as u32)?;
            cluster::leaders(&mut client, &topic, PARTITIONS as u32)?;
        }
        let topics = describe_topics(&mut client)?;
        broker.signal(Signal::TERM)?;
        wait_until(|| Ok(!broker.is_running()))?;

        progress("busy cluster", &format!("writing {megabytes} MB of commits"));
        let rounds = segments::write(&broker.data_folder(), &topics, u64::from(megabytes) * 1_000_000)?;
        let generated_bytes = segments::generated_bytes(&broker.data_folder())?;

        progress("busy cluster", "waiting until Kafka has loaded them");
        broker.restart()?;
        wait_until(|| {
            let loaded = Client::connect(broker.address())
                .and_then(|mut client| cluster::has_loaded_groups(&mut client));
            Ok(matches!(loaded, Ok(true)) || !broker.is_running())
        })?;
        // If the broker has ended, this reports its log.
        broker.wait_until_ready()?;

        let commits = LiveCommits::start(broker.address(), rounds)?;
        Ok(Self { commits, broker, offsets_topic_id: topics[OFFSETS_TOPIC].id, generated_bytes })
    }

    /// HOST:PORT of the broker itself.
    pub(super) fn address(&self) -> &str {
        self.broker.address()
    }

    pub(super) fn proxy(&self, route: Route) -> Result<Proxy, BenchError> {
        Proxy::start(self.address(), self.offsets_topic_id, route).map_err(BenchError::Poll)
    }

    /// Fails if the groups have stopped committing, because the cluster is then no longer busy.
    pub(super) fn check_commits(&self) -> Result<(), BenchError> {
        if self.commits.is_running() {
            return Ok(());
        }
        Err(BenchError::Failed("a commit in the busy cluster".to_owned()))
    }

    /// Lets Kafka's cleaner compact all generated commits, and waits until it has done so.
    pub(super) fn compact(&self) -> Result<(), BenchError> {
        const TOPIC: i8 = 2;
        const SET: i8 = 0;

        progress("busy cluster", "waiting until Kafka has compacted the commits");
        let lag = AlterableConfig { name: "min.compaction.lag.ms", config_operation: SET, value: Some("0") };
        let topic =
            AlterConfigsResource { resource_type: TOPIC, resource_name: OFFSETS_TOPIC, configs: vec![lag] };
        let request = IncrementalAlterConfigsRequest { resources: vec![topic], validate_only: false };
        let mut client = Client::connect(self.address())?;
        let response: IncrementalAlterConfigsResponse<'_> = client.call(&request, ALTER_CONFIGS_VERSION)?;
        let codes = response.responses.iter().map(|result| result.error_code);
        require_success("cannot start the compaction", codes)?;
        wait_until(|| self.is_compacted())
    }

    /// Whether the cleaner has shrunk each generated segment that had any commits.
    fn is_compacted(&self) -> Result<bool, BenchError> {
        let present_bytes = segments::generated_bytes(&self.broker.data_folder())?;
        Ok(self.generated_bytes.iter().zip(&present_bytes).all(|sizes| match sizes {
            (Some(0), _) => true,
            (Some(generated), Some(present)) => present < generated,
            _ => false,
        }))
    }

    /// From now on, all clients may only read and write the ordinary topics, and use groups.
    pub(super) fn restrict_permissions(&self) -> Result<(), BenchError> {
        const TOPIC: i8 = 2;
        const GROUP: i8 = 3;
        const CLUSTER: i8 = 4;
        const ALL: i8 = 2;
        const READ: i8 = 3;
        const WRITE: i8 = 4;
        const CLUSTER_ACTION: i8 = 9;
        const DENY: i8 = 2;
        const ALLOW: i8 = 3;

        let rule = |permission_type, operation, resource_type, resource_name| AclCreation {
            permission_type,
            operation,
            resource_type,
            resource_name,
            principal: "User:*",
            host: "*",
            ..AclCreation::default()
        };
        let creations = vec![
            rule(ALLOW, READ, TOPIC, "*"),
            rule(ALLOW, WRITE, TOPIC, "*"),
            rule(ALLOW, READ, GROUP, "*"),
            // The broker needs this permission to talk to its controller.
            rule(ALLOW, CLUSTER_ACTION, CLUSTER, "kafka-cluster"),
            rule(DENY, ALL, TOPIC, OFFSETS_TOPIC),
        ];
        let mut client = Client::connect(self.address())?;
        let response: CreateAclsResponse<'_> =
            client.call(&CreateAclsRequest { creations }, CREATE_ACLS_VERSION)?;
        require_success("cannot create an ACL", response.results.iter().map(|result| result.error_code))?;
        wait_until(|| Ok(!describe_topics(&mut client)?.contains_key(OFFSETS_TOPIC)))
    }
}

struct Topic {
    id: TopicId,
    /// By partition.
    leader_epochs: BTreeMap<i32, LeaderEpoch>,
}

/// The topics of the cluster, by name.
type Topics = BTreeMap<String, Topic>;

/// Starts a proxy for any Kafka broker that has `__consumer_offsets`.
pub(super) fn proxy_for(broker: &Server, route: Route) -> Result<Proxy, BenchError> {
    let topics = describe_topics(&mut Client::connect(broker.address())?)?;
    let Some(offsets_topic) = topics.get(OFFSETS_TOPIC) else {
        return Err(BenchError::Unexpected(format!("the broker has no topic {OFFSETS_TOPIC}")));
    };
    Proxy::start(broker.address(), offsets_topic.id, route).map_err(BenchError::Poll)
}

fn describe_topics(client: &mut Client) -> Result<Topics, BenchError> {
    let request = MetadataRequest { topics: None, ..MetadataRequest::default() };
    let response: MetadataResponse<'_> = client.call(&request, METADATA_VERSION)?;
    let mut topics = Topics::new();
    for topic in &response.topics {
        let partitions = topic.partitions.iter();
        let leader_epochs = partitions
            .map(|partition| (partition.partition_index, LeaderEpoch(partition.leader_epoch)))
            .collect();
        topics.insert(topic.name.unwrap_or_default().to_owned(), Topic { id: topic.topic_id, leader_epochs });
    }
    Ok(topics)
}

fn require_success(what: &str, mut codes: impl Iterator<Item = ErrorCode>) -> Result<(), BenchError> {
    match codes.find(|code| *code != ErrorCode::None) {
        Some(code) => Err(BenchError::Refused { what: what.to_owned(), code }),
        None => Ok(()),
    }
}

fn wait_until(mut holds: impl FnMut() -> Result<bool, BenchError>) -> Result<(), BenchError> {
    let begin = Instant::now();
    while !holds()? {
        if begin.elapsed() > BROKER_TIMEOUT {
            return Err(BenchError::TooSlow(BROKER_TIMEOUT));
        }
        thread::sleep(BROKER_PAUSE);
    }
    Ok(())
}

fn now() -> Timestamp {
    Timestamp(SystemTime::UNIX_EPOCH.elapsed().expect("the clock is after 1970").as_millis() as i64)
}
