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
        list.groups.iter().try_for_each(|group| open::check_group(&groups, group))?;
        groups.retain(|group| list.groups.is_empty() || list.groups.contains(group));
        Ok(FolderList::new(groups.into_iter().map(|group| read(store, group)).collect::<Result<_, _>>()?))
    })?;
    let rows = document.groups.iter().flat_map(|one| {
        let offsets = one.offsets.iter().cloned().map(Some).chain(one.offsets.is_empty().then_some(None));
        offsets.map(|offset| Row { group: one.group.clone(), generation: one.generation, offset })
    });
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

fn of_offset(row: &Row, cell: impl FnOnce(&FolderOffset) -> Cell) -> Cell {
    row.offset.as_ref().map_or_else(|| "-".into(), cell)
}

const COLUMNS: &[Column<Row>] = &[
    Column::new("GROUP", |row| Cell::name(&row.group)),
    Column::new("GENERATION", |row| Cell::or_dash(row.generation)),
    Column::new("TOPIC", |row| of_offset(row, |one| Cell::name(&one.topic))),
    Column::new("PARTITION", |row| Cell::or_dash(row.offset.as_ref().map(|one| one.partition))),
    Column::new("OFFSET", |row| Cell::or_dash(row.offset.as_ref().map(|one| one.offset))),
    Column::new("COMMITTED", |row| of_offset(row, |one| write_time(Timestamp(one.time_ms)).into())),
    Column::wide("LEADER-EPOCH", |row| Cell::or_dash(row.offset.as_ref().and_then(|one| one.leader_epoch))),
    Column::if_any(
        "METADATA",
        |row| row.offset.as_ref().is_some_and(|one| !one.metadata.is_empty()),
        |row| of_offset(row, |one| one.metadata.as_str().into()),
    ),
];
