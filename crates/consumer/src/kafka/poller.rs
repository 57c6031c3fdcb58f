//! The thread that polls the client, and hands partitions over. It neither runs the caller's work nor waits for it or for a
//! broker, so nothing can make it exceed `max.poll.interval.ms` or the deadline of a stop.

use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{mem, thread};

use rdkafka::consumer::Consumer as _;
use rdkafka::error::RDKafkaErrorCode as Code;
use rdkafka::{ClientContext, Message, Offset, TopicPartitionList};

use super::call::Call;
use super::committer::Committer;
use super::context::{Client, Rebalance};
use super::dead_letters::DeadLetters;
use super::error::{Error, is_fatal};
use super::lists::entries;
use super::locate::Locator;
use super::problem_log::Subject;
use super::reader::Reader;
use super::settings::{CALL_TIMEOUT, Deadlines, Home, Settings};
use super::shared::Shared;
use super::status::Undone;
use crate::Partition;

/// How often the thread looks at the group, the hand-overs and the delayed jobs. Records and answers wake it at once.
const TICK: Duration = Duration::from_millis(50);
/// How often the thread looks for stuck partitions.
const ALARM_INTERVAL: Duration = Duration::from_secs(1);
/// A shorter revocation is not worth the connections of a second client.
const STAND_IN_DELAY: Duration = Duration::from_millis(300);
/// When a member that never got a partition says so. With `group.protocol=consumer`, a wrong topic causes no error.
const UNASSIGNED_DELAY: Duration = Duration::from_secs(15);

/// Partitions that are drained, committed and then given up.
struct HandOver {
    partitions: Vec<Partition>,
    deadlines: Deadlines,
}

pub(super) struct Poller<C: ClientContext + 'static> {
    reader: Reader<C>,
    locator: Locator<C>,
    committer: Committer<C>,
    dead_letters: DeadLetters<C>,
    client: Arc<Client<C>>,
    shared: Arc<Shared>,
    settings: Arc<Settings>,
    /// The group waits for this one.
    revocation: Option<(HandOver, TopicPartitionList)>,
    /// What is left undone since the stop began. `None` before that.
    undone: Option<Undone>,
    alarm_due: Instant,
    unassigned_due: Option<Instant>,
}

impl<C: ClientContext + 'static> Poller<C> {
    pub(super) fn new(client: Arc<Client<C>>, shared: Arc<Shared>, settings: Arc<Settings>) -> Self {
        Self {
            reader: Reader::new(Arc::clone(&client), Arc::clone(&shared)),
            locator: Locator::new(Arc::clone(&client), Arc::clone(&shared), Arc::clone(&settings)),
            committer: Committer::new(Arc::clone(&client), Arc::clone(&shared), &settings),
            dead_letters: DeadLetters::new(),
            client,
            shared,
            settings,
            revocation: None,
            undone: None,
            alarm_due: Instant::now(),
            unassigned_due: Some(Instant::now() + UNASSIGNED_DELAY),
        }
    }

    /// Runs until the consumer is to stop, gives its partitions up, and leaves the group.
    pub(super) fn run(mut self) -> Result<(), Error> {
        let shared = Arc::clone(&self.shared);
        let note = |result| shared.with(|dispatch| dispatch.stop(result));
        note(self.poll_until_stopped());

        // The member keeps polling, because a commit that crosses a rebalance succeeds only after it.
        self.undone = Some(Undone::default());
        let usual = Deadlines::after(self.settings.options.drain_timeout, CALL_TIMEOUT);
        let mut stop = self.drain(self.reader.partitions(), usual);
        loop {
            stop.deadlines = shared.with(|dispatch| dispatch.stop_by).unwrap_or(usual);
            note(self.send_letters());
            note(self.committer.collect());
            note(self.poll_group());
            if self.advance(&stop) {
                break;
            }
            note(self.committer.send());
            thread::park_timeout(TICK);
        }
        let is_committed = shared.with(|dispatch| dispatch.is_committed(&stop.partitions));
        // With a database, the group has only a copy.
        let has_failed = !is_committed && !self.committer.is_fenced() && self.settings.home == Home::Group;
        let failure = has_failed.then(|| Error::LastCommit(self.committer.failure()));
        note(self.end_revocation());
        note(self.give_up(&stop.partitions));

        let mut undone = self.undone.take().unwrap_or_default();
        undone.may_be_member = !self.leave()?.ends_by(stop.deadlines.end.min(Instant::now() + CALL_TIMEOUT));
        shared.with(|dispatch| {
            if undone != Undone::default() {
                dispatch.totals.undone = Some(undone.clone());
                let error = Error::Undone(undone);
                dispatch.totals.alarm(error.to_string(), Instant::now());
                if dispatch.stop_by.is_some() {
                    return Err(error);
                }
            }
            failure.map_or(Ok(()), Err)
        })
    }

    /// Dropping the client leaves the group. Calls that wait for a broker still share it.
    fn leave(self) -> Result<Call<()>, Error> {
        let client = Arc::clone(&self.client);
        Call::start("consumer-close", move || {
            drop(self);
            while Arc::strong_count(&client) > 1 {
                thread::sleep(TICK);
            }
            drop(client);
        })
    }

    fn poll_until_stopped(&mut self) -> Result<(), Error> {
        let mut tick_due = Instant::now();
        while self.shared.with(|dispatch| dispatch.outcome.is_none()) {
            self.committer.collect()?;
            self.locator.collect()?.into_iter().for_each(|located| self.reader.begin(located));
            if tick_due <= Instant::now() {
                self.poll_group()?;
                self.locator.ask()?;
                self.committer.send()?;
                self.raise_alarms();
                tick_due = Instant::now() + TICK;
            }
            self.send_letters()?;
            self.shared.with(|dispatch| dispatch.release_delayed(Instant::now()));
            let count = self.reader.read()?;
            self.shared.wake_gatherers();
            if count == 0 {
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
            Some(Err(error)) => {
                let mut reason = self.client.context().take_reason().unwrap_or_else(|| error.to_string());
                if error.rdkafka_error_code() == Some(Code::AllBrokersDown) {
                    let brokers = self.settings.config.get("bootstrap.servers").unwrap_or_default();
                    reason += &format!("; check bootstrap.servers ({brokers}) and the security settings");
                }
                self.shared.warn(Subject::Client, format!("the consumer continues after an error: {reason}"));
            }
            Some(Ok(message)) => {
                let partition = Partition::new(message.topic(), message.partition());
                return Err(Error::Thread(format!("a record of {partition} arrived outside its queue")));
            }
        }
        if let Some(rebalance) = self.client.context().take_rebalance() {
            self.end_revocation()?;
            match rebalance {
                Rebalance::Assign(list) => self.assign(list)?,
                Rebalance::Revoke(list) => {
                    let partitions = entries(&list).into_iter().map(|(partition, _)| partition).collect();
                    let deadlines =
                        Deadlines::after(self.settings.options.drain_timeout, self.settings.commit_timeout);
                    self.revocation = Some((self.drain(partitions, deadlines), list));
                    self.committer.revoking_since = Some(Instant::now());
                }
            }
        }
        let Some(revocation) = self.revocation.take() else { return Ok(()) };
        let is_over = self.advance(&revocation.0);
        self.revocation = Some(revocation);
        if is_over {
            return self.end_revocation();
        }
        if self.committer.revoking_since.is_some_and(|since| since.elapsed() >= STAND_IN_DELAY)
            && let Err(error) = self.reader.run_stand_in(&self.settings)
        {
            self.shared.warn(
                Subject::Client,
                format!("the other partitions may have to wait for a hand-over: {error}"),
            );
        }
        Ok(())
    }

    /// The partitions stay paused until the locator has replaced their offset of 0. A stopping consumer never does that.
    fn assign(&mut self, mut list: TopicPartitionList) -> Result<(), Error> {
        self.committer.on_assignment();
        for (partition, _) in entries(&list) {
            self.unassigned_due = None;
            if self.undone.is_none() {
                self.shared.with(|dispatch| dispatch.assign(&partition, Instant::now()));
            }
            self.reader.add(partition)?;
        }
        list.set_all_offsets(Offset::Offset(0))?;
        self.client.pause(&list)?;
        Ok(Rebalance::Assign(list).apply(&self.client)?)
    }

    fn drain(&self, partitions: Vec<Partition>, deadlines: Deadlines) -> HandOver {
        let positions = self.client.position();
        self.shared.with(|dispatch| {
            match positions {
                Ok(list) => dispatch.catch_up(&entries(&list), Instant::now()),
                Err(error) => dispatch.stop(Err(error.into())),
            }
            partitions.iter().for_each(|partition| dispatch.drain(partition));
        });
        HandOver { partitions, deadlines }
    }

    /// Asks for a commit once the work is back. Returns whether there is nothing more to wait for.
    fn advance(&mut self, HandOver { partitions, deadlines }: &HandOver) -> bool {
        let now = Instant::now();
        if self.committer.is_fenced() || deadlines.end <= now {
            return true;
        }
        if now < deadlines.drain && !self.shared.with(|dispatch| dispatch.is_drained(partitions, now)) {
            return false;
        }
        let is_over =
            self.committer.is_broken || self.shared.with(|dispatch| dispatch.is_committed(partitions));
        if !is_over {
            self.committer.hurry();
        }
        is_over
    }

    fn end_revocation(&mut self) -> Result<(), Error> {
        let Some((hand_over, list)) = self.revocation.take() else { return Ok(()) };
        self.committer.revoking_since = None;
        let result = self.give_up(&hand_over.partitions);
        Rebalance::Revoke(list).apply(&self.client)?;
        result
    }

    fn give_up(&mut self, partitions: &[Partition]) -> Result<(), Error> {
        let owned = self.reader.partitions().iter().filter(|it| partitions.contains(it)).count();
        let lost = if self.committer.is_fenced() { owned } else { 0 };
        self.shared.with(|dispatch| {
            let undone = dispatch.give_up(partitions);
            dispatch.totals.lost_partitions += lost as u64;
            if let Some(total) = &mut self.undone {
                total.in_work += undone.in_work;
                total.uncommitted.extend(undone.uncommitted);
            } else if lost > 0 {
                let text = format!(
                    "the consumer lost {lost} partitions; their next owner repeats what is not committed"
                );
                dispatch.totals.alarm(text, Instant::now());
            } else if undone != Undone::default() {
                dispatch.totals.alarm(format!("a hand-over is incomplete: {undone}"), Instant::now());
            }
        });
        self.reader.remove(partitions)
    }

    fn send_letters(&mut self) -> Result<(), Error> {
        for letter in self.shared.with(|dispatch| mem::take(&mut dispatch.letters)) {
            self.dead_letters.send(&self.shared, &self.settings, self.client.context(), letter)?;
        }
        Ok(())
    }

    fn raise_alarms(&mut self) {
        let now = Instant::now();
        if self.alarm_due <= now {
            self.alarm_due = now + ALARM_INTERVAL;
            self.shared.with(|dispatch| dispatch.find_stuck(now));
            self.shared.with(|dispatch| dispatch.totals.log_due_summaries(now));
        }
        if self.unassigned_due.take_if(|due| *due <= now).is_some() {
            let text = format!(
                "the consumer has no partition of {:?} after {} s; unless other members have them all, check the brokers \
                 and the topics",
                self.settings.topics,
                UNASSIGNED_DELAY.as_secs()
            );
            self.shared.with(|dispatch| dispatch.totals.alarm(text, now));
        }
    }
}

impl<C: ClientContext> Drop for Poller<C> {
    fn drop(&mut self) {
        self.client.context().close();
        // After a panic, the client would wait for this without end.
        if let Some(Err(error)) =
            self.revocation.take().map(|(_, list)| Rebalance::Revoke(list).apply(&self.client))
        {
            log::warn!("the consumer could not give its partitions back: {error}");
        }
    }
}
