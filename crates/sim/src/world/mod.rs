//! The clients and the clocks around a node, and the choice of what happens next.

mod committing;
mod consumers;
mod fetching_offsets;
mod history;
mod machines;
mod members;
mod producing;
mod reading;
mod replaced;
mod topics;
mod transacting;
mod trimming;

use std::collections::VecDeque;

use milepost_model::{Instant, Now, Timestamp};
use milepost_node::{Admission, ConnectionId, Node, Session};
use milepost_wire::messages::consumer_group_heartbeat::ConsumerGroupHeartbeatResponse;
use milepost_wire::messages::leave_group::LeaveGroupResponse;
use milepost_wire::{ErrorCode, Request, Response, decode_response, encode_request};

use crate::check::{Checked, Violation, promise};
use crate::client::{Asked, Client, IN_FLIGHT, Pending, Server};
use crate::counts::Counts;
use crate::oracle::Oracle;
use crate::rng::Rng;
use crate::storage::Storage;
use crate::trace::Trace;
use consumers::Protocol;
use fetching_offsets::FetchedOffsets;
use history::HistoryPages;
use machines::Machines;

pub(crate) use consumers::{Beat, CONSUMER_TIMEOUT_MS, Claim, Consumer};
pub(crate) use fetching_offsets::Question;
pub(crate) use machines::Successor;
pub(crate) use members::Member;
pub(crate) use producing::Producer;
pub(crate) use reading::{Isolation, LogEnd, Position, Reading};
pub(crate) use topics::Listing;
pub(crate) use transacting::{Sent, Transactor};

/// The wall clock at the start of every run, in milliseconds since the Unix epoch.
const START_MS: i64 = 1_750_000_000_000;
/// How many of the last events a violation contains.
const EVENTS_MAX: usize = 300;
/// Steps within which a node must have stopped, or have answered everything when no client sends more.
pub(crate) const CALM_STEPS_MAX: usize = 5000;

/// Groups without members; the groups with members follow them.
pub(crate) const PLAIN_GROUPS: usize = 3;
/// Groups with members. The last one has a static member.
pub(crate) const MEMBER_GROUPS: usize = 2;
/// The group whose members change their protocol.
const MIGRATING_GROUP: usize = PLAIN_GROUPS + MEMBER_GROUPS;
/// The first group whose offsets are committed by transactions, those of one transactional id.
pub(crate) const FIRST_TRANSACTIONAL_GROUP: usize = MIGRATING_GROUP + 1;
/// Groups of all three kinds.
pub(crate) const ALL_GROUPS: usize = FIRST_TRANSACTIONAL_GROUP + 2;
/// The transactional id of each transactional producer. The first two compete for one.
const TRANSACTIONAL_IDS: [usize; 3] = [0, 0, 1];
/// Idempotent producers, and as many plain ones.
const PRODUCERS: usize = 2;
const COMMITTERS: usize = 2;
const MEMBERS_PER_GROUP: usize = 2;
const CONSUMERS: usize = 3;

/// Independent streams of randomness.
#[derive(Debug)]
pub(crate) struct Dice {
    /// What happens next.
    pub(crate) schedule: Rng,
    /// The content of requests.
    pub(crate) content: Rng,
    /// When and how the node dies.
    pub(crate) faults: Rng,
    /// When the wall clock is set, and how far.
    pub(crate) clock: Rng,
}

/// The servers, their clients, and the model.
pub(crate) struct World {
    pub(crate) dice: Dice,
    pub(crate) storage: Storage,
    /// The server that owns the data.
    pub(crate) node: Option<Node>,
    /// The server that owned the data before, while it still runs.
    replaced: Option<Node>,
    /// The number of topics that were ever created when the present owner took over.
    topics_at_takeover: usize,
    pub(crate) oracle: Oracle,
    pub(crate) trace: Trace,
    /// Whether storage may fail now: the power is off, or a fault was injected.
    pub(crate) storage_may_fail: bool,
    pub(crate) reading: Reading,
    pub(crate) listed: Option<Listing>,
    /// How many transactions ended and lack markers, by the last ListTransactions.
    pub(crate) ending_transactions: Option<usize>,
    /// How often something happened that can cause a rebalance, by group.
    disturbances: Vec<u64>,
    pub(crate) counts: Counts,
    /// Whether some records are larger than a journal file.
    pub(crate) has_large_records: bool,
    /// The offsets outside transactions that OffsetFetch returned since the verifier took the last ones.
    pub(crate) fetched_offsets: FetchedOffsets,
    pub(crate) history: HistoryPages,
    monotonic_us: u64,
    wall_ms: i64,
    machines: Machines,
    /// Time since the run began. This clock runs through restarts and never jumps.
    elapsed_ms: u64,
    clients: Vec<Client>,
    producers: Vec<Producer>,
    members: Vec<Member>,
    transactors: Vec<Transactor>,
    consumers: Vec<Consumer>,
    /// The protocol of the migrating group, by the last join.
    migrating_protocol: Protocol,
    /// Whether the consumers do most of what happens, so that their group can become stable between two changes of its protocol.
    pub(crate) favours_consumers: bool,
    /// Whether the servers refuse foreign commits.
    guards_commits: bool,
    events: VecDeque<String>,
}

/// The numbers of the clients, by what they do.
pub(crate) const VERIFIER: usize = 0;
const ADMIN: usize = 1;
const READER: usize = 2;
const FIRST_PLAIN_PRODUCER: usize = 3;
const FIRST_PRODUCER: usize = FIRST_PLAIN_PRODUCER + PRODUCERS;
const FIRST_COMMITTER: usize = FIRST_PRODUCER + PRODUCERS;
const FIRST_TRANSACTOR: usize = FIRST_COMMITTER + COMMITTERS;
const FIRST_MEMBER: usize = FIRST_TRANSACTOR + TRANSACTIONAL_IDS.len();
const FIRST_CONSUMER: usize = FIRST_MEMBER + MEMBER_GROUPS * MEMBERS_PER_GROUP;
const CLIENTS: usize = FIRST_CONSUMER + CONSUMERS;

/// Whether the servers of a run refuse foreign commits.
pub(crate) fn guards_commits(seed: u64) -> bool {
    Rng::new(seed, "guard").chance(2)
}

impl World {
    pub(crate) fn new(seed: u64, storage: Storage) -> Self {
        let dice = Dice {
            schedule: Rng::new(seed, "schedule"),
            content: Rng::new(seed, "content"),
            faults: Rng::new(seed, "faults"),
            clock: Rng::new(seed, "clock"),
        };
        let member = |at: usize| {
            let group = PLAIN_GROUPS + at / MEMBERS_PER_GROUP;
            let is_static = group == PLAIN_GROUPS + MEMBER_GROUPS - 1 && at.is_multiple_of(MEMBERS_PER_GROUP);
            Member::new(FIRST_MEMBER + at, group, is_static)
        };
        let transactor = |(at, id): (usize, &usize)| Transactor::new(FIRST_TRANSACTOR + at, *id);
        Self {
            dice,
            storage,
            node: None,
            replaced: None,
            topics_at_takeover: 0,
            oracle: Oracle::default(),
            trace: Trace::new(),
            storage_may_fail: false,
            reading: Reading::default(),
            listed: None,
            fetched_offsets: Vec::new(),
            ending_transactions: None,
            disturbances: vec![0; FIRST_TRANSACTIONAL_GROUP],
            counts: Counts::default(),
            has_large_records: true,
            history: HistoryPages::default(),
            monotonic_us: 0,
            wall_ms: START_MS,
            machines: Machines::default(),
            elapsed_ms: 0,
            clients: (0..CLIENTS).map(|_| Client::default()).collect(),
            producers: (0..PRODUCERS).map(|at| Producer::new(FIRST_PRODUCER + at)).collect(),
            members: (0..MEMBER_GROUPS * MEMBERS_PER_GROUP).map(member).collect(),
            transactors: TRANSACTIONAL_IDS.iter().enumerate().map(transactor).collect(),
            consumers: (0..CONSUMERS).map(|at| Consumer::new(FIRST_CONSUMER + at)).collect(),
            migrating_protocol: Protocol::Classic,
            favours_consumers: false,
            guards_commits: guards_commits(seed),
            events: VecDeque::new(),
        }
    }

    /// The clocks of the clients, and of a server on a disk.
    pub(crate) fn now(&self) -> Now {
        Now { monotonic: Instant(self.monotonic_us), wall: Timestamp(self.wall_ms) }
    }

    /// Time since the run began.
    pub(crate) fn elapsed_ms(&self) -> u64 {
        self.elapsed_ms
    }

    pub(crate) fn pass_ms(&mut self, ms: u64) {
        self.monotonic_us += ms * 1000;
        self.elapsed_ms += ms;
        self.wall_ms += i64::try_from(ms).expect("a short time");
        self.storage.pass_ms(ms);
    }

    /// A client waits a moment for an answer.
    pub(crate) fn wait(&mut self) {
        self.pass_ms(self.storage.timeout_ms());
    }

    /// The machine starts again, and its monotonic clock with it.
    pub(crate) fn restart_clock(&mut self) {
        self.monotonic_us = 0;
        let away_ms = 1 + self.dice.faults.below(2000);
        self.elapsed_ms += away_ms;
        self.wall_ms += i64::try_from(away_ms).expect("a short time");
    }

    /// Sets the wall clock ahead or back by more than the time that records and committed offsets are kept. The monotonic clock
    /// does not notice.
    pub(crate) fn set_wall_clock(&mut self) {
        let days = 8 + i64::try_from(self.dice.clock.below(30)).expect("a few days");
        let days = if self.dice.clock.chance(3) { -days } else { days };
        self.wall_ms += days * 86_400_000;
        self.counts.clock_jumps += 1;
        self.note(|| format!("the wall clock is set by {days} days"));
    }

    /// Keeps an event for the report of a violation.
    pub(crate) fn note(&mut self, line: impl FnOnce() -> String) {
        if self.events.len() == EVENTS_MAX {
            self.events.pop_front();
        }
        self.events.push_back(line());
    }

    /// Adds the last events to a violation.
    pub(crate) fn explain(&self, mut violation: Violation) -> Violation {
        violation.events = self.events.iter().cloned().collect();
        violation
    }

    fn node(&mut self) -> &mut Node {
        self.node.as_mut().expect("the node runs while clients act")
    }

    /// The server that a client is connected to.
    fn server_of(&mut self, client: usize) -> &mut Node {
        let node = match self.clients[client].server {
            Server::Owner => &mut self.node,
            Server::Replaced => &mut self.replaced,
        };
        node.as_mut().expect("clients are connected to servers that run")
    }

    /// Whether the power is still on.
    pub(crate) fn has_power(&self) -> bool {
        self.storage.has_power()
    }

    /// Every client connects.
    pub(crate) fn connect_all(&mut self) {
        for client in 0..self.clients.len() {
            let connection = self.node().connect(session(client));
            self.clients[client].connected(connection);
        }
    }

    /// All servers are gone. Requests without an answer have an unknown outcome.
    pub(crate) fn disconnect_all(&mut self) {
        (self.node, self.replaced) = (None, None);
        self.note_silent_members();
        (0..self.clients.len()).for_each(|client| self.disconnected(client));
    }

    /// A client has lost its connection.
    fn disconnected(&mut self, client: usize) {
        self.clients[client].disconnected();
        self.member_disconnected(client);
        self.producer_disconnected(client);
        self.transactor_disconnected(client);
        self.consumer_disconnected(client);
    }

    /// A client closes its connection and connects to the owner. Its server still carries out the requests that have begun.
    fn reconnect(&mut self, client: usize) {
        let former = self.connection(client);
        self.server_of(client).disconnect(former);
        self.disconnected(client);
        let connection = self.node().connect(session(client));
        self.clients[client].connected(connection);
    }

    /// The connection of some client breaks.
    fn hang_up(&mut self) {
        let client = READER + self.dice.content.index(CLIENTS - READER);
        self.note(|| format!("client {client} hangs up"));
        self.reconnect(client);
    }

    pub(crate) fn in_flight(&self, client: usize) -> usize {
        self.clients[client].in_flight()
    }

    /// All requests without an answer.
    pub(crate) fn unanswered(&self) -> Vec<&Pending> {
        self.clients.iter().flat_map(Client::pending).collect()
    }

    /// Whether a request is unanswered that only waits for the disk.
    pub(crate) fn waits_for_storage(&self) -> bool {
        self.clients[..FIRST_MEMBER].iter().any(|client| client.in_flight() > 0)
    }

    fn connection(&self, client: usize) -> ConnectionId {
        self.clients[client].connection.expect("clients are connected while the node runs")
    }

    /// Whether this client may send another request now.
    pub(crate) fn may_send(&mut self, client: usize) -> bool {
        let connection = self.connection(client);
        self.clients[client].in_flight() < IN_FLIGHT && self.server_of(client).accepts(connection, 0)
    }

    /// Sends a request. Call [`World::may_send`] first.
    pub(crate) fn send<'a, R: Request<'a>>(
        &mut self,
        client: usize,
        version: i16,
        request: &R,
        asked: Asked,
    ) -> Checked {
        let server = self.clients[client].server;
        match server {
            Server::Owner => self.member_sends(client),
            Server::Replaced => self.sent_too_late(&asked),
        }
        let now = self.now_of(server);
        let name = format!("client-{client}");
        self.note(|| format!("at {} µs {name} asks the {server:?} {asked:?}", now.monotonic.0));
        let correlation_id = self.clients[client].asks(version, asked);
        let mut frame = Vec::new();
        encode_request(&mut frame, request, version, correlation_id, Some(&name))
            .map_err(|error| Violation::new(format!("the request cannot be written: {error}")))?;
        self.trace.bytes(&frame);
        let connection = self.connection(client);
        let admission = self.server_of(client).admit(now, connection, &frame[4..]);
        promise!(admission == Admission::Admitted, "{name} is cut off: {admission:?}");
        Ok(())
    }

    /// Lets the node work, and adds its file system operations to the trace. Returns whether another step would do more.
    pub(crate) fn step(&mut self) -> bool {
        let now = self.now_of(Server::Owner);
        let goes_on = self.node().step_inline(now);
        self.storage.note(&mut self.trace);
        goes_on
    }

    pub(crate) fn note_files(&mut self) {
        self.storage.note_files(&mut self.trace);
    }

    /// Lets the clients of the owner read its answers.
    pub(crate) fn collect(&mut self) -> Checked {
        for connection in self.node().take_with_output() {
            let Some(client) = self.receive(Server::Owner, connection)? else { continue };
            while let Some((pending, frame)) = self.clients[client].next_answer()? {
                self.answered(&pending, &frame)?;
            }
        }
        Ok(())
    }

    /// A client reads the output of its connection. Returns the client; `None` if it has closed the connection.
    fn receive(&mut self, server: Server, connection: ConnectionId) -> Checked<Option<usize>> {
        let is_its = |client: &Client| client.server == server && client.connection == Some(connection);
        let Some(client) = self.clients.iter().position(is_its) else { return Ok(None) };
        let node = self.server_of(client);
        promise!(!node.is_closing(connection), "the connection of client {client} is closed");
        let mut output = Vec::new();
        node.take_output(connection, &mut output);
        self.trace.bytes(&output);
        self.clients[client].received(&output);
        Ok(Some(client))
    }

    /// While no client sends more, the servers answer everything.
    pub(crate) fn calm_down(&mut self) -> Checked {
        for _ in 0..CALM_STEPS_MAX {
            self.step();
            self.step_replaced();
            self.collect()?;
            self.collect_from_replaced()?;
            if self.unanswered().is_empty() {
                return Ok(());
            }
            self.pass_ms(5);
        }
        Err(Violation::new(format!("never answered: {:?}", self.unanswered())))
    }

    fn answered(&mut self, pending: &Pending, frame: &[u8]) -> Checked {
        match &pending.asked {
            Asked::Metadata => self.metadata_answered(&read(pending, frame)?),
            Asked::CreateTopic { topic } => self.topic_created(*topic, &read(pending, frame)?),
            Asked::DeleteTopic { topic, was_changing } => {
                self.topic_deleted(*topic, *was_changing, &read(pending, frame)?)
            }
            Asked::GrowTopic { topic, partitions } => {
                self.topic_grown(*topic, *partitions, &read(pending, frame)?)
            }
            Asked::ProducerId { producer } => self.producer_id_given(*producer, &read(pending, frame)?),
            Asked::Produce { producer, partition, batch } => {
                self.produced(*producer, *partition, *batch, &read(pending, frame)?)
            }
            Asked::Fetch { position, floor } => self.fetched(*position, *floor, &read(pending, frame)?),
            Asked::ListOffsets { partition, end, floor } => {
                self.end_listed(*partition, *end, *floor, &read(pending, frame)?)
            }
            Asked::DeleteRecords { partition, offset } => {
                self.records_deleted(*partition, *offset, &read(pending, frame)?)
            }
            Asked::ChangeSettings(change) => self.settings_changed(change, &read(pending, frame)?),
            Asked::DescribeSettings => self.settings_described(&read(pending, frame)?),
            Asked::Commit { entries, claims, by } => {
                self.committed(entries, claims, *by, &read(pending, frame)?)
            }
            Asked::OffsetFetch { keys } => self.offsets_fetched(keys, &read(pending, frame)?),
            Asked::TransactionalOffsetFetch { group, keys, floor } => {
                self.transactional_offsets_fetched(*group, keys, *floor, &read(pending, frame)?)
            }
            Asked::FindCoordinator { transactor } => {
                self.coordinator_found(*transactor, &read(pending, frame)?)
            }
            Asked::Identity { transactor } => self.identity_given(*transactor, &read(pending, frame)?),
            Asked::Transact(sent) => self.transacted(pending, sent, frame),
            Asked::Membership(beat) => self.membership_answered(pending, beat, frame),
            Asked::ConsumerLeaves { is_classic: true } => {
                read::<LeaveGroupResponse<'_>>(pending, frame).map(drop)
            }
            Asked::ConsumerLeaves { is_classic: false } => {
                read::<ConsumerGroupHeartbeatResponse<'_>>(pending, frame).map(drop)
            }
            Asked::History => self.history_answered(&read(pending, frame)?),
            Asked::ListTransactions => self.transactions_listed(&read(pending, frame)?),
            Asked::OffsetDelete { deletions } => self.offsets_deleted(deletions, &read(pending, frame)?),
            Asked::DeleteGroup { deletions } => self.group_deleted(deletions, &read(pending, frame)?),
            Asked::Join { member, floor } => self.joined(*member, *floor, &read(pending, frame)?),
            Asked::Sync { member, generation } => self.synced(*member, *generation, &read(pending, frame)?),
            Asked::Heartbeat { member, expected } => {
                self.heartbeat_answered(*member, *expected, &read(pending, frame)?)
            }
            Asked::Leave { member } => self.left(*member, &read(pending, frame)?),
        }
    }

    /// A random client does something, if it can.
    pub(crate) fn act(&mut self) -> Checked {
        if self.favours_consumers && !self.dice.schedule.chance(4) {
            return self.act_as_consumer();
        }
        match self.dice.schedule.below(38) {
            20 if self.dice.schedule.chance(6) => {
                self.hang_up();
                Ok(())
            }
            0 => self.change_topics(),
            1..=4 => self.produce_idempotent(),
            5..=6 => self.produce_plain(),
            7..=8 => self.fetch_somewhere(),
            9 => self.list_end(),
            10..=12 => self.commit_from_outside(),
            13 => self.fetch_offsets(),
            14 => self.delete_offsets(),
            21..=28 => self.act_as_transactor(),
            29..=35 => self.act_as_consumer(),
            36 => self.delete_records(),
            37 => self.change_settings(),
            _ => self.act_as_member(),
        }
    }

    /// Whether this is an error that failing storage causes, and storage may fail now.
    fn may_fail_with(&self, code: ErrorCode) -> bool {
        code == ErrorCode::KafkaStorageError && self.storage_may_fail
    }

    /// Whether the log may be missing because its topic was created on a full disk.
    fn may_lack_log(&self, code: ErrorCode) -> bool {
        code == ErrorCode::NotLeaderOrFollower && self.storage_may_fail
    }

    /// Whether a coordinator answers this while it loads, waits too long for the disk, or has lost its log.
    fn is_coordinator_trouble(code: ErrorCode) -> bool {
        matches!(
            code,
            ErrorCode::CoordinatorLoadInProgress
                | ErrorCode::NotCoordinator
                | ErrorCode::CoordinatorNotAvailable
        )
    }
}

/// Reads the body of an answer.
fn read<'a, R: Response<'a>>(pending: &Pending, frame: &'a [u8]) -> Checked<R> {
    let decoded = decode_response(frame, pending.version);
    let (_, response) =
        decoded.map_err(|error| Violation::new(format!("the answer to {pending:?}: {error}")))?;
    Ok(response)
}

/// The name of a group.
pub(crate) fn group_name(group: usize) -> String {
    format!("group-{group}")
}

/// How a client is connected.
fn session(client: usize) -> Session {
    Session { host: format!("/10.0.0.{client}"), ..Session::default() }
}
