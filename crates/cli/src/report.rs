//! Prints the result of a command: one typed document, in the format that the user chose.
//!
//! `--format json` and `yaml` print the document, a struct of [`crate::documents`]. The tables and CSV print
//! its parts as rows, in columns ([`Column`]) that each convert such a part to a cell. Each field and column
//! is defined only once.
//!
//! # How to add a command
//!
//! 1. Write its document as a module of `crate::documents`: structs with owned fields, a doc comment for each
//!    of them (it becomes the field's line in `docs/json.md`) and functions that fill them from facts. Add
//!    the document to `all` in `documents/page.rs`, and run
//!    `UPDATE_DOCS=1 cargo test -p milepost-cli --lib documents`.
//! 2. In the command, list the columns of a row,
//!    `const COLUMNS: &[Column<Group>] = &[Column::new("GROUP", |row| …), …]`, and print with
//!    `report.show(&document, COLUMNS, &document.groups, IfEmpty::Say("no groups"))`. Rows that need their
//!    parent borrow both (`MemberRow` in `group members`); a table without the document is [`table`].

use std::borrow::Borrow;
use std::io::Write as _;

use clap::{Args, ValueEnum};
use milepost_kafka_admin::formats::{COMMENT, formula};
use serde::Serialize;
use serde_json::Value;

use crate::cluster_flags::Format;
use crate::failure::{Failure, say};
use crate::output::{self, Output};
use crate::table::{self, Cell, Column, Headings, Surface};
use crate::visible::Notation;

/// The formats of listings and descriptions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum ReportFormat {
    /// A table for people; it may change between versions
    #[value(alias = "text")]
    Table,
    /// The table with all columns
    Wide,
    /// One JSON document; fields are only ever added
    Json,
    /// The JSON document as YAML
    Yaml,
    /// All columns as CSV
    Csv,
}

/// What people see instead of a table without rows. Other formats then have an empty list, and CSV its
/// headings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum IfEmpty<'a> {
    /// This message, on standard error.
    Say(&'a str),
    /// Nothing, because the command reports the reason itself.
    Reported,
}

/// The heading of these flags in the help.
pub(crate) const OUTPUT_HEADING: &str = "Output options";

/// The options of a report.
#[derive(Debug, Args)]
pub(crate) struct ReportFlags {
    /// Output format
    #[arg(long, value_enum, default_value_t = ReportFormat::Table, help_heading = OUTPUT_HEADING, hide_short_help = true)]
    pub(crate) format: ReportFormat,
    /// Print only these columns of the table or CSV, in this order
    #[arg(long, value_name = "NAME,NAME", value_delimiter = ',', help_heading = OUTPUT_HEADING, hide_short_help = true)]
    columns: Vec<String>,
    /// Omit the column names
    #[arg(long, help_heading = OUTPUT_HEADING, hide_short_help = true)]
    no_headers: bool,
}

impl From<Format> for ReportFlags {
    fn from(format: Format) -> Self {
        let format = match format {
            Format::Text => ReportFormat::Table,
            Format::Json => ReportFormat::Json,
        };
        Self { format, columns: Vec::new(), no_headers: false }
    }
}

impl ReportFlags {
    /// Whether the output is for people.
    pub(crate) fn is_for_people(&self) -> bool {
        matches!(self.format, ReportFormat::Table | ReportFormat::Wide)
    }

    /// Whether the command is free to lay out its output for people: the user has chosen neither a format nor
    /// columns.
    pub(crate) fn is_default_table(&self) -> bool {
        self.format == ReportFormat::Table && self.columns.is_empty()
    }

    /// Whether the user has chosen the columns.
    pub(crate) fn has_named_columns(&self) -> bool {
        !self.columns.is_empty()
    }

    /// Whether the column names are printed.
    pub(crate) fn headings(&self) -> Headings {
        if self.no_headers { Headings::Hidden } else { Headings::Shown }
    }

    /// Refuses flags that do not fit these columns. Call it before asking the cluster anything.
    pub(crate) fn check_columns<Row>(&self, columns: &[Column<Row>]) -> Result<(), Failure> {
        match self.format {
            ReportFormat::Json | ReportFormat::Yaml if !self.columns.is_empty() => Err(Failure::Usage(
                "--columns applies to tables and CSV only; JSON and YAML always have all fields".to_owned(),
            )),
            ReportFormat::Json | ReportFormat::Yaml => Ok(()),
            ReportFormat::Table | ReportFormat::Wide | ReportFormat::Csv => self.named(columns).map(drop),
        }
    }

    /// Prints the document, or its rows in these columns.
    pub(crate) fn show<Row>(
        &self,
        document: &impl Serialize,
        columns: &[Column<Row>],
        rows: impl IntoIterator<Item: Borrow<Row>>,
        if_empty: IfEmpty<'_>,
    ) -> Result<(), Failure> {
        let rows: Vec<_> = rows.into_iter().collect();
        if rows.is_empty() && self.is_for_people() {
            self.check_columns(columns)?;
            if let IfEmpty::Say(message) = if_empty {
                say(message);
            }
            return Ok(());
        }
        let notation = match self.format {
            ReportFormat::Table | ReportFormat::Wide => Notation::Coloured,
            ReportFormat::Json => Notation::Json,
            ReportFormat::Yaml | ReportFormat::Csv => Notation::Text,
        };
        output::print_in(notation, &self.rendered(document, columns, rows, Surface::for_stdout())?)
    }

    /// What [`ReportFlags::show`] prints.
    pub(crate) fn rendered<Row>(
        &self,
        document: &impl Serialize,
        columns: &[Column<Row>],
        rows: impl IntoIterator<Item: Borrow<Row>>,
        surface: Surface,
    ) -> Result<String, Failure> {
        self.check_columns(columns)?;
        match self.format {
            ReportFormat::Json => Ok(format!("{:#}\n", json(document)?)),
            ReportFormat::Yaml => serde_saphyr::to_string(&json(document)?)
                .map_err(|error| Failure::Failed(format!("cannot write the answer as YAML: {error}"))),
            ReportFormat::Table | ReportFormat::Wide | ReportFormat::Csv => {
                let rows: Vec<_> = rows.into_iter().collect();
                let named = self.named(columns)?;
                let chosen = if !named.is_empty() {
                    named.iter().collect()
                } else if self.format == ReportFormat::Table {
                    shown(columns, &rows)
                } else {
                    columns.iter().collect()
                };
                if self.format == ReportFormat::Csv {
                    let headings: Vec<&str> = chosen.iter().map(|column| column.name).collect();
                    let cells = |row: &Row| chosen.iter().map(|column| column.cell(row)).collect();
                    let rows: Vec<Vec<Cell>> = rows.iter().map(|row| cells(row.borrow())).collect();
                    return csv(&headings, self.headings(), &rows);
                }
                Ok(table::render_rows(0, &chosen, self.headings(), &rows, surface))
            }
        }
    }

    /// The columns that `--columns` names, in its order.
    fn named<Row>(&self, columns: &[Column<Row>]) -> Result<Vec<Column<Row>>, Failure> {
        let by_name =
            |name: &str| columns.iter().find(|column| column.name.eq_ignore_ascii_case(name)).copied();
        let find = |name: &String| {
            by_name(name.trim()).ok_or_else(|| {
                let known: Vec<&str> = columns.iter().map(|column| column.name).collect();
                Failure::Usage(format!("unknown column {name:?}; available: {}", known.join(", ")))
            })
        };
        self.columns.iter().map(find).collect()
    }
}

/// Writes rows as a table, whatever `--format` is, to be shown before a question.
pub(crate) fn table<Row>(
    columns: &[Column<Row>],
    rows: impl IntoIterator<Item: Borrow<Row>>,
    surface: Surface,
) -> String {
    let rows: Vec<_> = rows.into_iter().collect();
    table::render_rows(0, &shown(columns, &rows), Headings::Shown, &rows, surface)
}

/// The columns that a table of these rows has by default.
fn shown<'a, Row>(columns: &'a [Column<Row>], rows: &[impl Borrow<Row>]) -> Vec<&'a Column<Row>> {
    columns.iter().filter(|column| column.is_shown(rows)).collect()
}

/// The layout of a JSON document.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Layout {
    /// Indented, like every single document.
    Indented,
    /// On one line, because more documents follow.
    Line,
}

/// A JSON document with one long array, which is written element by element, so that it is never in memory as
/// a whole.
pub(crate) struct LongDocument {
    output: Output,
    layout: Layout,
    array: &'static str,
    /// The text before the next element. Nothing is written before there is an element, so that a command
    /// that fails at once prints no incomplete document.
    before: String,
}

impl LongDocument {
    /// Begins the document. The named field is its long array, which is still empty. Lists in other fields
    /// are written at the end.
    pub(crate) fn new(
        layout: Layout,
        array: &'static str,
        document: &impl Serialize,
    ) -> Result<Self, Failure> {
        let mut before = "{".to_owned();
        let fields = json(document)?;
        let fields = fields.as_object().into_iter().flatten().filter(|(_, value)| !value.is_array());
        // The version comes first, and the other fields follow in alphabetical order.
        let (version, others): (Vec<_>, Vec<_>) = fields.partition(|(name, _)| *name == "version");
        for (name, value) in version.into_iter().chain(others) {
            before.push_str(&format!("{},", layout.field(name, &layout.text(value, 2))));
        }
        before.push_str(&layout.field(array, "["));
        Ok(Self { output: Output::new(Notation::Json), layout, array, before })
    }

    /// Writes the next element.
    pub(crate) fn push(&mut self, element: &impl Serialize) -> Result<(), Failure> {
        let text = self.layout.text(&json(element)?, 4);
        let before = std::mem::replace(&mut self.before, ",".to_owned());
        let space = self.layout.line(4);
        self.output.write(|out| write!(out, "{before}{space}{text}"))
    }

    /// Ends the array, and writes the other lists of the document, which may have grown meanwhile.
    pub(crate) fn end(mut self, document: &impl Serialize) -> Result<(), Failure> {
        let layout = self.layout;
        // Without an element, the beginning of the document has not been written yet.
        let has_elements = self.before == ",";
        let mut end = if has_elements { format!("{}]", layout.line(2)) } else { format!("{}]", self.before) };
        let fields = json(document)?;
        let lists = fields.as_object().into_iter().flatten().filter(|(_, value)| value.is_array());
        for (name, value) in lists.filter(|(name, _)| *name != self.array) {
            end.push_str(&format!(",{}", layout.field(name, &layout.text(value, 2))));
        }
        self.output.write(|out| writeln!(out, "{end}{}}}", layout.line(0)))?;
        self.output.flush()
    }
}

impl Layout {
    /// The text before an element or field that is indented by this number of spaces.
    fn line(self, spaces: usize) -> String {
        match self {
            Self::Indented => format!("\n{}", " ".repeat(spaces)),
            Self::Line => String::new(),
        }
    }

    /// A field of the document.
    fn field(self, name: &str, value: &str) -> String {
        let space = if self == Self::Indented { " " } else { "" };
        format!("{}\"{name}\":{space}{value}", self.line(2))
    }

    /// A value in an element or field that is indented by this number of spaces. Strings in JSON never
    /// contain a line break.
    fn text(self, value: &Value, spaces: usize) -> String {
        match self {
            Self::Indented => format!("{value:#}").replace('\n', &self.line(spaces)),
            Self::Line => value.to_string(),
        }
    }
}

/// Converts a document to JSON, with its fields in alphabetical order.
fn json(document: &impl Serialize) -> Result<Value, Failure> {
    serde_json::to_value(document)
        .map_err(|error| Failure::Failed(format!("cannot write the answer as JSON: {error}")))
}

fn csv(headings: &[&str], shown: Headings, rows: &[Vec<Cell>]) -> Result<String, Failure> {
    let failed =
        |error: &dyn std::fmt::Display| Failure::Failed(format!("cannot write the answer as CSV: {error}"));
    // A name that begins like a comment gets quotes, so that an import reads its row.
    let mut writer = csv::WriterBuilder::new().comment(Some(COMMENT)).from_writer(Vec::new());
    if shown == Headings::Shown {
        writer.write_record(headings).map_err(|error| failed(&error))?;
    }
    for row in rows {
        let fields: Vec<_> =
            row.iter().map(|cell| formula::marked(cell.csv_text().unwrap_or(&cell.text))).collect();
        writer.write_record(fields.iter().map(|field| field.as_bytes())).map_err(|error| failed(&error))?;
    }
    let bytes = writer.into_inner().map_err(|error| failed(&error))?;
    String::from_utf8(bytes).map_err(|error| failed(&error))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[derive(Serialize)]
    struct Document {
        version: u32,
        groups: Vec<Group>,
    }

    #[derive(Serialize)]
    struct Group {
        name: &'static str,
        lag: Option<i64>,
        #[serde(skip)]
        host: &'static str,
    }

    const COLUMNS: &[Column<Group>] = &[
        Column::new("NAME", |row| row.name.into()),
        Column::new("LAG", |row| Cell::or_dash(row.lag)),
        Column::wide("HOST", |row| row.host.into()),
        Column::if_any("NOTE", |row| row.lag.is_some_and(|lag| lag > 5), |_| "n".into()),
    ];

    fn rendered(lag: i64, format: ReportFormat, columns: &[&str]) -> Result<String, Failure> {
        let columns = columns.iter().map(|name| (*name).to_owned()).collect();
        let groups = vec![
            Group { name: "a", lag: Some(lag), host: "x, y" },
            Group { name: "b", lag: None, host: "z" },
        ];
        let document = Document { version: 1, groups };
        let flags = ReportFlags { format, columns, no_headers: false };
        flags.rendered(&document, COLUMNS, &document.groups, Surface::PLAIN)
    }

    #[test]
    fn one_document_is_printed_in_every_format() {
        assert_eq!(rendered(0, ReportFormat::Table, &[]).unwrap(), "NAME  LAG\na     0\nb     -\n");
        assert_eq!(
            rendered(0, ReportFormat::Wide, &[]).unwrap(),
            "NAME  LAG  HOST  NOTE\na     0    x, y  n\nb     -    z     n\n"
        );
        assert_eq!(
            rendered(0, ReportFormat::Csv, &[]).unwrap(),
            "NAME,LAG,HOST,NOTE\na,0,\"x, y\",n\nb,-,z,n\n"
        );
        assert_eq!(
            rendered(0, ReportFormat::Yaml, &[]).unwrap(),
            "groups:\n- lag: 0\n  name: a\n- lag: null\n  name: b\nversion: 1\n"
        );
    }

    #[test]
    fn a_column_may_depend_on_the_rows() {
        assert_eq!(
            rendered(6, ReportFormat::Table, &[]).unwrap(),
            "NAME  LAG  NOTE\na     6    n\nb     -    n\n"
        );
    }

    #[test]
    fn a_long_document_has_the_same_layout_as_any_other() {
        let value = json!({ "a": ["x\ny"], "b": {} });
        let indented = "{\n    \"a\": [\n      \"x\\ny\"\n    ],\n    \"b\": {}\n  }";
        assert_eq!(Layout::Indented.text(&value, 2), indented);
    }

    #[test]
    fn columns_are_selected_by_name_in_the_given_order() {
        assert_eq!(
            rendered(0, ReportFormat::Table, &["host", "name"]).unwrap(),
            "HOST  NAME\nx, y  a\nz     b\n"
        );
        assert!(matches!(rendered(0, ReportFormat::Table, &["no"]), Err(Failure::Usage(_))));
        assert!(matches!(rendered(0, ReportFormat::Json, &["name"]), Err(Failure::Usage(_))));
    }
}
