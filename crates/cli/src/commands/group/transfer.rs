//! `milepost group export` and `milepost group import`.

use std::collections::BTreeSet;
use std::path::PathBuf;

use clap::{Args, ValueEnum};
use milepost_kafka_admin::few;
use milepost_kafka_admin::formats::{OffsetRow, formula, kafka_csv, rpk};
use milepost_kafka_admin::snapshot::{self, Header, Snapshot};
use milepost_ops::change::{self as ops, Request};
use milepost_ops::{snapshots, targets};

use super::copy::{self, PlaceFlags};
use super::live::LiveFlags;
use super::plan_view;
use super::readers::MoveFlags;
use super::select::SelectionFlags;
use super::topics::{self, TopicList};
use crate::cluster_flags::ClusterFlags;
use crate::failure::{Failure, say};
use crate::host;
use crate::output::Output;
use crate::terminal;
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
    pub(super) selection: SelectionFlags,
    /// Format of the file
    #[arg(long = "as", value_enum, default_value_t = FileFormat::Jsonl)]
    form: FileFormat,
    /// Add what `group import --by-record` needs
    ///
    /// --fingerprints adds the timestamps and hashes of some records before each offset, so that an import
    /// can find the same records in a mirrored topic. Anyone with the file can guess short keys and values
    /// from their hashes.
    #[arg(long)]
    fingerprints: bool,
    #[command(flatten)]
    pub(super) cluster: ClusterFlags,
}

/// The flags of `group import`.
#[derive(Debug, Args)]
#[command(after_long_help = plan_view::HELP)]
pub(crate) struct Import {
    /// File to import, or - for standard input
    ///
    /// The command recognises the format of the file: an export of `milepost group export`, the CSV of
    /// `kafka-consumer-groups --export`, the text of `rpk group seek`, the table of
    /// `kafka-consumer-groups --describe`, the CSV of a spreadsheet, or the CSV or JSON output of a dry run,
    /// `milepost group describe` or `milepost group snapshot show`.
    ///
    /// If any row of the file is invalid, the import changes nothing. Lines that start with # are comments,
    /// and the command reports how many it has skipped. If a group's name starts with #, put the name in
    /// double quotes.
    ///
    /// If a group's name ends in a space, do not import it from the output of
    /// `kafka-consumer-groups --describe`, which loses that space. Use `milepost group export` instead.
    file: PathBuf,
    /// Group for a file that does not name one
    ///
    /// Two file formats contain no group name, and so need --group: the text for `rpk group seek`, and the
    /// CSV that `kafka-consumer-groups` exports for a single group.
    #[arg(long, short)]
    pub(super) group: Option<String>,
    /// Write the offsets of group OLD for NEW; repeatable
    ///
    /// An asterisk in both names stands for any text: '*=new-*' adds the prefix "new-" to every group.
    #[arg(long = "map-group", value_name = "OLD=NEW", value_parser = copy::parse_group_mapping)]
    groups: Vec<(String, String)>,
    /// Only this topic, or partitions of it: orders:0,1
    ///
    /// To select several topics, repeat --topic or use commas: orders:0,1,refunds.
    #[arg(long = "topic", short, value_name = "TOPIC[:P,P]", value_parser = topics::parse)]
    topics: Vec<TopicList>,
    #[command(flatten)]
    places: PlaceFlags,
    #[command(flatten)]
    pub(super) change: LiveFlags,
}

pub(super) fn run_export(export: &Export) -> Result<(), Failure> {
    if export.fingerprints && export.form != FileFormat::Jsonl {
        return Err(Failure::Usage(
            "the formats csv and rpk have no place for --fingerprints; use --as jsonl".to_owned(),
        ));
    }
    let (session, selection) = export.selection.get().resolve_groups(&export.cluster.session()?)?;
    let header = Header { name: EXPORT_NAME.to_owned(), created: host::now(), ..Header::default() };
    let contents = if export.form == FileFormat::Jsonl {
        snapshots::Contents::Everything
    } else {
        snapshots::Contents::Offsets
    };
    let mut snapshot = snapshots::capture_groups(&session, &selection, header, contents)?;
    snapshots::leave_out_share_groups(&session, &mut snapshot);
    if export.fingerprints {
        snapshots::add_fingerprints(&session, &mut snapshot)?;
    }
    if export.form == FileFormat::Rpk && snapshot.groups().len() != 1 {
        return Err(Failure::Usage("the rpk format does not name groups; export a single group".to_owned()));
    }

    let notation = if export.form == FileFormat::Jsonl { Notation::Json } else { Notation::Text };
    let mut output = Output::new(notation);
    output.write(|mut out| match export.form {
        FileFormat::Jsonl => snapshot::write(out, &snapshot),
        // As in Kafka's tool, rows omit the group only if the user named a single one. The number of groups
        // does not matter, because the columns of a regular backup must not change with the cluster.
        FileFormat::Csv => {
            let naming = if selection.is_one_name() { Naming::Nothing } else { Naming::Group };
            let rows = rows(&snapshot, naming);
            warn_of_formulas(&rows);
            kafka_csv::write(&mut out, &rows)
        }
        FileFormat::Rpk => rpk::write(out, &rows(&snapshot, Naming::Nothing)),
    })?;
    output.flush()
}

/// Warns of names that a spreadsheet would take for formulas. The file cannot escape them, because Kafka's
/// tool needs the exact names.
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

/// Returns a row for each partition of the snapshot that has a committed offset.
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
    let request = Request::Import(ops::Import {
        // Signals are not caught yet, so Ctrl-C ends a wait for standard input.
        file: targets::read_file(&terminal::session(), &import.file)?,
        group: import.group.clone(),
        groups: import.groups.clone(),
        mapping: import.places.mapping(),
    });
    import.change.run(request, &import.topics.concat(), &MoveFlags::default())
}
