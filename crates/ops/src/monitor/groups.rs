//! Polls the groups of a Kafka cluster, as `group watch` does, and adds when retention reaches each of them.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use milepost_client::groups::{self, ListFilter};
use milepost_client::{ClientError, Cluster, TopicPartition, stamps, topics};
use milepost_kafka_admin::collect::{self, Detail, GROUPS_AT_ONCE};
use milepost_kafka_admin::commit_metadata::{self, CommitMetadata};
use milepost_kafka_admin::forecast::{self, Deletion, Loss, Origin, Start};
use milepost_kafka_admin::watch::{self, Coverage, Watched, WatchedGroup, WatchedPartition};
use milepost_kafka_admin::{
    self as admin, GroupFacts, PartitionFacts, Position, PositionStatus, Reason, RecordTimes,
};
use milepost_model::{Offset, Timestamp};

use super::{GAP_MS, READERS_MAX};
use crate::monitor::status::{Bound, CatchUp, Lag, Lane, Member, Point, ReaderStatus, Statuses, When};
use crate::{Error, clock};

/// After this time the poller logs in again, which ends the access of a removed user, and reads the settings of topics again.
const RENEWAL: Duration = Duration::from_secs(60);
/// The most topics whose records one poll samples for their size.
const SAMPLES_MAX: usize = 64;
/// The most bytes of metadata, and ranges in it, that a lane keeps.
const METADATA_CHARS_MAX: usize = 200;
const DONE_RANGES_MAX: usize = 100;

/// When a topic deletes records.
#[derive(Clone, Copy, Default)]
struct Retention {
    deletion: Option<Deletion>,
    bytes_per_offset: Option<f64>,
}

/// Keeps its connection and its rates between polls.
#[derive(Default)]
pub struct GroupPoller {
    connected: Option<(Instant, Cluster)>,
    retentions: BTreeMap<Arc<str>, Retention>,
    /// `None` before the first poll.
    watching: Option<Watching>,
}

struct Watching {
    begun: Instant,
    last: Timestamp,
    watched: Watched,
    times: RecordTimes,
    /// See [`unread_share`].
    shares: BTreeMap<String, u64>,
}

impl GroupPoller {
    /// Reads all groups, or only this one.
    pub fn poll<E: From<Error>>(
        &mut self,
        connect: impl FnOnce() -> Result<Cluster, E>,
        only: Option<&str>,
    ) -> Result<Statuses, E> {
        let (since, mut cluster) = match self.connected.take().filter(|(since, _)| since.elapsed() < RENEWAL)
        {
            Some(connected) => connected,
            None => {
                self.retentions.clear();
                (Instant::now(), connect()?)
            }
        };
        // A rate across a time without polls would not be the present one.
        let mut watching =
            self.watching.take().filter(|watching| clock::now().0 - watching.last.0 < GAP_MS).unwrap_or_else(
                || Watching {
                    begun: Instant::now(),
                    last: clock::now(),
                    watched: Watched::default(),
                    times: RecordTimes::watching(),
                    shares: BTreeMap::new(),
                },
            );
        let poll = self.read(&mut cluster, &mut watching, only).map_err(Error::from)?;
        watching.last = clock::now();
        (self.connected, self.watching) = (Some((since, cluster)), Some(watching));
        Ok(poll)
    }

    fn read(
        &mut self,
        cluster: &mut Cluster,
        watching: &mut Watching,
        only: Option<&str>,
    ) -> Result<Statuses, ClientError> {
        let listed = groups::list(cluster, &ListFilter::default())?;
        let mut poll =
            Statuses { rows: Vec::new(), problems: listed.refused.iter().map(ToString::to_string).collect() };
        let mut names: Vec<&str> = listed
            .groups
            .keys()
            .map(String::as_str)
            .filter(|name| only.is_none_or(|only| only == *name))
            .collect();
        if names.len() > READERS_MAX {
            poll.problems.push(format!("the page shows the first {READERS_MAX} of {} groups", names.len()));
            names.truncate(READERS_MAX);
        }
        // A poll looks up the age of only some records, so it begins with the groups that are nearest to retention.
        names.sort_by_cached_key(|name| Reverse(watching.shares.get(*name).copied()));
        watching.times.begin_refresh(clock::now());
        for part in names.chunks(GROUPS_AT_ONCE) {
            let at = watching.begun.elapsed();
            let mut found = collect::groups(cluster, part, Detail::Members)?;
            let now = clock::now();
            watching.times.add_to(cluster, &mut found, now)?;
            self.learn_retentions(cluster, &found)?;
            for facts in found {
                watching.watched.note(at, facts.clone());
                poll.rows.push(self.row(&facts, &watching.watched.groups()[&facts.group], now));
            }
        }
        let coverage = if listed.refused.is_empty() { Coverage::Whole } else { Coverage::Partial };
        watching.watched.end_poll(coverage);
        watching.shares = poll.rows.iter().map(|row| (row.name.clone(), unread_share(row))).collect();
        Ok(poll)
    }

    /// A topic whose settings the user may not read stays unknown until the next renewal.
    fn learn_retentions(&mut self, cluster: &mut Cluster, groups: &[GroupFacts]) -> Result<(), ClientError> {
        let partitions = || groups.iter().flat_map(|group| &group.partitions).filter(|one| one.log.is_ok());
        let new: BTreeSet<&str> = partitions()
            .map(|one| &*one.partition.topic)
            .filter(|topic| !self.retentions.contains_key(*topic))
            .collect();
        let mut samples: BTreeMap<TopicPartition, Offset> = BTreeMap::new();
        for (topic, settings) in topics::settings_of_topics(cluster, &Vec::from_iter(new))? {
            let deletion = settings.ok().as_ref().and_then(Deletion::of);
            if deletion.is_some_and(|deletion| deletion.above_bytes.is_some()) && samples.len() < SAMPLES_MAX
            {
                let newest = |one: &PartitionFacts| {
                    let log =
                        one.log.as_ref().ok().filter(|log| {
                            *one.partition.topic == topic && log.start.offset < log.end.offset
                        })?;
                    Some((one.partition.clone(), Offset(log.end.offset.0 - 1)))
                };
                samples.extend(partitions().find_map(newest));
            }
            self.retentions.insert(topic.into(), Retention { deletion, bytes_per_offset: None });
        }
        for (one, sample) in stamps::sizes_at(cluster, &samples)? {
            if let (Some(retention), Ok(Some((bytes, offsets @ 1..)))) =
                (self.retentions.get_mut(&one.topic), sample)
            {
                retention.bytes_per_offset = Some(bytes as f64 / offsets as f64);
            }
        }
        Ok(())
    }

    fn row(&self, facts: &GroupFacts, watched: &WatchedGroup, now: Timestamp) -> ReaderStatus {
        let (figures, totals) = (&watched.figures, &watched.figures.totals);
        let is_reading = watched.members.as_ref().is_none_or(|members| !members.is_empty());
        let lane = |one: &PartitionFacts| {
            Some(self.lane(one, watched.partitions.get(&one.partition)?, is_reading, now))
        };
        let lanes: Vec<Lane> = facts.partitions.iter().filter_map(lane).collect();
        let unreachable =
            facts.partitions.iter().filter_map(|one| one.log.as_ref().err()).find(|why| !why.is_gone());
        let is_complete = totals.unknown == 0 && totals.unbegun == 0 && totals.beyond_end == 0;
        let is_held = |one: &PartitionFacts| one.position.committed().is_none() || one.member.is_some();
        let is_known = watched.unknown.is_none();
        ReaderStatus {
            name: facts.group.clone(),
            read_ms: now.0,
            unknown: watched.unknown.as_ref().or(unreachable).map(Reason::to_string),
            state: watched.state.clone(),
            lag: match figures.lag {
                Some(lag) => behind(lag, if is_complete { Bound::Exact } else { Bound::AtLeast }),
                None if totals.beyond_end > 0 => Lag::BeyondEnd,
                None if is_known && totals.unknown == 0 => Lag::NeverCommitted,
                None => Lag::Unknown,
            },
            time_lag_ms: totals.longest_wait_ms.filter(|ms| *ms > 0 || totals.untimed == 0),
            lags: Vec::new(),
            consumed_per_second: figures.consumption,
            produced_per_second: figures.production,
            catch_up: catch_up(figures.catch_up),
            loss: lanes.iter().map(|lane| lane.loss).min().unwrap_or(When::Never).min(if is_known {
                When::Never
            } else {
                When::Unknown
            }),
            has_lost: totals.below_start > 0,
            expiry: if is_known && facts.partitions.iter().all(is_held) {
                When::Never
            } else {
                When::Unknown
            },
            members: facts.known().map(|known| known.members.iter().map(member).collect()),
            lanes,
        }
    }

    fn lane(
        &self,
        one: &PartitionFacts,
        watched: &WatchedPartition,
        is_reading: bool,
        now: Timestamp,
    ) -> Lane {
        let retention = self.retentions.get(&one.partition.topic).copied().unwrap_or_default();
        let point = |offset: Offset| Point { text: None, number: u64::try_from(offset.0).ok() };
        let (log, committed) = (one.log.as_ref(), one.position.committed());
        let mut lane = Lane {
            name: lane_name(&one.partition),
            start: log.ok().map(|log| point(log.start.offset)),
            position: one.position.next().map(point),
            end: log.ok().map(|log| point(log.end.offset)),
            lag: match one.lag() {
                admin::Lag::Behind(lag) => behind(lag, Bound::Exact),
                admin::Lag::BeyondEnd(_) => Lag::BeyondEnd,
                admin::Lag::Never => Lag::NeverCommitted,
                admin::Lag::Unknown(_) => Lag::Unknown,
            },
            loss: loss(one, watched, retention, is_reading, now),
            has_lost: one.standing() == PositionStatus::BelowStart,
            has_retention: retention.deletion.is_some_and(|deletion| deletion != Deletion::default()),
            done: Vec::new(),
            note: None,
        };
        lane.note = match (&one.position, log, committed.and_then(commit_metadata::decode)) {
            (Position::Unknown(why), ..) | (_, Err(why), _) => Some(why.to_string()),
            (_, _, Some(CommitMetadata::Done(map))) => {
                let ranges = map.ranges.iter().take(DONE_RANGES_MAX);
                lane.done = ranges
                    .map(|range| (range.first.0.unsigned_abs(), range.last.0.unsigned_abs() + 1))
                    .collect();
                Some(format!("{} later records are done", map.done))
            }
            _ => committed.filter(|committed| !committed.metadata.is_empty()).map(|committed| {
                "metadata: ".chars().chain(committed.metadata.chars().take(METADATA_CHARS_MAX)).collect()
            }),
        };
        lane
    }
}

/// The largest unread part of a log with retention, in thousandths.
fn unread_share(row: &ReaderStatus) -> u64 {
    let share = |lane: &Lane| {
        let size = lane.end.as_ref()?.number?.checked_sub(lane.start.as_ref()?.number?)?;
        lane.lag.amount()?.saturating_mul(1000).checked_div(size)
    };
    row.lanes.iter().filter(|lane| lane.has_retention).filter_map(share).max().unwrap_or(0)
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
        return if one.standing() == PositionStatus::Gone { When::Never } else { When::Unknown };
    };
    let offset = match (&one.position, one.position.next()) {
        (Position::Unknown(_), _) => return When::Unknown,
        // Nothing says that the group wants these records.
        (_, None) => return When::Never,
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
    let speed = watched.consumption().or((!is_reading).then_some(0.0));
    match Loss::of(&facts, watched.production(), speed, false, now).at_pace {
        Some(forecast::When::After(ms)) => When::At(now.0.saturating_add(ms)),
        Some(forecast::When::Never) => When::Never,
        None => When::Unknown,
    }
}

fn behind(lag: i64, bound: Bound) -> Lag {
    Lag::Behind { amount: lag.unsigned_abs(), unit: "records", bound }
}

pub(super) fn catch_up(estimate: Option<watch::CatchUp>) -> CatchUp {
    match estimate {
        None => CatchUp::Unknown,
        Some(watch::CatchUp::Even) => CatchUp::Even,
        Some(watch::CatchUp::KeepsUp) => CatchUp::KeepsUp,
        Some(watch::CatchUp::After(span)) => {
            CatchUp::After(i64::try_from(span.as_millis()).unwrap_or(i64::MAX))
        }
        Some(watch::CatchUp::Never) => CatchUp::Never,
    }
}

fn lane_name(partition: &TopicPartition) -> String {
    format!("{}:{}", partition.topic, partition.partition)
}

fn member(member: &groups::MemberDescription) -> Member {
    let host = Some(member.host.trim_start_matches('/').to_owned());
    Member { client: member.client_id.clone(), host, lanes: member.assigned.iter().map(lane_name).collect() }
}
