//! Runs the long checks of batches on other threads, and gives the results to the node.
//!
//! Each connection has at most one request in here, and each run is short, so requests take turns. A batch that takes longer waits in
//! a lane of its own, and so do the requests of clients that have disconnected: neither delays other producers for longer than a
//! short run.

use std::collections::VecDeque;
use std::rc::Rc;

use super::{PanicGuard, Shared, tokens};
use milepost_node::{BatchChecks, ConnectionId};

/// Which checks share threads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LaneKind {
    /// The next run is short.
    Short,
    /// The next run opens a single large batch.
    Large,
    /// The client has disconnected. Its records are written all the same, because it sent them with `acks=0`.
    Abandoned,
}

impl LaneKind {
    const ALL: [Self; 3] = [Self::Short, Self::Large, Self::Abandoned];

    /// How many runs there are at the same time.
    const fn threads_max(self) -> usize {
        match self {
            Self::Short => 4,
            Self::Large => 2,
            Self::Abandoned => 1,
        }
    }
}

/// The threads that all this takes. Each ends when it has been idle for ten seconds.
pub(super) const THREADS_MAX: usize =
    LaneKind::Short.threads_max() + LaneKind::Large.threads_max() + LaneKind::Abandoned.threads_max();

/// Checks that wait for a thread, the one that has waited longest first.
#[derive(Debug)]
struct Lane<T> {
    waiting: VecDeque<T>,
    running: usize,
}

/// All checks that are not finished.
#[derive(Debug)]
pub(super) struct CheckLanes<T = BatchChecks> {
    lanes: [Lane<T>; LaneKind::ALL.len()],
}

impl<T> Default for CheckLanes<T> {
    fn default() -> Self {
        Self { lanes: LaneKind::ALL.map(|_| Lane { waiting: VecDeque::new(), running: 0 }) }
    }
}

impl<T> CheckLanes<T> {
    fn lane(&mut self, kind: LaneKind) -> &mut Lane<T> {
        &mut self.lanes[kind as usize]
    }

    fn add(&mut self, checks: T, kind: LaneKind) {
        self.lane(kind).waiting.push_back(checks);
    }

    /// The next checks that get a thread, and their lane. Call [`CheckLanes::ended`] afterwards.
    fn next(&mut self) -> Option<(T, LaneKind)> {
        LaneKind::ALL.into_iter().find_map(|kind| {
            let lane = self.lane(kind);
            let has_thread = lane.running < kind.threads_max();
            let checks = lane.waiting.pop_front_if(|_| has_thread)?;
            lane.running += 1;
            Some((checks, kind))
        })
    }

    fn ended(&mut self, kind: LaneKind) {
        self.lane(kind).running -= 1;
    }

    /// Takes the first waiting checks that match.
    fn remove(&mut self, is_wanted: impl Fn(&T) -> bool) -> Option<T> {
        self.lanes.iter_mut().find_map(|lane| {
            let index = lane.waiting.iter().position(&is_wanted)?;
            lane.waiting.remove(index)
        })
    }
}

/// Gives threads to the checks that the node asks for, as far as there are any. Those of tokens have threads of their own.
pub(super) fn start(shared: &Rc<Shared>) {
    tokens::start(shared);
    let asked = shared.node.borrow_mut().take_checks();
    for checks in asked {
        queue(shared, checks);
    }
    let mut lanes = shared.checks.borrow_mut();
    while let Some((checks, kind)) = lanes.next() {
        tokio::task::spawn_local(run(Rc::clone(shared), checks, kind));
    }
}

/// Lets checks wait for a thread, unless no request waits for them any more.
fn queue(shared: &Shared, checks: BatchChecks) {
    let connection = checks.connection();
    if !shared.node.borrow().awaits_checks(connection) {
        return;
    }
    let kind = match checks.is_large() {
        _ if !shared.senders.borrow().contains_key(&connection) => LaneKind::Abandoned,
        true => LaneKind::Large,
        false => LaneKind::Short,
    };
    shared.checks.borrow_mut().add(checks, kind);
}

/// The connection is closed, and the node knows it: its checks leave their lane.
pub(super) fn client_left(shared: &Shared, connection: ConnectionId) {
    let waiting = shared.checks.borrow_mut().remove(|checks| checks.connection() == connection);
    if let Some(checks) = waiting {
        queue(shared, checks);
    }
}

async fn run(shared: Rc<Shared>, mut checks: BatchChecks, kind: LaneKind) {
    let _guard = PanicGuard(Rc::clone(&shared));
    let connection = checks.connection();
    let work = tokio::task::spawn_blocking(move || (checks.run(), checks));
    let result = work.await;
    shared.checks.borrow_mut().ended(kind);
    match result {
        Ok((true, checks)) => {
            let now = shared.clock.now();
            shared.node.borrow_mut().finish_checks(now, checks);
            let work = || "requests with large batches".to_owned();
            shared.long_steps.note(now.monotonic, shared.clock.monotonic(), work);
            // The requests behind it on its connection need not wait for the next step.
            if let Some(sender) = shared.senders.borrow().get(&connection) {
                sender.wake_reader();
            }
            shared.work.notify_one();
        }
        Ok((false, checks)) => queue(&shared, checks),
        Err(error) => {
            tracing::error!("closing a connection: its batches could not be checked: {error}");
            shared.node.borrow_mut().fail_checks(connection);
            shared.work.notify_one();
        }
    }
    start(&shared);
}

#[cfg(test)]
mod tests {
    use super::LaneKind::{Abandoned, Large, Short};
    use super::*;

    fn started(lanes: &mut CheckLanes<u32>) -> Vec<(u32, LaneKind)> {
        std::iter::from_fn(|| lanes.next()).collect()
    }

    #[test]
    fn large_batches_leave_threads_to_the_others_and_all_take_turns() {
        let mut lanes = CheckLanes::default();
        (0..9).for_each(|number| lanes.add(number, Large));
        assert_eq!(started(&mut lanes), [(0, Large), (1, Large)]);
        (10..19).for_each(|number| lanes.add(number, Short));
        assert_eq!(started(&mut lanes), [(10, Short), (11, Short), (12, Short), (13, Short)]);

        // The first ones are not finished: they wait behind those that have not begun.
        lanes.ended(Large);
        lanes.add(0, Large);
        lanes.ended(Short);
        lanes.add(10, Short);
        assert_eq!(started(&mut lanes), [(14, Short), (2, Large)]);
    }

    #[test]
    fn checks_of_clients_that_left_do_not_delay_the_others() {
        let mut lanes = CheckLanes::default();
        (0..60).for_each(|number| lanes.add(number, Large));
        for number in 0..60 {
            assert_eq!(lanes.remove(|checks| *checks == number), Some(number));
            lanes.add(number, Abandoned);
        }
        assert_eq!(lanes.remove(|checks| *checks == 60), None);
        lanes.add(60, Large);
        assert_eq!(started(&mut lanes), [(60, Large), (0, Abandoned)]);
    }
}
