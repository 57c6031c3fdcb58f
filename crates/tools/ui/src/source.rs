//! The trait through which the views read and change positions. `backend` implements it, and tests count its
//! calls.

use std::collections::BTreeMap;
use std::sync::Arc;

use milepost_client::Clock;
use milepost_ops::Error;
use milepost_ops::change::{self, Approval};
use milepost_ops::documents::group_peek::GroupPeek;
use milepost_ops::documents::trace::Trace;
use milepost_ops::export::Polled;
use milepost_ops::{Remark, Remedy};
use serde::Serialize;
use serde_json::Value;

use crate::model::{Acknowledged, Check, Checks, Finding, Key, Period, Statuses, Story, WatchedCluster};
use crate::{ChangeRequest, Marks, Silence};

/// Why something could not be read or done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// What is wrong, and what to do.
    pub message: String,
    /// Whether the name or the password was refused.
    pub is_denied: bool,
}

impl Problem {
    /// Makes any problem but a refused login.
    pub fn new(message: impl Into<String>) -> Self {
        Self { message: message.into(), is_denied: false }
    }

    /// Makes the problem of a refused login. It has the same words for a wrong name and for a wrong password.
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
///
/// An argument `source` is the index of a place in [`Backend::places`].
pub trait Backend: Send + Sync {
    /// The clock of all polls and findings.
    fn clock(&self) -> Clock;

    /// The clusters and servers. They never change.
    fn places(&self) -> Vec<WatchedCluster>;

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

    /// Returns true once after the facts have arrived that the last check of a place did not wait for.
    fn take_is_check_outdated(&self, _source: usize) -> bool {
        false
    }

    /// Checks the groups of a place whose skips have changed in its history since the last call.
    /// Returns `None` if the place has no such history.
    ///
    /// # Errors
    /// If nothing could be read.
    fn check_news(&self, source: usize) -> Result<Option<BTreeMap<String, Check>>, Problem>;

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
    fn document(&self, key: &Key, document: &Document) -> Result<Value, Problem>;

    /// The records around the position in a partition.
    ///
    /// # Errors
    /// If they cannot be read.
    fn records(&self, key: &Key, lane: &str) -> Result<GroupPeek, Problem>;

    /// What a group has done with a record. `text` is an offset if `lane` is a partition, and a key if it is
    /// a topic.
    ///
    /// # Errors
    /// If the group does not read the topic, or the record cannot be looked up.
    fn trace(&self, key: &Key, lane: &str, text: &str) -> Result<Traced, Problem>;

    /// Plans a change. It also returns the function that applies the plan, if `may_apply` is set and nothing
    /// speaks against the plan.
    fn plan(
        &self,
        key: &Key,
        request: &ChangeRequest,
        reach: Reach,
        may_apply: bool,
    ) -> (Change, Option<Apply>);

    /// Acknowledges the findings of one rule about a reader, or without a reader about the place.
    /// Returns a sentence for each skip that this ends.
    ///
    /// # Errors
    /// If the acknowledgement cannot be stored.
    fn acknowledge(
        &self,
        source: usize,
        reader: Option<&Key>,
        findings: &[&Finding],
        acknowledged: Acknowledged,
    ) -> Result<Vec<String>, Problem>;

    /// Takes an acknowledgement back.
    ///
    /// # Errors
    /// If the acknowledgement cannot be removed.
    fn withdraw(&self, source: usize, reader: Option<&Key>, rule: &str) -> Result<(), Problem>;

    /// The acknowledgements and silences of all places.
    fn marks(&self) -> Arc<Marks>;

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

    /// The metrics that the polls of a place have collected.
    fn metrics(&self, source: usize) -> Option<Arc<Polled>>;
}

/// From where a change may take its positions. The limit matters because a target can name another group or a
/// snapshot, and because the page would show the records of a new topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// Any topic, group or snapshot.
    Everything,
    /// Only the reader's own topics and past.
    Limited,
}

/// Applies exactly the plan with which it came, unless a position has moved. Dropping it changes nothing.
pub type Apply = Box<dyn FnOnce(Approval) -> Change + Send>;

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
    /// The request of a plan that was not applied, because somebody may have moved its group since.
    #[serde(skip)]
    pub outdated: Option<ChangeRequest>,
    /// Why the plan or the change has failed.
    pub error: Option<String>,
}
