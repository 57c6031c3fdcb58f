//! The unusual records before which a group stands, by the judgement of `group peek`.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::time::Duration;

use milepost_assess::{OLD_RECORD_MS, Surroundings, UnusualRecord};
use milepost_client::{ClientError, Cluster};
use milepost_kafka_admin::{GroupFacts, PartitionFacts};
use milepost_model::Offset;

use crate::inspect::peek_shapes::{self, Shape, Shapes, first_unusual};
use crate::{Error, Session};

/// The most partitions of one group whose records are compared. Those with the oldest records come first.
const PARTITIONS_MAX: usize = 32;
/// The records may be large, and they cost the brokers more than any other part of a look.
const READ_TIMEOUT: Duration = Duration::from_secs(1);
/// How long to wait for a broker that sends no records, so that the rest of the look still has time.
const WAIT_TIMEOUT: Duration = Duration::from_secs(2);

/// Adds the unusual record of each partition whose next record is old. `looks` is the number of looks that
/// share the sockets, each of which adds to the time.
pub(super) fn add_to(
    around: &mut Surroundings,
    session: &Session,
    cluster: &mut Cluster,
    group: &GroupFacts,
    looks: u32,
) -> Result<(), ClientError> {
    if group.is_share() {
        return Ok(());
    }
    let may_be_old =
        |facts: &&PartitionFacts| facts.time_lag_ms().is_none_or(|age_ms| age_ms >= OLD_RECORD_MS);
    let mut old: Vec<&PartitionFacts> = group.partitions.iter().filter(may_be_old).collect();
    old.sort_by_key(|facts| std::cmp::Reverse(facts.time_lag_ms()));

    let mut positions = BTreeMap::new();
    for facts in old {
        let (Some(position), Ok(log)) = (facts.position.next(), &facts.log) else { continue };
        if log.has(position) && position < log.end.offset && positions.len() < PARTITIONS_MAX {
            positions.insert(facts.partition.clone(), (position, *log));
        }
    }

    let begun = session.clock.instant();
    let has_time = || {
        if session.clock.since(begun) < READ_TIMEOUT * looks {
            ControlFlow::Continue(())
        } else {
            ControlFlow::Break(())
        }
    };
    let mut shapes = Shapes::new();
    let outcome = cluster.within_total(WAIT_TIMEOUT * looks, |cluster| {
        peek_shapes::read(session, cluster, &positions, &mut shapes, has_time)
    });
    match outcome {
        Ok(()) => {}
        Err(Error::Stopped) => return Err(ClientError::Stopped),
        Err(error) => around.unanswered.push(("the next records", error.to_string())),
    }

    for (partition, values) in shapes {
        let (position, _) = positions[&partition];
        if let Some(record) = suspect(&values, position) {
            around.unusual_records.insert(partition, record);
        }
    }
    Ok(())
}

fn suspect(values: &[(Offset, Shape)], position: Offset) -> Option<UnusualRecord> {
    let (offset, difference) = first_unusual(values, position)?;
    let (next_offset, _) = values.iter().find(|(offset, _)| *offset >= position)?;
    let is_next = offset == *next_offset;
    // Many topics have a tombstone somewhere in the next hundreds of records.
    if !is_next && values.contains(&(offset, Shape::Null)) {
        return None;
    }
    Some(UnusualRecord {
        committed: position.0.unsigned_abs(),
        offset: offset.0.unsigned_abs(),
        is_next,
        difference,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tombstone_is_suspect_only_as_the_next_record() {
        for (odd, position, expected) in [
            (Shape::Text, 5, Some(true)),
            (Shape::Text, 3, Some(false)),
            (Shape::Null, 5, Some(true)),
            (Shape::Null, 3, None),
            (Shape::Text, 6, None),
        ] {
            let shape = |offset| if offset == 5 { odd } else { Shape::Json };
            let values: Vec<_> = (0..10).map(|offset| (Offset(offset), shape(offset))).collect();
            assert_eq!(suspect(&values, Offset(position)).map(|record| record.is_next), expected);
        }
    }
}
