//! Gives the journal to another server: on request, at a stop, and if only this server cannot write to the
//! store or has a full disk.
//!
//! The successor first shows that it can write to the store. Then the node admits nothing, answers the
//! requests that it has begun, and ends its ownership. The successor takes over as after a failure, so safety
//! does not depend on this file.

use std::rc::Rc;
use std::time::Duration;

use milepost_cluster::{Member, Standby};
use milepost_node::{ClusterEvent, Event};
use tokio::time::{Instant, timeout};

use super::Shared;
use super::cluster::Clustered;

/// How often an idle node takes a step, which checks its ownership.
const TICK: Duration = Duration::from_millis(250);
/// Each stage of a hand-over may take this many failover times.
const STAGE_FAILOVERS: u32 = 3;
/// After this many failover times without the store, the owner looks for a server that can write to it.
const STORE_FAILOVERS: u32 = 2;
/// After this many failover times with a full disk, the owner looks for a server with space. A running
/// checkpoint may free some before.
const DISK_FAILOVERS: u32 = 2;

/// Runs until the server stops.
pub(super) async fn run(shared: Rc<Shared>, clustered: Rc<Clustered>) {
    let owner = Owner { shared: &shared, clustered: &clustered };
    let mut last_linked = None;
    let mut full_since = None;
    while !clustered.must_leave.get() {
        if owner.has_standbys() {
            last_linked = Some(Instant::now());
        }
        full_since = owner.is_disk_full().then(|| full_since.unwrap_or_else(Instant::now));
        let wanted = || shared.node.borrow().cluster_status(shared.clock.monotonic()).wanted_successor;
        if let Some(id) = wanted() {
            let result = owner.hand_over(|standby| standby.member.id == id).await;
            shared.notify(ClusterEvent::HandOverEnded(result.inspect_err(|why| warn(why))));
        } else if last_linked.is_some_and(|at| owner.is_isolated(at)) {
            tracing::warn!(
                "this server reaches neither the store nor another server; it gives the journal up"
            );
            shared.notify(Event::Resign { successor: None });
        } else if owner.waits_for_store() && owner.has_standbys() {
            owner.escape().await;
        } else if full_since
            .take_if(|at| at.elapsed() > clustered.cluster.failover_time() * DISK_FAILOVERS)
            .is_some()
        {
            owner.escape_full_disk().await;
        }
        if !owner.within(TICK, || clustered.must_leave.get() || wanted().is_some()).await {
            shared.work.notify_one();
        }
    }
    owner.leave().await;
}

fn warn(why: &str) {
    tracing::warn!("cannot hand the journal over: {why}");
}

struct Owner<'a> {
    shared: &'a Shared,
    clustered: &'a Clustered,
}

impl Owner<'_> {
    /// Whether a condition holds after some step within this time.
    async fn within(&self, time: Duration, holds: impl Fn() -> bool) -> bool {
        let waiting = async {
            while !holds() {
                self.clustered.stepped.notified().await;
            }
        };
        timeout(time, waiting).await.is_ok()
    }

    fn stage_time(&self) -> Duration {
        self.clustered.cluster.failover_time() * STAGE_FAILOVERS
    }

    fn is_owner(&self) -> bool {
        self.shared.node.borrow().is_owner()
    }

    fn has_standbys(&self) -> bool {
        !self.clustered.view.borrow().standbys.is_empty()
    }

    fn store_silence(&self) -> Duration {
        Duration::from_millis(
            self.shared.node.borrow().cluster_status(self.shared.clock.monotonic()).store_silence_ms,
        )
    }

    fn is_disk_full(&self) -> bool {
        self.shared.node.borrow().cluster_status(self.shared.clock.monotonic()).is_disk_full
    }

    fn store_time(&self) -> Duration {
        self.clustered.cluster.failover_time() * STORE_FAILOVERS
    }

    fn waits_for_store(&self) -> bool {
        self.store_silence() > self.clustered.cluster.failover_time()
    }

    /// Whether this server has lost its last link about when it lost the store, or later. Then the others
    /// have probably replaced it, and it must not keep their clients.
    fn is_isolated(&self, last_linked: Instant) -> bool {
        let alone = self.stage_time()..self.store_silence() + self.stage_time();
        // A store that only refuses writes would still show the owner that it was replaced.
        let lacks_store = self.store_silence() > self.store_time()
            && !self.clustered.cluster.has_reached_store_within(self.store_time());
        lacks_store && !self.has_standbys() && alone.contains(&last_linked.elapsed())
    }

    /// The first standby in line that fits and can write an object of this size.
    async fn find_successor(&self, probe_bytes: usize, fits: impl Fn(&Standby) -> bool) -> Option<Member> {
        let cluster = &self.clustered.cluster;
        cluster.begin_probe(probe_bytes);
        let candidates = || cluster.view().standbys.into_iter().filter(&fits);
        self.within(self.stage_time(), || candidates().next().is_none_or(|first| first.reaches_store)).await;
        let found = candidates().find(|standby| standby.reaches_store);
        cluster.end_probe();
        found.map(|standby| standby.member)
    }

    /// After an error, this server goes on as before.
    async fn hand_over(&self, fits: impl Fn(&Standby) -> bool) -> Result<(), &'static str> {
        let probe_bytes = self.clustered.cluster.probe_bytes();
        let successor =
            self.find_successor(probe_bytes, fits).await.ok_or("no successor could write to the store")?;
        tracing::info!("new requests wait for a hand-over");
        // Requests that wait for space would never settle. They were not acknowledged, so their clients try
        // again.
        if !self.settle().await && !self.is_disk_full() {
            self.shared.notify(Event::Resume);
            return Err("the store did not confirm the last writes of the owner");
        }
        self.give_to(&successor);
        Ok(())
    }

    /// Admits nothing more. Returns whether all begun requests became durable in time.
    async fn settle(&self) -> bool {
        self.shared.notify(Event::Pause);
        self.within(self.stage_time(), || self.shared.node.borrow().is_settled()).await
    }

    fn give_to(&self, successor: &Member) {
        if self.is_owner() {
            tracing::info!("handing the journal over to the server {}", successor.name);
            self.clustered.cluster.hand_over(successor);
            self.shared.notify(Event::Resign { successor: Some(successor.name.clone()) });
        }
    }

    /// Hands over if another server can write what this one cannot. Otherwise this one still serves reads and
    /// heartbeats, and after a hand-over no server might get its takeover into the store.
    async fn escape(&self) {
        let cluster = &self.clustered.cluster;
        let probe_bytes = cluster.probe_bytes();
        let own_probe = match cluster.begin_own_probe(probe_bytes) {
            Ok(own_probe) => own_probe,
            Err(error) => return tracing::warn!("cannot test the store: {error}"),
        };
        // A full database may have room for a test and none for a round. If this server passes the test too,
        // a standby that passes it is no better.
        let is_as_good = || own_probe.has_passed() || !self.waits_for_store();

        // This server tests first, because a standby's test may take the last free space.
        self.within(cluster.failover_time(), || !self.waits_for_store()).await;
        if is_as_good() {
            return;
        }
        let Some(successor) = self.find_successor(probe_bytes, |_| true).await else { return };

        // The store may have just come back for all.
        self.within(self.store_time(), is_as_good).await;
        if is_as_good() {
            return;
        }
        // The standby's test may have used up a little space that a full database had just freed.
        let passes_again = self.find_successor(probe_bytes, |standby| standby.member == successor).await;
        if passes_again.is_some() && !is_as_good() {
            tracing::warn!("this server cannot write to the store, but the server {} can", successor.name);
            self.give_to(&successor);
        }
    }

    /// Hands over if another server has space. If none has, this one still serves reads and heartbeats.
    async fn escape_full_disk(&self) {
        let probe_bytes = self.clustered.cluster.probe_bytes();
        let Some(successor) = self.find_successor(probe_bytes, |standby| !standby.lacks_space).await else {
            return;
        };
        if self.is_disk_full() {
            tracing::warn!(
                "the disk of this server is full, but that of the server {} is not",
                successor.name
            );
            self.give_to(&successor);
        }
    }

    /// Hands over if possible, lets the forwarded connections end, and stops the node.
    async fn leave(&self) {
        let Self { shared, clustered } = self;
        clustered.cluster.leave();
        shared.notify(ClusterEvent::Leaving);
        let has_owner = || clustered.view.borrow().owner.is_some();
        if self.is_owner() && self.has_standbys() {
            match self.hand_over(|_| true).await {
                Ok(()) => _ = self.within(self.stage_time(), has_owner).await,
                Err(why) => warn(why),
            }
        }
        clustered.is_closing.set(true);
        clustered.changed.notify_waiters();
        if has_owner() {
            self.within(self.stage_time(), || clustered.clients.get() == 0).await;
        }
        if !self.settle().await {
            tracing::warn!("the store does not answer; stopping without it");
            shared.notify(Event::Resign { successor: None });
        }
        shared.notify(Event::Stop);
    }
}
