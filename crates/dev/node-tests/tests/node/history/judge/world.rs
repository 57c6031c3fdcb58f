//! Plays one seed: producers, three consumers, incidents, and outages of the server and of the recorders.

use std::hash::BuildHasher as _;
use std::ops::Range;

use milepost_history::Members;
use milepost_model::KeyedHash;

use super::consumer::{Cause, Consumer, Habits, Style};
use super::topic::{Log, add_partition};
use super::watcher::Watcher;
use crate::node::harness::Broker;
use crate::node::history::{delete, started};
use crate::node::transaction_requests::find_coordinator;

const STEPS: usize = 40;
pub(super) const STEP_MS: i64 = 5_000;

/// The server forgets at a restart what it has delivered.
pub(super) struct Restart {
    pub(super) time_ms: i64,
    /// The ends of the logs at that time.
    pub(super) ends: Vec<i64>,
}

pub(super) struct World {
    pub(super) broker: Broker,
    pub(super) logs: Vec<Log>,
    pub(super) consumers: Vec<Consumer>,
    /// One that follows, and one that polls.
    pub(super) watchers: [Watcher; 2],
    /// When they did not run, in milliseconds since 1970.
    pub(super) outage: Range<i64>,
    pub(super) restarts: Vec<Restart>,
    pub(super) trace: Vec<String>,
    random: (KeyedHash, u64),
}

impl World {
    pub(super) fn play(seed: u64) -> Self {
        let compaction: &[&str] = if seed.is_multiple_of(4) {
            &["log.cleanup.policy=compact,delete", "log.roll.ms=10000", "log.cleaner.min.cleanable.ratio=0"]
        } else {
            &[]
        };
        let mut broker = started(
            &[&["offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1"], compaction]
                .concat(),
        );
        find_coordinator(&mut broker);
        let mut world = Self {
            broker,
            logs: vec![Log::default()],
            consumers: Vec::new(),
            watchers: [false, true].map(Watcher::new),
            outage: 0..0,
            restarts: Vec::new(),
            trace: Vec::new(),
            random: (KeyedHash::new(seed.into()), 0),
        };
        world.write();
        (0..world.pick(&[1, 2, 3])).for_each(|index| world.add_consumer(index));
        world.pass();
        // Half of the seeds have no incident.
        let incidents = world.pick(&[0, 0, 1, 3]);
        for _ in 0..STEPS {
            let who = world.below(world.consumers.len());
            if world.below(STEPS / 2) < incidents {
                world.incident(who);
            } else {
                world.ordinary(who);
            }
            world.pass();
        }
        world.outage.end = world.outage.end.min(world.broker.now().wall.0);
        for _ in 0..2 {
            (0..world.consumers.len()).for_each(|who| world.run(who, usize::MAX));
            world.write();
            world.pass();
        }
        world
    }

    fn below(&mut self, limit: usize) -> usize {
        self.random.1 += 1;
        self.random.0.hash_one(self.random.1) as usize % limit
    }

    fn pick<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.below(all.len())]
    }

    fn add_consumer(&mut self, index: usize) {
        let style = self.pick(&[
            Style::Member,
            Style::Member,
            Style::Member,
            Style::Assign,
            Style::FormerMember,
            Style::Split,
            Style::Mirrored,
        ]);
        let [has_epochs, is_latest] = [(); 2].map(|()| self.below(3) > 0 && style != Style::Mirrored);
        let mut consumer = Consumer::new(
            format!("g{index}"),
            Habits { style, has_epochs, is_latest, fetch_bytes: self.pick(&[1, 200, 100_000]) },
        );
        consumer.run(&mut self.broker, &self.logs, 1);
        // Where a new group begins is no skip.
        consumer.lanes[0].missed.clear();
        self.consumers.push(consumer);
    }

    fn pass(&mut self) {
        self.broker.pass_ms(STEP_MS.unsigned_abs() - 1);
        if !self.outage.contains(&self.broker.now().wall.0) {
            for watcher in &mut self.watchers {
                watcher.look(&mut self.broker, &self.logs, &self.consumers);
            }
        }
        self.broker.pass_ms(1);
    }

    fn write(&mut self) {
        for partition in 0..self.logs.len() {
            for _ in 0..=self.below(3) {
                let commits = self.pick(&[None, None, None, None, Some(true), Some(false)]);
                self.logs[partition].write(&mut self.broker, partition, commits);
            }
        }
    }

    fn run(&mut self, who: usize, count: usize) {
        self.consumers[who].run(&mut self.broker, &self.logs, count);
        self.trace.push(format!(
            "g{who} at {:?}",
            self.consumers[who].lanes.iter().filter_map(|lane| Some(lane.committed?.0)).collect::<Vec<_>>()
        ));
    }

    fn ordinary(&mut self, who: usize) {
        let count = self.pick(&[1, 4, 100]);
        match self.below(60) {
            0..18 => self.write(),
            18..42 => self.run(who, count),
            // The next pod may have another client id.
            42..54 => {
                self.run(who, count);
                self.consumers[who].stop(&mut self.broker);
                self.consumers[who].client_id = format!("g{who}-{}", self.below(2));
                self.trace.push("stop".to_owned());
            }
            // As Kafka Streams does.
            54..57 => {
                let done = self.consumers.iter().map(|consumer| {
                    consumer.lanes[0].committed.map_or(0, |(offset, _)| offset.min(consumer.lanes[0].reached))
                });
                self.logs[0].delete_before(&mut self.broker, 0, done.min().unwrap());
                self.trace.push(format!("purge to {}", self.logs[0].start));
            }
            57 => {
                for consumer in &mut self.consumers {
                    consumer.stop(&mut self.broker);
                }
                self.broker.kill();
                let ends = self.logs.iter().map(|log| log.end).collect();
                self.restarts.push(Restart { time_ms: self.broker.now().wall.0, ends });
                self.trace.push("server killed".to_owned());
            }
            58 if self.outage.is_empty() => {
                let now = self.broker.now().wall.0;
                self.outage = now..now + 4 * STEP_MS;
                self.watchers.iter_mut().for_each(Watcher::kill);
                self.trace.push("recorders killed".to_owned());
            }
            _ if self.logs.len() < 3 => {
                for consumer in &mut self.consumers {
                    consumer.lanes[self.logs.len()].caused_ms = Some(self.broker.now().wall.0);
                }
                add_partition(&mut self.broker, &mut self.logs);
            }
            _ => {}
        }
    }

    fn incident(&mut self, who: usize) {
        let cause =
            self.pick(&[Cause::Seek, Cause::Reset, Cause::InvalidOffset, Cause::Deletion, Cause::Retention]);
        let has_mirror = self.consumers.iter().any(|consumer| consumer.habits.style == Style::Mirrored);
        if self.consumers[who].habits.style == Style::Mirrored || (has_mirror && cause == Cause::Retention) {
            return;
        }
        self.run(who, 2);
        if cause != Cause::Seek && (cause != Cause::Retention || self.below(2) == 0) {
            self.consumers[who].stop(&mut self.broker);
        }
        (0..2).for_each(|_| self.write());
        self.pass();
        let (end, tool, steps) =
            (self.logs[0].end, self.pick(&["adminclient-1", "script"]), self.pick(&[1, 1, 3]));
        self.trace.push(format!("g{who}: {cause:?} by {tool}, end {end}"));
        let (consumer, broker) = (&mut self.consumers[who], &mut self.broker);
        consumer.lanes[0].cause = Some(cause);
        consumer.lanes[0].caused_ms = Some(broker.now().wall.0);
        match cause {
            Cause::Seek => {
                consumer.seek(broker, 0, end, cause);
                self.write();
                self.run(who, steps as usize - 1);
            }
            Cause::Reset => {
                (0..steps).rev().for_each(|left| consumer.commit(broker, tool, 0, end - left, false));
            }
            Cause::InvalidOffset => consumer.commit(broker, tool, 0, -1, false),
            Cause::Deletion => {
                delete(broker, &consumer.group);
                consumer.members = Members::Never;
                consumer.lanes.iter_mut().for_each(|lane| lane.cause = lane.committed.take().map(|_| cause));
            }
            Cause::Retention | Cause::NewPartition => {
                self.logs[0].delete_before(broker, 0, end - 1);
                // It can overtake the other groups too.
                for consumer in &mut self.consumers {
                    consumer.lanes[0].caused_ms.get_or_insert(broker.now().wall.0);
                }
            }
        }
    }
}
