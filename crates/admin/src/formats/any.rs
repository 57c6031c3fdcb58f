//! A file of offsets in any of the supported formats, which is detected from the content.

use std::collections::BTreeMap;
use std::io::{BufRead, ErrorKind};
use std::path::Path;

use milepost_client::TopicPartition;
use milepost_model::Offset;

use super::{Rows, first_line, kafka_csv, rpk, table, text};
use crate::snapshot::{self, Snapshot};
use crate::words::shown_name;

/// The content of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OffsetFile {
    /// Our own format.
    Snapshot(Snapshot),
    /// Rows in the format of another tool.
    Rows(Rows),
}

/// The path that means standard input.
const STANDARD_INPUT: &str = "-";
/// The maximum size of a file with rows, which is in memory as a whole. That is enough for millions of rows.
const FILE_BYTES_MAX: usize = 256 << 20;
/// The maximum length of a line in it. Names have at most 32 KiB.
const LINE_BYTES_MAX: usize = 1 << 20;
/// The byte order mark of UTF-8.
const MARK: &[u8] = "\u{feff}".as_bytes();

/// Reads a file, or standard input if the path is `-`.
///
/// # Errors
/// A description of the problem.
pub fn read(path: &Path) -> Result<OffsetFile, String> {
    if path == Path::new(STANDARD_INPUT) {
        return parse(&mut std::io::stdin().lock()).map_err(|why| format!("standard input: {why}"));
    }
    let file = std::fs::File::open(path).map_err(|error| format!("{}: {error}", path.display()))?;
    parse(&mut std::io::BufReader::new(file)).map_err(|why| format!("{}: {why}", path.display()))
}

fn of_groups(snapshot: Snapshot) -> Result<OffsetFile, String> {
    if snapshot.readers.is_empty() {
        return Ok(OffsetFile::Snapshot(snapshot));
    }
    Err("this is a snapshot of addresses; use group snapshot restore".to_owned())
}

/// Our own format has lines that begin with a brace. There may be many, so they are read one by one.
fn parse(input: &mut dyn BufRead) -> Result<OffsetFile, String> {
    let begin = input.fill_buf().map_err(|error| error.to_string())?;
    let mark = if begin.starts_with(MARK) { MARK.len() } else { 0 };
    if begin[mark..].trim_ascii_start().starts_with(b"{") {
        input.consume(mark);
        return of_groups(snapshot::read(input)?);
    }
    let text = text::decode(&read_bounded(input, FILE_BYTES_MAX)?)?;
    let mut begin = text.as_str();
    while !begin.is_empty() && (kafka_csv::is_comment(begin) || table::is_remark(first_line(begin))) {
        begin = &begin[first_line(begin).len()..];
    }
    let first = first_line(begin);
    if first.is_empty() {
        return Err("the file is empty".to_owned());
    }
    if first.trim_start().starts_with('{') {
        return of_groups(snapshot::read(&mut begin.as_bytes())?);
    }
    match kafka_csv::separator(begin) {
        Some(separator) => apart(kafka_csv::read(&text, separator)?),
        None if table::is_headings(first) => apart(table::read(&text)?),
        None => apart(rpk::read(&text)?),
    }
}

/// Reads all of the input. What has no lines is refused long before `max_bytes`.
fn read_bounded(input: &mut dyn BufRead, max_bytes: usize) -> Result<Vec<u8>, String> {
    let (mut bytes, mut line_start) = (Vec::new(), 0);
    loop {
        let piece = match input.fill_buf() {
            Ok([]) => return Ok(bytes),
            Ok(piece) => piece,
            Err(error) if error.kind() == ErrorKind::Interrupted => continue,
            Err(error) => return Err(error.to_string()),
        };
        let count = piece.len();
        if bytes.len() + count > max_bytes {
            return Err(format!("the file is too large; the limit is {max_bytes} bytes, so split it"));
        }
        if let Some(end) = piece.iter().rposition(|byte| matches!(byte, b'\n' | b'\r')) {
            line_start = bytes.len() + end + 1;
        }
        bytes.extend_from_slice(piece);
        input.consume(count);
        if bytes.len() - line_start > LINE_BYTES_MAX {
            return Err(format!("a line is too long; the limit is {LINE_BYTES_MAX} bytes"));
        }
    }
}

/// Refuses rows of one partition with different offsets, because one of them would be lost. Also refuses a mixture of rows with
/// and without a group, because their groups are unclear.
fn apart(read: Rows) -> Result<OffsetFile, String> {
    let rows = &read.rows;
    if rows.iter().any(|row| row.group.is_some()) && rows.iter().any(|row| row.group.is_none()) {
        return Err("some rows have a group and others do not".to_owned());
    }
    let mut seen: BTreeMap<(Option<&str>, &TopicPartition), Offset> = BTreeMap::new();
    for row in rows {
        match seen.insert((row.group.as_deref(), &row.partition), row.offset) {
            Some(other) if other != row.offset => {
                let (partition, offset) = (&row.partition, row.offset);
                let group =
                    row.group.as_ref().map_or_else(String::new, |group| format!("{} ", shown_name(group)));
                return Err(format!("conflicting rows for {group}{partition}: {other} and {offset}"));
            }
            _ => {}
        }
    }
    Ok(OffsetFile::Rows(read))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_format_is_detected_from_the_content() {
        let ours = "{\"format\":\"milepost-offsets\",\"version\":1,\"name\":\"n\",\"created_ms\":0}\n";
        assert!(matches!(parse(&mut ours.as_bytes()), Ok(OffsetFile::Snapshot(_))));
        for text in ["t,0,5\n", "g,t,0,5\n", "\nt 0 5\n"] {
            let Ok(OffsetFile::Rows(Rows { rows, .. })) = parse(&mut text.as_bytes()) else {
                panic!("{text:?}")
            };
            assert_eq!(rows[0].offset.0, 5);
        }
        for text in ["#pay,t,0,5\n", "# by hand\r\n#pay,t,0,5", "# by hand\rt 0 5\r", "# by hand\rt,0,5\r"] {
            let Ok(OffsetFile::Rows(Rows { rows, comments })) = parse(&mut text.as_bytes()) else {
                panic!("{text:?}")
            };
            assert_eq!((rows.len(), comments), (1, text.matches("by hand").count()), "{text:?}");
        }
        for text in ["", "\n", "# nothing\n"] {
            assert_eq!(parse(&mut text.as_bytes()), Err("the file is empty".to_owned()));
        }
    }

    #[test]
    fn a_byte_order_mark_hides_no_row_of_any_format() {
        let ours = "{\"format\":\"milepost-offsets\",\"version\":1,\"name\":\"n\",\"created_ms\":0}\n";
        assert!(matches!(parse(&mut format!("\u{feff}{ours}").as_bytes()), Ok(OffsetFile::Snapshot(_))));
        for text in [
            "t,0,5\nt,1,5\n",
            "# by hand\nt 0 5\nt 1 5\n",
            "\nTOPIC  PARTITION  COMMITTED\nt      0          5\nt      1          5\n",
            "TOPIC;PARTITION;COMMITTED\nt;0;5\nt;1;5\n",
        ] {
            let plain = parse(&mut text.as_bytes()).unwrap();
            let OffsetFile::Rows(Rows { rows, .. }) = &plain else { panic!("{text:?}") };
            assert_eq!((rows.len(), &*rows[0].partition.topic), (2, "t"), "{text:?}");
            let units: Vec<u8> =
                format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect();
            for marked in [format!("\u{feff}{text}").into_bytes(), units] {
                assert_eq!(parse(&mut marked.as_slice()).as_ref(), Ok(&plain), "{text:?}");
            }
        }
    }

    #[test]
    fn input_without_an_end_is_refused_early() {
        let endless = |byte| std::io::BufReader::new(std::io::repeat(byte));
        assert_eq!(parse(&mut endless(0)), Err("a line is too long; the limit is 1048576 bytes".to_owned()));
        assert!(
            read_bounded(&mut endless(b'\n'), 2 << 20).unwrap_err().contains("the limit is 2097152 bytes")
        );
    }

    #[test]
    fn conflicting_rows_for_a_partition_are_refused() {
        for (text, words) in [
            ("t,0,5\nt,1,5\nt,0,6\n", "conflicting rows for t-0: 5 and 6"),
            ("g,t,0,5\nh,t,0,7\ng,t,0,6\n", "conflicting rows for g t-0: 5 and 6"),
            ("t,0,5\ng,t,0,6\n", "some rows have a group and others do not"),
            ("t 0 5\nt 0 6\n", "conflicting rows for t-0: 5 and 6"),
        ] {
            assert_eq!(parse(&mut text.as_bytes()), Err(words.to_owned()));
        }
        assert!(parse(&mut "t 0 5\nt 0 5\n".as_bytes()).is_ok());
    }
}
