//! The list of all readers.

use maud::{Markup, html};

use super::{Frame, Motion, band, chart, findings, pager, words};
use crate::collector::Board;
use crate::listing::{Health, Line, Listing, PAGE_LINES, urgency};
use crate::model::{Key, Severity};
use crate::people::Act;
use crate::query::{Query, Show, Sort};

/// The most problems of one place that the list names.
const PROBLEMS_MAX: usize = 3;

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

/// `failing` has a sentence for each webhook that gets no messages.
pub(crate) fn page(
    frame: &Frame<'_>,
    boards: &[Board],
    listing: &Listing<'_>,
    query: &Query,
    failing: &[String],
) -> Markup {
    let is_read = boards.iter().any(|board| board.poll.value.is_some());
    let link = |page| Query { page: Some(page), ..query.clone() }.link("./");
    let content = html! {
        (band::patterns())
        div.heading {
            h1 { "Who loses data next" a.button href="findings" { "Findings" } }
            ul.places { @for board in boards { li { (place(frame, board, query, boards.len() > 1)) } } }
        }
        div {
            @for board in boards { (problems(frame, board)) }
            @for sentence in failing { p.notice.warn { (sentence) } }
        }
        (parts(listing, query, is_read))
        section.card aria-label="Readers" {
            div.tools { (search(query)) (pager(listing.page, PAGE_LINES, listing.matching, "reader", link)) }
            table.list {
                thead { tr { @for column in COLUMNS { (heading(column, query)) } } }
                tbody { @for one in &listing.lines { (line(frame, one, boards)) } }
            }
            @if listing.lines.is_empty() {
                p.empty {
                    @if let (Some(name), true) = (query.q.as_deref().map(str::trim).filter(|name| !name.is_empty()), is_read) {
                        "No reader matches. If it was deleted or has expired, open "
                        @for (source, board) in boards.iter().enumerate() {
                            a href=(Query::of(&Key { source, cluster: board.place.name.clone(), name: name.to_owned() }).link("reader")) {
                                "the history of " (name) @if boards.len() > 1 { " in " (board.place.name) }
                            }
                            @if source + 1 < boards.len() { ", or " } @else { "." }
                        }
                    }
                    @else if listing.total > 0 { "No reader matches. " a href="./" { "Show all" } }
                    @else if is_read && frame.rights.names().is_some() { "There are no readers that your roles let you look at." }
                    @else if is_read { "There are no groups or readers yet. They appear here when a consumer starts." }
                    @else if boards.iter().all(|board| board.poll.problem.is_some()) { "Nothing could be read. The page keeps trying." }
                    @else { "Reading…" }
                }
            }
        }
        div #checks { @for board in boards.iter().filter(|board| frame.rights.allows(Act::Look, &board.place.name, None)) { (general(frame, board)) } }
        footer {
            span.keys { kbd { "/" } " filter " kbd { "j" } kbd.next { "k" } " move " kbd { "Enter" } " open " kbd { "Esc" } " back" }
            a href=(query.link("api/list")) { "JSON" }
        }
    };
    let period = boards.iter().map(|board| board.poll.period).min().unwrap_or(frame.interval);
    frame.around("Readers", Motion::Live(period), &content)
}

/// With several places, each is a switch that shows only its readers.
fn place(frame: &Frame<'_>, board: &Board, query: &Query, is_one_of_many: bool) -> Markup {
    let (name, is_chosen) = (&board.place.name, query.cluster.as_ref() == Some(&board.place.name));
    let switched = Query { cluster: (!is_chosen).then(|| name.clone()), page: None, ..query.clone() };
    html! {
        @if is_one_of_many {
            a.tag href=(switched.link("./")) title=(board.place.address) aria-current=[is_chosen.then_some("true")] { (name) }
        } @else { (super::place(&board.place)) }
        @match (&board.poll.value, &board.poll.problem) {
            (Some(_), None) => (frame.age(board.poll.time_ms, board.poll.period)),
            (Some(_), Some(_)) => span.age.stale { "values are " (words::span(frame.now_ms - board.poll.time_ms)) " old" },
            (None, Some(_)) => span.age.stale { "no answer" },
            (None, None) => span.age.stale { "reading…" },
        }
    }
}

fn problems(frame: &Frame<'_>, board: &Board) -> Markup {
    let may_look = frame.rights.allows(Act::Look, &board.place.name, None);
    let general = board.findings.of(None).filter(|_| may_look).unwrap_or_default();
    // The lines above say why a poll has failed.
    let mut serious = general.iter().filter(|finding| {
        finding.is_open() && finding.severity > Severity::Notice && !finding.rule.starts_with("poll-")
    });
    html! {
        @if let Some(problem) = &board.poll.problem { p.notice.bad { strong { (board.place.name) } ": " (problem.message) } }
        @else { @for words in frame.partial(board).iter().take(PROBLEMS_MAX) { p.notice.warn { strong { (board.place.name) } ": " (words) } } }
        @if let Some(first) = serious.next() {
            p.notice.warn.brief { a href="#checks" { strong { (board.place.name) } ": " (first.message) } }
        }
    }
}

fn parts(listing: &Listing<'_>, query: &Query, is_read: bool) -> Markup {
    let parts = listing.parts.iter().map(|(show, count)| (Some(*show), *count));
    // Between two commits, most healthy readers are not catching up. So only a link or a program asks for that part.
    let parts = parts.filter(|(show, _)| *show != Some(Show::Behind) || query.show == *show);
    html! {
        nav.parts aria-label="Filters" {
            @for (show, count) in [(None, listing.total)].into_iter().chain(parts) {
                @let (label, class) = match show {
                    None => ("All readers", ""),
                    Some(Show::Losing) => ("Lost or skipped", "bad"),
                    Some(Show::AtRisk) => ("Stuck or at risk", "warn"),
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
    let kept: Vec<(String, String)> =
        serde_urlencoded::from_str(kept.trim_start_matches('?')).expect("any text is a form");
    html! {
        form #search role="search" action="./" {
            input type="search" name="q" value=[&query.q] placeholder="Filter by name, topic, state or finding" aria-label="Filter" autocomplete="off";
            @for (name, value) in kept { input type="hidden" name=(name) value=(value); }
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
    let link =
        Query::of(&Key { source: line.source, cluster: line.cluster.to_owned(), name: row.name.clone() })
            .link("reader");
    html! {
        tr.grey[line.is_grey] {
            th.name scope="row" {
                div {
                    (words::mark(line.health()))
                    a href=(link) { (words::name(&row.name)) }
                    @if boards.len() > 1 { span.tag { (line.cluster) } }
                }
            }
            td.trouble { (words::trouble(line, now_ms).0) }
            td.log { @if let Some(lane) = row.lanes.iter().min_by_key(|lane| urgency(lane)) { (band::small(lane, line.skips)) } }
            td.state { @match &row.state { Some(state) => (state), None => (words::unknown()) } }
            td.lag.number { (words::lag(row.lag)) }
            td."time-lag".number { (words::time_lag(line)) }
            td.trend.calm[line.health() == Health::Well] { (chart::spark(&row.lags)) }
            td.rate.number { (words::read_rate(line)) }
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
        } @else if let Some(finding) = line.finding() {
            span class={ "chip " (words::severity(finding.severity)) } title=(finding.message) { (words::rule(finding.rule)) }
            @let others = line.open_findings().filter(|one| one.rule != finding.rule);
            @let others = others.map(|one| one.rule).collect::<std::collections::BTreeSet<_>>().len();
            @if others > 0 { span.soft { " +" (others) } }
        }
        @else if let Some([first, ..]) = line.findings {
            span.soft title=(words::rule(first.rule)) { @if first.acknowledged.as_ref().is_some_and(|by| by.until_ms.is_some()) { "silenced" } @else { "acknowledged" } }
        }
        @else if line.findings.is_none() { span.unknown { "not checked yet" } }
    }
}

/// The findings about a whole cluster, and what `doctor` could not check.
fn general(frame: &Frame<'_>, board: &Board) -> Markup {
    let general = board.findings.of(None).unwrap_or_default();
    let unseen = board.checks.value.as_ref().map_or(&[][..], |checks| &checks.unseen);
    html! {
        @if board.checks.value.is_some() || !general.is_empty() {
            details.checks open[general.iter().any(|one| one.is_open() && one.severity > Severity::Notice)] {
                summary {
                    @if board.checks.value.is_some() { "doctor checked " (board.place.name) " " (words::span(frame.now_ms - board.checks.time_ms)) " ago" }
                    @else { "doctor has not checked " (board.place.name) }
                    @if !general.is_empty() { ": " (words::counted(general.len(), "general finding")) }
                    @if !unseen.is_empty() { ", with gaps" }
                }
                @if !general.is_empty() {
                    div.card {
                        header { h2 { "Findings about " (board.place.name) } }
                        (findings::all(frame, &board.place, None, general))
                    }
                }
                @for words in unseen.iter().take(PROBLEMS_MAX) { p { "Not checked: " (words) } }
                @if general.is_empty() && unseen.is_empty() { p { "It found nothing about the server itself." } }
            }
        }
    }
}
