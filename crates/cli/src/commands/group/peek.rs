//! `milepost group peek`: shows the records just before and after the committed offset.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::time::Duration;

use clap::Args;
use milepost_admin::peek::{Window, window};
use milepost_admin::{GroupFacts, LogFacts, Reason, Standing, TopicFilter, gather, shown_name};
use milepost_client::{Cluster, Isolation, Reader, TopicPartition};
use milepost_model::{Offset, Timestamp};

use super::words;
use crate::cluster_flags::ClusterFlags;
use crate::documents::Optional;
use crate::documents::group_peek::{GroupPeek, Hidden, Partition, Place, Record};
use crate::failure::{Failure, say};
use crate::json;
use crate::report::{IfEmpty, ReportFlags};
use crate::table::{Cell, Column};

/// How long to wait for records before checking for a stop.
const WAIT: Duration = Duration::from_millis(500);
/// How much of a key or value a table shows.
const SHOWN_CHARS: usize = 60;

const HELP: &str = "\
PLACE:
  read   the group has read the record
  next   the group reads this record next
  ahead  the group reads the record later

TRANSACTION, if consumers with isolation.level=read_committed do not get a record:
  aborted  its transaction was aborted; these consumers skip the record
  open     an open transaction began at or before the record; these consumers wait

--before and --after count offsets. Compacted logs and logs with transactions have fewer records than offsets. Tables \
shorten long keys and values; --format json does not.";

/// The flags of `group peek`.
#[derive(Debug, Args)]
#[command(after_long_help = HELP)]
pub(crate) struct Peek {
    /// Name of the group
    group: String,
    /// Only this topic, or partitions of it: orders:0,1
    ///
    /// Can be given several times.
    #[arg(long = "topic", short, value_name = "TOPIC[:P,P]")]
    topics: Vec<TopicFilter>,
    /// How many offsets to show before the committed one
    #[arg(long, value_name = "N", default_value_t = 2, value_parser = clap::value_parser!(i64).range(0..=100))]
    before: i64,
    /// How many offsets to show from the committed one on
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(i64).range(0..=100))]
    after: i64,
    #[command(flatten)]
    report: ReportFlags,
    #[command(flatten)]
    cluster: ClusterFlags,
}

/// A partition and the records around its committed offset.
struct Look {
    position: Offset,
    standing: Standing,
    log: LogFacts,
    window: Window,
    seen: Vec<Seen>,
}

/// A record that was read.
struct Seen {
    offset: Offset,
    timestamp: Option<Timestamp>,
    key: Option<Vec<u8>>,
    value: Option<Vec<u8>>,
    /// Why consumers with `isolation.level=read_committed` do not get it, if so.
    hidden: Option<Hidden>,
}

pub(super) fn run(peek: &mut Peek) -> Result<(), Failure> {
    peek.cluster.localise(std::slice::from_mut(&mut peek.group))?;
    peek.report.check_columns(RecordRow::COLUMNS)?;
    let mut cluster = peek.cluster.connect()?;
    let group = gather::group(&mut cluster, &peek.group)?;
    if let Some(reason) = &group.unknown {
        return Err(reason.clone().into());
    }
    let (mut looks, wrong) = looks(peek, &group);
    if let Some(absence) = group.absence() {
        return Err(absence.into());
    }
    if looks.is_empty() && wrong.is_empty() {
        return Err(Failure::Failed(format!(
            "{}: the group has no committed offsets there",
            shown_name(&peek.group)
        )));
    }
    let windows = looks.iter().map(|(one, look)| (one.clone(), look.window)).collect();
    read(&mut cluster, windows, Isolation::ReadUncommitted, |record| {
        if let Some(look) = looks.get_mut(record.partition) {
            look.seen.push(Seen::of(record));
        }
    })?;
    find_hidden(&mut cluster, &mut looks)?;
    if peek.report.is_for_people() {
        for outside in looks.iter().filter_map(|(one, look)| look.outside(one)) {
            say(&outside);
        }
    }
    let partitions = looks.iter().map(|(one, look)| partition(one, look)).collect();
    let document = GroupPeek::new(&peek.group, partitions, &wrong);
    let rows = document
        .partitions
        .iter()
        .flat_map(|partition| partition.records.iter().map(move |record| RecordRow { partition, record }));
    let if_empty =
        if wrong.is_empty() { IfEmpty::Say("no records at these offsets") } else { IfEmpty::Reported };
    peek.report.show(&document, RecordRow::COLUMNS, rows, if_empty)?;
    Failure::of_reasons(wrong)
}

/// The partitions to read, and why others cannot be read.
fn looks(peek: &Peek, group: &GroupFacts) -> (BTreeMap<TopicPartition, Look>, Vec<Reason>) {
    let (mut looks, mut wrong) = (BTreeMap::new(), Vec::new());
    for one in &group.partitions {
        let is_meant = peek.topics.is_empty() || peek.topics.iter().any(|topic| topic.takes(&one.partition));
        let Some(position) = one.position.next().filter(|_| is_meant) else { continue };
        match &one.log {
            Ok(log) => {
                let window = window(position, log, peek.before, peek.after);
                let look = Look { position, standing: one.standing(), log: *log, window, seen: Vec::new() };
                looks.insert(one.partition.clone(), look);
            }
            Err(reason) => wrong.push(reason.clone()),
        }
    }
    (looks, wrong)
}

/// Reads the records in these windows.
fn read(
    cluster: &mut Cluster,
    mut windows: BTreeMap<TopicPartition, Window>,
    isolation: Isolation,
    mut take: impl FnMut(&milepost_client::Record<'_>),
) -> Result<(), Failure> {
    let starts = |windows: &BTreeMap<TopicPartition, Window>| {
        windows.iter().map(|(one, window)| (one.clone(), window.from)).collect::<Vec<_>>()
    };
    let mut reader = Reader::new(cluster.options(), isolation);
    windows.retain(|_, window| window.from < window.to);
    reader.assign(starts(&windows));
    while !windows.is_empty() {
        let open = windows.len();
        for fetched in reader.poll(cluster, WAIT)?.fetched {
            let Some(window) = windows.get_mut(fetched.partition()) else { continue };
            let _ = fetched.each(|record| {
                if record.offset >= window.to {
                    return Ok::<_, Failure>(ControlFlow::Break(()));
                }
                take(record);
                Ok(ControlFlow::Continue(()))
            })?;
            window.from = fetched.next_offset();
        }
        windows.retain(|_, window| window.from < window.to);
        if windows.len() < open {
            reader.assign(starts(&windows));
        }
    }
    Ok(())
}

/// Notes which records consumers with `isolation.level=read_committed` do not get, by reading as they do.
fn find_hidden(cluster: &mut Cluster, looks: &mut BTreeMap<TopicPartition, Look>) -> Result<(), Failure> {
    let stable = |look: &Look| {
        let to = look.log.stable_end?.min(look.window.to);
        Some(Window { from: look.window.from, to })
    };
    let windows = looks.iter().filter_map(|(one, look)| Some((one.clone(), stable(look)?))).collect();
    let mut shown: BTreeSet<(TopicPartition, Offset)> = BTreeSet::new();
    read(cluster, windows, Isolation::ReadCommitted, |record| {
        shown.insert((record.partition.clone(), record.offset));
    })?;
    for (one, look) in looks {
        let Some(stable) = look.log.stable_end else { continue };
        for seen in look.seen.iter_mut().filter(|seen| !shown.contains(&(one.clone(), seen.offset))) {
            seen.hidden = Some(if seen.offset < stable { Hidden::Aborted } else { Hidden::Open });
        }
    }
    Ok(())
}

impl Look {
    /// A note if the committed offset is not in the log; the nearest records are shown then.
    fn outside(&self, one: &TopicPartition) -> Option<String> {
        let position = self.position;
        match self.standing {
            Standing::BeyondEnd => Some(format!(
                "{one}: the committed offset {position} is beyond the log end {}; showing the last records",
                self.log.end.offset
            )),
            Standing::BelowStart => Some(format!(
                "{one}: the committed offset {position} is below the log start {}; showing the first records",
                self.log.start.offset
            )),
            _ => None,
        }
    }
}

impl Seen {
    fn of(record: &milepost_client::Record<'_>) -> Self {
        Self {
            offset: record.offset,
            timestamp: record.timestamp,
            key: record.key.map(<[u8]>::to_vec),
            value: record.value.map(<[u8]>::to_vec),
            hidden: None,
        }
    }
}

/// The records around the position of a partition, as the document has them.
fn partition(one: &TopicPartition, look: &Look) -> Partition {
    let next = look.seen.iter().map(|seen| seen.offset).find(|offset| *offset >= look.position);
    let record = |seen: &Seen| {
        let (key, key_base64) = json::text_or_base64(seen.key.as_deref());
        let (value, value_base64) = json::text_or_base64(seen.value.as_deref());
        Record {
            offset: seen.offset.0,
            place: match seen.offset {
                offset if offset < look.position => Place::Read,
                offset if Some(offset) == next => Place::Next,
                _ => Place::Ahead,
            },
            timestamp: seen.timestamp.map(|time| time.0),
            key,
            key_base64,
            value,
            value_base64,
            transaction: seen.hidden,
        }
    };
    Partition {
        topic: one.topic.to_string(),
        partition: one.partition.0,
        position: look.position.0,
        standing: look.standing.into(),
        log_start: look.log.start.offset.0,
        log_end: look.log.end.offset.0,
        records: look.seen.iter().map(record).collect(),
    }
}

/// A record, with its partition.
struct RecordRow<'a> {
    partition: &'a Partition,
    record: &'a Record,
}

impl<'a> RecordRow<'a> {
    const COLUMNS: &'a [Column<Self>] = &[
        Column::new("TOPIC", |row| row.partition.topic.as_str().into()),
        Column::new("PARTITION", |row| row.partition.partition.to_string().into()),
        Column::new("OFFSET", |row| row.record.offset.to_string().into()),
        Column::new("PLACE", |row| match row.record.place {
            Place::Read => "read".into(),
            Place::Next => "next".into(),
            Place::Ahead => "ahead".into(),
        }),
        Column::new("TIME", |row| words::time(row.record.timestamp)),
        Column::new("KEY", |row| short(&row.record.key, &row.record.key_base64)),
        Column::new("VALUE", |row| short(&row.record.value, &row.record.value_base64)),
        Column::if_any(
            "TRANSACTION",
            |row| row.record.transaction.is_some(),
            |row| match row.record.transaction {
                None => "-".into(),
                Some(Hidden::Aborted) => "aborted".into(),
                Some(Hidden::Open) => "open".into(),
            },
        ),
    ];
}

/// As much of a key or value as fits into a table, on one line; a dash for null.
fn short(text: &Optional<Option<String>>, base64: &Optional<String>) -> Cell {
    let bytes = json::bytes(text, base64);
    let Some(bytes) = bytes else { return "-".into() };
    let text = String::from_utf8_lossy(&bytes);
    let plain = |letter: char| if letter.is_control() { '\u{fffd}' } else { letter };
    let mut short: String = text.chars().take(SHOWN_CHARS).map(plain).collect();
    if text.chars().nth(SHOWN_CHARS).is_some() {
        short.push('…');
    }
    short.into()
}
