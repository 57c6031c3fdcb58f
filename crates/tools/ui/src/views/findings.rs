//! Findings with their fixes, and the views that acknowledge them.

use maud::{Markup, html};
use milepost_doctor::over_time::{STOPPED, speaks_for_itself};
use milepost_model::words::format_ms;
use milepost_ops::change::REASON_CHARS_MAX;

use super::{Frame, Motion, change_heading, command, words};
use crate::marks::is_final;
use crate::model::{Acknowledged, Finding, Key, WatchedCluster, by_rule, common_fix};
use crate::patterns::Patterns;
use crate::people::Act;
use crate::query::Query;

/// The most findings of one rule in a view. `doctor` shows all.
const SAME_RULE_MAX: usize = 50;

/// Shows the findings about a reader, or without a key those about the cluster, in one box for each rule.
pub(super) fn boxes(
    frame: &Frame<'_>,
    cluster: &WatchedCluster,
    key: Option<&Key>,
    findings: &[Finding],
) -> Markup {
    html! { @for same_rule in by_rule(findings) { (rule_box(frame, cluster, key, &same_rule)) } }
}

/// Shows findings of one rule that are all open or all marked, with their fix or their mark, and with
/// buttons.
fn rule_box(frame: &Frame<'_>, cluster: &WatchedCluster, key: Option<&Key>, findings: &[&Finding]) -> Markup {
    let first = findings[0];
    let common_fix = common_fix(findings);
    let needs_separate_fixes = common_fix.is_none();
    let fix = common_fix.unwrap_or(&first.fix);

    html! {
        article.found.known[!first.is_open()] {
            div { (title(frame, first)) (messages(findings, needs_separate_fixes)) @if !speaks_for_itself(first.rule) { p.soft { (words::sentence(first.why)) } } }
            div {
                @if let Some(by) = &first.acknowledged {
                    (mark_details(by))
                } @else {
                    @if let Some(read) = &first.read { p.soft { "See the records:" } (command(read)) }
                    @if first.read.is_some() && first.is_command { p.soft { "Fix:" } }
                    (show_fix(first, fix))
                }
                div.actions {
                    // The button plans the fix of the first finding, so it is left out beside a merged
                    // command.
                    @if first.is_open() && fix == first.fix { (plan_button(frame, cluster, key, first)) }
                    (mark_buttons(frame, cluster, key, first))
                    @if needs_separate_fixes && first.is_open() { span.soft { "This fixes only the first of " (findings.len()) "." } }
                }
            }
        }
    }
}

/// The link to the plan of a finding's fix, if the page can plan that fix and the person may move the reader.
fn plan_button(frame: &Frame<'_>, cluster: &WatchedCluster, key: Option<&Key>, finding: &Finding) -> Markup {
    let (Some(request), Some(key)) = (finding.request.as_deref(), key) else { return html! {} };
    if !frame.rights.allows(Act::Move, &cluster.name, Some(&key.name)) {
        return html! {};
    }
    html! { a.button href=(Query::for_change(key, request.clone()).link("plan")) { "Plan this fix" } }
}

/// The buttons that acknowledge or silence the findings of a rule, or that lead to the end of their mark.
fn mark_buttons(frame: &Frame<'_>, cluster: &WatchedCluster, key: Option<&Key>, finding: &Finding) -> Markup {
    let reader = key.map(|key| key.name.as_str());
    let may_acknowledge = frame.may_acknowledge(&cluster.name, reader, finding.rule);
    let query = rule_query(cluster, key, finding.rule);
    html! {
        @if finding.is_open() {
            @if may_acknowledge { a.button href=(query.link("acknowledge")) { "Acknowledge" } }
            (silence_button(frame, &cluster.name, reader, finding.rule))
        } @else if finding.is_silenced() {
            a.button href="findings#silences" { "See the silences" }
        } @else if may_acknowledge {
            form method="post" action=(query.link("withdraw")) { button { "Withdraw" } }
        }
    }
}

/// The query that names the findings of one rule about a reader, or without a key about the cluster.
fn rule_query(cluster: &WatchedCluster, key: Option<&Key>, rule: &str) -> Query {
    let name = key.map(|key| key.name.clone());
    Query { name, rule: Some(rule.to_owned()), ..Query::for_cluster(&cluster.name) }
}

/// The link to the form that silences a rule for a reader, if the person may do that. Only the pattern `*`
/// covers a finding about the cluster itself.
pub(super) fn silence_button(frame: &Frame<'_>, cluster: &str, reader: Option<&str>, rule: &str) -> Markup {
    let pattern = reader.unwrap_or("*");
    if !frame.may_silence(cluster, &Patterns::single(pattern)) {
        return html! {};
    }
    let query =
        Query { name: Some(pattern.to_owned()), rule: Some(rule.to_owned()), ..Query::for_cluster(cluster) };
    html! { a.button href=(query.link("silence")) { "Silence" } }
}

/// The severity of a finding. It has a colour only while the finding is open.
pub(super) fn severity_chip(finding: &Finding) -> Markup {
    let severity = words::severity(finding.severity);
    html! { span class={ "chip " @if finding.is_open() { (severity) } } { (severity) } }
}

fn title(frame: &Frame<'_>, finding: &Finding) -> Markup {
    html! {
        h3 {
            (severity_chip(finding)) (words::rule(finding.rule))
            @if let Some(since_ms) = finding.since_ms { span.soft { "for " (format_ms(frame.now_ms - since_ms)) } }
        }
    }
}

/// Says who has acknowledged or silenced a finding, when or until when, and why.
pub(super) fn mark_details(by: &Acknowledged) -> Markup {
    html! {
        p {
            strong {
                @if by.is_silence() { "Silenced" } @else { "Acknowledged" }
                @if let Some(user) = &by.user { " by " (user) }
            }
            " "
            @if let Some(until_ms) = by.until_ms { "until " (words::time(until_ms)) } @else { (words::time(by.time_ms)) }
            ": " (by.reason)
        }
    }
}

/// Shows `fix` as a command to copy if the fix of this finding is a command, and otherwise as advice.
fn show_fix(finding: &Finding, fix: &str) -> Markup {
    html! { @if finding.is_command { (command(fix)) } @else { p { strong { "Fix: " } (words::with_code(fix)) } } }
}

/// Shows the message of the first finding, and folds those of the others away. `with_fixes` adds the fix of
/// each of the others.
fn messages(findings: &[&Finding], with_fixes: bool) -> Markup {
    let others = &findings[1..];
    html! {
        p { (findings[0].message) }
        @if !others.is_empty() {
            details {
                summary { (words::number(others.len() as u64)) " more like this" }
                @for finding in others.iter().take(SAME_RULE_MAX) {
                    p { (finding.message) }
                    @if with_fixes { (show_fix(finding, &finding.fix)) }
                }
                @if others.len() > SAME_RULE_MAX { p.soft { code { "milepost doctor" } " lists them all." } }
            }
        }
    }
}

/// The form that acknowledges these findings of one rule. It sends their `fingerprint` back, which proves
/// what the person has seen.
pub(crate) fn acknowledge_form(
    frame: &Frame<'_>,
    cluster: &WatchedCluster,
    key: Option<&Key>,
    findings: &[&Finding],
    fingerprint: u64,
    error: Option<&str>,
) -> Markup {
    let rule = findings[0].rule;
    let is_final = key.is_some() && is_final(cluster, rule);
    let content = html! {
        (change_heading(cluster, key, &html! { "Acknowledge" }))
        @if let Some(error) = error { p.notice.bad role="alert" { (error) } }
        section.card { header { h2 { (words::rule(rule)) } } ul.expect { @for finding in findings { li { (finding.message) } } } }
        @if is_final {
            p.notice.warn {
                "This is final, and cannot be withdrawn. It moves no offset, and ends these findings for everybody, also in "
                code { "doctor" } " and the metrics. The history keeps your reason."
            }
        }
        div.actions {
            form method="post" action=(rule_query(cluster, key, rule).link("acknowledge")) {
                input type="hidden" name="seen" value=(fingerprint);
                input.reason type="text" name="reason" maxlength=(REASON_CHARS_MAX) placeholder="Why may it stay?"
                    aria-label="Reason" required;
                button.primary { "Acknowledge" }
            }
            a.button href=(link_back(key)) { "Cancel" }
            p.soft {
                @if is_final {
                    "It covers only what stands above. Anything later is reported again."
                } @else if rule == STOPPED.id && findings.iter().any(|finding| finding.dropped_topic.is_some()) {
                    "This retires the topic that the group runs without: even the loss of its records will be only a notice."
                } @else {
                    "For up to seven days, the finding colours no line and notifies nobody. It returns if it gets worse, or if you withdraw this."
                }
            }
        }
    };
    frame.around("Acknowledge", Motion::Still, &html! { div.narrow { (content) } })
}

/// The view after an acknowledgement. `ended_skips` has a sentence for each skip that is no longer reported.
pub(crate) fn acknowledged(
    frame: &Frame<'_>,
    cluster: &WatchedCluster,
    key: Option<&Key>,
    ended_skips: &[String],
) -> Markup {
    let content = html! {
        (change_heading(cluster, key, &html! { "The finding is acknowledged" }))
        @if !ended_skips.is_empty() {
            section.card { ul.expect {
                @for sentence in ended_skips.iter().take(SAME_RULE_MAX) { li { (words::sentence(sentence)) } }
                @if ended_skips.len() > SAME_RULE_MAX { li { "And " (ended_skips.len() - SAME_RULE_MAX) " more" } }
            } }
        }
        div.actions { a.button.primary href=(link_back(key)) { @if key.is_some() { "Back to the " (cluster.terms().reader) } @else { "Back to the list" } } }
    };
    frame.around("Acknowledged", Motion::Still, &html! { div.narrow { (content) } })
}

/// The URL of the view that shows a finding: that of its reader, or without a key that of the list.
pub(crate) fn link_back(key: Option<&Key>) -> String {
    match key {
        Some(key) => Query::for_reader(key).link("reader"),
        None => "./".to_owned(),
    }
}
