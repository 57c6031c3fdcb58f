//! The results of the check of settings and histories, by reader.

use std::collections::BTreeSet;

use milepost_doctor::{self as doctor, GroupFacts, Retention, expires};
use milepost_kafka_admin::{Cause, Reason};
use milepost_ops::doctor::{Continuity, Examined, Judge, Query, examine_cluster, examine_readers};
use milepost_ops::monitor::name_of;
use milepost_ops::pipeline::Pipeline;
use milepost_ops::select::Selection;
use milepost_ops::{Notes, Session, clock};
use milepost_positions::Address;
use milepost_systems::System;

use super::findings::by_reader;
use crate::Problem;
use crate::model::{Check, Checks, Finding, Skip, When, Why};

/// A check with its notes. The most severe findings come first.
pub(super) struct Checked {
    examined: Examined,
    notes: Vec<String>,
}

impl Checked {
    fn new(mut examined: Examined, notes: &Notes) -> Self {
        examined.found.sort_by_key(|one| std::cmp::Reverse(one.severity));
        Self { examined, notes: notes.take() }
    }
}

pub(super) fn check_readers(pipeline: &Pipeline, continuity: &mut Continuity) -> Result<Checked, Problem> {
    let (session, notes) = pipeline.session.with_notes();
    let mut pipeline = pipeline.clone();
    pipeline.session = session;

    let judge = Judge::Monitor { well_known: BTreeSet::new(), earlier: continuity.earlier() };
    let mut examined = examine_readers(&Query { judge, ..Query::default() }, &pipeline)?;
    continuity.apply(&mut examined, clock::now());
    Ok(Checked::new(examined, &notes))
}

/// Checks these groups of a cluster, or all if there are no names. `observer` gets all that the check has read, and may add to its
/// findings. The check reads no past of the groups in `well_known`.
pub(super) fn of_groups(
    session: &Session,
    names: &[String],
    well_known: BTreeSet<String>,
    observer: impl FnOnce(&mut Examined),
) -> Result<Checks, Problem> {
    let (session, notes) = session.with_notes();
    let selection = Selection { names: names.to_vec(), ..Selection::default() };
    let query = Query { selection, judge: Judge::Monitor { well_known, earlier: None }, ..Query::default() };
    let mut examined = examine_cluster(&session, &query)?;
    observer(&mut examined);

    let checked = &Checked::new(examined, &notes);
    let mut checks = without_findings(checked, "");
    for group in &checked.examined.facts.groups {
        let skip = |skip: &doctor::SkipFacts| Skip {
            lane: format!("{}:{}", skip.topic, skip.partition),
            from: skip.offsets.start.0.max(0).unsigned_abs(),
            until: skip.offsets.end.0.max(0).unsigned_abs(),
            event: (!skip.is_overtaken).then(|| skip.event.clone()),
        };
        let is_committed = |one: &&doctor::PartitionFacts| one.position != doctor::Position::Never;
        let check = Check {
            findings: Vec::new(),
            lacks_commits: group.partitions.iter().filter(is_committed).any(|one| one.commits.is_none()),
            expiry: expiry(checked, group),
            skips: group.skips.iter().map(skip).collect(),
            removals: BTreeSet::new(),
        };
        checks.readers.insert(group.group.clone(), check);
    }
    let Examined { found, flags, .. } = &checked.examined;
    for (group, findings) in
        by_reader(found.iter().filter(|finding| finding.subject.group.is_some()), flags, true)
    {
        checks.readers.entry(group).or_default().findings = findings;
    }
    for (group, removed) in &checked.examined.facts.removed {
        if let Some(check) = checks.readers.get_mut(group) {
            check.removals = removed.iter().map(|removed| removed.event.clone()).collect();
        }
    }
    let general = found.iter().filter(|finding| finding.subject.group.is_none());
    checks.general.extend(general.map(|finding| Finding::new(finding, flags)));
    Ok(checks)
}

/// Those below one address.
pub(super) fn of_readers(checked: &Checked, base: &Address) -> Checks {
    let mut checks = without_findings(checked, &base.to_string());
    let is_shown = |address: &Address| address.is_within(base) || base.is_within(address);
    let readers = checked.examined.readers.iter().filter(|address| is_shown(address));
    checks.readers.extend(readers.map(|address| (name_of(address), Check::default())));
    for found in &checked.examined.found {
        let address = found.subject.group.as_deref().and_then(|address| Address::parse(address).ok());
        let Some(address) = address.filter(is_shown) else { continue };
        if System::of(&address).is_ok_and(|system| system.names_one(&address)) {
            checks
                .readers
                .entry(name_of(&address))
                .or_default()
                .findings
                .push(Finding::new(found, &checked.examined.flags));
        } else {
            checks.general.push(Finding::new(found, &checked.examined.flags));
        }
    }
    checks
}

/// One check covers several addresses, and each of its gaps begins with its own.
fn without_findings(checked: &Checked, address: &str) -> Checks {
    let gaps = || checked.examined.unseen.iter().filter(|reason| reason.message.starts_with(address));
    let unreachable = gaps().find(|reason| reason.cause == Cause::Unreachable);
    let refusal = checked.examined.refusal().filter(|reason| reason.message.starts_with(address));
    let message = |reason: &Reason| reason.message.clone();
    let unseen = checked
        .examined
        .unseen
        .iter()
        .map(|reason| reason.message.clone())
        .chain(checked.notes.iter().cloned());
    Checks {
        unseen: unseen.collect(),
        unreachable: unreachable.map(message),
        refusal: refusal.map(message),
        lacks_history: checked.examined.lacks_history,
        ..Checks::default()
    }
}

fn expiry(checked: &Checked, group: &GroupFacts) -> When {
    let first = group.partitions.iter().filter_map(|one| expires(&checked.examined.facts, group, one)).min();
    first.map_or(
        if group.retention == Retention::Forever { When::Never } else { When::Unknown(Why::NotTold) },
        |time| When::At(time.0),
    )
}
