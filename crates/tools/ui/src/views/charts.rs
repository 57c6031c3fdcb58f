//! The card with the charts of a reader. It holds the numbers in attributes and all names as text, and
//! `charts.js` draws them, because only the browser knows its width and its time zone.
//!
//! If a partition has records but no committed offset, its row says "unknown". The total lag is then hatched,
//! and shown as a lower bound, such as `≥ 20`.

use std::fmt::Write as _;

use maud::{Markup, html};
use milepost_model::words::{counted, format_ms};

use super::detail::Detail;
use super::{why_not_current, words};
use crate::charts::{HeatMap, Period, Values};
use crate::model::{Severity, Story, by_rule};
use crate::query::{LagIn, Query, Rows, Span};

/// The most offline partitions that the heat map marks.
const OFFLINE_ROWS_MAX: usize = 12;

/// `unit` is that of the reader's lag. If the person `may_move` the reader, a click on a time offers plans.
pub(super) fn card(detail: &Detail, query: &Query, unit: &str, may_move: bool) -> Markup {
    let story = detail.story.value.as_deref().or(detail.polled_story.as_ref());
    let has_columns = story.is_some_and(|story| !story.charts.times_ms.is_empty());
    let fitted_ms = story.and_then(|story| fitted_ms(&story.charts.times_ms, detail.period, query));
    let lag_in = query.lag.unwrap_or_default();
    let rows = query.rows.unwrap_or_default();
    html! {
        section.card #charts aria-label="Charts" {
            header {
                nav.spans aria-label="Unit of the lag" hidden[unit == "milliseconds"] {
                    span { "Lag in" }
                    (choice(unit, lag_in == LagIn::Records, &Query { lag: None, ..query.clone() }))
                    (choice("time", lag_in == LagIn::Time, &Query { lag: Some(LagIn::Time), ..query.clone() }))
                }
                @if detail.cluster.is_kafka() {
                    nav.spans aria-label="Rows of the heat map" {
                        span { "Heat map by" }
                        (choice("partition", rows == Rows::Partitions, &Query { rows: None, ..query.clone() }))
                        (choice("member", rows == Rows::Members, &Query { rows: Some(Rows::Members), ..query.clone() }))
                    }
                }
                span.gap {}
                nav.spans aria-label="Time span" {
                    @let unzoomed = Query { from: None, until: None, ..query.clone() };
                    @if let Period::Between(..) = detail.period { a #unzoom href=(unzoomed.link("reader")) { "Reset zoom" } }
                    @if let Some(length_ms) = fitted_ms { (choice(&format_ms(length_ms), true, &unzoomed)) }
                    @for (span, label) in Span::ALL {
                        @let is_chosen = fitted_ms.is_none() && detail.period == Period::Last(span.ms());
                        (choice(label, is_chosen, &Query { span: Some(span), ..unzoomed.clone() }))
                    }
                }
            }
            div {
                (why_not_current(&detail.story))
                @if detail.story.value.is_some() && !has_columns { p.empty { "The charts appear when there are two samples." } }
            }
            div #plot data-drawn tabindex="0" role="application" data-outdated[!has_columns]
                aria-label="Charts. The arrow keys move the cursor, plus and minus zoom, and Enter chooses a time." {
                noscript { p.empty { "The charts need JavaScript." } }
            }
            @if let (Some(story), true) = (story, has_columns) { (data(detail, story, query, unit, may_move)) }
        }
    }
}

/// Returns the length of the time axis if it is shorter than the period, which it is if the samples begin
/// much later and the person has chosen no span.
fn fitted_ms(times_ms: &[i64], period: Period, query: &Query) -> Option<i64> {
    let (Period::Last(span_ms), None) = (period, query.span) else { return None };
    let length_ms = times_ms.last()? - times_ms.first()?;
    (length_ms < span_ms / 10 * 9).then_some(length_ms)
}

/// Returns where the time axis begins if it covers a whole span, which the samples may not.
fn axis_start_ms(times_ms: &[i64], period: Period, query: &Query) -> Option<i64> {
    let Period::Last(span_ms) = period else { return None };
    if fitted_ms(times_ms, period, query).is_some() {
        return None;
    }
    Some(times_ms.last()? - span_ms)
}

fn choice(label: &str, is_chosen: bool, query: &Query) -> Markup {
    html! { a href=(query.link("reader")) aria-current=[is_chosen.then_some("true")] { (label) } }
}

fn data(detail: &Detail, story: &Story, query: &Query, unit: &str, may_move: bool) -> Markup {
    let charts = &story.charts;
    let times: Vec<String> = charts.times_ms.iter().map(i64::to_string).collect();
    let can_plan = may_move && detail.cluster.targets.is_some();
    let plan_link = can_plan.then(|| Query::for_reader(&detail.key).link("plan"));
    html! {
        div #chart-data hidden data-times=(times.join(",")) data-unit=(unit) data-window=(format_ms(charts.window_ms))
            data-time-lag=(numbers(&charts.time_lag_ms)) data-in-time[query.lag == Some(LagIn::Time)]
            data-from=[axis_start_ms(&charts.times_ms, detail.period, query)] data-positions=(detail.cluster.terms().positions)
            data-plan=[plan_link] data-recorded-since=[story.recorded_since_ms] data-seeks-times[detail.cluster.seeks_times] {
            (values("total", &charts.total, &html! {}))
            @match (query.rows.unwrap_or_default(), detail.cluster.is_kafka()) {
                (Rows::Members, true) => (heat_map(&charts.members, "member", Some("partition"))),
                (Rows::Partitions, true) => { (heat_map(&charts.lanes, "partition", Some("member"))) (offline_partitions(detail)) }
                (_, false) => (heat_map(&charts.lanes, "lane", None)),
            }
            (marks(detail, story))
        }
    }
}

/// `noun` says what a row is, and `related_noun` what is named beside it.
fn heat_map(map: &HeatMap, noun: &str, related_noun: Option<&str>) -> Markup {
    html! {
        p data-part="title" {
            "Lag by " (noun)
            @if map.count > map.rows.len() { ": the worst " (map.rows.len()) " of " (words::number(map.count as u64)) }
        }
        @for row in &map.rows {
            @let related = match (&row.related[..], related_noun) {
                (_, None) => String::new(),
                ([], Some(noun)) => format!("no {noun}"),
                ([only], _) => words::name(only).into_owned(),
                (several, Some(noun)) => counted(several.len(), noun),
            };
            (values("row", &row.values, &html! { span { (words::name(&row.name)) } span { (related) } }))
        }
    }
}

/// Names the partitions that are offline now, with the time at which they could last be read.
fn offline_partitions(detail: &Detail) -> Markup {
    let Some(row) = detail.row() else { return html! {} };
    let since_ms = detail.last_complete().unwrap_or(row).read_ms;
    if matches!(detail.period, Period::Between(_, until_ms) if until_ms < since_ms) {
        return html! {};
    }
    html! {
        @for lane in row.lanes.iter().filter(|lane| lane.is_offline).take(OFFLINE_ROWS_MAX) {
            p data-part="offline" data-since=(since_ms) { (words::name(&lane.name)) }
        }
    }
}

fn values(part: &str, values: &Values, names: &Markup) -> Markup {
    let partial: String = values.missing.iter().map(|missing| if missing.lag { '1' } else { '0' }).collect();
    html! {
        p data-part=(part) data-lag=(numbers(&values.lag)) data-written=(numbers(&values.written_per_second))
            data-read=(numbers(&values.read_per_second)) data-partial=(partial) { (names) }
    }
}

/// Joins numbers with commas. An unknown number is empty.
fn numbers(values: &[Option<f64>]) -> String {
    let mut text = String::new();
    for value in values {
        let written = match *value {
            None => Ok(()),
            Some(small) if small > 0.0 && small < 10.0 => write!(text, "{small:.4}"),
            Some(large) => write!(text, "{}", large.round() as u64),
        };
        written.expect("a string takes all text");
        text.push(',');
    }
    text.pop();
    text
}

/// The marks on the time axis, the most important kind first.
fn marks(detail: &Detail, story: &Story) -> Markup {
    let mark = |time_ms: i64, kind: &str, label: &str, message: &str| {
        html! { p data-part="mark" data-times=(time_ms) data-kind=(kind) data-label=(label) { (message) } }
    };
    html! {
        @for event in story.events.iter().filter(|event| event.is_marked()) {
            @let label = if event.has_skipped { format!("{}, skip", event.kind) } else { event.kind.to_owned() };
            (mark(event.time_ms, "event", &label, &event.message))
        }
        @for alert in &story.alerts {
            @let severity = words::severity(if alert.is_critical { Severity::Critical } else { Severity::Warning });
            (mark(alert.time_ms, severity, severity, &words::rule(alert.rule)))
        }
        // The findings of checks are not among the alerts of polls.
        @for same_rule in by_rule(&detail.findings) {
            @let finding = same_rule[0];
            @let is_missing = finding.is_serious() && story.alerts.iter().all(|alert| alert.rule != finding.rule);
            @if let (Some(since_ms), true) = (finding.since_ms, is_missing) {
                @let severity = words::severity(finding.severity);
                (mark(since_ms, severity, severity, &words::rule(finding.rule)))
            }
        }
        @for series in &story.rebalances {
            @let times: Vec<String> = series.times_ms.iter().map(i64::to_string).collect();
            p data-part="mark" data-times=(times.join(",")) data-kind="rebalance" data-label="rebalance" { (series.message) }
        }
    }
}
