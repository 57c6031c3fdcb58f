//! A plan, with the form that applies it or the ways to another plan.

use maud::{Markup, html};
use milepost_ops::change::REASON_CHARS_MAX;
use milepost_ops::{Code, Remedy};

use super::terms::Terms;
use super::{Frame, Motion, change_heading, reader, summary, words};
use crate::change_request::Begin;
use crate::model::{Key, WatchedCluster};
use crate::query::Query;
use crate::summary::Summary;
use crate::{Change, ChangeRequest};

/// What the view of a plan shows.
pub(crate) struct Planned<'a> {
    pub(crate) key: &'a Key,
    pub(crate) request: &'a ChangeRequest,
    pub(crate) change: &'a Change,
    /// The secret id of a plan that can be applied.
    pub(crate) id: Option<&'a str>,
    /// Why an earlier plan for the same request was not applied.
    pub(crate) why_again: Option<&'a str>,
}

pub(crate) fn page(frame: &Frame<'_>, cluster: &WatchedCluster, planned: &Planned<'_>) -> Markup {
    let Planned { key, request, change, id, why_again } = *planned;
    let terms = cluster.terms();
    let query = Query::for_change(key, request.clone());
    let remedies = remedies(cluster, request, change);
    let lacks_remedy = change.error.is_some() && remedies.is_empty();
    let is_move = request.delete.is_none() && request.skip.is_none();
    let consents = change.warnings.iter().filter(|warning| warning.needs_consent());

    let content = html! {
        (change_heading(cluster, Some(key), &summary::title(terms, request)))
        @if let Some(why) = why_again { p.notice.warn role="alert" { (words::sentence(why)) ". This is a new plan." } }
        @if let Some(error) = &change.error { p.notice.bad role="alert" { (error) } }
        @if lacks_remedy && is_move { (reader::move_form(cluster, key, None, &[], &query)) }
        @if change.document.is_some() { (summary::body(terms, key, &Summary::for_plan(change))) }
        @for warning in consents {
            div.notice.bad role="alert" {
                @if id.is_some() {
                    label.consent { input type="checkbox" form="apply" name="accept" value=(warning.code.name()) required; span { (warning) } }
                } @else { (warning) }
            }
        }
        div.actions {
            @if let Some(id) = id {
                form #apply method="post" action=(query.link("apply")) {
                    input type="hidden" name="plan" value=(id);
                    input.reason type="text" name="reason" maxlength=(REASON_CHARS_MAX) placeholder="Reason (optional)"
                        aria-label="Reason, for the operation log";
                    button.primary { "Apply this plan" @if let Some(unread) = &change.unread { ", and skip " (unread) } }
                }
            }
            @for (label, request) in remedies { a.button href=(Query::for_change(key, request).link("plan")) { (label) } }
            @if lacks_remedy { a.button href=(query.link("plan")) { "Plan again" } }
            @if request.skip.is_some() && cluster.is_kafka() {
                @let record = Query { lane: request.lane.clone(), offset: request.skip.clone(), ..Query::for_reader(key) };
                a.button href=(record.link("record")) { "Read the record" }
            }
            a.button href=(Query::for_reader(key).link("reader")) { "Cancel" }
            p.soft { (what_applying_does(frame, terms, planned)) }
        }
    };
    frame.around("Plan", Motion::Still, &html! { div.narrow { (content) } })
}

fn what_applying_does(frame: &Frame<'_>, terms: &Terms, planned: &Planned<'_>) -> Markup {
    let Planned { request, change, id, .. } = *planned;
    let is_final_deletion =
        request.delete.is_some() && change.warnings.iter().any(|warning| warning.code == Code::NoUndo);
    html! {
        @if id.is_some() && request.no_undo {
            "milepost saves no snapshot and makes no keeper, so nothing can take this change back."
        } @else if id.is_some() && request.is_live() {
            "milepost pauses the consumers, saves a snapshot, resets the offsets and watches the group. That takes up to a minute."
        } @else if id.is_some() && !is_final_deletion {
            "milepost saves a snapshot first, and refuses the plan if a " (terms.position) " has moved since."
        } @else if !frame.allows_changes && change.error.is_none() {
            "This web UI is read-only. Run the command, or start the web UI with --allow-changes."
        }
    }
}

/// Returns the label and the request of a button for each refusal or warning that another plan would remedy.
fn remedies(
    cluster: &WatchedCluster,
    request: &ChangeRequest,
    change: &Change,
) -> Vec<(String, ChangeRequest)> {
    let remedies_of_warnings = change.warnings.iter().map(|warning| &warning.remedy);
    let mut buttons = Vec::new();
    let mut add = |label: &str, other: ChangeRequest| {
        let button = (label.to_owned(), other);
        if button.1 != *request && !buttons.contains(&button) {
            buttons.push(button);
        }
    };
    for remedy in change.remedies.iter().chain(remedies_of_warnings) {
        let same = request.clone();
        match remedy {
            Remedy::Live => add("Plan a live reset", ChangeRequest { live: true, ..same }),
            Remedy::Irreversible | Remedy::Recreate => {
                add("Accept that, and plan again", ChangeRequest { force: true, ..same });
            }
            Remedy::NoSnapshot => {
                add("Plan it without a keeper or an undo", ChangeRequest { no_undo: true, ..same });
            }
            Remedy::OnlyBack => {
                let label = format!("{} only back", cluster.terms().move_label);
                add(&label, ChangeRequest { only_back: true, ..same });
            }
            Remedy::BeginAt => {
                add("Begin there at the start", ChangeRequest { begin: Some(Begin::Earliest), ..same });
            }
            Remedy::Event(event) => {
                let undo =
                    ChangeRequest { event: Some(event.clone()), live: same.live, ..ChangeRequest::default() };
                add(&format!("Go back to before event {event}"), undo);
            }
            _ => {}
        }
    }
    buttons
}
