//! Reads the records that a group has skipped, and commits nothing.

use milepost_client::Reader;
use milepost_ops::recorded::skipped::{self, Query, Skipped};

use super::alone::WAIT;
use super::printer::{Demand, Printer};
use super::{Consume, ends};
use crate::cluster_flags::StoreFlags;
use crate::failure::{Failure, say};

pub(super) fn run(consume: &Consume, group: &str) -> Result<(), Failure> {
    if consume.partition.is_some() && consume.topics.is_empty() {
        return Err(Failure::Usage("--partition needs a topic; name one".to_owned()));
    }
    let session = consume.cluster.session_with(&consume.recorded, &StoreFlags::default())?;
    let mut cluster = session.connect()?;
    let query = Query {
        group,
        event: consume.event,
        topics: &consume.filters(),
        with_later: false,
        without_bad_record: consume.without_bad_record,
    };
    let Skipped { mut ranges, mut missing, .. } = skipped::find(&session, &mut cluster, &query)?;
    let until = ranges
        .iter()
        .filter_map(|(partition, ranges)| Some((partition.clone(), ranges.last()?.end)))
        .collect();
    let ends = ends::find(&mut cluster, ranges.keys().cloned(), &until, consume.isolation())?;
    missing.extend(ends.cut_short.map(milepost_ops::Error::Failed));
    for (partition, partition_ranges) in &mut ranges {
        partition_ranges.retain_mut(|range| {
            range.end = range.end.min(ends.offsets[partition]);
            !range.is_empty()
        });
    }

    let mut reader = Reader::new(cluster.options(), consume.isolation());
    let mut printer = Printer::new(consume);
    for (partition, partition_ranges) in &ranges {
        for range in partition_ranges {
            reader.assign([(partition.clone(), range.start)]);
            printer.until.insert(partition.clone(), range.end);
            while !reader.has_reached(&printer.until) {
                reader.check_progress(&printer.until)?;
                let polled = reader.poll(&mut cluster, WAIT)?;
                if !polled.moved.is_empty() {
                    missing.push(milepost_ops::Error::Failed(format!(
                        "{partition}: retention has just deleted skipped records"
                    )));
                }
                if printer.print(&polled)? == Demand::Enough {
                    return Failure::report_all(missing);
                }
            }
        }
    }

    let offsets: u64 = ranges.values().flatten().map(|range| range.end.0.abs_diff(range.start.0)).sum();
    if printer.printed < offsets {
        say(&format!(
            "{} of the {offsets} offsets have a record; the others were compacted, or belong to transactions",
            printer.printed
        ));
    }
    Failure::report_all(missing)
}
