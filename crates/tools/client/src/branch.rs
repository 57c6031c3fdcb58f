//! Lets operations that do not depend on each other share their round trips.
//!
//! A *branch* is a thread with a [`Cluster`] of its own, which uses the same sockets and knows the same
//! brokers. So the requests of all branches are in flight together, and each keeps its own retries.
//!
//! ```text
//! thread::scope(|scope| {
//!     let settings = cluster.spawn(scope, |cluster| topics::settings_of_topics(cluster, &names));
//!     let bounds = offsets::bounds(cluster, partitions)?;
//!     Ok((bounds, settings.join()?))
//! })
//! ```

use std::collections::VecDeque;
use std::convert::Infallible;
use std::panic;
use std::sync::atomic::Ordering;
use std::thread::{self, Scope, ScopedJoinHandle};

use crate::cluster::Cluster;
use crate::error::ClientError;
use crate::stop::Stop;

/// A larger cluster is connected broker by broker, as the work needs it.
const BROKERS_CONNECTED_AHEAD_MAX: usize = 8;
/// The most branches of [`Cluster::map_at_once`]. Each needs a thread, which mostly waits.
const MAPPED_AT_ONCE_MAX: usize = 128;

/// Work that goes on beside its caller. Dropping it stops the work.
#[must_use = "dropping a branch stops its work"]
#[derive(Debug)]
pub struct Branch<'scope, T> {
    /// `None` after the join.
    work: Option<Work<'scope, T>>,
    stop: Stop,
}

#[derive(Debug)]
enum Work<'scope, T> {
    Running(ScopedJoinHandle<'scope, T>),
    Done(T),
}

impl<T> Branch<'_, T> {
    /// Waits for the result.
    pub fn join(mut self) -> T {
        match self.work.take().expect("only the join takes the work") {
            Work::Running(thread) => thread.join().unwrap_or_else(|panic| panic::resume_unwind(panic)),
            Work::Done(result) => result,
        }
    }
}

impl<T> Drop for Branch<'_, T> {
    fn drop(&mut self) {
        // The scope waits for the thread, which must not delay the error that has ended the caller.
        if self.work.is_some() {
            self.stop.set();
        }
    }
}

impl Cluster {
    /// Begins some work in a branch.
    pub fn spawn<'scope, T: Send + 'scope>(
        &self,
        scope: &'scope Scope<'scope, '_>,
        work: impl FnOnce(&mut Self) -> T + Send + 'scope,
    ) -> Branch<'scope, T> {
        let stop = self.options.stop.child();
        let mut cluster = self.share(stop.clone());
        let work = if self.is_simulated() {
            Work::Done(work(&mut cluster))
        } else {
            Work::Running(scope.spawn(move || work(&mut cluster)))
        };
        Branch { work: Some(work), stop }
    }

    /// Does the same work for each item, in at most `at_once` branches at a time, and passes the results to
    /// `take` in the order of the items.
    ///
    /// # Errors
    /// The first error of `take`, which stops the remaining work.
    pub fn spawn_each<Item: Send, T: Send, E>(
        &mut self,
        items: impl IntoIterator<Item = Item>,
        at_once: usize,
        work: impl Fn(&mut Self, Item) -> T + Sync,
        mut take: impl FnMut(&mut Self, T) -> Result<(), E>,
    ) -> Result<(), E> {
        let work = &work;
        let mut items = items.into_iter();
        thread::scope(|scope| {
            let mut branches = VecDeque::new();
            loop {
                for item in items.by_ref().take(at_once - branches.len()) {
                    branches.push_back(self.spawn(scope, move |cluster| work(cluster, item)));
                }
                let Some(branch) = branches.pop_front() else { return Ok(()) };
                take(self, branch.join())?;
            }
        })
    }

    /// Does the same work for many items at the same time, and returns the results in their order. This is
    /// for work whose requests cannot name several items.
    pub fn map_at_once<Item: Send, T: Send>(
        &mut self,
        items: impl IntoIterator<Item = Item>,
        work: impl Fn(&mut Self, Item) -> T + Sync,
    ) -> Vec<T> {
        let mut results = Vec::new();
        let Ok(()) = self.spawn_each(items, MAPPED_AT_ONCE_MAX, work, |_, result| {
            results.push(result);
            Ok::<(), Infallible>(())
        });
        results
    }

    /// The first round trip of a plan or a check. Finds the brokers, the coordinators of these groups and the
    /// leaders of these topics together, and keeps them as [`Cluster::reuse_metadata`] does.
    ///
    /// # Errors
    /// If the cluster does not answer. The operation that needs a group or a topic reports its error.
    pub fn locate(&mut self, groups: &[&str], topics: &[&str]) -> Result<(), ClientError> {
        self.reuses_metadata.store(true, Ordering::Relaxed);
        thread::scope(|scope| {
            let coordinators = self.spawn(scope, |cluster| cluster.coordinators(groups, cluster.deadline()));
            // Only a cluster of milepost names other brokers in an answer about topics.
            let brokers = self.has_store().then(|| self.spawn(scope, |cluster| cluster.metadata(Some(&[]))));
            self.metadata(Some(topics))?;
            self.connect_ahead();
            brokers.map(Branch::join).transpose()?;
            coordinators.join().map(drop)
        })
    }

    /// Begins to connect to the brokers in the last metadata, so that the handshakes with leaders do not
    /// follow those with coordinators. Nobody waits for a broker that is not needed.
    pub(crate) fn connect_ahead(&self) {
        let brokers = self.known().brokers.clone();
        // In a cluster of milepost, one server is the leader and the coordinator of everything.
        if self.is_simulated() || self.has_store() || brokers.len() > BROKERS_CONNECTED_AHEAD_MAX {
            return;
        }
        for address in brokers {
            if self.pool.existing(&address, &self.options).is_some() {
                continue;
            }
            let cluster = self.share(self.options.stop.clone());
            // An operation that needs the broker gets this error too, or tries again.
            thread::spawn(move || drop(cluster.pool.connect(&address, &cluster.options, cluster.deadline())));
        }
    }

    /// A simulation replays a seed, so the order of its requests must not depend on the system's scheduler.
    fn is_simulated(&self) -> bool {
        self.options.network.is_some() || self.clock().is_simulated()
    }
}
