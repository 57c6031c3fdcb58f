//! Importing: creates a data folder with the content of a stopped Kafka broker's folder.
//!
//! An import reads the source twice. The first pass checks everything and writes nothing. The second appends
//! each batch unchanged, with its offsets and leader epochs, to an ordinary log. The records that create the
//! topics come last, together. Until then the target is an empty server, and the same command continues an
//! interrupted import. Kafka's own rules for loading decide which irregularities are tolerated, and Kafka's
//! tools read the result.
//!
//! An import never writes to the source, never adds to a folder that has topics, and never guesses what it
//! cannot read. The command line calls it.

mod batches;
mod data_folder;
mod error;
mod kraft;
mod salvage;
mod source;
mod survey;
mod target;

use std::path::PathBuf;

use milepost_model::Now;

pub use batches::{Batches, TornEnd};
pub use data_folder::{is_data_folder, read_data_folder};
pub use error::ImportError;
pub use milepost_log::{read_covered, read_files};
pub use salvage::{AbortedTransaction, Damaged, LostOffsets, ReadFile, Salvaged, salvage};
pub use source::is_brokers_folder;

use kraft::KafkaMetadata;
use milepost_config::BrokerSettings;
use milepost_config::random::Random;

/// What to import.
#[derive(Clone, Debug)]
pub struct Import {
    /// A folder from Kafka's `log.dirs`. Its broker must be stopped.
    pub from: PathBuf,
    /// The data folder to create.
    pub to: PathBuf,
    /// Which topics to import.
    pub scope: Scope,
    /// Whether to accept a broker that did not stop cleanly.
    pub unclean: Unclean,
    /// Whether to accept a folder without Kafka's metadata log.
    pub no_metadata: NoMetadata,
    /// Whether the folder may lack topics and partitions.
    pub incomplete: Incomplete,
    /// Whether to write anything.
    pub mode: Mode,
}

/// Which topics are imported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// Committed offsets, groups and users' topics.
    Everything,
    /// Committed offsets and groups.
    OffsetsOnly,
}

/// Whether the folder of a broker that did not stop cleanly is accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unclean {
    /// The folder is refused.
    Refuse,
    /// The folder is accepted. The import ends each log after its last whole batch.
    Accept,
}

/// Whether topics are imported that no metadata log of Kafka describes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoMetadata {
    /// The folder is refused.
    Refuse,
    /// Those topics keep all records. The result has only the ACLs and users that a log names.
    Accept,
}

/// Whether a folder is imported that lacks topics or last partitions which Kafka's metadata log knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Incomplete {
    /// The folder is refused.
    Refuse,
    /// The result lacks them too.
    Accept,
}

/// Whether anything is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Only reads and checks the source.
    CheckOnly,
    /// Imports it.
    Write,
}

/// The passes of an import.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// Reads and checks the source.
    Checking,
    /// Writes the target.
    Writing,
}

/// The progress of an import.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    /// The current pass.
    pub stage: Stage,
    /// The partitions that this pass has completed.
    pub partitions: usize,
    /// The number of all partitions.
    pub total: usize,
    /// The bytes that this pass has completed.
    pub bytes: u64,
}

/// What was imported, or would be.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Imported {
    /// The id of the cluster, which stays the same. `None` if the source does not contain it.
    pub cluster_id: Option<String>,
    /// The format level at which a cluster begins with this data.
    pub format_level: i16,
    /// Partitions of `__consumer_offsets`.
    pub offsets_partitions: usize,
    /// The number of groups that a server finds in the result.
    pub groups: usize,
    /// The number of committed offsets that a server finds in the result.
    pub committed_offsets: usize,
    /// The names of the users' topics, each with its number of partitions.
    pub topics: Vec<(String, usize)>,
    /// The number of ACLs.
    pub acls: usize,
    /// The number of SCRAM users.
    pub users: usize,
    /// The topics whose settings are unknown. They keep all records.
    pub topics_without_settings: Vec<String>,
    /// The settings that milepost does not accept, each with its topic before it.
    pub skipped_settings: Vec<(String, String)>,
    /// The size of all batches.
    pub bytes: u64,
    /// Open transactions: one for each producer and partition.
    pub open_transactions: usize,
    /// Topics that have committed offsets and were not imported.
    pub missing_topics: Vec<String>,
    /// Kafka's internal topics that were not imported.
    pub left_out: Vec<String>,
    /// Incomplete batches at the ends of logs, which were left out.
    pub torn_ends: Vec<TornEnd>,
}

/// Imports the folder of a broker.
///
/// # Errors
/// [`ImportError`]. The source never changes. The target has topics only after a success.
pub fn import(
    import: &Import,
    settings: &BrokerSettings,
    clock: &dyn Fn() -> Now,
    random: &mut dyn Random,
    tell: &mut dyn FnMut(Progress),
) -> Result<Imported, ImportError> {
    let source = source::find(import, &settings.values)?;
    let mut survey = survey::survey(&source, tell)?;
    survey.torn_ends.extend(source.metadata.as_ref().and_then(|metadata| metadata.torn_end.clone()));
    if import.unclean == Unclean::Refuse
        && let Some(torn) = survey.torn_ends.first()
    {
        return Err(ImportError::damaged(
            &torn.path,
            torn.position,
            "the last batch is incomplete; --accept-unclean imports everything before it",
        ));
    }
    if import.mode == Mode::Write {
        target::write(&import.to, &source, &survey, settings, target::ImportContext { clock, random, tell })?;
    }

    let mut topics_without_settings = Vec::new();
    let mut skipped_settings = Vec::new();
    for topic in &source.topics {
        let Some(configs) = &topic.configs else {
            topics_without_settings.push(topic.name.clone());
            continue;
        };
        skipped_settings.extend(configs.skipped.iter().map(|name| (topic.name.clone(), name.clone())));
    }
    Ok(Imported {
        format_level: milepost_metadata::FORMAT_LEVEL_MAX,
        acls: source.metadata.as_ref().map_or(0, KafkaMetadata::acl_count),
        users: source.metadata.as_ref().map_or(0, KafkaMetadata::user_count),
        topics_without_settings,
        skipped_settings,
        cluster_id: source.cluster_id,
        offsets_partitions: source.offsets.partitions.len(),
        groups: survey.groups,
        committed_offsets: survey.committed_offsets,
        topics: source.topics.into_iter().map(|topic| (topic.name, topic.partitions.len())).collect(),
        bytes: survey.bytes,
        open_transactions: survey.open_transactions,
        missing_topics: survey.missing_topics.into_iter().collect(),
        left_out: source.left_out,
        torn_ends: survey.torn_ends,
    })
}
