//! `milepost group export` and `milepost group import`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use clap::{Args, ValueEnum};
use milepost_admin::by_time::Landmark;
use milepost_admin::formats::any::OffsetFile;
use milepost_admin::formats::{OffsetRow, Rows, formula, kafka_csv, rpk};
use milepost_admin::gather::{self, Origin, Source};
use milepost_admin::snapshot::{self, Header, Snapshot};
use milepost_admin::{NameMap, TopicFilter, few, shown_name};
use milepost_client::TopicPartition;
use milepost_client::groups::Committed;

use super::change::{Change, ChangeFlags};
use super::copy::{self, PlaceFlags, planned};
use super::plan_view;
use super::select::Selection;
use super::snapshot::captured;
use super::target_offsets;
use crate::clock;
use crate::cluster_flags::ClusterFlags;
use crate::failure::{Failure, say};
use crate::output::Output;
use crate::report::ReportFlags;
use crate::visible::Notation;

/// The name in the header of an export.
const EXPORT_NAME: &str = "export";

/// The formats of a file of offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum FileFormat {
    /// JSON lines with everything, including leader epochs and metadata
    Jsonl,
    /// CSV for kafka-consumer-groups: group, topic, partition, offset
    Csv,
    /// Text for `rpk group seek`: topic, partition, offset of a single group
    Rpk,
}

/// The flags of `group export`.
#[derive(Debug, Args)]
pub(crate) struct Export {
    #[command(flatten)]
    selection: Selection,
    /// Format of the file
    #[arg(long = "as", value_enum, default_value_t = FileFormat::Jsonl)]
    form: FileFormat,
    #[command(flatten)]
    cluster: ClusterFlags,
}

/// The flags of `group import`.
#[derive(Debug, Args)]
#[command(after_long_help = plan_view::HELP)]
pub(crate) struct Import {
    /// File to import, or - for standard input
    ///
    /// The command recognises the format of the file: an export of `milepost group export`, the CSV of
    /// `kafka-consumer-groups --export`, the text of `rpk group seek`, the table of `kafka-consumer-groups --describe`, the CSV
    /// of a spreadsheet, and what `milepost group describe`, `milepost group snapshot show` and plans print as CSV or JSON.
    ///
    /// If a row is invalid, the command writes nothing. It skips comment lines, which start with #, and reports their number.
    /// Put the name of a group that starts with # in double quotes.
    /// The tables of `kafka-consumer-groups --describe` do not show spaces at the end of a group's name.
    file: PathBuf,
    /// Group for a file that does not name one
    ///
    /// The text of rpk does not name the group, nor does Kafka's CSV of a single group.
    #[arg(long, short)]
    group: Option<String>,
    /// Write the offsets of group OLD for NEW; repeatable
    ///
    /// An asterisk in both names stands for any text: '*=new-*' adds the prefix "new-" to every group.
    #[arg(long = "map-group", value_name = "OLD=NEW", value_parser = copy::groups)]
    groups: Vec<(String, String)>,
    /// Only this topic, or partitions of it: orders:0,1
    ///
    /// Can be given several times.
    #[arg(long = "topic", short, value_name = "TOPIC[:P,P]")]
    topics: Vec<TopicFilter>,
    #[command(flatten)]
    places: PlaceFlags,
    #[command(flatten)]
    change: ChangeFlags,
    #[command(flatten)]
    report: ReportFlags,
    #[command(flatten)]
    cluster: ClusterFlags,
}

pub(super) fn run_export(export: &mut Export) -> Result<(), Failure> {
    export.cluster.localise(export.selection.names_mut())?;
    let mut cluster = export.cluster.connect()?;
    let header = Header { name: EXPORT_NAME.to_owned(), created: clock::now(), ..Header::default() };
    let snapshot = captured(&mut cluster, &export.selection, header)?;
    let groups = snapshot.groups().len();
    if export.form == FileFormat::Rpk && groups != 1 {
        return Err(Failure::Usage("the rpk format does not name groups; export a single group".to_owned()));
    }
    let mut output =
        Output::new(if export.form == FileFormat::Jsonl { Notation::Json } else { Notation::Text });
    output.write(|mut out| match export.form {
        FileFormat::Jsonl => snapshot::write(out, &snapshot),
        // As in Kafka's tool, rows omit the group only if the user named a single one. The number of groups does not
        // matter, because the columns of a regular backup must not change with the cluster.
        FileFormat::Csv => {
            let naming = if export.selection.is_one_name() { Naming::Nothing } else { Naming::Group };
            let rows = rows(&snapshot, naming);
            warn_of_formulas(&rows);
            kafka_csv::write(&mut out, &rows)
        }
        FileFormat::Rpk => rpk::write(out, &rows(&snapshot, Naming::Nothing)),
    })?;
    output.flush()
}

/// Kafka's tool needs the exact names, so the file cannot mark them as text.
fn warn_of_formulas(rows: &[OffsetRow]) {
    let names = rows.iter().flat_map(|row| row.group.as_deref().into_iter().chain([&*row.partition.topic]));
    let formulas: BTreeSet<&str> = names.filter(|name| formula::is_formula(name)).collect();
    if !formulas.is_empty() {
        say(&format!(
            "a spreadsheet would take {} for a formula; for spreadsheets, use group describe --format csv",
            few(formulas)
        ));
    }
}

/// Whether rows name their group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Naming {
    Group,
    Nothing,
}

fn rows(snapshot: &Snapshot, naming: Naming) -> Vec<OffsetRow> {
    let row = |row: &snapshot::Row| {
        let place = row.place.as_ref()?;
        let offset = place.committed.as_ref()?.offset;
        let group = (naming == Naming::Group).then(|| row.group.clone());
        Some(OffsetRow { group, partition: place.partition.clone(), offset })
    };
    snapshot.rows.iter().filter_map(row).collect()
}

pub(super) fn run_import(import: &Import) -> Result<(), Failure> {
    let file = target_offsets::read(&import.file)?;
    let theirs = match &file {
        OffsetFile::Snapshot(snapshot) => Some(snapshot.header.cluster_id.clone()),
        OffsetFile::Rows(_) => None,
    };
    let groups = import.chosen(file)?;
    let topics = import.places.map(groups.values())?;
    let mut cluster = import.cluster.connect()?;
    let ours = cluster.metadata(Some(&[]))?.cluster_id;
    let origin = match theirs {
        Some(theirs) if theirs == ours => Origin::SameCluster,
        Some(_) => Origin::Elsewhere,
        None => Origin::Unnamed,
    };
    let mut plans = Vec::new();
    for (group, sources) in &groups {
        let to = gather::group_to_write(&mut cluster, group)?.map_err(Failure::from)?;
        plans.extend(planned(&mut cluster, &to, (sources, &topics), &import.places, origin)?);
    }
    if plans.is_empty() {
        return Err(Failure::Failed("the file contains no offsets to import".to_owned()));
    }
    let change =
        Change { verb: "import", flags: &import.change, report: &import.report, cluster: &import.cluster };
    change.carry_out(&mut cluster, plans)
}

impl Import {
    /// The offsets to write, by target group.
    fn chosen(&self, file: OffsetFile) -> Result<BTreeMap<String, Sources>, Failure> {
        let mut groups = by_group(file, self.group.as_deref())?;
        if groups.is_empty() {
            // The caller reports that. A filter or a map that matches nothing is not the cause.
            return Ok(groups);
        }
        TopicFilter::check_used(&self.topics, &groups.values().flat_map(BTreeMap::keys).collect())
            .map_err(Failure::Usage)?;
        if !self.topics.is_empty() {
            for sources in groups.values_mut() {
                sources.retain(|one, _| self.topics.iter().any(|topic| topic.takes(one)));
            }
        }
        groups.retain(|_, sources| !sources.is_empty());
        let map = NameMap::new(&self.groups).map_err(Failure::Usage)?;
        let names: BTreeSet<&str> = groups.keys().map(String::as_str).collect();
        map.check_used(&names).map_err(Failure::Usage)?;
        map.check_apart(&names).map_err(Failure::Usage)?;
        Ok(groups.into_iter().map(|(group, sources)| (map.name(&group).into_owned(), sources)).collect())
    }
}

type Sources = BTreeMap<TopicPartition, Source>;

fn by_group(file: OffsetFile, unnamed: Option<&str>) -> Result<BTreeMap<String, Sources>, Failure> {
    let names_groups = match &file {
        OffsetFile::Snapshot(_) => true,
        OffsetFile::Rows(Rows { rows, .. }) => rows.iter().any(|row| row.group.is_some()),
    };
    if let (true, Some(group)) = (names_groups, unnamed) {
        return Err(Failure::Usage(format!(
            "the file names its groups, so --group cannot be used; use --map-group OLD={}",
            shown_name(group)
        )));
    }
    let mut groups: BTreeMap<String, Sources> = BTreeMap::new();
    match file {
        OffsetFile::Snapshot(snapshot) => {
            for row in snapshot.rows {
                let Some(place) = row.place else { continue };
                let topic_id = place.topic_id();
                let Some(committed) = place.committed.clone() else { continue };
                let source =
                    Source { landmark: Landmark::of_place(&place, committed.offset), committed, topic_id };
                groups.entry(row.group).or_default().insert(place.partition, source);
            }
        }
        OffsetFile::Rows(Rows { rows, .. }) => {
            for row in rows {
                let group = row.group.or_else(|| unnamed.map(str::to_owned)).ok_or_else(|| {
                    Failure::Usage("the file does not name the group; specify it with --group".to_owned())
                })?;
                let committed = Committed { offset: row.offset, leader_epoch: None, metadata: String::new() };
                let source =
                    Source { committed, landmark: Landmark::without_time(row.offset), topic_id: None };
                groups.entry(group).or_default().insert(row.partition, source);
            }
        }
    }
    Ok(groups)
}
