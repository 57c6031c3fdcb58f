//! Finds the groups whose offsets somebody keeps for longer than the cluster would.

use std::collections::BTreeSet;

use milepost_client::groups::{self, Retention};
use milepost_client::{Cluster, history};
use milepost_doctor::{CommitFacts, KAFKAS_DEFAULT_MS};
use milepost_kafka_admin::history::offsets_log;
use milepost_kafka_admin::{GroupFacts, Reason};
use milepost_model::Timestamp;

use crate::log::OwnCommits;
use crate::{Error, Session, snapshots};

/// Kafka cannot keep an offset for ever, so a hundred years stand for that.
pub(crate) const FOREVER_MS: i64 = 36_525 * 86_400_000;

pub(super) fn to_ms(retention: Retention) -> i64 {
    match retention {
        Retention::Minutes(minutes) => i64::from(minutes) * 60_000,
        Retention::Forever => FOREVER_MS,
    }
}

/// Whether an offset of the group may have a retention time of its own. An offset with a leader epoch has
/// none.
pub(super) fn may_have_deadline(group: &GroupFacts) -> bool {
    let mut offsets = group.partitions.iter().filter_map(|facts| facts.position.committed());
    offsets.any(|committed| committed.leader_epoch.is_none())
}

/// Returns the groups that a setting of a milepost server keeps, or the retention time of a commit.
/// With `must_know`, it fails if the commits cannot be read.
pub(super) fn find(
    session: &Session,
    cluster: &mut Cluster,
    candidates: &[GroupFacts],
    must_know: bool,
) -> Result<BTreeSet<String>, Error> {
    let mut kept = find_by_setting(session, cluster, candidates)?;
    let names =
        candidates.iter().filter(|group| may_have_deadline(group)).map(|group| group.group.clone()).collect();
    let ledger = match snapshots::read_commits(session, cluster, &names)? {
        Ok(ledger) => ledger,
        Err(reason) if must_know => return Err(reason.into()),
        Err(reason) => {
            let own_commits =
                OwnCommits::read(session, cluster, candidates.iter().map(|group| &group.group))?;
            let kept_by_us = candidates.iter().filter(|group| own_commits.last_deadline(group).is_some());
            kept.extend(kept_by_us.map(|group| group.group.clone()));
            if !names.is_subset(&kept) {
                note_unknown(session, &reason);
            }
            return Ok(kept);
        }
    };

    // Old clients send a retention time with each commit, so only one above the cluster's counts.
    let lifetime_ms = |commit: &CommitFacts| Some(commit.expires?.0 - commit.last.0);
    let mut retentions = offsets_log::retentions(cluster, &Vec::from_iter(names.iter().map(String::as_str)));
    for name in names {
        let Some(own_ms) = ledger.commits(&name).filter_map(lifetime_ms).max() else { continue };
        let usual = retentions.remove(&name);
        if own_ms > usual.map_or(KAFKAS_DEFAULT_MS, to_ms) {
            kept.insert(name);
        }
    }
    Ok(kept)
}

/// Returns until when the retention times of its commits keep a group.
pub(super) fn until(
    session: &Session,
    cluster: &mut Cluster,
    group: &GroupFacts,
) -> Result<Option<Timestamp>, Error> {
    let has_members = group.has_members();
    if has_members || !may_have_deadline(group) {
        return Ok(None);
    }
    match snapshots::read_commits(session, cluster, &[group.group.clone()].into())? {
        Ok(ledger) => Ok(ledger.commits(&group.group).filter_map(|commit| commit.expires).max()),
        Err(reason) => {
            let deadline = OwnCommits::read(session, cluster, [&group.group])?.last_deadline(group);
            if deadline.is_none() {
                note_unknown(session, &reason);
            }
            Ok(deadline)
        }
    }
}

fn find_by_setting(
    session: &Session,
    cluster: &mut Cluster,
    candidates: &[GroupFacts],
) -> Result<BTreeSet<String>, Error> {
    let mut kept = BTreeSet::new();
    if !history::is_milepost(cluster)? {
        return Ok(kept);
    }
    let names: Vec<&str> = candidates.iter().map(|group| group.group.as_str()).collect();
    for (name, answer) in groups::retention(cluster, &names)? {
        match answer {
            Ok(Some(retention)) if retention.own.is_some_and(|own| own > retention.default) => {
                kept.insert(name);
            }
            Ok(_) => {}
            Err(error) => note_unknown(session, &error.into()),
        }
    }
    Ok(kept)
}

fn note_unknown(session: &Session, reason: &Reason) {
    let why = if reason.is_withheld() { String::new() } else { format!(" ({reason})") };
    session.note(&format!("cannot check whether a group has a retention of its own{why}"));
}
