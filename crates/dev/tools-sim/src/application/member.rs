//! A consumer with `read_committed`. It fetches, notes each record that it processes, and commits.

use std::collections::VecDeque;
use std::rc::Rc;

use milepost_batch::{BatchView, aborted_batches};
use milepost_model::{Offset, ProducerId, ProducerIdentity};
use milepost_wire::ErrorCode;
use milepost_wire::messages::fetch::{
    FetchPartition, FetchRequest, FetchResponse, FetchTopic, PartitionData,
};

use super::membership::Membership;
use super::topic::ledger_index;
use super::{Behaviour, Commits, OnBadRecord, POLL_INTERVAL_MS, Topic, commits};
use crate::cluster::admin::Position;
use crate::cluster::{Broker, Connection};
use crate::oracle::ledger::{Author, Delivery, Fallback, Fetch, Ledger};
use crate::time::{MINUTE, SECOND};

/// A member fetches only a few records ahead, because the records here stand for far more and larger ones.
const FETCH_BYTES: i32 = 1_024;
/// How often a member with `commits_all` repeats an offset. Java's five seconds would cost too much.
const REPEAT_INTERVAL_MS: i64 = MINUTE;
const GIVE_UP_MS: i64 = MINUTE / 2;
/// How long a member that purges leaves its offsets pending, so that polls fall into that time.
const PENDING_MS: i64 = 20 * SECOND;
/// How long a record of an old batch takes.
const OLD_RECORD_MS: i64 = 2 * SECOND;

/// Offsets that wait for the end of their transaction.
struct Pending {
    producer: ProducerIdentity,
    end_ms: i64,
    /// The ledger's indexes of the records that they finish.
    records: Vec<usize>,
}

struct Fetched {
    /// The position after this record.
    next: Position,
    /// `None` for a marker or an aborted batch.
    ledger_index: Option<usize>,
}

/// The state of a member in one of its partitions.
struct Cursor {
    partition: i32,
    position: Position,
    fetch_offset: i64,
    fetched: VecDeque<Fetched>,
    /// The ledger's indexes of the records that it has processed since its last commit.
    uncommitted: Vec<usize>,
    last_commit_ms: i64,
}

pub(super) struct Member {
    pub(super) has_crashed: bool,
    membership: Membership,
    connection: Connection,
    cursors: Vec<Cursor>,
    /// The fetched records of partitions that the member has lost, and still works on.
    old_batches: Vec<Cursor>,
    pending: Option<Pending>,
    start_ms: i64,
    next_poll_ms: i64,
    /// The part of a record that a slow member has worked off.
    progress: f64,
}

impl Member {
    pub(super) fn new(broker: &Rc<Broker>, group: &str, number: usize, start_ms: i64) -> Self {
        Self {
            has_crashed: false,
            membership: Membership::new(Connection::open(broker, group), group, number),
            connection: Connection::open(broker, group),
            cursors: Vec::new(),
            old_batches: Vec::new(),
            pending: None,
            start_ms,
            next_poll_ms: start_ms,
            progress: 0.0,
        }
    }

    pub(super) fn has_passed(&self, partition: i32, offset: i64) -> bool {
        self.cursors.iter().any(|cursor| cursor.partition == partition && cursor.position.offset > offset)
    }

    pub(super) fn poll_at_once(&mut self) {
        self.next_poll_ms = 0;
    }

    pub(super) fn step(&mut self, behaviour: &Behaviour, topic: &mut Topic, now_ms: i64) {
        self.note_stay(topic, now_ms + SECOND);
        if now_ms / SECOND % (OLD_RECORD_MS / SECOND) == 0 {
            self.work_on_old_batch(behaviour, topic, now_ms);
        }
        if now_ms < self.start_ms || (now_ms < self.next_poll_ms && self.membership.is_stable()) {
            return;
        }
        self.membership.step(behaviour, topic);
        self.note_stay(topic, now_ms + SECOND);
        self.follow_assignment(behaviour, topic, now_ms);
        if now_ms < self.next_poll_ms {
            return;
        }
        self.next_poll_ms = now_ms + POLL_INTERVAL_MS;
        if !self.old_batches.is_empty() {
            return;
        }

        self.fetch(behaviour, topic);
        self.progress =
            self.progress.fract() + behaviour.records_per_minute / (MINUTE / POLL_INTERVAL_MS) as f64;
        for cursor in &mut self.cursors {
            let has_failed = cursor.process(behaviour, &mut topic.ledger, self.progress as usize, now_ms);
            let gives_up =
                behaviour.on_bad_record == OnBadRecord::GiveUp && now_ms >= self.start_ms + GIVE_UP_MS;
            if has_failed && (gives_up || behaviour.on_bad_record == OnBadRecord::Crash) {
                self.has_crashed = true;
                return;
            }
        }
        if self.pending.as_ref().is_none_or(|pending| now_ms >= pending.end_ms) {
            self.end_transaction(topic);
            self.commit(behaviour, topic, |cursor| cursor.is_commit_due(behaviour, now_ms));
        }
    }

    /// Processes one record of an old batch, and commits it, although the member has lost its partition.
    fn work_on_old_batch(&mut self, behaviour: &Behaviour, topic: &mut Topic, now_ms: i64) {
        self.old_batches.retain(|batch| !batch.fetched.is_empty());
        let Some(batch) = self.old_batches.first_mut() else { return };
        batch.process(behaviour, &mut topic.ledger, 1, now_ms);
        let records = std::mem::take(&mut batch.uncommitted);
        // The next owner may have fetched its offset already.
        for index in &records {
            topic.ledger.records[*index].abandoned += 1;
        }

        let position = [(batch.partition, batch.position)];
        if self.membership.is_stable()
            && commits::commit(&mut self.connection, &self.membership, topic.name(), &position)
        {
            self.finish(topic, &records);
        }
    }

    /// Tells the oracle that the group has this member until this time, if it has joined.
    fn note_stay(&self, topic: &mut Topic, until_ms: i64) {
        let id = &self.membership.member_id;
        if let Some(stay_ms) = topic.ledger.stays_ms.get_mut(id) {
            stay_ms.end = until_ms;
        } else if self.membership.has_joined() {
            topic.ledger.stays_ms.insert(id.clone(), self.connection.broker.time.now_ms()..until_ms);
        }
    }

    pub(super) fn close(&mut self, behaviour: &Behaviour, topic: &mut Topic) {
        self.membership.assigned.clear();
        self.give_up_revoked(behaviour, topic);
        self.membership.leave(behaviour.protocol, &mut self.connection);
        self.note_stay(topic, self.connection.broker.time.now_ms());
    }

    fn give_up_revoked(&mut self, behaviour: &Behaviour, topic: &mut Topic) {
        self.end_transaction(topic);
        // A member that the group has removed knows that it has lost its partitions, and commits nothing.
        let is_removed = self.membership.member_id.is_empty() && self.membership.generation >= 0;
        if !is_removed && behaviour.commits != Commits::Never {
            self.commit(behaviour, topic, |cursor| behaviour.commits_all || !cursor.uncommitted.is_empty());
            self.end_transaction(topic);
        }

        let assigned = &self.membership.assigned;
        for mut revoked in self.cursors.extract_if(.., |cursor| !assigned.contains(&cursor.partition)) {
            for index in revoked.uncommitted.drain(..) {
                topic.ledger.records[index].abandoned += 1;
            }
            if behaviour.finishes_old_batch && !revoked.fetched.is_empty() {
                self.old_batches.push(revoked);
            }
        }
    }

    fn follow_assignment(&mut self, behaviour: &Behaviour, topic: &mut Topic, now_ms: i64) {
        if self.cursors.iter().any(|cursor| !self.membership.assigned.contains(&cursor.partition)) {
            self.give_up_revoked(behaviour, topic);
        }
        for &partition in &self.membership.assigned {
            if self.cursors.iter().any(|cursor| cursor.partition == partition) {
                continue;
            }
            let committed = self.connection.committed(&self.membership.group, topic.name(), partition);
            let position = committed
                .unwrap_or_else(|| self.connection.log_edge(topic.name(), partition, behaviour.offset_reset));
            if committed.is_none() {
                let fallback =
                    Fallback { time_ms: now_ms, partition, offset: position.offset, was_out_of_range: false };
                topic.ledger.fallbacks.push(fallback);
            }
            self.cursors.push(Cursor {
                partition,
                position,
                fetch_offset: position.offset,
                fetched: VecDeque::new(),
                uncommitted: Vec::new(),
                last_commit_ms: now_ms,
            });
        }
    }

    fn fetch(&mut self, behaviour: &Behaviour, topic: &mut Topic) {
        let mut partitions = Vec::new();
        for &Cursor { partition, fetch_offset, ref fetched, .. } in &self.cursors {
            if fetched.is_empty() && fetch_offset != topic.ends[partition as usize] {
                let partition_max_bytes = FETCH_BYTES;
                partitions.push(FetchPartition {
                    partition,
                    fetch_offset,
                    partition_max_bytes,
                    ..Default::default()
                });
            }
        }
        if partitions.is_empty() {
            return;
        }

        let topics = vec![FetchTopic { topic: topic.name(), partitions, ..Default::default() }];
        let answer =
            self.connection.ask(11, &FetchRequest { isolation_level: 1, topics, ..Default::default() });
        for data in &answer.read::<FetchResponse<'_>>().responses[0].partitions {
            let cursor = self.cursors.iter_mut().find(|cursor| cursor.partition == data.partition_index);
            let cursor = cursor.expect("the member has asked for this partition");
            if data.error_code == ErrorCode::OffsetOutOfRange {
                cursor.position =
                    self.connection.log_edge(topic.name(), cursor.partition, behaviour.offset_reset);
                cursor.fetch_offset = cursor.position.offset;
                topic.ledger.fallbacks.push(Fallback {
                    time_ms: self.connection.broker.time.now_ms(),
                    partition: cursor.partition,
                    offset: cursor.fetch_offset,
                    was_out_of_range: true,
                });
            } else {
                assert_eq!(data.error_code, ErrorCode::None);
                let first = cursor.fetch_offset;
                cursor.take_records(data);
                let time_ms = self.connection.broker.time.now_ms();
                let offsets = first..cursor.fetch_offset;
                topic.ledger.fetches.push(Fetch { time_ms, partition: cursor.partition, offsets });
            }
        }
    }

    fn commit(&mut self, behaviour: &Behaviour, topic: &mut Topic, is_due: impl Fn(&Cursor) -> bool) {
        let due: Vec<&mut Cursor> = self.cursors.iter_mut().filter(|cursor| is_due(cursor)).collect();
        if due.is_empty() {
            return;
        }
        let mut positions = Vec::new();
        for cursor in &due {
            let leader_epoch = if behaviour.commits_epochs { cursor.position.leader_epoch } else { -1 };
            positions.push((cursor.partition, Position { leader_epoch, ..cursor.position }));
        }
        let now_ms = self.connection.broker.time.now_ms();
        topic.note_commits(&self.membership.group, Author::Cluster, now_ms);

        // After a refusal the work stays uncommitted, and the next heartbeat tells the member what to do.
        let mut producer = None;
        if behaviour.purges {
            producer =
                commits::begin_commit(&mut self.connection, &self.membership, topic.name(), &positions);
            if producer.is_none() {
                return;
            }
        } else if !commits::commit(&mut self.connection, &self.membership, topic.name(), &positions) {
            return;
        }

        let mut records = Vec::new();
        for cursor in due {
            cursor.last_commit_ms = now_ms;
            records.append(&mut cursor.uncommitted);
        }
        let Some(producer) = producer else { return self.finish(topic, &records) };
        topic.is_purged = true;
        for (partition, position) in positions {
            self.connection.delete_records(topic.name(), partition, position.offset);
        }
        self.pending = Some(Pending { producer, end_ms: now_ms + PENDING_MS, records });
    }

    fn end_transaction(&mut self, topic: &mut Topic) {
        let Some(pending) = self.pending.take() else { return };
        self.connection.end_transaction(&self.membership.transactional_id(), pending.producer, true);
        self.connection.broker.settle();
        self.finish(topic, &pending.records);
    }

    /// Tells the oracle of a commit that covers the records with these indexes.
    fn finish(&self, topic: &mut Topic, records: &[usize]) {
        let now_ms = self.connection.broker.time.now_ms();
        topic.note_commits(&self.membership.group, Author::Consumer, now_ms);
        for index in records {
            topic.ledger.records[*index].finished_ms.get_or_insert(now_ms);
        }
    }
}

impl Cursor {
    fn take_records(&mut self, data: &PartitionData<'_>) {
        let mut batches = Vec::new();
        let mut bytes = data.records.unwrap_or_default();
        // The answer may end with a part of a batch.
        while let Ok((batch, rest)) = BatchView::parse(bytes) {
            batches.push(batch);
            bytes = rest;
        }
        let transactions = data.aborted_transactions.iter().flatten();
        let transactions =
            transactions.map(|aborted| (ProducerId(aborted.producer_id), Offset(aborted.first_offset)));
        let aborted = aborted_batches(batches.iter().copied(), transactions);

        for batch in batches {
            let after =
                |offset: Offset| Position { offset: offset.0 + 1, leader_epoch: batch.leader_epoch().0 };
            if batch.is_control() || aborted.contains(&batch.base_offset()) {
                self.fetched.push_back(Fetched { next: after(batch.last_offset()), ledger_index: None });
            } else {
                for record in &batch.records().expect("the batch is valid") {
                    let record = record.expect("the record is valid");
                    if record.offset.0 >= self.fetch_offset {
                        let ledger_index = record.value.map(ledger_index);
                        self.fetched.push_back(Fetched { next: after(record.offset), ledger_index });
                    }
                }
            }
            self.fetch_offset = batch.next_offset().0;
        }
    }

    /// Processes up to `capacity` fetched records. Returns whether it has failed at a bad one.
    fn process(
        &mut self,
        behaviour: &Behaviour,
        ledger: &mut Ledger,
        mut capacity: usize,
        now_ms: i64,
    ) -> bool {
        if self.fetched.is_empty() || behaviour.hung.contains(&self.partition) {
            return false;
        }
        let mut batch = self.fetched.iter().filter_map(|fetched| fetched.ledger_index);
        if behaviour.on_bad_record == OnBadRecord::RetryBatch
            && batch.any(|index| ledger.records[index].is_bad)
        {
            return true;
        }

        while let Some(&Fetched { next, ledger_index }) = self.fetched.front() {
            if let Some(index) = ledger_index {
                let record = &mut ledger.records[index];
                if capacity == 0 || now_ms < record.arrived_ms + behaviour.delay_ms {
                    return false;
                }
                if record.is_bad {
                    return true;
                }
                let offset = next.offset - 1;
                record.deliveries.push(Delivery { time_ms: now_ms, partition: self.partition, offset });
                self.uncommitted.push(index);
                capacity -= 1;
            }
            if ledger_index.is_some() || behaviour.commits_all {
                self.position = next;
            }
            self.fetched.pop_front();
        }
        false
    }

    fn is_commit_due(&self, behaviour: &Behaviour, now_ms: i64) -> bool {
        let has_news = !self.uncommitted.is_empty();
        let idle_ms = now_ms - self.last_commit_ms;
        match behaviour.commits {
            Commits::EachPoll => has_news || (behaviour.commits_all && idle_ms >= REPEAT_INTERVAL_MS),
            Commits::Timer { interval_ms } => idle_ms >= interval_ms && (has_news || behaviour.commits_all),
            Commits::FullBatch { records } => self.uncommitted.len() >= records,
            Commits::Never => false,
        }
    }
}
