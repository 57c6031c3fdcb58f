//! Warns before a move while a consumer without membership commits for the group. The cluster accepts such a
//! move, and the next commit overwrites it.

use std::collections::BTreeMap;

use milepost_client::groups::{GroupDescription, GroupKind};
use milepost_kafka_admin::outside::{Outside, OutsideCommit};
use milepost_kafka_admin::{checkup, few, shown_name};
use milepost_model::words::format_ms;
use milepost_model::{Offset, Timestamp};

use super::stopped::StoppedGroups;
use crate::log::{Log, events};
use crate::{Code, Remark, Session};

/// How long before its commit an operation may have been logged, on the clock of another machine.
const OPERATION_LEAD_MS: i64 = 10_000;

/// Warns about each stopped group for which a consumer without membership commits, or may commit. Returns
/// those groups, by name.
pub(super) fn warn(
    session: &Session,
    cluster_id: Option<&str>,
    stopped: &StoppedGroups,
) -> BTreeMap<String, Outside> {
    // The log does not show when the members of other kinds of groups have left.
    let can_be_judged = |group: &GroupDescription| {
        !group.exists() || matches!(group.kind, GroupKind::Classic | GroupKind::Consumer)
    };
    let StoppedGroups { descriptions, recent: ledger, unseen, .. } = stopped;
    let now = session.clock.now();
    let mut found = BTreeMap::new();
    let mut unknown = Vec::new();
    let judged = || descriptions.iter().filter(|(_, group)| can_be_judged(group));
    let series_of = |name: &str| ledger.outside_commit(name, now);
    let starts = judged().filter_map(|(name, _)| Some((name.as_str(), series_of(name)?.since))).collect();
    let own_counts = count_own_commits(session, cluster_id, &starts);
    for (name, group) in judged() {
        if let Some(series @ OutsideCommit { last, silent_at, .. }) = series_of(name)
            && series.remains_without(own_counts.get(name).copied().unwrap_or(0))
        {
            // The commit's time is from another clock, and may lie in the future. Its age is then shown as 0.
            let message = format!(
                "{}: a consumer without membership seems to be committing, last {}s ago; its next commit overwrites this change",
                shown_name(name),
                now.0.saturating_sub(last.0).max(0) / 1000
            );
            let wait = format_ms(silent_at.0.saturating_sub(last.0));
            let left = format_ms(silent_at.0.saturating_sub(now.0).max(1000));
            let remedy = format!("stop it and wait {wait}, or only {left} if it has stopped already");
            session.warn(Remark::manual(Code::MayBeOverwritten, message, remedy));
            found.insert(name.clone(), Outside::Committing(last));
        } else if let Some(why) = unseen
            && group.exists()
        {
            // A missing permission says nothing about this group. But offsets without any past member do
            // suggest a consumer that uses `assign()`.
            let has_had_members = checkup::kind(group) != Some(milepost_doctor::GroupKind::OffsetsOnly);
            let is_routine = why.is_withheld() && has_had_members;
            if !(is_routine && session.is_brief) {
                unknown.push(name.as_str());
            }
            found.insert(name.clone(), if is_routine { Outside::Withheld } else { Outside::Unknown });
        }
    }

    if let Some(why) = unseen
        && !unknown.is_empty()
    {
        let why = if why.is_withheld() { String::new() } else { format!(" ({why})") };
        let message = format!(
            "{}: cannot check whether a consumer without membership is committing{why}",
            few(unknown)
        );
        session.warn(Remark::note(Code::CommitsUnknown, message));
    }
    found
}

/// Counts the logged operations that have added a commit to each group's series, so that a few changes in a
/// row do not look like a consumer. A move back adds none. `starts` says when the series began.
fn count_own_commits(
    session: &Session,
    cluster_id: Option<&str>,
    starts: &BTreeMap<&str, Timestamp>,
) -> BTreeMap<String, usize> {
    let mut counts = BTreeMap::new();
    let Some(oldest) = starts.values().min() else { return counts };
    let log = Log::read_or_note(session, Some(oldest.plus_ms(-OPERATION_LEAD_MS)), |operation| {
        operation.names(|name| starts.contains_key(name))
    });
    let adds_commit = |(_, [from, to]): (_, [Option<Offset>; 2])| to.is_some() && to >= from;
    for (operation, subject) in events::changed(&log, cluster_id) {
        let Some(start) = starts.get(subject.name.as_str()) else { continue };
        let is_in_series = operation.time_ms >= start.plus_ms(-OPERATION_LEAD_MS).0;
        if is_in_series && subject.lanes.iter().filter_map(events::offsets).any(adds_commit) {
            *counts.entry(subject.name.clone()).or_default() += 1;
        }
    }
    counts
}
