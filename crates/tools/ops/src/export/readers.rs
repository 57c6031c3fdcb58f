//! The metrics of readers with addresses. Each unit has a metric of its own, and an unknown value has no series.

use std::fmt;

use crate::pipeline::Poll;
use milepost_metrics::{Label, Metric, Page, Value};
use milepost_positions::{Activity, Holes, Lane, Measure, Reader, Unit};

const READER: &[&str] = &["system", "reader"];
const LANE: &[&str] = &["system", "reader", "lane"];
const MARGIN: &[&str] = &["system", "reader", "lane", "loses", "setting"];

const UP: Metric =
    Metric::gauge("milepost_address_up", &["address"], "1 if all readers below the address could be read.");
const OMITTED: Metric =
    Metric::gauge("milepost_readers_omitted", &[], "Readers without series, because of --series-max.");
const FINDINGS: Metric = Metric::gauge(
    "milepost_reader_findings",
    &["system", "reader", "rule", "severity"],
    "Findings of doctor's rules in the last look.",
);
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

fn value(measure: Measure) -> Value {
    if measure.unit == Unit::Milliseconds {
        (measure.amount as f64 / 1000.0).into()
    } else {
        measure.amount.into()
    }
}

/// Writes at most `series_max` series about readers.
pub(super) fn write(page: &mut Page<'_>, poll: &Poll, series_max: usize) -> fmt::Result {
    let series = |reader: &Reader| {
        2 + reader.lanes.iter().map(|lane| 2 + lane.lag.len() + lane.margins.len()).sum::<usize>()
    };
    let (mut readers, mut left, mut omitted) = (Vec::new(), series_max, 0_usize);
    for (system, reader) in poll.readers() {
        match left.checked_sub(series(reader)) {
            Some(rest) => {
                left = rest;
                readers.push((system, reader.address.to_string(), reader));
            }
            None => omitted += 1,
        }
    }
    let read = poll.listings.iter().map(|listing| (listing.address.to_string(), listing.missing.is_empty()));
    let addresses: Vec<(String, bool)> =
        read.chain(poll.failed.iter().map(|(address, _)| (address.to_string(), false))).collect();
    page.write(&UP, addresses.iter().map(|(address, is_up)| ([address.as_str().into()], (*is_up).into())))?;
    page.write_one(&OMITTED, omitted)?;
    let of_readers = || {
        readers.iter().map(|(system, name, reader)| ([Label::from(*system), name.as_str().into()], *reader))
    };
    page.write(&LANES, of_readers().map(|(labels, reader)| (labels, reader.lanes.len().into())))?;
    let known = of_readers().filter(|(_, reader)| !matches!(reader.activity, Activity::Unknown(_)));
    page.write(
        &ACTIVE,
        known.map(|(labels, reader)| (labels, matches!(reader.activity, Activity::Active(_)).into())),
    )?;
    let lanes = || {
        of_readers().flat_map(|([system, name], one)| {
            one.lanes.iter().map(move |lane| ([system, name, lane.name.as_str().into()], lane))
        })
    };
    let mut of_lanes = |metric, get: &dyn Fn(&Lane) -> Option<Value>| {
        page.write(metric, lanes().filter_map(|(labels, lane)| Some((labels, get(lane)?))))
    };
    of_lanes(&OPEN, &|lane| if let Holes::Open(count) = lane.holes { Some(count.into()) } else { None })?;
    of_lanes(&KEPT, &|lane| lane.kept_bytes.map(Value::from))?;
    LAGS.iter().try_for_each(|(unit, metric)| of_lanes(metric, &|lane| lane.lag_in(*unit).map(value)))?;
    for (unit, metric) in &MARGINS {
        let margins =
            lanes().flat_map(|(labels, lane)| lane.margins.iter().map(move |margin| (labels, margin)));
        let margins = margins.filter(|(_, margin)| margin.left.unit == *unit);
        page.write(
            metric,
            margins.map(|([system, name, lane], one)| {
                ([system, name, lane, one.loses.name().into(), one.setting.into()], value(one.left))
            }),
        )?;
    }
    write_findings(page, poll, series_max)
}

fn write_findings(page: &mut Page<'_>, poll: &Poll, series_max: usize) -> fmt::Result {
    let mut found = poll.findings(None);
    found.sort_by_key(|(_, _, finding)| std::cmp::Reverse(finding.severity));
    let mut counts = std::collections::BTreeMap::new();
    for (listing, rule, finding) in found.iter().take(series_max) {
        let reader = finding.subject.group.as_deref().unwrap_or_default();
        *counts.entry([listing.system, reader, rule.info.id, finding.severity.word()]).or_insert(0_usize) +=
            1;
    }
    page.write(&FINDINGS, counts.into_iter().map(|(labels, count)| (labels.map(Label::from), count.into())))
}
