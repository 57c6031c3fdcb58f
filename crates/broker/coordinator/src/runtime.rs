//! The runtime of one shard.
//!
//! The path of a request: `submit` opens its ticket and lets the shard decide; `apply_outcome` adds the
//! records to the open batch, replays them and parks the replies; `flush` appends the batch; `on_durable`
//! releases the replies. [`crate::Coordinators`] calls all of this.

use std::sync::Arc;

use milepost_log::{LogSet, Space};
use milepost_model::{
    Budget, Counts, DependsOn, Instant, LeaderEpoch, Now, Offset, Origin, Outcome, Room, Shard, Ticket,
    TopicPartition, UntilDurable,
};

use crate::coordinators::MakeShard;
use crate::deletions::{Deletion, Deletions, Topics};
use crate::load::{Failure, Load, LoadProgress, Loaded};
use crate::output::{Discarded, Output};
use crate::tickets::Tickets;
use crate::write::{Active, Unwritten};
use crate::{Answer, Refusal, Settings};

/// How long the deletion of a topic is suspended after its records could not be written, in milliseconds.
pub(crate) const DELETION_RETRY_MS: u64 = 500;

/// What a shard is doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShardStatus<'a> {
    /// It is not served here: never loaded, or unloaded.
    Unloaded,
    /// It is being loaded.
    Loading,
    /// It serves requests.
    Active,
    /// Its log cannot be decoded. It stays in this state until it is loaded again.
    Failed(&'a Failure),
}

pub(crate) enum State<S> {
    Unloaded,
    Loading(Load<S>),
    Active(Active<S>),
    Failed(Failure),
}

/// The result of applying an outcome.
enum Applied {
    /// Its records are in the open batch or the log. What depends on them waits for this offset, or for none.
    Written(Option<Offset>),
    /// Nothing was written or replayed.
    Refused,
    /// The shard was discarded.
    Discarded,
}

/// One shard over one partition.
pub struct ShardRuntime<S: Shard> {
    pub(crate) id: TopicPartition,
    make: Arc<MakeShard<S>>,
    pub(crate) settings: Settings,
    /// The latest leader epoch of the partition that is known here.
    epoch: Option<LeaderEpoch>,
    pub(crate) state: State<S>,
    metadata: Arc<S::Metadata>,
    deletions: Deletions,
    tickets: Tickets<S::Reply>,
    /// Nobody gives up on an effect. If the shard is discarded, it requests its effects again after the load.
    effects: UntilDurable<S::Effect>,
    /// A write that was lost must not count (KAFKA-12660).
    counts: UntilDurable<S::Counts>,
    /// The size and duration of the last load.
    loaded: Option<Loaded>,
}

impl<S: Shard> ShardRuntime<S> {
    /// A shard that is not served yet. `make` creates an empty one for each load.
    pub(crate) fn new(id: TopicPartition, settings: Settings, make: Arc<MakeShard<S>>) -> Self {
        Self {
            id,
            make,
            settings,
            epoch: None,
            state: State::Unloaded,
            metadata: Arc::default(),
            deletions: Deletions::default(),
            tickets: Tickets::new(),
            effects: UntilDurable::default(),
            counts: UntilDurable::default(),
            loaded: None,
        }
    }

    /// The partition.
    pub fn id(&self) -> TopicPartition {
        self.id
    }

    /// What the shard is doing.
    pub fn status(&self) -> ShardStatus<'_> {
        match &self.state {
            State::Unloaded => ShardStatus::Unloaded,
            State::Active(active) if active.is_ready => ShardStatus::Active,
            State::Loading(_) | State::Active(_) => ShardStatus::Loading,
            State::Failed(failure) => ShardStatus::Failed(failure),
        }
    }

    /// The shard's state, to be counted; `None` unless it is active. It contains what is not durable yet, so
    /// nothing of it may reach a client.
    pub fn shard(&self) -> Option<&S> {
        match &self.state {
            State::Active(active) if active.is_ready => Some(&active.shard),
            _ => None,
        }
    }

    pub(crate) fn shard_mut(&mut self) -> Option<&mut S> {
        match &mut self.state {
            State::Active(active) if active.is_ready => Some(&mut active.shard),
            _ => None,
        }
    }

    /// The size and duration of the last load; `None` before the first is complete.
    pub fn loaded(&self) -> Option<Loaded> {
        self.loaded
    }

    /// About how much memory the shard takes, also while it is being loaded.
    pub(crate) fn size_bytes(&self) -> usize {
        match &self.state {
            State::Loading(load) => load.shard.size_bytes(),
            State::Active(active) => active.shard.size_bytes(),
            State::Unloaded | State::Failed(_) => 0,
        }
    }

    /// Passes the memory that is left to a shard that serves requests.
    pub(crate) fn set_room(&mut self, room: Room) {
        if let State::Active(active) = &mut self.state {
            active.shard.set_room(room);
        }
    }

    pub(crate) fn next_offset(&self) -> Option<Offset> {
        if let State::Active(active) = &self.state { Some(active.batch.next()) } else { None }
    }

    /// Whether [`ShardRuntime::flush`] has something to append.
    pub(crate) fn has_open_batch(&self) -> bool {
        matches!(&self.state, State::Active(active) if !active.batch.is_empty())
    }

    /// Begins to load the shard, because this process leads the partition since `epoch`. Whatever is known of
    /// an earlier epoch is discarded: another leader may have written since.
    pub(crate) fn load(&mut self, out: &mut Output<S>, logs: &mut LogSet, epoch: LeaderEpoch) {
        if self.accept_epoch(epoch) {
            self.stop(out, logs);
            self.state = State::Loading(Load::new((self.make)(self.id.partition, epoch)));
        }
    }

    /// Stops serving the shard, because another process leads the partition since `epoch`.
    pub(crate) fn unload(&mut self, out: &mut Output<S>, logs: &mut LogSet, epoch: LeaderEpoch) {
        if self.accept_epoch(epoch) {
            self.stop(out, logs);
        }
    }

    pub(crate) fn leads(&self, epoch: LeaderEpoch) -> bool {
        self.epoch == Some(epoch) && !matches!(self.state, State::Unloaded)
    }

    /// Notes the epoch of a change of leadership. `false`: a later change is known, so this one must be
    /// ignored.
    fn accept_epoch(&mut self, epoch: LeaderEpoch) -> bool {
        let is_new = self.epoch.is_none_or(|known| known < epoch);
        if is_new {
            self.epoch = Some(epoch);
        } else {
            tracing::info!(partition = %self.id, epoch = epoch.0, "ignored an old change of a coordinator's leadership");
        }
        is_new
    }

    /// Refuses every open ticket and drops the shard. Records that were not appended are lost, but none of
    /// them was acknowledged.
    pub(crate) fn stop(&mut self, out: &mut Output<S>, logs: &mut LogSet) {
        if let State::Loading(load) = &mut self.state {
            load.end(logs, self.id);
        }
        self.refuse_and_drop_held(out);
        self.deletions = Deletions::default();
        self.replace_state(out, State::Unloaded);
    }

    /// Changes the state. The driver drops the old one, because that may take long.
    fn replace_state(&mut self, out: &mut Output<S>, state: State<S>) {
        let old = std::mem::replace(&mut self.state, state);
        if matches!(old, State::Loading(_) | State::Active(_)) {
            out.discarded.push(Discarded::new(old));
        }
    }

    /// Discards a state that may differ from the log, and loads the shard again.
    pub(crate) fn discard_and_reload(&mut self, out: &mut Output<S>, reason: &str) {
        tracing::error!(partition = %self.id, reason, "discarding the state of a coordinator and loading it again");
        self.refuse_and_drop_held(out);
        self.deletions.repeat();
        let epoch = self.epoch.expect("a shard has a state only since it was loaded for an epoch");
        let load = Load::new((self.make)(self.id.partition, epoch));
        self.replace_state(out, State::Loading(load));
    }

    fn refuse_and_drop_held(&mut self, out: &mut Output<S>) {
        self.tickets.refuse_all(Refusal::NotCoordinator, &mut out.answers);
        self.effects = UntilDurable::default();
        self.counts = UntilDurable::default();
    }

    /// Reads up to about `max_bytes` of the log, at least one batch. At the end of the log the shard does
    /// what follows from its load, step by step, and then becomes active.
    pub(crate) fn load_step(
        &mut self,
        out: &mut Output<S>,
        logs: &mut LogSet,
        now: Now,
        max_bytes: usize,
        budget: &mut Budget<'_>,
    ) -> LoadProgress {
        if let State::Loading(load) = &mut self.state {
            match load.step(logs, self.id, now, max_bytes, budget) {
                Ok(LoadProgress::Finished) => self.finish_load(logs, now),
                Ok(progress) => return progress,
                Err(failure) => {
                    tracing::error!(%failure, "cannot load a coordinator; the groups or transactions in its partition are unavailable");
                    self.replace_state(out, State::Failed(failure));
                    self.deletions = Deletions::default();
                }
            }
        }
        self.prepare(out, logs, now, budget)
    }

    /// The load, while it reads the log.
    pub(crate) fn running_load(&mut self) -> Option<&mut Load<S>> {
        match &mut self.state {
            State::Loading(load) => Some(load),
            _ => None,
        }
    }

    fn finish_load(&mut self, logs: &LogSet, now: Now) {
        let State::Loading(load) = std::mem::replace(&mut self.state, State::Unloaded) else { return };
        let loaded = load.loaded(now);
        let Loaded { records, bytes, took_us } = loaded;
        if records > 0 {
            let took_ms = took_us / 1000;
            tracing::info!(partition = %self.id, records, bytes, took_ms, "loaded a coordinator");
        }
        self.loaded = Some(loaded);
        let mut active = Active::new(load.shard, logs, self.id);
        active.shard.on_metadata_changed(&self.metadata);
        self.state = State::Active(active);
    }

    /// Lets a loaded shard start its sessions and request its effects, within the budget of a step.
    fn prepare(
        &mut self,
        out: &mut Output<S>,
        logs: &mut LogSet,
        now: Now,
        budget: &mut Budget<'_>,
    ) -> LoadProgress {
        let State::Active(active) = &mut self.state else { return LoadProgress::Finished };
        if active.is_ready {
            return LoadProgress::Finished;
        }
        let outcome = active.shard.on_loaded(now, budget);
        self.apply_outcome(out, logs, now, outcome, None);
        if let State::Active(active) = &mut self.state {
            active.is_ready = !budget.is_exceeded();
            if !active.is_ready {
                return LoadProgress::More;
            }
        }
        self.remove_deleted_topics(out, logs, now, budget);
        LoadProgress::Finished
    }

    /// Passes a request to the shard. The answer follows at once or later.
    pub(crate) fn submit(
        &mut self,
        out: &mut Output<S>,
        logs: &mut LogSet,
        now: Now,
        ticket: Ticket,
        request: S::Request<'_>,
    ) {
        let is_full = self.tickets.len() >= self.settings.max_open_tickets;
        let refusal = match &mut self.state {
            State::Active(active) if active.is_ready && !is_full => {
                self.tickets.open(ticket);
                let outcome = active.shard.handle(now, ticket, request);
                self.apply_outcome(out, logs, now, outcome, Some(ticket));
                return;
            }
            State::Active(active) if active.is_ready => Refusal::Busy,
            State::Active(_) | State::Loading(_) => Refusal::Loading,
            State::Failed(_) | State::Unloaded => Refusal::NotCoordinator,
        };
        out.answers.push((ticket, Answer::Refused(refusal)));
    }

    /// Tells the shard that the cluster's metadata has changed. A shard that is being loaded learns of it
    /// before it serves.
    pub(crate) fn on_metadata_changed(&mut self, metadata: &Arc<S::Metadata>) {
        self.metadata = Arc::clone(metadata);
        if let State::Active(active) = &mut self.state {
            active.shard.on_metadata_changed(metadata);
        }
    }

    /// Removes what the shard stores about deleted topics: now as far as the budget allows, the rest at the
    /// next deadlines. A shard that is being loaded does it afterwards.
    pub(crate) fn on_topics_deleted(
        &mut self,
        out: &mut Output<S>,
        logs: &mut LogSet,
        now: Now,
        topics: &Topics,
        budget: &mut Budget<'_>,
    ) {
        if matches!(self.state, State::Loading(_) | State::Active(_)) {
            self.deletions.add(Arc::clone(topics));
            self.remove_deleted_topics(out, logs, now, budget);
        }
    }

    fn remove_deleted_topics(
        &mut self,
        out: &mut Output<S>,
        logs: &mut LogSet,
        now: Now,
        budget: &mut Budget<'_>,
    ) {
        while !budget.is_exceeded()
            && let State::Active(active) = &mut self.state
            && active.is_ready
            && let Some(mut deletion) = self.deletions.take_pending()
        {
            if logs.space() == Space::Full {
                // The shard would not notice that its records were refused, and would continue after them.
                return self.delete_later(now, deletion);
            }
            let outcome = active.shard.on_topics_deleted(now, &deletion.topics, budget);
            match self.apply_outcome(out, logs, now, outcome, None) {
                Applied::Written(until) => deletion.note_written(until),
                Applied::Refused => return self.delete_later(now, deletion),
                Applied::Discarded => return self.deletions.put_back(deletion),
            }
            if budget.is_exceeded() {
                self.deletions.put_back(deletion);
            } else {
                self.deletions.finish(deletion);
            }
        }
    }

    fn delete_later(&mut self, now: Now, deletion: Deletion) {
        if let State::Active(active) = &mut self.state {
            active.retry_at = Some(now.monotonic.plus_ms(DELETION_RETRY_MS));
        }
        self.deletions.put_back(deletion);
    }

    /// Writes and replays the records of an outcome, then passes on or holds its replies, effects and counts.
    /// If the records cannot be written, the replies become refusals, and the rest is dropped.
    fn apply_outcome(
        &mut self,
        out: &mut Output<S>,
        logs: &mut LogSet,
        now: Now,
        outcome: Outcome<S::Record, S::Reply, S::Effect, S::Counts>,
        asker: Option<Ticket>,
    ) -> Applied {
        let until = if outcome.records.is_empty() {
            self.dependency(logs, outcome.depends_on)
        } else {
            let written = match outcome.origin {
                Origin::Plain => self.write(out, logs, now, outcome.records, outcome.atomicity),
                Origin::Transactional(producer) => {
                    self.write_transactional(out, logs, now, outcome.records, producer)
                }
            };
            match written {
                Ok(last) => Some(last),
                Err(Unwritten::Refused(refusal)) => {
                    let answered = outcome.replies.into_iter().map(|(ticket, _)| ticket);
                    self.refuse(out, refusal, answered, asker);
                    return Applied::Refused;
                }
                Err(Unwritten::Broken(reason)) => {
                    self.discard_and_reload(out, &reason);
                    return Applied::Discarded;
                }
            }
        };
        let Some(last) = until else {
            out.effects.extend(outcome.effects);
            out.counts.add(outcome.counts);
            for (ticket, reply) in outcome.replies {
                self.tickets.answer(ticket, Answer::Reply(reply), &mut out.answers);
            }
            return Applied::Written(None);
        };
        for effect in outcome.effects {
            self.effects.hold(last, effect);
        }
        if !outcome.counts.is_empty() {
            self.counts.hold(last, outcome.counts);
        }
        let deadline = now.monotonic.plus_ms(self.settings.commit_timeout_ms);
        for (ticket, reply) in outcome.replies {
            self.tickets.park(ticket, reply, last, deadline);
        }
        Applied::Written(until)
    }

    /// The record that must become durable before an answer may leave; `None` if it may leave at once.
    fn dependency(&self, logs: &LogSet, depends_on: DependsOn) -> Option<Offset> {
        let State::Active(active) = &self.state else { return None };
        let last = match depends_on {
            DependsOn::Nothing => return None,
            DependsOn::Position(offset) => offset,
            DependsOn::ShardEnd => active.batch.next().plus(-1),
        };
        let is_durable = logs.log(self.id).is_some_and(|log| last < log.high_watermark());
        (!is_durable && last >= Offset::ZERO).then_some(last)
    }

    /// Refuses the tickets of an outcome that could not be written. The shard forgets the request.
    fn refuse(
        &mut self,
        out: &mut Output<S>,
        refusal: Refusal,
        answered: impl Iterator<Item = Ticket>,
        asker: Option<Ticket>,
    ) {
        for ticket in answered.chain(asker) {
            self.tickets.answer(ticket, Answer::Refused(refusal), &mut out.answers);
        }
        if let (State::Active(active), Some(ticket)) = (&mut self.state, asker) {
            active.shard.forget(ticket);
        }
    }

    /// Appends the open batch to the log, so that the next round takes it.
    pub(crate) fn flush(&mut self, out: &mut Output<S>, logs: &mut LogSet, now: Now) {
        let State::Active(active) = &mut self.state else { return };
        if let Err(Unwritten::Broken(reason)) = active.append(&mut out.compressor, logs, self.id, now) {
            self.discard_and_reload(out, &reason);
        }
    }

    /// Releases what depends on records that have become durable.
    pub(crate) fn on_durable(&mut self, out: &mut Output<S>, logs: &LogSet) {
        let Some(log) = logs.log(self.id) else { return };
        let high_watermark = log.high_watermark();
        self.tickets.release(high_watermark, &mut out.answers);
        out.effects.extend(self.effects.release(high_watermark));
        for counts in self.counts.release(high_watermark) {
            out.counts.add(counts);
        }
        self.deletions.on_durable(high_watermark);
    }

    /// When [`ShardRuntime::on_deadline`] has something to do next.
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        let State::Active(active) = &self.state else { return None };
        if !active.is_ready {
            return None;
        }
        let deletion = self.deletions.has_pending().then(|| active.retry_at.unwrap_or_default());
        Instant::earliest(&[active.shard.next_deadline(), deletion, self.tickets.next_deadline()])
    }

    /// Does what is due, as far as the budget allows: refuses requests that waited too long for the disk,
    /// removes what is stored about deleted topics, and lets the shard act. The records of each outcome are
    /// replayed before the next one is decided.
    pub(crate) fn on_deadline(
        &mut self,
        out: &mut Output<S>,
        logs: &mut LogSet,
        now: Now,
        budget: &mut Budget<'_>,
    ) {
        self.tickets.time_out(now.monotonic, budget, &mut out.answers);
        let State::Active(active) = &mut self.state else { return };
        active.retry_at = active.retry_at.filter(|retry_at| now.monotonic < *retry_at);
        if active.retry_at.is_none() {
            self.remove_deleted_topics(out, logs, now, budget);
        }
        let clock = logs.wall_clock(now);
        while !budget.is_exceeded()
            && let State::Active(active) = &mut self.state
            && active.is_ready
            && active.shard.next_deadline().is_some_and(|due| due <= now.monotonic)
        {
            let log_range = |partition| {
                let log = logs.log(partition).filter(|log| log.offline().is_none())?;
                Some(log.log_start_offset()..=log.log_end_offset())
            };
            let outcome = active.shard.on_deadline(now, clock, &log_range, budget);
            self.apply_outcome(out, logs, now, outcome, None);
        }
    }
}
