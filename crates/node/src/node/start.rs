//! Begins an ownership: recovery, the metadata, the topics' logs, the coordinators.

use std::cell::RefCell;
use std::sync::Arc;

use milepost_coordinator::{Coordinators, Settings as RuntimeSettings};
use milepost_engine::Engine;
use milepost_groups::{ClusterTopics, Groups};
use milepost_log::{LogSet, LogSettings, RecoveryReport};
use milepost_metadata::{FirstRecords, MetadataLog, Topic, new_offsets_topic};
use milepost_model::{Budget, KeyedHash, Now};

use super::broker_configs::StartValues;
use super::disposal::Disposal;
use super::history::History;
use super::logins::{self, Logins};
use super::markers::MarkerWrites;
use super::membership::Membership;
use super::opening::{LogOpener, OpenedLogs, Prepared, StartError};
use super::ownership::{LastKnown, OWNERSHIP_CHECK_MS, Ownership};
use super::release::SkippedSweeps;
use super::round_times::RoundTimes;
use super::waits::Waits;
use super::{Audit, Connections, Node, Phase, RoomLog, Stopping};
use crate::access::Authorizer;
use crate::fetch_sessions::FetchSessions;
use crate::placement::Placement;
use crate::producer_ids::ProducerIds;
use crate::quotas::Quotas;
use crate::topics::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use milepost_config::random::{self, Random};
use milepost_config::{BrokerSettings, Source, broker_setting};

impl Node {
    /// Creates a node that owns the journal of this engine; see [`Node::acquire`].
    ///
    /// # Errors
    /// [`StartError`].
    pub fn start(
        engine: Engine,
        settings: BrokerSettings,
        log_settings: LogSettings,
        random: Box<dyn Random>,
        now: Now,
    ) -> Result<(Self, RecoveryReport), StartError> {
        let mut node = Self::new(settings, log_settings, random);
        let report = node.acquire(engine, now)?;
        Ok((node, report))
    }

    /// Creates a node that owns no journal yet.
    #[must_use]
    pub fn new(settings: BrokerSettings, log_settings: LogSettings, mut random: Box<dyn Random>) -> Self {
        let audit_key = settings.audit.as_ref().map(|_| random::hash_key(random.as_mut()));
        Self {
            start_values: StartValues::new(&settings),
            // The first ownership brings a secret key.
            quotas: Quotas::new(KeyedHash::new(0), None),
            placement: Placement::new(&settings),
            membership: Membership::default(),
            authorizer: Authorizer::new(&settings),
            logins: Logins::new(&settings.listeners),
            random,
            log_settings,
            waker: None,
            connections: RefCell::new(Connections::new(
                settings.half_queued_max_bytes,
                settings.session_min_ms,
            )),
            ownership: None,
            opening: None,
            last_known: LastKnown::default(),
            collecting: None,
            phase: Phase::Running,
            stopping: Stopping::Draining,
            work_left_at: None,
            room_log: RoomLog::default(),
            disposal: Disposal::default(),
            audit: Audit::new(&settings.listeners, audit_key),
            settings,
        }
    }

    /// Recovers the data of an engine, and leads its partitions from now on. Opening the engine made this process the owner of its
    /// journal. If the metadata log has to be downloaded, the node leads the partitions after that, in a later step. Shards may still
    /// load then. A new node admits nothing before the first metadata is durable ([`Node::is_open`]).
    ///
    /// # Errors
    /// [`StartError`]. The node then owns nothing. A later step logs such an error.
    pub fn acquire(&mut self, engine: Engine, now: Now) -> Result<RecoveryReport, StartError> {
        self.end_ownership(now);
        self.opening = None;
        let (opened, report) = self.log_opener().open(engine, now)?;
        self.acquire_logs(opened, now)?;
        Ok(report)
    }

    /// What opens the logs of the next ownership.
    pub fn log_opener(&mut self) -> LogOpener {
        let hash_key = self.hash_key();
        let settings = LogSettings { hash_key, ..self.log_settings.clone() };
        LogOpener::new(settings, self.start_values.clone())
    }

    /// As [`Node::acquire`], with logs that are open already.
    ///
    /// # Errors
    /// [`StartError`]. The node then owns nothing. A later step logs such an error.
    pub fn acquire_logs(&mut self, mut opened: OpenedLogs, now: Now) -> Result<(), StartError> {
        self.end_ownership(now);
        self.quotas = Quotas::new(KeyedHash::new(opened.hash_key), self.settings.group_commits_per_second);
        if let Some(waker) = &self.waker {
            opened.logs.set_waker(waker.clone());
        }
        self.opening = Some(opened);
        self.continue_opening(now, &mut Budget::default())
    }

    /// Leads the partitions when the metadata is complete and the logs have their settings.
    pub(super) fn continue_opening(&mut self, now: Now, budget: &mut Budget<'_>) -> Result<(), StartError> {
        let Some(mut opening) = self.opening.take() else { return Ok(()) };
        if opening
            .prepare(&self.start_values, budget)
            .map_err(StartError::from)
            .inspect_err(|error| self.note_start_error(error))?
        {
            return self.lead(opening, now).inspect_err(|error| self.note_start_error(error));
        }
        self.opening = Some(opening);
        Ok(())
    }

    /// Its time does not depend on the number of topics, because [`OpenedLogs::prepare`] has visited them.
    fn lead(&mut self, opened: OpenedLogs, now: Now) -> Result<(), StartError> {
        let hash_key = opened.hash_key;
        let Some((mut logs, mut metadata, prepared)) = opened.into_parts() else { return Ok(()) };
        let Prepared { cluster_topics, topic_logs } = prepared;
        self.check_cluster_id(metadata.image().cluster_id())?;
        self.check_format_level(metadata.image())?;
        self.check_protection(metadata.image())?;
        self.use_values(self.start_values.with_changes(metadata.image()));
        logs.update_settings(&self.present_log_settings());
        metadata.store_time(&mut logs, now);
        let offsets = offsets_topic(&metadata, &self.settings, self.random.as_mut())?;
        let mut coordinators = self.offsets_coordinators(&mut logs, cluster_topics, &offsets);
        // Once the shards are loaded, they remove offsets of deleted topics that a crash left behind.
        let deleted = metadata.take_deleted_before().into();
        coordinators.on_topics_deleted(&mut logs, now, &deleted, &mut Budget::default());
        let mut owned = Ownership {
            logs,
            round_times: RoundTimes::default(),
            metadata,
            history: History::new(&coordinators, hash_key),
            coordinators,
            transactions: None,
            markers: MarkerWrites::default(),
            waits: Waits::default(),
            fetch_sessions: FetchSessions::new(
                self.settings.fetch_sessions_max,
                self.settings.memory.fetch_sessions_bytes,
            ),
            producer_ids: ProducerIds::default(),
            skipped_offset_sweeps: SkippedSweeps::default(),
            skipped_transaction_sweeps: SkippedSweeps::default(),
            topic_logs,
            next_poll: now.monotonic,
            next_check: now.monotonic.plus_ms(OWNERSHIP_CHECK_MS),
        };
        if let Some(topic) = owned.metadata.image().topic(TRANSACTIONS_TOPIC) {
            check_count("transaction.state.log.num.partitions", topic, &self.settings)?;
            // This also opens the coordinators of transactions, so it comes first.
            owned.topic_logs.opening.push_front((topic.id, 0));
        }
        self.write_first_records(&mut owned, &offsets, now)?;
        self.ownership = Some(owned);
        self.update_quotas();
        self.update_topic_logs(now, &mut Budget::default());
        self.adjust_history(now);
        Ok(())
    }

    /// Refuses the data of another cluster. A server with a store has refused an empty one before it took the journal over.
    fn check_cluster_id(&self, found: Option<&str>) -> Result<(), StartError> {
        let Some(expected) = self.settings.cluster_id.clone() else { return Ok(()) };
        match found {
            Some(found) if found != expected => {
                Err(StartError::OtherCluster { expected, found: found.to_owned() })
            }
            None if self.placement.me().is_none() => Err(StartError::NoCluster(expected)),
            _ => Ok(()),
        }
    }

    /// The shards of `__consumer_offsets`, which then load.
    fn offsets_coordinators(
        &mut self,
        logs: &mut LogSet,
        cluster_topics: ClusterTopics,
        offsets: &Topic,
    ) -> Coordinators<Groups> {
        let runtime = RuntimeSettings {
            commit_timeout_ms: self.settings.offsets_commit_timeout_ms,
            codec: self.settings.offsets_codec,
            ..RuntimeSettings::default()
        };
        let (hash_key, settings) = (self.hash_key(), self.settings.groups.clone());
        let make = move |_, _| Groups::new(settings.clone(), hash_key);
        let mut coordinators = Coordinators::new(offsets.id, offsets.partition_count, runtime, make);
        coordinators.on_metadata_changed(cluster_topics);
        let epoch = logs.leader_epoch();
        coordinators.load_all(logs, epoch);
        coordinators
    }

    /// A secret key for hash tables with names from clients.
    pub(super) fn hash_key(&mut self) -> u128 {
        random::hash_key(self.random.as_mut())
    }

    /// Writes the cluster's id and the topic of committed offsets into a new folder, and what logins need.
    fn write_first_records(
        &mut self,
        owned: &mut Ownership,
        offsets: &Arc<Topic>,
        now: Now,
    ) -> Result<(), StartError> {
        let known_id = self.settings.cluster_id.clone();
        let new_id = || known_id.unwrap_or_else(|| random::uuid(self.random.as_mut()).to_string());
        let first = owned.metadata.propose_first_records(&mut owned.logs, offsets, new_id, now)?;
        if first == FirstRecords::Proposed {
            owned.open_logs(offsets, 0, &self.settings.values, &mut Budget::new(usize::MAX));
        }
        let records = logins::first_records(&mut self.settings, &owned.metadata, self.random.as_mut());
        if !records.is_empty() {
            owned.metadata.propose(&mut owned.logs, records, now)?;
            self.logins.awaits_records = true;
        }
        Ok(self.note_takeover(owned, first, now)?)
    }
}

/// The topic of committed offsets, which may not exist yet.
fn offsets_topic(
    metadata: &MetadataLog,
    settings: &BrokerSettings,
    random: &mut dyn Random,
) -> Result<Arc<Topic>, StartError> {
    if let Some(present) = metadata.image().topic(OFFSETS_TOPIC) {
        check_count("offsets.topic.num.partitions", present, settings)?;
        return Ok(present.clone());
    }
    let asked = settings.offsets_partitions;
    let segment_bytes = settings.values.get(broker_setting("offsets.topic.segment.bytes")).0;
    Ok(Arc::new(new_offsets_topic(random::uuid(random), asked, segment_bytes)))
}

/// Checks that the topic has the number of partitions that is set, if one is set.
fn check_count(setting: &'static str, topic: &Topic, settings: &BrokerSettings) -> Result<(), StartError> {
    let (asked, source) = settings.values.get(broker_setting(setting));
    let asked = asked.trim().parse().expect("the value was checked against its kind");
    let present = topic.partition_count;
    if source == Source::Default || asked == present {
        return Ok(());
    }
    Err(StartError::Partitions { setting, asked, present })
}
