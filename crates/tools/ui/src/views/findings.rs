//! Findings with their fixes, and the views that acknowledge them.

use maud::{Markup, html};
use milepost_ops::change::REASON_CHARS_MAX;

use super::{Frame, Motion, command, plan, words};
use crate::model::{Acknowledged, Finding, Key, Place, SKIPPED, by_rule, fix_of};
use crate::people::Act;
use crate::query::Query;

/// The most findings of one rule in a view. `doctor` shows all.
const ALIKE_MAX: usize = 50;

/// The findings about a reader, or else about the place, a box for each rule.
pub(super) fn all(frame: &Frame<'_>, place: &Place, key: Option<&Key>, findings: &[Finding]) -> Markup {
    let reader = key.map(|key| key.name.as_str());
    html! {
        @for alike in by_rule(findings) {
            @let (first, fix) = (alike[0], fix_of(&alike));
            @let query = of_rule(place, key, first.rule);
            article.found.known[!first.is_open()] {
                div { (title(frame, first)) (messages(&alike, fix.is_none())) p.soft { (words::sentence(first.why)) } }
                div {
                    @if let Some(by) = &first.acknowledged { (marked(by)) } @else {
                        @if let Some(read) = &first.read { p.soft { "See the records:" } (command(read)) p.soft { "Fix:" } }
                        (remedy(first, fix.unwrap_or(&first.fix)))
                    }
                    div.actions {
                        @let request = first.request.as_deref().filter(|_| first.is_open() && fix.is_none_or(|fix| fix == first.fix));
                        @if let Some((request, key)) = request.zip(key).filter(|_| frame.rights.allows(Act::Move, &place.name, reader)) {
                            a.button href=(Query::of_request(key, request.clone()).link("plan")) { "Plan this fix" }
                        }
                        @if frame.may_acknowledge(&place.name, reader) {
                            @if first.is_open() {
                                a.button href=(query.link("acknowledge")) { "Acknowledge" }
                                a.button href=(Query { name: Some(reader.unwrap_or("*").to_owned()), ..query.clone() }.link("silence")) { "Silence" }
                            } @else if first.acknowledged.as_ref().is_some_and(|by| by.until_ms.is_some()) {
                                a.button href="findings#silences" { "See the silences" }
                            } @else { form method="post" action=(query.link("withdraw")) { button { "Withdraw" } } }
                        }
                        @if fix.is_none() && first.is_open() { span.soft { "This fixes only the first of " (alike.len()) "." } }
                    }
                }
            }
        }
    }
}

fn of_rule(place: &Place, key: Option<&Key>, rule: &str) -> Query {
    let name = key.map(|key| key.name.clone());
    Query { name, cluster: Some(place.name.clone()), rule: Some(rule.to_owned()), ..Query::default() }
}

fn title(frame: &Frame<'_>, finding: &Finding) -> Markup {
    let severity = words::severity(finding.severity);
    html! {
        h3 {
            span class={ "chip " @if finding.is_open() { (severity) } } { (severity) } (words::rule(finding.rule))
            @if let Some(since_ms) = finding.since_ms { span.soft { "for " (words::span(frame.now_ms - since_ms)) } }
        }
    }
}

/// Who has acknowledged or silenced a finding, and why.
pub(super) fn marked(by: &Acknowledged) -> Markup {
    html! {
        p {
            strong { @if by.until_ms.is_some() { "Silenced" } @else { "Acknowledged" } @if let Some(user) = &by.user { " by " (user) } } " "
            @match by.until_ms { Some(until_ms) => { "until " (words::time(until_ms)) } None => (words::time(by.time_ms)) }
            ": " (by.reason)
        }
    }
}

fn remedy(finding: &Finding, fix: &str) -> Markup {
    html! { @if finding.is_command { (command(fix)) } @else { p { strong { "Fix: " } (words::with_code(fix)) } } }
}

fn messages(alike: &[&Finding], with_fixes: bool) -> Markup {
    html! {
        p { (alike[0].message) }
        @if alike.len() > 1 {
            details {
                summary { (words::number(alike.len() as u64 - 1)) " more like this" }
                @for one in alike[1..].iter().take(ALIKE_MAX) { p { (one.message) } @if with_fixes { (remedy(one, &one.fix)) } }
                @if alike.len() > ALIKE_MAX + 1 { p.soft { code { "milepost doctor" } " lists them all." } }
            }
        }
    }
}

/// The form that acknowledges these findings of one rule. `seen` stands for them.
pub(crate) fn asking(
    frame: &Frame<'_>,
    place: &Place,
    key: Option<&Key>,
    findings: &[&Finding],
    seen: u64,
    error: Option<&str>,
) -> Markup {
    let first = findings[0];
    let content = html! {
        (plan::heading(place, key, &html! { "Acknowledge" }))
        @if let Some(error) = error { p.notice.bad role="alert" { (error) } }
        section.card { header { h2 { (words::rule(first.rule)) } } div.found.whole { div { (messages(findings, false)) } } }
        div.actions {
            form method="post" action=(of_rule(place, key, first.rule).link("acknowledge")) {
                input type="hidden" name="seen" value=(seen);
                input.reason type="text" name="reason" maxlength=(REASON_CHARS_MAX) placeholder="Why may it stay?" aria-label="Reason" required;
                button.primary { "Acknowledge" }
            }
            a.button href=(back(key)) { "Cancel" }
            p.soft {
                @if first.rule == SKIPPED && place.is_kafka() {
                    "The records stay unread. The history keeps your reason, for " code { "doctor" } " and the metrics too. Another skip is reported again."
                } @else {
                    "For up to seven days, the finding colours no line and notifies nobody. It returns if it gets worse."
                }
            }
        }
    };
    frame.around("Acknowledge", Motion::Still, &html! { div.narrow { (content) } })
}

/// `ended` has a sentence for each skip.
pub(crate) fn acknowledged(frame: &Frame<'_>, place: &Place, key: Option<&Key>, ended: &[String]) -> Markup {
    let content = html! {
        (plan::heading(place, key, &html! { "The finding is acknowledged" }))
        @if !ended.is_empty() {
            section.card { ul.expect {
                @for sentence in ended.iter().take(ALIKE_MAX) { li { (words::sentence(sentence)) } }
                @if ended.len() > ALIKE_MAX { li { "And " (ended.len() - ALIKE_MAX) " more" } }
            } }
        }
        div.actions { a.button.primary href=(back(key)) { @if key.is_some() { "Back to the reader" } @else { "Back to the list" } } }
    };
    frame.around("Acknowledged", Motion::Still, &html! { div.narrow { (content) } })
}

fn back(key: Option<&Key>) -> String {
    key.map_or_else(|| "./".to_owned(), |key| Query::of(key).link("reader"))
}
