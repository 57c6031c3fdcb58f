//! Reads without a group, and commits nothing.

use std::collections::BTreeMap;
use std::time::Duration;

use milepost_client::start::{self, Start};
use milepost_client::{ClientError, Cluster, Isolation, Reader, TopicPartition, offsets};
use milepost_kafka_admin::target::PastTarget;
use milepost_model::{Offset, PartitionIndex};
use milepost_ops::recorded::past::Past;

use super::Consume;
use super::from::Place;
use super::printer::{Appetite, Printer};
use crate::cluster_flags::StoreFlags;
use crate::failure::Failure;

/// How long to wait for records before checking whether the output is still open.
pub(super) const WAIT: Duration = Duration::from_millis(500);

pub(super) fn run(consume: &Consume) -> Result<(), Failure> {
    let mut cluster = consume.cluster.connect()?;
    let isolation = Isolation::from(consume.isolation);
    let only = consume.partition.map(PartitionIndex);
    let partitions = start::partitions(&mut cluster, &consume.topics, only)?;
    let has_end = consume.until_end || consume.until.is_some();
    let mut printer = Printer::new(consume);
    printer.until = match consume.until {
        None => BTreeMap::new(),
        Some(Start::At(offset)) => partitions.iter().map(|one| (one.clone(), offset)).collect(),
        Some(place) => start::positions(&mut cluster, &partitions, place)?,
    };
    let until =
        |one: &TopicPartition, end: Offset| printer.until.get(one).map_or(end, |until| end.min(*until));
    let ends = if has_end {
        let asked = partitions.iter().map(|one| (one.clone(), isolation.end())).collect();
        let ends = offsets::list(&mut cluster, &asked)?;
        ends.into_iter().filter_map(|(one, end)| Some((one.clone(), until(&one, end?)))).collect()
    } else {
        BTreeMap::new()
    };
    let mut reader = Reader::new(cluster.options(), isolation);
    reader.assign(match consume.from.as_ref().unwrap_or(&Place::InLog(Start::Earliest)) {
        Place::InLog(from) => start::positions(&mut cluster, &partitions, *from)?,
        Place::Past(past) => past_positions(consume, &mut cluster, &partitions, past)?,
    });

    while !(has_end && reader.has_reached(&ends)) {
        reader.stop_at(&printer.until);
        let polled = match reader.poll(&mut cluster, WAIT) {
            Ok(polled) => polled,
            Err(ClientError::Stopped) => return consume.stopped(),
            Err(error) => return Err(error.into()),
        };
        if printer.print(&polled)? == Appetite::Enough {
            break;
        }
    }
    Ok(())
}

/// Where a group was. A partition in which it had no offset, or whose records there are gone, begins at its first record.
fn past_positions(
    consume: &Consume,
    cluster: &mut Cluster,
    partitions: &[TopicPartition],
    target: &PastTarget,
) -> Result<BTreeMap<TopicPartition, Offset>, Failure> {
    let Some(group) = &target.group else {
        return Err(Failure::Usage(
            "--from position@TIME names no group; use position:GROUP@TIME".to_owned(),
        ));
    };
    let topics = consume.filters();
    let session = consume.cluster.session_with(&consume.recorded, &StoreFlags::default())?;
    let past = Past::load(&session, cluster, target, &[])?;
    let earlier = past.positions(&session, cluster, group, &topics)??;
    Failure::of_all(earlier.left_out.into_values().collect())?;
    let mut positions = BTreeMap::new();
    for (one, (first, end)) in offsets::ends(cluster, partitions)? {
        let offset =
            earlier.positions.get(&one).and_then(Option::as_ref).map_or(first, |past| past.offset.max(first));
        if offset > end {
            let partition = one.to_string();
            return Err(
                ClientError::OutOfRange { partition, asked: offset.0, start: first.0, end: end.0 }.into()
            );
        }
        positions.insert(one, offset);
    }
    Ok(positions)
}
