//! Replays Kafka's metadata log, to find the ACLs, the SCRAM users and the settings of topics.
//!
//! Kafka deletes the beginning of that log once a snapshot has its content. So the replay reads the latest
//! snapshot, and then the batches from the snapshot's end on. It refuses a gap, which could hide a `DENY`.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use milepost_batch::BatchView;
use milepost_config::{SHARED_SETTINGS, Values, check_broker_configs, check_topic_configs};
use milepost_metadata::{BrokerConfigs, MetadataRecord, ScramCredential};
use milepost_model::{Offset, PartitionIndex, TopicId};
use milepost_records::kraft::{AclId, Config, Record};
use milepost_records::metadata;

use super::{Batches, ImportError, TornEnd};

/// The folder of the metadata log, beside those of the partitions.
const FOLDER: &str = "__cluster_metadata-0";
const ALL_BROKERS: &str = "";

type Configs = BTreeMap<String, String>;

/// What Kafka's metadata says at its end.
#[derive(Clone, Default)]
pub(super) struct KafkaMetadata {
    topic_names: BTreeMap<TopicId, String>,
    last_partitions: BTreeMap<TopicId, PartitionIndex>,
    topic_configs: BTreeMap<String, Configs>,
    broker_configs: BTreeMap<String, Configs>,
    acls: BTreeMap<AclId, MetadataRecord>,
    credentials: BTreeMap<(String, i8), Arc<ScramCredential>>,
    /// The users who have lost a password, as far as the log goes back.
    deleted_users: BTreeSet<String>,
    /// The state to which an open transaction returns if it does not end.
    before_transaction: Option<Box<Self>>,
    pub(super) torn_end: Option<TornEnd>,
}

/// The settings of a topic, split by whether milepost accepts them.
#[derive(Default)]
pub(super) struct TopicConfigs {
    pub(super) accepted: Configs,
    pub(super) skipped: Vec<String>,
}

impl KafkaMetadata {
    /// Reads the metadata log in a broker's folder. Returns `None` if it has none.
    pub(super) fn read(broker_folder: &Path) -> Result<Option<Self>, ImportError> {
        let folder = broker_folder.join(FOLDER);
        if !folder.is_dir() {
            return Ok(None);
        }

        let mut metadata = Self::default();
        let mut next_offset = Offset::ZERO;
        if let Some((end, path)) = latest_snapshot(&folder)? {
            metadata.replay_snapshot(&path)?;
            next_offset = end;
        }

        let mut batches = Batches::from_folder(&folder)?;
        while let Some((batch, path)) = batches.next_batch()? {
            if batch.base_offset() > next_offset {
                let reason = format!("the records from offset {next_offset} on are missing");
                return Err(ImportError::Kraft { path: path.to_owned(), reason });
            }
            if batch.next_offset() > next_offset {
                metadata.replay_batch(batch, path)?;
                next_offset = batch.next_offset();
            } else {
                // A snapshot has no trace of deleted users, but the log before it may.
                let mut earlier = Self::default();
                earlier.replay_batch(batch, path)?;
                metadata.deleted_users.append(&mut earlier.deleted_users);
            }
        }
        if next_offset == Offset::ZERO {
            return Ok(None);
        }

        metadata.abort_transaction();
        metadata.torn_end = batches.torn().cloned();
        Ok(Some(metadata))
    }

    fn replay_snapshot(&mut self, path: &Path) -> Result<(), ImportError> {
        let mut batches = Batches::from_file(path);
        // A complete snapshot ends with a footer, which is a control batch after the header and the records.
        let mut control_batches = 0;
        while let Some((batch, path)) = batches.next_batch()? {
            control_batches += usize::from(batch.is_control());
            self.replay_batch(batch, path)?;
        }
        if control_batches < 2 {
            let reason = "the snapshot is incomplete".to_owned();
            return Err(ImportError::Kraft { path: path.to_owned(), reason });
        }
        Ok(())
    }

    fn replay_batch(&mut self, batch: BatchView<'_>, path: &Path) -> Result<(), ImportError> {
        if batch.is_control() {
            return Ok(());
        }
        self.replay_records(batch).map_err(|error| ImportError::Kraft {
            path: path.to_owned(),
            reason: format!("{error}, in the batch at offset {}", batch.base_offset()),
        })
    }

    fn replay_records(&mut self, batch: BatchView<'_>) -> Result<(), Box<dyn Error>> {
        for record in &batch.records()? {
            self.replay(Record::decode(record?.value.unwrap_or_default())?)?;
        }
        Ok(())
    }

    fn replay(&mut self, record: Record<'_>) -> Result<(), Box<dyn Error>> {
        match record {
            Record::Topic(name, id) => {
                self.topic_names.insert(id, name.to_owned());
            }
            Record::Partition(id, index) => {
                let last = self.last_partitions.entry(id).or_insert(index);
                *last = index.max(*last);
            }
            Record::RemoveTopic(id) => {
                self.last_partitions.remove(&id);
                if let Some(name) = self.topic_names.remove(&id) {
                    self.topic_configs.remove(&name);
                }
            }
            Record::TopicConfig(config) => change(&mut self.topic_configs, config),
            Record::BrokerConfig(config) => change(&mut self.broker_configs, config),
            Record::Acl(id, acl) => {
                self.acls.insert(id, MetadataRecord::from_record(metadata::Record::Acl(acl))?);
            }
            Record::RemoveAcl(id) => {
                self.acls.remove(&id);
            }
            Record::ScramCredential(credential) => {
                let key = (credential.of.user.to_owned(), credential.of.mechanism);
                self.credentials.insert(key, Arc::new(credential.into()));
            }
            Record::RemoveScramCredential(of) => {
                self.credentials.remove(&(of.user.to_owned(), of.mechanism));
                self.deleted_users.insert(of.user.to_owned());
            }
            Record::BeginTransaction => self.before_transaction = Some(Box::new(self.clone())),
            Record::EndTransaction => self.before_transaction = None,
            Record::AbortTransaction => self.abort_transaction(),
            Record::Other => {}
        }
        Ok(())
    }

    fn abort_transaction(&mut self) {
        if let Some(before) = self.before_transaction.take() {
            *self = *before;
        }
    }

    pub(super) fn acl_count(&self) -> usize {
        self.acls.len()
    }

    pub(super) fn user_count(&self) -> usize {
        let mut users: Vec<&String> = self.credentials.keys().map(|(user, _)| user).collect();
        users.dedup();
        users.len()
    }

    /// The name and the last partition of each topic.
    pub(super) fn last_partitions(&self) -> impl Iterator<Item = (&str, PartitionIndex)> {
        self.last_partitions.iter().filter_map(|(id, last)| Some((self.topic_names.get(id)?.as_str(), *last)))
    }

    /// The records that create the ACLs and the users, and that keep deleted users out.
    pub(super) fn access_records(&self) -> impl Iterator<Item = MetadataRecord> {
        let credentials = self.credentials.values().cloned().map(MetadataRecord::ScramCredential);
        let deleted_users = self.deleted_users.iter().cloned().map(MetadataRecord::DeletedUser);
        self.acls.values().cloned().chain(deleted_users).chain(credentials)
    }

    /// The settings of a topic. `None` if the metadata does not know the topic.
    pub(super) fn topic_configs(&self, id: TopicId, defaults: &Values) -> Option<TopicConfigs> {
        let name = self.topic_names.get(&id)?;
        let mut configs = TopicConfigs::default();
        for (name, value) in self.topic_configs.get(name).into_iter().flatten() {
            let alone = Configs::from([(name.clone(), value.clone())]);
            if check_topic_configs(&alone, defaults).is_ok() {
                configs.accepted.extend(alone);
            } else {
                configs.skipped.push(name.clone());
            }
        }
        Some(configs)
    }

    /// The record with the settings of retention that `kafka-configs` gave to this broker or to all, if any.
    /// Topics without a value of their own inherit them.
    pub(super) fn retention_record(&self, node_id: Option<&str>) -> Option<MetadataRecord> {
        let mut configs = Configs::new();
        for broker in [ALL_BROKERS].into_iter().chain(node_id) {
            for (name, value) in self.broker_configs.get(broker).into_iter().flatten() {
                let alone = Configs::from([(name.clone(), value.clone())]);
                if SHARED_SETTINGS.contains(&name.as_str()) && check_broker_configs(&alone).is_ok() {
                    configs.extend(alone);
                }
            }
        }
        if configs.is_empty() {
            return None;
        }
        let set = BrokerConfigs { broker: ALL_BROKERS.to_owned(), configs };
        Some(MetadataRecord::BrokerConfigs(Arc::new(set)))
    }
}

fn change(by_resource: &mut BTreeMap<String, Configs>, config: Config<'_>) {
    let configs = by_resource.entry(config.resource.to_owned()).or_default();
    match config.value {
        Some(value) => configs.insert(config.name.to_owned(), value.to_owned()),
        None => configs.remove(config.name),
    };
}

/// The latest file `OFFSET-EPOCH.checkpoint`, and the offset at which the log continues it.
fn latest_snapshot(folder: &Path) -> Result<Option<(Offset, PathBuf)>, ImportError> {
    let mut snapshots = Vec::new();
    for entry in fs::read_dir(folder).map_err(ImportError::read(folder))? {
        let path = entry.map_err(ImportError::read(folder))?.path();
        // Formatting a controller writes a snapshot at offset 0, whose records it copies into the log.
        if let Some(end) = snapshot_end(&path).filter(|end| *end > Offset::ZERO) {
            snapshots.push((end, path));
        }
    }
    Ok(snapshots.into_iter().max())
}

fn snapshot_end(path: &Path) -> Option<Offset> {
    let name = path.file_name()?.to_str()?.strip_suffix(".checkpoint")?;
    let (offset, _epoch) = name.split_once('-')?;
    offset.parse().ok().map(Offset)
}
