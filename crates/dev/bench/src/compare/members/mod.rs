//! Members of groups as traffic: they join and leave. A connection can have many members.
//!
//! [`classic`] and [`consumer`] know the two protocols; this file knows when a member sends what.

pub(crate) mod classic;
pub(crate) mod consumer;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap, VecDeque};
use std::time::{Duration, Instant};

use milepost_wire::{DecodeError, EncodeError, ErrorCode};

use crate::load::{Arrived, Next, Traffic};
use crate::tally::{Outcome, Tally};

/// The beginning of the ids of groups whose rebalance is measured.
pub(crate) const REBALANCING_GROUP: &str = "bench-rebalance";
/// The pause between two heartbeats of a member that waits for the others to join. One heartbeat of 1,000
/// members takes longer, so no server waits for this pause.
const JOINING_PAUSE: Duration = Duration::from_millis(10);
/// The session timeout of members that stay in their groups while another server is measured.
pub(crate) const SESSION_TIMEOUT_MS: i32 = 1_800_000;
/// How long a rebalance waits for a member.
const REBALANCE_TIMEOUT_MS: i32 = 300_000;

/// What a member does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Action {
    /// Joins its group, or joins again.
    Join,
    /// Asks for its assignment.
    Sync,
    /// Reports that it is alive.
    Heartbeat,
    /// Commits an offset.
    Commit,
    /// Leaves its group.
    Leave,
}

/// What follows from a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reply {
    /// The member has nothing to do until its next heartbeat.
    Rest,
    /// The member does this at once.
    Then(Action),
    /// An error that should not happen.
    Error(ErrorCode),
}

/// A member in one of the protocols.
pub(crate) trait Member {
    /// Appends the request for an action, as a whole frame.
    fn request(&self, action: Action, correlation_id: i32, out: &mut Vec<u8>) -> Result<(), EncodeError>;

    /// Evaluates the response to an action.
    fn response(&mut self, action: Action, frame: &[u8]) -> Result<Reply, DecodeError>;

    /// The generation or epoch in which the member has its whole assignment, unless it waits for one.
    fn settled_in(&self) -> Option<i32>;
}

/// What all members are doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    /// They join. Done when all are settled in the same generation.
    Joining,
    /// They leave. Done when all have left.
    Leaving,
}

/// Members, distributed over connections.
pub(crate) struct Members<M> {
    members: Vec<M>,
    lanes: Vec<Lane>,
    phase: Phase,
    /// How many members are settled in each generation.
    settled: BTreeMap<i32, usize>,
    left: usize,
}

/// The members of one connection.
#[derive(Default)]
struct Lane {
    /// What they do next, and when.
    due: BinaryHeap<Reverse<(Instant, usize, Action)>>,
    /// The requests in flight, the oldest first.
    in_flight: VecDeque<(usize, Action)>,
}

impl<M: Member> Members<M> {
    /// Members that will join.
    pub(crate) fn new(members: Vec<M>, connections: usize) -> Self {
        let lanes = std::iter::repeat_with(Lane::default).take(connections).collect();
        Self { members, lanes, phase: Phase::Joining, settled: BTreeMap::new(), left: 0 }
    }

    /// What the members do from the next run on.
    pub(crate) fn enter(&mut self, phase: Phase) {
        self.phase = phase;
    }

    pub(crate) fn into_members(self) -> Vec<M> {
        self.members
    }

    fn schedule(&mut self, time: Instant, member: usize, action: Action) {
        let lane = member % self.lanes.len();
        self.lanes[lane].due.push(Reverse((time, member, action)));
    }

    fn note_settled(&mut self, before: Option<i32>, after: Option<i32>) {
        if before == after {
            return;
        }
        if let Some(count) = before.and_then(|generation| self.settled.get_mut(&generation)) {
            *count -= 1;
        }
        if let Some(generation) = after {
            *self.settled.entry(generation).or_default() += 1;
        }
        self.settled.retain(|_, count| *count > 0);
    }

    /// Schedules what a member does after a response, and counts an error.
    fn follow(&mut self, member: usize, reply: Reply, now: Instant, tally: &mut Tally) {
        match (self.phase, reply) {
            (_, Reply::Error(code)) => tally.add(Duration::ZERO, &Outcome::from_code(code)),
            (Phase::Leaving, _) => self.left += 1,
            (Phase::Joining, Reply::Then(next)) => self.schedule(now, member, next),
            (Phase::Joining, Reply::Rest) => self.schedule(now + JOINING_PAUSE, member, Action::Heartbeat),
        }
    }
}

impl<M: Member> Traffic for Members<M> {
    fn start(&mut self, now: Instant) {
        self.lanes.iter_mut().for_each(|lane| lane.due.clear());
        for member in 0..self.members.len() {
            match self.phase {
                Phase::Joining => self.schedule(now, member, Action::Join),
                Phase::Leaving => self.schedule(now, member, Action::Leave),
            }
        }
    }

    fn request(
        &mut self,
        connection: usize,
        correlation_id: i32,
        now: Instant,
        out: &mut Vec<u8>,
    ) -> Result<Next, EncodeError> {
        let lane = &mut self.lanes[connection];
        let Some(Reverse((time, member, action))) = lane.due.peek().copied() else { return Ok(Next::Idle) };
        if time > now {
            return Ok(Next::At(time));
        }
        lane.due.pop();
        self.members[member].request(action, correlation_id, out)?;
        lane.in_flight.push_back((member, action));
        Ok(Next::Send)
    }

    fn response(&mut self, response: Arrived<'_>, tally: &mut Tally) -> Result<(), DecodeError> {
        let sent = self.lanes[response.connection].in_flight.pop_front().expect("the load checked the order");
        let (index, action) = sent;
        let member = &mut self.members[index];
        let before = member.settled_in();
        let reply = member.response(action, response.frame)?;
        let after = member.settled_in();
        self.note_settled(before, after);
        self.follow(index, reply, response.now, tally);
        Ok(())
    }

    fn is_done(&self) -> bool {
        match self.phase {
            Phase::Joining => {
                self.settled.len() == 1 && self.settled.values().sum::<usize>() == self.members.len()
            }
            Phase::Leaving => self.left == self.members.len(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Settles in the generation that a response consists of.
    struct Told(Option<i32>);

    impl Member for Told {
        fn request(&self, _: Action, _: i32, out: &mut Vec<u8>) -> Result<(), EncodeError> {
            out.push(0);
            Ok(())
        }

        fn response(&mut self, _: Action, frame: &[u8]) -> Result<Reply, DecodeError> {
            self.0 = frame.first().map(|generation| i32::from(*generation));
            Ok(Reply::Rest)
        }

        fn settled_in(&self) -> Option<i32> {
            self.0
        }
    }

    fn exchange(
        members: &mut Members<Told>,
        connection: usize,
        now: Instant,
        frame: &[u8],
        tally: &mut Tally,
    ) {
        assert_eq!(members.request(connection, 1, now, &mut Vec::new()), Ok(Next::Send));
        members.response(Arrived { connection, frame, sent: now, now }, tally).unwrap();
    }

    #[test]
    fn members_are_done_when_all_are_in_one_generation() {
        let (mut members, now) = (Members::new(vec![Told(None), Told(None)], 2), Instant::now());
        let mut tally = Tally::default();
        members.start(now);
        exchange(&mut members, 0, now, &[1], &mut tally);
        assert!(!members.is_done(), "the second has not joined");
        exchange(&mut members, 1, now, &[2], &mut tally);
        assert!(!members.is_done(), "the first has to join again");
        assert_eq!(members.request(0, 2, now, &mut Vec::new()), Ok(Next::At(now + JOINING_PAUSE)));
        exchange(&mut members, 0, now + JOINING_PAUSE, &[2], &mut tally);
        assert!(members.is_done());
    }
}
