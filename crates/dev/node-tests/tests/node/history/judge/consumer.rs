//! A consumer that notes which offsets it has processed, and why it has left out the others.

use std::collections::{BTreeMap, BTreeSet};

use milepost_history::Members;
use milepost_wire::messages::join_group::{JoinGroupRequest, JoinGroupResponse};
use milepost_wire::messages::leave_group::LeaveGroupRequest;
use milepost_wire::{ErrorCode, Request};

use super::topic::{Log, batches};
use crate::node::harness::{Broker, Frame};
use crate::node::members::{join, sync};
use crate::node::ownership::{commit, commit_code, committed, offset_or_code};
use crate::node::transaction_requests::fetch;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Style {
    Member,
    Assign,
    /// A member in its first run, and then a job with `assign()`.
    FormerMember,
    /// One process fetches, and another one commits.
    Split,
    /// It reads from another cluster, and a mirror copies its offsets.
    Mirrored,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Cause {
    Seek,
    Reset,
    InvalidOffset,
    Deletion,
    Retention,
    NewPartition,
}

/// How a record was left out.
#[derive(Clone, Copy, Debug)]
pub(super) struct Miss {
    pub(super) cause: Cause,
    /// When that cause happened, and when the consumer jumped.
    pub(super) caused_ms: i64,
    pub(super) time_ms: i64,
    /// Why and when it was left out once more, after the group had gone back.
    pub(super) again: Option<(Cause, i64)>,
}

#[derive(Default)]
pub(super) struct Lane {
    /// While it runs: the next offset to process, and the next one to fetch.
    next: Option<(i64, i64)>,
    /// Each offset before this one is processed, missed, or older than the group.
    pub(super) reached: i64,
    /// Its latest position, also after it has stopped.
    last: i64,
    pub(super) committed: Option<(i64, bool)>,
    pub(super) processed: BTreeSet<i64>,
    pub(super) fetched: BTreeSet<i64>,
    pub(super) missed: BTreeMap<i64, Miss>,
    /// What will explain its next jump.
    pub(super) cause: Option<Cause>,
    pub(super) caused_ms: Option<i64>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Habits {
    pub(super) style: Style,
    pub(super) has_epochs: bool,
    pub(super) is_latest: bool,
    pub(super) fetch_bytes: i32,
}

pub(super) struct Consumer {
    pub(super) group: String,
    pub(super) habits: Habits,
    pub(super) client_id: String,
    pub(super) lanes: [Lane; 3],
    pub(super) members: Members,
    pub(super) is_running: bool,
    pub(super) has_passed_a_gap: bool,
    member: Option<(String, i32)>,
    runs: usize,
}

fn ask<'a>(broker: &mut Broker, client_id: &str, version: i16, request: &impl Request<'a>) -> Frame {
    broker.send_as(broker.main(), client_id, version, request);
    broker.settle();
    broker.answer(broker.main()).expect("an answer")
}

impl Consumer {
    pub(super) fn new(group: String, habits: Habits) -> Self {
        Self {
            client_id: group.clone(),
            group,
            habits,
            lanes: Default::default(),
            members: Members::Never,
            is_running: false,
            has_passed_a_gap: false,
            member: None,
            runs: 0,
        }
    }

    fn start(&mut self, broker: &mut Broker) {
        if self.habits.style == Style::Member || (self.habits.style == Style::FormerMember && self.runs == 0)
        {
            let frame =
                broker.ask(3, &JoinGroupRequest { session_timeout_ms: 1_800_000, ..join(&self.group, "") });
            let joined: JoinGroupResponse<'_> = frame.read();
            broker.ask(2, &sync(&self.group, joined.member_id, joined.generation_id));
            (self.member, self.members) =
                (Some((joined.member_id.to_owned(), joined.generation_id)), Members::Active);
        }
        (self.is_running, self.runs) = (true, self.runs + 1);
    }

    /// Drops what it has fetched ahead.
    pub(super) fn stop(&mut self, broker: &mut Broker) {
        if let Some((member_id, _)) = &self.member.take() {
            broker.ask(2, &LeaveGroupRequest { group_id: &self.group, member_id, ..Default::default() });
            self.members = Members::Empty;
        }
        self.lanes.iter_mut().for_each(|lane| lane.next = None);
        self.is_running = false;
    }

    pub(super) fn seek(&mut self, broker: &Broker, partition: usize, to: i64, otherwise: Cause) {
        let lane = &mut self.lanes[partition];
        let time_ms = broker.now().wall.0;
        let caused_ms = lane.caused_ms.take().unwrap_or(time_ms);
        let miss = Miss { cause: lane.cause.take().unwrap_or(otherwise), caused_ms, time_ms, again: None };
        lane.missed
            .range_mut(lane.last.min(to)..to)
            .for_each(|(_, earlier)| earlier.again = Some((miss.cause, time_ms)));
        lane.missed.extend((lane.reached..to).map(|offset| (offset, miss)));
        lane.last = to;
        (lane.next, lane.reached) = (Some((to, to)), lane.reached.max(to));
    }

    /// Processes up to `count` offsets of each partition, and commits.
    pub(super) fn run(&mut self, broker: &mut Broker, logs: &[Log], count: usize) {
        if !self.is_running {
            self.start(broker);
        }
        for (partition, log) in logs.iter().enumerate() {
            let by_policy = if self.habits.is_latest { log.end } else { log.start };
            if self.lanes[partition].next.is_none() {
                let mut request = committed(&self.group);
                request.topics.as_mut().unwrap()[0].partition_indexes = vec![partition as i32];
                let found = offset_or_code(&ask(broker, &self.client_id, 5, &request)).unwrap();
                // A tool may have moved it before retention did.
                if (0..log.start).contains(&found) {
                    self.seek(broker, partition, found, Cause::Retention);
                }
                let cause = if found < 0 { Cause::NewPartition } else { Cause::Retention };
                self.seek(
                    broker,
                    partition,
                    if (log.start..=log.end).contains(&found) { found } else { by_policy },
                    cause,
                );
            }
            for _ in 0..count {
                let (next, fetched) = self.lanes[partition].next.unwrap();
                if next == log.end {
                    break;
                }
                let Some(fetched) =
                    (next < fetched).then_some(fetched).or_else(|| self.fetch(broker, partition, next))
                else {
                    self.seek(broker, partition, by_policy, Cause::Retention);
                    continue;
                };
                let lane = &mut self.lanes[partition];
                lane.processed.insert(next);
                lane.missed.remove(&next);
                lane.last = next + 1;
                (lane.next, lane.reached) = (Some((next + 1, fetched)), lane.reached.max(next + 1));
            }
            let (next, client_id) = (self.lanes[partition].next.unwrap().0, self.client_id.clone());
            self.commit(broker, &client_id, partition, next, self.habits.has_epochs);
        }
    }

    /// The end of what it got; `None` if the offset is out of range.
    fn fetch(&mut self, broker: &mut Broker, partition: usize, offset: i64) -> Option<i64> {
        let client_id = match self.habits.style {
            Style::Mirrored => return Some(offset + 1),
            Style::Split => "worker",
            _ => &self.client_id,
        };
        let mut request = fetch("t", partition as i32, offset, 1);
        request.topics[0].partitions[0].partition_max_bytes = self.habits.fetch_bytes;
        let frame = ask(broker, client_id, 12, &request);
        let found =
            batches(&frame).inspect_err(|code| assert_eq!(*code, ErrorCode::OffsetOutOfRange)).ok()?;
        let end = found.last().expect("the log has more").next_offset().0;
        self.has_passed_a_gap |= found[0].base_offset().0 > offset;
        self.lanes[partition].fetched.extend(offset..end);
        Some(end)
    }

    pub(super) fn commit(
        &mut self,
        broker: &mut Broker,
        client_id: &str,
        partition: usize,
        offset: i64,
        has_epoch: bool,
    ) {
        let mut request = commit(&self.group, offset);
        if let Some((member_id, generation)) = &self.member {
            (request.member_id, request.generation_id_or_member_epoch) = (member_id, *generation);
        }
        let asked_partition = &mut request.topics[0].partitions[0];
        (asked_partition.partition_index, asked_partition.committed_leader_epoch) =
            (partition as i32, if has_epoch { 0 } else { -1 });
        assert_eq!(commit_code(&ask(broker, client_id, 8, &request)), ErrorCode::None);
        self.lanes[partition].committed = Some((offset, has_epoch));
    }
}
