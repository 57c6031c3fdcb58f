//! The output of `milepost check`.

use milepost_data_folder::check::{Checked, Finding as Found, Severity as Degree};
use serde::Serialize;

use super::VERSION;

/// The state of a data folder.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Check {
    /// Version of the document.
    version: u32,
    /// Whether nothing is damaged.
    sound: bool,
    /// The findings, damage first.
    pub(crate) findings: Vec<Finding>,
    /// Number of further findings that are not listed.
    omitted: u64,
    /// Number of partitions.
    partitions: usize,
    /// Number of batches in the segment files.
    batches: u64,
    /// Size of these batches in bytes.
    bytes: u64,
    /// Number of rounds in the journal.
    rounds: u64,
    /// Number of groups.
    groups: usize,
    /// Number of committed offsets.
    committed_offsets: usize,
    /// Number of transactional ids.
    transactional_ids: usize,
}

/// A finding.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Finding {
    /// Id of the rule that found it.
    pub(crate) rule: &'static str,
    /// How bad it is.
    pub(crate) severity: Severity,
    /// File or folder below the data folder; null if it is about more than a file.
    pub(crate) file: Option<String>,
    /// Position in the file in bytes; null if it is about the whole file.
    pub(crate) position: Option<u64>,
    /// Topic name; null if it is unknown, or if the finding is about more than a topic.
    pub(crate) topic: Option<String>,
    /// Partition number; null if it is about more than a partition.
    pub(crate) partition: Option<i32>,
    /// Offset in the partition; null if it is unknown, or if the finding is about the whole partition.
    pub(crate) offset: Option<i64>,
    /// What was found.
    pub(crate) says: String,
    /// What it means.
    pub(crate) why: &'static str,
    /// What to do.
    pub(crate) fix: &'static str,
}

/// How bad a finding is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) enum Severity {
    /// Normal, or harmless.
    #[serde(rename = "notice")]
    Notice,
    /// Data is lost or cannot be read.
    #[serde(rename = "damage")]
    Damage,
}

impl Check {
    pub(crate) fn new(checked: &Checked) -> Self {
        Self {
            version: VERSION,
            sound: checked.is_sound(),
            findings: checked.findings.iter().map(Finding::from).collect(),
            omitted: checked.omitted,
            partitions: checked.partitions,
            batches: checked.batches,
            bytes: checked.bytes,
            rounds: checked.rounds,
            groups: checked.groups,
            committed_offsets: checked.committed_offsets,
            transactional_ids: checked.transactional_ids,
        }
    }
}

impl From<&Found> for Finding {
    fn from(found: &Found) -> Self {
        Self {
            rule: found.rule.id,
            severity: match found.rule.severity {
                Degree::Notice => Severity::Notice,
                Degree::Damage => Severity::Damage,
            },
            file: found.file.clone(),
            position: found.position,
            topic: found.topic.clone(),
            partition: found.partition,
            offset: found.offset.map(|offset| offset.0),
            says: found.says.clone(),
            why: found.rule.why,
            fix: found.rule.fix,
        }
    }
}
