//! Sends heartbeats in a thread with its own connections, so that a busy member stays in the group.

use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use milepost_model::Generation;
use milepost_wire::messages::heartbeat::{HeartbeatRequest, HeartbeatResponse};
use milepost_wire::{ApiKey, ErrorCode};

use super::GroupOptions;
use crate::cluster::{Cluster, Target};
use crate::connection::Connection;
use crate::deadline::Deadline;
use crate::error::ClientError;
use crate::stop::Stop;

/// The coordinator's last answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum GroupStatus {
    /// The generation is current, as far as known.
    Stable,
    /// The group is rebalancing.
    Rebalancing,
    /// The group has rebalanced without this member.
    Lost(ErrorCode),
}

#[derive(Debug)]
struct State {
    /// The membership for which heartbeats are sent, if there is one.
    member: Option<(Generation, String)>,
    status: GroupStatus,
}

#[derive(Debug)]
struct Shared {
    state: Mutex<State>,
    changed: Condvar,
    stop: Stop,
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        // No code that holds the lock can panic. Even after a panic the state would be consistent.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The handle of the thread. Dropping it ends the thread soon after.
#[derive(Debug)]
pub(super) struct Heartbeats {
    shared: Arc<Shared>,
}

impl Heartbeats {
    /// Starts the thread. It sends nothing until there is a membership.
    ///
    /// # Errors
    /// If no second connection to the cluster can be opened.
    pub(super) fn start(cluster: &Cluster, options: &GroupOptions) -> Result<Self, ClientError> {
        let stop = Stop::default();
        let cluster = cluster.another(stop.clone())?;
        let state = Mutex::new(State { member: None, status: GroupStatus::Stable });
        let shared = Arc::new(Shared { state, changed: Condvar::new(), stop });
        let thread_shared = Arc::clone(&shared);
        let group = options.group.clone();
        let interval = options.heartbeat_interval;
        std::thread::spawn(move || send_heartbeats(&thread_shared, cluster, &group, interval));
        Ok(Self { shared })
    }

    /// Sets the membership for which heartbeats are sent from now on.
    pub(super) fn set_member(&self, member: Option<(Generation, String)>) {
        let mut state = self.shared.lock();
        state.member = member;
        state.status = GroupStatus::Stable;
        self.shared.changed.notify_all();
    }

    /// The coordinator's last answer for this membership.
    pub(super) fn status(&self) -> GroupStatus {
        self.shared.lock().status
    }
}

impl Drop for Heartbeats {
    fn drop(&mut self) {
        // The thread checks the stop and begins to wait while it holds this lock. Without the lock, a stop in
        // between would not wake it.
        let _state = self.shared.lock();
        self.shared.stop.set();
        self.shared.changed.notify_all();
    }
}

/// The body of the thread. It sends a heartbeat after each interval and after each change of the membership,
/// until the stop is set.
fn send_heartbeats(shared: &Shared, mut cluster: Cluster, group: &str, interval: Duration) {
    let mut state = shared.lock();
    while !shared.stop.is_set() {
        let Some(member) = state.member.clone() else {
            state = shared.changed.wait(state).unwrap_or_else(PoisonError::into_inner);
            continue;
        };

        // The lock is not held during the request, so the membership may change meanwhile.
        drop(state);
        let deadline = Deadline::after(cluster.clock(), cluster.options().timeout);
        let outcome = cluster.with(Target::Coordinator(group), deadline, |connection| {
            heartbeat(connection, group, &member, deadline)
        });
        state = shared.lock();
        // An error has no information about the membership. The next heartbeat or commit will have it.
        if let Ok(status) = outcome
            && state.member.as_ref() == Some(&member)
        {
            state.status = status;
        }

        let waited = shared.changed.wait_timeout_while(state, interval, |state| {
            !shared.stop.is_set() && state.member.as_ref() == Some(&member)
        });
        state = waited.unwrap_or_else(PoisonError::into_inner).0;
    }
}

fn heartbeat(
    connection: &mut Connection,
    group: &str,
    (generation, member_id): &(Generation, String),
    deadline: Deadline,
) -> Result<GroupStatus, ClientError> {
    let version = connection.version(ApiKey::Heartbeat)?;
    let request = HeartbeatRequest {
        group_id: group,
        generation_id: generation.0,
        member_id,
        ..HeartbeatRequest::default()
    };
    let answer: HeartbeatResponse = connection.call(&request, version, deadline)?.decode()?;
    match answer.error_code {
        ErrorCode::None => Ok(GroupStatus::Stable),
        ErrorCode::RebalanceInProgress => Ok(GroupStatus::Rebalancing),
        code if ClientError::refused("", code, None).is_transient() => {
            Err(ClientError::refused(format!("group {group}"), code, None))
        }
        code => Ok(GroupStatus::Lost(code)),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::channel;

    use super::*;

    #[test]
    fn a_thread_that_is_about_to_wait_notices_the_stop() {
        let state = Mutex::new(State { member: None, status: GroupStatus::Stable });
        let shared = Arc::new(Shared { state, changed: Condvar::new(), stop: Stop::default() });
        let heartbeats = Heartbeats { shared: Arc::clone(&shared) };
        // The thread has not seen a stop, and does not wait yet.
        let state = shared.lock();
        let (dropped, is_dropped) = channel();
        let dropping = std::thread::spawn(move || {
            drop(heartbeats);
            let _ = dropped.send(());
        });
        // A drop that ignores the lock ends long before this, and its notification is lost.
        let _ = is_dropped.recv_timeout(Duration::from_millis(200));
        let waited = shared.changed.wait_timeout(state, Duration::from_secs(30)).unwrap();
        assert!(!waited.1.timed_out() && shared.stop.is_set());
        drop(waited);
        dropping.join().unwrap();
    }
}
