//! Waits until groups have committed the records that their logs had when the wait began, or until they have
//! no members.
//!
//! The ends are fixed at the start, so the wait ends although producers go on writing. A partition is done
//! when the group has committed the last record before its end, because most consumers never commit past the
//! marker of the last transaction. `skips.rs` then asks the history whether a skip has taken the group there.

mod goal;
mod skips;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use milepost_client::groups::{self, GroupDescription};
use milepost_client::{ClientError, Cluster, Options, TopicPartition};
use milepost_kafka_admin::collect::{self, Needs};
use milepost_kafka_admin::{GroupFacts, Reason, TopicFilter, counted, few, shown_name};
use milepost_model::words::format_duration;

use crate::documents::group_wait::{Group, GroupWait, Partition, Progress};
use crate::pipeline::check_groups;
use crate::{Error, Session};
use goal::{Goal, Goals};

/// How long a wait takes at most, unless the session has a timeout.
const DEFAULT_LIMIT: Duration = Duration::from_mins(10);
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The least time that a poll gets for an answer, and so about the most by which a wait exceeds its limit.
const POLL_TIMEOUT_MIN: Duration = Duration::from_secs(3);
/// The time until the second line of progress. It doubles with each line, up to the maximum.
const FIRST_REPORT_AFTER: Duration = Duration::from_secs(5);
const REPORT_INTERVAL_MAX: Duration = Duration::from_mins(1);

/// What a wait is for.
#[derive(Clone, Copy)]
pub enum Until<'a> {
    /// The groups have caught up in these topics, or else in all that they read.
    CaughtUp(&'a [TopicFilter]),
    /// The groups have no members.
    Empty,
}

/// Waits for groups. The session's timeout limits the whole wait. Also returns an error for each group that
/// has not got there.
pub fn wait(session: &Session, names: &[String], until: Until<'_>) -> Result<(GroupWait, Vec<Error>), Error> {
    let names = Vec::from_iter(names.iter().map(String::as_str).collect::<BTreeSet<_>>());
    check_groups(session, &names)?;
    let begun = session.clock.instant();
    let limit = session.timeout.unwrap_or(DEFAULT_LIMIT);
    // A wrong address must not take the whole limit to show.
    let session = &Session { timeout: Some(limit.min(Options::default().timeout)), ..session.clone() };
    let mut cluster = session.connect()?;

    let groups = find_groups(session, &mut cluster, &names, until)?;
    let mut waiting = Waiting { session, names: &names, groups, until, is_answered: true, begun, limit };
    waiting.run(&mut cluster)?;
    let mut at_end: Vec<_> = waiting.groups.iter_mut().filter(|group| group.remaining(until) == 0).collect();
    if matches!(until, Until::CaughtUp(_)) && !at_end.is_empty() {
        skips::find(session, &mut cluster, &mut at_end)?;
    }

    let errors = waiting.groups.iter().filter_map(|group| waiting.error(group)).collect();
    let groups = waiting.groups.iter().map(|group| group.document(until)).collect();
    let partitions = waiting.groups.iter().flat_map(Awaited::rows).collect();
    let waited_ms = i64::try_from(session.clock.since(begun).as_millis()).unwrap_or(i64::MAX);
    Ok((GroupWait::new(groups, partitions, waited_ms), errors))
}

fn find_groups(
    session: &Session,
    cluster: &mut Cluster,
    names: &[&str],
    until: Until<'_>,
) -> Result<Vec<Awaited>, Error> {
    let filters = if let Until::CaughtUp(filters) = until { filters } else { &[] };
    let topics: BTreeSet<String> = filters.iter().map(|filter| filter.topic.clone()).collect();
    cluster.locate(names, &Vec::from_iter(topics.iter().map(String::as_str)))?;
    let mut gathered = collect::gather(cluster, &Needs { groups: names, topics, time: None })?;
    let facts: Vec<GroupFacts> = names.iter().map(|name| gathered.group(name).clone()).collect();
    let mut groups: Vec<Awaited> = facts.iter().map(Awaited::new).collect();

    if matches!(until, Until::Empty) {
        // A mistyped group has no members either.
        session.fail(facts.iter().filter_map(why_members_unknown).collect())?;
    } else {
        for (group, goals) in
            groups.iter_mut().zip(goal::find(session, cluster, &mut gathered, facts, filters)?)
        {
            group.goals = goals;
        }
    }
    cluster.stop_reusing_metadata();
    Ok(groups)
}

fn why_members_unknown(group: &GroupFacts) -> Option<Reason> {
    match &group.description {
        Some(Ok(_)) => group.absence(),
        Some(Err(reason)) => Some(reason.clone()),
        None => Some(Reason::other(format!(
            "{}: the cluster does not tell its members",
            shown_name(&group.group)
        ))),
    }
}

/// A group as the last poll has seen it.
struct Awaited {
    name: String,
    /// Empty in a wait for members.
    goals: Goals,
    member_count: usize,
    is_paused: bool,
    /// The partitions in which the group has not read its way to the end, each with the reason.
    skipped: BTreeMap<TopicPartition, String>,
}

impl Awaited {
    fn new(facts: &GroupFacts) -> Self {
        let mut group = Self {
            name: facts.group.clone(),
            goals: Goals::new(),
            member_count: 0,
            is_paused: false,
            skipped: BTreeMap::new(),
        };
        if let Some(description) = facts.known() {
            group.see_members(description);
        }
        group
    }

    fn see_members(&mut self, description: &GroupDescription) {
        self.member_count = description.members.len();
        self.is_paused = description.guest().is_some();
    }

    /// How many records or members the wait is still for.
    fn remaining(&self, until: Until<'_>) -> i64 {
        match until {
            Until::CaughtUp(_) => self.goals.values().map(Goal::remaining).fold(0, i64::saturating_add),
            Until::Empty => i64::try_from(self.member_count).unwrap_or(i64::MAX),
        }
    }

    fn document(&self, until: Until<'_>) -> Group {
        let result = match until {
            Until::CaughtUp(_) => self.rows().map(|row| row.result).max().unwrap_or(Progress::CaughtUp),
            Until::Empty if self.member_count == 0 => Progress::Empty,
            Until::Empty => Progress::HasMembers,
        };
        Group { group: self.name.clone(), members: self.member_count, result }
    }

    fn rows(&self) -> impl Iterator<Item = Partition> {
        self.goals.iter().map(|(partition, goal)| {
            let result = if self.skipped.contains_key(partition) {
                Progress::Skipped
            } else if goal.remaining() > 0 {
                Progress::Behind
            } else {
                Progress::CaughtUp
            };
            Partition {
                group: self.name.clone(),
                topic: partition.topic.to_string(),
                partition: partition.partition.0,
                first_offset: goal.first.map(|offset| offset.0),
                offset: goal.position.map(|offset| offset.0),
                log_end: goal.end.0,
                remaining: goal.remaining(),
                result,
            }
        })
    }
}

struct Waiting<'a> {
    session: &'a Session,
    names: &'a [&'a str],
    groups: Vec<Awaited>,
    until: Until<'a>,
    /// Whether the cluster has answered the last poll.
    is_answered: bool,
    begun: Instant,
    limit: Duration,
}

impl Waiting<'_> {
    /// Polls the groups until all have got there, or the time is over.
    fn run(&mut self, cluster: &mut Cluster) -> Result<(), Error> {
        self.find_last_records(cluster)?;
        let total = self.remaining();
        if total == 0 {
            return Ok(());
        }

        let names = few(self.names.iter().copied());
        let (noun, units) =
            if matches!(self.until, Until::Empty) { ("member", "members") } else { ("record", "records") };
        let clock = &self.session.clock;
        let limit = format_duration(self.limit);
        self.session.status(&format!("{names}: waiting up to {limit} for {}", counted(total, noun)));
        let advance = self.session.reporter.progress(units, usize::try_from(total).unwrap_or(usize::MAX));

        let mut fewest = total;
        let mut reported_at = clock.instant();
        let mut report_after = FIRST_REPORT_AFTER;
        loop {
            cluster.pause(POLL_INTERVAL)?;
            // The time is taken before the poll, so that the last poll covers the whole limit.
            let time_left = self.limit.saturating_sub(clock.since(self.begun));
            let polled = cluster.within(time_left.max(POLL_TIMEOUT_MIN), |cluster| self.poll(cluster));
            self.is_answered = polled.is_ok();
            match polled {
                Ok(()) => {}
                // Brokers restart during a long wait.
                Err(error) if error.is_transient() => {
                    if clock.since(self.begun) >= self.limit {
                        return Ok(());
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
                return Ok(());
            }
            if clock.since(reported_at) >= report_after {
                let left = counted(remaining, noun);
                // A group may go back, or lose its offsets.
                let total = total.max(remaining);
                let remark = if let [group] = &self.groups[..] { self.remark(group) } else { "" };
                self.session.status(&format!("{names}: {left} of {total} left{remark}"));
                reported_at = clock.instant();
                report_after = (report_after * 2).min(REPORT_INTERVAL_MAX);
            }
        }
    }

    fn remaining(&self) -> i64 {
        self.groups.iter().map(|group| group.remaining(self.until)).fold(0, i64::saturating_add)
    }

    fn find_last_records(&mut self, cluster: &mut Cluster) -> Result<(), ClientError> {
        goal::find_last_records(cluster, self.groups.iter_mut().flat_map(|group| &mut group.goals))
    }

    fn poll(&mut self, cluster: &mut Cluster) -> Result<(), ClientError> {
        let mut states = groups::states(cluster, self.names)?;
        for group in &mut self.groups {
            let Some(state) = states.remove(&group.name) else {
                return Err(ClientError::Incomplete {
                    what: "OffsetFetch".to_owned(),
                    lacks: group.name.clone(),
                });
            };
            group.see_members(&state.description?);
            if group.goals.is_empty() {
                continue;
            }

            let mut commits = state.commits?;
            for (partition, goal) in &mut group.goals {
                let committed = commits.remove(partition).transpose()?.flatten();
                goal.position = committed.map(|committed| committed.offset);
            }
        }
        self.find_last_records(cluster)
    }

    /// The end of a sentence about a group that has not got there.
    const fn remark(&self, group: &Awaited) -> &'static str {
        if !self.is_answered {
            "; the cluster does not answer"
        } else if group.is_paused {
            "; the group is paused"
        } else if group.member_count == 0 {
            "; the group has no members"
        } else {
            ""
        }
    }

    /// Names the first skip of a group, or else the partition with the most records left.
    fn error(&self, group: &Awaited) -> Option<Error> {
        let name = shown_name(&group.name);
        if let Some((partition, reason)) = group.skipped.first_key_value() {
            let others = match group.skipped.len() - 1 {
                0 => String::new(),
                count => format!(", and likewise in {}", counted(count, "more partition")),
            };
            return Some(Error::Failed(format!("{name} {partition}: {reason}{others}")));
        }
        let total = group.remaining(self.until);
        if total == 0 {
            return None;
        }

        let limit = format_duration(self.limit);
        let remark = self.remark(group);
        let behind = || group.goals.iter().filter(|(_, goal)| goal.remaining() > 0);
        let Some((partition, goal)) = behind().max_by_key(|(_, goal)| goal.remaining()) else {
            let members = counted(total, "member");
            return Some(Error::Failed(format!("{name} still has {members} after {limit}{remark}")));
        };
        let position = match goal.position {
            Some(offset) => format!("is at {offset} of {}", goal.end),
            None => "has no committed offset".to_owned(),
        };
        Some(Error::Failed(format!(
            "{name} has not caught up within {limit}: {} left in {}; {partition} {position}{remark}",
            counted(total, "record"),
            counted(behind().count(), "partition")
        )))
    }
}
