//! Waits until a group has committed the records that its logs had when the wait began.
//!
//! The ends are fixed at the start, so the wait ends although producers go on writing. A partition is done
//! when the group has committed the last record before its end, because most consumers never commit past the
//! marker of the last transaction. `skips.rs` then finds out whether the group has read its way there.

mod goal;
mod skips;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use milepost_client::groups;
use milepost_client::{ClientError, Cluster, Options, TopicPartition};
use milepost_kafka_admin::{TopicFilter, collect, counted, shown_name};
use milepost_model::words::format_duration;

use crate::documents::group_wait::{GroupWait, Partition, Progress};
use crate::pipeline::check_groups;
use crate::{Error, Session};
use goal::{Goal, Goals};
use skips::Company;

/// How long a wait takes at most, unless the session has a timeout.
const DEFAULT_LIMIT: Duration = Duration::from_mins(10);
/// The pause of a live move lasts longer, so some poll sees it.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The least time that a poll gets for an answer, and so about the most by which a wait exceeds its limit.
const POLL_TIMEOUT_MIN: Duration = Duration::from_secs(3);
/// The time until the second line of progress. It doubles with each line, up to the maximum.
const FIRST_REPORT_AFTER: Duration = Duration::from_secs(5);
const REPORT_INTERVAL_MAX: Duration = Duration::from_mins(1);

/// Waits for a group, in these topics or else in all that it reads. The session's timeout limits the whole
/// wait. Also returns why the group does not count as caught up.
pub fn wait(
    session: &Session,
    group: &str,
    topics: &[TopicFilter],
) -> Result<(GroupWait, Vec<Error>), Error> {
    check_groups(session, &[group])?;
    let begun = session.clock.instant();
    let limit = session.timeout.unwrap_or(DEFAULT_LIMIT);
    // A wrong address must not take the whole limit to show.
    let session = &Session { timeout: Some(limit.min(Options::default().timeout)), ..session.clone() };
    let mut cluster = session.connect()?;
    let (facts, goals) = goal::find(session, &mut cluster, group, topics)?;

    let company = facts.known().map_or(Company::Unknown, Company::of);
    let mut waiting = Waiting { session, group, goals, company, begun, limit };
    let is_caught_up = waiting.run(&mut cluster)?;

    let Waiting { goals, company, .. } = waiting;
    let mut skipped = BTreeMap::new();
    if is_caught_up {
        skipped = skips::find(session, &mut cluster, group, &goals)?;
    }
    let mut errors = Vec::from_iter(skips::error(group, &skipped));
    errors.extend(behind_error(group, &goals, company, limit));

    let partitions =
        goals.iter().map(|(partition, goal)| row(partition, goal, skipped.contains_key(partition)));
    let waited_ms = i64::try_from(session.clock.since(begun).as_millis()).unwrap_or(i64::MAX);
    Ok((GroupWait::new(group, waited_ms, partitions.collect()), errors))
}

struct Waiting<'a> {
    session: &'a Session,
    group: &'a str,
    goals: Goals,
    /// Who was in the group at the last poll.
    company: Company,
    begun: Instant,
    limit: Duration,
}

impl Waiting<'_> {
    /// Polls the group. Returns whether it has caught up within the limit.
    fn run(&mut self, cluster: &mut Cluster) -> Result<bool, Error> {
        goal::find_last_records(cluster, &mut self.goals)?;
        if self.remaining() == 0 {
            return Ok(true);
        }

        let group = shown_name(self.group);
        let clock = &self.session.clock;
        let total = self.remaining();
        let limit = format_duration(self.limit);
        self.session.status(&format!("{group}: waiting up to {limit} for {}", counted(total, "record")));
        let advance = self.session.reporter.progress("records", usize::try_from(total).unwrap_or(usize::MAX));

        let mut fewest = total;
        let mut reported_at = clock.instant();
        let mut report_after = FIRST_REPORT_AFTER;
        loop {
            cluster.pause(POLL_INTERVAL)?;
            // The time is taken before the poll, so that the last poll covers the whole limit.
            let time_left = self.limit.saturating_sub(clock.since(self.begun));
            match cluster.within(time_left.max(POLL_TIMEOUT_MIN), |cluster| self.poll(cluster)) {
                Ok(()) => {}
                // Brokers restart during a long wait.
                Err(error) if error.is_transient() => {
                    self.company = Company::Unknown;
                    if clock.since(self.begun) >= self.limit {
                        return Ok(self.remaining() == 0);
                    }
                }
                Err(error) => return Err(error.into()),
            }

            let remaining = self.remaining();
            if remaining < fewest {
                advance(usize::try_from(fewest - remaining).unwrap_or(usize::MAX));
                fewest = remaining;
            }
            if remaining == 0 || time_left.is_zero() {
                return Ok(remaining == 0);
            }
            if clock.since(reported_at) >= report_after {
                let left = counted(remaining, "record");
                // The group may go back, or lose its offsets.
                let total = total.max(remaining);
                self.session.status(&format!("{group}: {left} of {total} left{}", self.company.remark()));
                reported_at = clock.instant();
                report_after = (report_after * 2).min(REPORT_INTERVAL_MAX);
            }
        }
    }

    fn remaining(&self) -> i64 {
        self.goals.values().map(Goal::remaining).fold(0, i64::saturating_add)
    }

    fn behind(&self) -> Vec<TopicPartition> {
        let behind = self.goals.iter().filter(|(_, goal)| goal.remaining() > 0);
        behind.map(|(partition, _)| partition.clone()).collect()
    }

    fn poll(&mut self, cluster: &mut Cluster) -> Result<(), ClientError> {
        let Some(state) = groups::states(cluster, &[self.group])?.remove(self.group) else {
            return Err(ClientError::Incomplete {
                what: "OffsetFetch".to_owned(),
                lacks: self.group.to_owned(),
            });
        };
        let description = state.description?;
        let mut positions = BTreeMap::new();
        for (partition, commit) in state.commits? {
            if self.goals.contains_key(&partition) {
                positions.extend(commit?.map(|committed| (partition, committed.offset)));
            }
        }
        let mut advanced = self.behind();
        advanced.retain(|partition| positions.get(partition).copied() > self.goals[partition].position);
        self.note_deletions(cluster, advanced)?;

        let company = Company::of(&description);
        let doubt = self.company.doubt_until(company);
        for (partition, goal) in &mut self.goals {
            goal.see(positions.get(partition).copied(), doubt);
        }
        self.company = company;
        goal::find_last_records(cluster, &mut self.goals)
    }

    /// Notes in which of the `advanced` partitions retention may have taken the group to its new position.
    fn note_deletions(
        &mut self,
        cluster: &mut Cluster,
        mut advanced: Vec<TopicPartition>,
    ) -> Result<(), ClientError> {
        advanced.retain(|partition| !self.goals[partition].is_repartition);
        if advanced.is_empty() {
            return Ok(());
        }
        for (partition, log) in collect::logs(cluster, advanced)? {
            // The result reports a log that is gone.
            if let (Ok(log), Some(goal)) = (log, self.goals.get_mut(&partition))
                && goal.deleted.is_none()
            {
                goal.deleted = goal.deleted_before(log.start.offset);
            }
        }
        Ok(())
    }
}

/// Names the partition with the most records left, if there is any.
fn behind_error(group: &str, goals: &Goals, company: Company, limit: Duration) -> Option<Error> {
    let behind = || goals.iter().filter(|(_, goal)| goal.remaining() > 0);
    let (partition, goal) = behind().max_by_key(|(_, goal)| goal.remaining())?;
    let total = behind().map(|(_, goal)| goal.remaining()).fold(0, i64::saturating_add);
    let position = match goal.position {
        Some(offset) => format!("is at {offset} of {}", goal.end),
        None => "has no committed offset".to_owned(),
    };
    Some(Error::Failed(format!(
        "{} has not caught up within {}: {} left in {}; {partition} {position}{}",
        shown_name(group),
        format_duration(limit),
        counted(total, "record"),
        counted(behind().count(), "partition"),
        company.remark()
    )))
}

fn row(partition: &TopicPartition, goal: &Goal, is_skipped: bool) -> Partition {
    let result = if is_skipped {
        Progress::Skipped
    } else if goal.remaining() > 0 {
        Progress::Behind
    } else {
        Progress::CaughtUp
    };
    Partition {
        topic: partition.topic.to_string(),
        partition: partition.partition.0,
        first_offset: goal.first.map(|offset| offset.0),
        offset: goal.position.map(|offset| offset.0),
        log_end: goal.end.0,
        remaining: goal.remaining(),
        result,
    }
}
