//! The records just before and after a committed offset.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::time::Duration;

use milepost_client::{Cluster, Isolation, Reader, TopicPartition};
use milepost_kafka_admin::peek::{Window, window};
use milepost_kafka_admin::{GroupFacts, LogFacts, PositionStatus, Reason, TopicFilter, gather, shown_name};
use milepost_model::{Offset, Timestamp};

use crate::decoding::{Decoder, Side};
use crate::documents::group_peek::{GroupPeek, Hidden, Partition, Place, Record};
use crate::documents::record::Header;
use crate::documents::text_or_base64;
use crate::pipeline::resolve_group;
use crate::{Error, Session};

/// How long to wait for records before checking for a stop.
const WAIT: Duration = Duration::from_millis(500);
/// The most decoded JSON in one document.
const DECODED_BYTES_MAX: usize = 16 << 20;
/// The most headers of one record. Each takes a hundred bytes here, and can take two in the log.
const HEADERS_MAX: usize = 1000;

/// How many offsets before the committed one are shown by default.
pub const BEFORE: i64 = 2;
/// The same from the committed one on.
pub const AFTER: i64 = 3;

/// Which records to read.
pub struct Query<'a> {
    /// The group.
    pub group: &'a str,
    /// Only these topics or partitions.
    pub topics: &'a [TopicFilter],
    /// This many offsets before the committed one.
    pub before: i64,
    /// This many from it on.
    pub after: i64,
    /// Whether notes explain what a table cannot show.
    pub is_for_people: bool,
}

/// A partition and the records around its committed offset.
struct Excerpt {
    position: Offset,
    standing: PositionStatus,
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
    headers: Vec<Header>,
    /// Why consumers with `isolation.level=read_committed` do not get it, if so.
    hidden: Option<Hidden>,
}

/// Reads them.
pub fn peek(session: &Session, peek: &Query<'_>) -> Result<(GroupPeek, Vec<Reason>), Error> {
    let (session, name) = resolve_group(session, peek.group)?;
    let mut cluster = session.connect()?;
    let group = gather::group(&mut cluster, &name)?;
    if let Some(reason) = &group.unknown {
        return Err(reason.clone().into());
    }
    let (mut excerpts, wrong) = excerpts(peek, &group);
    if let Some(absence) = group.absence() {
        return Err(absence.into());
    }
    if excerpts.is_empty() && wrong.is_empty() {
        return Err(Error::Failed(format!(
            "{}: the group has no committed offsets there",
            shown_name(&name)
        )));
    }
    let windows = excerpts.iter().map(|(one, excerpt)| (one.clone(), excerpt.window)).collect();
    read(&mut cluster, windows, Isolation::ReadUncommitted, |record| {
        if let Some(excerpt) = excerpts.get_mut(record.partition) {
            excerpt.seen.push(Seen::of(record));
        }
    })?;
    find_hidden(&mut cluster, &mut excerpts)?;
    if peek.is_for_people {
        for outside in excerpts.iter().filter_map(|(one, excerpt)| excerpt.outside(one)) {
            session.note(&outside);
        }
    }
    let mut decoder = Decoder::with_budget(&session, DECODED_BYTES_MAX);
    let partitions =
        excerpts.into_iter().map(|(one, excerpt)| partition(&one, excerpt, &mut decoder)).collect();
    Ok((GroupPeek::new(&name, partitions, &wrong), wrong))
}

/// The partitions to read, and why others cannot be read.
fn excerpts(peek: &Query<'_>, group: &GroupFacts) -> (BTreeMap<TopicPartition, Excerpt>, Vec<Reason>) {
    let (mut excerpts, mut wrong) = (BTreeMap::new(), Vec::new());
    for one in &group.partitions {
        let is_meant = peek.topics.is_empty() || peek.topics.iter().any(|topic| topic.takes(&one.partition));
        let Some(position) = one.position.next().filter(|_| is_meant) else { continue };
        match &one.log {
            Ok(log) => {
                let window = window(position, log, peek.before, peek.after);
                let excerpt =
                    Excerpt { position, standing: one.standing(), log: *log, window, seen: Vec::new() };
                excerpts.insert(one.partition.clone(), excerpt);
            }
            Err(reason) => wrong.push(reason.clone()),
        }
    }
    (excerpts, wrong)
}

/// Reads the records in these windows.
fn read(
    cluster: &mut Cluster,
    mut windows: BTreeMap<TopicPartition, Window>,
    isolation: Isolation,
    mut take: impl FnMut(&milepost_client::Record<'_>),
) -> Result<(), Error> {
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
                    return Ok::<_, Error>(ControlFlow::Break(()));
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
fn find_hidden(cluster: &mut Cluster, excerpts: &mut BTreeMap<TopicPartition, Excerpt>) -> Result<(), Error> {
    let stable = |excerpt: &Excerpt| {
        let to = excerpt.log.stable_end?.min(excerpt.window.to);
        Some(Window { from: excerpt.window.from, to })
    };
    let windows =
        excerpts.iter().filter_map(|(one, excerpt)| Some((one.clone(), stable(excerpt)?))).collect();
    let mut shown: BTreeSet<(TopicPartition, Offset)> = BTreeSet::new();
    read(cluster, windows, Isolation::ReadCommitted, |record| {
        shown.insert((record.partition.clone(), record.offset));
    })?;
    for (one, excerpt) in excerpts {
        let Some(stable) = excerpt.log.stable_end else { continue };
        for seen in excerpt.seen.iter_mut().filter(|seen| !shown.contains(&(one.clone(), seen.offset))) {
            seen.hidden = Some(if seen.offset < stable { Hidden::Aborted } else { Hidden::Open });
        }
    }
    Ok(())
}

impl Excerpt {
    /// A note if the committed offset is not in the log; the nearest records are shown then.
    fn outside(&self, one: &TopicPartition) -> Option<String> {
        let position = self.position;
        match self.standing {
            PositionStatus::BeyondEnd => Some(format!(
                "{one}: the committed offset {position} is beyond the log end {}; showing the last records",
                self.log.end.offset
            )),
            PositionStatus::BelowStart => Some(format!(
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
            headers: record.headers.take(HEADERS_MAX).map(Header::from).collect(),
            hidden: None,
        }
    }
}

/// The records around the position of a partition, as the document has them.
fn partition(one: &TopicPartition, excerpt: Excerpt, decoder: &mut Decoder) -> Partition {
    let next = excerpt.seen.iter().map(|seen| seen.offset).find(|offset| *offset >= excerpt.position);
    let record = |seen: Seen| {
        let (key, key_base64) = text_or_base64(seen.key.as_deref());
        let (value, value_base64) = text_or_base64(seen.value.as_deref());
        Record {
            offset: seen.offset.0,
            place: match seen.offset {
                offset if offset < excerpt.position => Place::Read,
                offset if Some(offset) == next => Place::Next,
                _ => Place::Ahead,
            },
            timestamp: seen.timestamp.map(|time| time.0),
            key,
            key_base64,
            key_decoded: decoder.decode(&one.topic, Side::Key, seen.key.as_deref()),
            value,
            value_base64,
            value_decoded: decoder.decode(&one.topic, Side::Value, seen.value.as_deref()),
            headers: seen.headers,
            transaction: seen.hidden,
        }
    };
    Partition {
        topic: one.topic.to_string(),
        partition: one.partition.0,
        position: excerpt.position.0,
        standing: excerpt.standing.into(),
        log_start: excerpt.log.start.offset.0,
        log_end: excerpt.log.end.offset.0,
        records: excerpt.seen.into_iter().map(record).collect(),
    }
}
