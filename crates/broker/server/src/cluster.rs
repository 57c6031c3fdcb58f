//! This server as one of a cluster: tells the node of the other servers, and decides where the requests of
//! clients go.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use milepost_cluster::{Address, Cause, Checks, Cluster, Member, View};
use milepost_config::{Endpoint, Protection};
use milepost_model::Now;
use milepost_node::{ClusterEvent, Node, OtherBroker, Server, ServerState, Succession, TakeoverCause};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::threads::Threads;

/// The most threads that open channels to the owner.
pub(super) const THREADS_MAX: usize = 8;
/// How long a new owner holds connections while its first records are not durable.
const OPEN_TIME: Duration = Duration::from_secs(1);
/// The node is told of the store's errors once it has waited this long. Until then, no step pays for that.
const STORE_ERROR_AFTER_MS: u64 = 1_000;

/// The state that the tasks of a server in a cluster share.
pub(super) struct Clustered {
    pub(super) cluster: Cluster,
    pub(super) view: RefCell<View>,
    version: Cell<u64>,
    format_level: Cell<Option<i16>>,
    required: Cell<Protection>,
    owned_since: Cell<Option<Instant>>,
    /// Whether the node of this server answers clients.
    pub(super) is_serving: Cell<bool>,
    /// A signal has told the server to stop.
    pub(super) must_leave: Cell<bool>,
    /// The server accepts no connections any more, and closes those that it forwards.
    pub(super) is_closing: Cell<bool>,
    /// The connections of clients, wherever their requests go.
    pub(super) clients: Cell<usize>,
    pub(super) threads: Threads,
    /// Tells the connections that their way may have changed.
    pub(super) changed: Notify,
    /// Tells that the node has taken a step.
    pub(super) stepped: Notify,
}

impl Clustered {
    pub(super) fn new(cluster: Cluster, node: &mut Node, now: Now) -> Self {
        let me = server(cluster.me(), ServerState::Owner);
        let store_fingerprint = cluster.store_fingerprint();
        node.notify(now, ClusterEvent::Joined { me, store_fingerprint });
        Self {
            cluster,
            view: RefCell::default(),
            version: Cell::new(0),
            format_level: Cell::new(None),
            required: Cell::default(),
            owned_since: Cell::new(None),
            is_serving: Cell::new(false),
            must_leave: Cell::new(false),
            is_closing: Cell::new(false),
            clients: Cell::new(0),
            threads: Threads::new(THREADS_MAX),
            changed: Notify::new(),
            stepped: Notify::new(),
        }
    }

    /// Waits until a condition on the way of connections holds.
    pub(super) async fn until(&self, holds: impl Fn() -> bool) {
        while !holds() {
            self.changed.notified().await;
        }
    }

    /// Exchanges the news between the node and the cluster. The driver calls this after each step.
    pub(super) fn exchange(&self, node: &mut Node, now: Now) {
        self.cluster.note_step();
        let version = self.cluster.version();
        if self.version.replace(version) != version {
            let view = self.cluster.view();
            for event in news(&view, self.cluster.me()) {
                node.notify(now, event);
            }
            self.view.replace(view);
            self.changed.notify_waiters();
        }
        node.notify(now, ClusterEvent::Clients(self.clients.get()));
        let status = node.cluster_status(now.monotonic);
        if node.is_owner() {
            if let Some(id) = status.cluster_id {
                self.cluster.set_cluster_id(id);
            }
            let level = status.format_level;
            if self.format_level.replace(Some(level)) != Some(level) {
                self.cluster.set_format_level(level);
            }
        }
        let required = status.required_protection;
        if self.required.replace(required) != required {
            self.cluster.require(Checks { authorizer: required.authorizer, logins: required.logins });
        }
        let store_error =
            if status.store_silence_ms < STORE_ERROR_AFTER_MS { None } else { self.cluster.store_error() };
        node.notify(now, ClusterEvent::StoreError(store_error));
        let since = node.is_owner().then(|| self.owned_since.get().unwrap_or_else(Instant::now));
        self.owned_since.set(since);
        let is_serving = since
            .is_some_and(|since| self.is_serving.get() || node.is_open() || since.elapsed() >= OPEN_TIME);
        if self.is_serving.replace(is_serving) != is_serving {
            self.changed.notify_waiters();
        }
        self.stepped.notify_waiters();
    }
}

fn news(view: &View, me: &Member) -> impl Iterator<Item = ClusterEvent> {
    let state = |is_warm| if is_warm { ServerState::Warm } else { ServerState::Cold };
    let standbys = view.standbys.iter().map(|standby| server(&standby.member, state(standby.is_warm)));
    let is_present =
        |name: &str| name == me.name || view.standbys.iter().any(|standby| standby.member.name == name);
    let absent = view.names.iter().filter(|(_, name)| !is_present(name));
    let absent = absent.map(|(id, name)| Server { id: *id, name: name.clone(), ..Server::default() });
    let news = [
        ClusterEvent::OtherServers(standbys.chain(absent).collect()),
        ClusterEvent::OtherBrokers(view.standbys.iter().map(|standby| broker(&standby.member)).collect()),
        ClusterEvent::Succession(Succession {
            other_owner: view.owner.as_ref().map(|owner| owner.name.clone()),
            predecessor: view.predecessor.clone(),
            cause: match view.cause {
                Cause::Start => TakeoverCause::Start,
                Cause::HandOver => TakeoverCause::HandOver,
                Cause::Failure => TakeoverCause::Failure,
            },
        }),
        ClusterEvent::StoreHasStandby(view.store_has_standby),
    ];
    news.into_iter().chain(view.expulsion.clone().map(ClusterEvent::Expelled))
}

fn server(member: &Member, state: ServerState) -> Server {
    let Member { id, name, rack, version, format_level_max, .. } = member.clone();
    Server { id, name, state, rack, version: Some(version), format_level_max: Some(format_level_max) }
}

fn broker(member: &Member) -> OtherBroker {
    let named = |Address { listener, host, port }| (listener, Endpoint { host, port });
    OtherBroker { id: member.id, addresses: member.addresses.iter().cloned().map(named).collect() }
}
