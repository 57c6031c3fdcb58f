//! What a process that checks again and again carries from one check to the next. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use milepost_doctor::{Finding, GroupFacts, Need, Position, RULES, Severity};
use milepost_kafka_admin::{Cause, Reason};
use milepost_model::Timestamp;

use super::Examined;
use crate::pipeline::Poll;
use crate::state::stable_hash;

/// The last check of one place.
#[derive(Default)]
pub struct Continuity {
    /// When each of its findings was first seen.
    first_seen: BTreeMap<u64, Timestamp>,
    /// Its warnings and critical findings.
    serious: Vec<Finding>,
    poll: Option<Arc<Poll>>,
}

fn key(finding: &Finding) -> u64 {
    let subject = &finding.subject;
    let partition = subject.partition.map(|partition| partition.to_string()).unwrap_or_default();
    stable_hash([
        finding.rule,
        subject.group.as_deref().unwrap_or_default(),
        subject.topic.as_deref().unwrap_or_default(),
        &partition,
    ])
}

impl Continuity {
    /// The last look at other systems, for the rules that compare two.
    pub fn earlier(&self) -> Option<Arc<Poll>> {
        self.poll.clone()
    }

    /// Gives each finding the time since when it holds. A finding stays if this check lacks the facts to find it again.
    pub fn apply(&mut self, examined: &mut Examined, now: Timestamp) {
        let present: BTreeSet<u64> = examined.found.iter().map(key).collect();
        let groups: BTreeMap<&str, &GroupFacts> =
            examined.facts.groups.iter().map(|group| (group.group.as_str(), group)).collect();
        let mut unjudged = std::mem::take(&mut self.serious);
        unjudged.retain(|last| !present.contains(&key(last)) && !examined.can_tell(last, &groups));
        examined.found.append(&mut unjudged);
        examined.found.sort_by_key(|finding| std::cmp::Reverse(finding.severity));

        let before = std::mem::take(&mut self.first_seen);
        for finding in &mut examined.found {
            let key = key(finding);
            let first_seen = before.get(&key).copied().unwrap_or(now);
            self.first_seen.insert(key, first_seen);
            finding.extent.since.get_or_insert(first_seen);
        }
        self.serious =
            examined.found.iter().filter(|finding| finding.severity > Severity::Notice).cloned().collect();
        self.poll.clone_from(&examined.poll);
    }
}

impl Examined {
    /// The first server that has not answered.
    pub fn unreachable(&self) -> Option<&Reason> {
        self.unseen.iter().find(|reason| reason.cause == Cause::Unreachable)
    }

    /// The first thing that a Kafka cluster has refused to tell for lack of a right.
    pub fn refusal(&self) -> Option<&Reason> {
        self.unseen.iter().find(|reason| reason.code().is_some_and(|code| code.contains("AUTHORIZATION")))
    }

    /// Whether this check would have had the finding, if it still held.
    fn can_tell(&self, finding: &Finding, groups: &BTreeMap<&str, &GroupFacts>) -> bool {
        let reader = finding.subject.group.as_deref();
        if self.poll.is_some() {
            let is_read = self.readers.iter().any(|address| Some(address.to_string().as_str()) == reader);
            return is_read || self.unreachable().is_none();
        }

        let group = reader.and_then(|name| groups.get(name)).filter(|group| group.state.is_some());
        if group.is_none() && self.unreachable().is_some() {
            return false;
        }
        match RULES.iter().find(|rule| rule.info.id == finding.rule).and_then(|rule| rule.info.needs) {
            Some(Need::History) => !self.lacks_history,
            Some(Need::OffsetsTopic) if reader.is_none() => self.has_read_offsets_topic,
            // Such a warning is about the expiry of offsets, which a member ends.
            Some(Need::OffsetsTopic) => {
                group.is_none_or(|group| has_commits(group) || group.members > Some(0))
            }
            _ => true,
        }
    }
}

fn has_commits(group: &GroupFacts) -> bool {
    group
        .partitions
        .iter()
        .all(|partition| partition.position == Position::Never || partition.commits.is_some())
}
