//! Runs the [`Node`] on real sockets: one tokio runtime on one thread, clocks and signals.
//!
//! Each connection has a task that reads frames and passes them to the node. The driver lets all ready
//! connections do this, takes one step of the node, and then sends the ready responses with one write for
//! each connection. This module decides nothing about Kafka, and does not access the disk. With
//! `milepost.network.threads`, other threads do the reads and writes for these tasks (`network`).
//!
//! A node whose change was interrupted must not acknowledge anything, and tokio would only end the task. So a
//! program that runs a server must end on a panic.

mod accept;
mod admission;
mod audit;
mod cleaning;
mod clock;
mod cluster;
mod connection;
mod driver;
mod forward;
mod hand_over;
mod handshake;
mod jobs;
mod listen;
mod long_steps;
mod monitoring;
mod network;
mod outage;
mod peers;
mod random;
mod receiving;
mod relay;
mod sending;
mod socket;
mod takeover;
mod thread_load;
mod threads;
mod tls;
mod tokens;
mod transport;

use std::cell::{Cell, RefCell};
use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;

use foldhash::fast::FixedState;
use hashbrown::HashMap;
use milepost_cluster::Cluster;
use tokio::net::TcpListener;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::{Notify, oneshot};

pub use audit::check_audit;
pub use clock::SystemClock;
pub use random::SystemRandom;
pub use takeover::OpenEngine;

pub use milepost_node::OtherBroker;

use audit::AuditWriter;
use cluster::Clustered;
use connection::Sender;
use handshake::Handshakes;
use listen::{Entrance, RequestMax};
use long_steps::LongSteps;
use milepost_config::{Endpoint, Listener, ListenerId, MonitoringSettings};
use milepost_node::{ConnectionId, Event, Node, Notice};
use monitoring::{MetricsWanted, Monitored};
use network::Network;
use peers::Peers;
use receiving::Receiving;
use sending::SendQueue;
use tls::Tls;
use tokens::TokenKeys;

/// The state that all tasks of a server share. They run on one thread, so a `RefCell` is enough. No task
/// keeps a borrow while it awaits.
pub(crate) struct Shared {
    node: RefCell<Node>,
    senders: RefCell<HashMap<ConnectionId, Rc<Sender>, FixedState>>,
    to_send: RefCell<SendQueue>,
    network: Network,
    /// Connections take turns to send the rest of large responses. This counts their bytes since they last
    /// let other tasks run.
    rest_sent_bytes: tokio::sync::Mutex<usize>,
    cleaning: cleaning::Cleaning,
    receiving: Receiving,
    handshakes: Handshakes,
    /// The keys of identity providers, for each listener whose clients have tokens.
    token_keys: Vec<Option<Rc<TokenKeys>>>,
    long_steps: LongSteps,
    /// The size of the requests since the last step.
    admitted_bytes: Cell<usize>,
    clock: SystemClock,
    /// Wakes the driver. The journal's thread uses it too.
    work: Arc<Notify>,
    /// Tells that another server has taken over the journal.
    journal_lost: Notify,
    request_max: RequestMax,
    peers: Rc<Peers>,
    metrics_wanted: MetricsWanted,
    audit: Option<AuditWriter>,
    idle_max_ms: u64,
    /// The other servers, if this one belongs to a cluster.
    cluster: Option<Rc<Clustered>>,
}

impl Shared {
    fn new(
        mut node: Node,
        clock: SystemClock,
        token_keys: Vec<Option<Rc<TokenKeys>>>,
        cluster: Option<Cluster>,
    ) -> Result<Rc<Self>, ServeError> {
        let cluster = cluster.map(|cluster| Rc::new(Clustered::new(cluster, &mut node, clock.now())));
        let settings = node.settings();
        let work = Arc::new(Notify::new());
        let audit = settings
            .audit
            .clone()
            .map(|audit| AuditWriter::start(audit, audit::started(&node, clock.now()), Arc::clone(&work)));
        let shared = Rc::new(Self {
            request_max: RequestMax::from_settings(settings),
            network: Network::start(settings.network_threads).map_err(ServeError::Runtime)?,
            peers: Rc::new(Peers::within(milepost_engine::open_files_max())),
            metrics_wanted: MetricsWanted::default(),
            audit: audit.transpose().map_err(ServeError::Runtime)?,
            idle_max_ms: settings.connections_max_idle_ms,
            receiving: Receiving::new(settings.half_queued_max_bytes),
            handshakes: Handshakes::default(),
            token_keys,
            node: RefCell::new(node),
            senders: RefCell::default(),
            to_send: RefCell::default(),
            rest_sent_bytes: tokio::sync::Mutex::default(),
            long_steps: LongSteps::default(),
            admitted_bytes: Cell::new(0),
            cleaning: cleaning::Cleaning::default(),
            clock,
            work: Arc::clone(&work),
            journal_lost: Notify::new(),
            cluster,
        });
        shared.node.borrow_mut().set_waker(Arc::new(move || work.notify_one()));
        Ok(shared)
    }

    /// Logs a line that a client can cause with each connection.
    fn log(&self, notice: Notice) {
        self.notify(Event::Notice(notice));
    }

    /// Tells the node of an event, and lets it take a step.
    fn notify(&self, event: impl Into<Event>) {
        self.node.borrow_mut().notify(self.clock.now(), event);
        self.work.notify_one();
    }
}

/// Why a server ended.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    /// The server cannot listen on the address.
    #[error("cannot listen on {endpoint}: {source}")]
    Listen {
        /// The address.
        endpoint: String,
        /// The error of the system.
        source: io::Error,
    },
    /// Another process listened on the address for a second.
    #[error(
        "cannot listen on {endpoint}: the port is in use, and still was after one second; stop the process that uses it, \
         or choose another port"
    )]
    InUse {
        /// The address.
        endpoint: String,
    },
    /// The certificates of a listener cannot be used.
    #[error("the listener {listener}: {why}")]
    Certificates {
        /// Its name.
        listener: String,
        /// What is wrong with them.
        why: String,
    },
    /// The keys that verify the tokens of a listener's clients cannot be used.
    #[error("the listener {listener}: {why}")]
    TokenKeys {
        /// Its name.
        listener: String,
        /// What is wrong with them.
        why: String,
    },
    /// The storage failed in a way that must not be retried. Acknowledged data is safe, and the next start
    /// recovers it.
    #[error("storage failed: {0}. The server has stopped; the next start recovers all acknowledged data")]
    Poisoned(String),
    /// The server cannot be part of its cluster.
    #[error("{0}")]
    Expelled(String),
    /// The audit log cannot be written.
    #[error("cannot write the audit log to {place}: {source}; see milepost.audit.file")]
    Audit {
        /// Its file.
        place: String,
        /// The error of the system.
        source: io::Error,
    },
    /// The runtime cannot be built.
    #[error("cannot start the runtime: {0}")]
    Runtime(io::Error),
}

/// The bound ports of a server that does not accept connections yet.
pub struct Bound {
    runtime: tokio::runtime::Runtime,
    sockets: Vec<(TcpListener, Option<Tls>)>,
    token_keys: Vec<Option<Rc<TokenKeys>>>,
    listeners: Vec<Listener>,
    signals: Option<StopSignals>,
    monitored: Option<Monitored>,
    cluster: Option<Cluster>,
}

/// SIGTERM and SIGINT.
struct StopSignals {
    terminate: Signal,
    interrupt: Signal,
}

impl StopSignals {
    /// Begins to catch them. Call this before the server reports that it is ready, so that an immediate stop
    /// is graceful too.
    fn catch() -> io::Result<Self> {
        Ok(Self { terminate: signal(SignalKind::terminate())?, interrupt: signal(SignalKind::interrupt())? })
    }

    async fn next_signal(&mut self) {
        tokio::select! {
            _ = self.terminate.recv() => {}
            _ = self.interrupt.recv() => {}
        }
    }
}

impl Bound {
    /// Binds the address of each listener. Port 0 picks a free one. The server retries for one second if a
    /// port is in use.
    ///
    /// # Errors
    /// [`ServeError::InUse`], [`ServeError::Certificates`], [`ServeError::TokenKeys`], or
    /// [`ServeError::Listen`] if an address does not belong to this machine.
    pub fn listen(listeners: &[Listener]) -> Result<Self, ServeError> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            // Each listener fetches its keys once at a time.
            .max_blocking_threads(
                jobs::threads_max()
                    + handshake::THREADS_MAX
                    + takeover::THREADS_MAX
                    + cluster::THREADS_MAX
                    + listeners.len(),
            )
            .enable_all()
            .build()
            .map_err(ServeError::Runtime)?;
        let sockets = Vec::new();
        let token_keys = Vec::new();
        let signals = None;
        let monitored = None;
        let mut bound =
            Self { runtime, sockets, token_keys, listeners: Vec::new(), signals, monitored, cluster: None };
        listeners.iter().try_for_each(|listener| bound.bind(listener))?;
        let entered = bound.runtime.enter();
        bound.signals = StopSignals::catch()
            .inspect_err(|error| {
                tracing::error!("cannot install signal handlers, so a stop will not be graceful: {error}");
            })
            .ok();
        drop(entered);
        Ok(bound)
    }

    fn bind(&mut self, listener: &Listener) -> Result<(), ServeError> {
        let address = &listener.address;
        let fail = |source| cannot_listen(address, source);
        let bind = || self.runtime.block_on(listen::bind((address.host.as_str(), address.port)));
        let socket = listen::retry_while_in_use(bind, std::thread::sleep).map_err(fail)?;
        let port = socket.local_addr().map_err(fail)?.port();
        let tls = listener.security.tls.as_ref().map(Tls::new).transpose();
        let tls = tls.map_err(|why| ServeError::Certificates { listener: listener.name.clone(), why })?;
        let tokens = listener.security.login.as_ref().and_then(|login| login.tokens.clone());
        let keys = tokens.map(TokenKeys::new).transpose();
        let keys = keys.map_err(|why| ServeError::TokenKeys { listener: listener.name.clone(), why })?;
        self.sockets.push((socket, tls));
        self.token_keys.push(keys.map(Rc::new));
        self.listeners.push(listener.clone().with_port(port));
        Ok(())
    }

    /// Opens the port for monitoring systems, if the settings have one. Call this before the data is
    /// recovered: the port reports that the server is starting.
    ///
    /// # Errors
    /// As [`Bound::listen`].
    pub fn open_monitoring(&mut self, settings: &MonitoringSettings) -> Result<(), ServeError> {
        let Some(address) = &settings.address else { return Ok(()) };
        let bind = || std::net::TcpListener::bind((address.host.as_str(), address.port));
        let socket = listen::retry_while_in_use(bind, std::thread::sleep);
        let monitored = socket.and_then(monitoring::open).map_err(|source| cannot_listen(address, source))?;
        self.monitored = Some(monitored);
        Ok(())
    }

    /// Makes this a server of a cluster: while another server owns the journal, connections are passed on to
    /// it.
    pub fn join(&mut self, cluster: Cluster) {
        self.cluster = Some(cluster);
    }

    /// Runs work that may take long before the server can serve. `None`: SIGTERM or SIGINT came first. The
    /// work then goes on until the process ends.
    ///
    /// # Panics
    /// If the work does.
    pub fn unless_stopped<T: Send + 'static>(
        &mut self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        let Some(signals) = &mut self.signals else { return Some(work()) };
        let (sender, done) = oneshot::channel();
        // The runtime would wait for a thread of its own.
        std::thread::spawn(move || sender.send(work()));
        self.runtime.block_on(async {
            tokio::select! {
                done = done => Some(done.expect("the work has not panicked")),
                () = signals.next_signal() => None,
            }
        })
    }

    /// The address of the port for monitoring systems, if it is open.
    #[must_use]
    pub fn monitoring_address(&self) -> Option<SocketAddr> {
        self.monitored.as_ref().map(|monitored| monitored.address)
    }

    /// The listeners with the ports that are bound.
    #[must_use]
    pub fn listeners(&self) -> &[Listener] {
        &self.listeners
    }

    /// Serves until SIGTERM or SIGINT. Then responds to the requests that wait, writes a checkpoint and
    /// returns. If another server takes the journal over, this one calls `open` after some time to take it
    /// back.
    ///
    /// # Errors
    /// [`ServeError::Poisoned`], [`ServeError::Expelled`].
    pub fn serve(self, node: Node, clock: SystemClock, open: OpenEngine) -> Result<(), ServeError> {
        let shared = Shared::new(node, clock, self.token_keys, self.cluster)?;
        let local = tokio::task::LocalSet::new();
        let end = local.block_on(&self.runtime, async move {
            shared.network.spawn_tasks();
            let mut entrances = Vec::new();
            for (index, ((socket, tls), listener)) in self.sockets.into_iter().zip(self.listeners).enumerate()
            {
                if let Some(keys) = shared.token_keys[index].clone() {
                    tokio::task::spawn_local(keys.follow(listener.name.clone()));
                }
                let entrance = Rc::new(Entrance::new(ListenerId(index), &listener, tls));
                entrances.push(Rc::clone(&entrance));
                if let Some(tls) = entrance.tls.clone() {
                    tokio::task::spawn_local(tls.follow_files(listener.name));
                }
                tokio::task::spawn_local(accept::run(Rc::clone(&shared), socket, entrance));
            }
            tokio::task::spawn_local(takeover::take_over_again(Rc::clone(&shared), open));
            if let Some(cluster) = shared.cluster.clone() {
                tokio::task::spawn_local(forward::receive(
                    Rc::clone(&shared),
                    Rc::clone(&cluster),
                    entrances.clone(),
                ));
                tokio::task::spawn_local(hand_over::run(Rc::clone(&shared), cluster));
            }
            if let Some(monitored) = self.monitored {
                tokio::task::spawn_local(monitoring::answer(Rc::clone(&shared), monitored, entrances));
            }
            if let Some(signals) = self.signals {
                tokio::task::spawn_local(stop_on_signal(Rc::clone(&shared), signals));
            }
            driver::run(shared).await
        });
        drop(local);
        // Do not wait for the threads that check batches. This may take seconds, and nobody needs the
        // results.
        self.runtime.shutdown_background();
        end
    }
}

fn cannot_listen(address: &Endpoint, source: io::Error) -> ServeError {
    match source.kind() {
        io::ErrorKind::AddrInUse => ServeError::InUse { endpoint: address.to_string() },
        _ => ServeError::Listen { endpoint: address.to_string(), source },
    }
}

async fn stop_on_signal(shared: Rc<Shared>, mut signals: StopSignals) {
    signals.next_signal().await;
    if let Some(clustered) = &shared.cluster {
        tracing::info!("stopping: leaving the cluster");
        clustered.must_leave.set(true);
    } else {
        tracing::info!("stopping: completing pending requests, then writing a checkpoint");
        shared.notify(Event::Stop);
    }
    shared.work.notify_one();
}
