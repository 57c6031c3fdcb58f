//! A file of offsets in any of the supported formats, which is detected from the content.

use std::collections::BTreeMap;
use std::io::{BufRead, ErrorKind};
use std::path::Path;

use milepost_client::TopicPartition;
use milepost_model::Offset;
use milepost_properties::input;

use super::{OffsetFile, OffsetRow, first_line, is_commented, json, kafka_csv, rpk, table};
use crate::snapshot;
use crate::words::shown_name;

/// The path that means standard input.
const STANDARD_INPUT: &str = "-";
/// The maximum size of a file with rows, which is in memory as a whole. That is enough for millions of rows.
const FILE_BYTES_MAX: usize = 256 << 20;
/// The maximum length of a line in such a file. Names have at most 32 KiB.
const LINE_BYTES_MAX: usize = 1 << 20;
/// How many lines with content are examined to detect the format.
const DETECTION_LINES_MAX: usize = 20;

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

/// Reads offsets in any format. Refuses conflicting rows, and snapshots of other systems than Kafka.
fn parse(input: &mut dyn BufRead) -> Result<OffsetFile, String> {
    match read_any(input)? {
        OffsetFile::Rows(rows) => {
            check_conflicts(&rows.rows)?;
            Ok(OffsetFile::Rows(rows))
        }
        OffsetFile::Snapshot(snapshot) if snapshot.readers.is_empty() => Ok(OffsetFile::Snapshot(snapshot)),
        OffsetFile::Snapshot(_) => {
            Err("this is a snapshot of addresses; use group snapshot restore".to_owned())
        }
    }
}

/// Detects the format of the input from its content, and reads it.
fn read_any(input: &mut dyn BufRead) -> Result<OffsetFile, String> {
    let head = input.fill_buf().map_err(|error| error.to_string())?;
    match head {
        // These are the signatures of ZIP, which includes .xlsx, and of the older .xls.
        [b'P', b'K', 3, 4, ..] | [0xd0, 0xcf, 0x11, 0xe0, ..] => {
            return Err("this is a workbook or an archive; save the sheet as CSV".to_owned());
        }
        [0x1f, 0x8b, ..] => return Err("the file is compressed with gzip; decompress it".to_owned()),
        _ => {}
    }

    // An export may be larger than the other formats, and JSON may have all its values in one line.
    let first_sign = head.iter().find(|byte| byte.is_ascii_graphic());
    let bytes = if matches!(first_sign, Some(b'{' | b'[')) {
        input::read_from(input, snapshot::FILE_BYTES_MAX).map_err(|error| error.to_string())?
    } else {
        read_bounded(input, FILE_BYTES_MAX)?
    };
    let text = input::decode(&bytes).map_err(|error| error.to_string())?;
    drop(bytes);

    if json::begins(&text) {
        return json::read(&text);
    }
    let rows = match detect(&text)? {
        Format::Json => return json::read(&text),
        Format::Csv(separator) => kafka_csv::read(&text, separator),
        Format::Table => table::read(&text),
        Format::Rpk => rpk::read(&text),
    };
    rows.map(OffsetFile::Rows)
}

enum Format {
    Json,
    Csv(char),
    Table,
    Rpk,
}

/// Detects the format from the first line that is valid in any format. Invalid lines before it, such as a
/// title or a wrong first row, then get their error from the reader of the file's real format.
fn detect(text: &str) -> Result<Format, String> {
    if let Some(separator) = kafka_csv::declared_separator(text) {
        return Ok(Format::Csv(separator));
    }

    let mut rest = text;
    let mut unclear = Vec::new();
    while !rest.is_empty() && unclear.len() < DETECTION_LINES_MAX {
        let line = first_line(rest);
        if !is_commented(line) && !table::is_remark(line) {
            if let Some(separator) = kafka_csv::proven_separator(rest) {
                return Ok(Format::Csv(separator));
            } else if json::begins(rest) {
                return Ok(Format::Json);
            } else if table::is_headings(line) && !line.contains('|') {
                return Ok(Format::Table);
            } else if rpk::is_row(line) {
                return Ok(Format::Rpk);
            }
            unclear.push(line.trim_end());
        }
        rest = &rest[line.len()..];
    }
    guess(&unclear)
}

/// Returns the format that these invalid lines resemble. The reader of that format then says what is wrong
/// with them.
fn guess(lines: &[&str]) -> Result<Format, String> {
    let Some(first) = lines.first() else { return Err("the file is empty".to_owned()) };
    if lines.iter().any(|line| matches!(*line, "groups:" | "rows:" | "events:")) {
        Err("this is YAML; print the offsets with --format json or --format csv".to_owned())
    } else if let Some(separator) = lines.iter().copied().find_map(kafka_csv::separator) {
        Ok(Format::Csv(separator))
    } else if first.contains('|') {
        Err("the fields are separated by \"|\"; use commas, or begin the file with the line sep=|".to_owned())
    } else if let Some(separator) = [',', ';'].into_iter().find(|separator| first.contains(*separator)) {
        Ok(Format::Csv(separator))
    } else if first.split_whitespace().count() == 3 {
        Ok(Format::Rpk)
    } else {
        Err("unknown format; expected an export, JSON, CSV with GROUP,TOPIC,PARTITION,OFFSET, a table with these \
             headings, or lines with TOPIC PARTITION OFFSET"
            .to_owned())
    }
}

/// Reads all of the input, up to `max_bytes`. Input without line ends, such as binary data, is refused much
/// earlier.
fn read_bounded(input: &mut dyn BufRead, max_bytes: usize) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    let mut line_start = 0;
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

/// Refuses rows of one partition with different offsets, because one of them would be lost. Also refuses a
/// mixture of rows with and without a group, because their groups are unclear.
fn check_conflicts(rows: &[OffsetRow]) -> Result<(), String> {
    if rows.iter().any(|row| row.group.is_some()) && rows.iter().any(|row| row.group.is_none()) {
        return Err("some rows have a group and others do not".to_owned());
    }

    let mut seen: BTreeMap<(Option<&str>, &TopicPartition), Offset> = BTreeMap::new();
    for OffsetRow { group, partition, offset } in rows {
        if let Some(other) = seen.insert((group.as_deref(), partition), *offset)
            && other != *offset
        {
            let group = group.as_ref().map_or_else(String::new, |group| format!("{} ", shown_name(group)));
            return Err(format!("conflicting rows for {group}{partition}: {other} and {offset}"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::formats::Rows;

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
        for text in
            ["[pay],t,0,5\n", "# by hand\r\n\"#pay\",t,0,5", "# by hand\rt 0 5\r", "# by hand\rt,0,5\r"]
        {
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

    /// The rows as CSV, and the number of comments.
    fn rows_of(text: &str) -> (String, usize) {
        let read = parse(&mut text.as_bytes());
        let Ok(OffsetFile::Rows(Rows { rows, comments })) = read else { panic!("{text:?}: {read:?}") };
        let mut out = Vec::new();
        kafka_csv::write(&mut out, &rows).unwrap();
        (String::from_utf8(out).unwrap(), comments)
    }

    #[test]
    fn a_commented_row_is_a_comment_in_every_format() {
        for text in [
            "#g,t,1,5\ng,t,0,5\n",
            "#group,topic,offset,partition\n#g,t,5,1\ng,t,5,0\n",
            "GROUP  TOPIC  PARTITION  COMMITTED\ng      t      0          5\n#g      t      1          5\n",
            "#{\"group\":\"h\"}\n{\"group\":\"g\",\"topic\":\"t\",\"partition\":0,\"offset\":5}",
        ] {
            assert_eq!(rows_of(text), ("g,t,0,5\n".to_owned(), 1), "{text:?}");
        }
    }

    #[test]
    fn a_declared_separator_and_json_with_rows_are_read() {
        for text in [
            "sep=;\r\ng;t;0;5\r\n",
            "\u{feff}\"sep=|\"\nGroup|Topic|Partition|Offset\ng|t|0|5\n",
            "sep=\t\ng\tt\t0\t5\n",
            r#"[{"groupId": "g", "topic": "t", "partition": 0, "offset": "5"}]"#,
            r#"{"groups": [{"group": "g", "partitions": [
                {"topic": "t", "partition": 0, "offset": 5}, {"topic": "t", "partition": 1, "offset": null}]}]}"#,
        ] {
            assert_eq!(rows_of(text), ("g,t,0,5\n".to_owned(), 0), "{text:?}");
        }
    }

    #[test]
    fn an_export_in_an_array_is_the_same_export() {
        let header = r#"{"format":"milepost-offsets","version":1,"name":"n","created_ms":0}"#;
        let row = r#"{"group":"g","topic":"t","partition":0,"offset":5,"previous_record_time_ms":7}"#;
        let plain = parse(&mut format!("{header}\n{row}\n").as_bytes()).unwrap();
        assert_eq!(parse(&mut format!("[\n  {header},\n  {row}\n]\n").as_bytes()), Ok(plain));
    }

    #[test]
    fn a_rejection_names_the_cause() {
        for (text, words) in [
            ("sep=;\ng;t;0;x\n", "line 2: invalid offset \"x\""),
            ("Offsets of Monday\ng,t,0,5\n", "a title or a note, put # before it"),
            ("Monday\nTOPIC  PARTITION  OFFSET\n", "line 1: expected the headings of the table"),
            ("Where,,,\n", "put # before it"),
            ("Who,Where,,What\ng,t,0,5\n", "put # before it"),
            ("// from the console\n{\"groups\": []}", "line 1: invalid JSON"),
            ("t,0\n", "line 1: found 2 fields"),
            ("t 0 1,500\nt 1 5\n", "line 1: invalid offset \"1,500\""),
            ("g|t|0|5\n", "separated by \"|\""),
            ("version: 1\ngroups:\n- group: g\n", "this is YAML"),
            ("PK\u{3}\u{4}", "save the sheet as CSV"),
            ("g\0,\0t\0", "line 1 is not valid text; save the file as UTF-8"),
            ("hello\n", "unknown format"),
            (r#"{"groups": [{"group": "g"}]}"#, "line 1: .groups[0]: expected the fields topic, partition"),
            (r#"{"gruppe": "g", "topic": "t", "partition": 0, "offset": 5}"#, "unknown column \"gruppe\""),
            (r#"{"topic": "t", "partition": 0, "offset": 5.5}"#, "invalid offset \"5.5\""),
            (r#"{"at_ms": null, "events": []}"#, "this is a history"),
            (r#"[{"format": "milepost-offsets"}]"#, "element 1: invalid snapshot header"),
            (r#"[{"format": "milepost-offsets"}] {}"#, "a value follows the array"),
            (r#"[] {"format": "milepost-offsets"}"#, "must be the first value"),
        ] {
            let error = parse(&mut text.as_bytes()).unwrap_err();
            assert!(error.contains(words), "{text:?}: {error}");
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
            ("t,0,5\nt,1,5\nt,0,6\n", "conflicting rows for t:0: 5 and 6"),
            ("g,t,0,5\nh,t,0,7\ng,t,0,6\n", "conflicting rows for g t:0: 5 and 6"),
            ("t,0,5\ng,t,0,6\n", "some rows have a group and others do not"),
            ("t 0 5\nt 0 6\n", "conflicting rows for t:0: 5 and 6"),
        ] {
            assert_eq!(parse(&mut text.as_bytes()), Err(words.to_owned()));
        }
        assert!(parse(&mut "t 0 5\nt 0 5\n".as_bytes()).is_ok());
    }
}
