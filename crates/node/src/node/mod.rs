//! The node: the whole broker as one single-threaded object without I/O of its own.
//!
//! Frames go in through [`Node::admit`], in the order of their connection. [`Node::step`] does everything that can be done now:
//! completed rounds, released answers, deadlines, loading, the next round. Responses come out through [`Node::take_output`]. Batches
//! that take long to check leave through [`Node::take_checks`], for any thread. Time and randomness are arguments and the disk is
//! behind the storage engine, so the simulator runs this very object from one seed. `server` drives it on real sockets.
//!
//! The fields are private. Handlers use the methods that take permits from `access`, so a handler without a permission check does
//! not compile.
//!
//! The node must never wait, never read a clock that it was not given, and never respond before everything that the response depends on
//! is durable.

mod acls;
mod audit;
mod batch_checks;
mod broker_configs;
mod cleaning;
mod cluster_topics;
mod collecting;
mod connections;
mod coordinator_waits;
mod counters;
mod disk_waits;
mod disposal;
mod durable_waits;
mod fetch_budget;
mod fetch_turns;
mod fetch_waits;
mod group_waits;
mod history;
mod load_waits;
mod logins;
mod long_responses;
mod markers;
mod membership;
mod memory;
mod opening;
mod order;
mod output;
mod ownership;
mod pattern_jobs;
mod producer_id_waits;
mod proofs;
mod protection;
mod quotas;
mod readiness;
mod records;
mod release;
mod request;
mod request_counts;
mod request_room;
mod roster;
mod round_times;
mod start;
mod step;
mod stored_state;
#[cfg(test)]
mod testing;
mod throttling;
mod time_searches;
mod token_checks;
mod topic_changes;
mod topic_logs;
mod topics;
mod transactions;
mod verification;
mod waits;

use std::cell::RefCell;

use milepost_engine::Waker;
use milepost_log::LogSettings;
use milepost_login::Login;
use milepost_model::{Instant, Now};
use milepost_wire::{RequestHeader, Response};

pub(crate) use audit::Audit;
pub use audit::Notice;
pub use batch_checks::BatchChecks;
pub(crate) use batch_checks::{Answer, Checked, ClosedBatch};
use broker_configs::StartValues;
use collecting::Collecting;
pub use collecting::Metrics;
pub(crate) use collecting::type_name;
use connections::Connections;
pub use connections::{IN_FLIGHT_BYTES_MAX, IN_FLIGHT_REQUESTS_MAX, OUTPUT_BYTES_MAX};
pub use counters::Counters;
pub(crate) use disk_waits::{ChangeResult, DurableWait, GivenUp, RefusalScope};
pub use disposal::Disposal;
pub(crate) use durable_waits::Edge;
pub(crate) use fetch_waits::{Awaited, FetchWait, UnfinishedFetch, WaitPolicy};
pub(crate) use group_waits::{GroupResult, GroupResults, ListedGroups};
pub use history::HistoryCounts;
pub(crate) use history::{HistoryPage, HistoryQuery};
pub use logins::LoginCounts;
use logins::Logins;
pub(crate) use logins::{mechanism_code, stored};
pub(crate) use long_responses::{Elements, Pause};
pub(crate) use membership::HandOver;
use membership::Membership;
pub use membership::{ClusterCounts, OwnerCounts, Succession, TakeoverCause};
pub use milepost_metadata::{FORMAT_LEVEL_MAX, FORMAT_LEVEL_MIN};
pub use opening::{LogOpener, OpenedLogs, StartError};
use ownership::{LastKnown, Ownership};
pub use pattern_jobs::PatternJob;
pub use request::{Admission, ConnectionId};
pub(crate) use request::{CloseConnection, Context, Handled, RequestKey};
pub use request_counts::RequestCounts;
pub(crate) use request_room::AnswerSize;
pub(crate) use roster::BrokerUse;
use stored_state::RoomLog;
pub use stored_state::StoredState;
pub(crate) use time_searches::TimeSearches;
pub use token_checks::TokenCheck;
pub(crate) use topics::NewTopic;
pub(crate) use transactions::{TransactionResult, TransactionResults};
pub(crate) use verification::{ToVerify, Unverified, Verdicts, Verification};
use waits::End;

use crate::access::{Access, Authorizer};
pub use crate::access::{Principal, Session};
pub use crate::placement::{OtherBroker, Placement, Server, ServerState};
use crate::quotas::Quotas;
use milepost_config::BrokerSettings;
use milepost_config::random::Random;

/// How long a stop waits for its checkpoint. Without one the next start replays the journal.
const STOP_CHECKPOINT_MS: u64 = 30_000;

/// The state of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Phase {
    /// Serving.
    Running,
    /// Stopping: it admits nothing, responds to the requests that wait, and writes a checkpoint.
    Stopping,
    /// Stopped cleanly.
    Stopped,
    /// The storage has failed for good, for this reason.
    Failed(String),
}

/// The state of a stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stopping {
    /// Admitted requests become durable and get their responses.
    Draining,
    /// All have their responses. The last checkpoint is being written; the node gives it up at this time.
    Checkpointing(Instant),
}

/// The whole broker.
pub struct Node {
    /// With all changes that are durable.
    settings: BrokerSettings,
    start_values: StartValues,
    placement: Placement,
    membership: Membership,
    authorizer: Authorizer,
    logins: Logins,
    random: Box<dyn Random>,
    log_settings: LogSettings,
    waker: Option<Waker>,
    quotas: Quotas,
    /// In a cell, so that a response can borrow from the node while it is written.
    connections: RefCell<Connections>,
    /// `None` while another server owns the journal.
    ownership: Option<Ownership>,
    /// A journal that this node owns and does not lead yet.
    opening: Option<OpenedLogs>,
    last_known: LastKnown,
    /// The metrics that somebody has asked for.
    collecting: Option<Collecting>,
    phase: Phase,
    stopping: Stopping,
    /// When the budget of the last step ended, if it was too small for the work.
    work_left_at: Option<Instant>,
    room_log: RoomLog,
    disposal: Disposal,
    audit: Audit,
}

impl Node {
    /// The settings.
    #[must_use]
    pub fn settings(&self) -> &BrokerSettings {
        &self.settings
    }

    /// The node's state.
    #[must_use]
    pub fn phase(&self) -> Phase {
        self.phase.clone()
    }

    /// Sets the function that any thread calls when a step has something to do.
    pub fn set_waker(&mut self, waker: Waker) {
        let opening = self.opening.as_mut().map(|opening| &mut opening.logs);
        for logs in self.ownership.as_mut().map(|owned| &mut owned.logs).into_iter().chain(opening) {
            logs.set_waker(waker.clone());
        }
        self.waker = Some(waker);
    }

    /// What the client of a request may do.
    pub(crate) fn access<'k>(&self, key: &'k RequestKey) -> Access<'_, 'k> {
        Access::new(&self.authorizer, self.image().acls(), &self.audit, key)
    }

    /// Sends the response to a request, once those of earlier requests are sent.
    pub(crate) fn respond<'a, R: Response<'a>>(&self, key: &RequestKey, response: &R) {
        self.audit_response(key, response);
        self.connections.borrow_mut().respond(key, response);
    }

    /// Sends the bytes of a login without the frame of a response, to clients that send theirs in the same way.
    pub(crate) fn respond_raw(&self, key: &RequestKey, bytes: &[u8]) {
        self.connections.borrow_mut().respond_raw(key, bytes);
    }

    /// Ends a request that gets no response (Produce with acks=0).
    pub(crate) fn respond_nothing(&self, key: &RequestKey) {
        self.audit_unanswered(key);
        self.connections.borrow_mut().answer_nothing(key);
    }

    /// Notes that a request will get no response. It keeps its place in line until [`Node::respond_nothing`].
    pub(crate) fn expect_no_response(&self, key: &RequestKey) {
        self.connections.borrow_mut().expect_no_answer(key);
    }

    /// The bytes that a response should have at most; see [`Connections::answer_room`].
    pub(crate) fn answer_room(&self, key: &RequestKey) -> usize {
        self.connections.borrow().answer_room(key.connection)
    }

    /// Gives a request its place in line. `None`: the connection is closed.
    pub(crate) fn admit_request(
        &mut self,
        now: Now,
        connection: ConnectionId,
        header: &RequestHeader<'_>,
        request_bytes: usize,
    ) -> Option<RequestKey> {
        let key = self.connections.get_mut().admit(now.monotonic, connection, header, request_bytes)?;
        self.charge_request(now.monotonic, &key, header, request_bytes);
        Some(key)
    }

    /// The other servers of the cluster that are ready to take over from this one.
    pub fn set_other_brokers(&mut self, others: Vec<OtherBroker>) {
        self.placement.set_others(others);
    }

    /// The brokers of the cluster.
    pub fn placement(&self) -> &Placement {
        &self.placement
    }

    /// Replaces the authorizer.
    #[cfg(test)]
    pub(crate) fn set_authorizer(&mut self, authorizer: Authorizer) {
        self.authorizer = authorizer;
    }

    /// A client connected.
    pub fn connect(&mut self, session: Session) -> ConnectionId {
        let login = self.settings.listeners.get(session.listener.0);
        let login = login.and_then(|listener| listener.security.login.as_ref());
        self.connections.get_mut().connect(session, login.map(|login| Login::new(login.policy.clone())))
    }

    /// A client disconnected. Requests that have begun still take effect, and their answers are dropped. The node drops a
    /// request that waits for its turn or its regular expression, and the batches of a Produce that still wait for a check or a step,
    /// unless it has `acks=0`.
    pub fn disconnect(&mut self, id: ConnectionId) {
        self.connections.get_mut().disconnect(id);
        self.audit.disconnect(id);
        self.quotas.forget(id);
        self.logins.checks.disconnect(id);
        self.wake_if_there_is_room();
        if let Some(owned) = &mut self.ownership {
            owned.waits.checks.disconnect(id);
            owned.waits.patterns.disconnect(id);
            drop(owned.waits.fetches.take_connection(id));
        }
    }

    /// The number of open connections.
    #[must_use]
    pub fn connection_count(&self) -> usize {
        self.connections.borrow().len()
    }

    /// Whether a request frame of this size would be admitted now. If not, the driver should leave it in the socket.
    #[must_use]
    pub fn accepts(&self, id: ConnectionId, frame_bytes: usize) -> bool {
        self.is_open() && self.connections.borrow().accepts(id, frame_bytes)
    }

    /// Whether the node admits requests: not before the first metadata is durable, and not during a hand-over or a stop.
    #[must_use]
    pub fn is_open(&self) -> bool {
        self.phase == Phase::Running
            && self.cluster_id().is_some()
            && !self.logins.awaits_records
            && !self.membership.is_paused
    }

    /// Whether requests of this connection have no response yet.
    #[must_use]
    pub fn owes_answers(&self, id: ConnectionId) -> bool {
        self.connections.borrow().owes_answers(id)
    }

    /// Whether the driver must close the connection once its output is sent.
    #[must_use]
    pub fn is_closing(&self, id: ConnectionId) -> bool {
        self.connections.borrow().is_closing(id)
    }

    /// Whether the node has ended the connection because its client does not read its answers. The driver must close it at once and
    /// report that with [`Node::disconnect`].
    #[must_use]
    pub fn has_ended(&self, id: ConnectionId) -> bool {
        self.connections.borrow().has_ended(id)
    }

    /// The node was called at this time.
    pub(crate) fn set_now(&mut self, now: Now) {
        self.connections.get_mut().set_now(now.monotonic);
        self.audit.set_now(now);
    }

    /// When the node was called last.
    pub(crate) fn called_at(&self) -> Instant {
        self.connections.borrow().now()
    }

    /// Closes a connection once its output is sent.
    pub(crate) fn close(&mut self, id: ConnectionId) {
        self.connections.get_mut().close(id);
    }

    /// The connections that have new output or must be closed. May contain one several times.
    pub fn take_with_output(&mut self) -> Vec<ConnectionId> {
        self.connections.get_mut().take_with_output()
    }

    /// Appends a connection's output to `into`.
    pub fn take_output(&mut self, id: ConnectionId, into: &mut Vec<u8>) {
        self.connections.get_mut().take_output(id, into);
        self.wake_if_there_is_room();
    }

    /// As [`Node::take_output`], but takes a large response piece by piece, and so need not copy it. It appends nothing only
    /// if the output is empty.
    pub fn take_some_output(&mut self, id: ConnectionId, into: &mut Vec<u8>) {
        self.connections.get_mut().take_some_output(id, into);
        self.wake_if_there_is_room();
    }

    /// Reports how many bytes of the taken output the client has not accepted yet. Without this call, the node assumes none.
    pub fn note_unaccepted(&mut self, id: ConnectionId, bytes: usize) {
        self.connections.get_mut().note_unaccepted(id, bytes);
        self.wake_if_there_is_room();
    }

    /// Memory becomes free between steps too. Without this call, requests that wait for it would wait until something else happens.
    fn wake_if_there_is_room(&mut self) {
        if self.connections.get_mut().has_room_again()
            && let Some(waker) = &self.waker
        {
            waker();
        }
    }

    /// The output taken since the last step has been sent. The node reads `clock` if it answered any request. Without this call,
    /// the output counts as sent at the next step.
    pub fn note_sent(&mut self, clock: impl FnOnce() -> Now) {
        self.connections.get_mut().note_sent(|| clock().monotonic);
    }

    /// Begins a graceful stop: the node admits nothing, responds to the requests that wait, and writes a checkpoint.
    pub fn begin_stop(&mut self) {
        if self.phase == Phase::Running {
            self.phase = Phase::Stopping;
        }
    }

    /// Continues a stop. Each stage begins when the disk has finished the one before.
    fn continue_stop(&mut self, now: Now) {
        if self.phase != Phase::Stopping {
            return;
        }
        let Some(owned) = &mut self.ownership else {
            // Without an ownership there is nothing to write.
            self.end_all(now, End::Stop);
            self.phase = Phase::Stopped;
            return;
        };
        // In this order: another thread may end a backlog between the two calls.
        if owned.has_open_batches() || owned.logs.is_flushing() || owned.logs.can_begin_round() {
            return;
        }
        if owned.waits.has_writing_turn() {
            return;
        }
        match self.stopping {
            Stopping::Draining => {
                owned.close_coordinators();
                self.release_answers(now);
                if self.end_all(now, End::Stop) {
                    // It may have written something, or wait itself.
                    return;
                }
                if let Some(owned) = &mut self.ownership
                    && owned.history.finish(&owned.logs, now.monotonic)
                {
                    self.stopping = Stopping::Checkpointing(now.monotonic.plus_ms(STOP_CHECKPOINT_MS));
                    owned.logs.begin_clean_stop(now);
                }
            }
            Stopping::Checkpointing(_) if owned.logs.is_cleanly_stopped() => self.phase = Phase::Stopped,
            // Nothing that still waits for room on a full disk was acknowledged.
            Stopping::Checkpointing(give_up_at) if owned.logs.has_work() || give_up_at <= now.monotonic => {
                tracing::warn!("stopped without a final checkpoint; the next start replays the journal");
                self.phase = Phase::Stopped;
            }
            Stopping::Checkpointing(_) => {}
        }
    }

    fn fail(&mut self, reason: String) {
        tracing::error!("storage failed: {reason}");
        self.phase = Phase::Failed(reason);
    }
}
