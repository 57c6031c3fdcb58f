//! `group history`, for readers with addresses.

use milepost_kafka_admin::time::write_time;
use milepost_model::Timestamp;
use milepost_ops::pipeline::Pipeline;

use crate::documents::positions::past::Event;
use crate::failure::Failure;
use crate::palette::Tone;
use crate::report::{IfEmpty, ReportFlags};
use crate::table::{Cell, Column};

const COLUMNS: &[Column<Event>] = &[
    Column::new("TIME", |row| write_time(Timestamp(row.time_ms)).into()),
    Column::new("READER", |row| row.address.as_str().into()),
    Column::new("WHAT", |row| {
        Cell::toned(row.kind, if row.kind == "loss" { Tone::Bad } else { Tone::Plain })
    }),
    Column::new("ID", |row| Cell::or_dash(row.id.as_ref())),
    Column::new("DETAILS", |row| row.words().into()),
];

pub(in crate::commands::group) fn run(
    pipeline: &Pipeline,
    since: Option<Timestamp>,
    limit: usize,
    report: &ReportFlags,
) -> Result<(), Failure> {
    report.check_columns(COLUMNS)?;
    let document =
        milepost_ops::recorded::readers::history(&pipeline.session, &pipeline.addresses, since, limit)?;
    report.show(&document, COLUMNS, &document.events, IfEmpty::Say("no events"))
}
