//! The view of all open findings, of the silences, and of what the webhooks were sent.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use maud::{Markup, html};

use super::{Frame, Motion, crumbs, words};
use crate::collector::Board;
use crate::marks::Silence;
use crate::model::{Finding, Key, Place, Severity, by_rule};
use crate::notify::Sent;
use crate::query::Query;

/// The most lines of findings. `/api/findings` has all.
const LINES_MAX: usize = 200;

/// The findings about one reader, or about a place.
#[derive(Clone, Copy)]
pub(crate) struct Open<'a> {
    pub(crate) source: usize,
    pub(crate) board: &'a Board,
    pub(crate) reader: Option<&'a str>,
    pub(crate) findings: &'a [Finding],
}

/// All that one person may see.
#[derive(Default)]
pub(crate) struct Overview<'a> {
    pub(crate) readers: Vec<Open<'a>>,
    pub(crate) silences: Vec<(&'a Place, Silence)>,
    pub(crate) sent: Vec<Sent>,
}

impl<'a> Overview<'a> {
    pub(crate) fn add(&mut self, open: Open<'a>) {
        if !open.findings.is_empty() {
            self.readers.push(open);
        }
    }

    pub(crate) fn sort(&mut self) {
        self.silences.sort_by_key(|(_, silence)| silence.by.until_ms);
        self.sent.sort_by_key(|line| Reverse(line.time_ms));
    }

    /// A line for each rule and reader, the worst and the oldest first, and the marked ones last. Notices have none.
    fn lines(&self) -> Vec<(Open<'a>, Vec<&'a Finding>)> {
        let mut lines = Vec::new();
        for open in self
            .readers
            .iter()
            .filter(|open| open.findings.iter().any(|finding| finding.severity > Severity::Notice))
        {
            let serious =
                by_rule(open.findings).into_iter().filter(|alike| alike[0].severity > Severity::Notice);
            lines.extend(serious.map(|alike| (*open, alike)));
        }
        lines.sort_by_key(|(_, alike)| {
            let first = alike[0];
            (!first.is_open(), Reverse(first.severity), first.missed_records.is_none(), first.since_ms)
        });
        lines
    }

    /// For each rule, the number of readers and places with a notice.
    fn notices(&self) -> BTreeMap<&'static str, usize> {
        let mut counts = BTreeMap::new();
        for open in &self.readers {
            for alike in
                by_rule(open.findings).into_iter().filter(|alike| alike[0].severity == Severity::Notice)
            {
                *counts.entry(alike[0].rule).or_default() += 1;
            }
        }
        counts
    }
}

pub(crate) fn page(
    frame: &Frame<'_>,
    boards: &[Board],
    overview: &Overview<'_>,
    has_webhooks: bool,
) -> Markup {
    let content = html! {
        (crumbs(&html! {}))
        div.heading { h1 { "Findings" } }
        (open_findings(frame, boards, overview))
        (silences(frame, boards, overview))
        (sent(overview, has_webhooks, boards.len() > 1))
        footer { span.keys { kbd { "Esc" } " back" } a href="api/findings" { "JSON" } }
    };
    let period = boards.iter().map(|board| board.poll.period).min().unwrap_or(frame.interval);
    frame.around("Findings", Motion::Live(period), &content)
}

fn open_findings(frame: &Frame<'_>, boards: &[Board], overview: &Overview<'_>) -> Markup {
    let lines = overview.lines();
    let notices = overview.notices();
    let is_judged = boards.iter().all(|board| board.poll.value.is_some() && board.checks.value.is_some());
    html! {
        section.card #open {
            header { h2 { "Open" } @if lines.len() > LINES_MAX { span.soft { "the first " (LINES_MAX) " of " (words::number(lines.len() as u64)) } } }
            @if lines.is_empty() { p.empty { @if is_judged { "No warning and no critical finding is open." } @else { "Reading…" } } }
            ol.lines { @for (open, alike) in lines.iter().take(LINES_MAX) { (line(frame, open, alike, boards.len() > 1)) } }
            @if !notices.is_empty() {
                p.notes { "Notices: " @for (index, (rule, count)) in notices.iter().enumerate() {
                    @if index > 0 { ", " }
                    a href=(Query { q: Some((*rule).to_owned()), ..Query::default() }.link("./")) { (rule) } " (" (words::number(*count as u64)) ")"
                } }
            }
        }
    }
}

fn line(frame: &Frame<'_>, open: &Open<'_>, alike: &[&Finding], has_many_places: bool) -> Markup {
    let first = alike[0];
    let cluster = &open.board.place.name;
    let severity = words::severity(first.severity);
    let silence = Query {
        cluster: Some(cluster.clone()),
        name: Some(open.reader.unwrap_or("*").to_owned()),
        rule: Some(first.rule.to_owned()),
        ..Query::default()
    };
    html! {
        li.known[!first.is_open()] {
            div { span class={ "chip " @if first.is_open() { (severity) } } { (severity) } }
            div {
                strong { (words::rule(first.rule)) } " · "
                @match open.reader {
                    Some(name) => a href=(Query::of(&Key { source: open.source, cluster: cluster.clone(), name: name.to_owned() }).link("reader")) { (words::name(name)) },
                    None => a href="./#checks" { (cluster) },
                }
                @if has_many_places && open.reader.is_some() { " " span.tag { (cluster) } }
                @if let Some(since_ms) = first.since_ms { span.soft { " · for " (words::span(frame.now_ms - since_ms)) } }
                p { (first.message) @if alike.len() > 1 { " (and " (alike.len() - 1) " more like this)" } }
                @if let Some(by) = &first.acknowledged { (super::findings::marked(by)) }
            }
            @if first.is_open() && frame.may_acknowledge(cluster, open.reader) { a.button href=(silence.link("silence")) { "Silence" } }
        }
    }
}

fn silences(frame: &Frame<'_>, boards: &[Board], overview: &Overview<'_>) -> Markup {
    let of_place =
        |place: &Place, path| Query { cluster: Some(place.name.clone()), ..Query::default() }.link(path);
    let may_silence = frame.allows_changes && frame.rights.may_move_any();
    html! {
        section.card #silences {
            header {
                h2 { "Silences" }
                @if may_silence { div.actions { @for board in boards {
                    a.button href=(of_place(&board.place, "silence")) { "New silence" @if boards.len() > 1 { " in " (board.place.name) } }
                } } }
            }
            @if overview.silences.is_empty() {
                p.empty { "Nothing is silenced." @if !frame.allows_changes { " A page with " code { "--allow-changes" } " can silence findings." } }
            }
            ol.lines { @for (place, silence) in &overview.silences { li {
                div { span.chip { "silenced" } }
                div {
                    strong { (silence.rule.as_deref().map_or_else(|| "All rules".to_owned(), words::rule)) } " · " code { (silence.readers) }
                    @if boards.len() > 1 { " " span.tag { (place.name) } }
                    (super::findings::marked(&silence.by))
                }
                @if may_silence {
                    form method="post" action=(of_place(place, "unsilence")) { input type="hidden" name="silence" value=(silence.id()); button { "End" } }
                }
            } } }
        }
    }
}

fn sent(overview: &Overview<'_>, has_webhooks: bool, has_many_places: bool) -> Markup {
    html! {
        section.card #sent {
            header { h2 { "Sent" } @if has_webhooks { span.soft { "the newest first, since this process started" } } }
            @if !has_webhooks { p.empty { "This page notifies nobody. " code { "--notify" } " adds webhooks." } }
            @else if overview.sent.is_empty() { p.empty { "No webhook has been sent an alert." } }
            ol.lines { @for line in overview.sent.iter().take(LINES_MAX) { li {
                div { span.chip { (line.status) } }
                div {
                    strong { (words::rule(&line.rule)) } " · " (words::name(line.reader.as_deref().unwrap_or(&line.cluster)))
                    @if has_many_places && line.reader.is_some() { " " span.tag { (line.cluster) } }
                    span.soft { " · " (words::severity(line.severity)) " · to " (line.webhook) " · " (words::time(line.time_ms)) }
                    p.soft { (line.cost) }
                }
            } } }
        }
    }
}
