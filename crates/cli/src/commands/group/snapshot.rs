//! `milepost group snapshot`.

use std::collections::BTreeMap;

use clap::{Args, Subcommand};
use milepost_admin::plan::{OffsetPlan, restore};
use milepost_admin::snapshot::{self, Header, Scope, Snapshot, StoreError, is_name};
use milepost_admin::target::write_time;
use milepost_admin::{Position, Reason, TopicFilter, counted, gather, shown_name};
use milepost_client::groups::{Committed, GroupKind};
use milepost_client::{Cluster, Stop, TopicPartition};
use milepost_model::Timestamp;

use super::change::{Change, ChangeFlags, StoreFlags};
use super::readers::{self, MoveFlags, snapshots};
use super::select::Selection;
use super::{plan_view, words};
use crate::cluster_flags::ClusterFlags;
use crate::documents::snapshots::{Difference, Listed, Row, SnapshotDiff, SnapshotList, SnapshotShow};
use crate::failure::{Failure, say};
use crate::palette::Tone;
use crate::pipeline::Pipeline;
use crate::report::{IfEmpty, ReportFlags};
use crate::table::{Cell, Column};
use crate::{clock, confirm, output};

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
    /// The command restores offsets, leader epochs and metadata. It deletes committed offsets for partitions that had none at
    /// the time of the snapshot.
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
    selection: Selection,
    #[command(flatten)]
    store: StoreFlags,
    #[command(flatten)]
    cluster: ClusterFlags,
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
    groups: Vec<String>,
    /// Only this topic, or partitions of it: orders:0,1
    ///
    /// Can be given several times.
    #[arg(long = "topic", short, value_name = "TOPIC[:P,P]")]
    topics: Vec<TopicFilter>,
    #[command(flatten)]
    moves: MoveFlags,
    #[command(flatten)]
    change: ChangeFlags,
    #[command(flatten)]
    report: ReportFlags,
    #[command(flatten)]
    cluster: ClusterFlags,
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

fn failed(error: &dyn std::fmt::Display) -> Failure {
    Failure::Failed(error.to_string())
}

/// Captures the committed offsets of the selected groups: all of them or none, because an incomplete backup is noticed
/// too late.
pub(super) fn captured(
    cluster: &mut Cluster,
    selection: &Selection,
    header: Header,
) -> Result<Snapshot, Failure> {
    let (names, refused) = selection.names(cluster)?;
    if names.is_empty() && refused.is_empty() {
        return Err(Failure::Failed(selection.why_empty().to_owned()));
    }
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let snapshot::Capture { mut snapshot, mut lacking, notes } =
        snapshot::capture(cluster, header, &names, &Scope::default())?;
    notes.iter().for_each(|note| say(&note.words));
    lacking.extend(refused.iter().map(Reason::from));
    if selection.is_by_name() {
        let absent = snapshot.rows.iter().filter(|row| row.is_absent());
        lacking.extend(absent.map(|row| Reason::no_such_group(&row.group)));
    }
    if !lacking.is_empty() {
        say("nothing was saved, because the result would be incomplete");
    }
    Failure::of_reasons(lacking)?;
    milepost_admin::by_time::add_landmarks(cluster, &mut snapshot)?;
    warn_about_share_groups(&snapshot);
    Ok(snapshot)
}

/// Warns about share groups, whose rows have nothing to restore.
fn warn_about_share_groups(snapshot: &Snapshot) {
    let shares = snapshot.rows.iter().filter(|row| row.kind.as_deref() == Some(GroupKind::Share.name()));
    for row in shares {
        say(&format!(
            "{}: a share group has no committed offsets; its start offsets are not saved",
            shown_name(&row.group)
        ));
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
        created: clock::now(),
        cluster_id: None,
    };
    if let Some((pipeline, filter)) = create.selection.pipeline(&create.cluster)? {
        return snapshots::create(&pipeline, filter, header, &store);
    }
    let mut cluster = create.cluster.connect()?;
    let snapshot = captured(&mut cluster, &create.selection, header)?;
    let path = store.save(&snapshot).map_err(|error| failed(&error))?;
    let groups = counted(snapshot.groups().len(), "group");
    let rows = counted(snapshot.rows.len(), "row");
    output::print(&format!("saved {groups} ({rows}) to {}\n", path.display()))
}

const LISTED: &[Column<Listed>] = &[
    Column::new("NAME", |row| row.about.name.as_str().into()),
    Column::new("CREATED", |row| write_time(Timestamp(row.about.created_ms)).into()),
    Column::new("ROWS", |row| row.rows.to_string().into()),
    Column::new("LABEL", |row| row.about.label.as_deref().unwrap_or_default().into()),
    Column::wide("CLUSTER", |row| Cell::or_dash(row.about.cluster_id.as_ref())),
];

fn run_list(list: &List) -> Result<(), Failure> {
    let (mut snapshots, mut wrong) = (Vec::new(), Vec::new());
    for (name, found) in list.store.store()?.list().map_err(|error| failed(&error))? {
        match found {
            Ok((header, rows)) => snapshots.push(Listed::new(name, header, rows)),
            Err(error) => wrong.push(Reason::other(error.to_string())),
        }
    }
    let document = SnapshotList::new(snapshots);
    let if_empty = if wrong.is_empty() { IfEmpty::Say("no snapshots") } else { IfEmpty::Reported };
    list.report.show(&document, LISTED, &document.snapshots, if_empty)?;
    Failure::of_reasons(wrong)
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

fn run_show(show: &Show) -> Result<(), Failure> {
    let snapshot = show.store.store()?.load(&show.name).map_err(|error| failed(&error))?;
    if !snapshot.readers.is_empty() {
        return snapshots::show(&snapshot, &show.report);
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

fn run_diff(diff: &Diff) -> Result<(), Failure> {
    let store = diff.store.store()?;
    let old = store.load(&diff.old).map_err(|error| failed(&error))?;
    let new = diff.new.as_ref().map(|name| store.load(name)).transpose().map_err(|error| failed(&error))?;
    if new.iter().chain([&old]).any(|snapshot| !snapshot.readers.is_empty()) {
        return snapshots::diff(&old, new, &diff.cluster, &diff.report);
    }
    let new = match new {
        Some(new) => {
            let (theirs, ours) = (&old.header.cluster_id, &new.header.cluster_id);
            if theirs != ours {
                let [theirs, ours] = [theirs, ours].map(|id| id.as_deref().unwrap_or("-"));
                say(&format!(
                    "the snapshots are from different clusters ({theirs} and {ours}), so the same offsets mean different records"
                ));
            }
            new
        }
        None => {
            let mut cluster = diff.cluster.connect()?;
            refuse_other_cluster(&mut cluster, &old)?;
            let groups = old.groups();
            let names: Vec<&str> = groups.keys().copied().collect();
            let now = snapshot::capture(&mut cluster, Header::default(), &names, &Scope::default())?;
            Failure::of_reasons(now.lacking)?;
            now.snapshot
        }
    };
    let document = SnapshotDiff::new(&snapshot::diff(&old, &new));
    diff.report.show(&document, DIFFERENCES, &document.differences, IfEmpty::Say("no differences"))
}

/// The difference between the offsets, or what else differs.
fn moved(one: &Difference) -> Option<String> {
    let (old, new) = one.offsets.old_offset.zip(one.offsets.new_offset)?;
    if old != new {
        return Some(format!("{:+}", new - old));
    }
    let epoch = (one.offsets.old_leader_epoch != one.offsets.new_leader_epoch).then_some("epoch");
    let metadata = (one.offsets.old_metadata != one.offsets.new_metadata).then_some("metadata");
    Some(epoch.into_iter().chain(metadata).collect::<Vec<_>>().join(", "))
}

fn run_restore(restore: &Restore) -> Result<(), Failure> {
    let snapshot = restore.change.store().store()?.load(&restore.name).map_err(|error| failed(&error))?;
    if !snapshot.readers.is_empty() {
        let wanted = snapshots::chosen(snapshot, &restore.groups)?;
        let pipeline =
            &Pipeline::with(&restore.cluster, wanted.iter().map(|(address, _)| address.clone()).collect())?;
        let (flags, moves, topics, report) =
            (&restore.change, &restore.moves, &restore.topics[..], &restore.report);
        return readers::change::Change { verb: "restore", pipeline, flags, moves, topics, report }
            .carry_out(wanted);
    }
    restore.moves.check_for_groups()?;
    let mut cluster = restore.cluster.connect()?;
    let groups = chosen(&snapshot, restore)?;
    refuse_other_cluster(&mut cluster, &snapshot)?;
    let (whole, mut ids) = (snapshot.whole_groups(), snapshot.topic_ids());
    let mut plans = Vec::new();
    for (group, mut partitions) in groups {
        let now = match gather::group_to_write(&mut cluster, group)? {
            Ok(now) => now,
            // Such a group had no offsets in the snapshot either, and must not prevent restoring the others.
            Err(reason) if partitions.is_empty() && restore.groups.is_empty() => {
                say(&reason.words);
                continue;
            }
            Err(reason) => return Err(reason.into()),
        };
        if let Some(reason) = &now.unknown {
            return Err(reason.clone().into());
        }
        if whole.contains(group) {
            // The snapshot has the whole group, so there was no offset for any other partition.
            let later = now
                .partitions
                .iter()
                .filter(|one| one.position != Position::Never && restore.is_meant(&one.partition));
            for one in later {
                partitions.entry(one.partition.clone()).or_insert(None);
            }
        }
        let ids = ids.remove(group).unwrap_or_default();
        let facts = gather::restore(&mut cluster, &now, partitions, &ids)?;
        plans.push(restore::plan(&facts));
    }
    let touched: Vec<TopicPartition> = plans.iter().flat_map(OffsetPlan::meant).collect();
    TopicFilter::check_used(&restore.topics, &touched.iter().collect()).map_err(Failure::Usage)?;
    let change = Change {
        verb: "restore",
        flags: &restore.change,
        report: &restore.report,
        cluster: &restore.cluster,
    };
    change.carry_out(&mut cluster, plans)
}

/// Refuses a snapshot of another cluster, where the same offsets mean other records.
pub(super) fn refuse_other_cluster(cluster: &mut Cluster, snapshot: &Snapshot) -> Result<(), Failure> {
    if !snapshot.readers.is_empty() {
        return Err(Failure::Failed(
            "the snapshot is of addresses, not of groups; use group snapshot restore".to_owned(),
        ));
    }
    let cluster_id = cluster.metadata(Some(&[]))?.cluster_id;
    if snapshot.header.cluster_id == cluster_id {
        return Ok(());
    }
    let (theirs, ours) = (snapshot.header.cluster_id.as_deref(), cluster_id.as_deref());
    Err(Failure::Failed(format!(
        "the snapshot is from the cluster {}, but this is {}; to copy offsets to another cluster, use group export and import",
        theirs.unwrap_or("-"),
        ours.unwrap_or("-")
    )))
}

impl Restore {
    fn is_meant(&self, partition: &TopicPartition) -> bool {
        self.topics.is_empty() || self.topics.iter().any(|topic| topic.takes(partition))
    }
}

type Chosen<'a> = BTreeMap<&'a str, BTreeMap<TopicPartition, Option<Committed>>>;

/// The offsets to restore.
fn chosen<'a>(snapshot: &'a Snapshot, restore: &Restore) -> Result<Chosen<'a>, Failure> {
    let mut groups = snapshot.groups();
    if let Some(missing) = restore.groups.iter().find(|group| !groups.contains_key(group.as_str())) {
        return Err(Failure::Failed(format!("the snapshot has no group {}", shown_name(missing))));
    }
    if !restore.groups.is_empty() {
        groups.retain(|group, _| restore.groups.iter().any(|named| named == group));
    }
    for partitions in groups.values_mut() {
        partitions.retain(|one, _| restore.is_meant(one));
    }
    Ok(groups)
}

fn run_delete(delete: &Delete) -> Result<(), Failure> {
    let store = delete.store.store()?;
    store.check(&delete.name).map_err(|error| failed(&error))?;
    if !delete.yes {
        confirm::ask(
            &format!("Delete the snapshot {}?", delete.name),
            "nothing was deleted",
            &Stop::default(),
        )?;
    }
    store.delete(&delete.name).map_err(|error| failed(&error))?;
    output::print(&format!("deleted {}\n", delete.name))
}
