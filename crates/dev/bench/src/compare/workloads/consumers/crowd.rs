//! When the consumers and their producers send what. A run ends when its time is up and each record has
//! arrived. A rebalance counts as an error.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use milepost_wire::{DecodeError, EncodeError, ErrorCode};

use super::fetcher::Fetcher;
use crate::compare::members::classic::Classic;
use crate::compare::members::{Action, COMMIT_INTERVAL, HEARTBEAT_INTERVAL, Member as _, Reply};
use crate::load::{Arrived, Next, Traffic};
use crate::produce::Producing;
use crate::schedule::latency_begin;
use crate::tally::{Outcome, Tally};

/// The default of Kafka's consumers.
const FETCH_WAIT: Duration = Duration::from_millis(500);
/// The time between two records of a partition.
const RECORD_INTERVAL: Duration = Duration::from_secs(5);
const PRODUCERS: usize = 10;

pub(super) struct Consumer {
    member: Classic,
    fetcher: Fetcher,
    heartbeat_at: Instant,
    commit_at: Instant,
    /// `None` while a fetch is in flight.
    fetch_at: Option<Instant>,
    /// The requests that the coordinator has not answered, and when their latency began.
    asked: VecDeque<(Action, Instant)>,
    /// When the latency began of each record that has not arrived.
    unread: VecDeque<Instant>,
}

impl Consumer {
    pub(super) fn new(member: Classic, fetcher: Fetcher) -> Self {
        let now = Instant::now();
        Self {
            member,
            fetcher,
            heartbeat_at: now,
            commit_at: now,
            fetch_at: None,
            asked: VecDeque::new(),
            unread: VecDeque::new(),
        }
    }
}

/// What a connection is for, with the index of its producer or consumer.
enum Role {
    Producer(usize),
    Coordinator(usize),
    Leader(usize),
}

impl Role {
    fn of(connection: usize) -> Self {
        match connection.checked_sub(PRODUCERS) {
            None => Self::Producer(connection),
            Some(place) if place.is_multiple_of(2) => Self::Coordinator(place / 2),
            Some(place) => Self::Leader(place / 2),
        }
    }
}

pub(super) struct Crowd {
    /// In the order of their partitions.
    consumers: Vec<Consumer>,
    producing: Producing,
    /// All intervals are divided by this.
    speed: u32,
    began: Instant,
    run_time: Duration,
    /// The number of each producer's next record. The records of a run go to all partitions in turn.
    next_records: [usize; PRODUCERS],
    unread_count: usize,
    /// The latencies of the last run.
    pub(super) records: Tally,
    pub(super) commits: Tally,
}

impl Crowd {
    pub(super) fn new(consumers: Vec<Consumer>, producing: Producing, speed: u32) -> Self {
        Self {
            consumers,
            producing,
            speed,
            began: Instant::now(),
            run_time: Duration::ZERO,
            next_records: [0; PRODUCERS],
            unread_count: 0,
            records: Tally::default(),
            commits: Tally::default(),
        }
    }

    pub(super) fn connection_count(&self) -> usize {
        PRODUCERS + 2 * self.consumers.len()
    }

    pub(super) fn set_run_time(&mut self, time: Duration) {
        self.run_time = time;
    }

    /// The time of a turn, if each consumer has one turn in each interval.
    fn turn_at(&self, turn: usize, interval: Duration) -> Instant {
        self.began + (interval / self.speed).mul_f64(turn as f64 / self.consumers.len() as f64)
    }

    fn produce(
        &mut self,
        producer: usize,
        correlation_id: i32,
        now: Instant,
        out: &mut Vec<u8>,
    ) -> Result<Next, EncodeError> {
        let number = self.next_records[producer];
        let due = self.turn_at(number, RECORD_INTERVAL);
        if due >= self.began + self.run_time {
            return Ok(Next::Idle);
        }
        if due > now {
            return Ok(Next::At(due));
        }

        let partition = number % self.consumers.len();
        self.producing.encode(partition, correlation_id, out)?;
        self.consumers[partition].unread.push_back(latency_begin(due, now));
        self.unread_count += 1;
        self.next_records[producer] += PRODUCERS;
        Ok(Next::Send)
    }

    fn ask_coordinator(
        &mut self,
        index: usize,
        correlation_id: i32,
        now: Instant,
        out: &mut Vec<u8>,
    ) -> Result<Next, EncodeError> {
        let consumer = &mut self.consumers[index];
        let due = consumer.heartbeat_at.min(consumer.commit_at);
        if due > now {
            return Ok(Next::At(due));
        }

        let action = if due == consumer.commit_at {
            consumer.commit_at += COMMIT_INTERVAL / self.speed;
            consumer.member.set_position(consumer.fetcher.partition, consumer.fetcher.position);
            Action::Commit
        } else {
            consumer.heartbeat_at += HEARTBEAT_INTERVAL / self.speed;
            Action::Heartbeat
        };
        consumer.member.request(action, correlation_id, out)?;
        consumer.asked.push_back((action, latency_begin(due, now)));
        Ok(Next::Send)
    }

    fn fetch(
        &mut self,
        index: usize,
        correlation_id: i32,
        now: Instant,
        out: &mut Vec<u8>,
    ) -> Result<Next, EncodeError> {
        let consumer = &mut self.consumers[index];
        let Some(due) = consumer.fetch_at else { return Ok(Next::Idle) };
        if due > now {
            return Ok(Next::At(due));
        }
        consumer.fetch_at = None;
        consumer.fetcher.request(FETCH_WAIT / self.speed, correlation_id, out)?;
        Ok(Next::Send)
    }

    fn coordinator_answered(&mut self, index: usize, response: Arrived<'_>) -> Result<Outcome, DecodeError> {
        let consumer = &mut self.consumers[index];
        let (action, began) = consumer.asked.pop_front().expect("the load checked the order");
        let outcome = match consumer.member.response(action, response.frame)? {
            Reply::Rest => Outcome::default(),
            Reply::Then(_) => Outcome::from_code(ErrorCode::RebalanceInProgress),
            Reply::Error(code) => Outcome::from_code(code),
        };
        if action == Action::Commit {
            self.commits.add(response.now.saturating_duration_since(began), &outcome);
        }
        Ok(outcome)
    }

    fn leader_answered(&mut self, index: usize, response: Arrived<'_>) -> Result<Outcome, DecodeError> {
        let consumer = &mut self.consumers[index];
        consumer.fetch_at = Some(response.now);
        let outcome = consumer.fetcher.response(response.frame)?;
        for _ in 0..outcome.units {
            // More records than were produced mean that the server has doubled one.
            let Some(began) = consumer.unread.pop_front() else {
                return Ok(Outcome::from_code(ErrorCode::InvalidRecord));
            };
            self.unread_count -= 1;
            self.records.add(response.now.saturating_duration_since(began), &Outcome::default());
        }
        Ok(outcome)
    }
}

impl Traffic for Crowd {
    fn start(&mut self, now: Instant) {
        self.began = now;
        self.next_records = std::array::from_fn(|producer| producer);
        self.records = Tally::default();
        self.commits = Tally::default();
        for index in 0..self.consumers.len() {
            self.consumers[index].heartbeat_at = self.turn_at(index, HEARTBEAT_INTERVAL);
            self.consumers[index].fetch_at = Some(self.turn_at(index, FETCH_WAIT));
            // Commits lie between the records. Otherwise each would share its sync with a record.
            self.consumers[index].commit_at = self.turn_at(2 * index + 1, COMMIT_INTERVAL / 2);
        }
    }

    fn request(
        &mut self,
        connection: usize,
        correlation_id: i32,
        now: Instant,
        out: &mut Vec<u8>,
    ) -> Result<Next, EncodeError> {
        match Role::of(connection) {
            Role::Producer(index) => self.produce(index, correlation_id, now, out),
            Role::Coordinator(index) => self.ask_coordinator(index, correlation_id, now, out),
            Role::Leader(index) => self.fetch(index, correlation_id, now, out),
        }
    }

    fn response(&mut self, response: Arrived<'_>, tally: &mut Tally) -> Result<(), DecodeError> {
        let outcome = match Role::of(response.connection) {
            Role::Producer(_) => self.producing.decode(response.frame)?,
            Role::Coordinator(index) => self.coordinator_answered(index, response)?,
            Role::Leader(index) => self.leader_answered(index, response)?,
        };
        tally.add(response.latency(), &outcome);
        Ok(())
    }

    fn is_done(&self) -> bool {
        self.unread_count == 0 && self.began.elapsed() >= self.run_time
    }
}
