//! The routes that change something. Each needs the right to move, and is logged with its person.

use hyper::StatusCode;
use maud::Markup;
use milepost_ops::change::{Approval, REASON_CHARS_MAX};
use milepost_ops::log::Origin;
use serde::Deserialize;

use super::Visit;
use crate::model::{Acknowledged, Check, Finding, Key, Period, SKIPPED, Skip};
use crate::people::Act;
use crate::query::{Query, Span};
use crate::responses::{Refusal, Response, redirect};
use crate::{findings, stable_hash, views};

#[derive(Deserialize)]
pub(super) struct ApplyForm {
    /// The secret id of a plan that waits.
    plan: String,
    reason: Option<String>,
}

#[derive(Deserialize)]
pub(super) struct AcknowledgeForm {
    /// The [`fingerprint`] of what the form showed.
    seen: u64,
    reason: String,
}

/// Plans a change and shows the plan. A plan that can be applied is kept until the person clicks.
pub(super) fn plan(visit: &Visit<'_>, query: &Query) -> Result<Response, Refusal> {
    Ok(visit.view(plan_view(visit, query, None)?))
}

/// `outdated` says why an earlier plan for the same request was not applied.
fn plan_view(visit: &Visit<'_>, query: &Query, outdated: Option<String>) -> Result<Markup, Refusal> {
    let Visit { site, collector, frame } = visit;
    let key = visit.reader_for_plan(query)?;
    let asked = query.request();
    let reach = frame.rights.reach(&key.cluster, collector.places());
    let (mut change, apply) = collector.source.plan(&key, &asked, reach, site.allows_changes);

    let mut plan_id = None;
    if let Some(apply) = apply {
        match site.plans.keep(frame.user, key.clone(), apply) {
            Ok(id) => plan_id = Some(id),
            // The person still sees the plan and its command, but gets no button.
            Err(problem) => change.error = Some(problem.message),
        }
    }

    change.error = change.error.or(outdated);

    let (_, place) = visit.place(query)?;
    Ok(views::plan::planned(frame, place, &key, &asked, &change, plan_id.as_deref()))
}

/// Refuses the request if the page is read-only, or if the person may change no reader at all.
pub(super) fn require_changes_allowed(visit: &Visit<'_>) -> Result<(), Refusal> {
    let forbidden = |why: &str| Err(Refusal(StatusCode::FORBIDDEN, why.to_owned()));
    if !visit.site.allows_changes {
        return forbidden("this web UI is read-only; start it with --allow-changes, or use the command line");
    }
    if !visit.frame.rights.may_move_any() {
        return forbidden("no role lets you change a reader; ask the owner of this web UI for one");
    }
    Ok(())
}

/// Applies a plan that was kept, and shows the result.
pub(super) fn apply(visit: &Visit<'_>, form: &ApplyForm) -> Result<Response, Refusal> {
    let Visit { site, frame, .. } = visit;
    require_changes_allowed(visit)?;
    let Some((key, apply)) = site.plans.take(frame.user, &form.plan) else {
        let why = "this plan was applied already, or is too old; look at the group or reader, and plan again";
        return Err(Refusal(StatusCode::CONFLICT, why.to_owned()));
    };

    // The person may have lost a role since the plan was made.
    let query = Query::for_reader(&key);
    visit.reader(Act::Move, &query)?;

    let reason = form.reason.clone().filter(|reason| !reason.trim().is_empty());
    let approval =
        Approval { user: frame.user.map(str::to_owned), origin: Origin::Page, reason: reason.clone() };
    let change = apply(approval);

    // A failed change that has an undo may have moved some positions.
    let result = match (&change.error, &change.undo) {
        (None, _) => "applied",
        (Some(_), Some(_)) => "incomplete",
        (Some(_), None) => "not applied",
    };
    let fields = [
        ("result", Some(result)),
        ("reason", reason.as_deref()),
        ("command", change.command.as_deref()),
        ("snapshot", change.snapshot.as_deref()),
        ("error", change.error.as_deref()),
    ];
    log_and_refresh(visit, "change", &query, Some(&key), &fields)?;

    if let Some(request) = change.outdated {
        let view = plan_view(visit, &Query::for_change(&key, request), change.error)?;
        return Ok(site.html(StatusCode::CONFLICT, view));
    }
    let status = if change.error.is_some() { StatusCode::CONFLICT } else { StatusCode::OK };
    let (_, place) = visit.place(&query)?;
    Ok(site.html(status, views::plan::applied(frame, place, &key, &change)))
}

/// Logs a change with its person, place, reader and `fields`, and outdates the cached values, so that the
/// next views show the change.
pub(super) fn log_and_refresh(
    visit: &Visit<'_>,
    event: &str,
    query: &Query,
    key: Option<&Key>,
    fields: &[(&str, Option<&str>)],
) -> Result<(), Refusal> {
    let (source, place) = visit.place(query)?;
    let mut all_fields = vec![
        ("user", visit.frame.user),
        ("cluster", Some(place.name.as_str())),
        ("reader", key.map(|key| key.name.as_str())),
    ];
    all_fields.extend_from_slice(fields);
    visit.site.log.event(event, &all_fields);

    // A person with their own login has their own collector, but the webhooks and the metrics read the shared
    // one.
    visit.collector.outdate(source, key);
    visit.site.shared.outdate(source, key);
    Ok(())
}

/// Checks that the person may acknowledge the findings that the query names.
/// Returns their reader, or `None` if they are about the cluster itself, and their rule.
fn authorize_acknowledgement<'q>(
    visit: &Visit<'_>,
    query: &'q Query,
) -> Result<(Option<Key>, &'q str), Refusal> {
    require_changes_allowed(visit)?;
    let key = if query.name.is_some() {
        Some(visit.reader(Act::Move, query)?)
    } else {
        let (_, place) = visit.place(query)?;
        visit.require_right(Act::Move, place, None)?;
        None
    };

    let Some(rule) = &query.rule else {
        return Err(Refusal(
            StatusCode::BAD_REQUEST,
            "the address names no finding; add rule=RULE".to_owned(),
        ));
    };
    // For a skip, the cluster checks who acknowledges it.
    if rule != SKIPPED {
        require_role_for_marks(visit)?;
    }
    Ok((key, rule))
}

/// With `--login` and without roles, only the cluster's ACLs limit a person. But the cluster never hears of
/// an acknowledgement or a silence, so its ACLs cannot allow one, and the request is refused.
pub(super) fn require_role_for_marks(visit: &Visit<'_>) -> Result<(), Refusal> {
    if visit.has_own_login() && visit.site.roles.is_none() {
        let why = "with --login, only a role lets you acknowledge or silence this finding; start the web UI with --roles";
        return Err(Refusal(StatusCode::FORBIDDEN, why.to_owned()));
    }
    Ok(())
}

/// Acknowledges the findings of one rule. Without a form, it shows these findings and asks for a reason.
pub(super) fn acknowledge(
    visit: &Visit<'_>,
    query: &Query,
    form: Option<&AcknowledgeForm>,
) -> Result<Response, Refusal> {
    let (key, rule) = authorize_acknowledgement(visit, query)?;
    let key = key.as_ref();
    let (source, place) = visit.place(query)?;

    let check = present_check(visit, source, key)?;
    let findings: Vec<&Finding> = check.findings.iter().filter(|finding| finding.rule == rule).collect();
    if findings.is_empty() {
        return Err(Refusal(StatusCode::CONFLICT, format!("there is no finding {rule:?} now; look again")));
    }

    let seen = fingerprint(&check, &findings);
    let show_form = |status, error| {
        let view = views::findings::acknowledge_form(&visit.frame, place, key, &findings, seen, error);
        Ok(visit.site.html(status, view))
    };
    let Some(form) = form else { return show_form(StatusCode::OK, None) };
    if form.seen != seen {
        let error = "Nothing was acknowledged, because the findings have changed. Read them again.";
        return show_form(StatusCode::CONFLICT, Some(error));
    }
    let reason = form.reason.trim();
    if reason.is_empty() || form.reason.chars().count() > REASON_CHARS_MAX {
        return show_form(
            StatusCode::BAD_REQUEST,
            Some("Say in a sentence or two why the finding may stay."),
        );
    }

    let user = visit.frame.user.map(str::to_owned);
    let acknowledged = Acknowledged {
        user,
        reason: reason.to_owned(),
        time_ms: visit.collector.clock.now().0,
        until_ms: None,
    };
    let result = visit.collector.source.acknowledge(source, key, &findings, acknowledged);

    // A failed attempt is logged too.
    let error = result.as_ref().err().map(|problem| problem.message.as_str());
    let fields = [("rule", Some(rule)), ("reason", Some(reason)), ("error", error)];
    log_and_refresh(visit, "acknowledgement", query, key, &fields)?;

    let ended_skips = result?;
    Ok(visit.view(views::findings::acknowledged(&visit.frame, place, key, &ended_skips)))
}

/// Returns all findings about a reader after a fresh check of it, or without a key the findings about the
/// place.
fn present_check(visit: &Visit<'_>, source: usize, key: Option<&Key>) -> Result<Check, Refusal> {
    let board = visit.collector.boards().swap_remove(source);
    let Some(key) = key else {
        let findings = board.findings.about(None).unwrap_or_default().to_vec();
        return Ok(Check { findings, ..Check::default() });
    };

    let mut check = visit.collector.source.story(key, Period::Last(Span::Hour.ms()))?.check;
    let marks = visit.collector.source.marks();
    check.findings = findings::merge_for_reader(
        &board.place,
        &key.name,
        &board.poll,
        Some(&check),
        &marks,
        visit.collector.clock.now().0,
    );
    Ok(check)
}

/// Takes an acknowledgement back, and sends the person to the view from which they came.
pub(super) fn withdraw(visit: &Visit<'_>, query: &Query) -> Result<Response, Refusal> {
    let (key, rule) = authorize_acknowledgement(visit, query)?;
    let (source, _) = visit.place(query)?;
    visit.collector.source.withdraw(source, key.as_ref(), rule)?;
    log_and_refresh(visit, "acknowledgement withdrawn", query, key.as_ref(), &[("rule", Some(rule))])?;
    Ok(redirect(&views::findings::link_back(key.as_ref())))
}

/// Hashes the findings of one rule. Another finding or skip changes the hash, so that nobody accepts what
/// they have not seen.
fn fingerprint(check: &Check, findings: &[&Finding]) -> u64 {
    let parts: Vec<String> = if findings[0].rule == SKIPPED && !check.skips.is_empty() {
        fingerprint_parts_of_skips(&check.skips)
    } else {
        findings.iter().map(|finding| finding.identity.to_string()).collect()
    };
    stable_hash(parts.iter().map(String::as_str))
}

fn fingerprint_parts_of_skips(skips: &[Skip]) -> Vec<String> {
    let mut parts = Vec::new();
    for skip in skips {
        // While retention goes on overtaking a group, each minute has further skips. They are one loss, so
        // only their lane counts.
        let mut overtakings = skips.iter().filter(|other| other.lane == skip.lane && other.event.is_none());
        let is_overtaken_repeatedly = overtakings.nth(1).is_some();
        if is_overtaken_repeatedly {
            parts.push(skip.lane.clone());
        } else {
            parts.push(format!("{} {} {:?}", skip.lane, skip.from, skip.event));
        }
    }
    parts.dedup();
    parts
}
