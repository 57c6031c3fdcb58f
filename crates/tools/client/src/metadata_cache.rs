//! The latest answers about a cluster's brokers and topics, which spare a command many round trips.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use milepost_wire::ErrorCode;

use crate::error::ClientError;
use crate::metadata::{Metadata, TopicMetadata};

/// For how long leaders are used. By default, Kafka takes longer to replace one that has fallen silent.
pub(crate) const AGE_MAX: Duration = Duration::from_secs(5);
/// For how long the steps of one plan or check share an answer.
pub(crate) const PLAN_AGE_MAX: Duration = Duration::from_secs(60);

/// The settings of a broker, or why it has refused them.
type BrokerSettings = Result<BTreeMap<String, String>, ClientError>;

/// Each entry has the time of its answer. Only the topics of the last [`PLAN_AGE_MAX`] are kept.
#[derive(Debug, Default)]
pub(crate) struct MetadataCache {
    cluster_id: Option<String>,
    /// The last answer that was only about the brokers.
    brokers: Option<(Instant, Metadata)>,
    /// The brokers in the last answer about topics, in which a milepost cluster also lists its absent
    /// servers.
    brokers_of_topics: Metadata,
    topics: BTreeMap<String, (Instant, TopicMetadata)>,
    broker_settings: Option<(Instant, BrokerSettings)>,
}

impl MetadataCache {
    pub(crate) fn clear(&mut self) {
        *self = Self::default();
    }

    /// Adds an answer, which replaces what earlier ones have said about its topics.
    pub(crate) fn insert(&mut self, metadata: &Metadata, now: Instant) {
        if self.cluster_id != metadata.cluster_id {
            *self = Self { cluster_id: metadata.cluster_id.clone(), ..Self::default() };
        }
        if metadata.topics.is_empty() {
            self.brokers = Some((now, metadata.clone()));
            return;
        }

        self.brokers_of_topics = metadata.without_topics();
        self.topics.retain(|_, (time, _)| is_recent(*time, now, PLAN_AGE_MAX));
        for topic in &metadata.topics {
            if topic.error.is_retriable() && topic.error != ErrorCode::UnknownTopicOrPartition {
                self.topics.remove(&topic.name);
            } else {
                self.topics.insert(topic.name.clone(), (now, topic.clone()));
            }
        }
    }

    /// Returns the metadata of these topics, if there is a recent answer about each. It may say that a topic
    /// is missing or forbidden.
    pub(crate) fn get(&self, names: &[&str], now: Instant, age_max: Duration) -> Option<Metadata> {
        if names.is_empty() {
            let (time, brokers) = self.brokers.as_ref()?;
            return is_recent(*time, now, age_max).then(|| brokers.clone());
        }
        let mut metadata = self.brokers_of_topics.clone();
        for name in BTreeSet::from_iter(names) {
            let (time, topic) = self.topics.get(*name)?;
            if !is_recent(*time, now, age_max) {
                return None;
            }
            metadata.topics.push(topic.clone());
        }
        Some(metadata)
    }

    pub(crate) fn set_broker_settings(&mut self, settings: BrokerSettings, now: Instant) {
        self.broker_settings = Some((now, settings));
    }

    pub(crate) fn broker_settings(&self, now: Instant) -> Option<&BrokerSettings> {
        let (time, settings) = self.broker_settings.as_ref()?;
        is_recent(*time, now, PLAN_AGE_MAX).then_some(settings)
    }
}

fn is_recent(time: Instant, now: Instant, age_max: Duration) -> bool {
    now.saturating_duration_since(time) < age_max
}

#[cfg(test)]
mod tests {
    use super::*;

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
        cache.insert(&answer("one", &["a", "b"], ErrorCode::None), now);
        assert!(cache.get(&["b"], now, AGE_MAX).is_some());
        assert!(cache.get(&["b", "c"], now, AGE_MAX).is_none());
        assert!(cache.get(&[], now, AGE_MAX).is_none());
        cache.insert(&answer("one", &["c"], ErrorCode::None), now);
        assert_eq!(cache.get(&["c", "b"], now, AGE_MAX).unwrap().topics.len(), 2);
        assert!(cache.get(&["b"], now + AGE_MAX, AGE_MAX).is_none());
    }

    #[test]
    fn a_deleted_topic_or_another_cluster_ends_earlier_answers() {
        let now = Instant::now();
        for later in
            [answer("one", &["a"], ErrorCode::UnknownTopicOrPartition), answer("two", &[], ErrorCode::None)]
        {
            let mut cache = MetadataCache::default();
            cache.insert(&answer("one", &["a", "b"], ErrorCode::None), now);
            cache.insert(&later, now);
            assert!(cache.get(&["a"], now, AGE_MAX).is_none_or(|cached| cached.existing_topic("a").is_err()));
        }
    }
}
