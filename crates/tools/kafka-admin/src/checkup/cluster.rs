//! The facts of a checkup that concern the whole cluster. Their questions are asked together, and beside
//! those about the groups.

use std::collections::BTreeMap;
use std::thread;

use milepost_client::groups::{self, GroupRetention, Hold, PerGroup};
use milepost_client::servers::{self, Status};
use milepost_client::tasks::{self, Background, Wanted};
use milepost_client::topics::{self, Settings};
use milepost_client::{Broker, ClientError, Cluster, Metadata};
use milepost_doctor as doctor;

use super::{Checkup, MINUTE_MS, TopicSettings, Withheld, present_topics, retention};
use crate::history::offsets_log::RETENTION_WITHIN_LOG;
use crate::offsets_topic::{Layout, OffsetsTopic, TOPIC as OFFSETS_TOPIC};
use crate::reason::Reason;

/// The holds by group, or why they are unknown.
pub type Holds = Result<BTreeMap<String, Hold>, ClientError>;

/// What a cluster has said about itself.
pub(super) struct ClusterAnswers {
    /// The metadata of `__consumer_offsets`.
    metadata: Metadata,
    offsets_topic_settings: TopicSettings,
    brokers: Vec<Broker>,
    broker_settings: Result<Settings, ClientError>,
    store: Result<Status, ClientError>,
    background: Result<Option<Background>, ClientError>,
    retentions: PerGroup<Option<GroupRetention>>,
    pub(super) holds: Holds,
}

impl ClusterAnswers {
    /// `names` has the groups of the checkup.
    pub(super) fn ask(cluster: &mut Cluster, names: &[&str]) -> Result<Self, ClientError> {
        thread::scope(|scope| {
            let store = cluster.spawn(scope, servers::status);
            let background = cluster.spawn(scope, |cluster| tasks::background(cluster, Wanted::Stalled));
            let holds = cluster.spawn(scope, groups::holds);

            let metadata = cluster.metadata(Some(&[OFFSETS_TOPIC]))?;
            let present = present_topics(&[OFFSETS_TOPIC], &metadata);
            let offsets_topic_settings =
                cluster.spawn(scope, move |cluster| topics::settings_of_topics(cluster, &present));

            // The brokers are requested separately, because in an answer about a topic a milepost cluster
            // also lists its absent servers.
            let brokers = cluster.metadata(Some(&[]))?.brokers;
            let broker_settings =
                topics::settings_of_a_broker(cluster, &brokers).unwrap_or_else(|| Ok(Settings::new()));
            let mut retentions = PerGroup::new();
            if broker_settings.as_ref().is_ok_and(are_of_milepost) {
                retentions = own_retentions(cluster, names)?;
            }

            Ok(Self {
                metadata,
                offsets_topic_settings: offsets_topic_settings.join()?,
                brokers,
                broker_settings,
                store: store.join(),
                background: background.join(),
                retentions,
                holds: holds.join(),
            })
        })
    }
}

fn are_of_milepost(broker_settings: &Settings) -> bool {
    broker_settings.keys().any(|name| name.starts_with("milepost."))
}

/// Returns the groups' own retentions, which only milepost's server has. It asks only about groups that have
/// settings, so that nobody needs the right to read the settings of the others.
fn own_retentions(
    cluster: &mut Cluster,
    names: &[&str],
) -> Result<PerGroup<Option<GroupRetention>>, ClientError> {
    let with_settings = groups::with_settings(cluster)?;
    let names: Vec<&str> = names.iter().copied().filter(|name| with_settings.contains(*name)).collect();
    groups::retention(cluster, &names)
}

/// Converts the state of a milepost server to facts. The caller must have asked only for the stalled tasks.
fn server_facts(background: &Background) -> doctor::ServerFacts {
    let stalled = background.tasks.iter().map(|task| doctor::StalledTask {
        name: task.name.clone(),
        waiting_ms: task.waiting_ms,
        error: task.present_error().map(str::to_owned),
    });
    let journal = doctor::Usage { bytes: background.journal_bytes, max_bytes: background.journal_max_bytes };
    let memory = background
        .state_max_bytes
        .map(|max_bytes| doctor::Usage { bytes: background.state_bytes, max_bytes });
    doctor::ServerFacts {
        stalled_tasks: stalled.collect(),
        full_journal: if background.refuses_producers { Some(journal) } else { None },
        full_memory: if background.is_memory_full { memory } else { None },
    }
}

impl Checkup {
    /// Adds the facts about the brokers, their settings and `__consumer_offsets`, and about the servers of a
    /// milepost cluster.
    pub(super) fn note_cluster(
        &mut self,
        cluster: &mut Cluster,
        answers: &ClusterAnswers,
    ) -> Result<(), ClientError> {
        let ClusterAnswers { metadata, brokers, .. } = answers;
        self.facts.cluster.brokers = brokers.len();
        self.facts.cluster.address =
            brokers.first().map(|broker| broker.address.to_string()).unwrap_or_default();
        let settings = self.or_withheld("broker settings", &answers.broker_settings)?;

        // The topic is created with the first commit, so it may not exist yet.
        match OffsetsTopic::in_metadata(cluster, metadata).map_err(Reason::from) {
            Ok(topic) => self.offsets_topic = Some(topic),
            Err(reason) if reason.is_gone() => {}
            Err(reason) => self.miss_optional(Withheld::OffsetsTopic, OFFSETS_TOPIC, reason),
        }
        self.note_brokers(Layout::find(cluster, metadata)?, settings.unwrap_or(&Settings::new()));
        if self.facts.cluster.offsets_retention_ms.is_none() {
            self.facts.cluster.offsets_retention_ms = cluster.options().stated.offsets_retention_ms;
        }
        self.facts.cluster.offsets_topic =
            self.topic_facts(metadata, answers.offsets_topic_settings.clone()).remove(OFFSETS_TOPIC);

        // Only a milepost cluster has a store.
        if !matches!(answers.store, Err(ClientError::NoVersion { .. }))
            && let Some(status) = self.or_withheld("the store", &answers.store)?
        {
            self.facts.cluster.store_has_standby = status.store_has_standby;
            self.facts.cluster.store_failure = status.store_failure();
            let absent = status.servers.iter().filter(|server| server.state == "absent");
            self.facts.cluster.absent_servers = absent.map(|server| server.name.clone()).collect();
        }
        if let Some(Some(background)) = self.or_withheld("background tasks", &answers.background)? {
            self.facts.cluster.server = server_facts(background);
        }
        Ok(())
    }

    /// Returns an answer about the cluster, or notes why there is none. It fails only after a stop.
    fn or_withheld<'a, T>(
        &mut self,
        what: &str,
        answer: &'a Result<T, ClientError>,
    ) -> Result<Option<&'a T>, ClientError> {
        match answer {
            Ok(value) => Ok(Some(value)),
            Err(ClientError::Stopped) => Err(ClientError::Stopped),
            Err(error) => {
                self.miss_optional(Withheld::Cluster, what, Reason::from(error));
                Ok(None)
            }
        }
    }

    /// Takes the facts from the settings of a broker. A setting that the broker does not report stays
    /// unknown.
    fn note_brokers(&mut self, layout: Layout, settings: &Settings) {
        let facts = &mut self.facts.cluster;
        facts.is_milepost = are_of_milepost(settings);
        let number = |name: &str| settings.get(name).and_then(|value| value.parse::<i64>().ok());
        facts.offsets_retention_ms =
            number("offsets.retention.minutes").map(|minutes| minutes.saturating_mul(MINUTE_MS));
        facts.retention_within_log_ms =
            number(RETENTION_WITHIN_LOG).map(|minutes| minutes.saturating_mul(MINUTE_MS));
        facts.metadata_max_bytes = number("offset.metadata.max.bytes");
        facts.offsets_partitions =
            number("offsets.topic.num.partitions").and_then(|count| usize::try_from(count).ok());
        facts.is_redpanda = layout == Layout::Redpanda;
        if facts.is_redpanda {
            let words = "the health of __consumer_offsets, and when offsets expire: Redpanda differs from Kafka there";
            self.miss(OFFSETS_TOPIC, Reason::other(words));
        }
    }

    /// Adds the groups' own retentions, and the facts about protected groups, whose offsets never expire.
    pub(super) fn note_retentions(&mut self, answers: ClusterAnswers) -> Result<(), ClientError> {
        let ClusterAnswers { mut retentions, holds, .. } = answers;
        for index in 0..self.facts.groups.len() {
            let Some((name, answer)) = retentions.remove_entry(&self.facts.groups[index].group) else {
                continue;
            };
            self.facts.groups[index].retention = match answer {
                Ok(found) => retention(found.and_then(GroupRetention::overriding_default)),
                Err(error) => {
                    self.miss(&name, Reason::from(error));
                    doctor::Retention::Unknown
                }
            };
        }

        let holds = self.or_missed("protected groups", holds)?;
        for group in &mut self.facts.groups {
            let Some(hold) = holds.get(&group.group) else { continue };
            group.hold = Some(doctor::HoldFacts {
                topics: hold.topics.keys().cloned().collect(),
                max_bytes: hold.max_bytes,
                held_bytes: hold.held().bytes,
                unread_bytes: hold.unread_bytes,
                given_up_offsets: hold.given_up_offsets,
                is_disk_low: hold.is_disk_low,
            });
            group.retention = doctor::Retention::Forever;
        }
        Ok(())
    }
}
