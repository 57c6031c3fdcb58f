//! `bench failover`, `bench consumers` and `bench store`: clusters of three servers on this machine.

pub(crate) mod consumers;
mod delay;
pub(crate) mod failover;
mod groups;
pub(crate) mod speed;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use milepost_wire::ApiKey;
use milepost_wire::messages::metadata::{MetadataRequest, MetadataResponse};

use crate::client::Client;
use crate::compare::launch::{Launcher, Subject};
use crate::compare::server::{Server, default_folder, free_address};
use crate::error::BenchError;

const SERVERS: usize = 3;
/// How long a cluster may take to answer again.
const LIMIT: Duration = Duration::from_secs(120);
/// The pause before a question is repeated.
const PAUSE: Duration = Duration::from_millis(5);
/// The same, while a server starts and needs the processor.
const START_PAUSE: Duration = Duration::from_millis(200);
/// The variable with the address of a server that is compatible with S3.
const ENDPOINT: &str = "AWS_ENDPOINT_URL";

/// The flags of all these commands.
#[derive(Debug, clap::Args)]
struct ClusterFlags {
    /// Add this time to each request to the server at `AWS_ENDPOINT_URL`
    #[arg(long, value_name = "MS")]
    delay_ms: Option<u64>,
    /// Use this binary of milepost [default: a new release build]
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,
}

/// Starts clusters.
struct Clusters {
    launcher: Launcher,
    /// Replaces the address of the store's server.
    endpoint: Option<String>,
}

impl Clusters {
    fn new(flags: &ClusterFlags) -> Result<Self, BenchError> {
        crate::load::allow_many_connections();
        let delayed = |ms| {
            let endpoint = std::env::var(ENDPOINT).unwrap_or_default();
            let server = endpoint.strip_prefix("http://").ok_or_else(|| {
                BenchError::Unexpected(format!(
                    "{ENDPOINT} is {endpoint:?}; for --delay-ms, set it to http://HOST:PORT"
                ))
            })?;
            let proxy = delay::start(server.trim_end_matches('/').to_owned(), Duration::from_millis(ms));
            let proxy = proxy.map_err(|source| BenchError::Connect { address: endpoint.clone(), source })?;
            Ok::<_, BenchError>(format!("http://{proxy}"))
        };
        let endpoint = flags.delay_ms.map(delayed).transpose()?;
        Ok(Self { launcher: Launcher::new(flags.binary.clone(), None, default_folder()?), endpoint })
    }

    fn milepost(&self, store: &str, settings: &[&str]) -> Result<Vec<Server>, BenchError> {
        let flags: Vec<_> = settings.iter().map(|setting| format!("--set={setting}")).collect();
        self.milepost_with(store, |_| Ok(flags.clone()))
    }

    /// `more_flags` gets the address of each server, in the order of the servers.
    fn milepost_with(
        &self,
        store: &str,
        mut more_flags: impl FnMut(&str) -> Result<Vec<String>, BenchError>,
    ) -> Result<Vec<Server>, BenchError> {
        let wrapper: Vec<_> = self
            .endpoint
            .iter()
            .flat_map(|endpoint| ["env".to_owned(), format!("{ENDPOINT}={endpoint}")])
            .collect();
        let start = |number| {
            let mut flags = vec![format!("--store={store}"), format!("--node=bench-{number}")];
            let address = free_address()?;
            flags.extend(more_flags(&address)?);
            let server = Server::launch(&self.launcher, Subject::Milepost, address, &wrapper, &flags)?;
            server.wait_until_ready()?;
            Ok(server)
        };
        let servers = (1..=SERVERS).map(start).collect::<Result<Vec<_>, BenchError>>()?;
        wait_until_whole(&servers)?;
        Ok(servers)
    }

    /// Each is a broker and a controller. Committed offsets have three replicas, of which two must have a
    /// commit.
    fn kafka(&self) -> Result<Vec<Server>, BenchError> {
        let controllers = (0..SERVERS).map(|_| free_address()).collect::<Result<Vec<_>, _>>()?;
        let voters: Vec<_> = (1..).zip(&controllers).map(|(id, address)| format!("{id}@{address}")).collect();
        let start = |(id, controller)| {
            let address = free_address()?;
            let flags = [
                format!("--set=node.id={id}"),
                format!("--set=controller.quorum.voters={}", voters.join(",")),
                format!("--set=listeners=PLAINTEXT://{address},CONTROLLER://{controller}"),
                format!("--set=offsets.topic.replication.factor={SERVERS}"),
                "--set=min.insync.replicas=2".to_owned(),
            ];
            Server::launch(&self.launcher, Subject::Kafka, address, &[], &flags)
        };
        let servers = (1..).zip(&controllers).map(start).collect::<Result<Vec<_>, _>>()?;
        wait_until_whole(&servers)?;
        Ok(servers)
    }
}

/// Waits until every server names all as brokers, and all replicas are in sync.
fn wait_until_whole(servers: &[Server]) -> Result<(), BenchError> {
    let check = |server: &Server| {
        let mut client = Client::connect(server.address())?;
        let version = client.version(ApiKey::Metadata, 12)?;
        let request = MetadataRequest { topics: None, ..MetadataRequest::default() };
        let response: MetadataResponse<'_> = client.call(&request, version)?;
        let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        let is_whole = response.brokers.len() == SERVERS
            && partitions.all(|partition| partition.isr_nodes.len() == partition.replica_nodes.len());
        is_whole.then_some(()).ok_or(BenchError::TooSlow(LIMIT))
    };
    servers
        .iter()
        .try_for_each(|server| repeat(|| check(server).inspect_err(|_| std::thread::sleep(START_PAUSE))))
}

/// Repeats something until it succeeds. After [`LIMIT`], returns its last error.
fn repeat<T>(mut attempt: impl FnMut() -> Result<T, BenchError>) -> Result<T, BenchError> {
    let begin = Instant::now();
    loop {
        match attempt() {
            Err(_) if begin.elapsed() < LIMIT => std::thread::sleep(PAUSE),
            result => return result,
        }
    }
}
