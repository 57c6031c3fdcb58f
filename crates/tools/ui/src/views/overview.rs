//! The view of all open findings, of the silences, and of what the webhooks were sent.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use maud::{Markup, html};
use milepost_model::words::format_ms;

use super::findings::{mark_details, severity_chip, silence_button};
use super::{Frame, breadcrumbs, words};
use crate::board::Board;
use crate::marks::Silence;
use crate::model::{Finding, Key, WatchedCluster, by_rule};
use crate::notify::Sent;
use crate::query::Query;

/// The most lines of findings, and of sent alerts. `/api/findings` has all.
const LINES_MAX: usize = 200;

/// The findings about one reader, or without a reader about a cluster.
#[derive(Clone, Copy)]
pub(crate) struct ReaderFindings<'a> {
    pub(crate) source: usize,
    pub(crate) board: &'a Board,
    pub(crate) reader: Option<&'a str>,
    pub(crate) findings: &'a [Finding],
}

/// A silence as one person may see it.
pub(crate) struct ShownSilence<'a> {
    pub(crate) cluster: &'a WatchedCluster,
    pub(crate) silence: Silence,
    pub(crate) may_end: bool,
}

/// All that one person may see.
#[derive(Default)]
pub(crate) struct Overview<'a> {
    /// The readers and clusters that have findings.
    pub(crate) readers: Vec<ReaderFindings<'a>>,
    pub(crate) silences: Vec<ShownSilence<'a>>,
    pub(crate) sent: Vec<Sent>,
}

impl<'a> Overview<'a> {
    /// Puts the silence that ends first, and the alert that was sent last, at the top.
    pub(crate) fn sort(&mut self) {
        self.silences.sort_by_key(|shown| shown.silence.by.until_ms);
        self.sent.sort_by_key(|alert| Reverse(alert.time_ms));
    }

    /// Returns the warnings and critical findings, grouped into one line for each reader and rule.
    fn lines(&self) -> Vec<(ReaderFindings<'a>, Vec<&'a Finding>)> {
        let mut lines = Vec::new();
        for subject in &self.readers {
            // Most readers have only notices, and need no grouping by rule.
            if !subject.findings.iter().any(Finding::is_serious) {
                continue;
            }
            for same_rule in by_rule(subject.findings) {
                if same_rule[0].is_serious() {
                    lines.push((*subject, same_rule));
                }
            }
        }

        // Open findings come first, then the more severe ones, then those with missed records, then the older
        // ones.
        lines.sort_by_key(|(_, same_rule)| {
            let first = same_rule[0];
            (!first.is_open(), Reverse(first.severity), first.missed_records.is_none(), first.since_ms)
        });
        lines
    }

    /// Counts for each rule the readers and clusters with a notice.
    fn notice_counts(&self) -> BTreeMap<&'static str, usize> {
        let mut counts = BTreeMap::new();
        for subject in &self.readers {
            for same_rule in by_rule(subject.findings) {
                let first = same_rule[0];
                if !first.is_serious() {
                    *counts.entry(first.rule).or_default() += 1;
                }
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
        (breadcrumbs(&html! {}))
        div.heading { h1 { "Findings" } }
        (findings_card(frame, boards, overview))
        (silences_card(frame, boards, overview))
        (sent_card(overview, has_webhooks, boards.len() > 1))
        footer { span.keys { kbd { "Esc" } " back" } a href="api/findings" { "JSON" } }
    };
    frame.around("Findings", frame.motion_for(boards), &content)
}

/// Lists the warnings and critical findings. Notices are only counted, each rule with a link to its readers.
fn findings_card(frame: &Frame<'_>, boards: &[Board], overview: &Overview<'_>) -> Markup {
    let lines = overview.lines();
    let notice_counts = overview.notice_counts();
    // Until each cluster has a poll and a check, an empty list does not mean that all is well.
    let is_judged = boards.iter().all(|board| board.poll.value.is_some() && board.checks.value.is_some());
    html! {
        section.card #open {
            header {
                h2 { "Open" }
                @if lines.len() > LINES_MAX { span.soft { "the first " (LINES_MAX) " of " (words::number(lines.len() as u64)) } }
            }
            @if lines.is_empty() { p.empty { @if is_judged { "No warning and no critical finding is open." } @else { "Reading…" } } }
            ol.lines {
                @for (subject, same_rule) in lines.iter().take(LINES_MAX) { (finding_item(frame, subject, same_rule, boards.len() > 1)) }
            }
            @if !notice_counts.is_empty() {
                p.notes {
                    "Notices: "
                    @for (index, (rule, count)) in notice_counts.iter().enumerate() {
                        @let search = Query { q: Some((*rule).to_owned()), ..Query::default() };
                        @if index > 0 { ", " }
                        a href=(search.link("./")) { (rule) } " (" (words::number(*count as u64)) ")"
                    }
                }
            }
        }
    }
}

/// The line for the findings of one rule about one reader or cluster.
fn finding_item(
    frame: &Frame<'_>,
    subject: &ReaderFindings<'_>,
    same_rule: &[&Finding],
    has_many_clusters: bool,
) -> Markup {
    let first = same_rule[0];
    let cluster = &subject.board.cluster.name;
    let link_to_subject = match subject.reader {
        Some(name) => {
            let key = Key { source: subject.source, cluster: cluster.clone(), name: name.to_owned() };
            html! { a href=(Query::for_reader(&key).link("reader")) { (words::name(name)) } }
        }
        None => html! { a href="./#checks" { (cluster) } },
    };
    html! {
        li.known[!first.is_open()] {
            div { (severity_chip(first)) }
            div {
                strong { (words::rule(first.rule)) } " · " (link_to_subject)
                @if has_many_clusters && subject.reader.is_some() { " " span.tag { (cluster) } }
                @if let Some(since_ms) = first.since_ms { span.soft { " · for " (format_ms(frame.now_ms - since_ms)) } }
                p { (first.message) @if same_rule.len() > 1 { " (and " (same_rule.len() - 1) " more like this)" } }
                @if let Some(by) = &first.acknowledged { (mark_details(by)) }
            }
            @if first.is_open() { (silence_button(frame, cluster, subject.reader, first.rule)) }
        }
    }
}

fn silences_card(frame: &Frame<'_>, boards: &[Board], overview: &Overview<'_>) -> Markup {
    let has_many_clusters = boards.len() > 1;
    html! {
        section.card #silences {
            header {
                h2 { "Silences" }
                @if frame.may_change_any() && frame.may_mark {
                    div.actions {
                        @for Board { cluster, .. } in boards {
                            a.button href=(Query::for_cluster(&cluster.name).link("silence")) {
                                "New silence" @if has_many_clusters { " in " (cluster.name) }
                            }
                        }
                    }
                }
            }
            @if overview.silences.is_empty() {
                p.empty {
                    "Nothing is silenced."
                    @if !frame.allows_changes { " A web UI with " code { "--allow-changes" } " can silence findings." }
                }
            }
            ol.lines { @for shown in &overview.silences { (silence_item(shown, has_many_clusters)) } }
        }
    }
}

fn silence_item(
    ShownSilence { cluster, silence, may_end }: &ShownSilence<'_>,
    has_many_clusters: bool,
) -> Markup {
    html! {
        li {
            div { span.chip { "silenced" } }
            div {
                strong { @if let Some(rule) = &silence.rule { (words::rule(rule)) } @else { "All rules" } }
                " · " code { (silence.readers) }
                @if has_many_clusters { " " span.tag { (cluster.name) } }
                (mark_details(&silence.by))
            }
            @if *may_end {
                form method="post" action=(Query::for_cluster(&cluster.name).link("unsilence")) {
                    input type="hidden" name="silence" value=(silence.id);
                    button { "End" }
                }
            }
        }
    }
}

/// Lists the alerts that webhooks have accepted.
fn sent_card(overview: &Overview<'_>, has_webhooks: bool, has_many_clusters: bool) -> Markup {
    html! {
        section.card #sent {
            header { h2 { "Sent" } @if has_webhooks { span.soft { "the newest first, since this process started" } } }
            @if !has_webhooks { p.empty { "This web UI notifies nobody. " code { "--notify" } " adds webhooks." } }
            @else if overview.sent.is_empty() { p.empty { "No webhook has been sent an alert." } }
            ol.lines { @for alert in overview.sent.iter().take(LINES_MAX) { (sent_item(alert, has_many_clusters)) } }
        }
    }
}

fn sent_item(alert: &Sent, has_many_clusters: bool) -> Markup {
    let reader_or_cluster = alert.reader.as_deref().unwrap_or(&alert.cluster);
    html! {
        li {
            div { span.chip { (alert.status) } }
            div {
                strong { (words::rule(&alert.rule)) } " · " (words::name(reader_or_cluster))
                @if has_many_clusters && alert.reader.is_some() { " " span.tag { (alert.cluster) } }
                span.soft { " · " (words::severity(alert.severity)) " · to " (alert.webhook) " · " (words::time(alert.time_ms)) }
                p.soft { (alert.cost) }
            }
        }
    }
}
