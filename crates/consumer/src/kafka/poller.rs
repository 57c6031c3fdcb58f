//! The thread that polls the client. It never runs the caller's work, so slow work cannot exceed `max.poll.interval.ms`.
//!
//! Each partition has its own queue in the client, and the thread reads it only while the window has room. Pausing would
//! discard what the client has fetched.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use rdkafka::consumer::Consumer as _;
use rdkafka::consumer::base_consumer::PartitionQueue;
use rdkafka::error::{KafkaError, RDKafkaErrorCode as Code};
use rdkafka::{ClientContext, Message, Offset, TopicPartitionList};

use super::committer::{Committer, is_fatal};
use super::context::{Client, Context, Rebalance};
use super::error::Error;
use super::locate::{entries, locate};
use super::settings::{Home, Settings};
use super::shared::Shared;
use crate::Partition;

/// How often the thread looks at the group, the commits and the delayed jobs. Records wake it at once.
const TICK: Duration = Duration::from_millis(50);
/// The pause after a failed lookup of positions.
const LOCATE_BACKOFF: Duration = Duration::from_millis(500);
/// How often the thread looks for stuck records.
const ALARM_INTERVAL: Duration = Duration::from_secs(1);
/// The most records that it reads from one partition before it turns to the next.
const MAX_READ: usize = 500;

struct Source<C: ClientContext> {
    queue: PartitionQueue<Context<C>>,
    /// The stuck record that was logged last.
    reported: Option<i64>,
}

pub(super) struct Poller<C: ClientContext> {
    sources: BTreeMap<Partition, Source<C>>,
    committer: Committer<C>,
    client: Arc<Client<C>>,
    shared: Arc<Shared>,
    settings: Settings,
    locate_due: Instant,
    alarm_due: Instant,
}

impl<C: ClientContext + 'static> Poller<C> {
    pub(super) fn new(
        client: Arc<Client<C>>,
        committer: Committer<C>,
        shared: Arc<Shared>,
        settings: Settings,
    ) -> Self {
        let now = Instant::now();
        Self {
            sources: BTreeMap::new(),
            committer,
            client,
            shared,
            settings,
            locate_due: now,
            alarm_due: now,
        }
    }

    /// Runs until the consumer is to stop, and gives its partitions up.
    pub(super) fn run(mut self) -> Result<(), Error> {
        if let Err(error) = self.poll_until_stopped() {
            self.shared.with(|dispatch| dispatch.stop(Err(error)));
        }
        let partitions: Vec<_> = self.sources.keys().cloned().collect();
        match self.give_up(&partitions) {
            Err(error) if self.settings.home == Home::Group => Err(Error::LastCommit(error)),
            // The database has the positions, and the failure of their copy is logged.
            _ => Ok(()),
        }
    }

    fn poll_until_stopped(&mut self) -> Result<(), Error> {
        let mut tick_due = Instant::now();
        while self.shared.with(|dispatch| dispatch.outcome.is_none()) {
            if tick_due <= Instant::now() {
                self.poll_group()?;
                self.locate()?;
                self.committer.tick()?;
                self.shared.with(|dispatch| dispatch.release_delayed(Instant::now()));
                self.report_stuck();
                tick_due = Instant::now() + TICK;
            }
            if self.read()? == 0 {
                thread::park_timeout(tick_due.saturating_duration_since(Instant::now()));
            }
        }
        Ok(())
    }

    fn poll_group(&mut self) -> Result<(), Error> {
        // With a timeout of 0, a poll would serve only one log line or statistic.
        match self.client.poll(Duration::from_millis(1)) {
            None => {}
            Some(Err(error)) if is_fatal(&error) => return Err(error.into()),
            Some(Err(error)) => log::warn!("the consumer continues after an error: {error}"),
            Some(Ok(message)) => {
                let partition = Partition::new(message.topic(), message.partition());
                return Err(Error::Thread(format!("a record of {partition} arrived outside its queue")));
            }
        }
        match self.client.context().take_rebalance() {
            None => Ok(()),
            Some(Rebalance::Assign(list)) => self.assign(list),
            Some(Rebalance::Revoke(list)) => {
                let partitions: Vec<_> = entries(&list).into_iter().map(|(partition, _)| partition).collect();
                // A failed commit is logged and counted, and the next owner repeats the records.
                let _ = self.give_up(&partitions);
                Ok(Rebalance::Revoke(list).apply(&self.client)?)
            }
        }
    }

    /// The partitions stay paused until `locate` has replaced their offset of 0.
    fn assign(&mut self, mut list: TopicPartitionList) -> Result<(), Error> {
        self.committer.on_assignment();
        for (partition, _) in entries(&list) {
            let queue = self.client.split_partition_queue(partition.topic(), partition.index());
            let mut queue = queue.ok_or(KafkaError::Rebalance(Code::UnknownPartition))?;
            let poller = thread::current();
            queue.set_nonempty_callback(move || poller.unpark());
            self.shared.with(|dispatch| dispatch.assign(&partition));
            self.sources.insert(partition, Source { queue, reported: None });
        }
        list.set_all_offsets(Offset::Offset(0))?;
        self.client.pause(&list)?;
        Ok(Rebalance::Assign(list).apply(&self.client)?)
    }

    /// Drains the partitions and commits, unless they are lost. Returns the result of the commit.
    fn give_up(&mut self, partitions: &[Partition]) -> Result<(), KafkaError> {
        self.shared.with(|dispatch| partitions.iter().for_each(|partition| dispatch.drain(partition)));
        let deadline = Instant::now() + self.settings.options.drain_timeout;
        while !self.committer.is_fenced() && Instant::now() < deadline {
            let drained = self.shared.ask_or_watch(|dispatch| {
                usize::from(partitions.iter().all(|partition| dispatch.in_work(partition) == 0))
            });
            if drained > 0 {
                break;
            }
            thread::park_timeout(TICK);
        }
        let result = self.committer.commit_last();
        let lost = if self.committer.is_fenced() { partitions.len() } else { 0 };
        if lost > 0 {
            log::warn!("the consumer lost {lost} partitions; their next owner repeats what is not committed");
        }
        self.shared.with(|dispatch| {
            dispatch.totals.lost_partitions += lost as u64;
            partitions.iter().for_each(|partition| dispatch.revoke(partition));
        });
        self.sources.retain(|partition, _| !partitions.contains(partition));
        result
    }

    fn locate(&mut self) -> Result<(), Error> {
        let waiting = self.shared.with(|dispatch| dispatch.to_locate());
        if waiting.is_empty() || Instant::now() < self.locate_due {
            return Ok(());
        }
        match locate(&self.client, &self.settings, &waiting) {
            Ok(located) => self.shared.with(|dispatch| {
                located.iter().for_each(|it| dispatch.located(&it.partition, it.offset, it.committed));
            }),
            Err(Error::Kafka(error)) if !is_fatal(&error) => {
                log::warn!("the consumer will ask again where its partitions start: {error}");
                self.locate_due = Instant::now() + LOCATE_BACKOFF;
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Delivers what the windows have room for, and returns the number of records.
    fn read(&self) -> Result<usize, Error> {
        let mut count = 0;
        for (partition, source) in &self.sources {
            let room = self.shared.ask_or_watch(|dispatch| dispatch.tracker.room(partition));
            let (mut messages, mut result) = (Vec::new(), Ok(()));
            while messages.len() < room.min(MAX_READ) && result.is_ok() {
                match source.queue.poll(Duration::ZERO) {
                    None => break,
                    Some(Ok(message)) => messages.push(message.detach()),
                    Some(Err(error)) => result = check_fetch_error(partition, error),
                }
            }
            count += messages.len();
            let now = Instant::now();
            self.shared
                .with(|dispatch| messages.into_iter().for_each(|it| dispatch.deliver(partition, it, now)));
            result?;
        }
        Ok(count)
    }

    fn report_stuck(&mut self) {
        if Instant::now() < self.alarm_due {
            return;
        }
        self.alarm_due = Instant::now() + ALARM_INTERVAL;
        for (partition, source) in &mut self.sources {
            let status = self.shared.with(|dispatch| dispatch.tracker.status(partition));
            let Some(oldest) = status.and_then(|status| status.oldest) else { continue };
            let age = oldest.delivered_at.elapsed();
            if age >= self.settings.options.stuck_after && source.reported != Some(oldest.offset) {
                source.reported = Some(oldest.offset);
                log::warn!(
                    "the record at offset {} of {partition} is unfinished after {} s, and holds back {} records",
                    oldest.offset,
                    age.as_secs(),
                    oldest.records_behind
                );
            }
        }
    }
}

impl<C: ClientContext> Drop for Poller<C> {
    fn drop(&mut self) {
        self.client.context().close();
    }
}

/// Fails if the consumer must not continue after an error in the queue of a partition.
fn check_fetch_error(partition: &Partition, error: KafkaError) -> Result<(), Error> {
    match error.rdkafka_error_code() {
        _ if is_fatal(&error) => Err(error.into()),
        _ if matches!(error, KafkaError::PartitionEOF(_)) => Ok(()),
        Some(Code::AutoOffsetReset | Code::LogTruncation) => Err(Error::OutOfRange(partition.clone())),
        Some(
            Code::BadMessage | Code::BadCompression | Code::NotImplemented | Code::CriticalSystemResource,
        ) => Err(Error::Unreadable { partition: partition.clone(), source: error }),
        _ => {
            log::warn!("the consumer continues after an error of {partition}: {error}");
            Ok(())
        }
    }
}
