//! `milepost group history`: the events and the progress of a group, or the recent events of all.

use clap::Args;
use milepost_admin::recorded::progress;
use milepost_admin::target::write_time;
use milepost_admin::{GroupFacts, counted, gather, shown_name};
use milepost_history::EventKind;
use milepost_model::Timestamp;

use super::{Sources, StoreFlags, past, readers, words};
use crate::clock;
use crate::cluster_flags::ClusterFlags;
use crate::commands::offsets::history_time;
use crate::documents::group_history::{Event, Gap, GroupHistory, Kind, Progress};
use crate::failure::{Failure, say};
use crate::palette::Tone;
use crate::pipeline::{Pipeline, is_kafka};
use crate::recorded::{Found, OffsetsLog, RecordedFlags, Source, Wanted};
use crate::report::{IfEmpty, ReportFlags};
use crate::table::{Cell, Column};

/// How far back progress, and the events of all groups, are shown by default.
const RECENT_MS: i64 = 7 * 86_400_000;
/// How far back the fine samples are read. Steps that begin earlier are long enough for the coarse ones.
const FINE_MS: i64 = 2 * 3_600_000;

const EXAMPLE: &str = "Example: milepost group history billing --since -2h";

const HELP: &str = "\
WHAT:
  start           the first commit for a partition
  reset           a commit from outside the group, such as that of a tool
  rewind          a consumer committed a lower offset
  deletion        somebody deleted the group, or offsets of it
  expiry          offsets expired
  removal         a deletion or an expiry; the records do not tell which
  topic-deletion  offsets were removed with their topic
  overtaken       retention deleted records that the group had not read
  progress        ordinary commits up to this time, with the lag at the last sample
  gap             events may be missing up to this time

`milepost group undo GROUP --event ID` takes an event back. Only a milepost server knows WHO caused it.

A milepost server keeps a history by itself, and `milepost record` keeps one for any other cluster. Without either, the command shows \
what __consumer_offsets still has.";

/// The flags of `group history`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLE, after_long_help = format!("{EXAMPLE}\n\n{HELP}"))]
pub(crate) struct History {
    /// Group or address [default: recent events of all groups, except first commits]
    group: Option<String>,
    /// Begin at this time, such as -2h or 2026-01-31T12:00Z
    ///
    /// By default, the command shows all events of a group. It shows its progress, and the events of all groups, for seven days.
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, value_parser = history_time)]
    since: Option<Timestamp>,
    /// Show at most this many events, the newest ones
    #[arg(long, short = 'n', value_name = "N", default_value_t = 100)]
    limit: usize,
    #[command(flatten)]
    report: ReportFlags,
    #[command(flatten)]
    cluster: ClusterFlags,
    #[command(flatten)]
    recorded: RecordedFlags,
    #[command(flatten)]
    store: StoreFlags,
}

pub(super) fn run(flags: &mut History) -> Result<(), Failure> {
    match Pipeline::of(&flags.cluster, flags.group.as_slice())? {
        Some(pipeline) if !pipeline.addresses.iter().all(is_kafka) => {
            let sources = Sources {
                recorded: &flags.recorded,
                cluster: &flags.cluster,
                store: flags.store.store().ok(),
            };
            return readers::history::run(&pipeline, &sources, (flags.since, flags.limit), &flags.report);
        }
        Some(pipeline) => {
            flags.cluster = pipeline.kafka_flags(&pipeline.addresses[0]);
            flags.group = pipeline.addresses[0].path.first().cloned();
        }
        None => {}
    }
    of_groups(flags)
}

fn of_groups(flags: &History) -> Result<(), Failure> {
    flags.report.check_columns(&columns(flags))?;
    let mut cluster = flags.cluster.connect()?;
    // The offsets come first, so that the history has each event before them.
    let group = flags.group.as_ref().map(|group| gather::group(&mut cluster, group)).transpose()?;
    let now = clock::now();
    let recent = flags.since.unwrap_or(now.plus_ms(-RECENT_MS));
    let wanted = match &group {
        None => Wanted { offsets_log: OffsetsLog::IfNeeded(None), ..Wanted::default() },
        Some(group) => Wanted {
            topics: group.topics().into_iter().map(str::to_owned).collect(),
            coarse: Some(recent..now),
            fine: Some(recent.max(now.plus_ms(-FINE_MS))..now),
            ..past::events_of(&group.group)
        },
    };
    let found = past::load(&mut cluster, &flags.recorded, &flags.cluster, &wanted)?;
    let document = document(flags, &found, group.as_ref(), (recent, now));
    // Without the right on a group, its history only looks empty.
    if let Some(why) = group.and_then(|group| group.unknown)
        && document.events.is_empty()
        && document.progress.is_empty()
    {
        return Err(why.into());
    }
    if flags.report.is_for_people() {
        say_reach(&found, &document);
    }
    let mut rows = rows(&document);
    if flags.group.is_none() && flags.report.is_for_people() {
        // Each partition of `__consumer_offsets` may have gaps of its own, which would hide the events.
        rows.retain(|row| row.event().is_some());
        if let Some(last) = document.gaps.last() {
            let (gaps, until) = (counted(document.gaps.len(), "gap"), write_time(Timestamp(last.until_ms)));
            say(&format!(
                "events of some groups may be missing in {gaps} until {until}; name a group to see its own"
            ));
        }
    }
    let nothing = match &flags.group {
        Some(group) => format!("{}: the history has no events and no progress", shown_name(group)),
        None => format!("no events since {}", write_time(recent)),
    };
    flags.report.show(&document, &columns(flags), rows, IfEmpty::Say(&nothing))
}

fn document(
    flags: &History,
    found: &Found,
    group: Option<&GroupFacts>,
    (recent, now): (Timestamp, Timestamp),
) -> GroupHistory {
    let history = &found.history;
    let (mut events, mut gaps, steps): (Vec<_>, Vec<_>, _) = match group {
        Some(group) => (
            history.events_of(&group.group).collect(),
            history.gaps_of(&group.group).collect(),
            progress::steps(history, &group.group, recent, found.is_current.then_some((group, now))),
        ),
        None => (
            history.events.iter().filter(|event| event.kind != EventKind::Start).collect(),
            history.gaps.iter().collect(),
            Vec::new(),
        ),
    };
    let since = if group.is_some() { flags.since } else { Some(recent) };
    events.retain(|event| Some(event.time) >= since);
    gaps.retain(|gap| Some(gap.until) >= since);
    let omitted = events.len().saturating_sub(flags.limit);
    GroupHistory::new(flags.group.as_deref(), found, (&events[omitted..], omitted), &steps, &gaps)
}

/// Says where the history comes from, and how far back it reaches.
fn say_reach(found: &Found, document: &GroupHistory) {
    if let Some(begins) = document.begins_ms {
        let sources = document.sources.join(" and ");
        say(&format!(
            "the history comes from {sources}, and reaches back to {}",
            write_time(Timestamp(begins))
        ));
    }
    if found.sources == [Source::OffsetsLog] {
        say("compaction erases old commits there; `milepost record` keeps a history");
    }
    if document.omitted > 0 {
        say(&format!("left out {}; use --limit to see more", counted(document.omitted, "older event")));
    }
}

/// A line of the table.
#[derive(Clone, Copy)]
enum Row<'a> {
    Gap(&'a Gap),
    Progress(&'a Progress),
    Event(&'a Event),
}

fn rows(document: &GroupHistory) -> Vec<Row<'_>> {
    let gaps = document.gaps.iter().map(Row::Gap);
    let mut rows: Vec<Row<'_>> = gaps
        .chain(document.progress.iter().map(Row::Progress))
        .chain(document.events.iter().map(Row::Event))
        .collect();
    rows.sort_by_key(|row| row.time_ms());
    rows
}

impl<'a> Row<'a> {
    fn time_ms(self) -> i64 {
        match self {
            Self::Gap(gap) => gap.until_ms,
            Self::Progress(progress) => progress.time_ms,
            Self::Event(event) => event.time_ms,
        }
    }

    fn event(self) -> Option<&'a Event> {
        if let Self::Event(event) = self { Some(event) } else { None }
    }

    fn group(self) -> Cell {
        let group = match self {
            Self::Gap(gap) => gap.group.as_deref(),
            Self::Progress(_) => None,
            Self::Event(event) => Some(event.group.as_str()),
        };
        group.map_or_else(|| "-".into(), Cell::name)
    }

    fn what(self) -> Cell {
        match self {
            Self::Gap(_) => Cell::toned("gap", Tone::Warning),
            Self::Progress(_) => "progress".into(),
            Self::Event(event) if event.kind == Kind::Start => event.name.into(),
            Self::Event(event) => Cell::toned(event.name, Tone::Warning),
        }
    }

    fn details(self) -> Cell {
        match self {
            Self::Gap(gap) => gap.says.as_str().into(),
            Self::Progress(progress) => {
                let lag = progress.lag.map(|lag| format!("; lag {lag}")).unwrap_or_default();
                format!("read {}{lag}", counted(progress.consumed, "record")).into()
            }
            Self::Event(event) => event.says.as_str().into(),
        }
    }

    fn who(self) -> Option<&'a str> {
        Some(&self.event()?.actor.as_ref()?.says)
    }
}

fn columns<'a>(flags: &History) -> Vec<Column<Row<'a>>> {
    vec![
        Column::new("TIME", |row: &Row| words::time(Some(row.time_ms()))),
        Column::asked(flags.group.is_none(), "GROUP", |row| row.group()),
        Column::new("ID", |row| Cell::or_dash(row.event().map(|event| &event.id))),
        Column::new("WHAT", |row| row.what()),
        Column::if_any("WHO", |row| row.who().is_some(), |row| Cell::or_dash(row.who())),
        Column::new("DETAILS", |row| row.details()),
    ]
}
