//! A model of one application: its topics with their producers, and the members of its group.

mod commits;
mod member;
mod membership;
mod topic;

use std::rc::Rc;

use fastrand::Rng;

use crate::cluster::Broker;
use crate::cluster::admin::LogEdge;
use crate::setup::{TOPIC_PREFIX, pick};
use crate::time::{DAY, SECOND};
use member::Member;
pub(crate) use topic::Topic;

/// How often a member sends a heartbeat, and processes records.
const POLL_INTERVAL_MS: i64 = 5 * SECOND;
/// How long the supervisor takes to start a member that has crashed.
const RESTART_MS: i64 = 20 * SECOND;
const JOB_POLLS: usize = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Protocol {
    Classic,
    /// KIP-848.
    Consumer,
    /// `assign()`, without membership.
    Assign,
}

/// When a member commits. It also does when it closes or gives partitions up, unless it never commits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Commits {
    EachPoll,
    Timer { interval_ms: i64 },
    FullBatch { records: usize },
    Never,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OnBadRecord {
    Retry,
    /// The member ends at once, so that a poll may never see it.
    Crash,
    /// The member ends after it has tried for a while.
    GiveUp,
    /// The member processes none of the records that it has fetched along with the bad one.
    RetryBatch,
}

/// How an application behaves. A story may change this while the application runs.
#[derive(Clone, Debug)]
pub(crate) struct Behaviour {
    pub(crate) protocol: Protocol,
    pub(crate) offset_reset: LogEdge,
    pub(crate) commits: Commits,
    /// As Java's automatic commits, it passes markers and commits partitions without new records too.
    /// Otherwise it commits only the offset after a record that it has processed.
    pub(crate) commits_all: bool,
    /// KafkaJS and aiokafka commit no leader epochs.
    pub(crate) commits_epochs: bool,
    pub(crate) on_bad_record: OnBadRecord,
    /// The most records that it processes in each partition.
    pub(crate) records_per_minute: f64,
    /// It processes a record only when the record is this old.
    pub(crate) delay_ms: i64,
    /// It commits in transactions, and deletes the records before an offset that is still pending there, as
    /// Kafka Streams does in a repartition topic.
    pub(crate) purges: bool,
    /// As aiokafka, a removed member joins again in the background. It still finishes the records that it has
    /// fetched, and commits each.
    pub(crate) finishes_old_batch: bool,
    /// The partitions whose handler does not return.
    pub(crate) hung: Vec<i32>,
    /// The partition that the classic assignor leaves out.
    pub(crate) unassigned: Option<i32>,
    /// Before this time, a classic member finds a new partition only in a rebalance.
    pub(crate) metadata_refresh_ms: i64,
}

/// What a story chooses before its application starts.
#[derive(Clone, Debug)]
pub(crate) struct Shape {
    /// Each listener has its own topic and members.
    pub(crate) listeners: usize,
    pub(crate) members_per_listener: usize,
    pub(crate) partitions: i32,
    /// The last partitions get no records, so a group may have no commit there.
    pub(crate) idle_partitions: i32,
    /// The second topic gets no records.
    pub(crate) has_quiet_topic: bool,
    pub(crate) retention_ms: i64,
    pub(crate) is_compacted: bool,
    /// Compaction does not get to the records within a seed.
    pub(crate) is_cleaner_late: bool,
    /// Some of the regular writes are short transactions, which may abort.
    pub(crate) is_transactional: bool,
    /// The mean time between two records of a partition.
    pub(crate) record_gap_ms: i64,
}

impl Behaviour {
    pub(crate) fn draw(rng: &mut Rng) -> Self {
        Self {
            protocol: if rng.u8(..5) == 0 {
                Protocol::Assign
            } else {
                pick(rng, &[Protocol::Classic, Protocol::Consumer])
            },
            offset_reset: pick(rng, &[LogEdge::Latest, LogEdge::Latest, LogEdge::Earliest]),
            commits: Commits::EachPoll,
            commits_all: rng.bool(),
            commits_epochs: rng.u8(..3) > 0,
            on_bad_record: OnBadRecord::Retry,
            records_per_minute: pick(rng, &[24.0, 60.0, 600.0]),
            delay_ms: 0,
            purges: false,
            finishes_old_batch: false,
            hung: Vec::new(),
            unassigned: None,
            metadata_refresh_ms: 0,
        }
    }

    /// Removes the causes of waiting records.
    pub(crate) fn recover(&mut self, usual: &Self) {
        self.hung.clear();
        self.records_per_minute = self.records_per_minute.max(usual.records_per_minute);
    }
}

impl Shape {
    pub(crate) fn draw(rng: &mut Rng) -> Self {
        Self {
            listeners: pick(rng, &[1, 1, 1, 1, 2]),
            members_per_listener: pick(rng, &[1, 1, 1, 2]),
            partitions: pick(rng, &[1, 1, 2, 2, 3]),
            idle_partitions: pick(rng, &[0, 0, 0, 0, 1]),
            has_quiet_topic: false,
            retention_ms: 365 * DAY,
            is_compacted: rng.u8(..5) == 0,
            is_cleaner_late: rng.bool(),
            is_transactional: rng.u8(..5) == 0,
            record_gap_ms: pick(rng, &[15, 30, 30]) * SECOND,
        }
    }
}

/// A topic and the members that read it.
pub(crate) struct Listener {
    pub(crate) topic: Topic,
    members: Vec<Member>,
}

impl Listener {
    pub(crate) fn is_running(&self) -> bool {
        !self.members.is_empty()
    }
}

pub(crate) struct Application {
    pub(crate) group: String,
    pub(crate) shape: Shape,
    pub(crate) behaviour: Behaviour,
    pub(crate) listeners: Vec<Listener>,
    /// When a member has last been running.
    pub(crate) last_run_ms: i64,
    broker: Rc<Broker>,
    started_members: usize,
}

impl Application {
    pub(crate) fn new(broker: &Rc<Broker>, group: String, shape: Shape, behaviour: Behaviour) -> Self {
        Self {
            group,
            shape,
            behaviour,
            last_run_ms: 0,
            listeners: Vec::new(),
            broker: Rc::clone(broker),
            started_members: 0,
        }
    }

    pub(crate) fn create_topics(&mut self, story: &str, rng: &mut Rng) {
        for letter in ('a'..).take(self.shape.listeners) {
            let name = format!("{TOPIC_PREFIX}{story}.{letter}");
            let mut topic = Topic::create(&self.broker, name, &self.shape, rng.fork());
            if self.shape.has_quiet_topic && !self.listeners.is_empty() {
                topic.busy = 0..0;
            }
            self.listeners.push(Listener { topic, members: Vec::new() });
        }
    }

    pub(crate) fn create_first_topic_again(&mut self, rng: &mut Rng) {
        let topic = &mut self.listeners[0].topic;
        let stays_ms = std::mem::take(&mut topic.ledger.stays_ms);
        *topic = Topic::create(&self.broker, topic.name().to_owned(), &self.shape, rng.fork());
        topic.ledger.stays_ms = stays_ms;
        topic.ledger.is_recreated = true;
    }

    pub(crate) fn has_membership(&self) -> bool {
        self.behaviour.protocol != Protocol::Assign
    }

    /// Lets the members poll a few times before any tool can look.
    pub(crate) fn run_at_once(&mut self, now_ms: i64) {
        for _ in 0..JOB_POLLS {
            for member in self.listeners.iter_mut().flat_map(|listener| &mut listener.members) {
                member.poll_at_once();
            }
            self.step(now_ms);
        }
    }

    /// Starts the members that do not run.
    pub(crate) fn start(&mut self) {
        let count = if self.has_membership() { self.shape.members_per_listener } else { 1 };
        for listener in &mut self.listeners {
            while listener.members.len() < count {
                self.started_members += 1;
                listener.members.push(Member::new(&self.broker, &self.group, self.started_members, 0));
            }
        }
    }

    pub(crate) fn stop_listener(&mut self, index: usize) {
        let listener = &mut self.listeners[index];
        for mut member in listener.members.drain(..) {
            member.close(&self.behaviour, &mut listener.topic);
        }
    }

    pub(crate) fn stop(&mut self) {
        for index in 0..self.listeners.len() {
            self.stop_listener(index);
        }
    }

    /// Replaces each running member with a new one.
    pub(crate) fn redeploy(&mut self, now_ms: i64) {
        for listener in &mut self.listeners {
            for member in &mut listener.members {
                member.close(&self.behaviour, &mut listener.topic);
                self.started_members += 1;
                *member = Member::new(&self.broker, &self.group, self.started_members, now_ms + RESTART_MS);
            }
        }
    }

    pub(crate) fn is_running(&self) -> bool {
        self.listeners.iter().any(Listener::is_running)
    }

    pub(crate) fn step(&mut self, now_ms: i64) {
        for listener in &mut self.listeners {
            listener.topic.step(now_ms);
            for member in &mut listener.members {
                self.last_run_ms = now_ms;
                member.step(&self.behaviour, &mut listener.topic, now_ms);
                if member.has_crashed {
                    member.close(&self.behaviour, &mut listener.topic);
                    self.started_members += 1;
                    *member =
                        Member::new(&self.broker, &self.group, self.started_members, now_ms + RESTART_MS);
                }
            }
        }
    }

    /// Whether the members stand after each record that had arrived by this time.
    pub(crate) fn has_passed(&self, time_ms: i64) -> bool {
        self.listeners.iter().all(|listener| {
            let records = listener.topic.ledger.records.iter().rev().filter(|record| !record.is_written_off);
            records.filter(|record| record.arrived_ms <= time_ms && record.is_committed()).all(|record| {
                listener.members.iter().any(|member| member.has_passed(record.partition, record.offset))
            })
        })
    }
}
