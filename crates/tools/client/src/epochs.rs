//! Leader epochs of records: OffsetForLeaderEpoch.

use std::collections::{BTreeMap, BTreeSet};

use milepost_model::{LeaderEpoch, Offset, PartitionIndex};
use milepost_wire::messages::offset_for_leader_epoch::{
    OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse, OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use milepost_wire::{ApiKey, ErrorCode};

use crate::cluster::Cluster;
use crate::error::ClientError;
use crate::leaders::{Asked, PerPartition, each_partition};
use crate::offsets::Bounds;
use crate::sentinel::non_negative;
use crate::topic_partition::{TopicPartition, by_topic};

/// The number of partitions in one request.
const PARTITIONS_PER_REQUEST: usize = 2000;
/// The most epochs that one round of a search asks about.
const PROBES_PER_ROUND: i32 = 16;

/// The end of a leader epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochEnd {
    /// The largest epoch in the log that is not above the requested one.
    pub epoch: LeaderEpoch,
    /// The offset after the last record of this epoch.
    pub end: Offset,
}

/// The ends of these epochs. `None` for an epoch that is newer than the log.
///
/// # Errors
/// If the cluster does not answer. Each partition has its own error.
pub fn ends(
    cluster: &mut Cluster,
    asked: &BTreeMap<TopicPartition, LeaderEpoch>,
) -> Result<PerPartition<Option<EpochEnd>>, ClientError> {
    let asked = asked.iter().map(|(partition, epoch)| (partition.clone(), [*epoch].into())).collect();
    let only = |ends: Ends| ends.into_values().next().flatten();
    Ok(ends_of_each(cluster, &asked)?
        .into_iter()
        .map(|(partition, ends)| (partition, ends.map(only)))
        .collect())
}

/// The answer for each requested epoch of a partition.
type Ends = BTreeMap<LeaderEpoch, Option<EpochEnd>>;

fn ends_of_each(
    cluster: &mut Cluster,
    asked: &BTreeMap<TopicPartition, BTreeSet<LeaderEpoch>>,
) -> Result<PerPartition<Ends>, ClientError> {
    each_partition(cluster, asked, |connection, partitions, deadline, found| {
        // A request may name a partition only once.
        let mut layers: Vec<Vec<Asked<'_, LeaderEpoch>>> = Vec::new();
        for &(partition, epochs) in partitions {
            layers.resize_with(layers.len().max(epochs.len()), Vec::new);
            for (layer, epoch) in layers.iter_mut().zip(epochs) {
                layer.push((partition, epoch));
            }
        }
        let mut parts = layers.iter().flat_map(|layer| layer.chunks(PARTITIONS_PER_REQUEST));

        let mut answered = PerPartition::new();
        let version = connection.version(ApiKey::OffsetForLeaderEpoch)?;
        connection.pipeline(parts.clone().map(request), version, deadline, |answer| {
            let epochs = parts.next().unwrap_or_default().iter().copied().collect();
            read(&answer.decode()?, &epochs, &mut answered);
            Ok(())
        })?;
        found.extend(answered);
        Ok(())
    })
}

/// Adds the ends in an answer to a request for these epochs.
fn read(
    answer: &OffsetForLeaderEpochResponse<'_>,
    epochs: &BTreeMap<&TopicPartition, &LeaderEpoch>,
    found: &mut PerPartition<Ends>,
) {
    for topic in &answer.topics {
        for result in &topic.partitions {
            let partition = TopicPartition::new(topic.topic, PartitionIndex(result.partition));
            let Some(&&epoch) = epochs.get(&partition) else { continue };
            if result.error_code != ErrorCode::None {
                let error = ClientError::refused(partition.to_string(), result.error_code, None);
                found.insert(partition, Err(error));
            } else if let Ok(ends) = found.entry(partition).or_insert_with(|| Ok(Ends::new())) {
                ends.insert(epoch, epoch_end(result.leader_epoch, result.end_offset));
            }
        }
    }
}

fn request<'a>(asked: &[Asked<'a, LeaderEpoch>]) -> OffsetForLeaderEpochRequest<'a> {
    let mut topics = Vec::new();
    for (topic, epochs) in by_topic(asked.iter().copied()) {
        let partitions = epochs.into_iter().map(|(index, epoch)| OffsetForLeaderPartition {
            partition: index.0,
            leader_epoch: epoch.0,
            ..OffsetForLeaderPartition::default()
        });
        topics.push(OffsetForLeaderTopic { topic, partitions: partitions.collect() });
    }
    // The replica id −1 means that a consumer asks.
    OffsetForLeaderEpochRequest { replica_id: -1, topics }
}

fn epoch_end(epoch: i32, end_offset: i64) -> Option<EpochEnd> {
    Some(EpochEnd { epoch: LeaderEpoch(non_negative(epoch)?), end: Offset(non_negative(end_offset)?) })
}

/// The state of the search for one offset.
struct Search {
    offset: Offset,
    /// The wanted epoch is higher than this epoch.
    above: i32,
    /// The wanted epoch is this epoch or a lower one.
    up_to: LeaderEpoch,
}

impl Search {
    /// The next epochs whose ends are requested, evenly spread. There is at least one.
    fn probes(&self) -> BTreeSet<LeaderEpoch> {
        let width = i64::from(self.up_to.0) - i64::from(self.above);
        let probe = |number: i32| {
            let step = (width * i64::from(number) / i64::from(PROBES_PER_ROUND + 1)).max(1);
            LeaderEpoch(i32::try_from(i64::from(self.above) + step).unwrap_or(i32::MAX).max(0))
        };
        (1..=PROBES_PER_ROUND).map(probe).collect()
    }

    /// Narrows the range with the ends of its probes. Returns `None` if the broker does not tell them.
    fn narrow(mut self, ends: &Ends) -> Option<Self> {
        for asked in self.probes() {
            let answer = (*ends.get(&asked)?)?;
            // Only a broken broker answers with a higher epoch, which could keep the search from ending.
            if answer.epoch > asked {
                return None;
            }
            // An epoch that ends at the offset or later has the record before the offset, or follows the
            // epoch that has it.
            if answer.end >= self.offset {
                self.up_to = answer.epoch;
                break;
            }
            self.above = asked.0;
        }
        Some(self)
    }

    /// Whether `up_to` is the only epoch left.
    fn is_done(&self) -> bool {
        self.above + 1 >= self.up_to.0
    }
}

/// The leader epoch of the record before each offset, which a consumer commits with the offset. Each offset
/// comes with the bounds of its log. It has no entry if there is no record before it, or if the broker does
/// not report epochs.
///
/// All searches advance together. One round trip is enough for a log with 17 epochs, and two for about 300.
///
/// # Errors
/// If the cluster does not answer.
pub fn before(
    cluster: &mut Cluster,
    offsets: &BTreeMap<(TopicPartition, Offset), Bounds>,
) -> Result<BTreeMap<(TopicPartition, Offset), LeaderEpoch>, ClientError> {
    let mut searches = Vec::new();
    for ((partition, offset), Bounds { start, end, .. }) in offsets {
        let Some(first_epoch) = start.leader_epoch else { continue };
        let Some(current_epoch) = end.leader_epoch else { continue };
        if *offset > start.offset && *offset <= end.offset {
            // For epochs below the first one in the log, a broker returns the requested epoch. So the search
            // begins at the first one.
            searches.push((
                partition,
                Search { offset: *offset, above: first_epoch.0 - 1, up_to: current_epoch },
            ));
        }
    }

    let mut found = BTreeMap::new();
    while !searches.is_empty() {
        let mut probes: BTreeMap<TopicPartition, BTreeSet<LeaderEpoch>> = BTreeMap::new();
        for (partition, search) in &searches {
            probes.entry((*partition).clone()).or_default().extend(search.probes());
        }
        let answers = ends_of_each(cluster, &probes)?;

        for (partition, search) in std::mem::take(&mut searches) {
            let Some(Ok(ends)) = answers.get(partition) else { continue };
            let Some(search) = search.narrow(ends) else { continue };
            if search.is_done() {
                found.insert((partition.clone(), search.offset), search.up_to);
            } else {
                searches.push((partition, search));
            }
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Searches a log whose epochs begin at these offsets. Returns the epoch and the number of rounds.
    fn search(starts: &[(i32, i64)], log_end: i64, offset: i64) -> (i32, usize) {
        let end_of = |asked: LeaderEpoch| {
            let index = starts.iter().rposition(|(epoch, _)| *epoch <= asked.0).unwrap();
            let end = starts.get(index + 1).map_or(log_end, |(_, start)| *start);
            (asked, Some(EpochEnd { epoch: LeaderEpoch(starts[index].0), end: Offset(end) }))
        };
        let up_to = LeaderEpoch(starts.last().unwrap().0);
        let mut search = Search { offset: Offset(offset), above: starts[0].0 - 1, up_to };
        for rounds in 1.. {
            let ends = search.probes().into_iter().map(end_of).collect();
            search = search.narrow(&ends).unwrap();
            if search.is_done() {
                return (search.up_to.0, rounds);
            }
        }
        unreachable!("the range has no end")
    }

    #[test]
    fn a_search_finds_the_epoch_of_the_record_before_any_offset_in_few_rounds() {
        for (epoch_count, stride, rounds_max) in [(1, 1, 1), (2, 1, 1), (17, 1, 1), (289, 1, 2), (40, 7, 2)] {
            let starts: Vec<_> =
                (0..epoch_count).map(|index| (3 + index * stride, i64::from(index) * 2)).collect();
            let log_end = i64::from(epoch_count) * 2;
            for offset in 1..=log_end {
                let expected = starts.iter().rfind(|(_, start)| *start < offset).unwrap().0;
                let (epoch, rounds) = search(&starts, log_end, offset);
                assert_eq!(epoch, expected, "{epoch_count} epochs, offset {offset}");
                assert!(rounds <= rounds_max, "{epoch_count} epochs, offset {offset}: {rounds} rounds");
            }
        }
    }
}
