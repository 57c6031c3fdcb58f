//! Checks the timestamps of old records against the retention of their topic.

use std::cell::OnceCell;

use milepost_client::{Cluster, topics};
use milepost_doctor::{NEAR_PART, moment};
use milepost_kafka_admin::forecast::Deletion;
use milepost_model::Timestamp;

use crate::failure::say;

/// The retention of a topic, which is read at the first record with a timestamp in the past.
pub(super) struct RetentionCheck<'a> {
    topic: &'a str,
    /// Whether the user accepts records that retention deletes at once.
    is_accepted: bool,
    /// `None` if the topic deletes nothing by age, or does not tell.
    retention_ms: OnceCell<Option<i64>>,
    started: Timestamp,
    oldest: Timestamp,
}

impl<'a> RetentionCheck<'a> {
    pub(super) const fn new(topic: &'a str, is_accepted: bool, now: Timestamp) -> Self {
        Self { topic, is_accepted, retention_ms: OnceCell::new(), started: now, oldest: now }
    }

    /// Refuses a record that retention has passed.
    pub(super) fn admit(&mut self, cluster: &mut Cluster, timestamp: Timestamp) -> Result<(), String> {
        if timestamp >= self.started {
            return Ok(());
        }
        let topic = self.topic;
        let retention_ms = *self.retention_ms.get_or_init(|| read_retention_ms(cluster, topic, timestamp));
        let is_passed = retention_ms.is_some_and(|ms| timestamp.plus_ms(ms) <= cluster.clock().now());
        if is_passed && !self.is_accepted {
            return Err(format!(
                "the retention of {topic} has passed the timestamp {}, and would delete the record at once; \
                 add --new-timestamps, raise retention.ms, or add --accept retention",
                moment(timestamp)
            ));
        }
        self.oldest = self.oldest.min(timestamp);
        Ok(())
    }

    /// Warns if the oldest admitted record is in the last part of its retention.
    pub(super) fn warn_of_oldest(&self, now: Timestamp) {
        let Some(&Some(retention_ms)) = self.retention_ms.get() else { return };
        let deletion = self.oldest.plus_ms(retention_ms);
        if self.oldest == self.started || deletion > now.plus_ms(retention_ms / NEAR_PART) {
            return;
        }

        let when = if deletion <= now { "at once".to_owned() } else { format!("at {}", moment(deletion)) };
        say(&format!(
            "WARNING: the oldest record has the timestamp {}, so the retention of {} can delete it {when}; \
             if your consumers miss the records, produce them again with --new-timestamps",
            moment(self.oldest),
            self.topic
        ));
    }
}

/// Returns after what time the topic deletes records, and says so if that is unknown.
fn read_retention_ms(cluster: &mut Cluster, topic: &str, timestamp: Timestamp) -> Option<i64> {
    let stated = cluster.options().stated.topic_retention_ms(topic).map(Deletion::by_age);
    match (read_limits(cluster, topic), stated) {
        (Ok(limits), _) | (Err(_), Some(limits)) => limits.after_ms,
        (Err(error), None) => {
            say(&format!(
                "cannot check whether the retention of {topic} keeps records with the timestamp {} ({error}); \
                 that needs DescribeConfigs on the topic, or topic_retentions in the profile",
                moment(timestamp)
            ));
            None
        }
    }
}

/// Reads the limits by which the topic deletes records, or says why they are unknown.
fn read_limits(cluster: &mut Cluster, topic: &str) -> Result<Deletion, String> {
    let answers = topics::settings_of_topics(cluster, &[topic]);
    let answer = answers.and_then(|mut answers| answers.remove(topic).transpose());
    let settings = answer.map_err(|error| error.to_string())?.unwrap_or_default();

    // The broker replaces the producer's timestamps, so no limit applies to them.
    if settings.get("message.timestamp.type").is_some_and(|kind| kind == "LogAppendTime") {
        return Ok(Deletion::default());
    }
    Deletion::from_settings(&settings).ok_or_else(|| "the broker's answer lacks the retention".to_owned())
}
