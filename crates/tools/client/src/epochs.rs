//! Leader epochs of records: OffsetForLeaderEpoch.

use std::collections::BTreeMap;

use milepost_model::{LeaderEpoch, Offset, PartitionIndex};
use milepost_wire::messages::offset_for_leader_epoch::{
    OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse, OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use milepost_wire::{ApiKey, ErrorCode};

use crate::cluster::Cluster;
use crate::error::ClientError;
use crate::leaders::{Asked, PerPartition, each_partition};
use crate::offsets::{self, Bounds};
use crate::sentinel::non_negative;
use crate::topic_partition::{TopicPartition, by_topic};

/// The number of partitions in one request.
const PARTITIONS_PER_REQUEST: usize = 2000;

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
    each_partition(cluster, asked, |connection, partitions_of_leader, deadline, found| {
        let version = connection.version(ApiKey::OffsetForLeaderEpoch)?;
        let requests = partitions_of_leader.chunks(PARTITIONS_PER_REQUEST).map(request);
        connection.pipeline(requests, version, deadline, |answer| {
            let answer: OffsetForLeaderEpochResponse<'_> = answer.decode()?;
            for topic in &answer.topics {
                for result in &topic.partitions {
                    let partition = TopicPartition::new(topic.topic, PartitionIndex(result.partition));
                    let outcome = match result.error_code {
                        ErrorCode::None => Ok(epoch_end(result.leader_epoch, result.end_offset)),
                        code => Err(ClientError::refused(partition.to_string(), code, None)),
                    };
                    found.insert(partition, outcome);
                }
            }
            Ok(())
        })
    })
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
    /// The next epoch whose end is requested.
    fn middle(&self) -> LeaderEpoch {
        let middle = self.above + (self.up_to.0 - self.above) / 2;
        LeaderEpoch(middle.max(self.above + 1).max(0))
    }

    /// Halves the range with the end of the epoch `asked`.
    fn narrow(&mut self, asked: LeaderEpoch, answer: EpochEnd) {
        // An epoch that ends at the offset or later has the record before the offset, or follows the epoch
        // that has it.
        if answer.end >= self.offset {
            self.up_to = answer.epoch;
        } else {
            self.above = asked.0;
        }
    }

    /// Whether `up_to` is the only epoch left.
    fn is_done(&self) -> bool {
        self.above + 1 >= self.up_to.0
    }
}

/// The leader epoch of the record before each offset, which a consumer commits with the offset. `None` if
/// there is no record before it, or if the broker does not report epochs.
///
/// This is a binary search. It takes as many requests as the number of epochs has bits, each for all
/// partitions.
///
/// # Errors
/// If the cluster does not answer.
pub fn before(
    cluster: &mut Cluster,
    offsets: &BTreeMap<TopicPartition, Offset>,
) -> Result<BTreeMap<TopicPartition, Option<LeaderEpoch>>, ClientError> {
    let mut found: BTreeMap<TopicPartition, Option<LeaderEpoch>> =
        offsets.keys().map(|partition| (partition.clone(), None)).collect();
    let logs = offsets::bounds(cluster, offsets.keys().cloned())?;

    let mut searches: BTreeMap<TopicPartition, Search> = BTreeMap::new();
    for (partition, offset) in offsets {
        let Some(Ok(Bounds { start, end, .. })) = logs.get(partition) else { continue };
        let Some(first_epoch) = start.leader_epoch else { continue };
        let Some(current_epoch) = end.leader_epoch else { continue };
        if *offset > start.offset && *offset <= end.offset {
            // For epochs below the first one in the log, a broker returns the requested epoch. So the search
            // begins at the first one.
            searches.insert(
                partition.clone(),
                Search { offset: *offset, above: first_epoch.0 - 1, up_to: current_epoch },
            );
        }
    }

    while !searches.is_empty() {
        let middles =
            searches.iter().map(|(partition, search)| (partition.clone(), search.middle())).collect();
        let answers = ends(cluster, &middles)?;

        for (partition, mut search) in std::mem::take(&mut searches) {
            let Some(Ok(Some(answer))) = answers.get(&partition) else { continue };
            let asked = search.middle();
            // Only a broken broker answers with a higher epoch, which could keep the search from ending.
            if answer.epoch > asked {
                continue;
            }
            search.narrow(asked, *answer);
            if search.is_done() {
                found.insert(partition, Some(search.up_to));
            } else {
                searches.insert(partition, search);
            }
        }
    }
    Ok(found)
}
