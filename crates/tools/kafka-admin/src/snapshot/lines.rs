//! The file format: a header in the first line, then one line for each partition of each group. In version 2,
//! each line has a reader of another system instead. Fields are only ever added.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom, Write};

use milepost_client::TopicPartition;
use milepost_client::groups::Committed;
use milepost_model::{LeaderEpoch, Offset, PartitionIndex, Timestamp};
use milepost_properties::input;
use serde::{Deserialize, Serialize};

use super::{Captured, Header, Place, Row, Snapshot};
use crate::by_record::Marks;
use crate::formats::json_values::Values;

/// The name of the format, in the first line.
pub const FORMAT: &str = "milepost-offsets";
/// The version of a file with the rows of groups.
pub const VERSION: u32 = 1;
/// The version of a file with readers.
const READERS_VERSION: u32 = 2;
/// The version of a file whose rows have start offsets of share groups.
const SHARE_VERSION: u32 = 3;
/// The version of a file with offsets that have a retention of their own.
const RETENTION_VERSION: u32 = 4;
/// The maximum length of a line with a reader, which has all its lanes and holes.
const READER_BYTES_MAX: u64 = 256 << 20;
/// The maximum length of a line. It must have space for the largest metadata that brokers accept.
const LINE_BYTES_MAX: u64 = 1 << 20;
/// The maximum size of a file: the maximum number of rows, with names of the usual length. While a file is
/// parsed, its text is in memory beside its rows, which are about as large.
pub(crate) const FILE_BYTES_MAX: u64 = 4 << 30;
/// The maximum number of rows.
const ROWS_MAX: usize = 10_000_000;
/// How much of a file is read for its header. Only a long label needs more.
const USUAL_HEADER_BYTES: usize = 1 << 10;
/// How much of a file is read at once to count its rows.
const COUNTING_BUFFER_BYTES: usize = 64 << 10;

#[derive(Serialize, Deserialize)]
struct HeaderLine {
    format: String,
    version: u32,
    name: String,
    label: Option<String>,
    created_ms: i64,
    cluster_id: Option<String>,
    /// The number of lines that follow. Some stored files lack it.
    rows: Option<usize>,
}

impl HeaderLine {
    fn is_supported(&self) -> bool {
        self.format == FORMAT && (VERSION..=RETENTION_VERSION).contains(&self.version)
    }

    fn into_header(self) -> Header {
        let Self { name, label, created_ms, cluster_id, .. } = self;
        Header { name, label, created: Timestamp(created_ms), cluster_id }
    }
}

#[derive(Serialize, Deserialize)]
struct RowLine {
    #[serde(default)]
    cluster_id: Option<String>,
    group: String,
    #[serde(default)]
    group_type: Option<String>,
    #[serde(default)]
    state: Option<String>,
    #[serde(default)]
    captured: Option<String>,
    #[serde(default)]
    topic: Option<String>,
    #[serde(default)]
    topic_id: Option<String>,
    #[serde(default)]
    partition: Option<i32>,
    #[serde(default)]
    offset: Option<i64>,
    #[serde(default)]
    leader_epoch: Option<i32>,
    #[serde(default)]
    metadata: Option<String>,
    #[serde(default)]
    commit_time_ms: Option<i64>,
    #[serde(default)]
    expire_time_ms: Option<i64>,
    #[serde(default)]
    log_start: Option<i64>,
    #[serde(default)]
    log_end: Option<i64>,
    #[serde(default)]
    record_time_ms: Option<i64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    previous_record_time_ms: Option<i64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    fingerprints: Option<Marks>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    others_checksum: Option<u32>,
}

/// Writes a snapshot.
///
/// # Errors
/// If `out` fails, or a reader is too large for a line.
pub fn write(out: &mut dyn Write, snapshot: &Snapshot) -> io::Result<()> {
    let Header { name, label, created, cluster_id } = &snapshot.header;
    let header = HeaderLine {
        format: FORMAT.to_owned(),
        version: version_of(snapshot),
        name: name.clone(),
        label: label.clone(),
        created_ms: created.0,
        cluster_id: cluster_id.clone(),
        rows: Some(snapshot.rows.len() + snapshot.readers.len()),
    };
    writeln!(out, "{}", serde_json::to_string(&header)?)?;
    for row in &snapshot.rows {
        writeln!(out, "{}", serde_json::to_string(&to_line(row, cluster_id.as_ref()))?)?;
    }
    for reader in &snapshot.readers {
        let line = serde_json::to_string(reader)?;
        // A longer line could be written, but never read back.
        if line.len() as u64 > READER_BYTES_MAX {
            return Err(io::Error::other(format!(
                "{} needs more than {READER_BYTES_MAX} bytes",
                reader.address
            )));
        }
        writeln!(out, "{line}")?;
    }
    Ok(())
}

/// Returns the lowest version of the format that can hold this snapshot.
fn version_of(snapshot: &Snapshot) -> u32 {
    if !snapshot.readers.is_empty() {
        READERS_VERSION
    } else if !snapshot.kept_until().is_empty() {
        RETENTION_VERSION
    } else if snapshot.rows.iter().any(|row| row.is_share() && row.place.is_some()) {
        SHARE_VERSION
    } else {
        VERSION
    }
}

fn to_line(row: &Row, cluster_id: Option<&String>) -> RowLine {
    let place = row.place.as_ref();
    let committed = place.and_then(|place| place.committed.as_ref());
    RowLine {
        cluster_id: cluster_id.cloned(),
        group: row.group.clone(),
        group_type: row.kind.clone(),
        state: row.state.clone(),
        captured: Some(captured_name(row.captured).to_owned()),
        topic: place.map(|place| place.partition.topic.to_string()),
        topic_id: place.and_then(|place| place.topic_id.clone()),
        partition: place.map(|place| place.partition.partition.0),
        offset: committed.map(|committed| committed.offset.0),
        leader_epoch: committed.and_then(|committed| committed.leader_epoch).map(|epoch| epoch.0),
        metadata: committed.map(|committed| committed.metadata.clone()),
        commit_time_ms: place.and_then(|place| place.commit_time).map(|time| time.0),
        expire_time_ms: place.and_then(|place| place.expire_time).map(|time| time.0),
        log_start: place.and_then(|place| place.log_start).map(|offset| offset.0),
        log_end: place.and_then(|place| place.log_end).map(|offset| offset.0),
        record_time_ms: place.and_then(|place| place.record_time).map(|time| time.0),
        previous_record_time_ms: place.and_then(|place| place.previous_record_time).map(|time| time.0),
        fingerprints: place.and_then(|place| place.marks.clone()),
        others_checksum: row.others_checksum,
    }
}

/// Reads a snapshot. Its values may be spread over several lines.
///
/// # Errors
/// A description of the problem, with the line number.
pub fn read(input: &mut dyn BufRead) -> Result<Snapshot, String> {
    let text = input::read_from(input, FILE_BYTES_MAX).and_then(|bytes| input::decode(&bytes));
    let text = text.map_err(|error| error.to_string())?;
    let mut values = Values::new(&text);
    if !values.advance(LINE_BYTES_MAX)? {
        return Err("the file is empty".to_owned());
    }
    read_from_header(&mut values)
}

/// Returns the header and the number of rows, without parsing the rows. Returns `None` unless the file begins
/// and ends as [`write`] makes it.
pub(super) fn read_summary(file: &mut (impl Read + Seek)) -> Option<(Header, usize)> {
    let mut line = Vec::new();
    let mut start = BufReader::with_capacity(USUAL_HEADER_BYTES, file.by_ref().take(LINE_BYTES_MAX));
    start.read_until(b'\n', &mut line).ok()?;
    let header: HeaderLine = serde_json::from_slice(&line).ok()?;

    let mut end = [0; 2];
    file.seek(SeekFrom::End(-2)).and_then(|_| file.read_exact(&mut end)).ok()?;
    if !header.is_supported() || end != *b"}\n" {
        return None;
    }

    let rows = match header.rows {
        Some(stated) => stated,
        None => {
            file.seek(SeekFrom::Start(line.len() as u64)).ok()?;
            count_rows(file)?
        }
    };
    Some((header.into_header(), rows))
}

/// Counts the lines of a file from its position on. Returns `None` if one is not a whole row, as after an
/// edit.
fn count_rows(file: &mut impl Read) -> Option<usize> {
    let mut input = BufReader::with_capacity(COUNTING_BUFFER_BYTES, file.take(FILE_BYTES_MAX));
    let mut line = Vec::new();
    let mut rows = 0;
    while input.read_until(b'\n', &mut line).ok()? > 0 {
        if !line.starts_with(b"{") || !line.ends_with(b"}\n") {
            return None;
        }
        rows += 1;
        line.clear();
    }
    Some(rows)
}

/// Reads a snapshot whose header is the current value.
pub(crate) fn read_from_header(values: &mut Values<'_>) -> Result<Snapshot, String> {
    let header: HeaderLine = values.parse("invalid snapshot header: ")?;
    if !header.is_supported() {
        let line = values.first_line();
        let HeaderLine { format, version, .. } = header;
        return Err(format!(
            "line {line}: unsupported format {format} {version}; expected {FORMAT} {VERSION} to {RETENTION_VERSION}"
        ));
    }
    let has_readers = header.version == READERS_VERSION;
    let rows = header.rows;
    let mut snapshot = Snapshot { header: header.into_header(), ..Snapshot::default() };

    let comments_above = values.comments;
    let line_bytes_max = if has_readers { READER_BYTES_MAX } else { LINE_BYTES_MAX };
    while values.advance(line_bytes_max)? {
        if has_readers {
            snapshot.readers.push(values.parse("")?);
        } else {
            let row = to_row(values.parse("")?);
            snapshot.rows.push(row.map_err(|error| format!("line {}: {error}", values.first_line()))?);
        }
        if snapshot.rows.len() + snapshot.readers.len() > ROWS_MAX {
            return Err(format!("the file has too many rows; the limit is {ROWS_MAX}"));
        }
    }

    let row_count = snapshot.rows.len() + snapshot.readers.len() + (values.comments - comments_above);
    if let Some(stated) = rows
        && row_count < stated
    {
        return Err(format!(
            "the file has only {row_count} of its {stated} rows, so it is cut short; get a whole copy, \
             or if you have removed rows on purpose, correct \"rows\" in its header"
        ));
    }

    // A row that was turned into a comment should leave its offset alone, but a restore of the whole group
    // would delete that offset.
    if values.comments > comments_above {
        for row in snapshot.rows.iter_mut().filter(|row| row.place.is_some()) {
            row.captured = Captured::Partitions;
        }
    }
    check_conflicts(&snapshot)?;
    Ok(snapshot)
}

/// Converts a line of the file to a row, and refuses impossible values.
fn to_row(line: RowLine) -> Result<Row, String> {
    let place = match (line.topic, line.partition) {
        (None, None) => None,
        (Some(topic), Some(partition)) if partition >= 0 => {
            let committed = match line.offset {
                None => None,
                Some(offset) if offset >= 0 => Some(Committed {
                    offset: Offset(offset),
                    // Kafka writes -1 for "no leader epoch".
                    leader_epoch: line.leader_epoch.filter(|epoch| *epoch >= 0).map(LeaderEpoch),
                    metadata: line.metadata.unwrap_or_default(),
                }),
                Some(offset) => return Err(format!("invalid offset {offset}")),
            };
            Some(Place {
                partition: TopicPartition::new(topic, PartitionIndex(partition)),
                topic_id: line.topic_id,
                committed,
                commit_time: line.commit_time_ms.map(Timestamp),
                expire_time: line.expire_time_ms.map(Timestamp),
                log_start: line.log_start.map(Offset),
                log_end: line.log_end.map(Offset),
                record_time: line.record_time_ms.map(Timestamp),
                previous_record_time: line.previous_record_time_ms.map(Timestamp),
                marks: line.fingerprints.map(Marks::checked).transpose()?,
            })
        }
        _ => return Err("specify both topic and partition, or neither".to_owned()),
    };

    // If `captured` is missing, the file may lack partitions of the group.
    let is_whole = line.captured.as_deref() == Some(captured_name(Captured::Group));
    let captured = if is_whole { Captured::Group } else { Captured::Partitions };
    Ok(Row {
        group: line.group,
        kind: line.group_type,
        state: line.state,
        captured,
        others_checksum: line.others_checksum,
        place,
    })
}

fn captured_name(captured: Captured) -> &'static str {
    match captured {
        Captured::Group => "group",
        Captured::Partitions => "partitions",
    }
}

/// Refuses two rows of one partition with different offsets, because one of them would be lost.
fn check_conflicts(snapshot: &Snapshot) -> Result<(), String> {
    let mut seen: BTreeMap<(&str, &TopicPartition), &Option<Committed>> = BTreeMap::new();
    for row in &snapshot.rows {
        let Some(place) = &row.place else { continue };
        let other = seen.insert((&row.group, &place.partition), &place.committed);
        if other.is_some_and(|other| *other != place.committed) {
            return Err(format!("conflicting rows for {} {}", row.group, place.partition));
        }
    }
    Ok(())
}

#[cfg(test)]
#[path = "lines_tests.rs"]
mod tests;
