//! `milepost group snapshot`.

use clap::{Args, Subcommand};
use milepost_client::Stop;
use milepost_kafka_admin::snapshot::{Header, StoreError, is_name};
use milepost_kafka_admin::target::write_time;
use milepost_kafka_admin::{Reason, counted};
use milepost_model::Timestamp;
use milepost_ops::change::Request;
use milepost_ops::snapshots;

use super::live::LiveFlags;
use super::readers::MoveFlags;
use super::select::SelectionFlags;
use super::topics::{self, TopicList};
use super::{plan_view, words};
use crate::cluster_flags::{ClusterFlags, RecordedFlags, StoreFlags};
use crate::documents::positions::past::{self, SavedLane, SavedReaders};
use crate::documents::snapshots::{Difference, Listed, Row, SnapshotList, SnapshotShow};
use crate::failure::Failure;
use crate::host;
use crate::palette::Tone;
use crate::report::{IfEmpty, ReportFlags};
use crate::table::{Cell, Column};
use crate::{confirm, output};

/// The commands.
#[derive(Debug, Subcommand)]
pub(crate) enum SnapshotVerb {
    /// Save the committed offsets of groups as a snapshot
    Create(Create),
    /// List snapshots
    List(List),
    /// Show the offsets in a snapshot
    Show(Show),
    /// Compare two snapshots, or a snapshot with the cluster
    ///
    /// The exit code is 0 whether or not there are differences.
    Diff(Diff),
    /// Restore the committed offsets in a snapshot
    ///
    /// The command restores offsets, leader epochs and metadata. In a partition that had no offset at the
    /// time of the snapshot, the group begins at the start if it is empty, and otherwise at --begin-at.
    Restore(Restore),
    /// Delete a snapshot
    Delete(Delete),
}

/// The flags of `group snapshot create`.
#[derive(Debug, Args)]
pub(crate) struct Create {
    /// Name of the snapshot: letters, digits, '.', '_' and '-'
    #[arg(long, short)]
    name: String,
    /// Description, such as the number of an incident
    #[arg(long)]
    label: Option<String>,
    #[command(flatten)]
    pub(super) selection: SelectionFlags,
    #[command(flatten)]
    store: StoreFlags,
    #[command(flatten)]
    pub(super) cluster: ClusterFlags,
}

/// The flags of `group snapshot list`.
#[derive(Debug, Args)]
pub(crate) struct List {
    #[command(flatten)]
    store: StoreFlags,
    #[command(flatten)]
    report: ReportFlags,
}

/// The flags of `group snapshot show`.
#[derive(Debug, Args)]
pub(crate) struct Show {
    /// Name of the snapshot
    #[arg(value_name = "SNAPSHOT")]
    name: String,
    #[command(flatten)]
    store: StoreFlags,
    #[command(flatten)]
    report: ReportFlags,
}

/// The flags of `group snapshot diff`.
#[derive(Debug, Args)]
pub(crate) struct Diff {
    /// Older snapshot
    old: String,
    /// Newer snapshot [default: the current offsets in the cluster]
    new: Option<String>,
    #[command(flatten)]
    store: StoreFlags,
    #[command(flatten)]
    report: ReportFlags,
    #[command(flatten)]
    cluster: ClusterFlags,
}

/// The flags of `group snapshot restore`.
#[derive(Debug, Args)]
#[command(after_long_help = plan_view::HELP)]
pub(crate) struct Restore {
    /// Name of the snapshot
    #[arg(value_name = "SNAPSHOT")]
    name: String,
    /// Groups or addresses to restore [default: all]
    #[arg(value_name = "GROUP")]
    pub(super) groups: Vec<String>,
    /// Only this topic, or partitions of it: orders:0,1
    ///
    /// To select several topics, repeat --topic or use commas: orders:0,1,refunds.
    #[arg(long = "topic", short, value_name = "TOPIC[:P,P]", value_parser = topics::parse)]
    topics: Vec<TopicList>,
    #[command(flatten)]
    moves: MoveFlags,
    #[command(flatten)]
    pub(super) change: LiveFlags,
}

/// The flags of `group snapshot delete`.
#[derive(Debug, Args)]
pub(crate) struct Delete {
    /// Name of the snapshot
    #[arg(value_name = "SNAPSHOT")]
    name: String,
    /// Do not ask for confirmation; required without a terminal
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    store: StoreFlags,
}

pub(super) fn run(verb: &SnapshotVerb) -> Result<(), Failure> {
    match verb {
        SnapshotVerb::Create(create) => run_create(create),
        SnapshotVerb::List(list) => run_list(list),
        SnapshotVerb::Show(show) => run_show(show),
        SnapshotVerb::Diff(diff) => run_diff(diff),
        SnapshotVerb::Restore(restore) => run_restore(restore),
        SnapshotVerb::Delete(delete) => run_delete(delete),
    }
}

fn run_create(create: &Create) -> Result<(), Failure> {
    if !is_name(&create.name) {
        return Err(Failure::Usage(StoreError::BadName(create.name.clone()).to_string()));
    }
    let store = create.store.store()?;
    let header = Header {
        name: create.name.clone(),
        label: create.label.clone(),
        created: host::now(),
        cluster_id: None,
    };

    let session = create.cluster.session()?;
    let selection = create.selection.get();
    let snapshot = match selection.pipeline(&session)? {
        Some(pipeline) => snapshots::capture_readers(&pipeline, &selection.filter, header)?,
        None => snapshots::capture_groups(&session, &selection, header, snapshots::Contents::Everything)?,
    };

    let contents = if snapshot.readers.is_empty() {
        format!("{} ({})", counted(snapshot.groups().len(), "group"), counted(snapshot.rows.len(), "row"))
    } else {
        counted(snapshot.readers.len(), "reader")
    };
    let path = store.save(&snapshot)?;
    output::print(&format!("saved {contents} to {}\n", path.display()))
}

const LISTED: &[Column<Listed>] = &[
    Column::new("NAME", |row| row.about.name.as_str().into()),
    Column::new("CREATED", |row| write_time(Timestamp(row.about.created_ms)).into()),
    Column::new("ROWS", |row| row.rows.to_string().into()),
    Column::new("LABEL", |row| row.about.label.as_deref().unwrap_or_default().into()),
    Column::wide("CLUSTER", |row| Cell::or_dash(row.about.cluster_id.as_ref())),
];

fn run_list(list: &List) -> Result<(), Failure> {
    let mut snapshots = Vec::new();
    let mut errors = Vec::new();
    for (name, found) in list.store.store()?.list()? {
        match found {
            Ok((header, rows)) => snapshots.push(Listed::new(name, header, rows)),
            Err(error) => errors.push(Reason::other(error.to_string())),
        }
    }
    let document = SnapshotList::new(snapshots);
    let if_empty = if errors.is_empty() { IfEmpty::Say("no snapshots") } else { IfEmpty::Reported };
    list.report.show(&document, LISTED, &document.snapshots, if_empty)?;
    Failure::report_all(errors)
}

const ROWS: &[Column<Row>] = &[
    Column::new("GROUP", |row| Cell::name(&row.group)),
    Column::new("TOPIC", |row| Cell::or_dash(row.topic.as_ref())),
    Column::new("PARTITION", |row| Cell::or_dash(row.partition)),
    Column::new("COMMITTED", |row| Cell::or_dash(row.offset)),
    Column::new("RECORD-TIME", |row| Cell::or_dash(row.record_time_ms.map(|ms| write_time(Timestamp(ms))))),
    Column::wide("STATE", |row| words::state(row.state.as_deref())),
    Column::wide("START", |row| Cell::or_dash(row.log_start)),
    Column::wide("END", |row| Cell::or_dash(row.log_end)),
    Column::wide("EPOCH", |row| Cell::or_dash(row.leader_epoch)),
    Column::wide("METADATA", |row| row.metadata.as_deref().unwrap_or_default().into()),
];

const LANES: &[Column<SavedLane>] = &[
    Column::new("READER", |row| row.address.as_str().into()),
    Column::new("LANE", |row| Cell::name(&row.lane)),
    Column::new("POSITION", |row| row.position.message.as_str().into()),
    Column::if_any("KEEPER", |row| row.keeper.is_some(), |row| Cell::or_dash(row.keeper.as_ref())),
    Column::wide("DONE", |row| row.done.join(" ").into()),
];

fn run_show(show: &Show) -> Result<(), Failure> {
    let snapshot = show.store.store()?.load(&show.name)?;
    if !snapshot.readers.is_empty() {
        let document = SavedReaders::from(&snapshot);
        return show.report.show(
            &document,
            LANES,
            &document.lanes,
            IfEmpty::Say("the readers had no positions"),
        );
    }
    let document = SnapshotShow::from(&snapshot);
    show.report.show(&document, ROWS, &document.rows, IfEmpty::Say("the snapshot is empty"))
}

const DIFFERENCES: &[Column<Difference>] = &[
    Column::new("GROUP", |row| Cell::name(&row.group)),
    Column::new("TOPIC", |row| row.topic.as_str().into()),
    Column::new("PARTITION", |row| row.partition.to_string().into()),
    Column::new("OLD", |row| Cell::or_dash(row.offsets.old_offset)),
    Column::new("NEW", |row| Cell::or_dash(row.offsets.new_offset)),
    Column::new("MOVED", |row| Cell { tone: Tone::Warning, ..Cell::or_dash(moved(row)) }),
    Column::wide("OLD-EPOCH", |row| Cell::or_dash(row.offsets.old_leader_epoch)),
    Column::wide("NEW-EPOCH", |row| Cell::or_dash(row.offsets.new_leader_epoch)),
    Column::wide("OLD-METADATA", |row| row.offsets.old_metadata.as_deref().unwrap_or_default().into()),
    Column::wide("NEW-METADATA", |row| row.offsets.new_metadata.as_deref().unwrap_or_default().into()),
];

const LANE_DIFFERENCES: &[Column<past::Difference>] = &[
    Column::new("READER", |row| row.address.as_str().into()),
    Column::new("LANE", |row| Cell::name(&row.lane)),
    Column::new("OLD", |row| row.old.message.as_str().into()),
    Column::new("NEW", |row| row.new.message.as_str().into()),
    Column::new("MOVED", |row| row.moved.into()),
];

fn run_diff(diff: &Diff) -> Result<(), Failure> {
    const SAME: IfEmpty<'_> = IfEmpty::Say("no differences");
    let session = diff.cluster.session_with(&RecordedFlags::default(), &diff.store)?;
    match snapshots::diff(&session, &diff.old, diff.new.as_deref())? {
        snapshots::Diff::Groups(document) => {
            diff.report.show(&document, DIFFERENCES, &document.differences, SAME)
        }
        snapshots::Diff::Readers(document, problems) => {
            let if_empty = if problems.is_empty() { SAME } else { IfEmpty::Reported };
            diff.report.show(&document, LANE_DIFFERENCES, &document.differences, if_empty)?;
            Failure::report_all(problems)
        }
    }
}

/// The cell of the column MOVED: the distance between the offsets or, if they are equal, what else differs.
fn moved(difference: &Difference) -> Option<String> {
    let offsets = &difference.offsets;
    let old = offsets.old_offset?;
    let new = offsets.new_offset?;
    if old != new {
        return Some(format!("{:+}", new - old));
    }

    let mut changed = Vec::new();
    if offsets.old_leader_epoch != offsets.new_leader_epoch {
        changed.push("epoch");
    }
    if offsets.old_metadata != offsets.new_metadata {
        changed.push("metadata");
    }
    Some(changed.join(", "))
}

fn run_restore(restore: &Restore) -> Result<(), Failure> {
    let request = Request::Restore { snapshot: restore.name.clone(), names: restore.groups.clone() };
    restore.change.run(request, &restore.topics.concat(), &restore.moves)
}

fn run_delete(delete: &Delete) -> Result<(), Failure> {
    let store = delete.store.store()?;
    store.check(&delete.name)?;
    if !delete.yes {
        confirm::ask(
            &format!("Delete the snapshot {}?", delete.name),
            "nothing was deleted",
            &Stop::default(),
        )?;
    }
    store.delete(&delete.name)?;
    output::print(&format!("deleted {}\n", delete.name))
}
