//! Compares the new partitions that polls have seen with the groups' timelines, and reports the open ones.
//!
//! The finding lasts for a day. A group drops out of it sooner if it is rewound to offset 0, if somebody
//! acknowledges it, if its first commit is among the records that waited, or if our server has seen its
//! fetches. Groups that never had members, share groups and stopped groups with throw-away names are not
//! checked.

use std::collections::BTreeMap;

use milepost_client::Cluster;
use milepost_doctor::over_time::UNCERTAIN_START;
use milepost_doctor::{AddedPartition, Facts, Finding, PartitionAtRisk, Subject, examine_added_partitions};
use milepost_history::{Delivery, History, Timeline, Timelines, TopicPartition};
use milepost_kafka_admin::shown_name;
use milepost_model::Offset;

use super::Scope;
use crate::Error;
use crate::recorded::acknowledge::is_accepted;
use crate::recorded::rewinds::{Rewind, Rewinds};

#[derive(Default)]
pub(super) struct Judged {
    pub(super) findings: Vec<Finding>,
    /// The partitions that need no finding any more.
    pub(super) settled: Vec<AddedPartition>,
}

/// In `added`, the partitions of a group must follow each other.
pub(super) fn judge(
    scope: &Scope<'_>,
    cluster: &mut Cluster,
    added: &[AddedPartition],
    facts: &Facts,
    history: &History,
) -> Result<Judged, Error> {
    let Some(since) = added.iter().map(|added| added.added_after).min() else { return Ok(Judged::default()) };
    let rewinds = Rewinds::read(scope.session, cluster, since, added.iter().map(|added| &added.group))?;
    let groups: BTreeMap<_, _> = facts.groups.iter().map(|group| (&group.group, group)).collect();
    let mut timelines_by_group = timelines_by_group(history);

    let mut open = Vec::new();
    let mut settled = Vec::new();
    for in_group in added.chunk_by(|added, next| added.group == next.group) {
        let name = &in_group[0].group;
        let Some(group) = groups.get(name) else { continue };
        if is_ignored(scope, name) {
            continue;
        }

        let timelines = timelines_by_group.remove(name.as_str()).unwrap_or_default();
        for added in in_group {
            let Some(risk) = PartitionAtRisk::new(added, group) else { continue };
            let place = TopicPartition::new(added.topic.as_str(), added.partition);
            let is_known = timelines.get(&place).is_some_and(|timeline| knows_fetches(timeline, added));
            if is_known || is_accepted(history, added) {
                settled.push(added.clone());
                continue;
            }

            let rewind_to = |target| rewinds.find(name, &timelines, &place, target, added.added_after);
            match rewind_to(risk.log_start()) {
                Rewind::NotSeen => open.push(risk),
                Rewind::Done if rewind_to(Offset::ZERO) != Rewind::Done => {
                    open.push(risk.after_late_rewind());
                }
                Rewind::Done if !rewinds.may_still_fail(name, &place) => settled.push(added.clone()),
                Rewind::Done | Rewind::Underway => {}
            }
        }
    }
    Ok(Judged { findings: examine_added_partitions(&open, |name| shown_name(name).into_owned()), settled })
}

fn timelines_by_group(history: &History) -> BTreeMap<&str, Timelines<'_>> {
    let mut by_group: BTreeMap<&str, Timelines<'_>> = BTreeMap::new();
    for timeline in history.all_timelines() {
        let Some(first) = timeline.steps.first().copied() else { continue };
        by_group.entry(&first.event.group).or_default().insert(first.moved.partition.clone(), timeline);
    }
    by_group
}

/// Whether our server has judged the first commit. The group has then got the records, or `skipped-records`.
fn knows_fetches(timeline: &Timeline<'_>, added: &AddedPartition) -> bool {
    let mut steps = timeline.steps.iter().filter(|step| step.event.time >= added.added_after);
    steps.any(|step| step.enters_new_log() && step.moved.delivery != Delivery::Unknown)
}

/// A group that the user ignores must not cause the finding of its topic.
fn is_ignored(scope: &Scope<'_>, group: &str) -> bool {
    let subject = Subject { group: Some(group.to_owned()), ..Subject::default() };
    let finding = UNCERTAIN_START.finding(subject, String::new());
    scope.query.ignored.iter().any(|ignored| ignored.readers.is_some() && ignored.covers(&finding, true))
}
