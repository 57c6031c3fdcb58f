//! The last hour of a group, from what the cluster already has: the commits in `__consumer_offsets`, and the
//! offsets of its logs by time. Where those are missing or wrong, the caller's own looks count.

use std::collections::{BTreeMap, BTreeSet};

use milepost_client::groups::GroupDescription;
use milepost_client::offsets::{self, Found};
use milepost_client::{ClientError, Cluster, TopicPartition};
use milepost_kafka_admin::trace::Trace;
use milepost_kafka_admin::{GroupFacts, LogFacts, PartitionFacts};
use milepost_model::Timestamp;

use super::{answer, why};
use milepost_assess::{LanePast, Membership, OLD_RECORD_MS, Past, PastPosition, SILENCE_MS, Surroundings};

const MINUTE_MS: i64 = 60_000;
/// The minutes before the present at which the logs of a large group are looked up. Others get each minute.
const FEW_MINUTES: [i64; 7] = [0, 3, 6, 10, 20, 40, 60];
/// About the most lookups for one group.
const LOOKUPS_MAX: usize = 4_000;
/// A record that is dated this far ahead shows that the timestamps of its log do not say when it was written.
const CLOCK_SLACK_MS: i64 = 30_000;
/// The most of the caller's own samples that a lane keeps.
const SAMPLES_MAX: usize = 200;

/// Whether a log of the group cannot be read, or a topic of its members has no partitions.
#[must_use]
pub fn lacks_logs(group: &GroupFacts) -> bool {
    let lacks_partitions =
        |topic: &&str| group.partitions.iter().all(|facts| &*facts.partition.topic != *topic);
    group.partitions.iter().any(|facts| facts.log.is_err()) || group.topics().iter().any(lacks_partitions)
}

/// Returns the names of the groups around which a look would lead to no statement. That costs at most one
/// request.
pub(crate) fn healthy_groups<'a>(
    cluster: &mut Cluster,
    groups: impl Iterator<Item = &'a GroupFacts>,
    now: Timestamp,
) -> Result<BTreeSet<String>, ClientError> {
    let untroubled = groups.filter(|group| !shows_trouble(group));
    let (running, stopped): (Vec<_>, Vec<_>) = untroubled.partition(|group| group.has_members());
    let mut healthy: BTreeSet<String> = stopped.iter().map(|group| group.group.clone()).collect();

    // A running group is also worth a look if one of its topics has fallen silent.
    let partitions = running.iter().flat_map(|group| &group.partitions).map(|facts| facts.partition.clone());
    let since = offsets::Moment::Time(now.plus_ms(-SILENCE_MS));
    let Ok(found) = answer(offsets::look_up_all(cluster, partitions, since))? else { return Ok(healthy) };
    let has_recent_record = |facts: &PartitionFacts| matches!(found.get(&facts.partition), Some(Ok(Some(_))));
    for group in running {
        let mut topics =
            group.partitions.chunk_by(|facts, next| facts.partition.topic == next.partition.topic);
        if topics.all(|topic| topic.iter().any(has_recent_record)) {
            healthy.insert(group.group.clone());
        }
    }
    Ok(healthy)
}

/// Whether the facts of a group alone show that a look around it may lead to a statement.
fn shows_trouble(group: &GroupFacts) -> bool {
    let may_be_read = group.has_members() || group.known().is_some_and(GroupDescription::never_had_members);
    let is_troubled = |facts: &PartitionFacts| {
        let may_be_old = match facts.time_lag_ms() {
            Some(time_lag_ms) => time_lag_ms >= OLD_RECORD_MS,
            None => facts.lag().behind().is_some_and(|lag| lag > 0),
        };
        may_be_old || (facts.is_unbegun() && may_be_read)
    };
    if group.partitions.iter().any(is_troubled) || lacks_logs(group) {
        return true;
    }
    // A deleted topic takes its offsets along, and Kafka Streams keeps those of its own topics.
    !group.has_members() && (group.partitions.is_empty() || group.is_streams()) && group.absence().is_none()
}

/// Adds what one look at a group has shown to the caller's own samples.
pub(crate) fn note_sample(seen: &mut Past, group: &GroupFacts, time_ms: i64) {
    for facts in &group.partitions {
        let Ok(log) = &facts.log else { continue };
        let TopicPartition { topic, partition } = &facts.partition;
        let place = seen
            .lanes
            .binary_search_by(|lane| (lane.topic.as_str(), lane.partition).cmp(&(topic, *partition)));
        let index = place.unwrap_or_else(|index| {
            seen.lanes.insert(index, empty_lane(&facts.partition));
            index
        });

        let lane = &mut seen.lanes[index];
        lane.ends.push((time_ms, log.end.offset.0.unsigned_abs()));
        lane.ends.drain(..lane.ends.len().saturating_sub(SAMPLES_MAX));
        let Some(offset) = committed_offset(facts) else { continue };
        if lane.positions.last().is_none_or(|last| last.offset != offset) {
            // The first look has found the offset, but has not seen its commit.
            let is_next_commit = lane.reached_ms.is_some();
            lane.reached_ms = (!lane.positions.is_empty()).then_some(time_ms);
            lane.positions.push(PastPosition { time_ms, offset, is_next_commit });
            lane.positions.drain(..lane.positions.len().saturating_sub(SAMPLES_MAX));
        }
    }
}

fn empty_lane(partition: &TopicPartition) -> LanePast {
    LanePast { topic: partition.topic.to_string(), partition: partition.partition, ..LanePast::default() }
}

fn committed_offset(facts: &PartitionFacts) -> Option<u64> {
    u64::try_from(facts.position.committed()?.offset.0).ok()
}

pub(super) fn add_to(
    around: &mut Surroundings,
    cluster: &mut Cluster,
    group: &GroupFacts,
    trace: Option<&Trace>,
    seen: &Past,
) -> Result<(), ClientError> {
    let now_ms = around.time_ms;
    let logs: Vec<(&PartitionFacts, &LogFacts)> =
        group.partitions.iter().filter_map(|facts| Some((facts, facts.log.as_ref().ok()?))).collect();
    let times = lookup_times(logs.len(), now_ms);
    let asked: BTreeMap<TopicPartition, Vec<Timestamp>> = if logs.len() * times.len() > 2 * LOOKUPS_MAX {
        around.why_no_ends = Some("the group has too many partitions".to_owned());
        BTreeMap::new()
    } else {
        logs.iter().map(|(facts, _)| (facts.partition.clone(), times.clone())).collect()
    };
    let found = answer(offsets::look_up_times(cluster, &asked))?.unwrap_or_else(|why| {
        around.why_no_ends = Some(why);
        BTreeMap::new()
    });

    for (facts, log) in logs {
        if facts.is_unbegun() {
            let offsets = log.start.offset.0.unsigned_abs()..log.end.offset.0.unsigned_abs();
            around.uncommitted.insert(facts.partition.clone(), offsets);
        }

        let mut lane = empty_lane(&facts.partition);
        match found.get(&facts.partition) {
            Some(Ok(answers)) => match ends_by_time(&times, answers, log, now_ms) {
                Some(ends) => lane.ends = ends,
                None => {
                    around.why_no_ends = Some(format!("records of {} are dated in the future", lane.topic));
                }
            },
            Some(Err(error)) => around.why_no_ends = Some(why(&error.into())),
            None => {}
        }

        let own = seen.lanes.iter().find(|own| own.partition == lane.partition && own.topic == lane.topic);
        if let Some(own) = own {
            add_own_ends(&mut lane, own);
        }
        lane.ends.push((now_ms, log.end.offset.0.unsigned_abs()));
        if let Some(trace) = trace {
            add_commits(&mut lane, facts, trace);
        }
        if let Some(own) = own {
            add_own_positions(&mut lane, own);
        }
        around.past.lanes.push(lane);
    }
    Ok(())
}

/// Returns the members that a group has had.
pub(super) fn memberships(trace: &Trace) -> Vec<Membership> {
    let memberships = trace.memberships.iter();
    memberships
        .map(|(time, ids)| Membership { time_ms: time.0, member_ids: ids.iter().cloned().collect() })
        .collect()
}

/// Returns whole minutes of the last hour, the oldest first, and then a time in the near future.
fn lookup_times(log_count: usize, now_ms: i64) -> Vec<Timestamp> {
    let minutes: Vec<i64> =
        if log_count * 60 <= LOOKUPS_MAX { (0..=60).collect() } else { FEW_MINUTES.to_vec() };
    let last_ms = now_ms - now_ms % MINUTE_MS;
    let past = minutes.into_iter().rev().map(|minute| last_ms - minute * MINUTE_MS);
    past.chain([now_ms + CLOCK_SLACK_MS]).map(|time_ms| Timestamp(time_ms.max(0))).collect()
}

/// Turns the answers to [`lookup_times`] into the ends of a log. Returns `None` if the log has a record from
/// the future.
fn ends_by_time(
    times: &[Timestamp],
    answers: &[Option<Found>],
    log: &LogFacts,
    now_ms: i64,
) -> Option<Vec<(i64, u64)>> {
    let (future, past) = answers.split_last()?;
    if future.is_some() {
        return None;
    }

    let present_end = log.end.offset.0.unsigned_abs();
    let mut ends = Vec::new();
    for (Timestamp(time_ms), found) in times.iter().copied().zip(past) {
        let Some(found) = found else {
            ends.push((time_ms, present_end));
            continue;
        };
        // For all times before its first record, a log answers with its start, although it ended lower then.
        let is_deleted = found.offset == log.start.offset && log.start.offset.0 > 0;
        let offset = found.offset.0.unsigned_abs();
        if !is_deleted {
            ends.push((time_ms, offset));
        }
        // The timestamp of the first later record shows when the end moved on.
        if let Some(written) = found.timestamp.filter(|written| time_ms < written.0 && written.0 < now_ms) {
            ends.extend([(written.0 - 1, offset), (written.0, offset + 1)]);
        }
    }

    for (_, end) in &mut ends {
        *end = present_end.min(*end);
    }
    ends.sort_unstable();
    ends.dedup();
    Some(ends)
}

/// Prefers the ends that the caller has seen to those by timestamps, which only say when records were made.
fn add_own_ends(lane: &mut LanePast, own: &LanePast) {
    let Some(&(first_ms, first_end)) = own.ends.first() else { return };
    lane.ends.retain(|(time_ms, _)| *time_ms < first_ms);
    // Records that came later than their timestamps say belong to a backfill, or keep the time of an event.
    let is_contradicted =
        lane.ends.iter().any(|(time_ms, end)| *end > first_end && *time_ms < first_ms - CLOCK_SLACK_MS);
    if is_contradicted {
        lane.ends.clear();
    }
    for (_, end) in &mut lane.ends {
        *end = first_end.min(*end);
    }
    lane.ends.extend(&own.ends);
}

fn add_commits(lane: &mut LanePast, facts: &PartitionFacts, trace: &Trace) {
    for commit in trace.moves.get(&facts.partition).into_iter().flatten() {
        if let Ok(offset) = u64::try_from(commit.offset.0) {
            lane.positions.push(PastPosition {
                time_ms: commit.time.0,
                offset,
                is_next_commit: commit.follows_last,
            });
        }
    }
    lane.reached_ms = lane.positions.last().map(|last| last.time_ms);
}

/// Adds the positions that the caller has seen after the last known commit.
fn add_own_positions(lane: &mut LanePast, own: &LanePast) {
    let Some(&last) = lane.positions.last() else {
        lane.positions.clone_from(&own.positions);
        lane.reached_ms = own.reached_ms;
        return;
    };
    let later = own.positions.iter().filter(|seen| seen.time_ms > last.time_ms && seen.offset > last.offset);
    lane.positions.extend(later);
    lane.reached_ms = lane.positions.last().map(|last| last.time_ms);
}
