//! `milepost group list`.

use std::collections::BTreeMap;

use clap::{Args, ValueEnum};
use milepost_client::Cluster;
use milepost_client::groups::GroupListing;
use milepost_kafka_admin::collect::{self, Part};
use milepost_kafka_admin::watch::Headline;
use milepost_kafka_admin::{GroupFacts, Reason, RecordTimes, TopicFilter, Totals};
use milepost_ops::Session;
use milepost_ops::group_status::Evidence;
use milepost_ops::inspect::describe::TIME_LAG_IS_CUT;
use milepost_ops::select::{Lanes, Selection, refuse};
use milepost_ops::silent::SilentBrokers;
use milepost_positions::Effort;

use super::readers::show::{self, Rows, Shown};
use super::reading::UnknownTopics;
use super::select::{FilterFlags, Unused};
use super::sums::{Partitions, Summed, sum_columns};
use super::words;
use crate::cluster_flags::ClusterFlags;
use crate::documents::group_list::{Group, GroupList};
use crate::documents::{Groups, PositionStatus, Totals as Sums};
use crate::failure::{Failure, say};
use crate::help_topics::ADDRESS_POINTER;
use crate::host;
use crate::palette::Tone;
use crate::progress::Progress;
use crate::report::{IfEmpty, ReportFlags};
use crate::table::{Cell, Column, Surface};

/// A narrower terminal has no room for the rare columns.
const RARE_COLUMNS_WIDTH: usize = 120;

const HELP: &str = "\
With --lag:
  LAG              sum over the partitions whose lag is known
  TIME-LAG         age of the oldest unread record
  STATUS           a fact, such as `no members` or `orders:2 stands`

milepost knows that a partition stands only if the web UI, the exporter, `doctor` or `group describe` has seen \
it earlier on this machine.

These columns appear if a group has a value in them, and the terminal has room:
  NEVER-COMMITTED  partitions without a committed offset
  BEYOND-END       partitions whose committed offset is beyond the log end
  UNKNOWN          partitions whose lag could not be read
  WAITING          LAG, plus all records of partitions without a committed offset

The column WAITING is the number of records that the group has yet to read with auto.offset.reset=earliest. \
With latest, it skips those in partitions without a committed offset. A `-` means unknown, not 0.";

const EXAMPLE: &str = "Example: milepost group list --lag --match '^billing'";

/// The flags of `group list`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLE, after_long_help = format!("{HELP}\n\n{ADDRESS_POINTER}\n\n{EXAMPLE}"))]
pub(crate) struct List {
    /// Addresses of other systems, such as nats://HOST
    #[arg(value_name = "ADDRESS")]
    addresses: Vec<String>,
    #[command(flatten)]
    filter: FilterFlags,
    #[command(flatten)]
    unused: Unused,
    /// Only groups that read one of these topics: a,b
    ///
    /// --topic lists the groups that have a committed offset in the topic, or a member that subscribes to it.
    /// The lag shown for each group then covers only the topics that you named.
    #[arg(long = "topic", short, value_name = "TOPIC", value_delimiter = ',')]
    topics: Vec<String>,
    /// Show the lag of each group
    #[arg(long, short)]
    lag: bool,
    /// Like --lag, and measure the time lag of all partitions
    ///
    /// Time lag is the age of a group's oldest unread record. Measuring it costs one fetch per partition with
    /// lag, so --lag stops after 500 partitions. --time-lag measures them all.
    #[arg(long, hide_short_help = true)]
    time_lag: bool,
    /// Only groups with lag, or whose lag is not known
    ///
    /// --only-with-lag also shows groups whose committed offset is beyond the log end, and groups that have
    /// records to read but no committed offset.
    #[arg(long)]
    only_with_lag: bool,
    /// Sort by this column; the largest lag comes first
    ///
    /// In a table with the lag, leftovers of tools such as console-consumer-4711 come last.
    #[arg(long, value_enum, default_value_t = Sort::Group)]
    sort: Sort,
    #[command(flatten)]
    report: ReportFlags,
    #[command(flatten)]
    cluster: ClusterFlags,
}

impl List {
    /// Whether a flag asks for the lag.
    fn has_lag(&self) -> bool {
        self.lag || self.time_lag || self.only_with_lag || self.sort == Sort::Lag
    }

    /// Whether the lag comes with members and a status. CSV has them only if `--columns` names them.
    fn has_status(&self) -> bool {
        self.report.is_for_people() || self.report.has_named_columns()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Sort {
    Group,
    State,
    Type,
    Lag,
}

/// A group in the list.
struct Line {
    listing: GroupListing,
    measured: Measured,
}

/// What `--lag` adds to a group.
#[derive(Default)]
struct Measured {
    /// The sums over the group's partitions, or `None` if the user has not asked for the lag.
    totals: Option<Result<Totals, Reason>>,
    members: Option<usize>,
    status: Option<Headline>,
}

impl Line {
    fn into_document(self) -> Group {
        let Measured { totals, members, status } = self.measured;
        Group { members, status, ..Group::new(self.listing, totals.as_ref()) }
    }

    /// The key for `--sort lag`: first the lag, then the number of waiting records.
    fn lag(&self) -> Option<(Option<i64>, Option<i64>)> {
        let totals = self.measured.totals.as_ref()?.as_ref().ok()?;
        Some((totals.lag, totals.waiting))
    }

    /// Whether the group has lag, or its lag is not known.
    fn is_behind(&self) -> bool {
        match &self.measured.totals {
            Some(Ok(totals)) => totals.is_behind(),
            Some(Err(_)) => true,
            None => false,
        }
    }
}

pub(super) fn run(list: &List) -> Result<(), Failure> {
    let session = list.cluster.session()?;
    let selection =
        Selection { unused_for_ms: list.unused.unused_for_ms, ..list.filter.with_names(&list.addresses) };
    if let Some(pipeline) = selection.pipeline(&session)? {
        refuse(&[("--sort", matches!(list.sort, Sort::State | Sort::Type))])?;
        let whole = |topic: &String| TopicFilter { topic: topic.clone(), partitions: Vec::new() };
        let topics: Vec<TopicFilter> = list.topics.iter().map(whole).collect();
        let shown = Shown {
            filter: &selection.filter,
            lanes: Lanes { names: &[], topics: &topics },
            only_with_lag: list.only_with_lag,
        };
        let rows = if list.sort == Sort::Lag { Rows::ReadersByLag } else { Rows::Readers };
        return show::run(&pipeline, shown, Effort::Routine, rows, &list.report);
    }
    if !list.addresses.is_empty() {
        let words = "group list takes only addresses such as nats://HOST, and none beside Kafka's --bootstrap; to select groups, use --match";
        return Err(Failure::Usage(words.to_owned()));
    }
    list_groups(list, &session, &selection)
}

/// Lists the groups of a Kafka cluster.
fn list_groups(list: &List, session: &Session, selection: &Selection) -> Result<(), Failure> {
    let columns = columns(list);
    list.report.check_columns(&columns)?;

    let mut cluster = session.connect()?;
    locate(list, session, selection, &mut cluster)?;
    let mut survey = Survey::new(list);
    let mut listed =
        selection.list_with(session, &mut cluster, |cluster, names| survey.add(session, cluster, names))?;

    let Survey { mut measured, times, unknown_topics, silent, .. } = survey;
    let mut errors: Vec<Reason> = listed.refused.iter().map(Reason::from).collect();
    errors.extend(unknown_topics.into_reason());
    errors.extend(silent.reasons());
    if !list.topics.is_empty() {
        listed.groups.retain(|name, _| measured.contains_key(name));
    }
    if times.is_cut() && list.report.is_for_people() {
        say(TIME_LAG_IS_CUT);
    }

    let mut lines: Vec<Line> = listed
        .groups
        .into_values()
        .map(|listing| Line { measured: measured.remove(&listing.group).unwrap_or_default(), listing })
        .collect();
    let why_empty = if !lines.is_empty() {
        // Only --only-with-lag can still empty the table.
        "no group has lag"
    } else if list.topics.is_empty() {
        selection.why_empty()
    } else {
        "no selected group reads these topics"
    };
    if list.only_with_lag {
        lines.retain(Line::is_behind);
    }
    match list.sort {
        // The lines come from a map, so they are in the order of their names already.
        Sort::Group => {}
        Sort::State => lines.sort_by(|left, right| left.listing.state.cmp(&right.listing.state)),
        Sort::Type => lines.sort_by(|left, right| left.listing.kind.cmp(&right.listing.kind)),
        Sort::Lag => lines.sort_by_key(|line| std::cmp::Reverse(line.lag())),
    }
    if list.has_lag() && list.report.is_for_people() {
        lines.sort_by_key(|line| milepost_model::is_name_for_one_run(&line.listing.group));
    }

    let groups = lines.into_iter().map(Line::into_document).collect();
    let document = GroupList(Groups::new(groups, &errors));
    let if_empty = if errors.is_empty() { IfEmpty::Say(why_empty) } else { IfEmpty::Reported };
    list.report.show(&document, &columns, &document.0.groups, if_empty)?;
    Failure::report_all(errors)
}

/// Asks for the metadata that the list needs, and refuses topics that do not exist.
fn locate(
    list: &List,
    session: &Session,
    selection: &Selection,
    cluster: &mut Cluster,
) -> Result<(), Failure> {
    let named: Vec<&str> = list.topics.iter().map(String::as_str).collect();
    let mut needed = named.clone();
    if list.has_lag() && list.has_status() {
        needed.extend(Evidence::topics(session, cluster));
    }
    selection.locate(cluster, &needed)?;

    // A mistyped or hidden topic must not look like one that nobody reads.
    let metadata = cluster.metadata(Some(&named))?;
    for topic in named {
        metadata.existing_topic(topic)?;
    }
    Ok(())
}

/// What `--topic` and `--lag` learn about the listed groups.
struct Survey<'a> {
    list: &'a List,
    /// With `--topic`, only the groups that read one of the topics.
    measured: BTreeMap<String, Measured>,
    times: RecordTimes,
    /// The groups that are left out, although they may read one of the topics.
    unknown_topics: UnknownTopics,
    silent: SilentBrokers,
}

impl<'a> Survey<'a> {
    fn new(list: &'a List) -> Self {
        Self {
            list,
            measured: BTreeMap::new(),
            times: RecordTimes::new(list.time_lag),
            unknown_topics: UnknownTopics::default(),
            silent: SilentBrokers::default(),
        }
    }

    /// Reads the groups some hundred at a time and keeps only their sums. It reads members too, because their
    /// assigned partitions count before they commit anything.
    fn add(&mut self, session: &Session, cluster: &mut Cluster, names: &[&str]) -> Result<(), Failure> {
        if !self.list.has_lag() && self.list.topics.is_empty() {
            return Ok(());
        }
        let mut evidence = None;
        if self.list.has_lag() && self.list.has_status() {
            let names = names.iter().map(|name| (*name).to_owned()).collect();
            evidence = Some(Evidence::load(session, cluster, &names)?);
        }

        let progress = Progress::new("groups", names.len());
        collect::in_parts(cluster, names, Failure::from, |cluster, Part { mut groups, .. }| {
            progress.advance(groups.len());
            if !self.list.topics.is_empty() {
                groups.retain_mut(|group| self.narrow_to_topics(group));
            }
            if !self.list.has_lag() {
                self.measured.extend(groups.into_iter().map(|group| (group.group, Measured::default())));
                return Ok(());
            }

            self.times.add_to(cluster, &mut groups, host::now())?;
            for group in groups {
                self.silent.note_whole(&group);
                let sums = match &group.unknown {
                    Some(reason) => Err(reason.clone()),
                    None => Ok(group.totals()),
                };
                let members = group.known().map(|description| description.members.len());
                let status = evidence.as_mut().and_then(|evidence| evidence.status(&group));
                self.measured.insert(group.group, Measured { totals: Some(sums), members, status });
            }
            Ok(())
        })
    }

    /// Removes the partitions of other topics from a group. Returns whether it reads one of the named topics.
    fn narrow_to_topics(&mut self, group: &mut GroupFacts) -> bool {
        let is_named = |topic: &str| self.list.topics.iter().any(|named| named == topic);
        if !group.topics().into_iter().any(is_named) {
            self.unknown_topics.note(group);
            return false;
        }
        group.partitions.retain(|facts| is_named(&facts.partition.topic));
        true
    }
}

fn columns(list: &List) -> Vec<Column<Group>> {
    let kind = |row: &Group| Cell::or_dash(row.identity.kind.as_ref());
    let is_rare_kind = |row: &Group| matches!(row.identity.kind.as_deref(), Some("share" | "streams"));
    let mut columns = vec![
        Column::new("GROUP", |row: &Group| Cell::name(&row.identity.group)),
        if list.has_lag() && list.sort != Sort::Type {
            Column::if_any("TYPE", is_rare_kind, kind)
        } else {
            Column::new("TYPE", kind)
        },
        Column::new("STATE", |row| words::state(row.identity.state.as_deref())),
        Column::wide("PROTOCOL", |row| {
            if row.protocol_type.is_empty() { "-".into() } else { row.protocol_type.as_str().into() }
        }),
        Column::wide("COORDINATOR", |row| row.coordinator.as_str().into()),
    ];
    if !list.has_lag() {
        return columns;
    }
    // Scripts rely on the places of the columns in CSV.
    if !list.has_status() {
        columns.extend(sum_columns(Partitions::Hidden, true));
        return columns;
    }

    columns.push(Column::new("MEMBERS", |row| Cell::or_dash(row.members)));
    columns.extend(sum_columns(Partitions::Hidden, true));
    columns.push(Column::new("STATUS", status));
    if list.report.is_default_table() && Surface::for_stdout().is_narrower_than(RARE_COLUMNS_WIDTH) {
        // These counts would break the rows, and STATUS names the worst of what they count.
        columns
            .retain(|column| !["NEVER-COMMITTED", "BEYOND-END", "UNKNOWN", "WAITING"].contains(&column.name));
    }
    columns
}

fn status(group: &Group) -> Cell {
    if let Some(Headline { rule, words }) = &group.status {
        return Cell::toned(words, if rule.is_some() { Tone::Bad } else { Tone::Warning });
    }
    match group.totals() {
        None => {
            let problem = group.unknown.0.as_ref().map(|problem| problem.error.as_str());
            words::standing(PositionStatus::Unknown, problem)
        }
        Some(Sums { lag: None, .. }) => "no offsets".into(),
        Some(totals) => words::progress(None, totals.lag, totals.time_lag_ms),
    }
}

impl Summed for Group {
    fn totals(&self) -> Option<&Sums> {
        self.totals.0.as_ref()
    }
}
