//! What the views need. `backend` provides it, and tests count what they ask.

use std::collections::BTreeMap;
use std::sync::Arc;

use milepost_ops::Error;
use milepost_ops::change::{self, Approval};
use milepost_ops::documents::group_peek::GroupPeek;
use milepost_ops::export::Polled;
use milepost_ops::{Remark, Remedy};
use serde::Serialize;
use serde_json::Value;

use crate::model::{Acknowledged, Check, Checks, Finding, Key, Place, Statuses, Story};
use crate::{Marks, SignOn, Silence};

/// Why something could not be read or done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// What is wrong, and what to do.
    pub message: String,
    /// Whether the name or the password was refused.
    pub is_denied: bool,
}

impl Problem {
    /// Any problem but a refused login.
    pub fn new(message: impl Into<String>) -> Self {
        Self { message: message.into(), is_denied: false }
    }

    /// The same words for a wrong name and a wrong password.
    pub(crate) fn denied() -> Self {
        Self { message: "the name or the password is wrong".to_owned(), is_denied: true }
    }
}

impl<E: Into<Error>> From<E> for Problem {
    fn from(error: E) -> Self {
        Self::new(error.into().to_string())
    }
}

/// Reads and changes positions with the rights of one principal. Each call blocks, and has a timeout.
pub trait Source: Send + Sync {
    /// The clusters and servers. They never change.
    fn places(&self) -> Vec<Place>;

    /// Reads all readers of a place.
    ///
    /// # Errors
    /// If nothing could be read.
    fn poll(&self, source: usize) -> Result<Statuses, Problem>;

    /// Runs `doctor` on a place.
    ///
    /// # Errors
    /// If nothing could be read.
    fn check(&self, source: usize) -> Result<Checks, Problem>;

    /// Checks the groups of a place whose skips have changed in its history since the last call. `None` if it has no such history.
    ///
    /// # Errors
    /// If nothing could be read.
    fn check_news(&self, source: usize) -> Result<Option<BTreeMap<String, Check>>, Problem>;

    /// The findings and the history of a reader, with samples of the last `span_ms`.
    ///
    /// # Errors
    /// If the reader may not be seen, or nothing could be read.
    fn story(&self, key: &Key, span_ms: i64) -> Result<Story, Problem>;

    /// What a command prints about a reader with `--format json`.
    ///
    /// # Errors
    /// If it prints nothing.
    fn document(&self, key: &Key, document: &Document) -> Result<Value, Problem>;

    /// The records around the position in a partition.
    ///
    /// # Errors
    /// If they cannot be read.
    fn records(&self, key: &Key, lane: &str) -> Result<GroupPeek, Problem>;

    /// Plans a change. It returns the way to apply it only if `may_apply`, and if nothing speaks against it.
    fn plan(
        &self,
        key: &Key,
        request: &ChangeRequest,
        reach: Reach,
        may_apply: bool,
    ) -> (Change, Option<Apply>);

    /// Accepts the findings of one rule about a reader, or else about the place. Returns a sentence for each skip that this ends.
    ///
    /// # Errors
    /// If that cannot be stored.
    fn acknowledge(
        &self,
        source: usize,
        reader: Option<&Key>,
        findings: &[&Finding],
        acknowledged: Acknowledged,
    ) -> Result<Vec<String>, Problem>;

    /// Takes that back.
    ///
    /// # Errors
    /// If that cannot be stored.
    fn withdraw(&self, source: usize, reader: Option<&Key>, rule: &str) -> Result<(), Problem>;

    /// The acknowledgements and silences of all places.
    fn marks(&self) -> Arc<Marks>;

    /// Stores a silence.
    ///
    /// # Errors
    /// If that fails, or there are too many.
    fn add_silence(&self, silence: &Silence) -> Result<(), Problem>;

    /// Removes it.
    ///
    /// # Errors
    /// If that fails.
    fn end_silence(&self, silence: &Silence) -> Result<(), Problem>;

    /// The metrics that the polls of a place have collected.
    fn metrics(&self, source: usize) -> Option<Arc<Polled>>;
}

/// What a change may bring into a reader. A target can name another group or a snapshot, and a new topic would show its records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// Anything.
    Everything,
    /// Only the reader's own topics and past.
    Limited,
}

/// Applies exactly the plan with which it came, unless a position has moved. Dropping it changes nothing.
pub type Apply = Box<dyn FnOnce(Approval) -> Change + Send>;

/// Checks a name and a password, and returns a source with that person's rights.
pub type LogIn = Box<dyn Fn(&str, &str) -> Result<Arc<dyn Source>, Problem> + Send + Sync>;

/// Who may see the page.
pub enum Access {
    /// Everybody who can connect.
    Open,
    /// Those whom a proxy names.
    SignOn(SignOn),
    /// Those who log in. People who get the same source share what it has read.
    Login(LogIn),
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
    /// `group peek`, of one lane or of all.
    Peek(Option<String>),
    /// `doctor`
    Doctor,
}

/// A change that a person asks for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ChangeRequest {
    /// A target of `group reset`.
    pub target: Option<String>,
    /// Or an event for `group undo`.
    pub event: Option<String>,
    /// Or a snapshot to restore.
    pub snapshot: Option<String>,
    /// Or the offset of a record for `group skip`.
    pub skip: Option<String>,
    /// Only this lane.
    pub lane: Option<String>,
    /// Whether it may be impossible to undo, or recreate the reader.
    pub force: bool,
    /// Whether a Kafka group moves while its consumers run.
    pub live: bool,
    /// Whether lanes stay in which the move would skip records.
    pub only_back: bool,
    /// Where a running group begins in partitions without an offset.
    pub begin: Option<Begin>,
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
    /// The command that restores it.
    #[serde(skip)]
    pub undo: Option<String>,
    /// What the reader has to do afterwards.
    pub forecast: Option<String>,
    /// What the command says on standard error.
    pub notes: Vec<String>,
    /// What may go wrong, or has.
    #[serde(skip)]
    pub warnings: Vec<Remark>,
    /// The remedies of its refusals.
    #[serde(skip)]
    pub remedies: Vec<Remedy>,
    /// The records that it passes, in words.
    #[serde(skip)]
    pub unread: Option<String>,
    /// The command that sends the good records that a skip has passed to a topic.
    #[serde(skip)]
    pub resend: Option<String>,
    /// Why it fails.
    pub error: Option<String>,
}

/// Where a running group begins in partitions without an offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Begin {
    /// At the first record.
    Earliest,
    /// At the present end.
    Latest,
}
