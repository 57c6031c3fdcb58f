//! The status of a Kafka group, as a function of its facts, its rates and the retention of its topics.

use milepost_client::{TopicPartition, groups};
use milepost_kafka_admin::commit_metadata::{self, CommitMetadata};
use milepost_kafka_admin::forecast::{self, Deletion, Loss, Origin, Start};
use milepost_kafka_admin::watch::{self, WatchedGroup, WatchedPartition};
use milepost_kafka_admin::{self as admin, GroupFacts, PartitionFacts, Position, PositionStatus, Reason};
use milepost_model::{Offset, Timestamp};

use super::retentions::{Retention, Retentions};
use crate::monitor::status::{Bound, CatchUp, Lag, Lane, Measured, Member, Point, ReaderStatus, When, Why};

/// The most bytes of metadata, and ranges in it, that a lane keeps.
const METADATA_CHARS_MAX: usize = 200;
const DONE_RANGES_MAX: usize = 100;

pub(super) fn status(
    retentions: &Retentions,
    facts: &GroupFacts,
    watched: &WatchedGroup,
    now: Timestamp,
) -> ReaderStatus {
    let (figures, totals) = (&watched.figures, &watched.figures.totals);
    let is_reading = watched.members.as_ref().is_none_or(|members| !members.is_empty());
    let lane = |one: &PartitionFacts| {
        Some(lane(
            retentions.of(&one.partition.topic),
            one,
            watched.partitions.get(&one.partition)?,
            is_reading,
            now,
        ))
    };
    let lanes: Vec<Lane> = facts.partitions.iter().filter_map(lane).collect();
    let unreachable =
        facts.partitions.iter().filter_map(|one| one.log.as_ref().err()).find(|why| !why.is_gone());
    let is_complete = totals.unknown == 0 && totals.unbegun == 0 && totals.beyond_end == 0;
    let is_held = |one: &PartitionFacts| one.position.committed().is_none() || one.member.is_some();
    let is_known = watched.unknown.is_none();
    let lag = match figures.lag {
        Some(lag) => behind(lag, if is_complete { Bound::Exact } else { Bound::AtLeast }),
        None if totals.beyond_end > 0 => Lag::BeyondEnd,
        None if is_known && totals.unknown == 0 => Lag::NeverCommitted,
        None => Lag::Unknown(Why::NotRead),
    };
    let of_no_lane = match facts.absence() {
        _ if !is_known => When::Unknown(Why::NotRead),
        Some(_) => When::Unknown(Why::NoPosition),
        None => When::Never,
    };
    let why = if totals.unknown > 0 {
        Why::NotRead
    } else if totals.unbegun > 0 {
        Why::NoPosition
    } else {
        lag.why_no_rate()
    };
    ReaderStatus {
        name: facts.group.clone(),
        read_ms: now.0,
        unknown: watched.unknown.as_ref().or(unreachable).map(Reason::to_string),
        state: watched.state.clone(),
        lag,
        time_lag_ms: Measured::or(
            totals.longest_wait_ms.filter(|ms| *ms > 0 || totals.untimed == 0),
            if totals.untimed > 0 { Why::NoRecord } else { why },
        ),
        lags: Vec::new(),
        consumed_per_second: Measured::or(figures.consumption, lag.why_no_rate()),
        produced_per_second: Measured::or(figures.production, lag.why_no_rate()),
        catch_up: CatchUp::or(figures.catch_up, why),
        loss: lanes.iter().map(|lane| lane.loss).fold(of_no_lane, When::min),
        has_lost: totals.below_start > 0,
        expiry: if is_known && facts.partitions.iter().all(is_held) {
            When::Never
        } else {
            When::Unknown(Why::NotTold)
        },
        members: facts.known().map(|known| known.members.iter().map(member).collect()),
        lanes,
    }
}

fn lane(
    retention: Retention,
    one: &PartitionFacts,
    watched: &WatchedPartition,
    is_reading: bool,
    now: Timestamp,
) -> Lane {
    let point = |offset: Offset| Point { text: None, number: u64::try_from(offset.0).ok() };
    let (log, committed) = (one.log.as_ref(), one.position.committed());
    let (mut first, mut unknown_limit) = (loss(one, watched, retention, is_reading, now), None);
    if let (When::Unknown(why), Some(both @ Deletion { after_ms: Some(_), above_bytes: Some(_) })) =
        (first, retention.deletion)
    {
        // One limit alone gives a bound.
        unknown_limit = Some(why);
        for deletion in [Deletion { after_ms: None, ..both }, Deletion { above_bytes: None, ..both }] {
            first = first.min(loss(
                one,
                watched,
                Retention { deletion: Some(deletion), ..retention },
                is_reading,
                now,
            ));
        }
    }
    let mut lane = Lane {
        name: lane_name(&one.partition),
        start: log.ok().map(|log| point(log.start.offset)),
        position: one.position.next().map(point),
        end: log.ok().map(|log| point(log.end.offset)),
        lag: match one.lag() {
            admin::Lag::Behind(lag) => behind(lag, Bound::Exact),
            admin::Lag::BeyondEnd(_) => Lag::BeyondEnd,
            admin::Lag::Never => Lag::NeverCommitted,
            admin::Lag::Unknown(_) => Lag::Unknown(Why::NotRead),
        },
        loss: first,
        unknown_limit,
        has_lost: one.standing() == PositionStatus::BelowStart,
        has_retention: retention.deletion.is_some_and(|deletion| deletion != Deletion::default()),
        done: Vec::new(),
        note: None,
    };
    lane.note = match (&one.position, log, committed.and_then(commit_metadata::decode)) {
        (Position::Unknown(why), ..) | (_, Err(why), _) => Some(why.to_string()),
        (_, _, Some(CommitMetadata::Done(map))) => {
            let ranges = map.ranges.iter().take(DONE_RANGES_MAX);
            lane.done =
                ranges.map(|range| (range.first.0.unsigned_abs(), range.last.0.unsigned_abs() + 1)).collect();
            Some(format!("{} later records are done", map.done))
        }
        _ => committed.filter(|committed| !committed.metadata.is_empty()).map(|committed| {
            "metadata: ".chars().chain(committed.metadata.chars().take(METADATA_CHARS_MAX)).collect()
        }),
    };
    lane
}

/// The largest unread part of a log that may have retention, in thousandths.
pub(super) fn unread_share(retentions: &Retentions, group: &GroupFacts) -> i64 {
    let share = |one: &PartitionFacts| {
        let log = one
            .log
            .as_ref()
            .ok()
            .filter(|_| retentions.of(&one.partition.topic).deletion != Some(Deletion::default()))?;
        one.lag().behind()?.saturating_mul(1000).checked_div(log.end.offset.0 - log.start.offset.0)
    };
    group.partitions.iter().filter_map(share).max().unwrap_or(0)
}

/// The forecast of `group forecast`, with the present rates in place of the recorded ones.
fn loss(
    one: &PartitionFacts,
    watched: &WatchedPartition,
    retention: Retention,
    is_reading: bool,
    now: Timestamp,
) -> When {
    let Ok(log) = &one.log else {
        return if one.standing() == PositionStatus::Gone {
            When::Never
        } else {
            When::Unknown(Why::NotRead)
        };
    };
    let offset = match (&one.position, one.position.next()) {
        (Position::Unknown(_), _) => return When::Unknown(Why::NotRead),
        // Nothing says that the group wants these records.
        (_, None) => return When::Never,
        (_, Some(offset)) if offset < log.start.offset => return When::At(now.0),
        // Only markers of transactions are left.
        _ if one.next_record.is_some_and(|next| next.timestamp.is_none() && next.age_ms == 0) => {
            log.end.offset
        }
        (_, Some(offset)) => offset,
    };
    // Between two commits, the rates of a reader that keeps up can look like those of one that does not.
    if is_reading && matches!(watched.catch_up(), Some(watch::CatchUp::Even | watch::CatchUp::KeepsUp)) {
        return When::Never;
    }
    let facts = forecast::Facts {
        start: Start {
            partition: one.partition.clone(),
            origin: Origin::Committed,
            offset: Some(offset),
            log: Ok(log.start.offset..log.end.offset),
        },
        bytes_per_offset: retention.bytes_per_offset,
        next_time: one.next_record.map(|next| next.timestamp.unwrap_or(now.plus_ms(-next.age_ms))),
        stamped_per_second: None,
        deletion: retention.deletion,
    };
    let speed = if is_reading || watched.keeps_moving() { watched.consumption() } else { Some(0.0) };
    match Loss::of(&facts, watched.production(), speed, false, now).at_pace {
        Some(forecast::When::After(ms)) => When::At(now.0.saturating_add(ms)),
        Some(forecast::When::Never) => When::Never,
        None if retention.deletion.is_none() => When::Unknown(Why::NoLimits),
        None if offset > log.end.offset => When::Unknown(Why::NoPosition),
        None if facts.next_time.is_none() && offset < log.end.offset => When::Unknown(Why::NoRecord),
        None if speed.is_none() || watched.production().is_none() => When::Unknown(Why::NoRates),
        None => When::Unknown(Why::NoRecord),
    }
}

fn behind(lag: i64, bound: Bound) -> Lag {
    Lag::Behind { amount: lag.unsigned_abs(), unit: "records", bound }
}

fn lane_name(partition: &TopicPartition) -> String {
    format!("{}:{}", partition.topic, partition.partition)
}

fn member(member: &groups::MemberDescription) -> Member {
    let host = Some(member.host.trim_start_matches('/').to_owned());
    Member { client: member.client_id.clone(), host, lanes: member.assigned.iter().map(lane_name).collect() }
}
