//! Translates positions between logs that have the same records at other offsets, by the timestamps of the
//! records.
//!
//! If the other log has the record at the position, a translation may lie before the true position, but never
//! after it. A position without a timestamp cannot be translated.
//!
//! A [`Landmark`] is the timestamp by which a position is found in the other log.

use std::collections::{BTreeMap, BTreeSet};

use milepost_client::groups::Committed;
use milepost_client::offsets::{self, Found, FoundAtTimes};
use milepost_client::{ClientError, Cluster, Isolation, TopicPartition, stamps};
use milepost_model::{Offset, Timestamp};

use crate::collect;
use crate::facts::Logs;
use crate::reason::Reason;
use crate::snapshot::{Place, Snapshot};

/// What identifies a position in every copy of its log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Landmark {
    /// The group has read nothing.
    Start,
    /// The timestamp of the next record to read.
    Next(Timestamp),
    /// The timestamp of a record that the group has read, for a group that has caught up.
    Previous(Timestamp),
    /// Nothing identifies the position, for this reason.
    Unknown(Reason),
}

impl Landmark {
    /// Returns the landmark of an offset for which a file has no timestamp.
    #[must_use]
    pub fn without_time(offset: Offset) -> Self {
        let why = "the file has no record time for it; group export writes one while the log has the record";
        Self::start_or_unknown(offset, Reason::other(why))
    }

    /// Returns the landmark of a committed offset in a snapshot.
    #[must_use]
    pub fn from_snapshot(place: &Place, offset: Offset) -> Self {
        if let Some(time) = place.record_time {
            Self::Next(time)
        } else if let Some(time) = place.previous_record_time {
            Self::Previous(time)
        } else {
            Self::without_time(offset)
        }
    }

    /// Whether a search has found no record with this timestamp, so that the group may miss records.
    pub(crate) fn is_missed(&self, found: &Found, log_start: Offset) -> bool {
        match self {
            Self::Next(time) => found.timestamp != Some(*time),
            // It does no harm if the log begins after the last record that the group has read.
            Self::Previous(time) => found.offset > log_start && found.timestamp != Some(*time),
            Self::Start | Self::Unknown(_) => false,
        }
    }

    /// Returns the landmark of an offset without a timestamp. Offset 0 needs none, because the group has read
    /// nothing.
    fn start_or_unknown(offset: Offset, why: Reason) -> Self {
        if offset == Offset::ZERO { Self::Start } else { Self::Unknown(why) }
    }
}

/// Reads the landmarks of these committed offsets from the logs.
///
/// # Errors
/// If the cluster does not answer.
pub fn landmarks(
    cluster: &mut Cluster,
    committed: &BTreeMap<TopicPartition, Committed>,
) -> Result<BTreeMap<TopicPartition, Landmark>, ClientError> {
    let positions: BTreeMap<TopicPartition, Offset> =
        committed.iter().map(|(partition, committed)| (partition.clone(), committed.offset)).collect();
    let next_records = stamps::first_committed_at(cluster, &positions)?;

    // Where the group has caught up, there is no next record, so the last record that it has read serves
    // instead.
    let caught_up: BTreeSet<TopicPartition> = next_records
        .iter()
        .filter(|(_, next)| matches!(next, Ok(None)))
        .map(|(partition, _)| partition.clone())
        .collect();
    let mut read_ranges = BTreeMap::new();
    for (partition, log) in collect::logs(cluster, caught_up)? {
        if let Ok(log) = log {
            let range = log.start.offset..positions[&partition];
            read_ranges.insert(partition, range);
        }
    }
    let mut previous_records = stamps::last_in(cluster, &read_ranges)?;

    let mut landmarks = BTreeMap::new();
    for (partition, next) in next_records {
        let found = match previous_records.remove(&partition) {
            Some(previous) => previous.map(|record| record?.timestamp.map(Landmark::Previous)),
            None => next.map(|record| record?.timestamp.map(Landmark::Next)),
        };
        let landmark = match found {
            Ok(Some(landmark)) => landmark,
            Ok(None) => Landmark::start_or_unknown(
                positions[&partition],
                Reason::other("the log has no record with a timestamp there"),
            ),
            Err(error) => Landmark::start_or_unknown(positions[&partition], error.into()),
        };
        landmarks.insert(partition, landmark);
    }
    Ok(landmarks)
}

/// Dates each position of a snapshot by a committed record: the next one, or else the previous one, if it can
/// be found.
///
/// # Errors
/// If the cluster does not answer.
pub fn add_landmarks(cluster: &mut Cluster, snapshot: &mut Snapshot) -> Result<(), ClientError> {
    let mut wanted: BTreeMap<TopicPartition, BTreeSet<Offset>> = BTreeMap::new();
    for place in snapshot.rows.iter().filter_map(|row| row.place.as_ref()) {
        wanted.entry(place.partition.clone()).or_default().extend(offset_if_unread(place));
    }
    let next_records = stamps::next_at_each(cluster, wanted, Isolation::ReadCommitted)?;

    for place in snapshot.rows.iter_mut().filter_map(|row| row.place.as_mut()) {
        let next =
            offset_if_unread(place).and_then(|offset| next_records.get(&(place.partition.clone(), offset)));
        place.record_time = match next {
            Some(stamps::Next::Record(stamp)) => stamp.timestamp,
            _ => None,
        };
    }
    add_previous_times(cluster, snapshot)
}

/// Returns the committed offset of a position, if the log has that offset.
fn offset_if_unread(place: &Place) -> Option<Offset> {
    let offset = place.committed.as_ref()?.offset;
    if (place.log_start?..place.log_end?).contains(&offset) { Some(offset) } else { None }
}

/// Gives each position without the time of a next record the time of the last record before it.
fn add_previous_times(cluster: &mut Cluster, snapshot: &mut Snapshot) -> Result<(), ClientError> {
    let mut pending: BTreeMap<TopicPartition, BTreeSet<(Offset, Offset)>> = BTreeMap::new();
    for place in snapshot.rows.iter().filter_map(|row| row.place.as_ref()) {
        pending.entry(place.partition.clone()).or_default().extend(read_range_if_undated(place));
    }

    // Groups may be at different offsets of a partition, but a lookup takes only one range for each. So there
    // are several rounds.
    let mut times = BTreeMap::new();
    loop {
        let mut round = BTreeMap::new();
        for (partition, ranges) in &mut pending {
            if let Some((start, end)) = ranges.pop_last() {
                round.insert(partition.clone(), start..end);
            }
        }
        if round.is_empty() {
            break;
        }

        for (partition, answer) in stamps::last_in(cluster, &round)? {
            if let Ok(last) = answer {
                let position = round[&partition].end;
                times.insert((position, partition), last.and_then(|last| last.timestamp));
            } else {
                // The partition's other offsets would fail too. An import by time will name the partition.
                pending.remove(&partition);
            }
        }
    }

    for place in snapshot.rows.iter_mut().filter_map(|row| row.place.as_mut()) {
        place.previous_record_time = match read_range_if_undated(place) {
            Some((_, position)) => times.get(&(position, place.partition.clone())).copied().flatten(),
            None => None,
        };
    }
    Ok(())
}

/// Returns the start of the log and the committed offset, if the position has no time yet and the log has
/// records before it.
fn read_range_if_undated(place: &Place) -> Option<(Offset, Offset)> {
    let start = place.log_start?;
    let end = place.log_end?;
    let offset = place.committed.as_ref()?.offset;
    if place.record_time.is_none() && start < offset && offset <= end { Some((start, offset)) } else { None }
}

/// What a cluster has at the times of some landmarks.
#[derive(Debug, Default)]
pub struct Translator {
    found: FoundAtTimes,
    /// The offsets that directly precede the record at a [`Landmark::Previous`], and have a record.
    preceding: BTreeSet<(TopicPartition, Offset)>,
}

impl Translator {
    /// Looks up the landmarks of any number of groups together, each in its partition of this cluster.
    ///
    /// # Errors
    /// If the cluster does not answer.
    pub fn look_up<'a>(
        cluster: &mut Cluster,
        landmarks: impl IntoIterator<Item = (TopicPartition, &'a Landmark)>,
    ) -> Result<Self, ClientError> {
        let mut times = Vec::new();
        let mut previous_times = Vec::new();
        for (partition, landmark) in landmarks {
            match landmark {
                Landmark::Next(time) => times.push((partition, *time)),
                Landmark::Previous(time) => previous_times.push((partition, *time)),
                Landmark::Start | Landmark::Unknown(_) => {}
            }
        }
        let found = offsets::look_up_each_time(cluster, times.into_iter().chain(previous_times.clone()))?;

        let mut asked: BTreeMap<TopicPartition, BTreeSet<Offset>> = BTreeMap::new();
        for place in previous_times {
            if let Some(Ok(Some(first))) = found.get(&place)
                && first.timestamp == Some(place.1)
                && first.offset > Offset::ZERO
            {
                asked.entry(place.0).or_default().insert(first.offset.plus(-1));
            }
        }
        let mut stamps = stamps::first_at_each(cluster, asked)?;
        stamps.retain(|(_, offset), stamp| stamp.offset == *offset);
        Ok(Self { found, preceding: stamps.into_keys().collect() })
    }

    /// Returns the position of a landmark that was looked up. The ends of the logs must be from before that
    /// lookup, so that no new record lies before an end.
    ///
    /// # Errors
    /// If the log cannot be read, or nothing identifies the position.
    pub fn translate(
        &self,
        partition: &TopicPartition,
        landmark: &Landmark,
        logs: &Logs,
    ) -> Result<Found, Reason> {
        let no_data = || Reason::other(format!("no data about {partition}"));
        let log = logs.get(partition).ok_or_else(no_data)?.clone()?;
        let time = match landmark {
            Landmark::Next(time) | Landmark::Previous(time) => *time,
            Landmark::Unknown(why) if log.start.offset < log.end.offset => {
                return Err(Reason {
                    message: format!(
                        "{partition}: cannot find the position by time: {why}; set it with group reset"
                    ),
                    cause: why.cause.clone(),
                });
            }
            // The group has read nothing, or the log is empty and has only one position.
            Landmark::Start | Landmark::Unknown(_) => return Ok(log.start),
        };
        let answer = self.found.get(&(partition.clone(), time)).ok_or_else(no_data)?;
        // If no record is that late, the next one will be written at the end.
        let Some(mut found) = answer.clone()? else { return Ok(log.end) };

        // The group has read the record with the time of a `Previous`. This is certain only if another record
        // directly precedes it. Otherwise the log may have lost the record that the group has read, and the
        // found one may be a later record of the same millisecond.
        let is_read = matches!(landmark, Landmark::Previous(_)) && found.timestamp == Some(time);
        if is_read && self.preceding.contains(&(partition.clone(), found.offset.plus(-1))) {
            found.offset = Offset(found.offset.0.saturating_add(1));
        }
        Ok(found)
    }
}
