//! The node as one server of a cluster: its part in hand-overs, the records of a takeover, and the format level.
//!
//! The driver tells the node of the other servers, and carries hand-overs out.

use milepost_log::ProofNumber;
use milepost_metadata::{
    FirstRecords, MetadataImage, MetadataRecord, ProposeError, TAKEOVERS_FROM_LEVEL, Takeover,
};
use milepost_model::{Instant, Now, Offset};
use milepost_wire::ErrorCode;

use super::fetch_waits::WaitPolicy;
use super::opening::StartError;
use super::ownership::Ownership;
use super::roster::Roster;
use super::{Node, Phase};
use crate::access::ClusterPermit;
use crate::errors::Refusal;
use crate::placement::{Server, ServerState};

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

/// A hand-over that a client has asked for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum HandOver {
    #[default]
    None,
    /// To the server with this id and name.
    Wanted(i32, String),
    Failed(&'static str),
}

/// The state of a server in a cluster. Without a cluster it keeps its defaults.
#[derive(Debug, Default)]
pub(super) struct Membership {
    pub(super) succession: Succession,
    pub(super) roster: Roster,
    /// The node admits nothing.
    pub(super) is_paused: bool,
    pub(super) is_leaving: bool,
    hand_over: HandOver,
    /// The last check of the ownership, and when it began.
    check: Option<(ProofNumber, Instant)>,
    takeovers: [u64; 3],
    clients: usize,
    store_requests: [(&'static str, u64); 4],
    store_has_standby: Option<bool>,
    expulsion: Option<String>,
}

impl Node {
    /// Makes this node a server of a cluster. Call it before the first ownership.
    pub fn join_cluster(&mut self, me: Server) {
        self.start_values.join_cluster();
        self.placement.join_cluster(me);
    }

    /// The standbys in the order in which they take over, and the absent servers.
    pub fn set_other_servers(&mut self, others: Vec<Server>) {
        self.placement.set_other_servers(others);
        self.membership.roster.compared = None;
    }

    /// The other owners of the journal.
    pub fn set_succession(&mut self, succession: Succession) {
        self.membership.succession = succession;
    }

    /// The number of the server's connections, with those that it forwards.
    pub fn set_clients(&mut self, clients: usize) {
        self.membership.clients = clients;
    }

    /// The number of the server's requests to the store, by kind.
    pub fn set_store_requests(&mut self, counts: [(&'static str, u64); 4]) {
        self.membership.store_requests = counts;
    }

    /// Whether the store is a database whose commits wait for a standby; `None` for object storage.
    pub fn set_store_has_standby(&mut self, has_one: Option<bool>) {
        self.membership.store_has_standby = has_one;
    }

    pub(crate) fn store_has_standby(&self, _: &ClusterPermit<'_>) -> Option<bool> {
        self.membership.store_has_standby
    }

    /// The server will stop, so load balancers should send no clients.
    pub fn note_leaving(&mut self) {
        self.membership.is_leaving = true;
    }

    /// The server must end for this reason.
    pub fn expel(&mut self, why: String) {
        self.membership.expulsion = Some(why);
    }

    /// Why the server must end, because it cannot be part of its cluster.
    #[must_use]
    pub fn expulsion(&self) -> Option<&str> {
        self.membership.expulsion.as_deref()
    }

    /// A takeover has failed. If the next one would fail too, the server must leave the journal to the others.
    pub fn note_start_error(&mut self, error: &StartError) {
        if error.is_of_this_server() {
            self.expel(error.to_string());
        }
    }

    /// The durable format level.
    #[must_use]
    pub fn format_level(&self) -> i16 {
        self.image().format_level()
    }

    /// The id of the server to which the driver should hand over. It reports the result with [`Node::end_hand_over`].
    #[must_use]
    pub fn wanted_successor(&self) -> Option<i32> {
        if let HandOver::Wanted(id, _) = self.membership.hand_over { Some(id) } else { None }
    }

    /// The hand-over has happened, or has failed for a reason for people.
    pub fn end_hand_over(&mut self, result: Result<(), &'static str>) {
        self.membership.hand_over = result.err().map_or(HandOver::None, HandOver::Failed);
    }

    /// Admits no request until [`Node::end_pause`] or the next ownership.
    pub fn pause(&mut self) {
        self.membership.is_paused = true;
        if let Some(owned) = &mut self.ownership {
            owned.logs.hurry(self.connections.get_mut().now());
        }
    }

    /// Admits requests again.
    pub fn end_pause(&mut self) {
        self.membership.is_paused = false;
    }

    /// Whether a stop or a hand-over waits for the requests that have begun.
    pub(crate) fn is_leaving(&self) -> bool {
        self.membership.is_paused || self.phase == Phase::Stopping
    }

    /// Whether no request waits for the storage. Fetches may wait for records, and members for each other.
    #[must_use]
    pub fn is_settled(&self) -> bool {
        self.ownership.as_ref().is_none_or(|owned| {
            let is_writing =
                owned.has_open_batches() || owned.logs.is_flushing() || owned.logs.can_begin_round();
            !is_writing && owned.waits.are_settled() && !self.connections.borrow().awaits_proofs()
        })
    }

    /// Ends the ownership, and admits nothing until the next one. All admitted requests get their responses, and connections stay open for a successor.
    pub fn resign(&mut self, now: Now, successor: Option<&str>) {
        self.set_now(now);
        self.pause();
        let fetches = self.ownership.as_mut().map(|owned| owned.waits.fetches.take_all());
        fetches.into_iter().flatten().for_each(|wait| wait.read_again(self, WaitPolicy::RespondNow));
        self.audit_loss(successor, successor.map_or(TakeoverCause::Failure, |_| TakeoverCause::HandOver));
        self.drop_ownership(now);
        if successor.is_none() {
            self.connections.get_mut().close_all();
        }
    }

    /// Another server has taken over without a hand-over.
    pub(super) fn note_replaced(&mut self) {
        if self.placement.me().is_some() {
            self.audit_loss(None, TakeoverCause::Failure);
            // Clients may have logged in with passwords that the new owner had removed.
            self.connections.get_mut().close_all();
        }
    }

    fn audit_loss(&self, successor: Option<&str>, cause: TakeoverCause) {
        if let Some(me) = self.placement.me() {
            self.audit.note_owner(&me.name, [Some(&me.name), successor], cause.name());
        }
    }

    /// Begins the next check of the ownership if it is due. Stops the clock of groups while the last one has no answer.
    pub(super) fn check_store(&mut self, now: Instant) {
        let Some(owned) = self.ownership.as_mut().filter(|_| self.placement.me().is_some()) else { return };
        let check = &mut self.membership.check;
        if check.is_none_or(|(proof, begun)| now.ms_since(begun) >= CHECK_MS && proof <= owned.logs.proven())
        {
            *check = Some((owned.logs.confirm(), now));
        }
        let is_down = !self.is_store_reachable();
        let Some(Ownership { coordinators, .. }) = &mut self.ownership else { return };
        if coordinators.metadata().pauses.is_paused() != is_down {
            if is_down {
                tracing::warn!("the store does not answer: commits are refused, and no session expires");
            } else {
                tracing::info!("commits are accepted again");
            }
            let mut metadata = coordinators.metadata().clone();
            metadata.pauses.toggle(now);
            coordinators.on_metadata_changed(metadata);
        }
    }

    /// How long the owner has been waiting for its last check, in milliseconds.
    #[must_use]
    pub fn store_silence_ms(&self, now: Instant) -> u64 {
        match (&self.ownership, self.membership.check) {
            (Some(owned), Some((proof, begun))) if owned.logs.proven() < proof => now.ms_since(begun),
            _ => 0,
        }
    }

    pub(crate) fn is_store_reachable(&self) -> bool {
        self.store_silence_ms(self.connections.borrow().now()) < UNREACHABLE_MS
    }

    pub(super) fn check_format_level(&self, image: &MetadataImage) -> Result<(), StartError> {
        match self.placement.me().and_then(|me| me.format_level_max) {
            Some(max) if max < image.format_level() => {
                Err(StartError::FormatLevel { level: image.format_level(), max })
            }
            _ => Ok(()),
        }
    }

    /// Records the beginning of an ownership. The first owner of a cluster also chooses its level and its shared settings.
    pub(super) fn note_takeover(
        &mut self,
        owned: &mut Ownership,
        first: FirstRecords,
        now: Now,
    ) -> Result<(), ProposeError> {
        let Some(me) = self.placement.me() else { return Ok(()) };
        let (image, membership) = (owned.metadata.image(), &mut self.membership);
        let mut records = Vec::from_iter(self.start_values.share(image));
        let mut level = image.format_level();
        if first == FirstRecords::Proposed {
            let levels = self.placement.servers().iter().filter_map(|server| server.format_level_max);
            level = levels.min().unwrap_or(level);
            records.extend((level > image.format_level()).then_some(MetadataRecord::FormatLevel(level)));
        }
        membership.roster.begin_ownership(now.monotonic);
        let Succession { predecessor, cause, .. } = &membership.succession;
        if level >= TAKEOVERS_FROM_LEVEL {
            let (epoch, server) = (owned.logs.leader_epoch(), me.name.clone());
            let mut all = image.takeovers().to_vec();
            all.push(Takeover { epoch, time: now.wall, server, cause: cause.name().to_owned() });
            all.drain(..all.len().saturating_sub(TAKEOVERS_MAX));
            records.push(MetadataRecord::Takeovers(all));
        }
        if !records.is_empty() {
            owned.metadata.propose(&mut owned.logs, records, now)?;
        }
        self.audit.set_now(now);
        self.audit.note_owner(&me.name, [predecessor.as_deref(), Some(&me.name)], cause.name());
        owned.waits.loads.begin(now.monotonic);
        owned.logs.hurry(now.monotonic);
        membership.takeovers[*cause as usize] += 1;
        (membership.is_paused, membership.check, membership.hand_over) = (false, None, HandOver::None);
        Ok(())
    }

    pub(super) fn cluster_counts(&self) -> Option<ClusterCounts> {
        Some(ClusterCounts {
            name: self.placement.me()?.name.clone(),
            takeovers: self.membership.takeovers,
            store_requests: self.membership.store_requests,
            forwarded: self.membership.clients.saturating_sub(self.connection_count()),
            owned: self.is_owner().then(|| OwnerCounts {
                servers: self.remembered_servers().map(|server| server.state).collect(),
                format_level: self.format_level(),
                is_store_reachable: self.is_store_reachable(),
            }),
        })
    }

    /// The servers, this one first.
    ///
    /// # Errors
    /// If this node does not own the journal of a cluster.
    pub(crate) fn servers(&self, _: &ClusterPermit<'_>) -> Result<Vec<&Server>, Refusal> {
        match self.placement.servers() {
            [] => Err(Refusal::with_message(ErrorCode::InvalidRequest, "this server runs without --store")),
            _ if !self.is_owner() => Err(ErrorCode::NotController.into()),
            _ => Ok(self.remembered_servers().collect()),
        }
    }

    /// The latest takeovers, and the hand-over that may follow.
    pub(crate) fn takeovers(&self, _: &ClusterPermit<'_>) -> (&[Takeover], &HandOver) {
        (self.image().takeovers(), &self.membership.hand_over)
    }

    /// Asks the driver for a hand-over.
    pub(crate) fn want_hand_over(&mut self, _: &ClusterPermit<'_>, successor: Server) {
        self.membership.hand_over = HandOver::Wanted(successor.id, successor.name);
    }

    /// Writes a higher format level. Returns the position of the record.
    ///
    /// # Errors
    /// A refusal when nothing can be written now.
    pub(crate) fn raise_format_level(
        &mut self,
        _: &ClusterPermit<'_>,
        level: i16,
        now: Now,
    ) -> Result<Offset, Refusal> {
        self.propose(MetadataRecord::FormatLevel(level), now)
    }
}
