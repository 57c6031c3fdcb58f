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
/// A member that has not committed a record for this long is taken to be stuck.
const RARE_COMMITS_MS: i64 = 90_000;

pub(super) fn status(
    retention: &dyn Fn(&PartitionFacts) -> Retention,
    hold: Option<&groups::Hold>,
    facts: &GroupFacts,
    watched: &WatchedGroup,
    now: Timestamp,
) -> ReaderStatus {
    let (figures, totals) = (&watched.figures, &watched.figures.totals);
    let is_reading = watched.members.as_ref().is_none_or(|members| !members.is_empty());
    let (mut waited_ms, full) =
        (totals.longest_wait_ms, hold.and_then(|hold| hold_is_full(hold, watched, now)));
    let lane = |one: &PartitionFacts| {
        let retention = retention(one);
        waited_ms = waited_ms.max(retention.waited_ms);
        let mut lane = lane(retention, one, watched.partitions.get(&one.partition)?, is_reading, now);
        let hold = hold.filter(|hold| {
            !lane.has_lost && lane.has_retention && hold.topics.contains_key(&*one.partition.topic)
        });
        if let Some(full) = hold.and(full).filter(|_| lane.loss.why().is_none()) {
            lane.loss = lane.loss.max(full);
        }
        Some(lane)
    };
    let mut lanes: Vec<Lane> = Vec::with_capacity(facts.partitions.len());
    lanes.extend(facts.partitions.iter().filter_map(lane));
    let unreachable =
        facts.partitions.iter().filter_map(|one| one.log.as_ref().err()).find(|why| !why.is_gone());
    let is_complete = totals.unknown == 0 && totals.unbegun == 0 && totals.beyond_end == 0;
    let is_held = |one: &PartitionFacts| one.position.committed().is_none() || one.member.is_some();
    let is_known = watched.unknown.is_none();
    let has_gaps = |lane: &Lane| matches!(lane.lag, Lag::Behind { bound: Bound::AtMost, .. });
    let lag = match figures.lag {
        Some(lag) if is_complete && lanes.iter().any(has_gaps) => behind(lag, Bound::AtMost),
        Some(lag) => behind(lag, if is_complete { Bound::Exact } else { Bound::AtLeast }),
        None if totals.beyond_end > 0 => Lag::BeyondEnd,
        None if is_known && totals.unknown == 0 => Lag::NeverCommitted,
        None => Lag::Unknown(Why::NotRead),
    };
    let has_given_up = hold.is_some_and(|hold| hold.given_up_offsets > 0);
    let of_no_lane = match facts.absence() {
        _ if has_given_up => When::At(now.0),
        _ if !is_known => When::Unknown(Why::NotRead),
        Some(_) => When::Unknown(Why::NoPosition),
        None => When::Never,
    };
    let why = match (totals.unknown, totals.unbegun) {
        (1.., _) => Why::NotRead,
        (_, 1..) => Why::NoPosition,
        _ => lag.why_no_rate(),
    };
    ReaderStatus {
        name: facts.group.clone(),
        read_ms: now.0,
        unknown: watched.unknown.as_ref().or(unreachable).map(Reason::to_string),
        state: watched.state.clone(),
        lag,
        time_lag_ms: Measured::or(
            waited_ms.filter(|ms| *ms > 0 || totals.untimed == 0),
            if totals.untimed > 0 { Why::NoRecord } else { why },
        ),
        lags: Vec::new(),
        consumed_per_second: Measured::or(figures.consumption, lag.why_no_rate()),
        produced_per_second: Measured::or(figures.production, lag.why_no_rate()),
        catch_up: CatchUp::or(figures.catch_up, why),
        loss: lanes.iter().map(|lane| lane.loss).fold(of_no_lane, When::min),
        has_lost: has_given_up || lanes.iter().any(|lane| lane.has_lost),
        is_behind: false,
        expiry: if hold.is_some() || (is_known && facts.partitions.iter().all(is_held)) {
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
    if let (When::Unknown(why), Some(both @ Deletion { after_ms: Some(_), above_bytes: Some(_), .. })) =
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
            admin::Lag::Behind(lag @ 1..) if is_compacted(retention) => behind(lag, Bound::AtMost),
            admin::Lag::Behind(lag) => behind(lag, Bound::Exact),
            admin::Lag::BeyondEnd(_) => Lag::BeyondEnd,
            admin::Lag::Never => Lag::NeverCommitted,
            admin::Lag::Unknown(_) => Lag::Unknown(Why::NotRead),
        },
        loss: first,
        unknown_limit,
        has_lost: has_lost(one),
        has_retention: retention.deletion.is_some_and(Deletion::has_limit),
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
            .filter(|_| retentions.deletion(&one.partition) != Some(Deletion::default()))?;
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
        let is_gone = one.standing() == PositionStatus::Gone;
        return if is_gone { When::Never } else { When::Unknown(Why::NotRead) };
    };
    let offset = match (&one.position, one.position.next()) {
        (Position::Unknown(_), _) => return When::Unknown(Why::NotRead),
        // Its member may have read them all, or none.
        (_, None)
            if one.member.is_some()
                && one.is_unbegun()
                && retention.deletion != Some(Deletion::default()) =>
        {
            return When::Unknown(Why::NoPosition);
        }
        // Nothing says that the group wants these records.
        (_, None) => return When::Never,
        _ if has_lost(one) => return When::At(now.0),
        (_, Some(offset)) if offset < log.start.offset => log.start.offset,
        // Only markers of transactions are left.
        _ if one.next_record.is_some_and(|next| next.timestamp.is_none() && next.age_ms == 0) => {
            log.end.offset
        }
        (_, Some(offset)) => offset,
    };
    if offset == log.end.offset && watched.production() == Some(0.0) {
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
        next_time: next_time(one, retention, now),
        stamped_per_second: None,
        deletion: retention.deletion,
    };
    let is_reading = is_reading || watched.keeps_moving();
    let speed = if is_reading { watched.consumption() } else { Some(0.0) };
    let loss = Loss::of(&facts, watched.production(), speed, false, now);
    // Between two commits, the rates of a reader that keeps up can look like those of one that does not.
    let is_tight = offset < log.end.offset
        && loss
            .if_stopped
            .and_then(forecast::When::ms)
            .is_some_and(|ms| (ms as f64) < watched.usual_wait_seconds() * 1000.0);
    match loss.at_pace {
        _ if is_reading && keeps_up(watched) && !is_tight => When::Never,
        // Its rhythm of commits may not have shown yet.
        Some(forecast::When::After(ms))
            if is_reading
                && !watched.keeps_moving()
                && one.time_lag_ms().is_some_and(|waited| waited < RARE_COMMITS_MS.min(ms / 10)) =>
        {
            When::Unknown(Why::NoRates)
        }
        Some(forecast::When::After(ms)) => When::At(now.0.saturating_add(ms)),
        Some(forecast::When::Never) => When::Never,
        None if retention.deletion.is_none() => When::Unknown(Why::NoLimits),
        None if offset > log.end.offset => When::Unknown(Why::NoPosition),
        None if is_compacted(retention)
            && speed.is_some()
            && offset < log.end.offset
            && !retention.deletion.is_some_and(Deletion::has_limit) =>
        {
            When::Unknown(Why::Tombstones)
        }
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

fn is_compacted(retention: Retention) -> bool {
    retention.deletion.is_some_and(|deletion| deletion.tombstones_after_ms.is_some())
}

/// From when retention counts for the next record. One with an old timestamp stays as long as a newer one before it.
pub(super) fn next_time(one: &PartitionFacts, retention: Retention, now: Timestamp) -> Option<Timestamp> {
    one.next_record.map(|next| next.timestamp.unwrap_or(now.plus_ms(-next.age_ms))).max(retention.since)
}

/// Whether retention has deleted unread records. A single offset that was the last of its log is most likely a marker, as for `doctor`.
fn has_lost(one: &PartitionFacts) -> bool {
    one.standing() == PositionStatus::BelowStart && one.lag().behind() != Some(1)
}

/// Whether a hold may keep further records.
pub(super) const fn has_room(hold: &groups::Hold) -> bool {
    hold.unread_bytes < hold.max_bytes && !hold.is_disk_low
}

/// When the unread segments no longer fit into a hold. `None` if it may not keep them now.
fn hold_is_full(hold: &groups::Hold, watched: &WatchedGroup, now: Timestamp) -> Option<When> {
    if !has_room(hold) {
        return None;
    }
    let room = hold.max_bytes.saturating_sub(hold.unread_bytes);
    // A partition that catches up makes room only until it has.
    let growth = |one: &WatchedPartition| {
        Some(if keeps_up(one) {
            0.0
        } else {
            (one.production()? - one.consumption().filter(|_| one.keeps_moving()).unwrap_or(0.0)).max(0.0)
        })
    };
    let held = watched.partitions.iter().filter(|(one, _)| hold.topics.contains_key(&*one.topic));
    Some(match held.map(|(_, one)| growth(one)).sum::<Option<f64>>() {
        Some(..=0.0) => When::Never,
        Some(growth) if hold.unread_bytes > 0 => {
            let offsets = room as f64 * hold.spanned_offsets as f64 / hold.unread_bytes as f64;
            When::At(now.0.saturating_add((offsets / growth * 1000.0) as i64))
        }
        _ => When::Unknown(Why::NoRates),
    })
}

fn keeps_up(one: &WatchedPartition) -> bool {
    matches!(one.catch_up(), Some(watch::CatchUp::Even | watch::CatchUp::KeepsUp))
}
