//! The view of an applied plan: its progress, and then its result.

use std::time::Duration;

use maud::{Markup, html};
use milepost_model::words::format_ms;

use super::terms::Terms;
use super::{Frame, Motion, change_heading, summary, words};
use crate::ChangeRequest;
use crate::change_request::BusyMembers;
use crate::model::{Key, WatchedCluster};
use crate::operations::Progress;
use crate::query::Query;
use crate::summary::{Doubt, End, Summary};

/// How often the view of a running change is renewed.
const PROGRESS_PERIOD: Duration = Duration::from_secs(2);

pub(crate) fn page(
    frame: &Frame<'_>,
    cluster: &WatchedCluster,
    key: &Key,
    request: &ChangeRequest,
    Progress { operation, is_running, has_busy_member }: &Progress,
) -> Markup {
    let terms = cluster.terms();
    let end = operation.result.as_ref().map(Summary::end);
    let title = match end {
        Some(End::Applied) => "The plan was applied",
        Some(End::Incomplete) => "The change is incomplete",
        Some(End::NotApplied) => "The plan was not applied",
        None if *is_running => "The change is running",
        None => "The change was interrupted",
    };
    let is_gone = operation.result.as_ref().is_some_and(|result| result.deleted_offsets.is_some());

    let plan_with = |members| {
        Query::for_change(key, ChangeRequest { members: Some(members), ..request.clone() }).link("plan")
    };

    let content = html! {
        (change_heading(cluster, Some(key), &html! { (title) }))
        p.begun {
            (summary::title(terms, request)) @if let Some(user) = &operation.user { ", by " (user) } ", " (words::time(operation.begun_ms))
            @if let Some(reason) = &operation.reason { ": " (reason) }
        }
        @if let Some(result) = &operation.result {
            (result_notice(terms, result)) (summary::body(terms, key, result))
        } @else if *is_running {
            p.notice role="status" {
                @if operation.snapshot.is_some() { "milepost has saved a snapshot, and is writing and checking the new " (terms.positions) }
                @else if request.is_live() { "milepost is pausing the consumers" }
                @else { "milepost is checking the plan again" }
                ". It began " (format_ms(frame.now_ms - operation.begun_ms)) " ago, and goes on if you close this view."
                noscript { " Reload it to see the result." }
            }
        } @else {
            p.notice.bad role="alert" {
                "The web UI was stopped during this change, so its result is unknown. Look at the " (terms.reader) "."
            }
        }
        div.actions {
            @if is_gone { a.button.primary href="./" { "Back to the list" } }
            @else { a.button.primary href=(Query::for_reader(key).link("reader")) { "Back to the " (terms.reader) } }
            @if !is_running {
                @if let Some(snapshot) = &operation.snapshot { a.button href=(undo_link(cluster, key, request, snapshot)) { "Undo" } }
                @if *has_busy_member {
                    a.button href=(plan_with(BusyMembers::Wait)) { "The member is back: wait longer for it" }
                    a.button href=(plan_with(BusyMembers::Dead)) { "The member is dead" }
                }
                @if end != Some(End::Applied) { a.button href=(Query::for_change(key, request.clone()).link("plan")) { "Plan again" } }
            }
        }
    };
    let motion = if *is_running { Motion::Live(PROGRESS_PERIOD) } else { Motion::Still };
    frame.around("Change", motion, &html! { div.narrow { (content) } })
}

/// The consumers of a group that has moved while it ran still run at the undo.
fn undo_link(cluster: &WatchedCluster, key: &Key, request: &ChangeRequest, snapshot: &str) -> String {
    let live = cluster.is_kafka() && request.is_live();
    let undo = ChangeRequest { snapshot: Some(snapshot.to_owned()), live, ..ChangeRequest::default() };
    Query::for_change(key, undo).link("plan")
}

/// Shows the error of a change, or else how sure milepost is that the new positions will hold.
fn result_notice(terms: &Terms, result: &Summary) -> Markup {
    if let Some(error) = &result.error {
        return html! { p.notice.bad role="alert" { (error) } };
    }
    if result.deleted_offsets.is_some() {
        return html! { p.notice.good role="status" { "The cluster has deleted the group." } };
    }
    html! {
        @match result.doubt {
            Some(Doubt::OutsideCommits) => p.notice.bad role="alert" {
                "A consumer without membership seems to be committing. Its next commit overwrites this change; stop it, and check the offsets."
            },
            Some(Doubt::UnknownCommits) => p.notice role="status" {
                "milepost has read the offsets back, but cannot check whether a consumer without membership is committing. \
                 If one is, it overwrites this change."
            },
            Some(Doubt::Unfollowed) => p.notice role="status" {
                "milepost has read the offsets back, but has not seen the consumers follow them in every partition."
            },
            None => p.notice.good role="status" { "milepost has read the " (terms.positions) " back." },
        }
    }
}
