//! Opens the logs of a journal and gives them their settings. Any thread can do that, so that a running server keeps serving its
//! clients meanwhile.

use std::collections::{BTreeSet, VecDeque};

use milepost_log::{LogSet, LogSettings, OpenError, RecoveryReport};
use milepost_metadata::{InvalidRecord, LoadError, MetadataLoad, MetadataLog, ProposeError};
use milepost_model::{Budget, Now, TopicId};
use milepost_storage::Engine;

use super::broker_configs::StartValues;
use super::topic_logs::log_config;

#[cfg(test)]
mod tests;

/// Why a node could not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The logs cannot be recovered.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The metadata log cannot be read.
    #[error(transparent)]
    Metadata(#[from] LoadError),
    /// The first records cannot be written.
    #[error("cannot write to the data folder: {0}")]
    Write(#[from] ProposeError),
    /// The server was told to understand only older data.
    #[error(
        "the cluster has format level {level}, and this server understands only levels up to {max}; run a newer version"
    )]
    FormatLevel {
        /// The level of the cluster.
        level: i16,
        /// The newest level of this server.
        max: i16,
    },
    /// The number of coordinators would change.
    #[error(
        "{setting} is {asked}, but this data folder has {present}; set it to {present}: it determines the coordinator \
         of each group or transactional id and cannot be changed in an existing data folder"
    )]
    Partitions {
        /// The setting.
        setting: &'static str,
        /// As configured.
        asked: i32,
        /// As it is.
        present: i32,
    },
}

impl StartError {
    /// Whether the version or the settings of this server are the cause, so that only another server can succeed.
    pub(super) fn is_of_this_server(&self) -> bool {
        use InvalidRecord::{LevelUnknown, UnknownType};
        matches!(
            self,
            Self::FormatLevel { .. }
                | Self::Partitions { .. }
                | Self::Metadata(LoadError::Invalid { source: LevelUnknown(_) | UnknownType(_), .. })
        )
    }
}

/// Opens the logs of a node's next ownership.
#[derive(Debug)]
pub struct LogOpener {
    settings: LogSettings,
    values: StartValues,
}

/// The logs of a journal that this process owns, for [`Node::acquire_logs`](super::Node::acquire_logs).
pub struct OpenedLogs {
    pub(super) logs: LogSet,
    load: MetadataLoad,
    /// `None` until the metadata log is loaded.
    metadata: Option<MetadataLog>,
    /// Topics whose logs lack their settings, each with the next partition.
    unconfigured: VecDeque<(TopicId, i32)>,
    /// Topics that lack logs.
    incomplete: BTreeSet<TopicId>,
    /// A secret for hash tables with names from clients.
    pub(super) hash_key: u128,
}

impl LogOpener {
    /// `settings`: with a new hash key.
    pub(super) fn new(settings: LogSettings, values: StartValues) -> Self {
        Self { settings, values }
    }

    /// Recovers the data of an engine. Loads the metadata as far as it is local, and gives the logs their settings.
    ///
    /// # Errors
    /// [`StartError::Open`], [`StartError::Metadata`].
    pub fn open(self, engine: Engine, now: Now) -> Result<(OpenedLogs, RecoveryReport), StartError> {
        let hash_key = self.settings.hash_key;
        let (logs, report) = LogSet::open(engine, self.settings, now)?;
        let mut opened = OpenedLogs::new(logs, hash_key);
        opened.prepare(&self.values, &mut Budget::new(usize::MAX))?;
        Ok((opened, report))
    }
}

impl OpenedLogs {
    fn new(logs: LogSet, hash_key: u128) -> Self {
        Self {
            logs,
            load: MetadataLoad::default(),
            metadata: None,
            unconfigured: VecDeque::new(),
            incomplete: BTreeSet::new(),
            hash_key,
        }
    }

    /// Continues to load the metadata, and then to give the logs their settings, without which none may be written or cleaned. Returns
    /// whether all is done. If not, the budget is exceeded, or a part of the metadata is being downloaded.
    pub(super) fn prepare(
        &mut self,
        values: &StartValues,
        budget: &mut Budget<'_>,
    ) -> Result<bool, LoadError> {
        if self.metadata.is_none() {
            self.metadata = self.load.step(&mut self.logs, budget)?;
            let topics = self.metadata.iter().flat_map(|metadata| metadata.image().topics());
            self.unconfigured = topics.map(|topic| (topic.id, 0)).collect();
        }
        let Some(metadata) = &self.metadata else { return Ok(false) };
        // Without the changes, a log could delete records that a longer retention keeps.
        let values = values.with_changes(metadata.image());
        while let Some((id, first)) = self.unconfigured.pop_front() {
            let Some(topic) = metadata.image().topic_by_id(id) else { continue };
            let (kind, config) = log_config(topic, &values);
            for (partition, _) in topic.partitions_from(first) {
                if !budget.take() {
                    self.unconfigured.push_front((id, partition.partition.0));
                    return Ok(false);
                }
                if self.logs.log(partition).is_some() {
                    self.logs.configure(partition, kind, config.clone());
                } else {
                    self.incomplete.insert(id);
                }
            }
        }
        Ok(true)
    }

    /// Whether the next call to [`OpenedLogs::prepare`] makes progress without a download.
    pub(super) fn can_continue(&self) -> bool {
        !self.load.awaits_download()
    }

    /// The logs, the metadata, and the topics that lack logs. `None` before [`OpenedLogs::prepare`] has loaded the metadata.
    pub(super) fn into_parts(self) -> Option<(LogSet, MetadataLog, BTreeSet<TopicId>)> {
        Some((self.logs, self.metadata?, self.incomplete))
    }
}
