//! The routes that change something. Each needs the right to move, and is logged with its person.

use hyper::StatusCode;
use milepost_ops::change::{Approval, REASON_CHARS_MAX};
use milepost_ops::log::Origin;
use serde::Deserialize;

use super::Visit;
use crate::model::{Acknowledged, Check, Finding, Key, SKIPPED, Skip};
use crate::people::Act;
use crate::query::{Query, Span};
use crate::responses::{Refusal, Response, redirect};
use crate::{findings, now_ms, stable_hash, views};

#[derive(Deserialize)]
pub(super) struct ApplyForm {
    plan: String,
    reason: Option<String>,
}

#[derive(Deserialize)]
pub(super) struct AcknowledgeForm {
    /// The [`fingerprint`] of what the form showed.
    seen: u64,
    reason: String,
}

pub(super) fn plan(visit: &Visit<'_>, query: &Query) -> Result<Response, Refusal> {
    let Visit { site, collector, frame } = visit;
    let (key, asked) = (visit.mover(query)?, query.request());
    let reach = frame.rights.reach(&key.cluster, collector.places());
    let (mut change, apply) = collector.source.plan(&key, &asked, reach, site.allows_changes);
    let kept = apply.map(|apply| site.plans.keep(frame.user, key.clone(), apply)).transpose();
    let id = kept.unwrap_or_else(|problem| {
        change.error = Some(problem.message);
        None
    });
    Ok(visit.view(views::plan::planned(frame, visit.place(query)?.1, &key, &asked, &change, id.as_deref())))
}

pub(super) fn check_changes(visit: &Visit<'_>) -> Result<(), Refusal> {
    let why = match (visit.site.allows_changes, visit.frame.rights.may_move_any()) {
        (true, true) => return Ok(()),
        (false, _) => "this page is read-only; start it with --allow-changes, or use the command line",
        (_, false) => "no role lets you change a reader; ask the owner of this page for one",
    };
    Err(Refusal(StatusCode::FORBIDDEN, why.to_owned()))
}

pub(super) fn apply(visit: &Visit<'_>, form: &ApplyForm) -> Result<Response, Refusal> {
    let Visit { site, frame, .. } = visit;
    check_changes(visit)?;
    let (key, apply) = site.plans.take(frame.user, &form.plan).ok_or_else(|| {
        let why = "this plan was applied already, or is too old; look at the reader, and plan again";
        Refusal(StatusCode::CONFLICT, why.to_owned())
    })?;
    // The person may have lost a role since the plan.
    let query = Query::of(&key);
    visit.reader(Act::Move, &query)?;
    let reason = form.reason.clone().filter(|reason| !reason.trim().is_empty());
    let change =
        apply(Approval { user: frame.user.map(str::to_owned), origin: Origin::Page, reason: reason.clone() });
    let result = match (&change.error, &change.undo) {
        (None, _) => "applied",
        (Some(_), Some(_)) => "incomplete",
        (Some(_), None) => "not applied",
    };
    let more = [
        ("result", Some(result)),
        ("reason", reason.as_deref()),
        ("command", change.command.as_deref()),
        ("snapshot", change.snapshot.as_deref()),
        ("error", change.error.as_deref()),
    ];
    note(visit, "change", &query, Some(&key), &more)?;
    let status = if change.error.is_some() { StatusCode::CONFLICT } else { StatusCode::OK };
    Ok(site.html(status, views::plan::applied(frame, visit.place(&query)?.1, &key, &change)))
}

/// Logs a change, and lets the views show it.
pub(super) fn note(
    visit: &Visit<'_>,
    event: &str,
    query: &Query,
    key: Option<&Key>,
    more: &[(&str, Option<&str>)],
) -> Result<(), Refusal> {
    let (source, place) = visit.place(query)?;
    let who =
        [("user", visit.frame.user), ("cluster", Some(&*place.name)), ("reader", key.map(|key| &*key.name))];
    visit.site.log.event(event, &[&who[..], more].concat());
    visit.collector.outdate(source, key);
    visit.site.shared.outdate(source, key);
    Ok(())
}

/// The reader, or `None` for the cluster itself, and the rule whose findings the person may acknowledge.
fn subject<'q>(visit: &Visit<'_>, query: &'q Query) -> Result<(Option<Key>, &'q str), Refusal> {
    check_changes(visit)?;
    let key = query.name.as_ref().map(|_| visit.reader(Act::Move, query)).transpose()?;
    visit.allow(Act::Move, visit.place(query)?.1, key.as_ref())?;
    let rule = query.rule.as_deref().ok_or_else(|| {
        Refusal(StatusCode::BAD_REQUEST, "the address names no finding; add rule=RULE".to_owned())
    })?;
    // The cluster checks who acknowledges a skip.
    if rule != SKIPPED {
        check_role_for_marks(visit)?;
    }
    Ok((key, rule))
}

/// The cluster never hears of an acknowledgement or a silence, so its ACLs cannot allow one.
pub(super) fn check_role_for_marks(visit: &Visit<'_>) -> Result<(), Refusal> {
    if visit.has_own_login() && visit.site.roles.is_none() {
        let why = "with --login, only a role lets you acknowledge or silence this finding; start the page with --roles";
        return Err(Refusal(StatusCode::FORBIDDEN, why.to_owned()));
    }
    Ok(())
}

/// Without a form, it shows the findings and asks for a reason.
pub(super) fn acknowledge(
    visit: &Visit<'_>,
    query: &Query,
    form: Option<&AcknowledgeForm>,
) -> Result<Response, Refusal> {
    let ((key, rule), (source, place)) = (subject(visit, query)?, visit.place(query)?);
    let board = visit.collector.boards().swap_remove(source);
    let check = match &key {
        Some(key) => {
            let mut check = visit.collector.source.story(key, Span::Hour.ms())?.check;
            let marks = visit.collector.source.marks();
            check.findings =
                findings::of_reader(place, &key.name, &board.poll, &check.findings, &marks, now_ms());
            check
        }
        None => Check { findings: board.findings.of(None).unwrap_or_default().to_vec(), ..Check::default() },
    };
    let findings: Vec<&Finding> = check.findings.iter().filter(|one| one.rule == rule).collect();
    if findings.is_empty() {
        return Err(Refusal(StatusCode::CONFLICT, format!("there is no finding {rule:?} now; look again")));
    }
    let seen = fingerprint(&check, &findings);
    let ask = |status, error| {
        let view = views::findings::asking(&visit.frame, place, key.as_ref(), &findings, seen, error);
        Ok(visit.site.html(status, view))
    };
    let reason = match form {
        None => return ask(StatusCode::OK, None),
        Some(form) if form.seen != seen => {
            return ask(
                StatusCode::CONFLICT,
                Some("Nothing was acknowledged, because the findings have changed. Read them again."),
            );
        }
        Some(form) if form.reason.trim().is_empty() || form.reason.chars().count() > REASON_CHARS_MAX => {
            return ask(StatusCode::BAD_REQUEST, Some("Say in a sentence or two why the finding may stay."));
        }
        Some(form) => form.reason.trim(),
    };
    let user = visit.frame.user.map(str::to_owned);
    let acknowledged = Acknowledged { user, reason: reason.to_owned(), time_ms: now_ms(), until_ms: None };
    let ended = visit.collector.source.acknowledge(source, key.as_ref(), &findings, acknowledged);
    let error = ended.as_ref().err().map(|problem| problem.message.as_str());
    let more = [("rule", Some(rule)), ("reason", Some(reason)), ("error", error)];
    note(visit, "acknowledgement", query, key.as_ref(), &more)?;
    Ok(visit.view(views::findings::acknowledged(&visit.frame, place, key.as_ref(), &ended?)))
}

pub(super) fn withdraw(visit: &Visit<'_>, query: &Query) -> Result<Response, Refusal> {
    let (key, rule) = subject(visit, query)?;
    visit.collector.source.withdraw(visit.place(query)?.0, key.as_ref(), rule)?;
    note(visit, "acknowledgement withdrawn", query, key.as_ref(), &[("rule", Some(rule))])?;
    Ok(redirect(&key.map_or_else(|| "./".to_owned(), |key| Query::of(&key).link("reader"))))
}

/// Differs if there is another finding or skip, so that nobody accepts what they have not seen.
fn fingerprint(check: &Check, findings: &[&Finding]) -> u64 {
    let parts: Vec<String> = if findings[0].rule == SKIPPED && !check.skips.is_empty() {
        // While retention goes on overtaking a group, each minute has further skips. They are one loss.
        let is_continuing = |lane: &str| {
            check.skips.iter().filter(|skip| skip.lane == lane && skip.event.is_none()).nth(1).is_some()
        };
        let part = |skip: &Skip| {
            if is_continuing(&skip.lane) {
                skip.lane.clone()
            } else {
                format!("{} {} {:?}", skip.lane, skip.from, skip.event)
            }
        };
        let mut parts: Vec<String> = check.skips.iter().map(part).collect();
        parts.dedup();
        parts
    } else {
        findings.iter().map(|one| one.identity.to_string()).collect()
    };
    stable_hash(parts.iter().map(String::as_str))
}
