//! The state of a node, and the views that it gives to handlers.

use std::cell::RefCell;

use milepost_config::random::{self, Random};
use milepost_config::{BrokerSettings, TurnSizes};
use milepost_engine::Waker;
use milepost_log::LogSet;
use milepost_metadata::{MetadataImage, MetadataLog};
use milepost_model::{Instant, Now, TopicId};

use crate::access::{Access, Authorizer, ClusterPermit};
use crate::audit::stored::Stored;
use crate::audit::writer::Audit;
use crate::cluster::membership::Membership;
use crate::cluster::placement::{Placement, Server};
use crate::cluster::view::ClusterView;
use crate::connections::table::Connections;
use crate::fetch_sessions::FetchSessions;
use crate::history::follower::History;
use crate::history::inputs::Known;
use crate::logins::{LoginCounts, Logins};
use crate::metrics::collecting::Collecting;
use crate::owner::controller::Controller;
use crate::owner::holding::HeldBytes;
use crate::owner::holds::HoldsView;
use crate::owner::markers::{MarkerTargets, MarkerWrites};
use crate::owner::memory::{Memory, MemoryLog, StoredState};
use crate::owner::metadata::MetadataView;
use crate::owner::opening::OpenedLogs;
use crate::owner::partitions::{LastKnown, Partitions, Records};
use crate::owner::producer_ids::ProducerIds;
use crate::owner::round_times::RoundTimes;
use crate::owner::routing::Routing;
use crate::owner::settings::LiveSettings;
use crate::owner::shards::Shards;
use crate::owner::tasks::{Background, TaskTable};
use crate::owner::topic_logs::TopicLogs;
use crate::quotas::Quotas;
use crate::quotas::charges::Charges;
use crate::request::{ConnectionId, RequestKey};
use crate::schedule::coordinators::{Answered, Answers, CoordinatorWaits};
use crate::schedule::disk::{DurableWait, DurableWaits};
use crate::schedule::fetches::FetchWaits;
use crate::schedule::parked::ParkedRequests;
use crate::schedule::queues::Jobs;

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
pub(super) enum Stopping {
    /// Admitted requests become durable and get their responses.
    Draining,
    /// All have their responses. The last checkpoint is being written; the node gives it up at this time.
    Checkpointing(Instant),
}

/// Continues a client's request when all of its coordinators have answered.
pub(super) type Respond<R> = Box<dyn FnOnce(&mut Node, Now, &RequestKey, Answers<R>)>;
/// Continues work of the node itself with the answer of one coordinator.
pub(super) type Then<R> = Box<dyn FnOnce(&mut Node, Now, Answered<R>)>;

/// Who waits for coordinators whose replies are `R`.
pub(super) enum Asker<R> {
    /// A client, which gets the replies without what it may not see.
    Client(RequestKey, Respond<R>),
    Node(Then<R>),
}

/// The whole broker, as one single-threaded object without I/O of its own.
///
/// It shares three things with its driver: frames, [jobs](crate::Job) and [events](crate::Event). A driver
/// calls it in this order:
///
/// 1. [`Node::new`], [`Node::set_waker`] and [`Node::acquire`], or [`Node::start`] for all but the waker.
///    Later, whenever it [needs a journal](Node::needs_journal): [`Node::log_opener`] and
///    [`Node::acquire_logs`].
/// 2. Input, in any order: [`Node::connect`]; [`Node::admit`] for each frame that it
///    [accepts](Node::accepts); [`Node::disconnect`]; [`Node::finish_job`]; [`Node::notify`].
/// 3. [`Node::step`] after input, when the waker was called, at [`Node::next_deadline`], and again while it
///    returns `true`.
/// 4. Output, after each step: [`Node::take_job`] until there is none; [`Node::take_with_output`], and for
///    each of those connections [`Node::take_output`] and [`Node::is_closing`]; [`Node::note_sent`];
///    [`Node::take_audit`] and [`Node::take_metrics`].
///
/// It repeats 2 to 4 until the [phase](Node::phase) is over. A driver without threads calls
/// [`Node::step_inline`], and needs no jobs. The other methods with `&self` only read, at any time.
///
/// The node never waits, never reads a clock that it was not given, and never responds before everything that
/// the response depends on is durable. So the simulation runs this very object from one seed.
pub struct Node {
    pub(super) settings: LiveSettings,
    pub(super) placement: Placement,
    pub(super) membership: Membership,
    pub(super) authorizer: Authorizer,
    pub(super) quotas: Quotas,
    pub(super) audit: Audit,
    pub(super) random: Box<dyn Random>,
    pub(super) waker: Option<Waker>,
    /// In a cell, so that a response can borrow from the node while it is written.
    pub(super) connections: RefCell<Connections>,
    /// Whether any listener wants its clients to log in.
    pub(super) has_logins: bool,
    pub(super) login_counts: LoginCounts,

    pub(super) jobs: Jobs,
    pub(super) parked: ParkedRequests<Self>,
    pub(super) disk_waits: DurableWaits<Box<dyn DurableWait<Self>>>,
    pub(super) fetch_waits: FetchWaits<Self>,
    pub(super) group_waits: CoordinatorWaits<Asker<milepost_groups::Reply>, milepost_groups::Reply>,
    pub(super) transaction_waits:
        CoordinatorWaits<Asker<milepost_transactions::Reply>, milepost_transactions::Reply>,

    /// `None` while another server owns the journal.
    pub(super) ownership: Option<Ownership>,
    /// A journal that this node owns and does not lead yet.
    pub(super) opening: Option<OpenedLogs>,
    pub(super) last_known: LastKnown,
    /// The metrics that somebody has asked for.
    pub(super) collecting: Option<Collecting>,
    pub(super) memory_log: MemoryLog,
    pub(super) phase: Phase,
    pub(super) stopping: Stopping,
    /// When the budget of the last step ended, if it was too small for the work.
    pub(super) work_left_at: Option<Instant>,
}

/// The parts that end together when another server takes the journal over. Without them the node still
/// answers: it names the topics that it knows, without leaders, and refuses everything else with the codes on
/// which clients look for the new owner.
pub(super) struct Ownership {
    pub(super) logs: LogSet,
    pub(super) round_times: RoundTimes,
    pub(super) metadata: MetadataLog,
    pub(super) shards: Shards,
    pub(super) markers: MarkerWrites,
    pub(super) tasks: TaskTable,
    pub(super) history: History,
    pub(super) held: HeldBytes,
    pub(super) fetch_sessions: FetchSessions,
    pub(super) producer_ids: ProducerIds,
    pub(super) topic_logs: TopicLogs,
    /// The first users are not durable yet, and clients must wait.
    pub(super) awaits_users: bool,
    /// A single server has yet to write its format level and its settings of retention.
    pub(super) has_unstored_settings: bool,
    /// Until when requests wait for their shards to load. After an error, their clients would pause for
    /// longer.
    pub(super) load_waits_until: Option<Instant>,
    /// When the storage must be polled even if nothing happens.
    pub(super) next_poll: Instant,
    /// When the node checks whether it still owns the journal, even if no request needs that.
    pub(super) next_check: Instant,
}

impl Ownership {
    /// Whether records are on their way to the journal.
    pub(super) fn is_writing(&self) -> bool {
        // In this order: another thread may end a backlog between the two calls.
        self.shards.has_open_batches() || self.logs.is_flushing() || self.logs.can_begin_round()
    }

    pub(super) fn markers(&mut self) -> (&mut MarkerWrites, MarkerTargets<'_>) {
        (&mut self.markers, MarkerTargets::new(self.metadata.image(), &mut self.logs, &mut self.shards))
    }
}

impl Node {
    /// The settings, with all changes that are durable.
    #[must_use]
    pub fn settings(&self) -> &BrokerSettings {
        self.settings.present()
    }

    /// The node's state.
    #[must_use]
    pub fn phase(&self) -> Phase {
        self.phase.clone()
    }

    /// Whether the node has ended the connection because its client does not read its answers. The driver
    /// must close it at once and report that with [`Node::disconnect`].
    #[must_use]
    pub fn has_ended(&self, id: ConnectionId) -> bool {
        self.connections.borrow().has_ended(id)
    }

    /// Whether this node leads partitions and coordinates groups.
    #[must_use]
    pub fn is_owner(&self) -> bool {
        self.ownership.is_some()
    }

    /// Whether the node admits requests: not before the first metadata is durable, and not during a hand-over
    /// or a stop.
    #[must_use]
    pub fn is_open(&self) -> bool {
        self.phase == Phase::Running
            && self.image().cluster_id().is_some()
            && !self.ownership.as_ref().is_some_and(|owned| owned.awaits_users)
            && !self.membership.is_paused()
    }

    /// Whether a stop or a hand-over waits for the requests that have begun.
    pub(crate) fn is_leaving(&self) -> bool {
        self.membership.is_paused() || self.phase == Phase::Stopping
    }

    /// The node was called at this time.
    pub(super) fn set_now(&mut self, now: Now) {
        self.connections.get_mut().set_now(now.monotonic);
        self.audit.set_now(now);
    }

    /// When the node was called last.
    pub(crate) fn called_at(&self) -> Instant {
        self.connections.borrow().now()
    }

    /// What the client of a request may do.
    pub(crate) fn access<'k>(&self, key: &'k RequestKey) -> Access<'_, 'k> {
        Access::new(&self.authorizer, self.image().acls(), &self.audit, key)
    }

    /// The brokers of the cluster.
    pub(crate) fn placement(&self) -> &Placement {
        &self.placement
    }

    /// Replaces the authorizer.
    #[cfg(test)]
    pub(crate) fn set_authorizer(&mut self, authorizer: Authorizer) {
        self.authorizer = authorizer;
    }

    /// The sizes of turns. Without an ownership no request may wait, so its first turn refuses all of it.
    pub(crate) fn turns(&self) -> TurnSizes {
        if self.is_owner() { self.settings().turns } else { TurnSizes::with_item_count(usize::MAX) }
    }

    /// A random (version 4) UUID.
    pub(crate) fn new_uuid(&mut self) -> TopicId {
        random::uuid(self.random.as_mut())
    }

    /// The topics and settings that are durable, or were at the end of the last ownership.
    pub(super) fn image(&self) -> &MetadataImage {
        self.ownership.as_ref().map_or(self.last_known.image(), |owned| owned.metadata.image())
    }

    pub(super) fn logs(&self) -> Option<&LogSet> {
        self.ownership.as_ref().map(|owned| &owned.logs)
    }

    pub(super) fn stored(&self) -> Stored<'_> {
        Stored::new(
            self.image(),
            self.ownership.as_ref().map(|owned| (&owned.metadata, &owned.logs, &owned.shards)),
        )
    }

    pub(crate) fn memory(&self) -> Memory {
        let stored = self
            .ownership
            .as_ref()
            .map(|owned| StoredState::measure(&owned.logs, &owned.metadata, &owned.shards));
        Memory::new(stored.unwrap_or_default(), self.settings().memory.state_bytes)
    }

    /// The background work; `None` without an ownership.
    pub(crate) fn background(&self, _: &ClusterPermit<'_>) -> Option<Background> {
        let owned = self.ownership.as_ref()?;
        Some(owned.tasks.background(&owned.logs, self.called_at()))
    }

    pub(crate) fn metadata(&self) -> MetadataView<'_> {
        let log = self.ownership.as_ref().map(|owned| &owned.metadata);
        MetadataView::new(self.image(), log, &self.settings, !matches!(self.authorizer, Authorizer::Open))
    }

    pub(crate) fn controller(&mut self) -> Controller<'_> {
        let memory = self.memory();
        let owned = self.ownership.as_mut().map(|owned| (&mut owned.metadata, &mut owned.logs));
        Controller::new(owned, &self.settings, memory, &mut self.memory_log, self.random.as_mut())
    }

    pub(crate) fn partitions(&self) -> Partitions<'_> {
        Partitions::new(self.logs(), self.image(), &self.last_known, &self.placement)
    }

    pub(crate) fn holds(&self) -> Option<HoldsView<'_>> {
        let Ownership { metadata, logs, shards, held, .. } = self.ownership.as_ref()?;
        Some(HoldsView {
            metadata,
            logs,
            shards,
            held,
            cap_bytes: self.settings().holds_max_bytes,
            is_on_disk: self.placement.me().is_none(),
        })
    }

    pub(crate) fn records(&mut self) -> Records<'_> {
        Records::new(self.ownership.as_mut().map(|owned| &mut owned.logs))
    }

    pub(crate) fn routing(&self) -> Routing<'_> {
        Routing::new(self.ownership.as_ref().map(|owned| (&owned.shards, &owned.logs)))
    }

    pub(crate) fn cluster(&self) -> ClusterView<'_> {
        ClusterView::new(&self.membership, &self.placement, self.image(), self.logs(), self.called_at())
    }

    /// Asks the driver for a hand-over.
    pub(crate) fn want_hand_over(&mut self, _: &ClusterPermit<'_>, successor: Server) {
        self.membership.want_hand_over(successor);
    }

    pub(crate) fn audit(&self) -> &Audit {
        &self.audit
    }

    pub(crate) fn note_offset_fetch(&mut self, key: &RequestKey) {
        self.connections.get_mut().note_offset_fetch(key.connection);
    }

    /// Whether the client has asked for committed offsets on the connection of this request.
    pub(crate) fn has_fetched_offsets(&self, key: &RequestKey) -> bool {
        self.connections.borrow().has_fetched_offsets(key.connection)
    }

    pub(crate) fn charges(&mut self) -> Charges<'_> {
        Charges::new(&mut self.quotas, self.connections.get_mut())
    }

    pub(crate) fn logins(&mut self) -> Logins<'_> {
        let image = self.ownership.as_ref().map_or(self.last_known.image(), |owned| owned.metadata.image());
        let Self { connections, quotas, audit, login_counts, random, .. } = self;
        Logins::new(connections.get_mut(), image.credentials(), quotas, audit, login_counts, random.as_mut())
    }

    /// The history, and what it uses.
    pub(super) fn history(&mut self) -> Option<(&mut History, &mut LogSet, Known<'_>)> {
        let owned = self.ownership.as_mut()?;
        let known = Known {
            image: owned.metadata.image(),
            groups: owned.shards.groups(),
            settings: self.settings.present(),
            audit: &self.audit,
            authorizer: &self.authorizer,
        };
        Some((&mut owned.history, &mut owned.logs, known))
    }
}
