//! The servers of a milepost cluster. Other brokers lack these requests: [`ClientError::NoVersion`].

use std::time::Duration;

use milepost_model::Timestamp;
use milepost_wire::messages::alter_cluster::{
    AlterClusterRequest, AlterClusterResponse, FORGET, HAND_OVER, UPGRADE,
};
use milepost_wire::messages::describe_configs::DescribeConfigsRequest;
use milepost_wire::messages::describe_servers::{DescribeServersRequest, DescribeServersResponse};
use milepost_wire::{ApiKey, ErrorCode};

use crate::address::Address;
use crate::cluster::{Cluster, Target};
use crate::error::{ClientError, store_fails};
use crate::sentinel::non_negative;

/// The pause between two looks at a hand-over.
const PAUSE: Duration = Duration::from_millis(50);
/// An owner checks its store once a second, and reports a failure after three seconds without a result.
const DETECTION_TIME: Duration = Duration::from_millis(4_200);

/// A cluster, as the owner of its journal sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// The id of the cluster.
    pub cluster_id: String,
    /// The name of the owner.
    pub owner: String,
    /// The leader epoch, which rises with each takeover.
    pub epoch: i32,
    /// The newest formats that the owner may write.
    pub format_level: i16,
    /// Whether the store answers the owner, and takes its writes.
    pub is_store_reachable: bool,
    /// The last error of a store that is not reachable, if the owner tells it.
    pub store_error: Option<String>,
    /// Whether the store is a database whose commits wait for a standby; `None` for object storage, or if the
    /// owner does not tell.
    pub store_has_standby: Option<bool>,
    /// The server to which the owner is about to hand over.
    pub successor: Option<String>,
    /// Why the owner gave its last hand-over up.
    pub hand_over_failure: Option<String>,
    /// The owner, the standbys in the order in which they take over, and the absent servers.
    pub servers: Vec<Server>,
    /// The latest takeovers, oldest first.
    pub takeovers: Vec<Takeover>,
}

/// A server. Of an absent one, only the id and the name are known.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Server {
    /// Its id as a broker.
    pub id: i32,
    /// Its name.
    pub name: String,
    /// `owner`, `warm`, `cold` or `absent`.
    pub state: String,
    /// Where this client reaches it.
    pub address: Option<Address>,
    /// Its rack or zone.
    pub rack: Option<String>,
    /// The version of its program.
    pub version: Option<String>,
    /// The newest format level that it understands.
    pub format_level_max: Option<i16>,
}

/// The beginning of an ownership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Takeover {
    /// Its leader epoch.
    pub epoch: i32,
    /// The name of the new owner.
    pub server: String,
    /// When the ownership began, by the clock of the new owner.
    pub time: Timestamp,
    /// `start`, `hand-over` or `failure`.
    pub cause: String,
}

/// A raise of the format level.
#[derive(Clone, Copy, Debug)]
pub struct Upgrade {
    /// The new level.
    pub format_level: i16,
    /// Absent servers need not understand it.
    pub ignore_absent: bool,
    /// The cluster only checks whether it is possible.
    pub validate_only: bool,
}

impl Status {
    /// A sentence about the store, if it fails.
    #[must_use]
    pub fn store_failure(&self) -> Option<String> {
        if self.is_store_reachable {
            return None;
        }
        Some(self.store_error.as_deref().map_or_else(|| "the store does not answer".to_owned(), store_fails))
    }

    /// The standby that would take over first.
    #[must_use]
    pub fn first_in_line(&self) -> Option<&Server> {
        self.servers.iter().find(|server| matches!(&*server.state, "warm" | "cold"))
    }

    /// The newest format level that any running server understands.
    #[must_use]
    pub fn newest_level(&self) -> i16 {
        self.servers.iter().filter_map(|server| server.format_level_max).fold(self.format_level, i16::max)
    }

    fn new(answer: &DescribeServersResponse<'_>) -> Self {
        let servers = answer.servers.iter().map(|server| Server {
            id: server.broker_id,
            name: server.name.to_owned(),
            state: server.state.to_owned(),
            address: match (server.host, u16::try_from(server.port)) {
                (Some(host), Ok(port)) => Some(Address { host: host.to_owned(), port }),
                _ => None,
            },
            rack: server.rack.map(str::to_owned),
            version: server.program_version.map(str::to_owned),
            format_level_max: non_negative(server.format_level_max),
        });
        let takeovers = answer.takeovers.iter().map(|takeover| Takeover {
            epoch: takeover.epoch,
            server: takeover.server.to_owned(),
            time: Timestamp(takeover.timestamp),
            cause: takeover.cause.to_owned(),
        });
        Self {
            cluster_id: answer.cluster_id.to_owned(),
            owner: answer.owner.to_owned(),
            epoch: answer.epoch,
            format_level: answer.format_level,
            is_store_reachable: answer.is_store_reachable,
            store_error: answer.store_error.map(str::to_owned),
            store_has_standby: non_negative(answer.store_has_standby).map(|flag| flag > 0),
            successor: answer.successor.map(str::to_owned),
            hand_over_failure: answer.hand_over_failure.map(str::to_owned),
            servers: servers.collect(),
            takeovers: takeovers.collect(),
        }
    }
}

/// Asks for the state of the cluster.
///
/// # Errors
/// If the cluster refuses or does not answer.
pub fn status(cluster: &mut Cluster) -> Result<Status, ClientError> {
    let request = DescribeServersRequest { include_takeovers: true };
    let deadline = cluster.deadline();
    cluster.with(Target::Any, deadline, |connection| {
        let version = connection.version(ApiKey::DescribeServers)?;
        let answer: DescribeServersResponse<'_> = connection.call(&request, version, deadline)?.decode()?;
        ClientError::check_code("cannot describe the servers", answer.error_code, answer.error_message)?;
        Ok(Status::new(&answer))
    })
}

/// Returns a sentence about the cluster's store if that fails, also if it has only just begun to. The result
/// is `None` for a cluster without a store.
///
/// # Errors
/// If the cluster refuses or does not answer.
pub fn check_store(cluster: &mut Cluster) -> Result<Option<String>, ClientError> {
    if !cluster.has_store() {
        return Ok(None);
    }
    if let Some(failure) = status(cluster)?.store_failure() {
        return Ok(Some(failure));
    }

    // The owner answers this request, which asks for nothing, only after the store has answered the owner.
    let deadline = cluster.deadline().or_after(cluster.clock(), DETECTION_TIME);
    let confirmed = cluster.with(Target::Any, deadline, |connection| {
        let version = connection.version(ApiKey::DescribeConfigs)?;
        connection.call(&DescribeConfigsRequest::default(), version, deadline).map(drop)
    });
    if confirmed.is_ok() {
        return Ok(None);
    }
    Ok(status(cluster)?.store_failure())
}

/// Moves the journal to a server, and waits until that one answers as the owner.
///
/// # Errors
/// If the cluster refuses, or the hand-over fails or takes too long.
pub fn hand_over(cluster: &mut Cluster, successor: &str) -> Result<Status, ClientError> {
    let deadline = cluster.deadline();
    let what = format!("cannot hand over to {successor}");
    let request =
        AlterClusterRequest { action: HAND_OVER, server: successor, ..AlterClusterRequest::default() };
    alter(cluster, &what, &request)?;

    loop {
        let status = status(cluster)?;
        if status.owner == successor {
            return Ok(status);
        }
        // The owner is another server, and plans no hand-over any more, so this one has failed.
        if status.successor.is_none() {
            let why = status.hand_over_failure.as_deref().unwrap_or("it did not take over");
            let why = format!("{why}; {} owns the journal", status.owner);
            return Err(ClientError::refused(what, ErrorCode::BrokerNotAvailable, Some(&why)));
        }
        if deadline.left_ms(cluster.clock()) <= 0 {
            return Err(ClientError::refused(what, ErrorCode::RequestTimedOut, Some("it may still happen")));
        }
        cluster.pause(PAUSE)?;
    }
}

/// Raises the format level.
///
/// # Errors
/// If the cluster refuses or does not answer.
pub fn upgrade(cluster: &mut Cluster, upgrade: Upgrade) -> Result<(), ClientError> {
    let Upgrade { format_level, ignore_absent, validate_only } = upgrade;
    let request =
        AlterClusterRequest { action: UPGRADE, server: "", format_level, ignore_absent, validate_only };
    alter(cluster, &format!("cannot upgrade to format level {format_level}"), &request)
}

/// Removes an absent server from the cluster, until it joins again.
///
/// # Errors
/// If the cluster refuses or does not answer.
pub fn forget(cluster: &mut Cluster, server: &str) -> Result<(), ClientError> {
    let request = AlterClusterRequest { action: FORGET, server, ..AlterClusterRequest::default() };
    alter(cluster, &format!("cannot forget {server}"), &request)
}

fn alter(cluster: &mut Cluster, what: &str, request: &AlterClusterRequest<'_>) -> Result<(), ClientError> {
    let deadline = cluster.deadline();
    cluster.with(Target::Any, deadline, |connection| {
        let version = connection.version(ApiKey::AlterCluster)?;
        let answer: AlterClusterResponse<'_> = connection.call(request, version, deadline)?.decode()?;
        ClientError::check_code(what, answer.error_code, answer.error_message)
    })
}
