//! The servers of a cluster: who they are, which one owns the journal, and who takes it over.
//!
//! The store decides who owns the journal (`milepost-engine-shared`). This crate only decides when a server
//! *tries* to take it over: when the owner's process has ended or does not answer. A wrong suspicion costs a
//! short pause and loses nothing.
//!
//! Every server that does not own the journal keeps a *link* to the owner, on which the owner says every
//! tenth of a second that it is alive. It also opens a connection for each client that it forwards. All of
//! them are encrypted, and both sides prove that they can read the store.
//!
//! Only the owner lists groups, transactions and log sizes. A tool that asks every broker during a failover
//! may get the list twice, or not at all. `milepost group list` asks again in that case.

mod channel;
mod claims;
mod identity;
mod keys;
mod link;
mod litter;
mod member;
mod messages;
mod places;
mod probe;
mod protection;
mod state;
mod succession;
#[cfg(test)]
mod tests;
mod verification;
mod warm;
mod watch;
mod watchdog;

use std::io;
use std::net::TcpListener;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use milepost_engine::{AcquireError, Engine, LocalEngine, RealFileSystem};
use milepost_engine_shared::VolumeSettings;
use milepost_shared_store::{RequestCounts, Store};

pub use channel::Channel;
pub use claims::JoinError;
pub use identity::{name_cluster, named_cluster};
pub use member::{Address, Member, Run};
pub use messages::{Client, Login};
pub use probe::{OwnProbe, running_owner};
pub use protection::Checks;
pub use state::{Cause, Outage, Standby, View};

use identity::Identity;
use keys::Keys;
use litter::Litter;
use messages::{Hello, Role};
use state::State;

/// A cluster that has had no owner for this many failover times has an [`Outage`].
const OUTAGE_FAILOVERS: u32 = 2;

/// Opens a connection to the store of the cluster.
pub type Connect = Arc<dyn Fn() -> Box<dyn Store> + Send + Sync>;

/// What a server brings into its cluster.
#[derive(Clone, Debug)]
pub struct JoinSettings {
    /// Its name, which no other server of the cluster has.
    pub name: String,
    /// The id of the only cluster that it may join; `None` for that of its cache, or any.
    pub cluster_id: Option<String>,
    /// Its id for Kafka's clients; `None` for the first free one.
    pub broker_id: Option<i32>,
    /// Where it listens for links, without a port.
    pub link_host: String,
    /// The port for links; 0 for any free one.
    pub link_port: u16,
    /// Its rack or zone.
    pub rack: Option<String>,
    /// The newest format level that it understands.
    pub format_level_max: i16,
    /// The checks of clients that it does not make.
    pub lacking: Checks,
    /// How long an owner may give no sign of life before this server replaces it.
    pub failover_time: Duration,
    /// The host at which other servers reach it.
    pub advertised_host: String,
    /// Where clients reach it.
    pub addresses: Vec<Address>,
    /// A folder for copies of segment files. Everything in it can be deleted while the server does not run.
    pub cache_folder: PathBuf,
    /// How it uses the store.
    pub volumes: VolumeSettings,
}

/// The part of this process that serves clients. Any thread calls it, and no call may wait.
pub trait Server: Send + Sync {
    /// [`Cluster::view`] may have changed. The server takes a step, and calls [`Cluster::note_step`].
    fn wake(&self);

    /// Another server forwards the frames of a client on this channel.
    fn serve(&self, client: Client, channel: Channel);
}

/// This server as a member of its cluster. Clones share it.
#[derive(Clone)]
pub struct Cluster(Arc<Shared>);

struct Shared {
    requests: RequestCounts,
    litter: Litter,
    connect: Connect,
    me: Member,
    keys: Keys,
    identity: Arc<Identity>,
    failover_time: Duration,
    cache_folder: PathBuf,
    volumes: VolumeSettings,
    state: Mutex<State>,
    /// Counts the changes of the state.
    version: AtomicU64,
    changed: Condvar,
    /// How often the watchdog has woken the server since its last step.
    missed_calls: AtomicU64,
    server: OnceLock<Box<dyn Server>>,
}

impl Cluster {
    /// Checks the store, takes the id of this server, and begins to answer links.
    ///
    /// # Errors
    /// [`JoinError`].
    pub fn join(connect: Connect, settings: JoinSettings) -> Result<Self, JoinError> {
        // People would expect that the cluster has the data in it.
        if LocalEngine::exists(&RealFileSystem::new(&settings.cache_folder)).map_err(JoinError::Folder)? {
            return Err(JoinError::DataFolder(settings.cache_folder));
        }
        let requests = RequestCounts::default();
        let counts = requests.clone();
        let connect: Connect = Arc::new(move || counts.watch(connect()));
        let run = getrandom::u64()?;
        let check =
            || milepost_shared_store::check(&mut || connect(), run).map(drop).map_err(JoinError::Store);
        let identity = Arc::new(Identity::admit(&connect, &settings, check)?);
        let keys = Keys::new(identity.secret())?;
        let id = claims::claim_id(&mut *connect(), &settings.name, settings.broker_id)?;
        let names = claims::names(&mut *connect())?;
        let links =
            TcpListener::bind((settings.link_host.as_str(), settings.link_port)).map_err(JoinError::Link)?;
        // After a hand-over, each forwarded client connects at once. The default queue has 128 places, and
        // the others would wait a second.
        socket2::SockRef::from(&links).listen(i32::MAX).map_err(JoinError::Link)?;
        let port = links.local_addr().map_err(JoinError::Link)?.port();
        let link = Address { listener: String::new(), host: settings.advertised_host, port };
        let me = Member {
            name: settings.name,
            id,
            link,
            addresses: settings.addresses,
            run: Run(run),
            rack: settings.rack,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            format_level_max: settings.format_level_max,
            lacking: settings.lacking,
        };
        let shared = Arc::new(Shared {
            requests,
            litter: Litter::start(connect()).map_err(JoinError::Link)?,
            connect,
            me,
            keys,
            identity,
            failover_time: settings.failover_time,
            cache_folder: settings.cache_folder,
            volumes: settings.volumes,
            state: Mutex::new(State { names, owner_seen_at: Some(Instant::now()), ..State::default() }),
            version: AtomicU64::new(1),
            changed: Condvar::new(),
            missed_calls: AtomicU64::new(0),
            server: OnceLock::new(),
        });
        shared.note_store_standby((shared.connect)().has_synchronous_standby());
        link::answer(&shared, links).map_err(JoinError::Link)?;
        succession::check_place(&shared)?;
        identity::learn(&shared).map_err(JoinError::Link)?;
        probe::answer(&shared).map_err(JoinError::Link)?;
        watchdog::start(&shared).map_err(JoinError::Link)?;
        verification::start(&shared).map_err(JoinError::Link)?;
        Ok(Self(shared))
    }

    /// The name of each kind of request to the store, and how many this server has sent.
    #[must_use]
    pub fn store_requests(&self) -> [(&'static str, u64); 4] {
        self.0.requests.by_kind()
    }

    /// The last error of the store, if it has failed this server in the last seconds, or ever since.
    #[must_use]
    pub fn store_error(&self) -> Option<String> {
        self.0.requests.present_error()
    }

    /// Whether any request of this server to the store has succeeded within this time.
    #[must_use]
    pub fn has_reached_store_within(&self, time: Duration) -> bool {
        self.0.requests.has_succeeded_within(time)
    }

    /// `None` while this server owns the journal or hears from its owner, and during an ordinary failover.
    #[must_use]
    pub fn outage(&self) -> Option<Outage> {
        let state = self.0.state();
        let duration = state.owner_seen_at?.elapsed();
        if state.role == Role::Owner || duration < self.0.failover_time * OUTAGE_FAILOVERS {
            return None;
        }
        let store_error = self.store_error().or_else(|| state.successor_store_error.clone());
        Some(Outage { duration, store_error })
    }

    /// A number that all servers of the cluster share. A restored cluster has another one, although its id is
    /// the same.
    #[must_use]
    pub fn store_fingerprint(&self) -> u64 {
        self.0.keys.fingerprint
    }

    /// This server.
    #[must_use]
    pub fn me(&self) -> &Member {
        &self.0.me
    }

    /// The id of the only cluster whose journal this server may use, if it knew one when it joined.
    #[must_use]
    pub fn expected_id(&self) -> Option<&str> {
        self.0.identity.expected_id()
    }

    /// This server owns the journal, which has this durable id. Only the first call counts.
    pub fn set_cluster_id(&self, id: &str) {
        if self.0.identity.note_owned(id) {
            self.0.change(|_| ());
        }
    }

    /// Waits until the journal has no owner that answers, then takes it over and opens it.
    ///
    /// # Errors
    /// The errors of [`milepost_engine_shared::take_over`], except for [`AcquireError::Owned`]: then this
    /// waits for the next occasion.
    pub fn open_engine(&self) -> Result<Engine, AcquireError> {
        succession::open_engine(&self.0)
    }

    /// Names the part of this process that serves clients. Only the first call counts.
    pub fn attach(&self, server: impl Server + 'static) {
        self.0.server.get_or_init(|| Box::new(server));
    }

    /// The attached server has taken a step. If it takes none for eight failover times, another server
    /// replaces it.
    pub fn note_step(&self) {
        self.0.missed_calls.store(0, Ordering::Relaxed);
    }

    /// A number above 0 that changes whenever [`Cluster::view`] does.
    #[must_use]
    pub fn version(&self) -> u64 {
        self.0.version()
    }

    /// The cluster as this server sees it now.
    #[must_use]
    pub fn view(&self) -> View {
        self.0.state().view(&self.0.me)
    }

    /// See [`JoinSettings::failover_time`].
    #[must_use]
    pub fn failover_time(&self) -> Duration {
        self.0.failover_time
    }

    /// Opens a channel for the frames of a client. Waits for the network.
    ///
    /// # Errors
    /// If the owner cannot be reached.
    pub fn forward(&self, owner: &Member, client: Client) -> io::Result<Channel> {
        let mut channel = Channel::connect(&self.0.keys, &owner.link, self.0.failover_time)?;
        channel.send(&Hello::Forward(client))?;
        Ok(channel)
    }

    /// Tells the other servers the format level. Those that do not understand it end.
    pub fn set_format_level(&self, level: i16) {
        self.0.change(|state| state.format_level = Some(level));
    }

    /// Tells the other servers which checks of clients a successor must make. Those that lack one end.
    pub fn require(&self, checks: Checks) {
        self.0.change(|state| state.required = checks);
    }

    /// The size for a test of the store: that of the largest object that this owner has not got into it.
    #[must_use]
    pub fn probe_bytes(&self) -> usize {
        self.0.state().progress.largest_unwritten_bytes().max(probe::PROBE_BYTES_MIN)
    }

    /// Begins to test whether this server can write an object of this size.
    ///
    /// # Errors
    /// If no thread can be started.
    pub fn begin_own_probe(&self, size_bytes: usize) -> io::Result<OwnProbe> {
        OwnProbe::start(&self.0, size_bytes)
    }

    /// Asks the standbys to write an object of this size, until [`Cluster::end_probe`]; see
    /// [`Standby::reaches_store`].
    pub fn begin_probe(&self, size_bytes: usize) {
        self.0.change(|state| {
            state.probes += 1;
            state.probe_bytes = Some(size_bytes);
        });
    }

    /// Ends the tests of the store.
    pub fn end_probe(&self) {
        self.0.change(|state| state.probe_bytes = None);
    }

    /// Tells the successor to take over at once, and the other standbys to wait for it. This server must have
    /// stopped writing.
    pub fn hand_over(&self, successor: &Member) {
        self.0.change(|state| {
            let mut line = state.line(&self.0.me);
            // The successor moves to the front. The sort is stable, so the other standbys keep their order.
            line.sort_by_key(|member| member.run != successor.run);
            state.handed_to = Some(line.clone());
            state.handed_at = state.progress.end();
            state.successor = line.first().cloned();
            state.set_role(Role::Waiting, Instant::now());
            state.successors = Some(line);
        });
    }

    /// This server will stop. It takes over no more, and the owner stops naming it to clients.
    pub fn leave(&self) {
        self.0.change(|state| state.is_leaving = true);
    }
}

/// Reads these bytes as messages of each kind, and answers those that open a link. For fuzzing.
///
/// # Panics
/// If it finds a bug.
pub fn receive_any(bytes: &[u8]) {
    fn all<T: serde::de::DeserializeOwned>(mut bytes: &[u8]) -> impl Iterator<Item = T> {
        std::iter::from_fn(move || channel::read_message(|into| io::Read::read_exact(&mut bytes, into)).ok())
    }
    let watchers =
        all(bytes).filter_map(|hello| if let Hello::Watch(watch) = hello { Some(watch) } else { None });
    let members: Vec<_> = watchers.chain(all(bytes).flat_map(|beat: messages::Beat| beat.line)).collect();
    let report =
        all(bytes).last().unwrap_or(messages::Report { is_warm: true, ..messages::Report::default() });
    let mut state = State::default();
    for (link, member) in (0..).zip(&members) {
        assert_eq!(Member::decode(&member.encode()).as_ref(), Some(member));
        state.note_report(link, member, report);
    }
    if let Some(me) = members.first() {
        assert!(state.beat(me).line.iter().all(|member| member.name != me.name));
    }
}

impl Shared {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn version(&self) -> u64 {
        self.version.load(Ordering::Acquire)
    }

    /// Changes the state, and tells the links and the server.
    fn change<T>(&self, change: impl FnOnce(&mut State) -> T) {
        let mut state = self.state();
        change(&mut state);
        self.version.fetch_add(1, Ordering::Release);
        drop(state);
        self.changed.notify_all();
        if let Some(server) = self.server.get() {
            server.wake();
        }
    }

    fn note_store_standby(&self, has_one: Option<bool>) {
        let before = self.state().store_has_standby;
        if before == has_one {
            return;
        }
        self.change(|state| state.store_has_standby = has_one);
        if has_one == Some(false) {
            tracing::warn!(
                "the database has no synchronous standby, so a failover or the loss of its disk loses acknowledged data; name a standby in \
                 synchronous_standby_names, unless the service copies its disks synchronously"
            );
        } else if before.is_some() {
            tracing::info!("the database has a synchronous standby now");
        }
    }

    fn wait_for_change(&self, version: u64, longest: Duration) {
        drop(self.changed.wait_timeout_while(self.state(), longest, |_| self.version() == version));
    }

    fn set_role(&self, role: Role) {
        self.change(|state| {
            state.set_role(role, Instant::now());
            if role != Role::Waiting {
                state.successors = None;
                state.handed_to = None;
                state.lose_owner();
            }
        });
    }

    /// The part of the failover time after which a link counts as broken. The owner has the rest to answer
    /// through the store.
    fn silence(&self) -> Duration {
        self.failover_time * 2 / 5
    }
}
