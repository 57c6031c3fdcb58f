//! The list of all readers.

use maud::{Markup, html};
use milepost_model::words::{counted, format_ms};

use super::{Frame, cluster_label, findings, pager, spark, words};
use crate::board::Board;
use crate::line::{Health, Line};
use crate::listing::{Listing, PAGE_LINES};
use crate::model::{Finding, Key, Severity};
use crate::people::Act;
use crate::query::{Query, Show, Sort};
use crate::trouble::{self, Tone};

/// The most problems of one cluster that the list names.
const PROBLEMS_MAX: usize = 3;

/// The heading, the class and the order of each column.
const COLUMNS: [(&str, &str, Option<Sort>); 9] = [
    ("Name", "name", Some(Sort::Name)),
    ("Problem", "trouble", Some(Sort::Trouble)),
    ("State", "state", Some(Sort::State)),
    ("Members", "member-count number", None),
    ("Lag", "lag number", Some(Sort::Lag)),
    ("Time lag", "time-lag number", Some(Sort::TimeLag)),
    ("Trend", "trend", None),
    ("Read/s", "rate number", Some(Sort::Read)),
    ("Written/s", "rate number", Some(Sort::Written)),
];

/// The whole view. `failing_webhooks` has a sentence for each webhook that gets no messages.
pub(crate) fn page(
    frame: &Frame<'_>,
    boards: &[Board],
    listing: &Listing<'_>,
    query: &Query,
    failing_webhooks: &[String],
) -> Markup {
    let has_poll = boards.iter().any(|board| board.poll.value.is_some());
    let has_many_clusters = boards.len() > 1;
    let is_all_kafka = boards.iter().all(|board| board.cluster.is_kafka());
    let (title, noun) = if is_all_kafka { ("Consumer groups", "group") } else { ("Consumers", "consumer") };
    let page_link = |page| Query { page: Some(page), ..query.clone() }.link("./");
    let content = html! {
        div.heading {
            h1 { (title) a.button href="findings" { "Findings" } }
            ul.clusters { @for board in boards { li { (cluster_with_age(frame, board, query, has_many_clusters)) } } }
        }
        div {
            @for board in boards { (problems(frame, board)) }
            @for sentence in failing_webhooks { p.notice.warn { (sentence) } }
        }
        (part_filters(listing, query, has_poll))
        section.card aria-label=(title) {
            div.tools { (search_form(query)) (pager(listing.page, PAGE_LINES, listing.matching, noun, page_link)) }
            table.list {
                thead { tr { @for (label, class, sort) in COLUMNS { (column_heading(label, class, sort, query)) } } }
                tbody { @for line in &listing.lines { (table_row(frame, line, has_many_clusters)) } }
            }
            @if listing.lines.is_empty() { p.empty { (why_empty(frame, boards, listing, has_poll)) } }
            (links_to_gone_readers(frame, boards, query))
        }
        div #checks {
            @for board in boards { @if frame.may_look_at_all(&board.cluster) { (general_findings(frame, board)) } }
        }
        footer {
            span.keys { kbd { "/" } " filter " kbd { "j" } kbd.next { "k" } " move " kbd { "Enter" } " open " kbd { "Esc" } " back" }
            a href=(query.link("api/list")) { "JSON" }
        }
    };
    frame.around(title, frame.motion_for(boards), &content)
}

/// Explains a list without lines. `has_poll` says whether any cluster has been read.
fn why_empty(frame: &Frame<'_>, boards: &[Board], listing: &Listing<'_>, has_poll: bool) -> Markup {
    html! {
        @if listing.total > 0 { "Nothing matches. " a href="./" { "Show all" } }
        @else if has_poll && frame.rights.role_names().is_some() { "There are no readers that your roles let you look at." }
        @else if has_poll { "There are no groups or readers yet. They appear here when a consumer starts." }
        @else if boards.iter().all(|board| board.poll.problem.is_some()) { "Nothing could be read. The web UI keeps trying." }
        @else { "Reading…" }
    }
}

/// Offers the history of the name in the filter, in each cluster that lists no reader with exactly that name.
fn links_to_gone_readers(frame: &Frame<'_>, boards: &[Board], query: &Query) -> Markup {
    let name = query.q.as_deref().unwrap_or_default().trim();
    let mut keys = Vec::new();
    for (source, board) in boards.iter().enumerate() {
        let is_unlisted = board.poll.value.as_ref().is_some_and(|poll| poll.row(name).is_none());
        if !name.is_empty() && is_unlisted && frame.rights.allows(Act::Look, &board.cluster.name, Some(name))
        {
            keys.push(Key { source, cluster: board.cluster.name.clone(), name: name.to_owned() });
        }
    }
    html! {
        @if !keys.is_empty() {
            p.notes #gone {
                "If you look for one that was deleted or has expired, open "
                @for (index, key) in keys.iter().enumerate() {
                    @if index > 0 { ", or " }
                    a href=(Query::for_reader(key).link("reader")) {
                        "the history of " (words::name(name)) @if boards.len() > 1 { " in " (key.cluster) }
                    }
                }
                "."
            }
        }
    }
}

/// A cluster and the age of its values. On a page with several clusters, its name switches between its own
/// readers and all readers.
fn cluster_with_age(frame: &Frame<'_>, board: &Board, query: &Query, has_many_clusters: bool) -> Markup {
    let name = &board.cluster.name;
    let is_chosen = query.cluster.as_ref() == Some(name);
    let cluster_after_click = if is_chosen { None } else { Some(name.clone()) };
    let link = Query { cluster: cluster_after_click, page: None, ..query.clone() }.link("./");
    html! {
        @if has_many_clusters {
            a.tag href=(link) title=(board.cluster.address) aria-current=[is_chosen.then_some("true")] { (name) }
        } @else { (cluster_label(&board.cluster)) }
        @match (&board.poll.value, &board.poll.problem) {
            (Some(_), problem) => (frame.age(board.poll.time_ms, board.poll.period, problem.as_ref().map(|problem| &*problem.message))),
            (None, Some(_)) => span.age.stale { "no answer" },
            (None, None) => span.age.stale { "reading…" },
        }
    }
}

/// The notices above the list: why the poll of a cluster has failed or has gaps, and the worst open finding
/// about the cluster itself.
fn problems(frame: &Frame<'_>, board: &Board) -> Markup {
    let name = &board.cluster.name;

    let mut worst_finding = None;
    if frame.may_look_at_all(&board.cluster) {
        // The findings about polls are left out, because the notices before them say the same.
        let general = board.findings.about(None).unwrap_or_default();
        worst_finding =
            general.iter().find(|finding| finding.needs_action() && !finding.rule.starts_with("poll-"));
    }

    html! {
        @if let Some(problem) = &board.poll.problem {
            p.notice.bad { strong { (name) } ": " (problem.message) }
        } @else {
            @for gap in frame.poll_gaps(board).iter().take(PROBLEMS_MAX) { p.notice.warn { strong { (name) } ": " (gap) } }
        }
        @if let Some(finding) = worst_finding {
            @let is_critical = finding.severity == Severity::Critical;
            p.notice.brief.bad[is_critical].warn[!is_critical] { a href="#checks" { strong { (name) } ": " (finding.message) } }
        }
    }
}

/// The links to the parts of the list, each with its number of readers. The numbers appear after the first
/// poll.
fn part_filters(listing: &Listing<'_>, query: &Query, has_poll: bool) -> Markup {
    let mut parts = vec![(None, listing.total)];
    for (show, count) in listing.parts {
        // Between two commits, most healthy readers are not catching up. So that part is offered only if the
        // URL asks for it.
        if show != Show::Behind || query.show == Some(Show::Behind) {
            parts.push((Some(show), count));
        }
    }

    html! {
        nav.parts aria-label="Filters" {
            @for (show, count) in parts {
                @let label = match show {
                    None => "All",
                    Some(Show::Losing) => "Lost or skipped",
                    Some(Show::AtRisk) => "Stuck or at risk",
                    Some(Show::Behind) => "Not catching up",
                    Some(Show::Unknown) => "Unknown",
                };
                a href=(Query { show, page: None, ..query.clone() }.link("./")) aria-current=[(show == query.show).then_some("true")] {
                    span { (label) }
                    @if has_poll { b.soft[count == 0] { (words::number(count as u64)) } }
                    @else { b.soft { "–" } }
                }
            }
        }
    }
}

/// The form of the text filter.
fn search_form(query: &Query) -> Markup {
    // Sending a form replaces the whole query, so the other parameters go along as hidden fields.
    let other_parameters = Query { q: None, page: None, ..query.clone() }.link("");
    let hidden_fields: Vec<(String, String)> =
        serde_urlencoded::from_str(other_parameters.trim_start_matches('?')).expect("any text is a form");
    html! {
        form #search role="search" action="./" {
            input type="search" name="q" value=[&query.q] placeholder="Filter by name, topic, client id, state or problem"
                aria-label="Filter" autocomplete="off";
            @for (name, value) in hidden_fields { input type="hidden" name=(name) value=(value); }
        }
    }
}

/// The heading of a column. A click sorts the list by that column, and a second click reverses the order.
fn column_heading(label: &str, class: &str, sort: Option<Sort>, query: &Query) -> Markup {
    let is_current = sort == Some(query.sort.unwrap_or_default());
    let is_reversed = query.reverse == Some(true);

    // The other columns begin with their largest value.
    let usually_ascends = matches!(sort, Some(Sort::Trouble | Sort::Name | Sort::State | Sort::Expiry));
    let ascends = if is_reversed { !usually_ascends } else { usually_ascends };
    let direction = if ascends { "ascending" } else { "descending" };

    let reverses_on_click = is_current && !is_reversed;
    let after_click = Query { sort, reverse: reverses_on_click.then_some(true), page: None, ..query.clone() };
    html! {
        th scope="col" class=(class) aria-sort=[is_current.then_some(direction)] {
            @if sort.is_some() { a href=(after_click.link("./")) { (label) } } @else { (label) }
        }
    }
}

/// The cells of one reader, in the order of [`COLUMNS`].
fn table_row(frame: &Frame<'_>, line: &Line<'_>, has_many_clusters: bool) -> Markup {
    let row = line.row;
    let key = Key { source: line.source, cluster: line.cluster.to_owned(), name: row.name.clone() };
    html! {
        tr.grey[line.is_grey] {
            th.name scope="row" {
                div {
                    (words::mark(line.health()))
                    a href=(Query::for_reader(&key).link("reader")) { (words::name(&row.name)) }
                    @if has_many_clusters { span.tag { (line.cluster) } }
                }
            }
            td.trouble { (problem_cell(line, frame.now_ms)) }
            td.state { @match &row.state { Some(state) => (state), None => (words::unknown()) } }
            td."member-count".number { @match &row.members { Some(members) => (members.len()), None => (words::dash()) } }
            td.lag.number { (words::reader_lag(row)) }
            td."time-lag".number { (words::time_lag(line)) }
            td.trend.calm[line.health() == Health::Well] { (spark::spark(&row.lags)) }
            td.rate.number { (words::read_rate(line)) }
            td.rate.number { (words::rate(row.produced_per_second.get(), row.lag)) }
        }
    }
}

/// Says what is wrong with a reader. The tooltip has the whole message or reason.
fn problem_cell(line: &Line<'_>, now_ms: i64) -> Markup {
    let tooltip = if line.is_grey {
        line.row.unknown.as_deref()
    } else if line.needs_action() {
        line.worst_open_finding().map(|worst| worst.message.as_str())
    } else {
        line.row.unknown_loss().map(words::explain)
    };
    let phrases = trouble::phrases(line, now_ms);
    html! {
        @if !phrases.is_empty() {
            span title=[tooltip] {
                @for (tone, text) in phrases {
                    @match tone {
                        Tone::Critical => strong.bad { (text) },
                        Tone::Warning => strong.warn { (text) },
                        Tone::Strong => strong { (text) },
                        Tone::Plain => (text),
                        Tone::Soft => span.soft { (text) },
                        Tone::Unknown => span.unknown { (text) },
                    }
                }
            }
        }
    }
}

/// The findings about a whole cluster, and what `doctor` could not check. The box is unfolded if a finding
/// needs action.
fn general_findings(frame: &Frame<'_>, board: &Board) -> Markup {
    let name = &board.cluster.name;
    let general = board.findings.about(None).unwrap_or_default();
    let unseen = board.checks.value.as_ref().map_or(&[][..], |checks| &checks.unseen);
    let is_checked = board.checks.value.is_some();
    if !is_checked && general.is_empty() {
        return html! {};
    }

    html! {
        details.checks open[general.iter().any(Finding::needs_action)] {
            summary {
                @if is_checked { "doctor checked " (name) " " (format_ms(frame.now_ms - board.checks.time_ms)) " ago" }
                @else { "doctor has not checked " (name) }
                @if !general.is_empty() { ": " (counted(general.len(), "general finding")) }
                @if !unseen.is_empty() { ", with gaps" }
            }
            @if !general.is_empty() {
                div.card {
                    header { h2 { "Findings about " (name) } }
                    (findings::boxes(frame, &board.cluster, None, general))
                }
            }
            @for gap in unseen.iter().take(PROBLEMS_MAX) { p { "Not checked: " (gap) } }
            @if general.is_empty() && unseen.is_empty() { p { "It found nothing about the server itself." } }
        }
    }
}
