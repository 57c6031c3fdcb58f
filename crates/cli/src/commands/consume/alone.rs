//! Reads without a group, and commits nothing.

use std::collections::BTreeMap;
use std::time::Duration;

use milepost_client::start::{self, Start};
use milepost_client::{ClientError, Cluster, Reader, TopicPartition, offsets};
use milepost_kafka_admin::target::PastTarget;
use milepost_model::{Offset, PartitionIndex};
use milepost_ops::recorded::past::Past;

use super::from::StartingPoint;
use super::printer::{Demand, Printer};
use super::{Consume, ends};
use crate::cluster_flags::StoreFlags;
use crate::failure::{Failure, say_all};

/// How long to wait for records before checking whether the output is still open.
pub(super) const WAIT: Duration = Duration::from_millis(500);

pub(super) fn run(consume: &Consume) -> Result<(), Failure> {
    let mut cluster = consume.cluster.connect()?;
    let isolation = consume.isolation();
    let partitions = chosen_partitions(consume, &mut cluster)?;
    let logs = start::bounds(&mut cluster, &partitions)?;
    let has_end = consume.until_end || consume.until.is_some();
    let mut printer = Printer::new(consume);
    printer.until = match consume.until {
        None => BTreeMap::new(),
        Some(Start::At(offset)) => partitions.iter().map(|partition| (partition.clone(), offset)).collect(),
        Some(place) => start::positions_in(&mut cluster, &logs, place)?,
    };

    // In each partition, the command stops at the present end of the log, or at --until if that comes first.
    let mut ends = BTreeMap::new();
    let mut cut_short = None;
    if has_end {
        let found = ends::in_logs(&logs, &printer.until, isolation);
        ends = found.offsets;
        cut_short = found.cut_short;
    }

    let mut reader = Reader::new(cluster.options(), isolation);
    let starts = match consume.from.as_ref().unwrap_or(&StartingPoint::InLog(Start::Earliest)) {
        StartingPoint::InLog(from) => start::positions_in(&mut cluster, &logs, *from)?,
        StartingPoint::Past(past) => past_positions(consume, &mut cluster, &partitions, past)?,
    };
    reader.assign(starts);

    while !(has_end && reader.has_reached(&ends)) {
        if has_end {
            reader.check_progress(&ends)?;
        }
        reader.stop_at(&printer.until);
        let polled = match reader.poll(&mut cluster, WAIT) {
            Ok(polled) => polled,
            Err(ClientError::Stopped) => return consume.stopped(),
            Err(error) => return Err(error.into()),
        };
        if printer.print(&polled)? == Demand::Enough {
            return Ok(());
        }
    }
    say_all(cut_short);
    Ok(())
}

/// Returns the partitions to read. It fails if a named one does not exist.
fn chosen_partitions(consume: &Consume, cluster: &mut Cluster) -> Result<Vec<TopicPartition>, Failure> {
    let only = consume.partition.map(PartitionIndex);
    let mut partitions = start::partitions(cluster, &consume.topic_names(), only)?;
    for filter in &consume.topics {
        let mut named =
            filter.partitions.iter().map(|index| TopicPartition::new(filter.topic.as_str(), *index));
        if let Some(missing) = named.find(|partition| !partitions.contains(partition)) {
            return Err(Failure::Failed(format!("{missing}: the topic has no such partition")));
        }
    }
    partitions.retain(|partition| consume.topics.iter().any(|filter| filter.takes(partition)));
    Ok(partitions)
}

/// Returns where a group was at a past time. A partition begins at its first record if the group had no
/// offset there, or if the records at that offset are gone.
fn past_positions(
    consume: &Consume,
    cluster: &mut Cluster,
    partitions: &[TopicPartition],
    target: &PastTarget,
) -> Result<BTreeMap<TopicPartition, Offset>, Failure> {
    if target.group.is_none() {
        return Err(Failure::Usage(
            "--from position@TIME names no group; use position:GROUP@TIME".to_owned(),
        ));
    }
    let topics = consume.filters();
    let session = consume.cluster.session_with(&consume.recorded, &StoreFlags::default())?;
    let past = Past::load(&session, cluster, target, &[])?;
    let earlier = past.named_positions(&session, cluster, &topics)?;
    Failure::report_all(earlier.left_out.into_values().collect())?;

    let mut positions = BTreeMap::new();
    for (partition, (first, end)) in offsets::ends(cluster, partitions)? {
        let offset = match earlier.positions.get(&partition) {
            Some(Some(past)) => past.offset.max(first),
            _ => first,
        };
        if offset > end {
            let partition = partition.to_string();
            return Err(
                ClientError::OutOfRange { partition, asked: offset.0, start: first.0, end: end.0 }.into()
            );
        }
        positions.insert(partition, offset);
    }
    Ok(positions)
}
