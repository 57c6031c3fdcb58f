//! The short form of a plan: only the rows that change, summed by topic if they are many.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use milepost_kafka_admin::counted;
use milepost_kafka_admin::target::write_time;
use milepost_model::Timestamp;
use milepost_ops::Remark;

use super::partition_row::{PartitionRow, up_to};
use crate::documents::offset_change::{Change, Group, OffsetChange};
use crate::palette::Tone;
use crate::report;
use crate::table::{Cell, Column, Surface};

/// With more rows, a plan and its result would not fit on one screen.
pub(super) const ROWS_MAX: usize = 10;

/// The partitions of one group in one topic.
#[derive(Default)]
struct TopicRow<'a> {
    group: &'a str,
    topic: &'a str,
    partitions: usize,
    replays: Sum,
    skips: Sum,
    /// The number of partitions that get their first offset.
    first: usize,
    /// The number of partitions whose offset is deleted.
    deleted: usize,
}

#[derive(Clone, Copy, Default)]
struct Sum {
    records: i64,
    partitions: usize,
}

impl<'a> TopicRow<'a> {
    const COLUMNS: &'a [Column<Self>] = &[
        Column::new("GROUP", |row| Cell::name(row.group)),
        Column::new("TOPIC", |row| row.topic.into()),
        Column::new("PARTITIONS", |row| row.partitions.to_string().into()),
        Column::if_any("REPLAYS", |row| row.replays.partitions > 0, |row| row.replays.cell(Tone::Warning)),
        Column::if_any("SKIPS", |row| row.skips.partitions > 0, |row| row.skips.cell(Tone::Bad)),
        Column::if_any("FIRST-OFFSETS", |row| row.first > 0, |row| row.first.to_string().into()),
        Column::if_any("DELETED-OFFSETS", |row| row.deleted > 0, |row| row.deleted.to_string().into()),
    ];

    fn add(&mut self, row: &PartitionRow<'_>) {
        let records = row.partition.way.and_then(|way| way.records).unwrap_or(0);
        self.partitions += 1;
        match row.partition.change {
            Change::Replays => self.replays.add(records),
            Change::Skips => self.skips.add(records),
            Change::First => self.first += 1,
            Change::Deletes => self.deleted += 1,
            Change::Stays => {}
        }
    }
}

impl Sum {
    fn add(&mut self, records: i64) {
        self.records = self.records.saturating_add(records);
        self.partitions += 1;
    }

    fn cell(self, tone: Tone) -> Cell {
        if self.partitions == 0 {
            return "-".into();
        }
        Cell::toned(format!("{} in {}", self.records, counted(self.partitions, "partition")), tone)
    }
}

/// The table of the partitions that change.
pub(super) fn table(plan: &OffsetChange, surface: Surface) -> String {
    let rows: Vec<PartitionRow<'_>> =
        PartitionRow::all(plan).filter(|row| row.partition.is_planned).collect();
    if rows.len() <= ROWS_MAX {
        // The lines of `totals` show the times, so the table can do without them.
        let columns: Vec<_> = PartitionRow::COLUMNS
            .iter()
            .copied()
            .filter(|column| !matches!(column.name, "FROM" | "TO"))
            .collect();
        return report::table(&columns, &rows, surface);
    }

    let mut by_topic: BTreeMap<(&str, &str), TopicRow<'_>> = BTreeMap::new();
    for row in &rows {
        let group = row.group.group.as_str();
        let topic = row.partition.topic.as_str();
        by_topic
            .entry((group, topic))
            .or_insert_with(|| TopicRow { group, topic, ..TopicRow::default() })
            .add(row);
    }
    let mut topics: Vec<TopicRow<'_>> = by_topic.into_values().collect();
    // A row that skips records must never be among the hidden ones.
    topics.sort_by_key(|row| Reverse((row.skips.records, row.deleted)));
    let hidden = topics.split_off(topics.len().min(ROWS_MAX));
    report::table(TopicRow::COLUMNS, &topics, surface) + &hidden_rows(hidden.len())
}

/// The line below a table that lacks rows.
pub(super) fn hidden_rows(count: usize) -> String {
    if count == 0 {
        return String::new();
    }
    format!("… and {}; --format wide shows all\n", counted(count, "more row"))
}

/// Renders the totals of a plan in one line, and the time range of the replayed and skipped records in
/// another.
pub(super) fn totals(plan: &OffsetChange, warnings: &[Remark]) -> String {
    let records = |count: i64, is_bound| format!("{}{}", up_to(count, is_bound), counted(count, "record"));
    let replayed = plan.groups.iter().map(|group| group.replayed).fold(0, i64::saturating_add);
    let mut replays = records(replayed, plan.groups.iter().any(|group| group.is_share_group));
    let beyond: i64 = plan.groups.iter().filter_map(|group| group.replayed_beyond_max.0).sum();
    if beyond > 0 {
        replays += &format!(" and up to {beyond} more");
    }
    let skipped = plan.groups.iter().map(|group| group.skipped).fold(0, i64::saturating_add);
    let skipped_records = records(skipped, plan.groups.iter().any(Group::is_skipped_a_bound));
    let may_skip_more = plan.groups.iter().any(|group| group.may_skip_more(warnings));
    let skips = match (may_skip_more, skipped) {
        (false, _) => format!("skips {skipped_records}"),
        (true, 0) => "may skip records".to_owned(),
        (true, _) => format!("skips {skipped_records} and perhaps more"),
    };
    let mut text = format!("total: replays {replays}, {skips}");

    let deleted = PartitionRow::all(plan).filter(|row| row.partition.change == Change::Deletes).count();
    if deleted > 0 {
        text += &format!(", deletes {}", counted(deleted, "committed offset"));
    }
    let unchanged = PartitionRow::all(plan).filter(|row| !row.partition.is_planned).count();
    if unchanged > 0 {
        text += &format!("; no change in {}", counted(unchanged, "partition"));
    }

    let ways = || PartitionRow::all(plan).filter_map(|row| row.partition.way);
    let first_ms = ways().filter_map(|way| way.from_time_ms).min();
    let last_ms = ways().filter_map(|way| way.to_time_ms).max();
    let record_count = ways().filter_map(|way| way.records).fold(0, i64::saturating_add);
    if let (Some(first_ms), Some(last_ms), 2..) = (first_ms, last_ms, record_count) {
        text += &format!("\nthese records are from {}", write_time(Timestamp(first_ms)));
        if last_ms != first_ms {
            text += &format!(" to {}", write_time(Timestamp(last_ms)));
        }
    }
    text + "\n"
}
