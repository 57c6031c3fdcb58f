//! A connection to a cluster: its addresses, one connection to each broker in use, and repeated attempts.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use milepost_wire::{ApiKey, ErrorCode};

use crate::address::Address;
use crate::backoff::Backoff;
use crate::batch_cache::BatchCache;
use crate::clock::Clock;
use crate::connection::{Connection, Pool};
use crate::coordinators;
use crate::deadline::Deadline;
use crate::error::ClientError;
use crate::groups::list_inputs::EarlierLists;
use crate::metadata::{self, Metadata};
use crate::metadata_cache::{AGE_MAX, MetadataCache, PLAN_AGE_MAX};
use crate::options::Options;
use crate::silent_brokers::SilentBrokers;
use crate::stop::Stop;

/// The broker that a request is for.
#[derive(Clone, Copy, Debug)]
pub enum Target<'a> {
    /// Any broker.
    Any,
    /// The controller, which creates and deletes topics.
    Controller,
    /// The coordinator of this group.
    Coordinator(&'a str),
    /// The broker with this address.
    Broker(&'a Address),
}

/// A connection to a cluster.
#[derive(Debug)]
pub struct Cluster {
    bootstrap: Vec<Address>,
    pub(crate) options: Options,
    /// The sockets, which the branches share.
    pub(crate) pool: Arc<Pool>,
    /// The connections of this instance on those sockets.
    pub(crate) connections: BTreeMap<Address, Connection>,
    known: Arc<Mutex<Known>>,
    batch_cache: BatchCache,
    /// Whether callers get cached metadata too.
    pub(crate) reuses_metadata: AtomicBool,
    /// When all operations of the present work must have ended.
    pub(crate) end_of_work: Option<Deadline>,
}

/// What an instance and its branches have learned about the cluster.
#[derive(Debug, Default)]
pub(crate) struct Known {
    /// The brokers in the last metadata.
    pub(crate) brokers: Vec<Address>,
    controller: Option<Address>,
    /// The coordinators of groups in earlier requests.
    pub(crate) coordinators: BTreeMap<String, Address>,
    /// What the next list of groups must know about the earlier ones.
    pub(crate) earlier_lists: EarlierLists,
    /// Remembers which brokers did not answer.
    pub(crate) silent_brokers: SilentBrokers,
    /// Requests to leaders always use this cache, because a broker refuses a partition that it has lost.
    pub(crate) metadata_cache: MetadataCache,
}

/// The maximum number of remembered coordinators. Above it, all are forgotten and requested again.
const COORDINATORS_MAX: usize = 100_000;

impl Cluster {
    /// Connects to the first address that answers. Each is tried once.
    ///
    /// # Errors
    /// The error of the last address, if none answers.
    pub fn connect(bootstrap: Vec<Address>, options: Options) -> Result<Self, ClientError> {
        let mut cluster = Self {
            bootstrap,
            options,
            pool: Arc::default(),
            connections: BTreeMap::new(),
            known: Arc::default(),
            batch_cache: BatchCache::default(),
            reuses_metadata: AtomicBool::new(false),
            end_of_work: None,
        };
        let deadline = cluster.deadline();
        cluster.any_broker(deadline)?;
        Ok(cluster)
    }

    /// Closes all connections, and logs in with these options. It outlasts a restart of a broker as a request
    /// does, also if that is the only named one.
    ///
    /// # Errors
    /// If a broker refuses the login, or none answers in time.
    pub fn reconnect(&mut self, options: Options) -> Result<(), ClientError> {
        let first = self.connected_broker().or_else(|| self.bootstrap.first().cloned());
        self.connections.clear();
        self.pool = Arc::default();
        self.known().metadata_cache.clear();
        self.stop_reusing_metadata();
        self.options = options;

        // One broker gets the whole timeout, because a share of it may be too short for a slow login.
        if let Some(first) = first {
            match self.connection_to(&first, self.deadline()) {
                Ok(_) => return Ok(()),
                Err(error @ ClientError::Authentication { .. }) => return Err(error),
                Err(_) => {}
            }
        }
        self.with(Target::Any, self.deadline(), |_| Ok(()))
    }

    /// Creates another instance with its own connections and its own stop, for another thread.
    ///
    /// # Errors
    /// If no bootstrap address answers.
    pub fn another(&self, stop: Stop) -> Result<Self, ClientError> {
        Self::connect(self.bootstrap.clone(), Options { stop, ..self.options.clone() })
    }

    /// Creates an instance for another thread that uses the same sockets. A request that waits at a broker,
    /// as a JoinGroup does, would delay the others, and needs [`Cluster::another`].
    #[must_use]
    pub fn share(&self, stop: Stop) -> Self {
        Self {
            bootstrap: self.bootstrap.clone(),
            options: Options { stop, ..self.options.clone() },
            pool: Arc::clone(&self.pool),
            connections: BTreeMap::new(),
            known: Arc::clone(&self.known),
            batch_cache: self.batch_cache.clone(),
            reuses_metadata: AtomicBool::new(self.is_reusing_metadata()),
            end_of_work: self.end_of_work,
        }
    }

    /// Nobody holds this lock during a request.
    pub(crate) fn known(&self) -> MutexGuard<'_, Known> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Disables the stop, and sets the time that each operation may take from now on. This is for work that
    /// follows a stop, such as leaving a group.
    pub fn finish_within(&mut self, timeout: Duration) {
        self.connections.clear();
        self.stop_reusing_metadata();
        self.options.stop = Stop::default();
        self.options.timeout = timeout;
    }

    /// Gives each later operation this much time.
    pub const fn set_timeout(&mut self, timeout: Duration) {
        self.options.timeout = timeout;
    }

    /// Does some work in which no operation may take longer than `timeout`.
    pub fn within<T>(&mut self, timeout: Duration, work: impl FnOnce(&mut Self) -> T) -> T {
        let usual = self.options.timeout;
        self.options.timeout = usual.min(timeout);
        let result = work(self);
        self.options.timeout = usual;
        result
    }

    /// The bootstrap addresses.
    #[must_use]
    pub fn bootstrap(&self) -> &[Address] {
        &self.bootstrap
    }

    /// Whether the connected brokers are servers of a milepost cluster, which share a store.
    #[must_use]
    pub fn has_store(&self) -> bool {
        let is_server = |connection: &Connection| connection.has(ApiKey::DescribeServers);
        self.connections.values().any(is_server) || !self.pool.open_brokers(is_server).is_empty()
    }

    /// The batches that callers keep with this instance. They outlast [`Cluster::reconnect`].
    #[must_use]
    pub fn batch_cache(&self) -> &BatchCache {
        &self.batch_cache
    }

    /// The options of all connections.
    #[must_use]
    pub fn options(&self) -> &Options {
        &self.options
    }

    /// Waits until the pause is over. A stop ends it early.
    ///
    /// # Errors
    /// [`ClientError::Stopped`].
    pub fn pause(&self, pause: Duration) -> Result<(), ClientError> {
        // A caller that waits wants to see what has changed.
        self.reuses_metadata.store(false, Ordering::Relaxed);
        if self.clock().pause(pause, &self.options.stop) { Ok(()) } else { Err(ClientError::Stopped) }
    }

    /// Does some work whose operations together may take no longer than `total`.
    pub fn within_total<T>(&mut self, total: Duration, work: impl FnOnce(&mut Self) -> T) -> T {
        let outer = self.end_of_work;
        self.end_of_work = Some(Deadline::no_later_than(self.clock(), outer, total));
        let result = work(self);
        self.end_of_work = outer;
        result
    }

    /// The clock by which the caller judges and waits.
    #[must_use]
    pub fn clock(&self) -> &Clock {
        &self.options.clock
    }

    /// The deadline of an operation that begins now.
    #[must_use]
    pub fn deadline(&self) -> Deadline {
        Deadline::no_later_than(self.clock(), self.end_of_work, self.options.timeout)
    }

    /// Performs an operation with the selected broker, and repeats it after temporary errors until the
    /// deadline.
    ///
    /// # Errors
    /// The last error if there is no time for another attempt, or the first permanent one.
    pub fn with<T>(
        &mut self,
        target: Target<'_>,
        deadline: Deadline,
        mut work: impl FnMut(&mut Connection) -> Result<T, ClientError>,
    ) -> Result<T, ClientError> {
        let mut backoff = Backoff::default();
        loop {
            let outcome = self.connection(target, deadline).and_then(&mut work);
            let error = match outcome {
                Ok(value) => return Ok(value),
                Err(error) if error.is_transient() => error,
                Err(error) => return Err(error),
            };
            self.forget(target);
            backoff.wait(deadline, &self.options, error)?;
        }
    }

    /// Begins a plan or a check, whose steps may share the metadata and the broker's settings for a
    /// minute. After a temporary error, everything is requested again.
    ///
    /// This lasts until [`Cluster::stop_reusing_metadata`], [`Cluster::pause`] or [`Cluster::reconnect`].
    pub fn reuse_metadata(&mut self) {
        self.known().metadata_cache.clear();
        self.reuses_metadata.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_reusing_metadata(&self) -> bool {
        self.reuses_metadata.load(Ordering::Relaxed)
    }

    /// Makes each later call of [`Cluster::metadata`] ask the cluster, as it does by default.
    pub fn stop_reusing_metadata(&mut self) {
        self.reuses_metadata.store(false, Ordering::Relaxed);
    }

    /// Requests the brokers of the cluster and these topics; `None` means all topics.
    ///
    /// # Errors
    /// If the cluster does not answer. Errors of topics are in the topics.
    pub fn metadata(&mut self, topics: Option<&[&str]>) -> Result<Metadata, ClientError> {
        match topics {
            Some(names) if self.is_reusing_metadata() => self.recent_metadata(names),
            _ => self.fresh_metadata(topics),
        }
    }

    /// Like [`Cluster::metadata`], but always reuses an answer of the last seconds. Outside a plan or a
    /// check, it asks again for a missing topic.
    ///
    /// # Errors
    /// If the cluster does not answer.
    pub fn recent_metadata(&mut self, topics: &[&str]) -> Result<Metadata, ClientError> {
        let age_max = if self.is_reusing_metadata() { PLAN_AGE_MAX } else { AGE_MAX };
        let cached = self.known().metadata_cache.get(topics, self.clock().instant(), age_max);
        if let Some(cached) = cached
            && (self.is_reusing_metadata()
                || cached.topics.iter().all(|topic| topic.error == ErrorCode::None))
        {
            return Ok(cached);
        }
        self.fresh_metadata(Some(topics))
    }

    /// Like [`Cluster::metadata`], but asks the cluster even after [`Cluster::reuse_metadata`].
    ///
    /// # Errors
    /// If the cluster does not answer.
    pub fn fresh_metadata(&mut self, topics: Option<&[&str]>) -> Result<Metadata, ClientError> {
        let deadline = self.deadline();
        let (metadata, may_list_absent_servers) = self.with(Target::Any, deadline, |connection| {
            Ok((metadata::ask(connection, topics, deadline)?, connection.has(ApiKey::DescribeServers)))
        })?;

        let now = self.clock().instant();
        let mut known = self.known();
        known.metadata_cache.insert(&metadata, now);
        if !may_list_absent_servers {
            known.metadata_cache.insert(&metadata.without_topics(), now);
        }
        known.brokers = metadata.brokers.iter().map(|broker| broker.address.clone()).collect();
        known.controller.clone_from(&metadata.controller);
        Ok(metadata)
    }

    /// Like [`Cluster::metadata`], but waits until every partition of these topics has a leader. It does not
    /// wait for partitions whose replicas are all offline, because the others can be used.
    ///
    /// # Errors
    /// If a topic has an error, or a partition has no leader for too long.
    pub fn topics_with_leaders(&mut self, topics: &[&str]) -> Result<Metadata, ClientError> {
        let deadline = self.deadline();
        let mut backoff = Backoff::default();
        loop {
            let metadata = self.fresh_metadata(Some(topics))?;
            match check_leaders(&metadata, topics) {
                Ok(()) => return Ok(metadata),
                Err(error) if error.is_transient() => backoff.wait(deadline, &self.options, error)?,
                Err(error) => return Err(error),
            }
        }
    }

    /// Returns the connection to the selected broker, and opens it if necessary.
    ///
    /// # Errors
    /// If the broker cannot be found or reached.
    pub fn connection(
        &mut self,
        target: Target<'_>,
        deadline: Deadline,
    ) -> Result<&mut Connection, ClientError> {
        let address = match target {
            Target::Any => self.any_broker(deadline)?,
            Target::Controller => self.controller(deadline)?,
            Target::Coordinator(group) => self.coordinator(group, deadline)?,
            Target::Broker(address) => address.clone(),
        };
        self.connection_to(&address, deadline)
    }

    /// Returns the coordinator of a group, from memory or from the cluster.
    ///
    /// # Errors
    /// If the cluster knows none.
    pub fn coordinator(&mut self, group: &str, deadline: Deadline) -> Result<Address, ClientError> {
        let mut found = self.coordinators(&[group], deadline)?;
        found.remove(group).unwrap_or_else(|| Err(coordinators::missing(group)))
    }

    /// Returns the coordinators of many groups, from memory or from the cluster. Each group has its own
    /// result.
    ///
    /// # Errors
    /// If the cluster does not answer.
    pub fn coordinators(
        &mut self,
        groups: &[&str],
        deadline: Deadline,
    ) -> Result<BTreeMap<String, Result<Address, ClientError>>, ClientError> {
        let mut found = BTreeMap::new();
        let mut unknown = Vec::new();
        for &group in groups {
            match self.known().coordinators.get(group) {
                Some(address) => _ = found.insert(group.to_owned(), Ok(address.clone())),
                None => unknown.push(group),
            }
        }
        if unknown.is_empty() {
            return Ok(found);
        }

        let answers = self
            .with(Target::Any, deadline, |connection| coordinators::find(connection, &unknown, deadline))?;
        for (group, address) in answers {
            if let Ok(address) = &address {
                self.remember_coordinator(&group, address);
            }
            found.insert(group, address);
        }
        Ok(found)
    }

    /// Remembers the coordinator of a group that was found in another response.
    pub(crate) fn remember_coordinator(&mut self, group: &str, address: &Address) {
        let coordinators = &mut self.known().coordinators;
        if coordinators.len() >= COORDINATORS_MAX {
            coordinators.clear();
        }
        coordinators.insert(group.to_owned(), address.clone());
    }

    /// Forgets the selected broker and the metadata, so that the cluster is asked for them again.
    pub fn forget(&mut self, target: Target<'_>) {
        match target {
            Target::Controller => self.known().controller = None,
            Target::Coordinator(group) => {
                self.known().coordinators.remove(group);
            }
            Target::Any | Target::Broker(_) => {}
        }
        self.known().metadata_cache.clear();
        self.connections.retain(|_, connection| is_idle(connection));
        self.pool.close_unusable();
    }

    /// Closes the socket to a broker that has throttled it, and would delay all other requests on it.
    pub(crate) fn disconnect(&mut self, address: &Address) {
        if let Some(connection) = self.connections.remove(address) {
            connection.retire();
        }
        self.pool.close_unusable();
    }

    /// Returns an idle connection to a broker. A connection that is broken or still waits for an answer is
    /// replaced.
    fn connection_to(
        &mut self,
        address: &Address,
        deadline: Deadline,
    ) -> Result<&mut Connection, ClientError> {
        if !self.connections.get(address).is_some_and(is_idle) {
            self.connections.remove(address);
            let connection = self.pool.connect(address, &self.options, deadline)?;
            self.connections.insert(address.clone(), connection);
        }
        Ok(self.connections.get_mut(address).expect("it is there or was put there"))
    }

    /// Returns a broker with a usable socket. One that has answered this instance comes first.
    fn connected_broker(&self) -> Option<Address> {
        if let Some((address, _)) = self.connections.iter().find(|(_, connection)| is_idle(connection)) {
            return Some(address.clone());
        }
        // The other connections of this instance have failed, or wait for an answer.
        self.pool.open_brokers(|_| true).into_iter().find(|address| !self.connections.contains_key(address))
    }

    /// Returns a connected broker, or the first one that can be connected.
    fn any_broker(&mut self, deadline: Deadline) -> Result<Address, ClientError> {
        if let Some(address) = self.connected_broker() {
            return Ok(address);
        }
        let brokers = self.known().brokers.clone();
        let others = brokers.iter().filter(|address| !self.bootstrap.contains(address));
        let addresses: Vec<Address> = self.bootstrap.iter().chain(others).cloned().collect();
        let mut last_error = None;
        for (index, address) in addresses.iter().enumerate() {
            // A broker that accepts the connection and does not answer must leave time for the following
            // ones.
            let addresses_left = u32::try_from(addresses.len() - index).unwrap_or(u32::MAX);
            let share = deadline.left(self.clock()).unwrap_or_default() / addresses_left;
            match self.connection_to(address, deadline.or_after(self.clock(), share)) {
                Ok(_) => return Ok(address.clone()),
                Err(ClientError::Stopped) => return Err(ClientError::Stopped),
                // A server that explains an outage says more than the dead owner's address.
                Err(_) if matches!(last_error, Some(ClientError::NoOwner { .. })) => {}
                Err(error) => last_error = Some(error),
            }
        }
        Err(last_error
            .unwrap_or_else(|| ClientError::refused("the cluster", ErrorCode::BrokerNotAvailable, None)))
    }

    fn controller(&mut self, deadline: Deadline) -> Result<Address, ClientError> {
        let mut controller = self.known().controller.clone();
        if controller.is_none() {
            controller =
                metadata::ask(self.connection(Target::Any, deadline)?, Some(&[]), deadline)?.controller;
            self.known().controller.clone_from(&controller);
        }
        // A cluster without a controller in its metadata forwards such requests itself.
        match controller {
            Some(address) => Ok(address),
            None => self.any_broker(deadline),
        }
    }
}

/// Whether a connection has no unanswered request. After a timeout the late answer could be mistaken for that
/// of the next request.
pub(crate) fn is_idle(connection: &Connection) -> bool {
    connection.is_usable() && connection.unanswered() == 0
}

/// Checks that these topics exist, and that each of their partitions has a leader or is offline.
fn check_leaders(metadata: &Metadata, topics: &[&str]) -> Result<(), ClientError> {
    for name in topics {
        for partition in &metadata.existing_topic(name)?.partitions {
            if let Err(error) = metadata.leader(name, partition.index)
                && !error.is_offline()
            {
                return Err(error);
            }
        }
    }
    Ok(())
}
