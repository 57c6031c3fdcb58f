//! The row of one partition in a plan.

use milepost_kafka_admin::target::write_time;
use milepost_model::Timestamp;

use crate::documents::offset_change::{Change, Group, OffsetChange, Partition, Written};
use crate::palette::Tone;
use crate::table::{Cell, Column};

/// A partition, with its group.
pub(super) struct PartitionRow<'a> {
    pub(super) group: &'a Group,
    pub(super) partition: &'a Partition,
}

impl<'a> PartitionRow<'a> {
    pub(super) const COLUMNS: &'a [Column<Self>] = &[
        Column::new("GROUP", |row| Cell::name(&row.group.group)),
        Column::new("TOPIC", |row| row.partition.topic.as_str().into()),
        Column::new("PARTITION", |row| row.partition.partition.to_string().into()),
        Column::new("OLD", |row| Cell::or_dash(row.partition.offsets.old_offset)),
        Column::new("NEW", |row| Cell::or_dash(row.partition.offsets.new_offset)),
        Column::new("CHANGE", |row| {
            change(row.partition, row.group.is_share_group || row.partition.skips_from_log_start())
        }),
        Column::new("FROM", |row| time(row.partition.way.and_then(|way| way.from_time_ms))),
        Column::new("TO", |row| time(row.partition.way.and_then(|way| way.to_time_ms))),
        Column::wide("OLD-EPOCH", |row| Cell::or_dash(row.partition.offsets.old_leader_epoch)),
        Column::wide("NEW-EPOCH", |row| Cell::or_dash(row.partition.offsets.new_leader_epoch)),
        Column::wide("OLD-METADATA", |row| {
            row.partition.offsets.old_metadata.as_deref().unwrap_or_default().into()
        }),
        Column::wide("NEW-METADATA", |row| {
            row.partition.offsets.new_metadata.as_deref().unwrap_or_default().into()
        }),
        Column::wide("RESULT", |row| match (row.partition.result, &row.partition.problem) {
            (None, _) => "-".into(),
            (Some(Written::Ok), _) => Cell::toned("ok", Tone::Good),
            (Some(Written::Failed), problem) => {
                let error = problem.as_ref().map(|problem| problem.error.as_str());
                Cell::toned(error.unwrap_or("failed"), Tone::Bad)
            }
        }),
        Column::if_any(
            "MATCH",
            |row| row.partition.matched.is_some(),
            |row| Cell::or_dash(row.partition.matched),
        ),
    ];

    pub(super) fn all(document: &'a OffsetChange) -> impl Iterator<Item = Self> {
        document
            .groups
            .iter()
            .flat_map(|group| group.partitions.iter().map(move |partition| Self { group, partition }))
    }
}

fn time(ms: Option<i64>) -> Cell {
    Cell::or_dash(ms.map(|ms| write_time(Timestamp(ms))))
}

/// The cell of the column CHANGE, such as `skips 50`. With `is_upper_bound`, the cell says `skips up to 50`.
fn change(partition: &Partition, is_upper_bound: bool) -> Cell {
    let records = partition.way.and_then(|way| way.records).unwrap_or_default();
    let records = format!("{}{records}", up_to(records, is_upper_bound));
    let is_clamped = partition.way.is_some_and(|way| way.clamped_from.is_some());
    let clamped = if is_clamped { " (clamped)" } else { "" };
    match partition.change {
        Change::Replays => Cell::toned(format!("replays {records}{clamped}"), Tone::Warning),
        Change::Skips => Cell::toned(format!("skips {records}{clamped}"), Tone::Bad),
        Change::Stays if partition.offsets.is_same() => format!("none{clamped}").into(),
        Change::Stays => format!("stays{clamped}").into(),
        Change::First => format!("first{clamped}").into(),
        Change::Deletes => Cell::toned("deletes", Tone::Bad),
    }
}

/// The words before a number of records that is only an upper bound, as the numbers of a share group are.
pub(super) const fn up_to(count: i64, is_upper_bound: bool) -> &'static str {
    if is_upper_bound && count > 0 { "up to " } else { "" }
}
