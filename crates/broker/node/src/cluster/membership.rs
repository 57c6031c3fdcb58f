//! This server's part in its cluster: hand-overs, checks of the store, and the records of a takeover.
//!
//! The driver tells the node of the other servers, and carries hand-overs out.

use milepost_log::{LogSet, ProofNumber};
use milepost_metadata::{
    FORMAT_LEVEL_MIN, FirstRecords, MetadataImage, MetadataLog, MetadataRecord, Takeover,
};
use milepost_model::{Instant, LeaderEpoch, Now, Timestamp};

use crate::audit::writer::Audit;
use crate::cluster::placement::{OtherBroker, Placement, Server};
use crate::cluster::roster::Roster;
use crate::owner::opening::StartError;

/// How often an owner checks that it reaches the store and was not replaced, in milliseconds.
const CHECK_MS: u64 = 1_000;

/// After this time without an answer, the store counts as down, in milliseconds.
const UNREACHABLE_MS: u64 = 3_000;

/// How many takeovers the metadata keeps.
const TAKEOVERS_MAX: usize = 10;

/// Why the journal came to a server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TakeoverCause {
    /// The server found no owner when it started.
    #[default]
    Start,
    /// The owner asked for it.
    HandOver,
    /// The owner ended or stopped answering.
    Failure,
}

impl TakeoverCause {
    pub(crate) const ALL: [Self; 3] = [Self::Start, Self::HandOver, Self::Failure];

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Start => "start",
            Self::HandOver => "hand-over",
            Self::Failure => "failure",
        }
    }
}

/// The other owners of the journal, by their names.
#[derive(Clone, Debug, Default)]
pub struct Succession {
    /// The server that owns it now and answers.
    pub other_owner: Option<String>,
    /// The server from which this one takes over.
    pub predecessor: Option<String>,
    /// Why it does.
    pub cause: TakeoverCause,
}

/// A hand-over that a client has asked for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum HandOver {
    #[default]
    None,
    /// To the server with this id and name.
    Wanted(i32, String),
    Failed(&'static str),
}

/// What the driver tells the node of its cluster.
#[derive(Debug)]
pub enum ClusterEvent {
    /// The node is this server of a cluster. It comes before the first ownership.
    Joined {
        /// This server.
        me: Server,
        /// A number that all servers of the cluster share, and no cluster with a copy of its data.
        store_fingerprint: u64,
    },
    /// The standbys in the order in which they take over, and the absent servers.
    OtherServers(Vec<Server>),
    /// The addresses of the servers that are ready to take over.
    OtherBrokers(Vec<OtherBroker>),
    /// The other owners of the journal.
    Succession(Succession),
    /// Whether the store is a database whose commits wait for a standby; `None` for object storage.
    StoreHasStandby(Option<bool>),
    /// The last error of the store, while the owner waits for it.
    StoreError(Option<String>),
    /// The number of the server's connections, with those that it forwards.
    Clients(usize),
    /// The number of the server's requests to the store, by kind.
    StoreRequests([(&'static str, u64); 4]),
    /// The server will stop, so load balancers should send no clients.
    Leaving,
    /// The server must end for this reason.
    Expelled(String),
    /// The hand-over that a client wanted has happened, or has failed for a reason for people.
    HandOverEnded(Result<(), &'static str>),
}

/// The state of a server in a cluster. Without a cluster it keeps its defaults.
#[derive(Debug, Default)]
pub(crate) struct Membership {
    pub(super) succession: Succession,
    pub(super) roster: Roster,
    /// The node admits nothing.
    is_paused: bool,
    is_leaving: bool,
    pub(super) hand_over: HandOver,
    /// The last check of the ownership, and when it began.
    check: Option<(ProofNumber, Instant)>,
    pub(super) takeovers: [u64; 3],
    pub(super) clients: usize,
    pub(super) store_requests: [(&'static str, u64); 4],
    pub(super) store_has_standby: Option<bool>,
    pub(super) store_error: Option<String>,
    expulsion: Option<String>,
}

impl Membership {
    pub(crate) fn apply(&mut self, event: ClusterEvent, placement: &mut Placement) {
        match event {
            ClusterEvent::Joined { me, store_fingerprint } => {
                placement.join_cluster(me);
                self.roster = Roster::new(store_fingerprint);
            }
            ClusterEvent::OtherServers(others) => {
                placement.set_other_servers(others);
                self.roster.note_changed_servers();
            }
            ClusterEvent::OtherBrokers(others) => placement.set_others(others),
            ClusterEvent::Succession(succession) => self.succession = succession,
            ClusterEvent::StoreHasStandby(has_one) => self.store_has_standby = has_one,
            ClusterEvent::StoreError(error) => self.store_error = error,
            ClusterEvent::Clients(count) => self.clients = count,
            ClusterEvent::StoreRequests(counts) => self.store_requests = counts,
            ClusterEvent::Leaving => self.is_leaving = true,
            ClusterEvent::Expelled(why) => self.expulsion = Some(why),
            ClusterEvent::HandOverEnded(result) => {
                self.hand_over = result.err().map_or(HandOver::None, HandOver::Failed);
            }
        }
    }

    /// A takeover has failed. If the next one would fail too, the server must leave the journal to the
    /// others.
    pub(crate) fn note_start_error(&mut self, error: &StartError) {
        if error.is_of_this_server() {
            self.expulsion = Some(error.to_string());
        }
    }

    pub(crate) fn expulsion(&self) -> Option<&str> {
        self.expulsion.as_deref()
    }

    pub(crate) fn is_paused(&self) -> bool {
        self.is_paused
    }

    pub(crate) fn set_paused(&mut self, is_paused: bool) {
        self.is_paused = is_paused;
    }

    pub(crate) fn is_leaving(&self) -> bool {
        self.is_leaving
    }

    /// Whether another server owns the journal and answers.
    pub(crate) fn knows_other_owner(&self) -> bool {
        self.succession.other_owner.is_some()
    }

    /// Asks the driver for a hand-over.
    pub(crate) fn want_hand_over(&mut self, successor: Server) {
        self.hand_over = HandOver::Wanted(successor.id, successor.name);
    }

    pub(crate) fn wanted_successor(&self) -> Option<i32> {
        if let HandOver::Wanted(id, _) = self.hand_over { Some(id) } else { None }
    }

    /// Records the servers that have joined or moved, and removes the addresses of those that stay away.
    pub(crate) fn keep_roster(
        &mut self,
        placement: &Placement,
        metadata: &mut MetadataLog,
        logs: &mut LogSet,
        now: Now,
    ) {
        self.roster.keep(placement, metadata, logs, now);
    }

    /// Begins the next check of the ownership if it is due.
    pub(crate) fn check_store(&mut self, logs: &mut LogSet, now: Instant) {
        if self.check.is_none_or(|(proof, begun)| now.ms_since(begun) >= CHECK_MS && proof <= logs.proven()) {
            self.check = Some((logs.confirm(), now));
        }
    }

    /// How long the owner has been waiting for its last check, in milliseconds.
    pub(crate) fn store_silence_ms(&self, logs: Option<&LogSet>, now: Instant) -> u64 {
        match (self.check, logs) {
            (Some((proof, begun)), Some(logs)) if logs.proven() < proof => now.ms_since(begun),
            _ => 0,
        }
    }

    pub(crate) fn is_store_reachable(&self, logs: Option<&LogSet>, now: Instant) -> bool {
        self.store_silence_ms(logs, now) < UNREACHABLE_MS
    }

    /// The records for the beginning of an ownership, from which on the data has this format level.
    pub(crate) fn takeover_records(
        &self,
        placement: &Placement,
        image: &MetadataImage,
        level: i16,
        (epoch, time): (LeaderEpoch, Timestamp),
    ) -> Vec<MetadataRecord> {
        let mut records = Vec::new();
        if level > image.format_level() {
            if image.cluster_id().is_some() {
                tracing::info!("raising the format level from {} to {level}", image.format_level());
            }
            records.push(MetadataRecord::FormatLevel(level));
        }

        if let Some(me) = placement.me() {
            let mut all = image.takeovers().to_vec();
            all.push(Takeover {
                epoch,
                time,
                server: me.name.clone(),
                cause: self.succession.cause.name().to_owned(),
            });
            all.drain(..all.len().saturating_sub(TAKEOVERS_MAX));
            records.push(MetadataRecord::Takeovers(all));
        }
        records
    }

    /// An ownership begins.
    pub(crate) fn note_takeover(&mut self, me: &Server, audit: &Audit, now: Instant) {
        let Succession { predecessor, cause, .. } = &self.succession;
        audit.note_owner(&me.name, [predecessor.as_deref(), Some(&me.name)], cause.name());
        self.takeovers[*cause as usize] += 1;
        self.roster.begin_ownership(now);
        self.is_paused = false;
        self.check = None;
        self.hand_over = HandOver::None;
    }
}

/// The format level of a cluster from a takeover on. Its first owner chooses the newest level that all
/// servers understand, and a later one raises a level that it cannot write.
pub(crate) fn level_after_takeover(placement: &Placement, image: &MetadataImage, first: FirstRecords) -> i16 {
    let least = image.format_level().max(FORMAT_LEVEL_MIN);
    if first == FirstRecords::Present {
        return least;
    }
    let understood = placement.servers().iter().filter_map(|server| server.format_level_max).min();
    least.max(understood.unwrap_or(least))
}
