//! A guest: a member that keeps every partition from the others, so that a running group stands still (ADR
//! 64).
//!
//! It removes all members and joins before they are back. A thread then keeps its place, until the [`Guest`]
//! leaves or is dropped. If the process dies, the session timeout frees the group.

mod checks;
mod classic;
mod commit;
mod consumer;

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

use milepost_records::consumer_protocol::{GUEST_PREFIX, PAUSING_GUEST_PREFIX, is_guest};

use crate::clock::Clock;
use crate::cluster::{Cluster, Target};
use crate::error::ClientError;
use crate::groups::remove::Removal;
use crate::groups::{describe_one, remove_members};
use crate::options::Options;
use crate::stop::Stop;

pub use checks::{check_rights, common_assignor};
pub use commit::Committer;

/// The longest stay of a guest.
pub const STAY_MAX: Duration = Duration::from_secs(24 * 3_600);
/// The most attempts to remove the members. An attempt fails if a consumer is back before the guest has
/// joined or committed.
const ATTEMPTS: usize = 5;
/// Kafka computes at most one assignment a second.
const RETRY_PAUSE: Duration = Duration::from_millis(1_100);
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(200);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How long the guest tries to leave. After this time the session of a classic guest has ended anyway.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(10);

/// How a guest joins.
#[derive(Clone, Debug)]
pub enum Protocol {
    /// As the leader of a classic group with this assignor.
    Classic(String),
    /// As the owner of all partitions (KIP-848).
    Consumer,
}

/// Why a guest comes. The history reads this from its id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// The guest moves offsets.
    Move,
    /// The guest only keeps the partitions from the consumers.
    Pause,
}

/// What a commit of the guest needs.
#[derive(Clone, Debug, Default)]
struct Membership {
    member_id: String,
    /// The generation in a classic group, and the member epoch in a consumer group.
    generation: i32,
}

/// The side of a guest that depends on the protocol. Each call returns `None` if other members may have
/// partitions.
trait Member {
    /// Removes the members, and joins.
    fn join(
        &mut self,
        cluster: &mut Cluster,
        removal: &Removal<'_>,
    ) -> Result<Option<Membership>, ClientError>;
    fn heartbeat(&mut self, cluster: &mut Cluster) -> Result<Option<Membership>, ClientError>;
}

/// What the thread shares with the handle: `None` until the guest has joined or failed, and then its
/// membership or its error.
type State = Mutex<Option<Result<Membership, ClientError>>>;

/// The handle of a guest.
#[derive(Debug)]
pub struct Guest {
    state: Arc<State>,
    stop: Stop,
    clock: Clock,
    thread: Option<JoinHandle<()>>,
    /// Whether the thread could leave the group. It sets this last.
    departure: Arc<OnceLock<Result<(), ClientError>>>,
}

impl Guest {
    /// Begins to remove the members of a group and to join it. It subscribes to these topics, so that their
    /// offsets do not expire.
    ///
    /// # Errors
    /// If no second connection to the cluster can be opened. Nobody was removed then.
    pub fn start(
        cluster: &Cluster,
        group: &str,
        protocol: Protocol,
        purpose: Purpose,
        topics: BTreeSet<String>,
    ) -> Result<Self, ClientError> {
        let random =
            getrandom::u32().map_err(|error| ClientError::Guest(format!("no random number: {error}")))?;
        let stop = Stop::default();
        let state = Arc::new(State::default());
        let prefix = match purpose {
            Purpose::Move => GUEST_PREFIX,
            Purpose::Pause => PAUSING_GUEST_PREFIX,
        };
        let options = Options {
            client_id: format!("{prefix}{random:08x}"),
            stop: stop.clone(),
            ..cluster.options().clone()
        };
        let mut cluster = Cluster::connect(cluster.bootstrap().to_vec(), options)?;

        let group = group.to_owned();
        let shared = Arc::clone(&state);
        let departure = Arc::new(OnceLock::new());
        let shared_departure = Arc::clone(&departure);
        let clock = cluster.clock().clone();
        let thread = clock.spawn(move || {
            let Err(error) = match &protocol {
                Protocol::Classic(assignor) => {
                    stay(&mut cluster, &group, &mut classic::Leader::new(&group, assignor, &topics), &shared)
                }
                Protocol::Consumer => {
                    stay(&mut cluster, &group, &mut consumer::Owner::new(&group, &topics), &shared)
                }
            };
            *lock(&shared) = Some(Err(error));
            shared_departure.get_or_init(|| leave(&mut cluster, &group));
        });
        Ok(Self { state, stop, clock, thread: Some(thread), departure })
    }

    /// Waits until it has joined. The stop of `cluster` ends the wait.
    ///
    /// # Errors
    /// If it did not get the partitions, or has lost them since.
    pub fn check(&self, cluster: &Cluster) -> Result<(), ClientError> {
        self.membership(cluster).map(drop)
    }

    fn membership(&self, cluster: &Cluster) -> Result<Membership, ClientError> {
        loop {
            if let Some(state) = lock(&self.state).clone() {
                return state;
            }
            cluster.pause(POLL_INTERVAL)?;
        }
    }

    /// Frees the group.
    ///
    /// # Errors
    /// If the guest may stay until its session ends.
    pub fn leave(&mut self) -> Result<(), ClientError> {
        self.stop.set();
        let Some(thread) = self.thread.take() else { return Ok(()) };
        // On a simulated clock, the thread wakes only while this one sleeps.
        while self.departure.get().is_none() && !thread.is_finished() {
            self.clock.pause(POLL_INTERVAL, &Stop::default());
        }
        thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        self.departure.wait().clone()
    }
}

impl Drop for Guest {
    fn drop(&mut self) {
        // The thread leaves by itself.
        self.stop.set();
    }
}

fn lock<T>(state: &Mutex<T>) -> MutexGuard<'_, T> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Joins the group, and then sends heartbeats and publishes the membership in `state`. It ends only with an
/// error, which may be the stop.
fn stay(
    cluster: &mut Cluster,
    group: &str,
    member: &mut dyn Member,
    state: &State,
) -> Result<std::convert::Infallible, ClientError> {
    let mut membership = enter(cluster, group, member)?;
    loop {
        *lock(state) = Some(Ok(membership));
        cluster.pause(HEARTBEAT_INTERVAL)?;
        membership = member
            .heartbeat(cluster)?
            .ok_or_else(|| ClientError::Guest("another member has become the leader".to_owned()))?;
    }
}

/// Removes the members and joins, and repeats that if a consumer was back first.
fn enter(cluster: &mut Cluster, group: &str, member: &mut dyn Member) -> Result<Membership, ClientError> {
    let mut last_error =
        ClientError::Guest(format!("a consumer joined before milepost, {ATTEMPTS} times in a row"));
    for _ in 0..ATTEMPTS {
        let members = describe_one(cluster, group)?.members;
        let own_client_id = &cluster.options().client_id;
        let has_other_guest =
            members.iter().any(|other| is_guest(&other.member_id) && other.client_id != *own_client_id);
        if has_other_guest {
            return Err(ClientError::Guest("another command pauses the group".to_owned()));
        }

        let removal = Removal::new(&members);
        match member.join(cluster, &removal) {
            Ok(Some(membership)) => return Ok(membership),
            // Another member may have partitions. Another attempt helps only if that member can be removed.
            Ok(None) => {
                if let Some(error) = removal.lasting_error(cluster, group)? {
                    return Err(error);
                }
            }
            // The consumers may have stood still for the whole timeout, and a retry would repeat that.
            Err(error @ ClientError::TimedOut { .. }) => {
                cluster.forget(Target::Coordinator(group));
                return Err(error);
            }
            Err(error) if error.is_transient() || commit::is_fenced(&error) => {
                cluster.forget(Target::Coordinator(group));
                last_error = error;
            }
            Err(error) => return Err(error),
        }

        remove_self(cluster, group)?;
        cluster.pause(RETRY_PAUSE.min(cluster.options().timeout))?;
    }
    Err(last_error)
}

fn leave(cluster: &mut Cluster, group: &str) -> Result<(), ClientError> {
    cluster.finish_within(LEAVE_TIMEOUT.min(cluster.options().timeout));
    remove_self(cluster, group)
}

/// Removes the guest from the group. The guest is found by its client id, because it has no member id if its
/// join had no answer.
fn remove_self(cluster: &mut Cluster, group: &str) -> Result<(), ClientError> {
    let mut members = describe_one(cluster, group)?.members;
    members.retain(|member| member.client_id == cluster.options().client_id);
    let errors = remove_members(cluster, group, &members)?;
    match errors.into_values().next() {
        Some(error) => Err(error),
        None => Ok(()),
    }
}
