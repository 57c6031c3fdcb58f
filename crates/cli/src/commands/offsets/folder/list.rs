//! `milepost offsets folder list`.

use std::path::PathBuf;

use clap::Args;
use milepost::{CommittedPartition, OffsetStore};
use milepost_kafka_admin::time::write_time;
use milepost_model::Timestamp;

use super::open;
use crate::documents::offsets_folder::{FolderGroup, FolderList, FolderOffset};
use crate::failure::Failure;
use crate::paths::folder;
use crate::report::{IfEmpty, ReportFlags};
use crate::table::{Cell, Column};

/// The flags of `offsets folder list`.
#[derive(Debug, Args)]
#[command(after_help = "Example: milepost offsets folder list ./offsets")]
pub(crate) struct List {
    /// Data folder
    #[arg(value_name = "DIR", value_parser = folder())]
    dir: PathBuf,
    /// Groups to show [default: all]
    #[arg(value_name = "GROUP-ID")]
    groups: Vec<String>,
    #[command(flatten)]
    report: ReportFlags,
}

/// A committed offset, or a group without any.
struct Row {
    group: String,
    generation: Option<i32>,
    offset: Option<FolderOffset>,
}

pub(super) fn run(list: &List) -> Result<(), Failure> {
    list.report.check_columns(COLUMNS)?;
    let document = open::reading(&list.dir, |store| {
        let mut groups = store.groups()?;
        for group in &list.groups {
            open::check_group(&groups, group)?;
        }
        groups.retain(|group| list.groups.is_empty() || list.groups.contains(group));
        Ok(FolderList::new(groups.into_iter().map(|group| read(store, group)).collect::<Result<_, _>>()?))
    })?;

    let mut rows = Vec::new();
    for group in &document.groups {
        let row = |offset| Row { group: group.group.clone(), generation: group.generation, offset };
        if group.offsets.is_empty() {
            rows.push(row(None));
        }
        for offset in &group.offsets {
            rows.push(row(Some(offset.clone())));
        }
    }
    list.report.show(&document, COLUMNS, rows, IfEmpty::Say("the folder has no groups"))
}

fn read(store: &OffsetStore, group: String) -> Result<FolderGroup, Failure> {
    let offset = |CommittedPartition { topic, partition, committed }| FolderOffset {
        topic: topic.to_string(),
        partition: partition.0,
        offset: committed.offset().0,
        leader_epoch: committed.leader_epoch().map(|epoch| epoch.0),
        metadata: committed.metadata().to_owned(),
        time_ms: committed.commit_timestamp().0,
    };
    let offsets = store.committed_all(&group)?.into_iter().map(offset).collect();
    // A server accepts the empty id, and the library has no generation for it.
    let generation = if group.is_empty() { None } else { store.generation(&group)? };
    Ok(FolderGroup { group, generation: generation.map(|generation| generation.0), offsets })
}

fn offset_cell(row: &Row, cell: impl FnOnce(&FolderOffset) -> Cell) -> Cell {
    row.offset.as_ref().map_or_else(|| "-".into(), cell)
}

const COLUMNS: &[Column<Row>] = &[
    Column::new("GROUP", |row| Cell::name(&row.group)),
    Column::new("GENERATION", |row| Cell::or_dash(row.generation)),
    Column::new("TOPIC", |row| offset_cell(row, |offset| Cell::name(&offset.topic))),
    Column::new("PARTITION", |row| Cell::or_dash(row.offset.as_ref().map(|offset| offset.partition))),
    Column::new("OFFSET", |row| Cell::or_dash(row.offset.as_ref().map(|offset| offset.offset))),
    Column::new("COMMITTED", |row| offset_cell(row, |offset| write_time(Timestamp(offset.time_ms)).into())),
    Column::wide("LEADER-EPOCH", |row| {
        Cell::or_dash(row.offset.as_ref().and_then(|offset| offset.leader_epoch))
    }),
    Column::if_any(
        "METADATA",
        |row| row.offset.as_ref().is_some_and(|offset| !offset.metadata.is_empty()),
        |row| offset_cell(row, |offset| offset.metadata.as_str().into()),
    ),
];
