//! Collects the facts about groups and readers, and applies the rules.

mod continuity;
mod fixes;
mod ignored;
mod kafka;
mod pipeline;
mod suspects;
mod watch;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use milepost_doctor::{Finding, Severity, span, visibility};
use milepost_kafka_admin::{Reason, counted, few, shown_name};
use milepost_positions::Address;

use crate::assess::{Assessment, Past, SECOND_LOOK_MS};
use crate::documents::doctor as documents;
use crate::monitor::{ReaderStatus, Why};
use crate::pipeline::Poll;
use crate::select::Selection;
use crate::{Error, Session};

pub use continuity::Continuity;
pub use fixes::FixFlags;
pub use ignored::Ignored;
pub use pipeline::examine_readers;

/// Who has the findings of [`crate::assess`].
pub enum Judge {
    /// The check itself. It also gets the statuses of the readers.
    Check,
    /// A monitor of the caller. The check adds the findings of the other rules, and what it has read about the past of suspects.
    Monitor {
        /// The groups whose past that monitor does not need.
        well_known: BTreeSet<String>,
        /// The look of the caller's last check at other systems.
        earlier: Option<Arc<Poll>>,
    },
}

/// What to check.
pub struct Query {
    /// All groups and readers if it has no names.
    pub selection: Selection,
    /// How long to read `__consumer_offsets`; zero for not at all.
    pub history: Duration,
    /// The time until a second check, for the rules about what is stuck.
    pub between: Option<Duration>,
    /// The findings that are left out.
    pub ignored: Vec<Ignored>,
    /// Who judges the behaviour of the readers.
    pub judge: Judge,
    /// Whether a note says that nothing records the cluster.
    pub is_for_people: bool,
}

impl Default for Query {
    fn default() -> Self {
        Self {
            selection: Selection::default(),
            history: Duration::from_secs(10),
            between: None,
            ignored: Vec::new(),
            judge: Judge::Check,
            is_for_people: false,
        }
    }
}

/// What a check of a Kafka cluster, or of other systems, has found.
#[derive(Default)]
pub struct Examined {
    /// The findings.
    pub found: Vec<Finding>,
    /// The flags for the commands that solve them.
    pub flags: FixFlags,
    /// The readers of which it is too early to tell whether they are stuck.
    pub undecided: Vec<Undecided>,
    /// For [`Judge::Monitor`]: the recorded past of the groups that may be stuck or stopped.
    pub pasts: BTreeMap<String, Past>,
    /// The last look at other systems; `None` for a Kafka cluster.
    pub poll: Option<Arc<Poll>>,
    /// What could not be checked.
    pub unseen: Vec<Reason>,
    /// Whether `__consumer_offsets` was to be read.
    pub has_read_offsets_topic: bool,
    /// Whether the history may lack skips that a later check finds again.
    pub lacks_history: bool,
    /// Why a named group or reader is not there.
    pub missed: Option<Reason>,
    /// The number of groups or readers.
    pub checked: usize,
    /// The readers that were checked in systems other than Kafka.
    pub readers: Vec<Address>,
    statuses: Statuses,
    /// The facts about a Kafka cluster.
    pub facts: milepost_doctor::Facts,
}

/// A reader that stands still, but not yet for long enough to be stuck.
#[derive(Clone, Debug)]
pub struct Undecided {
    /// The id of a group, or an address.
    pub reader: String,
    /// Where it stands.
    pub lane: String,
    /// For how long it has stood there.
    pub stood_ms: i64,
    /// After this much more, it counts as stuck.
    pub left_ms: i64,
}

impl Undecided {
    fn new(reader: &str, assessment: &Assessment) -> Option<Self> {
        let undecided =
            assessment.undecided.as_ref().filter(|undecided| undecided.stood_ms >= SECOND_LOOK_MS)?;
        let crate::assess::Undecided { lane, stood_ms, left_ms } = undecided.clone();
        Some(Self { reader: reader.to_owned(), lane, stood_ms, left_ms })
    }
}

impl From<&Undecided> for documents::Undecided {
    fn from(undecided: &Undecided) -> Self {
        let Undecided { reader, lane, stood_ms, left_ms } = undecided.clone();
        Self { group: reader, lane, stood_ms, left_ms }
    }
}

/// What the monitor says.
#[derive(Default)]
struct Statuses {
    /// The groups and readers that were named or are near a loss, each with its name or its whole address.
    shown: Vec<ReaderStatus>,
    /// Why the time until a loss is not known, for each one with lag.
    unknown: Vec<Why>,
}

impl Statuses {
    fn add(&mut self, status: ReaderStatus, is_named: bool) {
        self.unknown.extend(status.unknown_loss().filter(|_| status.lag.amount() > Some(0)));
        self.shown.extend((is_named || status.near_loss_ms().is_some()).then_some(status));
    }
}

/// All that a check has found.
pub struct Examination {
    /// One for each Kafka cluster, and one for all other systems.
    pub parts: Vec<Examined>,
    /// Whether addresses have named them.
    pub has_addresses: bool,
    /// The number of findings that were left out.
    pub ignored: usize,
}

/// Checks groups and addresses.
pub fn examine(session: &Session, query: &Query) -> Result<Examination, Error> {
    let pipeline = query.selection.pipeline(session)?;
    let mut parts = match &pipeline {
        Some(pipeline) => pipeline::examine_pipeline(query, pipeline)?,
        None => vec![examine_cluster(session, query)?],
    };
    let mut ignored = 0;
    for part in &mut parts {
        let is_kafka = part.poll.is_none();
        let is_ignored =
            |finding: &mut Finding| query.ignored.iter().any(|ignored| ignored.covers(finding, is_kafka));
        ignored += part.found.extract_if(.., is_ignored).count();
    }
    Ok(Examination { parts, has_addresses: pipeline.is_some(), ignored })
}

/// Checks groups of the session's cluster.
pub fn examine_cluster(session: &Session, query: &Query) -> Result<Examined, Error> {
    kafka::examine_cluster(&kafka::Scope { query, session, groups: &query.selection.names })
}

impl Examination {
    /// The highest severity. A broker that does not answer has an exit code of its own, so it does not count.
    pub fn worst(&self) -> Option<Severity> {
        let found = self.parts.iter().flat_map(|part| &part.found);
        found.filter(|finding| !visibility::includes(finding.rule)).map(|finding| finding.severity).max()
    }

    /// Says for how many readers the time until a loss is unknown, for another reason than their rates.
    pub fn unknown_losses(&self) -> Option<String> {
        let mut all = self
            .parts
            .iter()
            .flat_map(|part| &part.statuses.unknown)
            .filter(|why| matches!(why, Why::NoRecord | Why::NoLimits));
        let why = all.next()?.texts().1;
        Some(format!(
            "the time until a loss is unknown for {} with lag: {why}",
            counted(1 + all.count(), "reader")
        ))
    }

    /// The readers of which it is too early to tell, the one that has stood longest first.
    pub fn undecided(&self) -> Vec<&Undecided> {
        let mut all: Vec<&Undecided> = self.parts.iter().flat_map(|part| &part.undecided).collect();
        all.sort_by_key(|undecided| std::cmp::Reverse(undecided.stood_ms));
        all
    }

    /// One sentence about all of them.
    pub fn undecided_sentence(&self) -> Option<String> {
        let all = self.undecided();
        let (first, others) = all.split_first()?;
        let mut sentence = format!(
            "cannot tell yet whether {} is stuck: {} has stood still for {} while records wait; --for {} watches it until it counts as stuck",
            shown_name(&first.reader),
            first.lane,
            span(first.stood_ms),
            first.left_ms / 1000 + 10
        );
        if !others.is_empty() {
            sentence +=
                &format!("; also undecided: {}", few(others.iter().map(|other| other.reader.as_str())));
        }
        Some(sentence)
    }

    /// What could not be checked.
    pub fn unseen(&self) -> Vec<Reason> {
        self.parts.iter().flat_map(|part| part.unseen.clone()).collect()
    }

    /// All findings, as a document.
    pub fn document(&self) -> documents::Doctor {
        let findings = self.findings(<[Finding]>::to_vec);
        let mut document =
            documents::Doctor::new(self.worst().map(Into::into), findings, self.ignored, &self.unseen());
        let statuses = self.parts.iter().flat_map(|part| &part.statuses.shown);
        document.unknown_losses = self.parts.iter().map(|part| part.statuses.unknown.len()).sum();
        document.undecided = self.undecided().into_iter().map(documents::Undecided::from).collect();
        document
            .readers
            .extend(statuses.map(|one| documents::Reader { group: one.name.clone(), status: one.into() }));
        document
    }

    /// What `choose` makes of the findings of each part, the most severe first.
    pub fn findings(&self, choose: impl Fn(&[Finding]) -> Vec<Finding>) -> Vec<documents::Finding> {
        let mut all: Vec<_> = self
            .parts
            .iter()
            .flat_map(|part| choose(&part.found).into_iter().map(move |found| (part, found)))
            .collect();
        all.sort_by_key(|(_, found)| std::cmp::Reverse(found.severity));
        let described = all.into_iter().map(|(part, found)| {
            let read = found.read.as_ref().map(|read| part.flags.command(read));
            documents::Finding::new(&found, part.flags.fix(&found.fix), read)
        });
        described.collect()
    }
}
