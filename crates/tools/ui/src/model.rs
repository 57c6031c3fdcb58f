//! What a [`crate::Source`] tells about readers, in the same form for every system. Times are milliseconds since 1970.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use milepost_doctor::{LOST_OFFSETS, Need, RULES};
use milepost_ops::assess::visibility::Unguarded;
use milepost_ops::recorded::Freshness;
use milepost_ops::renewer::RenewalStatus;
use serde::{Deserialize, Serialize};

pub use milepost_ops::monitor::{Bound, CatchUp, Lag, Lane, Member, Point, ReaderStatus, When, Why};

/// The rule of `doctor` about records that a reader has passed.
pub(crate) const SKIPPED: &str = "skipped-records";

/// A cluster or another server that the page shows.
#[derive(Clone, Debug)]
pub struct Place {
    /// Its name in lines, links, roles, metrics and notifications. No other place has it.
    pub name: String,
    /// Its address.
    pub address: String,
    /// Its system, such as `kafka`.
    pub system: &'static str,
    /// The parts in the path of one reader.
    pub depth: usize,
    /// The targets of a move in words, each between backticks; `None` if milepost only reads its positions.
    pub targets: Option<&'static str>,
    /// Its recorder, if this process has one.
    pub recorder: Option<Freshness>,
    /// How this process keeps its offsets, if it was told to.
    pub renewal: RenewalStatus,
}

impl Place {
    pub(crate) fn is_kafka(&self) -> bool {
        self.system == "kafka"
    }

    /// The topic of a partition. In other systems, each lane stands alone.
    pub(crate) fn topic<'a>(&self, lane: &'a str) -> &'a str {
        lane.rsplit_once(':').filter(|_| self.is_kafka()).map_or(lane, |(topic, _)| topic)
    }
}

/// Names a reader.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key {
    /// The index of its [`Place`].
    pub source: usize,
    /// The name of that place.
    pub cluster: String,
    /// The id of a group, or the path of an address.
    pub name: String,
}

/// The readers of one place at one time.
#[derive(Clone, Debug, Default)]
pub struct Statuses {
    /// The readers.
    pub rows: Vec<ReaderStatus>,
    /// Why readers or facts are missing.
    pub problems: Vec<String>,
    /// The findings about how the readers behave, by [`Key::name`].
    pub findings: Arc<BTreeMap<String, Vec<Finding>>>,
    /// The readers for which no warning can precede a loss.
    pub unguarded: Unguarded,
}

/// What the check of settings and histories has found in one place.
#[derive(Clone, Debug, Default)]
pub struct Checks {
    /// By [`Key::name`].
    pub readers: BTreeMap<String, Check>,
    /// The findings that are about no reader.
    pub general: Vec<Finding>,
    /// What it could not check.
    pub unseen: Vec<String>,
    /// The first server that did not answer. Any finding may then be missing.
    pub unreachable: Option<String>,
    /// The first thing that a server has refused to tell.
    pub refusal: Option<String>,
    /// Whether the findings that need the history may be missing.
    pub lacks_history: bool,
}

impl Checks {
    /// The findings about a reader, or else about the place.
    pub(crate) fn findings(&self, reader: Option<&str>) -> &[Finding] {
        match reader {
            Some(reader) => self.readers.get(reader).map_or(&[], |check| &check.findings),
            None => &self.general,
        }
    }

    /// Whether the check would have shown a finding of this rule, so that its absence means something.
    pub(crate) fn can_tell(&self, reader: Option<&str>, rule: &str) -> bool {
        let lacks_commits = match reader {
            Some(reader) => self.readers.get(reader).is_some_and(|check| check.lacks_commits),
            None => self.readers.values().any(|check| check.lacks_commits),
        };
        let lacks_facts = match RULES.iter().find(|one| one.info.id == rule).and_then(|one| one.info.needs) {
            Some(Need::OffsetsTopic) => lacks_commits,
            Some(Need::History) => self.lacks_history,
            _ => false,
        };
        self.unreachable.is_none() && !lacks_facts
    }
}

/// What `doctor` knows about one reader.
#[derive(Clone, Debug, Serialize)]
pub struct Check {
    /// The most severe first.
    pub findings: Vec<Finding>,
    /// When its first position expires.
    pub expiry: When,
    /// The records that it has skipped.
    pub skips: Vec<Skip>,
    /// The events that have removed the offsets which it lacks.
    #[serde(skip)]
    pub removals: BTreeSet<String>,
    /// Whether the findings that need `__consumer_offsets` may be missing.
    #[serde(skip)]
    pub lacks_commits: bool,
}

impl Check {
    pub(crate) fn has_lost_offsets(&self) -> bool {
        self.findings.iter().any(|finding| finding.rule == LOST_OFFSETS)
    }
}

impl Default for Check {
    fn default() -> Self {
        Self {
            findings: Vec::new(),
            expiry: When::Unknown(Why::NotTold),
            skips: Vec::new(),
            removals: BTreeSet::new(),
            lacks_commits: false,
        }
    }
}

/// The fix for all these findings of one rule; `None` if each needs its own.
pub(crate) fn fix_of<'a>(alike: &[&'a Finding]) -> Option<&'a str> {
    let first = alike.first()?;
    if alike.iter().all(|one| one.fix == first.fix) {
        return Some(&first.fix);
    }
    first.merged_fix.as_deref()
}

/// The findings of each rule, in the order of their first ones. Acknowledged findings stand apart.
pub(crate) fn by_rule(findings: &[Finding]) -> Vec<Vec<&Finding>> {
    let mut all: Vec<Vec<&Finding>> = Vec::new();
    for one in findings {
        let is_alike =
            |alike: &&mut Vec<&Finding>| alike[0].rule == one.rule && alike[0].is_open() == one.is_open();
        match all.iter_mut().find(is_alike) {
            Some(alike) => alike.push(one),
            None => all.push(vec![one]),
        }
    }
    all
}

/// A finding of `doctor`.
#[derive(Clone, Debug, Serialize)]
pub struct Finding {
    /// The id of its rule.
    pub rule: &'static str,
    /// How bad it is.
    pub severity: Severity,
    /// What was found.
    #[serde(rename = "says")]
    pub message: String,
    /// Why it matters.
    pub why: &'static str,
    /// What to do.
    pub fix: String,
    /// If the other findings of its rule and reader have other fixes: the command that does them all, if there is one.
    #[serde(skip)]
    pub merged_fix: Option<Arc<str>>,
    /// Whether the fix is a command.
    pub is_command: bool,
    /// The command that shows the records in question.
    pub read: Option<String>,
    /// Since when it holds.
    pub since_ms: Option<i64>,
    /// When the system may delete an unread record.
    #[serde(skip)]
    pub loss_ms: Option<i64>,
    /// The number of records that the reader has missed.
    #[serde(skip)]
    pub missed_records: Option<u64>,
    /// The id of its group, or the whole address that it is about.
    #[serde(skip)]
    pub subject: Option<String>,
    /// See [`Lane::name`].
    #[serde(skip)]
    pub lane: Option<String>,
    /// The fix as a change that the page can plan.
    #[serde(skip)]
    pub request: Option<Box<crate::ChangeRequest>>,
    /// Tells it from the other findings of its rule and reader.
    #[serde(skip)]
    pub identity: u64,
    /// Who has accepted or silenced it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub acknowledged: Option<Box<Acknowledged>>,
}

impl Finding {
    pub(crate) const fn is_open(&self) -> bool {
        self.acknowledged.is_none()
    }
}

/// A person's word that a finding is known.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Acknowledged {
    /// `None` on a page without logins.
    pub user: Option<String>,
    /// Why it may stay.
    pub reason: String,
    /// When.
    pub time_ms: i64,
    /// For a silence: when it ends.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until_ms: Option<i64>,
}

/// How bad a finding is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Severity {
    /// Advice.
    Notice,
    /// Somebody should act today.
    Warning,
    /// Somebody must act now.
    Critical,
}

impl From<milepost_doctor::Severity> for Severity {
    fn from(severity: milepost_doctor::Severity) -> Self {
        match severity {
            milepost_doctor::Severity::Notice => Self::Notice,
            milepost_doctor::Severity::Warning => Self::Warning,
            milepost_doctor::Severity::Critical => Self::Critical,
        }
    }
}

impl From<Severity> for milepost_doctor::Severity {
    fn from(severity: Severity) -> Self {
        match severity {
            Severity::Notice => Self::Notice,
            Severity::Warning => Self::Warning,
            Severity::Critical => Self::Critical,
        }
    }
}

/// Records that a reader has passed without reading them.
#[derive(Clone, Debug, Serialize)]
pub struct Skip {
    /// See [`Lane::name`].
    pub lane: String,
    /// The first.
    pub from: u64,
    /// The one after the last.
    pub until: u64,
    /// The event that caused it; `None` for retention, which causes one each time that it runs.
    #[serde(skip)]
    pub event: Option<String>,
}

/// What happened to a reader.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Story {
    /// What a check of this reader alone says now.
    pub check: Check,
    /// The oldest first.
    pub events: Vec<Event>,
    /// The oldest first.
    pub samples: Vec<Sample>,
    /// What the history or the check lacks.
    pub notes: Vec<String>,
    /// Whether `doctor` could not check everything.
    pub has_gaps: bool,
}

/// A change of positions that is not ordinary progress.
#[derive(Clone, Debug, Serialize)]
pub struct Event {
    /// When it happened.
    pub time_ms: i64,
    /// Its kind, as `group history` names it.
    pub kind: &'static str,
    /// What happened, and who caused it.
    #[serde(rename = "says")]
    pub message: String,
    /// Its id, if `group undo` can take it back.
    pub id: Option<String>,
    /// Whether records were skipped because of it.
    pub has_skipped: bool,
}

/// The sums over all lanes of a reader at one time.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Sample {
    /// The time.
    pub time_ms: i64,
    /// The positions.
    pub position: Option<u64>,
    /// The ends of the logs.
    pub end: Option<u64>,
    /// The lag.
    pub lag: Option<u64>,
    /// The target that leads back here, if the history has the positions.
    pub target: Option<String>,
}
