//! Spark lines, and the chart of a reader's position and lag. Both are SVG, so they need no script.

use std::fmt::Write as _;

use maud::{Markup, html};

use super::band::percent;
use super::words;
use crate::model::{Event, Key, Sample};
use crate::query::Query;

/// The points of a spark line.
const SPARK_POINTS: usize = 40;
/// The least difference of lags that fills its height.
const SPARK_HEIGHT_MIN: u64 = 100;
/// The most events that a chart marks: the newest.
const MARKS_MAX: usize = 40;
/// Marks that are nearer than this, in percent of the width, have their labels in different rows.
const LABEL_WIDTH: f64 = 16.0;

/// Lines through points between 0 and 100, and the areas below them. An unknown value leaves a gap.
fn paths(points: impl Iterator<Item = Option<(f64, f64)>>) -> (String, String) {
    let points: Vec<_> = points.collect();
    let (mut lines, mut areas) = (String::new(), String::new());
    for run in points.split(Option::is_none) {
        let (Some(Some((first, _))), Some(Some((last, _)))) = (run.first(), run.last()) else { continue };
        let through = run.iter().flatten().fold(String::new(), |mut text, (x, y)| {
            write!(text, " {x:.1} {:.1}", 100.0 - y).expect("a string takes all text");
            text
        });
        lines += &format!("M{through}h0");
        areas += &format!("M{first:.1} 100{through} {last:.1} 100z");
    }
    (lines, areas)
}

pub(super) fn spark(lags: &[Option<u64>]) -> Markup {
    let lags = &lags[lags.len().saturating_sub(SPARK_POINTS)..];
    let (least, most) =
        (*lags.iter().flatten().min().unwrap_or(&0), *lags.iter().flatten().max().unwrap_or(&0));
    // The line shows the trend of a large lag, but stays flat for a change of a few percent or a few records.
    let height = (most - least).max(most / 8).max(SPARK_HEIGHT_MIN);
    let low = least.midpoint(most).saturating_sub(height / 2).min(least);
    let step = 100.0 / lags.len().saturating_sub(1).max(1) as f64;
    let point = |(index, lag): (usize, &Option<u64>)| {
        Some((index as f64 * step, ((*lag)? - low) as f64 / height as f64 * 85.0 + 10.0))
    };
    let (line, area) = paths(lags.iter().enumerate().map(point));
    html! {
        @if lags.len() > 1 {
            svg.spark viewBox="0 0 100 100" preserveAspectRatio="none" aria-hidden="true" { path.area d=(area) {} path.line d=(line) {} }
        }
    }
}

/// Maps times and values to percent.
#[derive(Clone, Copy)]
struct Scale {
    low: f64,
    high: f64,
}

impl Scale {
    fn of(self, value: f64) -> f64 {
        if self.high > self.low { (value - self.low) / (self.high - self.low) * 100.0 } else { 0.0 }
    }
}

/// With a key, its points lead to plans.
pub(super) fn chart(key: Option<&Key>, samples: &[Sample], events: &[Event], unit: &str) -> Markup {
    let [first, .., last] = samples else {
        return html! { p.empty { "The chart appears when there are two samples." } };
    };
    let time = Scale { low: first.time_ms as f64, high: last.time_ms as f64 };
    let places = || samples.iter().flat_map(|one| [one.position, one.end]).flatten();
    let places = places().min().zip(places().max());
    let lags = samples.iter().filter_map(|one| one.lag).max().map(|most| (0, most.max(1)));
    let series = |(low, high): (u64, u64), value: fn(&Sample) -> Option<u64>| {
        // Large positions would lose their differences as floating-point numbers.
        let scale = Scale { low: 0.0, high: (high - low) as f64 };
        paths(
            samples
                .iter()
                .map(|one| Some((time.of(one.time_ms as f64), scale.of((value(one)? - low) as f64)))),
        )
    };
    html! {
        div.chart {
            @if let Some(places) = places {
                @let lines = html! { path.end d=(series(places, |one| one.end).0) {} path.line d=(series(places, |one| one.position).0) {} };
                (panel(&html! { "Position" span.soft { " · dashed: end of the log" } }, Some(places), "", &lines))
            }
            @if let Some(lags) = lags {
                @let (line, area) = series(lags, |one| one.lag);
                (panel(&html! { "Lag" }, Some(lags), unit, &html! { path.area d=(area) {} path.line d=(line) {} }))
            } @else if places.is_none() {
                (panel(&html! { "Events" span.soft { " · no position or lag to draw" } }, None, "", &html! {}))
            }
            svg.over aria-hidden="true" { (marks(events, time)) (columns(key, samples, time, unit)) }
        }
        div.axis { (words::time(first.time_ms)) (words::time(first.time_ms.midpoint(last.time_ms))) (words::time(last.time_ms)) }
    }
}

fn panel(title: &Markup, range: Option<(u64, u64)>, unit: &str, content: &Markup) -> Markup {
    html! {
        div.panel {
            h3 { (title) }
            div.scale { @if let Some((low, high)) = range {
                span { (words::short(high, unit)) } span { (words::short(low, unit)) }
            } }
            svg viewBox="0 0 100 100" preserveAspectRatio="none" aria-hidden="true" { path.grid d="M0 0h100M0 50h100M0 100h100" {} (content) }
        }
    }
}

fn marks(events: &[Event], time: Scale) -> Markup {
    let shown = events.iter().filter(|event| event.kind != "start" && event.time_ms as f64 >= time.low);
    let mut shown: Vec<(&Event, f64)> =
        shown.map(|event| (event, time.of(event.time_ms as f64).min(100.0))).collect();
    shown.drain(..shown.len().saturating_sub(MARKS_MAX));
    let mut rows = [f64::MIN; 3];
    let mut row_of = |x: f64| {
        let row = rows.iter().position(|last| x - last >= LABEL_WIDTH)?;
        rows[row] = x;
        Some(row)
    };
    html! {
        @for (event, x) in shown {
            g.event.skip[event.has_skipped] {
                line x1=(percent(x)) x2=(percent(x)) y1="30" y2="100%" {}
                @if let Some(row) = row_of(x) {
                    text x=(percent(x)) y=(44 + 14 * row) dx=(if x > 70.0 { -5 } else { 5 }) text-anchor=(if x > 70.0 { "end" } else { "start" }) {
                        (event.kind) @if event.has_skipped { ", skip" }
                    }
                }
            }
        }
    }
}

/// A column for each sample, which shows its values and leads to the plan that goes back to it. The form below does that by keyboard.
fn columns(key: Option<&Key>, samples: &[Sample], time: Scale, unit: &str) -> Markup {
    let x = |index: usize| time.of(samples[index.min(samples.len() - 1)].time_ms as f64);
    html! {
        @for (index, sample) in samples.iter().enumerate() {
            @let (from, until) = (x(index.saturating_sub(1)).midpoint(x(index)), x(index).midpoint(x(index + 1)));
            @let link = sample.target.clone().zip(key).map(|(to, key)| Query { to: Some(to), ..Query::of(key) }.link("plan"));
            a.column href=[&link] tabindex="-1" {
                rect x=(percent(from)) width=(percent(until - from)) height="100%" {}
                line x1=(percent(x(index))) x2=(percent(x(index))) y1="30" y2="100%" {}
                text x="100%" y="13" text-anchor="end" {
                    tspan data-ms=(sample.time_ms) {}
                    @if let Some(position) = sample.position { " · at " (words::number(position)) }
                    @if let Some(lag) = sample.lag { " · lag " (words::amount(lag, unit)) }
                    @if link.is_some() { " · go back to here" }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_known_values_get_a_scale() {
        let scales = |position, lag| {
            let sample = |time_ms| Sample { time_ms, position, lag, ..Sample::default() };
            let markup = chart(None, &[sample(0), sample(1)], &[], "");
            markup.into_string().matches(r#"class="scale"><span>"#).count()
        };
        assert_eq!(
            [scales(Some(4), Some(0)), scales(None, Some(0)), scales(Some(4), None), scales(None, None)],
            [2, 1, 1, 0]
        );
    }
}
