//! The latest answers about a cluster's brokers and topics, which spare a command many round trips.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use milepost_wire::ErrorCode;

use crate::metadata::Metadata;

/// For how long an answer is used. By default, Kafka takes longer to replace a leader that has fallen silent.
const AGE_MAX: Duration = Duration::from_secs(5);
/// The most answers to Metadata that are kept.
const ANSWERS_MAX: usize = 8;

#[derive(Debug, Default)]
pub(crate) struct MetadataCache {
    /// The answers with their times, the newest first. No topic is in two of them.
    answers: VecDeque<(Instant, Metadata)>,
    broker_settings: Option<(Instant, BTreeMap<String, String>)>,
}

impl MetadataCache {
    pub(crate) fn clear(&mut self) {
        *self = Self::default();
    }

    /// Adds an answer, and drops the earlier ones that it may contradict.
    pub(crate) fn insert(&mut self, metadata: Metadata, now: Instant) {
        if self.answers.front().is_some_and(|(_, last)| last.cluster_id != metadata.cluster_id) {
            self.clear();
        }
        self.answers.retain(|(time, earlier)| is_recent(*time, now) && !overlap(earlier, &metadata));
        self.answers.push_front((now, metadata));
        self.answers.truncate(ANSWERS_MAX);
    }

    /// Returns a recent answer in which all these topics exist. It may have further topics.
    pub(crate) fn get(&self, topics: &[&str], now: Instant) -> Option<&Metadata> {
        let (time, metadata) = self.answers.iter().find(|(_, metadata)| covers(metadata, topics))?;
        is_recent(*time, now).then_some(metadata)
    }

    pub(crate) fn set_broker_settings(&mut self, settings: BTreeMap<String, String>, now: Instant) {
        self.broker_settings = Some((now, settings));
    }

    pub(crate) fn broker_settings(&self, now: Instant) -> Option<&BTreeMap<String, String>> {
        let (time, settings) = self.broker_settings.as_ref()?;
        is_recent(*time, now).then_some(settings)
    }
}

fn is_recent(time: Instant, now: Instant) -> bool {
    now.saturating_duration_since(time) < AGE_MAX
}

fn covers(metadata: &Metadata, topics: &[&str]) -> bool {
    // In an answer about topics, a milepost cluster also lists its absent servers.
    if topics.is_empty() {
        return metadata.topics.is_empty();
    }
    topics.iter().all(|name| metadata.topic(name).is_some_and(|topic| topic.error == ErrorCode::None))
}

/// Whether two answers share a topic, or are both only about the brokers.
fn overlap(earlier: &Metadata, later: &Metadata) -> bool {
    if later.topics.is_empty() {
        return earlier.topics.is_empty();
    }
    later.topics.iter().any(|topic| earlier.topic(&topic.name).is_some())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::TopicMetadata;

    fn answer(cluster_id: &str, names: &[&str], error: ErrorCode) -> Metadata {
        let topic = |name: &&str| TopicMetadata {
            name: (*name).to_owned(),
            id: None,
            is_internal: false,
            error,
            partitions: Vec::new(),
        };
        Metadata {
            cluster_id: Some(cluster_id.to_owned()),
            topics: names.iter().map(topic).collect(),
            ..Metadata::default()
        }
    }

    #[test]
    fn an_answer_serves_its_own_topics_until_it_is_old() {
        let now = Instant::now();
        let mut cache = MetadataCache::default();
        cache.insert(answer("one", &["a", "b"], ErrorCode::None), now);
        assert!(cache.get(&["b"], now).is_some());
        assert!(cache.get(&["b", "c"], now).is_none());
        assert!(cache.get(&[], now).is_none());
        assert!(cache.get(&["b"], now + AGE_MAX).is_none());
    }

    #[test]
    fn a_deleted_topic_or_another_cluster_ends_earlier_answers() {
        let now = Instant::now();
        for later in
            [answer("one", &["a"], ErrorCode::UnknownTopicOrPartition), answer("two", &[], ErrorCode::None)]
        {
            let mut cache = MetadataCache::default();
            cache.insert(answer("one", &["a", "b"], ErrorCode::None), now);
            cache.insert(later, now);
            assert!(cache.get(&["a"], now).is_none());
        }
    }
}
