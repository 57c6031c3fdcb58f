//! The status of a Kafka group, as a function of its facts, its rates and the retention of its topics.
//!
//! A *hold* keeps the unread records of a group beyond their retention, up to a size. Its *given-up* offsets
//! are those that retention has deleted all the same, in partitions where the group had no offset.

use milepost_client::{TopicPartition, groups};
use milepost_kafka_admin::commit_metadata::{self, CommitMetadata};
use milepost_kafka_admin::forecast::Deletion;
use milepost_kafka_admin::watch::{WatchedGroup, WatchedPartition};
use milepost_kafka_admin::{self as admin, GroupFacts, PartitionFacts, Position, Reason};
use milepost_model::{Offset, Timestamp};

use super::loss::{self, PartitionLoss};
use super::retentions::{Retention, Retentions};
use crate::monitor::status::{Bound, CatchUp, Lag, Lane, Measured, Member, Point, ReaderStatus, When, Why};

/// How many characters at the end of a member id tell it from the others.
const MEMBER_TAG_CHARS: usize = 8;

/// The most characters of a commit's metadata that a lane keeps.
const METADATA_CHARS_MAX: usize = 200;
/// The most ranges of finished records that a lane keeps.
const DONE_RANGES_MAX: usize = 100;
/// Clocks and polls may differ by this much before timestamps count as wrong.
const CLOCK_SLACK_MS: i64 = 5_000;

/// Returns the status of a group. `hold` protects it from retention, and `watched` has its rates, including
/// this poll.
pub(super) fn status(
    retention_at: &dyn Fn(&PartitionFacts) -> Retention,
    hold: Option<&groups::Hold>,
    facts: &GroupFacts,
    watched: &WatchedGroup,
    now: Timestamp,
) -> ReaderStatus {
    let figures = &watched.figures;
    let totals = &figures.totals;
    let may_have_members = watched.members.as_ref().is_none_or(|members| !members.is_empty());
    let hold_full_at = hold.and_then(|hold| loss::when_hold_is_full(hold, watched, now));

    let mut lanes = Vec::with_capacity(facts.partitions.len());
    let mut longest_wait_ms = totals.longest_wait_ms;
    for partition in &facts.partitions {
        let retention = retention_at(partition);
        // A known wait is greater than `None`.
        longest_wait_ms = longest_wait_ms.max(retention.waited_ms);
        let Some(rates) = watched.partitions.get(&partition.partition) else { continue };
        let mut lane = lane(retention, partition, rates, may_have_members, now);

        // A hold keeps unread records beyond their retention, so they are lost only when the hold is full
        // too.
        let is_held = hold.is_some_and(|hold| hold.topics.contains_key(&*partition.partition.topic));
        let can_be_postponed = !lane.has_lost && lane.has_retention && lane.loss.why().is_none();
        if is_held
            && can_be_postponed
            && let Some(full_at) = hold_full_at
        {
            lane.loss = lane.loss.max(full_at);
        }
        lanes.push(lane);
    }

    let lag = total_lag(watched, &lanes);
    let why_no_estimate = if totals.unknown > 0 {
        Why::NotRead
    } else if totals.unbegun > 0 {
        Why::NoPosition
    } else {
        lag.why_no_rate()
    };
    let time_lag_ms = if totals.untimed > 0 {
        // Records of unknown age wait, so a time lag of 0 would be wrong.
        Measured::known_or(longest_wait_ms.filter(|wait_ms| *wait_ms > 0), Why::NoRecord)
    } else {
        Measured::known_or(longest_wait_ms, why_no_estimate)
    };

    // The loss of the group is the earliest among its lanes, and among these causes that no lane shows.
    let has_hold_given_up = hold.is_some_and(|hold| hold.given_up_offsets > 0);
    let loss_apart_from_lanes = if has_hold_given_up {
        When::At(now.0)
    } else if watched.unknown.is_some() {
        When::Unknown(Why::NotRead)
    } else if facts.absence().is_some() {
        When::Unknown(Why::NoPosition)
    } else {
        When::Never
    };

    // An offset does not expire while a hold protects its group, or while a member has its partition.
    let cannot_expire =
        |partition: &PartitionFacts| partition.position.committed().is_none() || partition.member.is_some();
    let are_offsets_kept =
        hold.is_some() || (watched.unknown.is_none() && facts.partitions.iter().all(cannot_expire));

    // A deleted topic is not a failure of the poll.
    let mut log_errors = facts.partitions.iter().filter_map(|partition| partition.log.as_ref().err());
    let log_error = log_errors.find(|reason| !reason.is_gone());

    ReaderStatus {
        name: facts.group.clone(),
        read_ms: now.0,
        unknown: watched.unknown.as_ref().or(log_error).map(Reason::to_string),
        state: watched.state.clone(),
        lag,
        time_lag_ms,
        is_time_lag_bound: totals.untimed + totals.unknown + totals.unbegun > 0,
        seen_wait_ms: None,
        headline: None,
        fact: None,
        statement: None,
        lags: Vec::new(),
        consumed_per_second: Measured::known_or(figures.consumption, lag.why_no_rate()),
        produced_per_second: Measured::known_or(figures.production, lag.why_no_rate()),
        catch_up: CatchUp::known_or(figures.catch_up, why_no_estimate),
        loss: lanes.iter().map(|lane| lane.loss).fold(loss_apart_from_lanes, When::min),
        has_lost: has_hold_given_up || lanes.iter().any(|lane| lane.has_lost),
        delay: None,
        expiry: if are_offsets_kept { When::Never } else { When::Unknown(Why::NotTold) },
        members: facts.known().map(|description| description.members.iter().map(member).collect()),
        lanes,
    }
}

/// Returns [`ReaderStatus::seen_wait_ms`]. `waited_ms` is the longest wait that the assessment knows of.
pub(super) fn seen_wait_ms(facts: &GroupFacts, status: &ReaderStatus, waited_ms: Option<i64>) -> Option<i64> {
    let time_lag_ms = status.time_lag_ms.get()?;
    let waited_ms = waited_ms?.max(time_lag_ms);
    let mut timestamps = facts.partitions.iter().filter_map(|partition| partition.next_record?.timestamp);
    let has_future_record = timestamps.any(|time| time.0 > status.read_ms + CLOCK_SLACK_MS);
    (has_future_record || waited_ms - time_lag_ms > CLOCK_SLACK_MS).then_some(waited_ms)
}

/// Returns the lag of a whole group. It is only a bound if the lag of a partition is missing, or is a bound
/// itself.
fn total_lag(watched: &WatchedGroup, lanes: &[Lane]) -> Lag {
    let totals = &watched.figures.totals;
    let Some(lag) = watched.figures.lag else {
        if totals.beyond_end > 0 {
            return Lag::BeyondEnd;
        }
        if watched.unknown.is_none() && totals.unknown == 0 {
            return Lag::NeverCommitted;
        }
        return Lag::Unknown(Why::NotRead);
    };

    let lacks_partitions = totals.unknown > 0 || totals.unbegun > 0 || totals.beyond_end > 0;
    let is_upper_bound = |lane: &Lane| matches!(lane.lag, Lag::Behind { bound: Bound::AtMost, .. });
    if lacks_partitions {
        lag_in_records(lag, Bound::AtLeast)
    } else if lanes.iter().any(is_upper_bound) {
        lag_in_records(lag, Bound::AtMost)
    } else {
        lag_in_records(lag, Bound::Exact)
    }
}

/// Returns the status of a group in one partition.
fn lane(
    retention: Retention,
    facts: &PartitionFacts,
    rates: &WatchedPartition,
    may_have_members: bool,
    now: Timestamp,
) -> Lane {
    let point = |offset: Offset| Point { text: None, number: u64::try_from(offset.0).ok() };
    let log = facts.log.as_ref().ok();
    let PartitionLoss { when, unknown_limit } =
        loss::in_partition(facts, rates, retention, may_have_members, now);
    let lag = match facts.lag() {
        // Compaction leaves offsets without records.
        admin::Lag::Behind(lag @ 1..) if retention.is_compacted() => lag_in_records(lag, Bound::AtMost),
        admin::Lag::Behind(lag) => lag_in_records(lag, Bound::Exact),
        admin::Lag::BeyondEnd(_) => Lag::BeyondEnd,
        admin::Lag::Never => Lag::NeverCommitted,
        admin::Lag::Unknown(_) => Lag::Unknown(Why::NotRead),
    };

    let mut lane = Lane {
        name: lane_name(&facts.partition),
        start: log.map(|log| point(log.start.offset)),
        position: facts.position.next().map(point),
        end: log.map(|log| point(log.end.offset)),
        lag,
        loss: when,
        unknown_limit,
        has_lost: loss::has_lost(facts),
        has_retention: retention.has_limit(),
        is_offline: facts.log.as_ref().is_err_and(Reason::is_offline),
        done: Vec::new(),
        note: None,
    };

    if let Position::Unknown(reason) = &facts.position {
        lane.note = Some(reason.to_string());
    } else if let Err(reason) = &facts.log {
        lane.note = Some(reason.to_string());
    } else if let Some(committed) = facts.position.committed() {
        add_commit_metadata(&mut lane, committed);
    }
    lane
}

/// Shows the metadata of a commit in its lane: as ranges of finished records if it encodes these, and
/// otherwise as text.
fn add_commit_metadata(lane: &mut Lane, committed: &groups::Committed) {
    if let Some(CommitMetadata::Done(done)) = commit_metadata::decode(committed) {
        let ranges = done.ranges.iter().take(DONE_RANGES_MAX);
        // The ranges of the metadata include their last offset, and those of a lane end after it.
        lane.done =
            ranges.map(|range| (range.first.0.unsigned_abs(), range.last.0.unsigned_abs() + 1)).collect();
        lane.note = Some(format!("{} later records are done", done.done));
    } else if !committed.metadata.is_empty() {
        let mut note = String::from("metadata: ");
        note.extend(committed.metadata.chars().take(METADATA_CHARS_MAX));
        lane.note = Some(note);
    }
}

/// Returns the largest part of a log that the group has not read, in thousandths. It is a cheap measure of
/// how near a loss is.
pub(super) fn unread_share(retentions: &Retentions, group: &GroupFacts) -> i64 {
    let share = |facts: &PartitionFacts| {
        let never_deletes = retentions.deletion(&facts.partition) == Some(Deletion::default());
        if never_deletes {
            return None;
        }
        let log = facts.log.as_ref().ok()?;
        let lag = facts.lag().behind()?;
        lag.saturating_mul(1000).checked_div(log.end.offset.0 - log.start.offset.0)
    };
    group.partitions.iter().filter_map(share).max().unwrap_or(0)
}

fn lag_in_records(lag: i64, bound: Bound) -> Lag {
    Lag::Behind { amount: lag.unsigned_abs(), unit: "records", bound }
}

/// Returns the name of a partition as a lane, such as `orders:3`.
pub fn lane_name(partition: &TopicPartition) -> String {
    format!("{}:{}", partition.topic, partition.partition)
}

/// Converts the description of a member of a Kafka group.
pub fn member(member: &groups::MemberDescription) -> Member {
    // Kafka reports a host as "/10.0.0.7".
    let host = Some(member.host.trim_start_matches('/').to_owned());
    // A member id begins with the client id, and ends with random characters.
    let tag_start = member.member_id.char_indices().nth_back(MEMBER_TAG_CHARS - 1).map_or(0, |(at, _)| at);
    let tag = member.instance_id.clone().unwrap_or_else(|| format!("…{}", &member.member_id[tag_start..]));
    Member {
        client: member.client_id.clone(),
        host,
        tag: Some(tag),
        lanes: member.assigned.iter().map(lane_name).collect(),
    }
}
