//! Shows the plan and the result of `topic alter`.

use milepost_kafka_admin::{counted, shown_name};
use milepost_ops::documents::init_offsets::{Method, PartitionChange, StartedGroup};
use milepost_ops::documents::offset_change::Written;

use crate::report;
use crate::table::{Cell, Column, Surface};
use crate::visible::visible;

pub(super) const COLUMNS: &[Column<StartedGroup>] = &[
    Column::new("GROUP", |row| Cell::name(&row.group)),
    Column::new("NEW-PARTITIONS", |row| row.partitions.len().to_string().into()),
    Column::new("METHOD", |row| match row.method {
        Method::Commit => "commit".into(),
        Method::Pause => "pause and commit".into(),
        Method::LiveMove => "live move; records may repeat".into(),
    }),
    Column::if_any("REPLAYS-UP-TO", |row| row.replayed > 0, |row| row.replayed.to_string().into()),
];

pub(super) fn plan(change: &PartitionChange, surface: Surface) -> String {
    let PartitionChange { name, old_partitions, new_partitions, groups, left_out, .. } = change;
    let partitions = counted(*new_partitions, "partition");
    let mut text = if old_partitions == new_partitions {
        format!("{name} already has {partitions}\n")
    } else {
        format!("{name} would have {partitions} (now: {old_partitions})\n")
    };
    if !groups.is_empty() {
        text += &report::table(COLUMNS, groups, surface);
    }
    for group in left_out {
        text += &visible(&format!("left out: {} ({})", shown_name(&group.group), group.reason));
        text.push('\n');
    }
    text
}

pub(super) fn question(change: &PartitionChange) -> String {
    let groups = counted(change.groups.len(), "group");
    match change.new_partitions - change.old_partitions {
        0 => format!("Rewind {groups} in the new partitions of {}?", change.name),
        added => format!(
            "Add {} to {}, with offsets for {groups}? They cannot be removed again.",
            counted(added, "partition"),
            change.name
        ),
    }
}

pub(super) fn result(change: &PartitionChange) -> String {
    let mut parts = Vec::new();
    if change.written {
        let partitions = counted(change.new_partitions, "partition");
        parts.push(format!("{} now has {partitions} (before: {})", change.name, change.old_partitions));
    }

    let (written, failed): (Vec<_>, Vec<_>) =
        change.groups.iter().partition(|group| group.result == Some(Written::Ok));
    // After a short rewind, no commit proves that the consumers have gone back.
    let (rewound, verified): (Vec<&StartedGroup>, Vec<_>) =
        written.iter().copied().partition(|group| group.method == Method::LiveMove);
    if !verified.is_empty() {
        parts.push(format!("offsets verified for {}", counted(verified.len(), "group")));
    }
    if !rewound.is_empty() {
        parts.push(format!("live move written for {}", counted(rewound.len(), "group")));
    }
    if !failed.is_empty() {
        parts.push(format!("FAILED for {}", counted(failed.len(), "group")));
    }
    let replayed = written.iter().map(|group| group.replayed).fold(0, i64::saturating_add);
    if replayed > 0 {
        parts.push(format!("replays up to {}", counted(replayed, "committed record")));
    }
    if parts.is_empty() {
        return String::new();
    }
    parts.join("; ") + "\n"
}
