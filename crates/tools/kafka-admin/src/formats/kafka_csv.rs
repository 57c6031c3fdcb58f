//! The CSV of `kafka-consumer-groups --export` and `--from-file`: `topic,partition,offset` for one group, or
//! `group,topic,partition,offset`, without headings. Names with blanks, commas and similar characters are in
//! quotes, and so are long names. Blanks outside of quotes are part of the name too, unless other fields of
//! the row have some.
//!
//! Files from spreadsheets with semicolons or tabs, and tables with headings, are accepted as well.

use std::borrow::Cow;
use std::io::Write;

use super::columns::{self, Columns};
use super::{OffsetRow, Rows, TITLE_HINT, add_row, first_line, is_commented, lines, parse_row};
use crate::words::counted;

/// Kafka's tool puts all longer names into quotes. It counts in UTF-16.
const PLAIN_UNITS_MAX: usize = 24;
/// A row has a topic, a partition and an offset.
const FIELDS_MIN: usize = 3;
/// The possible separators, and the number of fields that proves one. Three fields with tabs are text of rpk.
const SEPARATORS: [(char, usize); 3] = [(',', FIELDS_MIN), (';', FIELDS_MIN), ('\t', FIELDS_MIN + 1)];

/// Returns the first separator that splits the first record of a text into enough fields for a row.
pub(super) fn separator(text: &str) -> Option<char> {
    for (separator, fields_min) in SEPARATORS {
        if split_record(text, separator).is_ok_and(|(fields, _)| fields.len() >= fields_min) {
            return Some(separator);
        }
    }
    None
}

/// Returns the separator that the first line declares for Excel, as in `sep=;`.
pub(super) fn declared_separator(text: &str) -> Option<char> {
    let line = first_line(text).trim_end_matches(['\n', '\r']).trim_matches('"');
    let (key, value) = line.split_once('=')?;
    let separator = value.chars().next()?;
    let has_nothing_else = value.chars().all(|letter| letter == separator || letter == ' ');
    if key.eq_ignore_ascii_case("sep") && has_nothing_else { Some(separator) } else { None }
}

/// Returns the separator with which the first record is a valid row, or headings. Headings count in a comment
/// too, because the order of the columns depends on them.
pub(super) fn proven_separator(text: &str) -> Option<char> {
    let separator = separator(text)?;
    let (fields, _) = split_record(text, separator).ok()?;
    let fields: Vec<&str> = fields.iter().map(AsRef::as_ref).collect();

    let is_valid_row = !is_commented(text) && row_without_headings(&fields).is_ok();
    if is_valid_row || columns::are_headings(&fields) { Some(separator) } else { None }
}

/// Reads rows with or without a group, or below headings.
///
/// # Errors
/// A description of the problem, with the line number.
pub fn read(text: &str, separator: char) -> Result<Rows, String> {
    let mut reader = CsvReader { separator, line: 1, columns: None, read: Rows::default() };
    let mut rest = text;
    while !rest.is_empty() {
        let length = if reader.line == 1 && declared_separator(rest).is_some() {
            first_line(rest).len()
        } else if is_commented(rest) {
            reader.take_comment(rest)?
        } else {
            reader.take_record(rest)?
        };
        reader.line += lines(&rest[..length]).count();
        rest = &rest[length..];
    }
    Ok(reader.read)
}

/// The state of [`read`].
struct CsvReader {
    separator: char,
    /// The number of the current line.
    line: usize,
    /// The columns by the latest headings, if there were any.
    columns: Option<Columns>,
    read: Rows,
}

impl CsvReader {
    /// Takes the comment in the first line of `text`, and returns its length in bytes.
    fn take_comment(&mut self, text: &str) -> Result<usize, String> {
        let comment = first_line(text);
        let fields = split_record(comment, self.separator).map(|(fields, _)| fields).unwrap_or_default();
        let fields: Vec<&str> = fields.iter().map(AsRef::as_ref).collect();

        // The first headings count even in a comment, because the order of the columns depends on them.
        if self.columns.is_none() && fields.len() >= FIELDS_MIN && columns::are_headings(&fields) {
            self.columns = Columns::from_headings(&fields).map_err(|why| self.at_line(&why))?;
        } else {
            self.read.comments += 1;
        }
        Ok(comment.len())
    }

    /// Takes the first record of `text`, and returns its length in bytes. The record may be a row, headings,
    /// a comment or empty.
    fn take_record(&mut self, text: &str) -> Result<usize, String> {
        let (fields, length) = split_record(text, self.separator).map_err(|why| self.at_line(&why))?;
        let mut fields: Vec<&str> = fields.iter().map(AsRef::as_ref).collect();

        // Blanks around a group are usually part of its name. But if a topic or a number has some too, they
        // only align the columns.
        let has_padding = fields[1..].iter().any(|field| field.trim() != *field);
        if self.columns.is_none() && !text.starts_with('"') && has_padding {
            fields[0] = fields[0].trim();
        }

        if let Some(columns) = Columns::from_headings(&fields).map_err(|why| self.at_line(&why))? {
            self.columns = Some(columns);
            return Ok(length);
        }

        let has_only_first_field = fields[1..].iter().all(|field| field.trim().is_empty());
        if has_only_first_field && is_commented(fields[0]) {
            // A spreadsheet has put the comment into quotes.
            self.read.comments += 1;
            return Ok(length);
        }
        if has_only_first_field && fields[0].trim().is_empty() {
            return Ok(length);
        }

        let row = match self.columns {
            Some(columns) => columns.row(&fields),
            None => row_without_headings(&fields).map(Some),
        };
        let row = row.map_err(|why| {
            let looks_like_title =
                has_only_first_field || !fields.iter().any(|field| field.contains(char::is_numeric));
            if looks_like_title { format!("{why}; {TITLE_HINT}") } else { why }
        });
        add_row(&mut self.read.rows, self.line, row)?;
        Ok(length)
    }

    fn at_line(&self, why: &str) -> String {
        format!("line {}: {why}", self.line)
    }
}

/// Converts a row by the number and order of its fields.
fn row_without_headings(fields: &[&str]) -> Result<OffsetRow, String> {
    // Spreadsheets write empty fields at the end of a line.
    let filled = fields.iter().rposition(|field| !field.is_empty()).map_or(0, |last| last + 1);
    match &fields[..filled] {
        [topic, partition, offset] => parse_row(None, topic, partition, offset),
        [group, topic, partition, offset] => parse_row(Some(group), topic, partition, offset),
        other => Err(format!(
            "found {}, expected TOPIC,PARTITION,OFFSET or GROUP,TOPIC,PARTITION,OFFSET",
            counted(other.len(), "field")
        )),
    }
}

/// Splits the first record into its fields, and returns its length in bytes. It may have several lines,
/// because a name in quotes may contain any character.
///
/// The crate `csv` would silently yield other groups: it adds the blanks that align a column to a name in
/// quotes, and it joins two rows if the first one lacks its closing quote.
fn split_record(text: &str, separator: char) -> Result<(Vec<Cow<'_, str>>, usize), String> {
    let mut fields = Vec::new();
    let mut rest = text;
    loop {
        let (field, after) = match rest.strip_prefix('"') {
            Some(inside) => read_quoted(inside)?,
            None => {
                let end = rest.find([separator, '\n', '\r']).unwrap_or(rest.len());
                (Cow::Borrowed(&rest[..end]), &rest[end..])
            }
        };
        fields.push(field);
        if let Some(next_field) = after.strip_prefix(separator) {
            rest = next_field;
            continue;
        }

        // The last field must be followed by a line end, or by the end of the text.
        if after.is_empty() {
            return Ok((fields, text.len()));
        }
        let Some(next_record) = after.strip_prefix("\r\n").or_else(|| after.strip_prefix(['\n', '\r']))
        else {
            return Err("unexpected text after a closing quote".to_owned());
        };
        return Ok((fields, text.len() - next_record.len()));
    }
}

/// Reads a name after its opening quote. Also returns the text after the closing one.
fn read_quoted(mut rest: &str) -> Result<(Cow<'_, str>, &str), String> {
    let mut name = Cow::Borrowed("");
    loop {
        let (part, after) = rest.split_once('"').ok_or("missing closing quote")?;
        name += part;
        // Two quotes in a row stand for one quote in the name.
        match after.strip_prefix('"') {
            Some(next) => {
                name += "\"";
                rest = next;
            }
            // Blanks after the closing quote are not part of the name, and may stand before the separator.
            None => return Ok((name, after.trim_start_matches(' '))),
        }
    }
}

/// Writes rows in the same way as Kafka's tool, with the group if they have one.
///
/// # Errors
/// If `out` fails.
pub fn write(out: &mut dyn Write, rows: &[OffsetRow]) -> std::io::Result<()> {
    for row in rows {
        if let Some(group) = &row.group {
            write!(out, "{},", quote_if_needed(group))?;
        }
        writeln!(
            out,
            "{},{},{}",
            quote_if_needed(&row.partition.topic),
            row.partition.partition,
            row.offset
        )?;
    }
    Ok(())
}

/// Returns a name, in quotes if Kafka's tool would quote it.
fn quote_if_needed(name: &str) -> Cow<'_, str> {
    // Blanks, quotes, `#` and control characters all come before the comma in ASCII.
    let is_plain = |letter: char| letter > ',' && letter != '\\';
    if name.encode_utf16().count() <= PLAIN_UNITS_MAX && name.chars().all(is_plain) {
        return Cow::Borrowed(name);
    }
    Cow::Owned(format!("\"{}\"", name.replace('"', "\"\"")))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The output of Kafka 4.4.0 for these groups, each at offset 2 of orders:0.
    const KAFKA: &str = include_str!("fixtures/export.csv");
    const GROUPS: [&str; 20] = [
        "pay",
        "pay ",
        " pay",
        "a,b",
        "a b",
        "a\"b",
        "#x",
        "a;b",
        "a'b",
        "",
        "it-is",
        "a+b",
        "aaaaaaaaaaaaaaaaaaaaaaaa",
        "aaaaaaaaaaaaaaaaaaaaaaaaa",
        "😀aaaaaaaaaaaaaaaaaaaaaaa",
        "a\nb",
        "a\tb",
        "é",
        "a\\b",
        "a/b:c",
    ];

    fn groups(text: &str) -> Vec<String> {
        let rows = read(text, ',').unwrap().rows;
        rows.into_iter().map(|row| row.group.unwrap_or_else(|| "none".to_owned())).collect()
    }

    #[test]
    fn names_are_written_and_read_as_by_kafkas_tool() {
        assert_eq!(groups(KAFKA), GROUPS);
        let mut out = Vec::new();
        write(&mut out, &read(KAFKA, ',').unwrap().rows).unwrap();
        assert_eq!(String::from_utf8(out).unwrap(), KAFKA);
    }

    #[test]
    fn blanks_that_align_the_columns_are_not_part_of_a_name() {
        assert_eq!(groups(" pay  , orders, 0, 2\n\"pay \", orders, 0, 2\n"), ["pay", "pay "]);
    }

    #[test]
    fn blanks_are_part_of_a_name_with_and_without_quotes() {
        // The results of Kafka's own reader.
        for (text, group) in [
            ("pay ,orders,0,2", "pay "),
            (" pay,orders,0,2", " pay"),
            ("\"pay \",orders,0,2", "pay "),
            (" \"pay \",orders,0,2", " \"pay \""),
            ("\"pay \" ,orders,0,2", "pay "),
            ("a\"b,orders,0,2", "a\"b"),
            ("pay,orders,\"0\", 2 ", "pay"),
            ("pay,orders,0,2,", "pay"),
            ("\"\",orders,0,2", ""),
            ("'pay',orders,0,2", "'pay'"),
        ] {
            assert_eq!(groups(text), [group], "{text:?}");
        }
    }

    #[test]
    fn rows_of_a_single_group_need_no_group_column() {
        let text = "orders,0,5\norders,1,6\n\"a-topic.with_a-very.long-name\",0,2\n";
        let rows = read(text, ',').unwrap().rows;
        assert_eq!((rows.len(), rows[1].offset.0, rows[1].partition.partition.0), (3, 6, 1));
        let mut out = Vec::new();
        write(&mut out, &rows).unwrap();
        assert_eq!(String::from_utf8(out).unwrap(), text);
    }

    #[test]
    fn headings_comments_and_other_separators_are_accepted() {
        for (text, separator) in [
            ("group,topic,partition,offset\r\ng,t,0,5\r\n", ','),
            ("Group;Topic;Partition;Current offset\ng;t;0;5\n", ';'),
            ("g;t;0;5;;\n", ';'),
            ("g\tt\t0\t5\n", '\t'),
            ("TOPIC,LAG,COMMITTED,PARTITION,GROUP\nt,3,5,0,g\nt,3,-,1,g\n", ','),
            ("# kept on monday\ng,t,0,5\n\n#t,1,5\n", ','),
            ("#group,topic,offset,partition\ng,t,5,0\n", ','),
        ] {
            assert_eq!(text.lines().find_map(proven_separator), Some(separator), "{text:?}");
            let rows = read(text, separator).unwrap().rows;
            assert_eq!(rows, [parse_row(Some("g"), "t", "0", "5").unwrap()], "{text:?}");
        }
        assert_eq!(groups("GROUP,TOPIC,PARTITION,COMMITTED\n\"#x\",t,0,5\n"), ["#x"]);
    }

    #[test]
    fn a_commented_row_is_a_comment() {
        for (text, expected, comments) in [
            ("\"#pay\",orders,0,2\n", ["#pay"].as_slice(), 0),
            ("pay,orders,0,2\n#pay,orders,1,3\n # pay,orders,2,3\n", &["pay"], 2),
            ("group,topic,partition,offset\n#pay,orders,1,3\npay,orders,0,2\n", &["pay"], 1),
            ("\"# one, two\",,,\npay,orders,0,2\n", &["pay"], 1),
            ("# by hand\rpay,orders,0,2\r#, \"open\rzed,orders,0,2", &["pay", "zed"], 2),
            ("#one\r\n#two, three\r\npay,orders,0,2\r\n", &["pay"], 2),
        ] {
            assert_eq!(groups(text), expected, "{text:?}");
            assert_eq!(read(text, ',').unwrap().comments, comments, "{text:?}");
        }
        assert!(read("# one\rt,0\r", ',').unwrap_err().starts_with("line 2: found 2 fields"));
    }

    #[test]
    fn an_invalid_row_is_refused_with_its_line_number() {
        for (text, words) in [
            ("t,0\n", "line 1: found 2 fields"),
            ("t\n", "line 1: found 1 field,"),
            ("t,0,1\nt,x,1\n", "line 2: invalid partition number \"x\""),
            ("t,0,-1\n", "line 1: invalid offset \"-1\""),
            (",0,1\n", "line 1: invalid topic name \"\""),
            ("g,\u{200b}t,0,1\n", "line 1: invalid topic name \"\\u{200b}t\""),
            ("\"a\nb\",t,0,1\n\"a\"b,t,0,1\n", "line 3: unexpected text after a closing quote"),
            ("\"a,t,0,1\n", "line 1: missing closing quote"),
            ("\"a,t,0,1\n\"a\",t,1,1\n", "line 1: unexpected text after a closing quote"),
            ("GROUP,TOPIC,PARTITION,COMMITTED\na,b,t,0,5\n", "line 2: found 5 fields, expected 4"),
        ] {
            assert!(read(text, ',').unwrap_err().starts_with(words), "{text:?}");
        }
    }
}
