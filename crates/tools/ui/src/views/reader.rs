//! One reader: its lanes, findings, members, records and history.

use std::collections::BTreeMap;

use maud::{Markup, html};
use milepost_doctor::over_time::STUCK;
use milepost_ops::documents::group_peek::GroupPeek;

use super::records::records;
use super::{Frame, Motion, band, chart, crumbs, figure, findings, lacking, lanes, words};
use crate::listing::Line;
use crate::model::{Finding, Key, Lag, Lane, Place, ReaderStatus, Statuses, Story, When};
use crate::people::Act;
use crate::query::{Query, Span};
use crate::shared::Seen;

/// The most members and events in a view. The commands show all.
const ROWS_MAX: usize = 200;
/// The most topics, and the most partitions, that the form offers. Choosing a topic first offers its partitions.
const OPTIONS_MAX: usize = 1_000;
const LANE_OPTIONS_MAX: usize = 200;
/// The most lanes that the line of a member names.
const MEMBER_LANES_MAX: usize = 6;

/// All that the view shows.
pub(crate) struct Detail {
    pub(crate) key: Key,
    pub(crate) place: Place,
    pub(crate) poll: Seen<Statuses>,
    pub(crate) story: Seen<Story>,
    /// Those of the poll and of the story.
    pub(crate) findings: Vec<Finding>,
    /// The document of `group peek`, and its lane.
    pub(crate) records: Option<(Seen<GroupPeek>, String)>,
}

pub(crate) fn page(frame: &Frame<'_>, detail: &Detail, query: &Query) -> Markup {
    let Detail { key, poll, story, .. } = detail;
    let row = poll.value.iter().flat_map(|poll| &poll.rows).find(|row| row.name == key.name);
    let check = story.value.as_ref().map(|story| &story.check);
    let findings = Some(&detail.findings[..]).filter(|findings| check.is_some() || !findings.is_empty());
    let line =
        row.map(|row| Line::new((key.source, &detail.place), row, check, findings, poll.problem.is_some()));
    let problem =
        poll.problem.as_ref().map(|problem| &problem.message).or(row.and_then(|row| row.unknown.as_ref()));
    let is_grey = line.is_some_and(|line| line.is_grey);
    let may_move = frame.rights.allows(Act::Move, &key.cluster, Some(&key.name));
    let content = html! {
        (band::patterns())
        div.top {
            (crumbs(&html! {}))
            nav.jumps aria-label="Parts of this view" {
                a href="#history" { "History" }
                @if detail.records.is_some() { a href="#records" { "Records" } }
                @if may_move && detail.place.targets.is_some() { a href="#move" { "Move" } }
            }
        }
        div.heading {
            h1 {
                @if let Some(line) = &line { (words::mark(line.health())) }
                span { (words::name(&key.name)) }
                @if let Some(state) = row.and_then(|row| row.state.as_ref()) { span.tag { (state) } } }
            ul.places { li { (super::place(&detail.place)) @if let Some(row) = row { (frame.age(row.read_ms, poll.period)) } } }
        }
        div {
            @if let Some(problem) = problem { p.notice.bad { (problem) } }
            @else if row.is_none() && poll.value.is_some() {
                p.notice.warn { "There is no such reader now. If it was deleted or has expired, its history below can bring it back." }
            }
        }
        div.grey[is_grey] { @if let Some(line) = &line { (figures(frame, line)) } }
        div { @if row.is_some() || poll.value.is_none() || !detail.findings.is_empty() { (found(frame, detail)) } }
        div.grey[is_grey] { @if let Some(row) = row { (lanes::tables(frame, detail, row, query)) } }
        div.columns {
            div { (history(frame, detail, row, query, may_move)) (records(detail, may_move)) }
            div { @if may_move { (target(&detail.place, key, row, &with_stuck_lane(detail, query))) } @if let Some(row) = row { (members(row)) } }
        }
        footer {
            span.keys { kbd { "Esc" } " back" }
            span {
                "JSON:"
                @for name in ["describe", "history", "doctor"] { " " a href=(Query::of(key).link(&format!("api/{name}"))) { (name) } }
            }
        }
    };
    frame.around(&words::name(&key.name), Motion::Live(poll.period), &content)
}

/// A move of a stuck reader is most likely for the lane in which it is stuck.
fn with_stuck_lane(detail: &Detail, query: &Query) -> Query {
    let stuck = detail
        .findings
        .iter()
        .find(|finding| finding.rule == STUCK.id)
        .and_then(|finding| finding.lane.clone());
    Query { lane: query.lane.clone().or(stuck), ..query.clone() }
}

fn unit(row: Option<&ReaderStatus>) -> &'static str {
    if let Some(Lag::Behind { unit, .. }) = row.map(|row| row.lag) { unit } else { "" }
}

fn figures(frame: &Frame<'_>, line: &Line<'_>) -> Markup {
    let (row, (trouble, what)) = (line.row, words::trouble(line, frame.now_ms));
    let unit =
        Some(unit(Some(row))).filter(|unit| !matches!(*unit, "bytes" | "milliseconds")).unwrap_or_default();
    // A skip must not hide that a loss is ahead too.
    let next = row.near_loss_ms().filter(|_| line.has_skipped() && !row.has_lost);
    let expiry = html! { @match line.expiry { When::At(ms) => (words::time(ms)), When::Never => "while things stay as they are", When::Unknown(_) => {} } };
    html! {
        dl.figures {
            (figure("Trouble", &trouble, &html! { (what) @if let Some(ms) = next { "; retention reaches more " (words::deadline(ms, line.may_be_sooner(), true)) } }))
            (figure("Lag", &html! { (words::lag(row.lag)) " " small { (unit) } }, &html! { "time lag " (words::time_lag(line)) }))
            (figure(
                "Read per second",
                &words::read_rate(line),
                &html! { "written " (words::rate(row.produced_per_second.get(), row.lag)) },
            ))
            (figure("Catches up", &words::catch_up(line), &html! { "at the present rates" }))
            (figure("Expires", &words::when(line.expiry, frame.now_ms, "no"), &expiry))
        }
    }
}

fn found(frame: &Frame<'_>, detail: &Detail) -> Markup {
    let check = detail.story.value.as_ref().map(|story| &story.check);
    html! {
        section.card #findings {
            header {
                h2 { "Findings" }
                @if check.is_some() && detail.findings.is_empty() {
                    span.soft { "doctor has no findings" @if detail.story.value.as_ref().is_some_and(|story| story.has_gaps) { ", but " a href="#notes" { "could not check everything" } } "." }
                }
            }
            (lacking(&detail.story))
            (findings::all(frame, &detail.place, Some(&detail.key), &detail.findings))
        }
    }
}

fn history(
    frame: &Frame<'_>,
    detail: &Detail,
    row: Option<&ReaderStatus>,
    query: &Query,
    may_move: bool,
) -> Markup {
    const SPANS: [(Span, &str); 4] =
        [(Span::Hour, "1 h"), (Span::Day, "24 h"), (Span::Week, "7 d"), (Span::Quarter, "90 d")];
    html! {
        section.card #history {
            header {
                h2 { "History" }
                nav.spans aria-label="Time span" { @for (span, label) in SPANS {
                    a href={ (Query { span: Some(span), ..query.clone() }.link("reader")) "#history" }
                        aria-current=[(span == query.span.unwrap_or_default()).then_some("true")] { (label) }
                } }
            }
            (lacking(&detail.story))
            @if let Some(story) = &detail.story.value {
                (chart::chart(Some(&detail.key).filter(|_| may_move), &story.samples, &story.events, unit(row)))
                ol.events { @for event in story.events.iter().rev().take(ROWS_MAX) { li {
                    (words::time(event.time_ms))
                    div { span.chip.warning[event.has_skipped] { (event.kind) } " " (event.message) }
                    @if let Some(id) = event.id.as_ref().filter(|_| may_move) {
                        a.button href=(Query { event: Some(id.clone()), ..Query::of(&detail.key) }.link("plan")) { "Go back to before" }
                    }
                } } }
                p.notes #notes {
                    @for note in story.notes.iter().take(ROWS_MAX) { (words::with_code(&words::sentence(note))) ". " }
                    "History and findings are " (words::span(frame.now_ms - detail.story.time_ms)) " old."
                }
            }
        }
    }
}

/// The form that leads to a plan, filled with what the query asks for.
pub(super) fn target(place: &Place, key: &Key, row: Option<&ReaderStatus>, query: &Query) -> Markup {
    let Some(targets) = place.targets else {
        return html! {
            section.card {
                header { h2 { "Move" } }
                p.empty { "milepost only reads these positions. " code { "milepost group copy" } " copies them into a Kafka group." }
            }
        };
    };
    // In the order of their names, so that a refresh does not change what somebody has selected.
    let all = row.map_or(&[][..], |row| &row.lanes);
    let mut topics: Vec<&str> =
        all.iter().filter(|_| place.is_kafka()).map(|lane| place.topic(&lane.name)).collect();
    topics.dedup();
    let mut lanes: Vec<&str> =
        all.iter().filter(|lane| lanes::is_chosen(place, lane, query)).map(|lane| &*lane.name).collect();
    lanes.retain(|_| {
        !place.is_kafka() || query.topic.is_some() || topics.len() == 1 || all.len() <= LANE_OPTIONS_MAX
    });
    let chosen = query.lane.as_ref().or(query.topic.as_ref());
    let options = |label, names: &[&str]| {
        html! { @if !names.is_empty() { optgroup label=(label) { @for name in names.iter().take(OPTIONS_MAX) { option value=(name) { (name) } } } } }
    };
    html! {
        section.card #move {
            header { h2 { "Move" } }
            form.target method="post" action=(Query::of(key).link("plan")) {
                label { "Target" input name="to" value=[&query.to] required placeholder=[targets.split('`').nth(1)] autocomplete="off" autocapitalize="none" aria-describedby="targets"; }
                label { "Where" select name="lane" {
                    option value="" { "everywhere" }
                    @if let Some(lane) = chosen { option value=(lane) selected { (lane) } }
                    (options("Topics", &topics))
                    (options(if place.is_kafka() { "Partitions" } else { "Lanes" }, &lanes))
                } }
                button { "Show the plan" }
                p #targets .soft { (words::with_code(targets)) "." @if lanes.is_empty() && !all.is_empty() { " For one partition, open its topic first." } }
            }
        }
    }
}

/// The one with the most lag first.
fn members(row: &ReaderStatus) -> Markup {
    let lanes: BTreeMap<&str, &Lane> = row.lanes.iter().map(|lane| (&*lane.name, lane)).collect();
    let lag =
        |names: &[String]| lanes::lag_of(names.iter().filter_map(|name| lanes.get(name.as_str()).copied()));
    let mut members: Vec<_> =
        row.members.iter().flatten().map(|member| (member, lag(&member.lanes))).collect();
    members.sort_by_key(|(_, lag)| std::cmp::Reverse(lag.and_then(Lag::amount)));
    html! {
        section.card #members {
            header { h2 { "Members" } @if members.len() > 1 { span.soft { (words::counted(members.len(), "member")) } } }
            @if row.members.is_none() { p.empty { "The system does not tell who reads." } }
            @else if members.is_empty() { p.empty { "Nobody reads now." } }
            @else { ul.members { @for (member, lag) in members.iter().take(ROWS_MAX) { li {
                div { strong { (words::name(&member.client)) } @if let Some(host) = &member.host { " " span.soft { (host) } } }
                @if let Some(lag) = lag { span.number { "lag " (words::lag(*lag)) } }
                @if member.lanes.len() > MEMBER_LANES_MAX { span.soft { (words::counted(member.lanes.len(), "partition")) } }
                @else { code { (member.lanes.join(" ")) } }
            } } } }
        }
    }
}
