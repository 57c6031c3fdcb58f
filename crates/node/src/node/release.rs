//! What follows when records become durable or a deadline passes: high watermarks move, responses are sent.

use milepost_log::Ended;
use milepost_metadata::MetadataChange;
use milepost_model::{Budget, DeletedTopic, Instant, Now, OffsetsWithoutTopicId, TopicPartition};

use super::fetch_waits::WakeReason;
use super::{Edge, Node, Phase};

/// Counts the sweeps for expired data that the coordinators skipped because of the clock, to log each once.
#[derive(Debug, Default)]
pub(super) struct SkippedSweeps(u64);

impl SkippedSweeps {
    /// `skipped`: the count since the start.
    pub(super) fn log(&mut self, skipped: u64, what: &str) {
        if skipped > self.0 {
            tracing::info!(
                coordinators = skipped - self.0,
                "not expiring {what} yet: the server has just started, or the wall clock has just been changed"
            );
            self.0 = skipped;
        }
    }
}

/// The budgets of one step.
pub(super) struct Budgets<'a> {
    /// For work that no client waits for.
    pub(super) upkeep: Budget<'a>,
    /// For requests whose wait has ended.
    pub(super) waits: Budget<'a>,
}

impl Node {
    /// Handles what the storage has completed.
    pub(super) fn complete(
        &mut self,
        now: Now,
        clock: &dyn Fn() -> Instant,
        budgets: &mut Budgets<'_>,
        done: &mut dyn FnMut(&'static str),
    ) {
        let Some(owned) = &mut self.ownership else { return };
        let progress = owned.logs.poll_within(now, &mut budgets.upkeep);
        owned.round_times.note_polled(&owned.logs, clock);
        done("writing segments and checkpoints");
        match progress.ended {
            None => {}
            Some(Ended::Poisoned(reason)) => return self.fail(reason),
            Some(Ended::Fenced) => {
                self.end_ownership(now);
                return done("the end of the ownership");
            }
        }
        owned.history.note_progress(&progress, now.monotonic);
        self.resume_downloaded(&progress.downloaded);
        if progress.advanced.is_empty() {
            self.continue_woken(&mut budgets.waits);
            return done("answering requests");
        }
        done("answering requests");
        self.apply_metadata(now, &mut budgets.upkeep);
        done("changes of topics");
        for partition in &progress.advanced {
            self.release_partition(now, *partition);
        }
        if let Some(owned) = &mut self.ownership {
            owned.waits.fetches.wake(&progress.advanced, WakeReason::Growth);
            owned.release_coordinators(&progress.advanced);
        }
        self.continue_woken(&mut budgets.waits);
        self.release_answers(now);
        done("answering requests");
    }

    /// Wakes the fetches and the loading coordinators that waited for a download of old records.
    fn resume_downloaded(&mut self, downloaded: &[TopicPartition]) {
        let Some(owned) = &mut self.ownership else { return };
        owned.waits.fetches.wake(downloaded, WakeReason::Download);
        owned.coordinators.on_downloaded(downloaded);
        if let Some(transactions) = &mut owned.transactions {
            transactions.on_downloaded(downloaded);
        }
    }

    fn release_partition(&mut self, now: Now, partition: TopicPartition) {
        let log = self.ownership.as_ref().and_then(|owned| owned.logs.log(partition));
        let Some((start, end)) = log.map(|log| (log.log_start_offset(), log.high_watermark())) else {
            return;
        };
        self.finish_disk_waits(now, partition, Edge::End, end);
        self.finish_disk_waits(now, partition, Edge::Start, start);
        self.advance_markers(now, partition, end);
    }

    /// Applies the metadata that became durable, before the requests that wait for it get their responses.
    fn apply_metadata(&mut self, now: Now, budget: &mut Budget<'_>) {
        let Some(owned) = &mut self.ownership else { return };
        let changes = owned.metadata.on_durable(&owned.logs);
        if changes.contains(&MetadataChange::BrokerConfigsChanged) {
            self.apply_changed_settings();
        }
        let Some(owned) = &mut self.ownership else { return };
        owned.update_cluster_topics(&changes, &self.settings.values);
        if !owned.metadata.has_pending() {
            self.logins.awaits_records = false;
        }
        self.disconnect_deleted_users(&changes);
        if !changes.is_empty() {
            self.adjust_history(now);
        }
        changes.into_iter().for_each(|change| self.apply_change(now, change, budget));
        self.update_topic_logs(now, budget);
    }

    fn apply_change(&mut self, now: Now, change: MetadataChange, budget: &mut Budget<'_>) {
        let Some(owned) = &mut self.ownership else { return };
        match change {
            MetadataChange::TopicCreated(topic) | MetadataChange::TopicChanged { after: topic, .. } => {
                owned.topic_logs.open(topic.id);
            }
            MetadataChange::TopicDeleted(topic) => {
                let deleted = DeletedTopic {
                    name: topic.name.clone(),
                    id: topic.id,
                    without_topic_id: OffsetsWithoutTopicId::Delete,
                };
                owned.history.note_topic_deleted(&topic.name, now);
                owned.topic_logs.delete(topic);
                owned.coordinators.on_topics_deleted(&mut owned.logs, now, &[deleted].into(), budget);
            }
            MetadataChange::ProducerIdsTaken { to, .. } => owned.producer_ids.reserved(to),
            MetadataChange::ClientQuotasChanged(quotas) => self.quotas.change_limits(quotas),
            // Every request looks at the present ACLs, and every login at the present credentials. The settings of the broker have
            // changed before, and the connections of deleted users are closed.
            MetadataChange::AclsChanged
            | MetadataChange::CredentialsChanged
            | MetadataChange::CredentialDeleted(..)
            | MetadataChange::GroupConfigsChanged(_)
            | MetadataChange::BrokerConfigsChanged
            | MetadataChange::ClusterChanged
            | MetadataChange::ClusterIdChosen => {}
        }
    }

    /// Does what is due: ends the waits whose time is up, and lets the coordinators act.
    pub(super) fn expire(&mut self, now: Now, budgets: &mut Budgets<'_>, done: &mut dyn FnMut(&'static str)) {
        let Budgets { upkeep: budget, waits } = budgets;
        self.end_due_waits(now, waits);
        self.expire_unproven(now, waits);
        done("answering requests");
        let room = self.room();
        // A stop and a hand-over wait until nothing is written any more.
        let may_write = self.phase == Phase::Running && !self.membership.is_paused;
        if let Some(owned) = &mut self.ownership {
            if may_write {
                owned.metadata.store_time(&mut owned.logs, now);
            }
            owned.coordinators.set_room(room);
            owned.expire_groups(now, budget);
            done("deadlines of groups");
            owned.expire_transactions(now, budget);
            done("deadlines of transactions");
            owned.check_if_due(now.monotonic);
        }
        if may_write {
            self.keep_roster(now);
        }
        self.check_store(now.monotonic);
        self.write_due_markers(now, budget);
        done("writing markers");
    }
}
