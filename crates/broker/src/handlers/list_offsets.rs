//! ListOffsets (2), versions 1–11: the first and last offsets of partitions, and the first offset at a timestamp.
//!
//! "No such record" is a success with offset −1. That number exists only here.

use std::collections::BTreeSet;

use milepost_log::{IsolationLevel, TimeTarget};
use milepost_model::{LeaderEpoch, Offset, Timestamp};
use milepost_wire::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsPartitionResponse, ListOffsetsRequest, ListOffsetsResponse,
    ListOffsetsTopicResponse,
};
use milepost_wire::{ErrorCode, RequestBody};

use super::{Context, Handled};
use crate::errors;
use crate::node::{Node, TimeSearches};

const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;
const EARLIEST_PENDING_UPLOAD: i64 = -6;

type Found = Option<(Offset, Option<Timestamp>, Option<LeaderEpoch>)>;

pub(crate) fn handle(node: &mut Node, context: Context<'_>, request: &ListOffsetsRequest<'_>) -> Handled {
    continue_with(node, context, request, TimeSearches::default());
    Ok(())
}

/// Looks all partitions up, with the permissions that the client has now. Responds unless other threads have to search batches first.
fn continue_with(
    node: &mut Node,
    context: Context<'_>,
    request: &ListOffsetsRequest<'_>,
    mut searches: TimeSearches,
) {
    let repeated = repeated(request);
    let isolation_level = super::isolation_level(request.isolation_level);
    let topics = request
        .topics
        .iter()
        .map(|topic| {
            let mut one = |asked: &ListOffsetsPartition| {
                let result = if repeated.contains(&(topic.name, asked.partition_index)) {
                    Err(ErrorCode::InvalidRequest)
                } else {
                    look_up(node, context, isolation_level, topic.name, asked, &mut searches)
                };
                response(asked.partition_index, result)
            };
            ListOffsetsTopicResponse {
                name: topic.name,
                partitions: topic.partitions.iter().map(&mut one).collect(),
            }
        })
        .collect();
    if searches.are_complete() {
        return node.respond(context.key, &ListOffsetsResponse { topics, ..ListOffsetsResponse::default() });
    }
    node.search_large_batches(context, searches, |node, context, body, searches| {
        let RequestBody::ListOffsets(request) = body else {
            unreachable!("the same frame was a ListOffsets")
        };
        continue_with(node, context, &request, searches);
        Ok(())
    });
}

fn repeated<'a>(request: &ListOffsetsRequest<'a>) -> BTreeSet<(&'a str, i32)> {
    let mut seen = BTreeSet::new();
    let all = request
        .topics
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(|p| (topic.name, p.partition_index)));
    all.filter(|partition| !seen.insert(*partition)).collect()
}

fn look_up(
    node: &mut Node,
    context: Context<'_>,
    isolation_level: IsolationLevel,
    name: &str,
    asked: &ListOffsetsPartition,
    searches: &mut TimeSearches,
) -> Result<Found, ErrorCode> {
    if !knows_timestamp(context.key.version, asked.timestamp) {
        return Err(ErrorCode::UnsupportedVersion);
    }
    let partition = node.topic(node.access(context.key).topic(name)?)?.partition(asked.partition_index)?;
    let log = node.log(&partition)?;
    errors::check_leader_epoch(asked.current_leader_epoch, node.leader_epoch())?;
    let end = match isolation_level {
        IsolationLevel::ReadCommitted => log.last_stable_offset(),
        IsolationLevel::ReadUncommitted => log.high_watermark(),
    };
    let found = match asked.timestamp {
        LATEST => Some((end, None, Some(node.leader_epoch()))),
        EARLIEST | EARLIEST_LOCAL => {
            Some((log.log_start_offset(), None, log.epoch_at(log.log_start_offset())))
        }
        MAX_TIMESTAMP => {
            let newest = node.search_by_time(&partition, TimeTarget::Largest, searches)?;
            newest.map(|(offset, time, epoch)| (offset, Some(time), Some(epoch)))
        }
        // LATEST_TIERED, EARLIEST_PENDING_UPLOAD: there is no tiered storage.
        time if time < 0 => None,
        time => {
            let first = node.search_by_time(&partition, TimeTarget::AtLeast(Timestamp(time)), searches)?;
            first
                .filter(|(offset, ..)| *offset < end)
                .map(|(offset, time, epoch)| (offset, Some(time), Some(epoch)))
        }
    };
    Ok(found)
}

/// Whether a version of the API knows a special timestamp. As in Kafka, this check comes before the lookup of the partition.
fn knows_timestamp(version: i16, timestamp: i64) -> bool {
    match timestamp {
        EARLIEST_PENDING_UPLOAD => version >= 11,
        LATEST_TIERED => version >= 9,
        EARLIEST_LOCAL => version >= 8,
        MAX_TIMESTAMP => version >= 7,
        time => time >= EARLIEST,
    }
}

fn response(index: i32, result: Result<Found, ErrorCode>) -> ListOffsetsPartitionResponse {
    let none =
        ListOffsetsPartitionResponse { partition_index: index, ..ListOffsetsPartitionResponse::default() };
    match result {
        Err(error_code) => ListOffsetsPartitionResponse { error_code, ..none },
        Ok(None) => none,
        Ok(Some((offset, time, epoch))) => ListOffsetsPartitionResponse {
            offset: offset.0,
            timestamp: time.map_or(-1, |time| time.0),
            leader_epoch: epoch.map_or(-1, |epoch| epoch.0),
            ..none
        },
    }
}
