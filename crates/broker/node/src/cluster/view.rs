//! What handlers and metrics read of the cluster's servers.

use milepost_config::ListenerId;
use milepost_log::LogSet;
use milepost_metadata::{MetadataImage, Takeover};
use milepost_model::Instant;
use milepost_wire::ErrorCode;

use super::placement::{Broker, is_forgotten};
use crate::access::ClusterPermit;
use crate::cluster::membership::{HandOver, Membership};
use crate::cluster::placement::{Placement, Server, ServerState};
use crate::cluster::roster::BrokerUse;
use crate::errors::Refusal;

/// The figures of a server in a cluster, for metrics.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterCounts {
    /// The name of the server.
    pub name: String,
    /// Its takeovers, in the order of the causes.
    pub takeovers: [u64; 3],
    /// The connections that it forwards, or holds until there is an owner.
    pub forwarded: usize,
    /// Its requests to the store, by kind.
    pub store_requests: [(&'static str, u64); 4],
    /// `None` unless it owns the journal.
    pub owned: Option<OwnerCounts>,
}

/// The figures that only the owner knows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OwnerCounts {
    /// The state of each server.
    pub servers: Vec<ServerState>,
    /// The format level.
    pub format_level: i16,
    /// Whether the store answers.
    pub is_store_reachable: bool,
}

/// A view of the servers at one moment.
#[derive(Clone, Copy)]
pub(crate) struct ClusterView<'a> {
    membership: &'a Membership,
    placement: &'a Placement,
    image: &'a MetadataImage,
    /// `None` without an ownership.
    logs: Option<&'a LogSet>,
    now: Instant,
}

impl<'a> ClusterView<'a> {
    pub(crate) fn new(
        membership: &'a Membership,
        placement: &'a Placement,
        image: &'a MetadataImage,
        logs: Option<&'a LogSet>,
        now: Instant,
    ) -> Self {
        Self { membership, placement, image, logs, now }
    }

    pub(crate) fn is_store_reachable(self) -> bool {
        self.membership.is_store_reachable(self.logs, self.now)
    }

    /// Whether topics keep the replication factor that a client requests.
    pub(crate) fn stores_replication_factors(self) -> bool {
        self.placement.me().is_some()
    }

    /// How many replicas clients see of a topic with this replication factor.
    pub(crate) fn replica_count(self, replication_factor: Option<i16>) -> i16 {
        i16::try_from(self.placement.replica_count(self.image, replication_factor)).unwrap_or(i16::MAX)
    }

    /// The id of the server to which a client has asked this one to hand over.
    pub(crate) fn wanted_successor(self) -> Option<i32> {
        self.membership.wanted_successor()
    }

    /// The absent servers that a client of this listener is told of, with their racks.
    pub(crate) fn absent_brokers(
        self,
        listener: ListenerId,
        used: BrokerUse,
    ) -> impl Iterator<Item = (Broker<'a>, Option<&'a str>)> {
        let Membership { roster, succession, .. } = self.membership;
        roster.absent_brokers(
            (self.placement, self.image),
            succession.predecessor.as_ref(),
            self.now,
            listener,
            used,
        )
    }

    pub(crate) fn store_has_standby(self, _: &ClusterPermit<'_>) -> Option<bool> {
        self.membership.store_has_standby
    }

    /// The last error of a store that does not count as reachable.
    pub(crate) fn store_error(self, _: &ClusterPermit<'_>) -> Option<&'a str> {
        if self.is_store_reachable() { None } else { self.membership.store_error.as_deref() }
    }

    pub(crate) fn counts(self, connection_count: usize) -> Option<ClusterCounts> {
        Some(ClusterCounts {
            name: self.placement.me()?.name.clone(),
            takeovers: self.membership.takeovers,
            store_requests: self.membership.store_requests,
            forwarded: self.membership.clients.saturating_sub(connection_count),
            owned: self.logs.is_some().then(|| OwnerCounts {
                servers: self.remembered_servers().map(|server| server.state).collect(),
                format_level: self.image.format_level(),
                is_store_reachable: self.is_store_reachable(),
            }),
        })
    }

    /// The servers, this one first.
    ///
    /// # Errors
    /// If this node does not own the journal of a cluster.
    pub(crate) fn servers(self, _: &ClusterPermit<'_>) -> Result<Vec<&'a Server>, Refusal> {
        if self.placement.servers().is_empty() {
            return Err(Refusal::with_message(ErrorCode::InvalidRequest, "this server runs without --store"));
        }
        if self.logs.is_none() {
            return Err(ErrorCode::NotController.into());
        }
        Ok(self.remembered_servers().collect())
    }

    /// The latest takeovers, and the hand-over that may follow.
    pub(crate) fn takeovers(self, _: &ClusterPermit<'_>) -> (&'a [Takeover], &'a HandOver) {
        (self.image.takeovers(), &self.membership.hand_over)
    }

    /// The servers without those that were forgotten, this one first.
    fn remembered_servers(self) -> impl Iterator<Item = &'a Server> {
        self.placement.servers().iter().filter(move |server| !is_forgotten(self.image, server))
    }

    /// Whether a server of this name was forgotten, and has not joined since.
    pub(crate) fn has_forgotten(self, name: &str) -> bool {
        self.placement.servers().iter().any(|server| server.name == name && is_forgotten(self.image, server))
    }
}
