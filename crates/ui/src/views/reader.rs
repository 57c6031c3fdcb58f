//! One reader: its lanes, findings, members, records and history.

use maud::{Markup, html};
use milepost_ops::documents::group_peek::GroupPeek;

use super::records::records;
use super::{Frame, Motion, band, chart, command, crumbs, figure, words};
use crate::ChangeRequest;
use crate::listing::{Line, urgency};
use crate::model::{Finding, Key, Lag, Lane, Place, ReaderStatus, Statuses, Story, When};
use crate::query::{Query, Span};
use crate::shared::Seen;

/// The most lanes, members and events in a view. `group describe` shows all.
const ROWS_MAX: usize = 200;
/// The most skips that a lane names.
const SKIPS_MAX: usize = 3;
/// The most characters of a key, a value or metadata.
const TEXT_CHARS_MAX: usize = 300;

/// All that the view shows.
pub(crate) struct Detail {
    pub(crate) key: Key,
    pub(crate) place: Place,
    pub(crate) poll: Seen<Statuses>,
    pub(crate) story: Seen<Story>,
    /// The document of `group peek`, and its lane.
    pub(crate) records: Option<(Seen<GroupPeek>, String)>,
}

pub(crate) fn page(frame: &Frame<'_>, detail: &Detail, query: &Query) -> Markup {
    let Detail { key, poll, story, .. } = detail;
    let row = poll.value.iter().flat_map(|poll| &poll.rows).find(|row| row.name == key.name);
    let check = story.value.as_ref().map(|story| &story.check);
    let line = row.map(|row| Line::new(key.source, row, check, poll.problem.is_some()));
    let problem =
        poll.problem.as_ref().map(|problem| &problem.message).or(row.and_then(|row| row.unknown.as_ref()));
    let content = html! {
        (band::patterns())
        (crumbs(&html! {}))
        div.heading {
            h1 {
                @if let Some(line) = &line { (words::mark(line.health(frame.now_ms))) }
                span { (words::name(&key.name)) }
                @if let Some(state) = row.and_then(|row| row.state.as_ref()) { span.tag { (state) } } }
            ul.places { li { code { (detail.place.address) } @if let Some(row) = row { (frame.age(row.read_ms)) } } }
        }
        div {
            @if let Some(problem) = problem { p.notice.bad { (problem) } }
            @else if row.is_none() && poll.value.is_some() {
                p.notice.warn { "There is no such reader now. If it was deleted or has expired, its history below can bring it back." }
            }
        }
        div.grey[line.is_some_and(|line| line.is_grey)] {
            @if let Some(line) = &line { (figures(frame, line)) (lanes(frame, detail, line.row, query)) }
        }
        div.columns {
            div { (history(frame, detail, row, query)) (records(detail)) }
            div { @if row.is_some() || poll.value.is_none() { (findings(detail)) } (target(&detail.place, key, row.map_or(&[], |row| &row.lanes), &ChangeRequest::default())) @if let Some(row) = row { (members(row)) } }
        }
        footer {
            span.keys { kbd { "Esc" } " back" }
            span {
                "JSON:"
                @for name in ["describe", "history", "doctor"] { " " a href=(Query::of(key).link(&format!("api/{name}"))) { (name) } }
            }
        }
    };
    frame.around(words::name(&key.name), Motion::Live, &content)
}

fn unit(row: Option<&ReaderStatus>) -> &'static str {
    if let Some(Lag::Behind { unit, .. }) = row.map(|row| row.lag) { unit } else { "" }
}

fn figures(frame: &Frame<'_>, line: &Line<'_>) -> Markup {
    let (row, (trouble, what)) = (line.row, words::trouble(line, frame.now_ms));
    let unit =
        Some(unit(Some(row))).filter(|unit| !matches!(*unit, "bytes" | "milliseconds")).unwrap_or_default();
    let expiry = html! { @match line.expiry { When::At(ms) => (words::time(ms)), When::Never => "while things stay as they are", When::Unknown(_) => {} } };
    html! {
        dl.figures {
            (figure("Trouble", &trouble, &html! { (what) }))
            (figure("Lag", &html! { (words::lag(row.lag)) " " small { (unit) } }, &html! { "time lag " (words::time_lag(line)) }))
            (figure(
                "Read per second",
                &words::rate(row.consumed_per_second.get(), row.lag),
                &html! { "written " (words::rate(row.produced_per_second.get(), row.lag)) },
            ))
            (figure("Catches up", &words::catch_up(line), &html! { "at the present rates" }))
            (figure("Expires", &words::when(line.expiry, frame.now_ms, "no"), &expiry))
        }
    }
}

fn lanes(frame: &Frame<'_>, detail: &Detail, row: &ReaderStatus, query: &Query) -> Markup {
    let mut lanes: Vec<&Lane> = row.lanes.iter().collect();
    if lanes.len() > ROWS_MAX {
        lanes.sort_by_key(|lane| urgency(lane));
    }
    let skips = detail.story.value.as_ref().map_or(&[][..], |story| &story.check.skips);
    let is_kafka = detail.place.system == "kafka";
    html! {
        section.card {
            header { h2 { @if is_kafka { "Partitions" } @else { "Lanes" } } (band::legend()) }
            table.lanes {
                thead { tr {
                    th scope="col" { "Name" } th.log scope="col" { "Log" } th.number.at scope="col" { "Position" }
                    th.number scope="col" { "Lag" } th.loss scope="col" { "Loses records" }
                } }
                tbody { @for lane in lanes.iter().take(ROWS_MAX) { tr {
                    th scope="row" {
                        @if is_kafka && lane.position.is_some() {
                            a href={ (Query { lane: Some(lane.name.clone()), ..query.clone() }.link("reader")) "#records" } { (lane.name) }
                        } @else { (lane.name) }
                    }
                    td.log {
                        (band::band(lane, skips))
                        div.ends {
                            span { (band::point(lane.start.as_ref())) }
                            span.note {
                                @for skip in skips.iter().filter(|skip| skip.lane == lane.name && skip.from < skip.until).take(SKIPS_MAX) {
                                    span.warn { "skipped " (words::number(skip.from)) "–" (words::number(skip.until - 1)) } " "
                                }
                                @if let Some(note) = &lane.note { (shortened(note)) }
                            }
                            span { (band::point(lane.end.as_ref())) }
                        }
                    }
                    td.number.at { @if lane.position.is_some() { (band::point(lane.position.as_ref())) } @else { (words::none()) } }
                    td.number { (words::lag(lane.lag)) }
                    td.loss { @if lane.has_lost { strong.bad { "has lost some" } } @else { (words::when(lane.loss, frame.now_ms, "no")) } }
                } } }
            }
            @if lanes.is_empty() { p.empty { "It has no positions." } }
            @if lanes.len() > ROWS_MAX { p.empty { "These are the " (ROWS_MAX) " most urgent of " (lanes.len()) "." } }
        }
    }
}

fn shortened(text: &str) -> String {
    text.char_indices()
        .nth(TEXT_CHARS_MAX)
        .map_or_else(|| text.to_owned(), |(end, _)| format!("{}…", &text[..end]))
}

/// What to show instead of a value that is missing, or above one that is old.
pub(super) fn lacking<T>(seen: &Seen<T>) -> Markup {
    html! {
        @match (&seen.problem, &seen.value) {
            (Some(problem), None) => p.empty { (problem.message) },
            (Some(problem), Some(_)) => p.empty { "From " (words::time(seen.time_ms)) ": " (problem.message) },
            (None, None) => p.empty { "Reading…" },
            (None, Some(_)) => {}
        }
    }
}

fn findings(detail: &Detail) -> Markup {
    let all = detail.story.value.as_ref().map(|story| &story.check.findings[..]);
    html! {
        section.card #findings {
            header { h2 { "Findings" } }
            (lacking(&detail.story))
            @if all.is_some_and(<[Finding]>::is_empty) { p.empty { "doctor has no findings." } }
            @for alike in all.unwrap_or_default().chunk_by(|one, next| one.rule == next.rule && one.fix == next.fix).take(ROWS_MAX) {
                @let first = &alike[0];
                article.found {
                    h3 { span class={ "chip " (words::severity(first.severity)) } { (words::severity(first.severity)) } (words::rule(first.rule)) }
                    p { (first.message) }
                    @if alike.len() > 1 {
                        details { summary { (alike.len() - 1) " more like this" } @for one in alike[1..].iter().take(ROWS_MAX) { p { (one.message) } } }
                    }
                    p.soft { (words::sentence(first.why)) }
                    @if first.is_command { (command(&first.fix)) } @else { p { strong { "Fix: " } (first.fix) } }
                    @if let Some(request) = &first.request { a.button href=(Query::of_request(&detail.key, request.clone()).link("plan")) { "Plan this fix" } }
                }
            }
        }
    }
}

fn history(frame: &Frame<'_>, detail: &Detail, row: Option<&ReaderStatus>, query: &Query) -> Markup {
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
                (chart::chart(&detail.key, &story.samples, &story.events, unit(row)))
                ol.events { @for event in story.events.iter().rev().take(ROWS_MAX) { li {
                    (words::time(event.time_ms))
                    div { span.chip.warning[event.has_skipped] { (event.kind) } " " (event.message) }
                    @if let Some(id) = &event.id {
                        a.button href=(Query { event: Some(id.clone()), ..Query::of(&detail.key) }.link("plan")) { "Go back to before" }
                    }
                } } }
                p.notes {
                    @for note in story.notes.iter().take(ROWS_MAX) { (words::with_code(&words::sentence(note))) ". " }
                    "History and findings are " (words::span(frame.now_ms - detail.story.time_ms)) " old."
                }
            }
        }
    }
}

/// The form that leads to a plan, filled with an earlier request.
pub(super) fn target(place: &Place, key: &Key, lanes: &[Lane], request: &ChangeRequest) -> Markup {
    let Some(targets) = place.targets else {
        return html! {
            section.card {
                header { h2 { "Move" } }
                p.empty { "milepost only reads these positions. " code { "milepost group copy" } " copies them into a Kafka group." }
            }
        };
    };
    html! {
        section.card {
            header { h2 { "Move" } }
            form.target method="post" action=(Query::of(key).link("plan")) {
                label { "Target" input name="to" value=[&request.target] required placeholder=[targets.split('`').nth(1)] autocomplete="off" autocapitalize="none" aria-describedby="targets"; }
                label { "Where" select name="lane" {
                    option value="" { "everywhere" }
                    @if let Some(lane) = &request.lane { option value=(lane) selected { (lane) } }
                    @for lane in lanes.iter().take(ROWS_MAX) { option value=(lane.name) { (lane.name) } }
                } }
                button { "Show the plan" }
                p #targets .soft { (words::with_code(targets)) "." }
            }
        }
    }
}

fn members(row: &ReaderStatus) -> Markup {
    html! {
        section.card #members {
            header { h2 { "Members" } }
            @match row.members.as_deref() {
                None => p.empty { "The system does not tell who reads." },
                Some([]) => p.empty { "Nobody reads now." },
                Some(members) => ul.members { @for member in members.iter().take(ROWS_MAX) { li {
                    div { strong { (member.client) } @if let Some(host) = &member.host { " " span.soft { (host) } } }
                    code { (shortened(&member.lanes.join(" "))) }
                } } },
            }
        }
    }
}
