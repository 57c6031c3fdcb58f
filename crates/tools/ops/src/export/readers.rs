//! The metrics of readers with addresses. Each unit has a metric of its own, and an unknown value has no
//! series.

use std::fmt;

use milepost_metrics::{Label, Metric, Page, Value};
use milepost_positions::{Activity, Holes, Lane, Measure, Reader, Unit};

use crate::pipeline::Poll;

const READER: &[&str] = &["system", "reader"];
const LANE: &[&str] = &["system", "reader", "lane"];
const MARGIN: &[&str] = &["system", "reader", "lane", "loses", "setting"];

const UP: Metric =
    Metric::gauge("milepost_address_up", &["address"], "1 if all readers below the address could be read.");
const OMITTED: Metric =
    Metric::gauge("milepost_readers_omitted", &[], "Readers without series, because of --series-max.");
const LANES: Metric =
    Metric::gauge("milepost_reader_lanes", READER, "Partitions, shards or streams of a reader.");
const ACTIVE: Metric = Metric::gauge("milepost_reader_active", READER, "1 if a program reads.");
const OPEN: Metric =
    Metric::gauge("milepost_reader_open_messages", LANE, "Delivered messages that are not acknowledged.");
const KEPT: Metric = Metric::gauge("milepost_reader_kept_bytes", LANE, "Storage that the position holds.");
const LAGS: [(Unit, Metric); 5] = [
    (Unit::Offsets, Metric::gauge("milepost_reader_lag_offsets", LANE, "Lag in offsets of Kafka.")),
    (Unit::Messages, Metric::gauge("milepost_reader_lag_messages", LANE, "Lag in messages.")),
    (
        Unit::Entries,
        Metric::gauge("milepost_reader_lag_entries", LANE, "Lag in entries, each a message or a batch."),
    ),
    (Unit::Bytes, Metric::gauge("milepost_reader_lag_bytes", LANE, "Lag in bytes.")),
    (Unit::Milliseconds, Metric::gauge("milepost_reader_lag_seconds", LANE, "Age of the next record.")),
];
const MARGINS: [(Unit, Metric); 3] = [
    (
        Unit::Messages,
        Metric::gauge(
            "milepost_reader_margin_messages",
            MARGIN,
            "Messages until a limit costs records or stops the producers.",
        ),
    ),
    (
        Unit::Bytes,
        Metric::gauge(
            "milepost_reader_margin_bytes",
            MARGIN,
            "Bytes until a limit costs records or stops the producers.",
        ),
    ),
    (
        Unit::Milliseconds,
        Metric::gauge(
            "milepost_reader_margin_seconds",
            MARGIN,
            "Time until a limit costs records or the position.",
        ),
    ),
];

/// A reader for whose series there is room.
struct ExportedReader<'a> {
    system: &'a str,
    address: String,
    reader: &'a Reader,
}

impl ExportedReader<'_> {
    fn labels(&self) -> [Label<'_>; 2] {
        [self.system.into(), self.address.as_str().into()]
    }
}

/// A lane with the labels of its series.
struct ExportedLane<'a> {
    labels: [Label<'a>; 3],
    lane: &'a Lane,
}

/// Converts a measure to Prometheus's base unit, which for times is seconds.
fn value(measure: Measure) -> Value {
    if measure.unit == Unit::Milliseconds {
        (measure.amount as f64 / 1000.0).into()
    } else {
        measure.amount.into()
    }
}

/// Returns the most series that a reader can have: two of its own, and for each lane two more than its lags
/// and margins.
fn series_count(reader: &Reader) -> usize {
    let lane_series: usize = reader.lanes.iter().map(|lane| 2 + lane.lag.len() + lane.margins.len()).sum();
    2 + lane_series
}

/// Writes the metrics of a poll, with at most `series_max` series about readers. A reader gets all of its
/// series or none.
pub(super) fn write(page: &mut Page<'_>, poll: &Poll, series_max: usize) -> fmt::Result {
    let mut readers = Vec::new();
    let mut series_left = series_max;
    let mut omitted_readers = 0_usize;
    for (system, reader) in poll.readers() {
        let needed = series_count(reader);
        if needed <= series_left {
            series_left -= needed;
            readers.push(ExportedReader { system, address: reader.address.to_string(), reader });
        } else {
            omitted_readers += 1;
        }
    }

    write_addresses(page, poll)?;
    page.write_one(&OMITTED, omitted_readers)?;
    write_readers(page, &readers)?;
    write_lanes(page, &readers)
}

fn write_addresses(page: &mut Page<'_>, poll: &Poll) -> fmt::Result {
    let mut addresses: Vec<(String, bool)> = Vec::new();
    for listing in &poll.listings {
        addresses.push((listing.address.to_string(), listing.missing.is_empty()));
    }
    for (address, _) in &poll.failed {
        addresses.push((address.to_string(), false));
    }
    page.write(&UP, addresses.iter().map(|(address, is_up)| ([address.as_str().into()], (*is_up).into())))
}

fn write_readers(page: &mut Page<'_>, readers: &[ExportedReader<'_>]) -> fmt::Result {
    page.write(
        &LANES,
        readers.iter().map(|exported| (exported.labels(), exported.reader.lanes.len().into())),
    )?;

    let activities = readers.iter().filter_map(|exported| match exported.reader.activity {
        Activity::Unknown(_) => None,
        Activity::Active(_) => Some((exported.labels(), true.into())),
        Activity::Idle | Activity::SeemsIdle | Activity::Absent => Some((exported.labels(), false.into())),
    });
    page.write(&ACTIVE, activities)
}

fn write_lanes(page: &mut Page<'_>, readers: &[ExportedReader<'_>]) -> fmt::Result {
    let mut lanes = Vec::new();
    for exported in readers {
        let [system, address] = exported.labels();
        for lane in &exported.reader.lanes {
            lanes.push(ExportedLane { labels: [system, address, lane.name.as_str().into()], lane });
        }
    }

    write_lane_metric(page, &OPEN, &lanes, |lane| match lane.holes {
        Holes::Open(count) => Some(count.into()),
        _ => None,
    })?;
    write_lane_metric(page, &KEPT, &lanes, |lane| lane.kept_bytes.map(Value::from))?;
    for (unit, metric) in &LAGS {
        write_lane_metric(page, metric, &lanes, |lane| lane.lag_in(*unit).map(value))?;
    }

    for (unit, metric) in &MARGINS {
        let mut series = Vec::new();
        for ExportedLane { labels: [system, address, name], lane } in &lanes {
            for margin in lane.margins.iter().filter(|margin| margin.left.unit == *unit) {
                let labels = [*system, *address, *name, margin.loses.name().into(), margin.setting.into()];
                series.push((labels, value(margin.left)));
            }
        }
        page.write(metric, series)?;
    }
    Ok(())
}

/// Writes one series of a metric for each lane that has a value for it.
fn write_lane_metric(
    page: &mut Page<'_>,
    metric: &Metric,
    lanes: &[ExportedLane<'_>],
    value_in: impl Fn(&Lane) -> Option<Value>,
) -> fmt::Result {
    page.write(metric, lanes.iter().filter_map(|exported| Some((exported.labels, value_in(exported.lane)?))))
}
