//! Tables for people: each column is as wide as necessary, with two spaces in between and no lines.

mod clauses;
mod fit;

use std::borrow::{Borrow, Cow};
use std::io;
use std::os::fd::AsFd;

use milepost_kafka_admin::{EMPTY_NAME, shown_name};
use unicode_width::UnicodeWidthStr as _;

use crate::palette::{Palette, Tone};
use crate::visible::visible;

/// The maximum width at which a cell always widens its column, in cells of a terminal.
const LONG_CELL: usize = 60;
/// A cell of the last column takes a shorter text if its row would be wider than this, and than the terminal.
const ROW_WIDTH: usize = 120;
/// What follows a shorter text.
const SHORTENED: &str = " …";
/// The space between two columns.
const GAP: usize = 2;

/// Where a table goes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Surface {
    palette: Palette,
    /// The width of a terminal. Pipes and files have none, and get one line for each row.
    width: Option<usize>,
}

impl Surface {
    /// No colours and no limit.
    pub(crate) const PLAIN: Self = Self { palette: Palette::Plain, width: None };

    pub(crate) fn for_stdout() -> Self {
        Self::new(io::stdout(), Palette::for_stdout())
    }

    pub(crate) fn for_stderr() -> Self {
        Self::new(io::stderr(), Palette::for_stderr())
    }

    pub(crate) const fn is_terminal(self) -> bool {
        self.width.is_some()
    }

    pub(crate) fn is_narrower_than(self, columns: usize) -> bool {
        self.width.is_some_and(|width| width < columns)
    }

    /// Returns a text as lines that fit the terminal.
    pub(crate) fn paragraph(self, indent: usize, label: Option<&str>, cell: &Cell) -> String {
        fit::wrap(indent, label, cell, self.palette, self.width.unwrap_or(usize::MAX))
    }

    /// Like [`Surface::paragraph`], but a file or a pipe gets lines of a readable length too.
    pub(crate) fn prose(self, indent: usize, label: Option<&str>, text: &str) -> String {
        let paragraph = self.paragraph(indent, label, &text.into());
        if self.is_terminal() { paragraph } else { clauses::lines(indent, paragraph.trim()) }
    }

    fn new(stream: impl AsFd, palette: Palette) -> Self {
        if crate::host::current().is_some() {
            return Self::PLAIN;
        }

        let width = rustix::termios::tcgetwinsize(stream).ok().map(|size| usize::from(size.ws_col));
        // A terminal that does not know its size reports 0.
        Self { palette, width: width.filter(|width| *width > 0) }
    }
}

/// One cell.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Cell {
    pub(crate) text: String,
    pub(crate) tone: Tone,
    /// The text for people if the cell is empty.
    pub(crate) if_empty: &'static str,
    /// Few cells have these, and a table may have a million cells.
    pub(crate) alternatives: Option<Box<Alternatives>>,
}

/// The other texts of a cell.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Alternatives {
    /// The value in CSV, if people get other words.
    csv_text: Option<String>,
    /// Shorter texts for the last cell of a wide row, the longest first.
    shorter: Vec<String>,
}

impl Cell {
    /// The id of a group, which may be empty.
    pub(crate) fn name(name: &str) -> Self {
        Self { if_empty: EMPTY_NAME, ..Self::from(name) }
    }

    /// The text for people: no character is hidden, not even a blank at an end.
    fn shown(&self) -> Cow<'_, str> {
        if self.text.is_empty() {
            return Cow::Borrowed(self.if_empty);
        }
        match shown_name(&self.text) {
            Cow::Borrowed(text) => visible(text),
            Cow::Owned(text) => Cow::Owned(visible(&text).into_owned()),
        }
    }

    /// A cell with a colour, if colours are enabled.
    pub(crate) fn toned(text: impl Into<String>, tone: Tone) -> Self {
        Self { text: text.into(), tone, if_empty: "", alternatives: None }
    }

    /// Shows people another cell, and keeps this one's value in CSV.
    pub(crate) fn for_people(self, mut shown: Self) -> Self {
        shown.alternatives.get_or_insert_default().csv_text = Some(self.text);
        shown
    }

    /// The value in CSV, if people get other words.
    pub(crate) fn csv_text(&self) -> Option<&str> {
        self.alternatives.as_ref()?.csv_text.as_deref()
    }

    /// A text for the last column, with shorter ones for a row that would be too wide.
    pub(crate) fn shrinking(text: &str, shorter: &[String]) -> Self {
        let alternatives = Alternatives { csv_text: None, shorter: shorter.to_vec() };
        Self { alternatives: Some(Box::new(alternatives)), ..Self::from(text) }
    }

    fn shorter(&self) -> &[String] {
        self.alternatives.as_ref().map_or(&[], |alternatives| &alternatives.shorter)
    }

    /// A value, or a dash if there is none. 0 is a value.
    pub(crate) fn or_dash(value: Option<impl ToString>) -> Self {
        value.map_or_else(|| Self::from("-"), |value| Self::from(value.to_string()))
    }

    /// Values with commas in between, or a dash if there are none.
    pub(crate) fn list_or_dash(values: &[String]) -> Self {
        if values.is_empty() { Self::from("-") } else { Self::from(values.join(", ")) }
    }
}

impl From<String> for Cell {
    fn from(text: String) -> Self {
        Self::toned(text, Tone::Plain)
    }
}

impl From<&str> for Cell {
    fn from(text: &str) -> Self {
        Self::from(text.to_owned())
    }
}

/// A column of a table: its name, the condition for showing it, and the function that returns the cell of a
/// row.
pub(crate) struct Column<Row> {
    pub(crate) name: &'static str,
    visibility: Visibility<Row>,
    cell: fn(&Row) -> Cell,
}

/// When a table shows a column by default.
enum Visibility<Row> {
    Always,
    /// Only if all columns were requested.
    Wide,
    /// Only if this is true for at least one row.
    IfAny(fn(&Row) -> bool),
}

// A derived implementation would require rows that can be cloned.
impl<Row> Clone for Column<Row> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<Row> Copy for Column<Row> {}

impl<Row> Clone for Visibility<Row> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<Row> Copy for Visibility<Row> {}

impl<Row> Column<Row> {
    /// A column that is always shown.
    pub(crate) const fn new(name: &'static str, cell: fn(&Row) -> Cell) -> Self {
        Self { name, visibility: Visibility::Always, cell }
    }

    /// A column that only `--format wide`, `--format csv` and `--columns` show.
    pub(crate) const fn wide(name: &'static str, cell: fn(&Row) -> Cell) -> Self {
        Self { name, visibility: Visibility::Wide, cell }
    }

    /// Like [`Column::new`] if a flag requests it, and otherwise like [`Column::wide`].
    pub(crate) const fn asked(is_asked: bool, name: &'static str, cell: fn(&Row) -> Cell) -> Self {
        Self { name, visibility: if is_asked { Visibility::Always } else { Visibility::Wide }, cell }
    }

    /// Like [`Column::new`] if the condition is true for at least one row, and otherwise like
    /// [`Column::wide`].
    pub(crate) const fn if_any(
        name: &'static str,
        condition: fn(&Row) -> bool,
        cell: fn(&Row) -> Cell,
    ) -> Self {
        Self { name, visibility: Visibility::IfAny(condition), cell }
    }

    /// Whether a table of these rows shows the column by default.
    pub(crate) fn is_shown<Item: Borrow<Row>>(&self, rows: &[Item]) -> bool {
        match self.visibility {
            Visibility::Always => true,
            Visibility::Wide => false,
            Visibility::IfAny(condition) => rows.iter().any(|row| condition(row.borrow())),
        }
    }

    pub(crate) fn cell(&self, row: &Row) -> Cell {
        (self.cell)(row)
    }
}

/// Renders rows in these columns, each line indented by `indent` spaces.
pub(crate) fn render_rows<Row, Item: Borrow<Row>>(
    indent: usize,
    columns: &[&Column<Row>],
    shown: Headings,
    rows: &[Item],
    surface: Surface,
) -> String {
    let names: Vec<&str> = columns.iter().map(|column| column.name).collect();
    let cells = |row: &Item| columns.iter().map(|column| column.cell(row.borrow())).collect();
    let mut cells: Vec<Vec<Cell>> = rows.iter().map(cells).collect();
    shrink_last_column(indent, &names, &mut cells, surface);
    render(indent, &names, shown, &cells, surface)
}

/// Gives each cell of the last column the longest of its texts that fits, or else the shortest.
fn shrink_last_column(indent: usize, headings: &[&str], rows: &mut [Vec<Cell>], surface: Surface) {
    let Some((_, others)) = headings.split_last() else { return };
    if rows.iter().all(|row| row[others.len()].shorter().is_empty()) {
        return;
    }

    let mut room = surface.width.unwrap_or(0).max(ROW_WIDTH).saturating_sub(indent);
    for (index, heading) in others.iter().enumerate() {
        let widths = rows.iter().map(|row| row[index].shown().width());
        room = room.saturating_sub(heading.width().max(column_width(widths.collect())) + GAP);
    }

    for cell in rows.iter_mut().map(|row| &mut row[others.len()]) {
        let Some(alternatives) = &mut cell.alternatives else { continue };
        for text in std::mem::take(&mut alternatives.shorter) {
            let width = cell.shown().width();
            if width > room && text.width() + SHORTENED.width() < width {
                cell.text = text + SHORTENED;
            }
        }
    }
}

/// Whether the headings are printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Headings {
    Shown,
    Hidden,
}

/// Renders rows below their headings, each line indented by `indent` spaces. Rows must have as many cells as
/// there are headings.
pub(crate) fn render(
    indent: usize,
    headings: &[&str],
    shown: Headings,
    rows: &[Vec<Cell>],
    surface: Surface,
) -> String {
    let Surface { palette, width } = surface;
    if let Some(width) = width {
        let table = fit::Table { indent, headings, shown, rows, palette, width };
        if let Some(text) = table.fitted() {
            return text;
        }
    }

    let mut widths = Vec::new();
    for (index, heading) in headings.iter().enumerate() {
        let heading_width = if shown == Headings::Shown { heading.width() } else { 0 };
        let cell_widths = rows.iter().filter_map(|row| row.get(index)).map(|cell| cell.shown().width());
        widths.push(heading_width.max(column_width(cell_widths.collect())));
    }
    let render_row = |cells: &[Cell]| {
        let cells: Vec<_> =
            cells.iter().zip(&widths).map(|(cell, width)| (cell.shown(), cell.tone, *width)).collect();
        line(indent, &cells, palette)
    };

    let mut text = String::new();
    if shown == Headings::Shown {
        let headings: Vec<Cell> =
            headings.iter().map(|heading| Cell::toned(*heading, Tone::Heading)).collect();
        text += &render_row(&headings);
    }
    for row in rows {
        text += &render_row(row);
    }
    text
}

/// One line of cells, each with the width of its column.
fn line(indent: usize, cells: &[(Cow<'_, str>, Tone, usize)], palette: Palette) -> String {
    let mut text = " ".repeat(indent);
    // The line ends with its last cell that is not empty, so that it has no blanks at its end.
    let last = cells.iter().rposition(|(shown, ..)| !shown.is_empty()).map_or(0, |index| index + 1);
    for (index, (shown, tone, width)) in cells[..last].iter().enumerate() {
        text.push_str(&palette.paint(shown, *tone));
        if index + 1 < last {
            text.push_str(&" ".repeat(width.saturating_sub(shown.width()) + GAP));
        }
    }
    text + "\n"
}

/// The width of a column with these cells: that of the widest cell, without cells that are far longer than
/// most. Such a cell moves the rest of its own line, and does not widen the others.
fn column_width(mut cells: Vec<usize>) -> usize {
    cells.sort_unstable();
    let median = cells.get(cells.len().saturating_sub(1) / 2).copied().unwrap_or(0);
    let most = LONG_CELL.max(2 * median);
    cells.into_iter().rfind(|width| *width <= most).unwrap_or(0)
}

/// Writes numbers with commas in between, or a dash if there are none.
pub(crate) fn numbers(numbers: &[i32]) -> String {
    if numbers.is_empty() {
        return "-".to_owned();
    }
    numbers.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_as_wide_as_their_widest_cell_without_trailing_blanks() {
        let rows = [vec!["a".into(), "1".into(), "".into()], vec!["longer".into(), "22".into(), "x".into()]];
        let table = render(2, &["NAME", "NUMBER", "X"], Headings::Shown, &rows, Surface::PLAIN);
        assert_eq!(table, "  NAME    NUMBER  X\n  a       1\n  longer  22      x\n");
        let table = render(0, &["NAME", "NUMBER", "X"], Headings::Hidden, &rows, Surface::PLAIN);
        assert_eq!(table, "a       1\nlonger  22  x\n");
    }

    #[test]
    fn wide_characters_take_two_cells_and_accents_none() {
        let rows =
            [["数据", "x"], ["cafe\u{301}", "x"], ["plain", "x"]].map(|row| row.map(Cell::from).to_vec());
        let table = render(0, &["NAME", "X"], Headings::Hidden, &rows, Surface::PLAIN);
        assert_eq!(table, "数据   x\ncafe\u{301}   x\nplain  x\n");
    }

    #[test]
    fn one_long_name_does_not_widen_every_line() {
        let long = "x".repeat(1000);
        let rows = [["a", "1"], ["bb", "2"], [long.as_str(), "3"]].map(|row| row.map(Cell::from).to_vec());
        let table = render(0, &["NAME", "X"], Headings::Hidden, &rows, Surface::PLAIN);
        assert_eq!(table, format!("a   1\nbb  2\n{long}  3\n"));
        // If most cells are long, the column has their width as usual.
        assert_eq!(
            (column_width(vec![90, 100, 95]), column_width(vec![5, 61]), column_width(Vec::new())),
            (100, 5, 0)
        );
    }

    #[test]
    fn control_characters_in_names_change_neither_the_terminal_nor_the_lines() {
        let rows = [vec!["a\u{1b}[2J\nb".into(), "x".into()], vec!["c".into(), "y".into()]];
        let table = render(0, &["NAME", "X"], Headings::Hidden, &rows, Surface::PLAIN);
        assert_eq!(table, "a\\u{1b}[2J\\nb  x\nc              y\n");
    }

    #[test]
    fn different_names_look_different() {
        let rows = ["pay", "pay ", " pay", ""].map(|name| vec![Cell::name(name), "x".into()]);
        let table = render(0, &["NAME", "X"], Headings::Hidden, &rows, Surface::PLAIN);
        assert_eq!(table, "pay        x\npay\\u{20}  x\n\\u{20}pay  x\n''         x\n");
    }

    #[test]
    fn colours_do_not_change_widths() {
        let rows = [vec![Cell::toned("a", Tone::Bad), "b".into()]];
        let table = render(
            0,
            &["LONG", "B"],
            Headings::Hidden,
            &rows,
            Surface { palette: Palette::Coloured, width: None },
        );
        assert_eq!(table, "\u{1b}[31ma\u{1b}[0m  b\n");
    }
}
