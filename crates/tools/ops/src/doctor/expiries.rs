//! Estimates when offsets expire on a cluster that hides `__consumer_offsets`, or its retention of offsets.
//!
//! Polls show when a group stopped and when each offset last changed. The log of operations adds our own
//! renewals. An estimate ends when the offset outlives it.
//!
//! If no poll saw the group stop, the time counts from when the offsets were first seen, so the estimate is
//! too late. Polls can miss a renewal from another machine, and the estimate is then too early.

use std::collections::BTreeMap;

use milepost_client::{Cluster, TopicPartition, history};
use milepost_doctor::{
    CommitFacts, Facts, GroupFacts, GroupKind, KAFKAS_DEFAULT_MS, PartitionFacts, Position, Retention,
    expires,
};
use milepost_history::{History, Point};
use milepost_kafka_admin::checkup::{Checkup, Withheld};
use milepost_kafka_admin::{Reason, few};
use milepost_model::Timestamp;

use super::suspects::has_lag;
use crate::log::OwnCommits;
use crate::recorded::stops::{self, OUTLIVED_AFTER_MS};
use crate::recorded::{self, Found};
use crate::{Error, Session};

/// Polls see a stop up to this much later than a command does.
const POLL_DELAY_MS: i64 = 60_000;
/// Kubernetes waits for up to five minutes before it restarts a container.
const RESTART_MS_MAX: i64 = 6 * 60_000;

/// Completes the facts from which the rules compute expiries.
pub(super) fn estimate(
    session: &Session,
    cluster: &mut Cluster,
    recorded: &Found,
    checkup: &mut Checkup,
) -> Result<(), Error> {
    let lacks_log = checkup.withheld.contains_key(&Withheld::OffsetsTopic);
    let facts = &mut checkup.facts;
    let lacks_retention = facts.cluster.offsets_retention_ms.is_none();
    // Redpanda has other rules, and our server has a retention for each group.
    if !(lacks_log || lacks_retention) || facts.cluster.is_redpanda || history::is_milepost(cluster)? {
        return Ok(());
    }
    facts.cluster.is_retention_assumed = lacks_retention;
    let retention_ms = *facts.cluster.offsets_retention_ms.get_or_insert(KAFKAS_DEFAULT_MS);
    let now = session.clock.now();

    if lacks_log && recorded.history.is_polled && recorded.is_followed() {
        checkup.facts.cluster.are_commits_polled = true;
        add_polled_commits(session, cluster, checkup, now.plus_ms(-retention_ms - OUTLIVED_AFTER_MS))?;
    }
    end_outlived(&mut checkup.facts, now);
    Ok(())
}

/// Gives the stopped groups the times of their commits. A commit before `outlived` would have expired.
fn add_polled_commits(
    session: &Session,
    cluster: &mut Cluster,
    checkup: &mut Checkup,
    outlived: Timestamp,
) -> Result<(), Error> {
    let stopped: Vec<&mut GroupFacts> =
        checkup.facts.groups.iter_mut().filter(|group| group.members == Some(0)).collect();
    if stopped.is_empty() {
        return Ok(());
    }
    let now = session.clock.now();
    let names = stopped.iter().map(|group| group.group.clone()).collect();
    let wanted = stops::wanted(names, outlived, now);
    let history = recorded::load(session, cluster, &wanted)?.history;
    let own_commits = OwnCommits::read(session, cluster, stopped.iter().map(|group| &group.group))?;

    let mut undated = Vec::new();
    let mut cut_off = Vec::new();
    for group in stopped {
        if history.is_cut && lacks_sample(group, &history) && !session.is_throw_away(&group.group) {
            cut_off.push(group.group.clone());
        }
        let is_dated = add_commits(group, &history, &own_commits, outlived..now);
        if !is_dated && group.partitions.iter().any(has_lag) && !session.is_throw_away(&group.group) {
            undated.push(group.group.clone());
        }
    }
    if !cut_off.is_empty() {
        let message = format!(
            "when the offsets of {} expire, because the history is too large; check fewer groups at a time",
            few(cut_off.iter().map(String::as_str))
        );
        checkup.miss("the history", Reason::incomplete(message));
    }
    if !undated.is_empty() {
        let message = format!(
            "whether the offsets of {} expire sooner than it seems, because the recorder has not seen their stop or their retention; \
             `milepost group retention` keeps them",
            few(undated.iter().map(String::as_str))
        );
        checkup.miss("the history", Reason::other(message));
    }
    Ok(())
}

/// Whether the history lacks the group's present offset in a partition with lag.
fn lacks_sample(group: &GroupFacts, history: &History) -> bool {
    let points: BTreeMap<&TopicPartition, &[Point]> = history.points_of(&group.group).collect();
    group.partitions.iter().filter(|facts| has_lag(facts)).any(|facts| {
        let Position::Committed { offset, .. } = facts.position else { return false };
        let place = TopicPartition::new(facts.topic.as_str(), facts.partition);
        points.get(&place).and_then(|points| stops::reached_at(points, offset)).is_none()
    })
}

/// Returns whether polls have seen the beginning of the group's retention. `lifetime` ends at the present.
fn add_commits(
    group: &mut GroupFacts,
    history: &History,
    own_commits: &OwnCommits,
    lifetime: std::ops::Range<Timestamp>,
) -> bool {
    let name = group.group.as_str();
    let points: BTreeMap<&TopicPartition, &[Point]> = history.points_of(name).collect();
    let stopped_at = history.stopped_at(name);
    let first_seen =
        history.events_of(name).next().filter(|event| event.previous.is_none()).map(|event| event.time);
    let renewal = history.events_of(name).rfind(|event| event.is_renewal() && Some(event.time) >= stopped_at);
    let is_idle = group.kind == Some(GroupKind::OffsetsOnly) && !group.partitions.iter().any(has_lag);

    let counts_from_stop = group.kind.is_some_and(GroupKind::counts_from_stop);
    let mut is_dated = stopped_at.is_some();
    let mut has_run_unseen = false;
    let mut earliest_times = BTreeMap::new();
    for facts in &mut group.partitions {
        let Position::Committed { offset, leader_epoch, .. } = facts.position else { continue };
        let place = TopicPartition::new(facts.topic.as_str(), facts.partition);
        let reached = points.get(&place).and_then(|points| stops::reached_at(points, offset));
        let reached = reached.unwrap_or(lifetime.end);
        is_dated |= !counts_from_stop && first_seen.is_none_or(|first_seen| reached > first_seen);

        let mut commit = CommitFacts::first(offset, reached);
        if group.kind == Some(GroupKind::OffsetsOnly) {
            commit.last =
                *earliest_times.entry(reached).or_insert_with(|| history.earliest_time(name, reached));
        }
        // Many consumers commit quiet partitions too, until they stop. If no record waits, a deployment is
        // not worth the doubt.
        let is_restarting = stopped_at.is_some_and(|time| lifetime.end < time.plus_ms(RESTART_MS_MAX));
        if reached < lifetime.start || (is_restarting && !has_lag(facts)) {
            commit.last = stopped_at.map_or(reached, |time| time.max(reached));
        }
        if let Some(own) =
            own_commits.at(name, &TopicPartition::new(facts.topic.as_str(), facts.partition), offset)
        {
            commit.last = commit.last.max(own.last);
            let has_run_since = stopped_at.is_some_and(|time| time > own.last.plus_ms(POLL_DELAY_MS));
            if leader_epoch.is_none() && !has_run_since {
                commit.expires = own.expires;
            }
            is_dated |= commit.expires.is_some();
        } else if leader_epoch.is_some() {
            // A short job can join, commit and leave between two polls.
            has_run_unseen |= stopped_at.is_some_and(|time| reached > time.plus_ms(POLL_DELAY_MS));
        }
        facts.commits = Some(commit);
    }

    // A colleague's renewal may have any retention, and a consumer with `assign()` may commit unseen.
    let has_deadline = group.partitions.iter().any(has_own_expiry);
    let has_foreign_retention = renewal.is_some() && !has_deadline;
    if has_foreign_retention || is_idle {
        group.retention = Retention::Unknown;
    }
    if counts_from_stop && (has_run_unseen || stopped_at.is_none()) {
        group.empty_since = group.partitions.iter().filter_map(|facts| Some(facts.commits?.reached)).max();
        return has_deadline;
    }
    group.empty_since = stopped_at;
    is_dated && !has_foreign_retention
}

fn has_own_expiry(partition: &PartitionFacts) -> bool {
    partition.commits.is_some_and(|commits| commits.expires.is_some())
}

/// Gives up the expiries that offsets have outlived, and the assumed retention if one of them refutes it.
fn end_outlived(facts: &mut Facts, now: Timestamp) {
    let mut is_refuted = false;
    for index in 0..facts.groups.len() {
        let group = &facts.groups[index];
        let is_outlived = |partition: &&PartitionFacts| {
            expires(facts, group, partition).is_some_and(|end| end.plus_ms(OUTLIVED_AFTER_MS) < now)
        };
        let outlived: Vec<&PartitionFacts> = group.partitions.iter().filter(is_outlived).collect();
        if outlived.is_empty() {
            continue;
        }

        // No unseen commit can explain an offset with a leader epoch in a stopped classic group.
        let has_epoch = |partition: &&PartitionFacts| {
            matches!(partition.position, Position::Committed { leader_epoch: Some(_), .. })
        };
        let is_proof = group.kind.is_some_and(GroupKind::counts_from_stop) && outlived.iter().any(has_epoch);
        is_refuted |= is_proof || !facts.cluster.are_commits_polled;

        let group = &mut facts.groups[index];
        group.retention = Retention::Unknown;
        for commits in group.partitions.iter_mut().filter_map(|partition| partition.commits.as_mut()) {
            commits.expires = commits.expires.filter(|end| *end > now);
        }
    }
    if is_refuted && facts.cluster.is_retention_assumed {
        facts.cluster.offsets_retention_ms = None;
    }
}

#[cfg(test)]
mod tests {
    use milepost_doctor::{Log, NEAR_EXPIRY, Severity, examine};
    use milepost_model::{LeaderEpoch, Offset, PartitionIndex};

    use super::*;

    const NOW: Timestamp = Timestamp(1_000_000_000_000);

    fn stopped(name: &str, hours_ago: i64, leader_epoch: Option<LeaderEpoch>) -> GroupFacts {
        let partition = PartitionFacts {
            topic: "orders".to_owned(),
            partition: PartitionIndex(0),
            position: Position::Committed { offset: Offset(5), leader_epoch, metadata: String::new() },
            log: Log::Ends { start: Offset(0), end: Offset(50), leader_epoch },
            has_reader: false,
            commits: Some(CommitFacts::first(Offset(5), NOW.plus_ms(-hours_ago * 3_600_000))),
        };
        GroupFacts {
            group: name.to_owned(),
            state: Some("Empty".to_owned()),
            members: Some(0),
            kind: Some(GroupKind::Classic),
            partitions: vec![partition],
            ..GroupFacts::default()
        }
    }

    #[test]
    fn an_assumed_retention_only_warns_and_ends_when_offsets_outlive_it() {
        let severities_beside = |other: GroupFacts| {
            let mut facts =
                Facts { now: Some(NOW), groups: vec![stopped("near", 160, None), other], ..Facts::default() };
            facts.cluster.offsets_retention_ms = Some(KAFKAS_DEFAULT_MS);
            facts.cluster.is_retention_assumed = true;
            facts.cluster.are_commits_polled = true;
            end_outlived(&mut facts, NOW);
            let near = examine(&facts).into_iter().filter(|finding| finding.rule == NEAR_EXPIRY);
            near.map(|finding| finding.severity).collect::<Vec<_>>()
        };
        assert_eq!(severities_beside(stopped("young", 1, Some(LeaderEpoch(0)))), [Severity::Warning]);
        assert_eq!(severities_beside(stopped("perhaps-kept", 200, None)), [Severity::Warning]);
        assert_eq!(severities_beside(stopped("old", 200, Some(LeaderEpoch(0)))), []);
    }
}
