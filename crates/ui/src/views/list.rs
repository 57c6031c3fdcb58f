//! The list of all readers.

use maud::{Markup, html};

use super::{Frame, Motion, band, chart, command, words};
use crate::collector::Board;
use crate::listing::{Health, Line, Listing, PAGE_LINES, urgency};
use crate::model::{Key, Severity};
use crate::query::{Query, Show, Sort};

/// The most problems of one place that the list names.
const PROBLEMS_MAX: usize = 3;
/// The most characters of a name in the list.
const NAME_CHARS_MAX: usize = 200;

/// The heading, the class and the order of each column.
const COLUMNS: [(&str, &str, Option<Sort>); 12] = [
    ("Reader", "name", Some(Sort::Name)),
    ("Trouble", "trouble", Some(Sort::Trouble)),
    ("Worst log", "log", None),
    ("State", "state", Some(Sort::State)),
    ("Lag", "lag number", Some(Sort::Lag)),
    ("Time lag", "time-lag number", Some(Sort::TimeLag)),
    ("Trend", "trend", None),
    ("Read/s", "rate number", Some(Sort::Read)),
    ("Written/s", "rate number", Some(Sort::Written)),
    ("Catches up", "catch-up", Some(Sort::CatchUp)),
    ("Expires", "expiry", Some(Sort::Expiry)),
    ("Finding", "finding", Some(Sort::Finding)),
];

pub(crate) fn page(frame: &Frame<'_>, boards: &[Board], listing: &Listing<'_>, query: &Query) -> Markup {
    let is_read = boards.iter().any(|board| board.poll.value.is_some());
    let content = html! {
        (band::patterns())
        div.heading {
            h1 { "Who loses data next" }
            ul.places { @for board in boards { li { (place(frame, board)) } } }
        }
        div { @for board in boards { (problems(board)) } }
        (parts(listing, query, is_read))
        section.card aria-label="Readers" {
            div.tools { (search(query)) (pages(listing, query)) }
            table.list {
                thead { tr { @for column in COLUMNS { (heading(column, query)) } } }
                tbody { @for one in &listing.lines { (line(frame, one, boards)) } }
            }
            @if listing.lines.is_empty() {
                p.empty {
                    @if let (Some(name), true) = (query.q.as_deref().map(str::trim).filter(|name| !name.is_empty()), is_read) {
                        "No reader matches. If it was deleted or has expired, open "
                        @for (source, board) in boards.iter().enumerate() {
                            a href=(Query::of(&Key { source, name: name.to_owned() }).link("reader")) {
                                "the history of " (name) @if boards.len() > 1 { " in " (board.place.address) }
                            }
                            @if source + 1 < boards.len() { ", or " } @else { "." }
                        }
                    }
                    @else if listing.total > 0 { "No reader matches. " a href="./" { "Show all" } }
                    @else if is_read { "There are no groups or readers yet. They appear here when a consumer starts." }
                    @else if boards.iter().all(|board| board.poll.problem.is_some()) { "Nothing could be read. The page keeps trying." }
                    @else { "Reading…" }
                }
            }
        }
        div { @for board in boards { (general(frame, board)) } }
        footer {
            span.keys { kbd { "/" } " filter " kbd { "j" } kbd.next { "k" } " move " kbd { "Enter" } " open " kbd { "Esc" } " back" }
            a href=(query.link("api/list")) { "JSON" }
        }
    };
    frame.around("Readers", Motion::Live, &content)
}

fn place(frame: &Frame<'_>, board: &Board) -> Markup {
    html! {
        code { (board.place.address) }
        @match (&board.poll.value, &board.poll.problem) {
            (Some(_), None) => (frame.age(board.poll.time_ms)),
            (Some(_), Some(_)) => span.age.stale { "values are " (words::span(frame.now_ms - board.poll.time_ms)) " old" },
            (None, Some(_)) => span.age.stale { "no answer" },
            (None, None) => span.age.stale { "reading…" },
        }
    }
}

fn problems(board: &Board) -> Markup {
    let partial =
        board.poll.value.iter().filter(|_| board.poll.problem.is_none()).flat_map(|poll| &poll.problems);
    html! {
        @if let Some(problem) = &board.poll.problem { p.notice.bad { strong { (board.place.address) } ": " (problem.message) } }
        @for words in partial.take(PROBLEMS_MAX) { p.notice.warn { (words) } }
    }
}

fn parts(listing: &Listing<'_>, query: &Query, is_read: bool) -> Markup {
    let parts = listing.parts.iter().map(|(show, count)| (Some(*show), *count));
    html! {
        nav.parts aria-label="Filters" {
            @for (show, count) in [(None, listing.total)].into_iter().chain(parts) {
                @let (label, class) = match show {
                    None => ("All readers", ""),
                    Some(Show::Losing) => ("Lost or skipped", "bad"),
                    Some(Show::AtRisk) => ("At risk in 24 h", "warn"),
                    Some(Show::Behind) => ("Not catching up", ""),
                    Some(Show::Unknown) => ("Unknown", ""),
                };
                a href=(Query { show, page: None, ..query.clone() }.link("./")) aria-current=[(show == query.show).then_some("true")] {
                    span { (label) }
                    @if is_read { b class=(if count == 0 { "soft" } else { class }) { (words::number(count as u64)) } } @else { b.soft { "–" } }
                }
            }
        }
    }
}

fn search(query: &Query) -> Markup {
    let kept = Query { q: None, page: None, ..query.clone() }.link("");
    let kept = kept.trim_start_matches('?').split('&').filter_map(|pair| pair.split_once('='));
    html! {
        form #search role="search" action="./" {
            input type="search" name="q" value=[&query.q] placeholder="Filter by name, state or finding" aria-label="Filter" autocomplete="off";
            @for (name, value) in kept { input type="hidden" name=(name) value=(value); }
        }
    }
}

fn pages(listing: &Listing<'_>, query: &Query) -> Markup {
    let link = |page| Query { page: Some(page), ..query.clone() }.link("./");
    let before = (listing.page - 1) * PAGE_LINES;
    html! {
        div.pages {
            @if listing.matching > PAGE_LINES {
                span { (before + 1) "–" (before + listing.lines.len()) " of " (words::number(listing.matching as u64)) }
                @if listing.page > 1 { a.button href=(link(listing.page - 1)) { "Previous" } }
                @if before + PAGE_LINES < listing.matching { a.button href=(link(listing.page + 1)) { "Next" } }
            } @else { span { (words::counted(listing.matching, "reader")) } }
        }
    }
}

fn heading((label, class, sort): (&str, &str, Option<Sort>), query: &Query) -> Markup {
    let (is_current, is_reversed) =
        (sort == Some(query.sort.unwrap_or_default()), query.reverse == Some(true));
    let rises = matches!(sort, Some(Sort::Trouble | Sort::Name | Sort::State | Sort::Expiry)) != is_reversed;
    let next =
        Query { sort, reverse: (is_current && !is_reversed).then_some(true), page: None, ..query.clone() };
    html! {
        th scope="col" class=(class) aria-sort=[is_current.then_some(if rises { "ascending" } else { "descending" })] {
            @if sort.is_some() { a href=(next.link("./")) { (label) } } @else { (label) }
        }
    }
}

fn line(frame: &Frame<'_>, line: &Line<'_>, boards: &[Board]) -> Markup {
    let (row, now_ms) = (line.row, frame.now_ms);
    let link = Query::of(&Key { source: line.source, name: row.name.clone() }).link("reader");
    let name: String = words::name(&row.name).chars().take(NAME_CHARS_MAX).collect();
    html! {
        tr.grey[line.is_grey] {
            th.name scope="row" {
                div {
                    (words::mark(line.health(now_ms)))
                    @if boards[line.source].place.system == "kafka" { a href=(link) title=(name) { (name) } }
                    @else { a.path href=(link) title=(name) { span dir="ltr" { (name) } } }
                    @if boards.len() > 1 { span.tag { (boards[line.source].place.system) } }
                }
            }
            td.trouble { (words::trouble(line, now_ms).0) }
            td.log { @if let Some(lane) = row.lanes.iter().min_by_key(|lane| urgency(lane)) { (band::small(lane, line.skips)) } }
            td.state { @match &row.state { Some(state) => (state), None => (words::unknown()) } }
            td.lag.number { (words::lag(row.lag)) }
            td."time-lag".number { (words::time_lag(line)) }
            td.trend.calm[line.health(now_ms) == Health::Well] { (chart::spark(&row.lags)) }
            td.rate.number { (words::rate(row.consumed_per_second.get(), row.lag)) }
            td.rate.number { (words::rate(row.produced_per_second.get(), row.lag)) }
            td."catch-up" { (words::catch_up(line)) }
            td.expiry { (words::when(line.expiry, now_ms, "no")) }
            td.finding { (finding(line, now_ms)) }
        }
    }
}

fn finding(line: &Line<'_>, now_ms: i64) -> Markup {
    let age_ms = now_ms - line.row.read_ms;
    html! {
        @if line.is_grey {
            span.unknown title=[&line.row.unknown] {
                @if line.row.unknown.is_none() || age_ms > 10_000 { "no answer for " (words::span(age_ms)) } @else { "not all known" }
            }
        } @else if let Some(finding) = line.finding().filter(|one| one.severity > Severity::Notice || line.health(now_ms) > Health::AtRisk) {
            span class={ "chip " (words::severity(finding.severity)) } title=(finding.message) { (words::rule(finding.rule)) }
            @let others = line.findings.into_iter().flatten().filter(|one| one.rule != finding.rule);
            @let others = others.map(|one| one.rule).collect::<std::collections::BTreeSet<_>>().len();
            @if others > 0 { span.soft { " +" (others) } }
        } @else if line.health(now_ms) <= Health::AtRisk { span.soft { (words::trouble(line, now_ms).1) } }
        @else if line.findings.is_none() { span.unknown { "not checked yet" } }
    }
}

/// The findings about a whole cluster, and what `doctor` could not check.
fn general(frame: &Frame<'_>, board: &Board) -> Markup {
    let failed = board.checks.problem.as_ref().filter(|_| board.poll.problem.is_none());
    html! {
        @if let Some(problem) = failed { p.notice.warn { "doctor could not check " (board.place.address) ": " (problem.message) } }
        @if let Some(checks) = &board.checks.value {
            details.checks open[checks.general.iter().any(|one| one.severity > Severity::Notice)] {
                summary {
                    "doctor checked " (board.place.address) " " (words::span(frame.now_ms - board.checks.time_ms)) " ago"
                    @if !checks.general.is_empty() { ": " (words::counted(checks.general.len(), "general finding")) }
                    @if !checks.unseen.is_empty() { ", with gaps" }
                }
                @for one in &checks.general {
                    p { span class={ "chip " (words::severity(one.severity)) } { (words::rule(one.rule)) } " " (one.message) }
                    @if one.is_command { (command(&one.fix)) } @else { p.soft { (one.fix) } }
                }
                @for words in checks.unseen.iter().take(PROBLEMS_MAX) { p { "Not checked: " (words) } }
                @if checks.general.is_empty() && checks.unseen.is_empty() { p { "It found nothing about the server itself." } }
            }
        }
    }
}
