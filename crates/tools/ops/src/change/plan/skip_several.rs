//! Plans `group skip` with several offsets. `skip_series.rs` has the steps.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use milepost_client::{Cluster, Isolation, TopicPartition};
use milepost_history::SKIP_LASTS_MS;
use milepost_kafka_admin::collect::Gathered;
use milepost_kafka_admin::plan::reset::Facts;
use milepost_kafka_admin::{LogFacts, counted, shown_name};
use milepost_model::Offset;

use super::skip_records::{describe, no_record, read};
use crate::change::groups::GroupChange;
use crate::change::passed::{self, BadRecord};
use crate::change::skip_series::{SkipSeries, few_offsets, plan_skip};
use crate::change::{Options, Prepared};
use crate::log::{Kind, Log, events};
use crate::{Error, Session, documents};

/// The most offsets in one command. Each interrupts the group for some seconds.
pub(super) const OFFSETS_MAX: usize = 1_000;
/// A read goes on to the next named record if that is at most this far ahead. Otherwise a new one begins
/// there.
const GAP_MAX: i64 = 1_000;
/// How many of the records a plan shows.
const SHOWN_MAX: usize = 3;

/// Reads the `named` records that the group has not passed, and plans their skips.
pub(super) fn plan(
    session: &Session,
    mut cluster: Cluster,
    gathered: Gathered,
    facts: &Facts,
    partition: &TopicPartition,
    named: &BTreeSet<Offset>,
    options: &Options,
) -> Result<Prepared, Error> {
    let place = format!("{} {partition}", shown_name(&facts.group));
    let log = facts.logs[partition].clone()?;
    let position = facts.committed.get(partition).map_or(Offset::ZERO, |committed| committed.offset);
    let ahead: Vec<Offset> = named.range(position..).copied().collect();
    let Some(last) = ahead.last() else {
        return Err(Error::Failed(format!(
            "{place}: the group is at {position}, already past all these offsets"
        )));
    };

    // A command that has ended early can be run again as it is.
    let mut not_skipped: Vec<Offset> = named.range(..position).copied().collect();
    if !not_skipped.is_empty() {
        session.note(&format!("{place}: the group is past {} already", few_offsets(&not_skipped)));
        let skipped = skipped_lately(session, &mut cluster, &facts.group)?;
        not_skipped.retain(|offset| !skipped.contains(&(partition.clone(), *offset)));
    }

    let records = read_named(session, &mut cluster, (&place, partition), &log, &ahead)?;
    session.note(&format!(
        "{place}: milepost makes {}, each when the group has processed the records before it: {}",
        counted(ahead.len(), "skip"),
        few_offsets(&ahead)
    ));
    let whole = GroupChange::new(session, cluster, gathered, vec![plan_skip(facts, last.plus(1))])?;
    Ok(Prepared::new(session, options, Kind::Skip, SkipSeries::new(whole, options, records, not_skipped)))
}

/// Returns the offsets of a group for which the log of this machine has a recent skip.
pub(super) fn skipped_lately(
    session: &Session,
    cluster: &mut Cluster,
    group: &str,
) -> Result<BTreeSet<(TopicPartition, Offset)>, Error> {
    let cluster_id = cluster.metadata(Some(&[]))?.cluster_id;
    let since = session.clock.now().plus_ms(-SKIP_LASTS_MS);
    let log = Log::read_or_note(session, Some(since), |operation| operation.kind == Kind::Skip);
    let mut skipped = BTreeSet::new();
    for (_, subject) in events::changed(&log, cluster_id.as_deref()) {
        if subject.name != group {
            continue;
        }
        for (partition, [_, target]) in subject.lanes.iter().filter_map(events::offsets) {
            skipped.extend(target.map(|target| (partition, target.plus(-1))));
        }
    }
    Ok(skipped)
}

/// Reads the records at these ascending offsets, and shows the first few. It fails if one of them is missing.
fn read_named(
    session: &Session,
    cluster: &mut Cluster,
    (place, partition): (&str, &TopicPartition),
    log: &LogFacts,
    offsets: &[Offset],
) -> Result<Vec<BadRecord>, Error> {
    let missing = |offset| Error::Failed(format!("{place}: {}", no_record(offset, log)));
    let in_log = log.start.offset..log.end.offset;
    if let Some(outside) = offsets.iter().find(|offset| !in_log.contains(offset)) {
        return Err(missing(*outside));
    }

    let mut records: Vec<BadRecord> = Vec::new();
    let mut total_bytes = 0;
    while let Some(&from) = offsets.get(records.len()) {
        let count_before = records.len();
        let corrupt = read(cluster, partition, from..in_log.end, Isolation::ReadUncommitted, |record| {
            let wanted = offsets[records.len()];
            if record.offset > wanted {
                return Err(missing(wanted));
            }
            if record.offset == wanted {
                if records.len() < SHOWN_MAX {
                    session.note(&describe(session, record));
                }
                let bad = BadRecord::new(wanted, &documents::record::Record::from(record))?;
                total_bytes += bad.size_bytes();
                passed::check_size(total_bytes)?;
                records.push(bad);
            }
            let is_next_near =
                offsets.get(records.len()).is_some_and(|next| next.0 - record.offset.0 <= GAP_MAX);
            Ok(if is_next_near { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
        })?;

        // The skip of such a batch passes records that the arguments do not name.
        if let Some(batch) = corrupt {
            return Err(Error::Failed(format!(
                "{place}: the batch of offsets {} to {} is corrupt; name only offsets before it, and then skip it with --offset {0}",
                batch.offsets.start,
                batch.offsets.end.plus(-1)
            )));
        }
        if records.len() == count_before {
            return Err(missing(from));
        }
    }
    Ok(records)
}
