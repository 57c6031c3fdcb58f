//! One ownership of the journal: everything that ends when another server takes the journal over.
//!
//! Connections live as long as the process. Logs, metadata, coordinators and all waiting requests live as long as an ownership.
//! [`Node::acquire`] creates them as one value, and [`Node::end_ownership`] gives them up as one value. Without an ownership the node
//! still answers: it names the topics that it knows, without leaders, and refuses everything else with the codes on which clients
//! look for the new owner.

use milepost_coordinator::{Coordinators, LoadJob, LoadJobResult};
use milepost_groups::Groups;
use milepost_log::LogSet;
use milepost_metadata::{MetadataImage, MetadataLog};
use milepost_model::{Budget, Instant, LeaderEpoch, Now, Shard, TopicPartition};
use milepost_transactions::Transactions;

use super::history::History;
use super::markers::MarkerWrites;
use super::release::SkippedSweeps;
use super::round_times::RoundTimes;
use super::topic_logs::TopicLogs;
use super::waits::{End, Waits};
use super::{Node, Phase};
use crate::fetch_sessions::FetchSessions;
use crate::producer_ids::ProducerIds;

/// How often an owner checks whether the journal still belongs to it, in milliseconds. Otherwise an owner that was replaced could keep
/// the members of groups that never commit.
pub(super) const OWNERSHIP_CHECK_MS: u64 = 10_000;

/// The state of an owner.
pub(super) struct Ownership {
    pub(super) logs: LogSet,
    pub(super) round_times: RoundTimes,
    pub(super) metadata: MetadataLog,
    pub(super) coordinators: Coordinators<Groups>,
    /// `None` until `__transaction_state` exists.
    pub(super) transactions: Option<Coordinators<Transactions>>,
    pub(super) markers: MarkerWrites,
    pub(super) history: History,
    pub(super) waits: Waits,
    pub(super) fetch_sessions: FetchSessions,
    pub(super) producer_ids: ProducerIds,
    pub(super) skipped_offset_sweeps: SkippedSweeps,
    pub(super) skipped_transaction_sweeps: SkippedSweeps,
    pub(super) topic_logs: TopicLogs,
    /// When the storage must be polled even if nothing happens.
    pub(super) next_poll: Instant,
    /// When the node checks whether it still owns the journal, even if no request needs that.
    pub(super) next_check: Instant,
}

/// What a node still knows after the end of an ownership.
#[derive(Debug, Default)]
pub(super) struct LastKnown {
    pub(super) image: MetadataImage,
    pub(super) leader_epoch: LeaderEpoch,
    /// The folder of the logs.
    pub(super) data_folder: String,
}

impl Ownership {
    /// Requests a proof of ownership if it is time for that. If another server has taken over, the next poll of the logs reports it.
    pub(super) fn check_if_due(&mut self, now: Instant) {
        if self.next_check <= now {
            self.next_check = now.plus_ms(OWNERSHIP_CHECK_MS);
            self.logs.confirm();
        }
    }

    /// Loads a part of the next coordinators.
    pub(super) fn load_step(&mut self, now: Now, max_bytes: usize, budget: &mut Budget<'_>) {
        self.coordinators.load_briefly(&mut self.logs, now, max_bytes, budget);
        if let Some(transactions) = &mut self.transactions {
            transactions.load_briefly(&mut self.logs, now, max_bytes, budget);
        }
    }

    /// Appends the open batches of the coordinators.
    pub(super) fn flush_coordinators(&mut self, now: Now) {
        self.coordinators.flush(&mut self.logs, now);
        if let Some(transactions) = &mut self.transactions {
            transactions.flush(&mut self.logs, now);
        }
    }

    /// Releases the answers of coordinators whose records are durable.
    pub(super) fn release_coordinators(&mut self, advanced: &[TopicPartition]) {
        self.coordinators.on_durable(&self.logs, advanced);
        if let Some(transactions) = &mut self.transactions {
            transactions.on_durable(&self.logs, advanced);
        }
    }

    /// Whether the coordinator of a transactional id is the one that this process loaded for `epoch`. If not, its requests no longer
    /// count.
    pub(super) fn leads_transaction(&self, transactional_id: &str, epoch: LeaderEpoch) -> bool {
        self.transactions.as_ref().is_some_and(|coordinators| {
            coordinators.leads(coordinators.partition_of(transactional_id).partition, epoch)
        })
    }

    /// Does what is due in groups.
    pub(super) fn expire_groups(&mut self, now: Now, budget: &mut Budget<'_>) {
        if is_due(&self.coordinators, now) {
            self.coordinators.on_deadline(&mut self.logs, now, budget);
            self.waits.patterns.may_have_scans = true;
            self.skipped_offset_sweeps.log(self.coordinators.counts().skipped_sweeps, "offsets");
        }
    }

    /// Does what is due in transactions.
    pub(super) fn expire_transactions(&mut self, now: Now, budget: &mut Budget<'_>) {
        if let Some(transactions) = &mut self.transactions
            && is_due(transactions, now)
        {
            transactions.on_deadline(&mut self.logs, now, budget);
            let skipped = transactions.counts().skipped_sweeps;
            self.skipped_transaction_sweeps.log(skipped, "transactions or transactional ids");
        }
    }

    /// Whether something is due in the coordinators that exceeded the budget of the last step.
    pub(super) fn has_due_coordinators(&self, now: Now) -> bool {
        is_due(&self.coordinators, now)
            || self.transactions.as_ref().is_some_and(|shards| is_due(shards, now))
    }

    /// Stops all coordinators. They refuse the requests that wait for them.
    pub(super) fn close_coordinators(&mut self) {
        self.coordinators.close(&mut self.logs);
        if let Some(transactions) = &mut self.transactions {
            transactions.close(&mut self.logs);
        }
    }

    pub(super) fn has_open_batches(&self) -> bool {
        self.coordinators.has_open_batches()
            || self.transactions.as_ref().is_some_and(Coordinators::has_open_batches)
    }

    pub(super) fn has_load_work(&self) -> bool {
        self.coordinators.has_load_work()
            || self.transactions.as_ref().is_some_and(Coordinators::has_load_work)
    }

    /// Whether clients cannot continue before some upkeep is done: a load, the logs of a new topic, markers, or writes of segments.
    pub(super) fn has_awaited_upkeep(&self, now: Now) -> bool {
        self.has_load_work()
            || !self.topic_logs.opening.is_empty()
            || self.markers.has_due(now.monotonic)
            || self.logs.is_behind_with_segments()
    }

    /// When something is due next.
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        let deadlines = [
            Some(self.next_poll),
            self.logs.next_deadline(),
            self.coordinators.next_deadline(),
            self.transactions.as_ref().and_then(Coordinators::next_deadline),
            self.markers.next_deadline(),
            self.history.next_deadline(),
            self.waits.next_deadline(),
        ];
        Instant::earliest(&deadlines)
    }
}

fn is_due<S: Shard>(shards: &Coordinators<S>, now: Now) -> bool {
    shards.next_deadline().is_some_and(|deadline| deadline <= now.monotonic)
}

impl Node {
    /// Whether this node leads partitions and coordinates groups.
    #[must_use]
    pub fn is_owner(&self) -> bool {
        self.ownership.is_some()
    }

    /// Whether this node has lost its journal and needs [`Node::acquire`].
    #[must_use]
    pub fn needs_journal(&self) -> bool {
        self.phase == Phase::Running && self.ownership.is_none() && self.opening.is_none()
    }

    /// A job that the loads of coordinators wait for. The driver calls [`LoadJob::run`] on any thread, and then [`Node::finish_load_job`].
    #[must_use]
    pub fn take_load_job(&mut self) -> Option<LoadJob> {
        let owned = self.ownership.as_mut()?;
        owned.coordinators.take_load_job().or_else(|| owned.transactions.as_mut()?.take_load_job())
    }

    /// Lets a load continue in the next step, if it still waits for this result.
    pub fn finish_load_job(&mut self, result: LoadJobResult) {
        let Some(owned) = &mut self.ownership else { return self.disposal.add(result) };
        match &mut owned.transactions {
            Some(transactions) if transactions.topic() == result.partition().topic => {
                transactions.finish_load_job(result);
            }
            _ => owned.coordinators.finish_load_job(result),
        }
    }

    /// The topics and settings that are durable, or were at the end of the last ownership.
    pub(super) fn image(&self) -> &MetadataImage {
        self.ownership.as_ref().map_or(&self.last_known.image, |owned| owned.metadata.image())
    }

    /// Another server owns the journal now. Responds to every request that waits, because none of them may be acknowledged any
    /// more, and drops the state of the owner.
    pub(super) fn end_ownership(&mut self, now: Now) {
        if self.is_owner() {
            tracing::warn!("another server has taken over the journal");
            self.drop_ownership(now);
            self.note_replaced();
        }
    }

    /// Ends the ownership, for whatever reason.
    pub(super) fn drop_ownership(&mut self, now: Now) {
        let Some(mut ended) = self.ownership.take() else { return };
        self.logins.awaits_records = false;
        let last_known = LastKnown {
            image: ended.metadata.take_image(),
            leader_epoch: ended.logs.leader_epoch(),
            data_folder: ended.logs.device().path,
        };
        self.disposal.add(std::mem::replace(&mut self.last_known, last_known));
        self.end_all(now, End::Fenced(&mut ended.waits));
        let Ownership { logs, metadata, coordinators, transactions, history, .. } = ended;
        self.disposal.add((logs, metadata, coordinators, transactions, history.into_large_parts()));
    }
}
