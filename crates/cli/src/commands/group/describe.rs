//! `milepost group describe`.

use std::collections::BTreeSet;

use clap::{Args, ValueEnum};
use milepost_admin::collect::{self, Detail, GROUPS_AT_ONCE};
use milepost_admin::{GroupFacts, PartitionFacts, Reason, RecordTimes, TopicFilter, Totals, counted};
use milepost_positions::Effort;

use super::commit_times::CommitTimes;
use super::readers::show::{self, Rows, Shown};
use super::readers::{self, Lanes};
use super::select::Selection;
use super::silent::Silent;
use super::sums::{Summed, sums};
use super::{metadata_view, past, words};
use crate::clock;
use crate::cluster_flags::ClusterFlags;
use crate::documents::group_describe::{Group, GroupDescribe, Partition, Topic};
use crate::documents::{Groups, Optional, Totals as Sums};
use crate::failure::{Failure, say};
use crate::progress::Progress;
use crate::recorded::RecordedFlags;
use crate::report::{IfEmpty, Layout, LongDocument, ReportFlags, ReportFormat};
use crate::table::{Cell, Column};

const HELP: &str = "\
`-` means none or unknown; 0 is a number. STATUS tells them apart:
  ok               the committed offset is in the log
  never committed  no offset is committed
  negative offset  an offset below 0 is committed; consumers treat it as none
  below start      retention deleted the next records to read
  beyond end       the log was truncated, or the topic deleted and created again
  gone             the topic or partition does not exist
  unknown: …       the offset or the log could not be read, and why
  not begun        the share group has not read the partition yet

LAG counts the records up to the high watermark, STABLE-LAG those up to the last stable offset. WAITING is LAG or, without a \
committed offset, the number of records in the log: consumers read them with auto.offset.reset=earliest and skip them \
with latest.

Share groups commit no offsets. STATUS shows their start offset, and LAG is the number that the broker reports.

Kafka Connect workers commit no offsets in their own group. Each sink connector has a group of its own, connect-NAME.

METADATA-DECODED shows metadata that a parallel consumer or Kafka Streams committed with the offset.";

/// The flags of `group describe`.
#[derive(Debug, Args)]
#[command(after_long_help = format!("{HELP}\n\n{}", readers::HELP))]
pub(crate) struct Describe {
    #[command(flatten)]
    selection: Selection,
    /// Only this topic, or partitions of it: orders:0,1
    ///
    /// Can be given several times.
    #[arg(long = "topic", short, value_name = "TOPIC[:P,P]")]
    topics: Vec<TopicFilter>,
    /// Only partitions with lag, or whose lag is not known
    ///
    /// This includes partitions whose committed offset is beyond the log end, and those that have records but no committed offset.
    #[arg(long)]
    only_with_lag: bool,
    /// Always show how long the next record has been waiting
    ///
    /// TIME-LAG is the age of the next record to read, by its timestamp. milepost fetches that record from each partition with lag.
    /// Without this flag it fetches at most 500, and the table has the column only if one of them is at least a minute old.
    #[arg(long)]
    time_lag: bool,
    /// Show when offsets were committed and when they expire
    ///
    /// milepost reads __consumer_offsets for this. EXPIRES-AT is `-` while the group is in use, because its offsets do not expire
    /// then.
    #[arg(long)]
    commit_times: bool,
    /// Print a row for each partition, topic or group
    #[arg(long, value_enum, default_value_t = By::Partition)]
    by: By,
    #[command(flatten)]
    report: ReportFlags,
    #[command(flatten)]
    cluster: ClusterFlags,
    #[command(flatten)]
    recorded: RecordedFlags,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum By {
    Partition,
    Topic,
    Group,
}

pub(super) fn run(describe: &Describe) -> Result<(), Failure> {
    if let Some((pipeline, filter)) = describe.selection.pipeline(&describe.cluster)? {
        readers::refuse(&[
            ("--commit-times", describe.commit_times),
            ("--time-lag", describe.time_lag),
            ("--by topic", describe.by == By::Topic),
        ])?;
        let shown = Shown {
            filter,
            lanes: Lanes { names: &[], topics: &describe.topics },
            only_with_lag: describe.only_with_lag,
        };
        let rows = if describe.by == By::Group { Rows::Readers } else { Rows::Lanes };
        return show::run(&pipeline, shown, (Effort::Thorough, rows), &describe.report);
    }
    of_groups(describe)
}

fn of_groups(describe: &Describe) -> Result<(), Failure> {
    describe.check()?;
    let mut cluster = describe.cluster.connect()?;
    let (names, refused) = describe.selection.names(&mut cluster)?;
    let (times, unseen) = if describe.commit_times {
        CommitTimes::read(&mut cluster, &names)?
    } else {
        (CommitTimes::default(), Vec::new())
    };
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let mut record_times = RecordTimes::new(describe.time_lag);
    let progress = Progress::new("groups", names.len());
    let mut described = Described::new(describe)?;
    let mut errors: Vec<Reason> = refused.iter().map(Reason::from).chain(unseen).collect();
    let mut absent = BTreeSet::new();
    for part in names.chunks(GROUPS_AT_ONCE) {
        let mut groups = collect::groups(&mut cluster, part, Detail::Members)?;
        for group in &mut groups {
            errors.extend(problems(group, &describe.selection));
            described.note_topics(group, &describe.topics);
            absent.extend(
                group.absence().filter(|_| describe.selection.is_by_name()).map(|_| group.group.clone()),
            );
            group.partitions.retain(|one| describe.takes(one));
        }
        record_times.add_to(&mut cluster, &mut groups, clock::now())?;
        for group in groups {
            let group = describe.document(&group, &times);
            if let Some(note) = group.note.0.as_ref().filter(|_| describe.report.is_for_people()) {
                say(note);
                described.is_noted = true;
            }
            described.add(group)?;
        }
        progress.advance(part.len());
    }
    drop(progress);
    if record_times.is_cut() && describe.report.is_for_people() {
        say(words::TIME_LAG_IS_CUT);
    }
    let flags = (&describe.recorded, &describe.cluster);
    past::explain_absence(&mut cluster, flags, &absent, describe.report.is_for_people())?;
    let unused: Vec<Reason> = describe.topics.iter().filter_map(|topic| described.unused(topic)).collect();
    if describe.selection.is_by_name() {
        errors.extend(unused.iter().cloned());
    } else {
        // Among all groups, "no group uses this topic" is an answer and not an error.
        unused.iter().for_each(|reason| say(&reason.words));
    }
    let if_empty = match (names.is_empty(), describe.only_with_lag) {
        // The reason is already on standard error.
        _ if !errors.is_empty() || !unused.is_empty() || described.is_noted => IfEmpty::Reported,
        (true, _) => IfEmpty::Say(describe.selection.why_empty()),
        (false, true) => IfEmpty::Say("no partition has lag"),
        (false, false) => IfEmpty::Say("no committed offsets, and no members that subscribe to a topic"),
    };
    let document = GroupDescribe(Groups::new(described.groups, &errors));
    match described.written {
        Some(written) => written.end(&document)?,
        None => describe.print(&document, if_empty)?,
    }
    Failure::of_reasons(errors)
}

/// The groups so far.
struct Described {
    /// The JSON document, which is written group by group: it is never held as a whole.
    written: Option<LongDocument>,
    /// For all other formats.
    groups: Vec<Group>,
    /// The topics of `--topic` that some group uses.
    used: BTreeSet<String>,
    /// Whether a note explains why a group has no partitions.
    is_noted: bool,
}

impl Described {
    fn new(describe: &Describe) -> Result<Self, Failure> {
        let written = match describe.report.format {
            ReportFormat::Json => {
                let empty = GroupDescribe(Groups::new(Vec::new(), &[]));
                Some(LongDocument::new(Layout::Indented, "groups", &empty)?)
            }
            _ => None,
        };
        Ok(Self { written, groups: Vec::new(), used: BTreeSet::new(), is_noted: false })
    }

    /// Notes which of the topics of `--topic` a group uses.
    fn note_topics(&mut self, group: &GroupFacts, asked: &[TopicFilter]) {
        let has = |topic: &&TopicFilter| group.partitions.iter().any(|one| topic.takes(&one.partition));
        self.used.extend(asked.iter().filter(has).map(|topic| topic.topic.clone()));
    }

    /// That no group uses a topic of `--topic`. An empty table would look like a good answer.
    fn unused(&self, asked: &TopicFilter) -> Option<Reason> {
        let words = "no group listed here has committed offsets for it or subscribes to it";
        (!self.used.contains(&asked.topic)).then(|| Reason::other(format!("{}: {words}", asked.topic)))
    }

    fn add(&mut self, group: Group) -> Result<(), Failure> {
        match &mut self.written {
            Some(written) => written.push(&group),
            None => {
                self.groups.push(group);
                Ok(())
            }
        }
    }
}

impl Describe {
    fn takes(&self, one: &PartitionFacts) -> bool {
        let is_meant = self.topics.is_empty() || self.topics.iter().any(|topic| topic.takes(&one.partition));
        is_meant && (!self.only_with_lag || Totals::of([one]).is_behind())
    }

    fn document(&self, group: &GroupFacts, times: &CommitTimes) -> Group {
        let mut document = Group::new(group);
        match self.by {
            By::Partition => {
                let partition =
                    |one: &PartitionFacts| Partition::new(group, one, times.of(&group.group, &one.partition));
                document.partitions = Optional(Some(group.partitions.iter().map(partition).collect()));
            }
            By::Topic => document.topics = Optional(Some(Topic::of(group))),
            By::Group => {}
        }
        document
    }

    /// Refuses columns that the table does not have.
    fn check(&self) -> Result<(), Failure> {
        match self.by {
            By::Partition => self.report.check_columns(&self.partition_columns()),
            By::Topic => self.report.check_columns(&topic_columns(self.time_lag)),
            By::Group => self.report.check_columns(&group_columns(self.time_lag)),
        }
    }

    fn print(&self, document: &GroupDescribe, if_empty: IfEmpty<'_>) -> Result<(), Failure> {
        let groups = &document.0.groups;
        match self.by {
            By::Partition => {
                let rows = groups.iter().flat_map(|group| {
                    group.partitions.0.iter().flatten().map(move |one| PartitionRow { group, one })
                });
                self.report.show(document, &self.partition_columns(), rows, if_empty)
            }
            By::Topic => {
                let rows = groups.iter().flat_map(|group| {
                    group.topics.0.iter().flatten().map(move |topic| TopicRow { group, topic })
                });
                self.report.show(document, &topic_columns(self.time_lag), rows, if_empty)
            }
            By::Group => self.report.show(document, &group_columns(self.time_lag), groups, if_empty),
        }
    }

    fn partition_columns<'a>(&self) -> Vec<Column<PartitionRow<'a>>> {
        let mut columns = PartitionRow::COLUMNS.to_vec();
        let time_lag = |row: &PartitionRow<'a>| words::time_lag(row.one.time_lag_ms);
        columns.extend([
            match self.time_lag {
                true => Column::new("TIME-LAG", time_lag),
                false => Column::if_any(
                    "TIME-LAG",
                    |row: &PartitionRow<'a>| words::is_long(row.one.time_lag_ms),
                    time_lag,
                ),
            },
            Column::asked(self.commit_times, "COMMITTED-AT", |row| words::time(row.one.committed_at_ms)),
            Column::asked(self.commit_times, "EXPIRES-AT", |row| words::time(row.one.expires_at_ms)),
        ]);
        columns
    }
}

/// What is wrong with a group, or not known of it.
fn problems(group: &GroupFacts, selection: &Selection) -> Vec<Reason> {
    let of_it = |reason: &Reason| reason.clone().of(&group.group);
    let mut wrong: Vec<Reason> = group.unknown.iter().map(of_it).collect();
    match &group.description {
        // The coordinator answers both requests; report its error once.
        Some(Err(reason)) if wrong.contains(&of_it(reason)) => {}
        Some(Err(reason)) => wrong.push(of_it(reason)),
        _ => wrong.extend(group.absence().filter(|_| selection.is_by_name())),
    }
    let mut silent = Silent::default();
    silent.note(group);
    wrong.extend(silent.reasons());
    wrong
}

/// A partition, with the group that it belongs to.
struct PartitionRow<'a> {
    group: &'a Group,
    one: &'a Partition,
}

impl<'a> PartitionRow<'a> {
    const COLUMNS: &'a [Column<Self>] = &[
        Column::new("GROUP", |row| Cell::name(&row.group.identity.group)),
        Column::new("TOPIC", |row| row.one.topic.as_str().into()),
        Column::new("PARTITION", |row| row.one.partition.to_string().into()),
        Column::new("COMMITTED", |row| Cell::or_dash(row.one.offset)),
        Column::new("LOG-END", |row| Cell::or_dash(row.one.log_end)),
        Column::new("LAG", |row| words::lag(row.one.lag)),
        Column::if_any("WAITING", Self::is_unbegun, |row| Cell::or_dash(row.one.waiting)),
        Column::new("STATUS", |row| words::status(row.one)),
        Column::new("MEMBER", Self::member),
        Column::wide("LOG-START", |row| Cell::or_dash(row.one.log_start)),
        Column::wide("STABLE-END", |row| Cell::or_dash(row.one.log_stable_end)),
        Column::wide("STABLE-LAG", |row| words::lag(row.one.stable_lag)),
        Column::wide("LEADER-EPOCH", |row| Cell::or_dash(row.one.leader_epoch)),
        Column::wide("HOST", |row| Cell::or_dash(row.one.member.as_ref().map(|member| &member.host))),
        Column::wide("CLIENT-ID", |row| {
            Cell::or_dash(row.one.member.as_ref().map(|member| &member.client_id))
        }),
        Column::wide("STATE", |row| words::state(row.group.identity.state.as_deref())),
        Column::wide("METADATA", |row| row.one.metadata.clone().unwrap_or_default().into()),
        Column::wide("METADATA-DECODED", |row| {
            row.one.metadata_decoded.as_ref().map(metadata_view::words).unwrap_or_default().into()
        }),
        Column::wide("SHARE-START", |row| Cell::or_dash(row.one.share_start_offset.0.flatten())),
    ];

    /// Who reads the partition. In a share group many members may.
    fn member(&self) -> Cell {
        match (&self.one.member, self.one.readers) {
            (Some(member), _) => member.member_id.as_str().into(),
            (None, 0) => Cell::or_dash(None::<&str>),
            (None, readers) => counted(readers, "member").into(),
        }
    }

    /// Whether the log has records and there is no committed offset.
    fn is_unbegun(&self) -> bool {
        self.one.lag.is_none() && self.one.waiting.is_some_and(|count| count > 0)
    }
}

/// A topic, with the group that reads it.
struct TopicRow<'a> {
    group: &'a Group,
    topic: &'a Topic,
}

impl Summed for TopicRow<'_> {
    fn totals(&self) -> Option<&Sums> {
        Some(&self.topic.totals)
    }
}

fn topic_columns<'a>(with_time_lag: bool) -> Vec<Column<TopicRow<'a>>> {
    let mut columns = vec![
        Column::new("GROUP", |row: &TopicRow| Cell::name(&row.group.identity.group)),
        Column::new("TOPIC", |row| row.topic.topic.as_str().into()),
    ];
    columns.extend(sums(with_time_lag));
    columns
}

impl Summed for Group {
    fn totals(&self) -> Option<&Sums> {
        Some(&self.totals)
    }
}

fn group_columns(with_time_lag: bool) -> Vec<Column<Group>> {
    let mut columns = vec![
        Column::new("GROUP", |row: &Group| Cell::name(&row.identity.group)),
        Column::new("STATE", |row| words::state(row.identity.state.as_deref())),
    ];
    columns.extend(sums(with_time_lag));
    columns
}
