//! The traits through which the collector and the views read and change positions. `backend` implements them,
//! and tests count their calls.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use milepost_client::Clock;
use milepost_ops::Error;
use milepost_ops::change::{self, Approval};
use milepost_ops::documents::group_peek::GroupPeek;
use milepost_ops::documents::trace::Trace;
use milepost_ops::export::Polled;
use milepost_ops::{Remark, Remedy};
use serde::Serialize;

use crate::model::{Acknowledged, Check, Checks, Key, Period, Statuses, Story, WatchedCluster};
use crate::{ChangeRequest, Marks, Reach, RecordPermit, Silence};

/// Why something could not be read or done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// What is wrong, and what to do.
    pub message: String,
    /// Its kind, which decides the status of the response.
    pub cause: Cause,
}

/// The kinds of problems.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The name or the password was refused.
    Denied,
    /// The request is invalid.
    Invalid,
    /// The person's roles do not reach that far.
    Forbidden,
    /// The request names a group or a partition that does not exist.
    NotFound,
    /// Too many such requests are running.
    Busy,
    /// A server does not answer.
    Unreachable,
    /// Any other failure.
    Failed,
}

impl Problem {
    /// Makes a problem of no special kind.
    pub fn new(message: impl Into<String>) -> Self {
        Self::with_cause(Cause::Failed, message)
    }

    pub(crate) fn with_cause(cause: Cause, message: impl Into<String>) -> Self {
        Self { message: message.into(), cause }
    }

    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        Self::with_cause(Cause::Invalid, message)
    }

    /// Makes the problem of a refused login. It has the same words for a wrong name and for a wrong password.
    pub(crate) fn denied() -> Self {
        Self::with_cause(Cause::Denied, "the name or the password is wrong")
    }

    pub(crate) fn is_denied(&self) -> bool {
        self.cause == Cause::Denied
    }
}

impl<E: Into<Error>> From<E> for Problem {
    fn from(error: E) -> Self {
        let error = error.into();
        let cause = match error {
            Error::Usage(_) | Error::Target(_) => Cause::Invalid,
            Error::Unreachable(_) => Cause::Unreachable,
            Error::Failed(_) | Error::Refused(_) | Error::Stopped => Cause::Failed,
        };
        Self::with_cause(cause, error.to_string())
    }
}

/// What a collector polls and checks. Each call blocks, and has a timeout.
///
/// An argument `source` is the index of a cluster in [`Polling::clusters`].
pub trait Polling: Send + Sync + 'static {
    /// The clock of all polls and findings.
    fn clock(&self) -> Clock;

    /// The clusters and servers. They never change.
    fn clusters(&self) -> Vec<WatchedCluster>;

    /// Reads all readers of a cluster.
    ///
    /// # Errors
    /// If nothing could be read.
    fn poll(&self, source: usize) -> Result<Statuses, Problem>;

    /// Runs `doctor` on a cluster.
    ///
    /// # Errors
    /// If nothing could be read.
    fn check(&self, source: usize) -> Result<Checks, Problem>;

    /// Returns true once after the facts have arrived that the last check of a cluster did not wait for.
    fn take_is_check_outdated(&self, _source: usize) -> bool {
        false
    }

    /// Checks the groups of a cluster whose skips have changed in its history since the last call.
    /// Returns `None` if the cluster has no such history.
    ///
    /// # Errors
    /// If nothing could be read.
    fn check_news(&self, _source: usize) -> Result<Option<BTreeMap<String, Check>>, Problem> {
        Ok(None)
    }

    /// Whether a poll of a cluster would now go into this machine's memory, and so is of use without a
    /// visitor.
    fn records_next_poll(&self, _source: usize) -> bool {
        false
    }

    /// The acknowledgements and silences of all clusters.
    fn marks(&self) -> Arc<Marks>;

    /// The metrics that the polls of a cluster have collected.
    fn metrics(&self, source: usize) -> Option<Arc<Polled>>;
}

/// Reads and changes positions for a page, with the rights of one principal.
pub trait Backend: Polling {
    /// The findings and the history of a reader, with charts of this period.
    ///
    /// # Errors
    /// If the reader may not be seen, or nothing could be read.
    fn story(&self, key: &Key, period: Period) -> Result<Story, Problem>;

    /// A story with only the charts of a reader's polls. It asks no server, so it also works while
    /// [`Backend::story`] fails.
    fn polled_story(&self, _key: &Key, _period: Period) -> Story {
        Story::default()
    }

    /// What a command prints about a reader with `--format json`.
    ///
    /// # Errors
    /// If the command would print nothing.
    fn document(&self, key: &Key, document: &Document) -> Result<Bytes, Problem>;

    /// Some records of the permit's reader.
    ///
    /// # Errors
    /// If the permit does not cover their topic, or they cannot be read.
    fn records(&self, permit: &RecordPermit, excerpt: Excerpt<'_>) -> Result<GroupPeek, Problem>;

    /// What the permit's group has done with a record.
    ///
    /// # Errors
    /// If the permit does not cover the topic, or the record cannot be looked up.
    fn trace(&self, permit: &RecordPermit, search: Search<'_>) -> Result<Traced, Problem>;

    /// Plans a change. It also returns the function that applies the plan, if the grant allows that and
    /// nothing speaks against the plan.
    fn plan(&self, key: &Key, request: &ChangeRequest, grant: &Grant) -> (Change, Option<Apply>);

    /// Acknowledges all findings in `shown`, which are of one rule and about a reader, or without a reader
    /// about the cluster. Returns a sentence for each skip or offset that the history has accepted.
    ///
    /// # Errors
    /// If the acknowledgement cannot be stored.
    fn acknowledge(
        &self,
        source: usize,
        reader: Option<&Key>,
        shown: &Check,
        acknowledged: Acknowledged,
    ) -> Result<Vec<String>, Problem>;

    /// Takes an acknowledgement back.
    ///
    /// # Errors
    /// If the acknowledgement cannot be removed.
    fn withdraw(&self, source: usize, reader: Option<&Key>, rule: &str) -> Result<(), Problem>;

    /// Stores a silence.
    ///
    /// # Errors
    /// If the silence cannot be stored, or there are too many.
    fn add_silence(&self, silence: &Silence) -> Result<(), Problem>;

    /// Ends a silence before its time.
    ///
    /// # Errors
    /// If the silence cannot be removed.
    fn end_silence(&self, silence: &Silence) -> Result<(), Problem>;
}

/// What a person may do in a change.
#[derive(Debug)]
pub struct Grant {
    /// From where the change may take its positions.
    pub reach: Reach,
    /// Whether the change may give a Kafka group its first offset in a topic.
    pub may_add_topics: bool,
    /// Whether the plan may be applied.
    pub may_apply: bool,
    /// The plan of a skip shows the record, and so needs this.
    pub records: Option<RecordPermit>,
    /// Whether a change of this reader on this page has saved the snapshot that the request names.
    pub is_own_snapshot: bool,
}

/// Applies exactly the plan with which it came, unless a position has moved. Dropping it changes nothing.
/// Before the write, it passes the name of the snapshot to its second argument.
pub type Apply = Box<dyn FnOnce(Approval, &dyn Fn(&str)) -> Change + Send>;

/// Which records of a group to read.
#[derive(Clone, Copy, Debug)]
pub enum Excerpt<'a> {
    /// The document of `group peek`, for this topic or partition, or for all.
    Document(Option<&'a str>),
    /// The records around the position in this partition, and the first unusual one ahead.
    AtPosition(&'a str),
    /// The records around an offset of this partition.
    AtOffset(&'a str, i64),
}

impl<'a> Excerpt<'a> {
    pub(crate) const fn lane(self) -> Option<&'a str> {
        match self {
            Self::Document(lane) => lane,
            Self::AtPosition(lane) | Self::AtOffset(lane, _) => Some(lane),
        }
    }
}

/// What a trace looks for.
#[derive(Clone, Copy, Debug)]
pub struct Search<'a> {
    /// A partition for an offset, or a topic for a search.
    pub lane: &'a str,
    /// The offset or the searched text, as it was typed.
    pub text: &'a str,
    /// Where a search looks for the text.
    pub part: RecordPart,
    /// How far back a search reaches.
    pub span_ms: i64,
}

/// The part of a record in which a trace searches.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Deserialize, serde::Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum RecordPart {
    /// As `trace --key`.
    #[default]
    Key,
    /// As `trace --header`.
    Header,
    /// As `trace --value`.
    Value,
}

/// The commands whose documents the page serves.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Document {
    /// `group describe`
    Describe,
    /// `group members`
    Members,
    /// `group history`
    History,
    /// `group forecast`
    Forecast,
    /// `doctor`
    Doctor,
}

/// What `milepost trace` prints for one group.
#[derive(Debug)]
pub struct Traced {
    /// Its document.
    pub document: Trace,
    /// What it says on standard error.
    pub notes: Vec<String>,
}

/// A plan, or its result.
#[derive(Debug, Default, Serialize)]
pub struct Change {
    /// The command that does the same.
    pub command: Option<String>,
    /// What that command prints with `--format json`.
    pub document: Option<change::PlanDocument>,
    /// The snapshot that the change has saved.
    #[serde(skip)]
    pub snapshot: Option<String>,
    /// The command that restores that snapshot.
    #[serde(skip)]
    pub undo: Option<String>,
    /// What the reader has to do afterwards.
    pub forecast: Option<String>,
    /// What the command says on standard error.
    pub notes: Vec<String>,
    /// What may go wrong, or has.
    #[serde(skip)]
    pub warnings: Vec<Remark>,
    /// The remedies for the refusals of the plan.
    #[serde(skip)]
    pub remedies: Vec<Remedy>,
    /// How many unread records the change passes, in words.
    #[serde(skip)]
    pub unread: Option<String>,
    /// The command that sends the good records that a skip has passed to a topic.
    #[serde(skip)]
    pub resend: Option<String>,
    /// Whether the plan was not applied, because somebody may have moved its group since.
    #[serde(skip)]
    pub is_outdated: bool,
    /// Whether the group begins at the start of partitions without an offset, which the document may lack.
    #[serde(skip)]
    pub begins_at_start: bool,
    /// Why the plan or the change has failed.
    pub error: Option<String>,
}
