//! What a plan and a result both show: the figures, the positions, the notes, the commands and the warnings.

use maud::{Markup, html};
use milepost_model::words::counted;

use super::terms::Terms;
use super::{command, figure, words};
use crate::ChangeRequest;
use crate::change_request::Delete;
use crate::model::Key;
use crate::summary::{Amount, Bound, Row, RowDetail, RowResult, Spot, Summary, Totals};

/// Says in a few words what a request does.
pub(super) fn title(terms: &Terms, request: &ChangeRequest) -> Markup {
    html! {
        @match request {
            ChangeRequest { delete: Some(Delete::Group), .. } => "Delete the group",
            ChangeRequest { delete: Some(Delete::Offsets), lane: Some(lane), .. } => { "Delete the offsets of " code { (lane) } }
            ChangeRequest { target: Some(target), .. } => { (terms.move_label) " to " code { (target) } }
            ChangeRequest { event: Some(event), .. } => { "Go back to before event " code { (event) } }
            ChangeRequest { skip: Some(offset), .. } => { "Skip the record at offset " code { (offset) } }
            // The page links to a snapshot only in the button "Undo" after a change, which restores the
            // snapshot of that change.
            ChangeRequest { snapshot: Some(_), .. } => "Undo the change",
            _ => "Plan",
        }
    }
}

pub(super) fn body(terms: &Terms, key: &Key, summary: &Summary) -> Markup {
    let commands = [
        ("The same as a command", &summary.command),
        ("The undo as a command, on the machine of this web UI", &summary.undo),
        ("To send the other skipped records to a TOPIC, on the machine of this web UI", &summary.resend),
    ];
    // A refused plan without partitions has only zeros to show.
    let has_figures = !summary.rows.is_empty() || summary.error.is_none();
    html! {
        @if has_figures { @if let Some(totals) = &summary.totals { (figures(totals, summary.rows.len())) } }
        @if let Some(count) = summary.deleted_offsets {
            section.card { p.padded {
                span.chip.critical { "deletes" } " " code { (words::name(&key.name)) } " with " (counted(count, "committed offset"))
            } }
        }
        @if !summary.rows.is_empty() { (positions_table(terms, &summary.rows)) }
        @if summary.forecast.is_some() || !summary.notes.is_empty() {
            section.card {
                header { h2 { "What to expect" } }
                ul.expect {
                    @if let Some(forecast) = &summary.forecast { li { strong { "Forecast: " } (forecast) } }
                    @for note in &summary.notes { li { (note) } }
                }
            }
        }
        @for (title, text) in commands {
            @if let Some(text) = text { section.card { header { h2 { (title) } } div.padded { (command(text)) } } }
        }
        @for warning in &summary.warnings { p.notice.bad[warning.may_lose_records] role="alert" { (warning.text) } }
    }
}

fn figures(totals: &Totals, partitions: usize) -> Markup {
    let unit = |amount: Option<&Amount>| {
        let noun = if amount.is_some_and(|amount| amount.count == 1) { "record" } else { "records" };
        html! { (noun) @if amount.is_some_and(|amount| amount.bound == Bound::AtMost) { " at most" } }
    };
    let replayed = html! {
        @if totals.replayed.bound == Bound::AtLeast { "≥ " } (words::number(totals.replayed.count))
    };
    let skipped = match &totals.skipped {
        Some(Amount { count, bound, .. }) => {
            html! { span.bad[*count > 0] { @if *bound == Bound::AtLeast { "≥ " } (words::number(*count)) } }
        }
        None => html! { span.bad { "unknown" } },
    };
    html! {
        dl.figures {
            (figure("Reads again", &replayed, &unit(Some(&totals.replayed))))
            (figure("Never reads", &skipped, &unit(totals.skipped.as_ref())))
            (figure("Partitions", &html! { (partitions) }, &html! { "in the plan" }))
        }
    }
}

/// A table with a row for each partition of a Kafka group, or for each lane of another reader.
fn positions_table(terms: &Terms, rows: &[Row]) -> Markup {
    html! {
        section.card.positions tabindex="0" aria-label=(words::sentence(terms.positions)) { table.steps {
            thead { tr {
                th scope="col" { (words::sentence(terms.lane)) } th.number scope="col" { "From" } th.number scope="col" { "To" }
                th scope="col" { "Effect" } th.detail scope="col" { "Details" }
            } }
            tbody { @for row in rows { (table_row(row)) } }
        } }
    }
}

fn table_row(row: &Row) -> Markup {
    html! {
        tr {
            th scope="row" { (row.lane) }
            td.number { (spot(&row.from)) }
            td.number { (spot(&row.to)) }
            td {
                span.chip.critical[row.misses_records] { (row.effect) @if let Some(passed) = &row.amount { " " (amount(passed)) } }
                @match &row.result {
                    Some(RowResult::Certain(words)) => { " " span.good { (words) } }
                    Some(RowResult::Doubtful(words)) => { " " span { (words) } }
                    Some(RowResult::Failed(words)) => { " " strong.bad { (words) } }
                    None => {}
                }
            }
            td.detail {
                @match &row.detail {
                    Some(RowDetail::Error(error)) => (error),
                    Some(RowDetail::Times { from_ms, to_ms }) => { "records of " (words::time(*from_ms)) " to " (words::time(*to_ms)) }
                    Some(RowDetail::Deletes(deleted)) => { "the system may then delete " (amount(deleted)) }
                    None => {}
                }
            }
        }
    }
}

fn spot(spot: &Spot) -> Markup {
    match spot {
        Spot::Offset(..0) => html! { "negative" },
        Spot::Offset(offset) => html! { (words::number(offset.unsigned_abs())) },
        Spot::NoOffset => html! { span.never { "none" } },
        Spot::Text(text) => html! { (text) },
    }
}

/// Prints an amount with its bound and its unit, such as `up to 1,200 messages`.
fn amount(Amount { count, unit, bound }: &Amount) -> String {
    let bound = match bound {
        Bound::Exact => "",
        Bound::AtMost => "up to ",
        Bound::AtLeast => "at least ",
    };
    format!("{bound}{} {}", words::amount(*count, unit), words::unit_to_add(unit)).trim_end().to_owned()
}
