//! `group list` and `group describe` for readers with addresses.

use milepost_ops::pipeline::{Pipeline, Poll, Poller};
use milepost_ops::select::{Filter, Lanes};
use milepost_positions::{Effort, Holes, Lane, Measure, PositionStatus, Reader, Unit, keeper};
use milepost_systems::System;

use crate::commands::group::words;
use crate::documents::positions::{self as documents, Readers};
use crate::failure::Failure;
use crate::palette::Tone;
use crate::report::{IfEmpty, Layout, LongDocument, ReportFlags, ReportFormat};
use crate::table::{Cell, Column};

/// Which readers and lanes are shown.
#[derive(Clone, Copy)]
pub(in crate::commands::group) struct Shown<'a> {
    pub(in crate::commands::group) filter: &'a Filter,
    pub(in crate::commands::group) lanes: Lanes<'a>,
    pub(in crate::commands::group) only_with_lag: bool,
}

impl Shown<'_> {
    /// Removes the readers and lanes that are not shown from a poll.
    pub(in crate::commands::group) fn select(self, poll: &mut Poll) {
        for listing in &mut poll.listings {
            for reader in &mut listing.readers {
                reader.lanes.retain(|lane| self.lanes.takes(&lane.name));
            }
            listing.readers.retain(|reader| {
                self.filter.takes_reader(reader)
                    && (self.lanes.is_all() || !reader.lanes.is_empty())
                    && (!self.only_with_lag || reader.lanes.iter().any(may_be_behind))
            });
        }
    }
}

/// Whether a lane has lag, or its lag is not known. A finished lane has no lag, even without a measure.
fn may_be_behind(lane: &Lane) -> bool {
    lane.has_lag() || (lane.lag.is_empty() && lane.position != milepost_positions::Position::Finished)
}

/// A reader with the name of its system.
pub(in crate::commands::group) type ReaderRow<'a> = (&'static str, &'a Reader);

/// The columns of a table with a row for each reader.
fn reader_columns<'a>() -> [Column<ReaderRow<'a>>; 8] {
    [
        Column::new("READER", |(_, reader)| reader.address.to_string().into()),
        Column::wide("SYSTEM", |(system, _)| (*system).into()),
        Column::new("STATE", |(_, reader)| state(reader)),
        Column::new("POSITION", |(_, reader)| position(reader)),
        Column::new("LAG", |(_, reader)| lag(&reader.lag())),
        Column::new("STATUS", |(_, reader)| worst_status(reader)),
        Column::wide("LAG-AMOUNT", |(_, reader)| Cell::or_dash(reader.lag().first().map(|lag| lag.amount))),
        Column::wide("LAG-UNIT", |(_, reader)| {
            Cell::or_dash(reader.lag().first().map(|lag| lag.unit.name()))
        }),
    ]
}

fn lane_columns<'a>() -> [Column<(&'a Reader, &'a Lane)>; 14] {
    [
        Column::new("READER", |(reader, _)| reader.address.to_string().into()),
        Column::new("STATE", |(reader, _)| state(reader)),
        Column::new("LANE", |(_, lane)| Cell::name(&lane.name)),
        Column::new("POSITION", |(_, lane)| lane.position.to_string().into()),
        Column::wide("START", |(_, lane)| Cell::or_dash(lane.start.get())),
        Column::if_any(
            "END",
            |(_, lane)| lane.end.get().is_some(),
            |(_, lane)| Cell::or_dash(lane.end.get()),
        ),
        Column::new("LAG", |(_, lane)| lag(&lane.lag)),
        Column::if_any("HOLES", |(_, lane)| holes(lane).is_some(), |(_, lane)| Cell::or_dash(holes(lane))),
        Column::if_any(
            "KEEPS",
            |(_, lane)| lane.kept_bytes.is_some(),
            |(_, lane)| Cell::or_dash(lane.kept_bytes.map(|bytes| Measure::exact(bytes, Unit::Bytes))),
        ),
        Column::if_any("MARGIN", |(_, lane)| !lane.margins.is_empty(), |(_, lane)| margins(lane)),
        Column::new("STATUS", |(reader, lane)| worst([status(lane)], reader)),
        Column::wide("LAG-AMOUNT", |(_, lane)| Cell::or_dash(lane.lag.first().map(|lag| lag.amount))),
        Column::wide("LAG-UNIT", |(_, lane)| Cell::or_dash(lane.lag.first().map(|lag| lag.unit.name()))),
        Column::wide("SOURCE", |(_, lane)| Cell::or_dash(lane.source.as_ref())),
    ]
}

pub(in crate::commands::group) fn state(reader: &Reader) -> Cell {
    if keeper::creation_time(&reader.address).is_some() {
        Cell::toned("keeper", Tone::Warning)
    } else {
        reader.activity.name().into()
    }
}

pub(in crate::commands::group) fn position(reader: &Reader) -> Cell {
    match &reader.lanes[..] {
        [] => "none".into(),
        [lane] => lane.position.to_string().into(),
        lanes => format!("in {} lanes", lanes.len()).into(),
    }
}

pub(in crate::commands::group) fn lag(measures: &[Measure]) -> Cell {
    let words: Vec<String> = measures.iter().map(ToString::to_string).collect();
    Cell::list_or_dash(&words)
}

fn holes(lane: &Lane) -> Option<String> {
    const RANGES_SHOWN_MAX: usize = 3;
    match &lane.holes {
        Holes::Open(count @ 1..) => Some(format!("{count} open")),
        Holes::Done(ranges) if ranges.len() > RANGES_SHOWN_MAX => {
            Some(format!("{} ranges done", ranges.len()))
        }
        Holes::Done(ranges) if !ranges.is_empty() => Some(format!("done {}", ranges.join(" "))),
        Holes::Impossible | Holes::Open(_) | Holes::Done(_) => None,
    }
}

fn margins(lane: &Lane) -> Cell {
    let words: Vec<String> =
        lane.margins.iter().map(|margin| format!("{} ({})", margin.left, margin.setting)).collect();
    Cell::list_or_dash(&words)
}

/// Whether records have waited for long, or for an unknown time. One poll cannot call that `ok`.
fn may_hang(lane: &Lane) -> bool {
    match lane.lag_in(Unit::Milliseconds) {
        Some(age) => words::is_long(age.amount.try_into().ok()),
        None => lane.has_lag(),
    }
}

fn status(lane: &Lane) -> Cell {
    let name = lane.standing.name().replace('-', " ");
    match (&lane.position, &lane.standing) {
        (milepost_positions::Position::Unknown(why), _) => {
            Cell::toned(format!("unknown: {why}"), Tone::Warning)
        }
        (_, PositionStatus::Unchecked) => "-".into(),
        (_, PositionStatus::Within) if may_hang(lane) => Cell::from(name).for_people("behind".into()),
        (_, PositionStatus::Within) => name.into(),
        (_, PositionStatus::Invalid(why)) => Cell::toned(format!("{name}: {why}"), Tone::Bad),
        (_, PositionStatus::BelowStart(_) | PositionStatus::BeyondEnd | PositionStatus::Gone) => {
            Cell::toned(name, Tone::Bad)
        }
    }
}

pub(in crate::commands::group) fn worst_status(reader: &Reader) -> Cell {
    worst(reader.lanes.iter().map(status), reader)
}

/// Returns the worst among the statuses of lanes and the status of their reader.
fn worst(lane_statuses: impl IntoIterator<Item = Cell>, reader: &Reader) -> Cell {
    let trouble = System::for_address(&reader.address).ok().and_then(|system| (system.trouble)(reader));
    let reader_status = trouble.map(|words| Cell::toned(words, Tone::Warning));

    // A bad status outranks a warning, a warning outranks a lag, and any text outranks a dash.
    let rank = |cell: &Cell| {
        (cell.tone == Tone::Bad, cell.tone == Tone::Warning, cell.text != "-", cell.csv_text().is_some())
    };
    lane_statuses.into_iter().chain(reader_status).max_by_key(rank).unwrap_or_else(|| "-".into())
}

/// What a table has a row for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::commands::group) enum Rows {
    Readers,
    /// Readers, with the largest lag first within each unit.
    ReadersByLag,
    Lanes,
}

/// Polls the readers of the pipeline once, and prints them.
pub(in crate::commands::group) fn run(
    pipeline: &Pipeline,
    shown: Shown<'_>,
    effort: Effort,
    rows: Rows,
    report: &ReportFlags,
) -> Result<(), Failure> {
    match rows {
        Rows::Lanes => report.check_columns(&lane_columns())?,
        Rows::Readers | Rows::ReadersByLag => report.check_columns(&reader_columns())?,
    }

    let mut poll = Poller::new(pipeline)?.poll(effort)?;
    let found_readers = poll.readers().next().is_some();
    shown.select(&mut poll);
    let poll = std::sync::Arc::new(poll);
    if rows == Rows::Lanes && report.is_for_people() {
        milepost_ops::inspect::warnings::note_for_readers(&pipeline.session, &poll)?;
    }
    let mut readers: Vec<ReaderRow<'_>> = poll.readers().collect();
    if rows == Rows::ReadersByLag {
        readers.sort_by_cached_key(|(_, reader)| {
            std::cmp::Reverse(reader.lag().first().map(|lag| (lag.unit, lag.amount)))
        });
    }

    let errors = poll.errors();
    let if_empty = if !errors.is_empty() {
        IfEmpty::Reported
    } else if found_readers {
        IfEmpty::Say("no reader matches the filters")
    } else {
        IfEmpty::Say("no readers")
    };

    let described = readers.iter().map(|(system, reader)| documents::Reader::new(system, reader));
    if report.format == ReportFormat::Json {
        // JSON is written reader by reader, so that the document is never in memory as a whole.
        let document = Readers::new(&poll, Vec::new());
        let mut output = LongDocument::new(Layout::Indented, "readers", &document)?;
        for reader in described {
            output.push(&reader)?;
        }
        output.end(&document)?;
    } else {
        // Among the other formats, only YAML prints the document. Tables and CSV print the rows.
        let described = if report.format == ReportFormat::Yaml { described.collect() } else { Vec::new() };
        let document = Readers::new(&poll, described);
        if rows == Rows::Lanes {
            let lanes =
                readers.iter().flat_map(|(_, reader)| reader.lanes.iter().map(move |lane| (*reader, lane)));
            let if_empty =
                if readers.is_empty() { if_empty } else { IfEmpty::Say("the readers have no positions") };
            report.show(&document, &lane_columns(), lanes, if_empty)?;
        } else {
            report.show(&document, &reader_columns(), &readers, if_empty)?;
        }
    }

    let notes: Vec<String> = poll.unseen().iter().map(|problem| format!("not read: {problem}")).collect();
    pipeline.session.note_few(&notes);
    Failure::report_all(errors)
}
