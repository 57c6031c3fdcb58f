//! The output of `milepost trace`.

use milepost_doctor::moment;
use milepost_history::Answer;
use milepost_kafka_admin::{Reason, counted};
use milepost_model::Timestamp;
use serde::Serialize;

use super::{Problem, VERSION};

/// The limit of every answer. A view says it once.
pub const COMMIT_IS_NO_PROOF: &str = "a commit does not prove that the application has processed the record";

/// What each group has done with a record, or with the records of a search.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct Trace {
    /// Version of the document.
    version: u32,
    /// The records, by partition and offset.
    pub records: Vec<Record>,
    /// What a search has read; null for an offset.
    pub search: Option<Search>,
    /// What could not be read, and why a search has found nothing or is incomplete.
    pub errors: Vec<Problem>,
}

/// What a search has read.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct Search {
    /// The beginning of its span, in milliseconds since 1970.
    pub since_ms: i64,
    /// It ends before each partition's first record with this time or a later one; null for the end of the
    /// log.
    pub until_ms: Option<i64>,
    /// Number of records that it has read.
    pub records: u64,
    /// Whether it has compared each record between its beginning and its end.
    pub is_complete: bool,
}

/// A record.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct Record {
    /// Topic name.
    pub topic: String,
    /// Partition number.
    pub partition: i32,
    /// Its offset.
    pub offset: i64,
    /// What the log has there.
    pub state: State,
    /// Its timestamp in milliseconds since 1970; null if it has none, or the log lacks the record.
    pub timestamp: Option<i64>,
    /// The command that prints it; null if the log lacks it.
    pub print: Option<String>,
    /// The groups that read its topic.
    pub groups: Vec<GroupAnswer>,
}

/// What a log has at an offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum State {
    /// A record that every consumer can get.
    Present,
    /// A record of an aborted transaction.
    Aborted,
    /// A record at or after the start of an open transaction.
    Open,
    /// Nothing, because the offset lies before the start of the log.
    Deleted,
    /// No record: compaction has removed it, or the offset is the marker of a transaction.
    Absent,
}

/// What one group has done with a record.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct GroupAnswer {
    /// Group id.
    pub group: String,
    /// The answer.
    pub answer: Outcome,
    /// Its details in words.
    #[serde(rename = "says")]
    pub message: String,
    /// Shorter forms of the message, the longest first.
    #[serde(skip)]
    pub shorter: Vec<String>,
    /// The client id and host of the member that committed the record; null if the history does not show it.
    pub member: Option<String>,
    /// If one of several members committed the record: up to three of them that the group no longer has.
    pub former_members: Vec<String>,
    /// The commit or the deletion came at this time or later, in milliseconds since 1970; else null.
    pub after_ms: Option<i64>,
    /// The commit, skip or deletion came at this time or earlier; else null.
    pub by_ms: Option<i64>,
    /// Id of the event that has passed the record, or may have skipped it; else null.
    pub event: Option<String>,
    /// Who caused that event; null if that is not known.
    pub who: Option<String>,
    /// The command that takes the skip back in this partition; null if none does.
    pub undo: Option<String>,
    /// For a waiting record, the number of offsets that the group has to read first; else null.
    pub ahead: Option<u64>,
    /// Why the answer is unknown; else null.
    pub reason: Option<Lack>,
}

/// What a group has done with a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    /// It has committed the record, and the history shows no skip there.
    Committed,
    /// It has skipped the record.
    Skipped,
    /// It may have skipped the record.
    MayHaveBeenSkipped,
    /// The record was deleted before the group committed it.
    Deleted,
    /// It has not come to the record.
    Waiting,
    /// The evidence allows no answer.
    Unknown,
}

/// Why an answer is unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Lack {
    /// The commit that passed the record may have been a skip, or ordinary use.
    NotChecked,
    /// Nothing has recorded the group's commits.
    NoHistory,
    /// The group had passed the record when the history began.
    BeforeHistory,
    /// The record lies before the group's first commit in the partition.
    BeforeFirstCommit,
    /// The group has no usable offset in the partition.
    NoOffset,
}

impl Trace {
    /// The document with these records.
    pub fn new(records: Vec<Record>, search: Option<Search>, errors: &[Reason]) -> Self {
        Self { version: VERSION, records, search, errors: Problem::from_reasons(errors) }
    }

    /// Whether any group has committed a record.
    pub fn has_commit(&self) -> bool {
        self.records.iter().flat_map(|record| &record.groups).any(|group| group.answer == Outcome::Committed)
    }
}

impl Search {
    /// Says which records the search has read. A record with a wrong timestamp may lie outside of them.
    pub fn extent(&self) -> String {
        let from_time = |ms| format!("the first record from {} on", moment(Timestamp(ms)));
        let end = self.until_ms.map_or_else(|| "the end".to_owned(), from_time);
        format!(
            "{}, in each partition between {} and {end}",
            counted(self.records, "record"),
            from_time(self.since_ms)
        )
    }
}

impl GroupAnswer {
    /// An answer that has only its words.
    pub(crate) fn new(group: &str, answer: Outcome, message: String) -> Self {
        Self {
            group: group.to_owned(),
            answer,
            message,
            shorter: Vec::new(),
            member: None,
            former_members: Vec::new(),
            after_ms: None,
            by_ms: None,
            event: None,
            who: None,
            undo: None,
            ahead: None,
            reason: None,
        }
    }
}

impl State {
    /// Returns the word for this value in JSON and tables.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Present => "present",
            Self::Aborted => "aborted",
            Self::Open => "open",
            Self::Deleted => "deleted",
            Self::Absent => "absent",
        }
    }

    /// Says what a person must know about an unusual record.
    pub const fn explanation(self) -> Option<&'static str> {
        match self {
            Self::Present => None,
            Self::Aborted => Some(
                "its transaction was aborted, so consumers with isolation.level=read_committed pass it without getting it",
            ),
            Self::Open => {
                Some("an open transaction keeps it from consumers with isolation.level=read_committed")
            }
            Self::Deleted => Some("the log no longer has it"),
            Self::Absent => Some(
                "the log has no record there: compaction has removed it, or the offset is the marker of a transaction",
            ),
        }
    }
}

impl Outcome {
    /// Returns the word for this value in JSON and CSV.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Committed => "committed",
            Self::Skipped => "skipped",
            Self::MayHaveBeenSkipped => "may-have-been-skipped",
            Self::Deleted => "deleted",
            Self::Waiting => "waiting",
            Self::Unknown => "unknown",
        }
    }

    /// Returns the words for people.
    pub const fn label(self) -> &'static str {
        match self {
            Self::MayHaveBeenSkipped => "may have been skipped",
            Self::Deleted => "deleted before it was committed",
            _ => self.name(),
        }
    }

    /// Whether the group has missed the record, or may have.
    pub const fn is_miss(self) -> bool {
        matches!(self, Self::Skipped | Self::MayHaveBeenSkipped | Self::Deleted)
    }
}

impl From<&Answer<'_>> for Outcome {
    fn from(answer: &Answer<'_>) -> Self {
        match answer {
            Answer::Committed { .. } => Self::Committed,
            Answer::Skipped(_) => Self::Skipped,
            Answer::MayHaveBeenSkipped(_) => Self::MayHaveBeenSkipped,
            Answer::Deleted { .. } => Self::Deleted,
            Answer::Waiting { .. } => Self::Waiting,
            Answer::Unknown(_) => Self::Unknown,
        }
    }
}
