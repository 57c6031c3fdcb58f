//! The routes that acknowledge findings, and take that back. Each needs the right to move, and is logged
//! with its person.

use hyper::StatusCode;
use milepost_doctor::LOST_OFFSETS;
use milepost_ops::change::REASON_CHARS_MAX;
use serde::Deserialize;

use super::Visit;
use super::changes::require_changes_allowed;
use crate::model::{Acknowledged, Check, Finding, Key, Period, SKIPPED, Skip};
use crate::people::Act;
use crate::query::{Query, Span};
use crate::responses::{Refusal, Response, forbidden, redirect};
use crate::{findings, stable_hash, views};

#[derive(Deserialize)]
pub(super) struct AcknowledgeForm {
    /// The [`fingerprint`] of what the form showed.
    seen: u64,
    reason: String,
}

/// Logs an event with its person, cluster, reader and `fields`, and outdates the cached values, so that the
/// next views show the change.
pub(super) fn log_and_refresh(
    visit: &Visit<'_>,
    event: &str,
    query: &Query,
    key: Option<&Key>,
    fields: &[(&str, Option<&str>)],
) -> Result<(), Refusal> {
    let (source, cluster) = visit.cluster(query)?;
    let mut all_fields = vec![
        ("user", visit.frame.user),
        ("cluster", Some(cluster.name.as_str())),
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
        let (_, cluster) = visit.cluster(query)?;
        visit.frame.rights.require(Act::Move, cluster, None).map_err(forbidden)?;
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

/// Refuses a person whom only the cluster's ACLs limit.
pub(super) fn require_role_for_marks(visit: &Visit<'_>) -> Result<(), Refusal> {
    if !visit.frame.may_mark {
        let why = "with --login, only a role lets you acknowledge or silence this finding; start the web UI with --roles";
        return Err(forbidden(why));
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
    let (source, cluster) = visit.cluster(query)?;

    let mut shown = present_check(visit, source, key)?;
    // An earlier acknowledgement stays as it is, with its own reason.
    shown.findings.retain(|finding| finding.rule == rule && (finding.is_open() || finding.is_silenced()));
    if shown.findings.is_empty() {
        let why =
            format!("there is no open finding {rule:?} now; it has ended, or somebody has acknowledged it");
        return Err(Refusal(StatusCode::CONFLICT, why));
    }
    let has_finding =
        |skip: &Skip| shown.findings.iter().any(|finding| finding.lane.as_ref() == Some(&skip.lane));
    shown.skips.retain(has_finding);

    let findings: Vec<&Finding> = shown.findings.iter().collect();
    let seen = fingerprint(&shown, rule);
    let show_form = |status, error| {
        let view = views::findings::acknowledge_form(&visit.frame, cluster, key, &findings, seen, error);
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
    let result = visit.collector.source.acknowledge(source, key, &shown, acknowledged);

    // A failed attempt is logged too.
    let error = result.as_ref().err().map(|problem| problem.message.as_str());
    let fields = [("rule", Some(rule)), ("reason", Some(reason)), ("error", error)];
    log_and_refresh(visit, "acknowledgement", query, key, &fields)?;

    let ended_skips = result?;
    Ok(visit.view(views::findings::acknowledged(&visit.frame, cluster, key, &ended_skips)))
}

/// Returns all findings about a reader after a fresh check of it, or without a key the findings about the
/// cluster.
fn present_check(visit: &Visit<'_>, source: usize, key: Option<&Key>) -> Result<Check, Refusal> {
    let board = visit.collector.boards().swap_remove(source);
    let Some(key) = key else {
        let findings = board.findings.about(None).unwrap_or_default().to_vec();
        return Ok(Check { findings, ..Check::default() });
    };

    let mut check = visit.collector.source.story(key, Period::Last(Span::Hour.ms()))?.check;
    let marks = visit.collector.source.marks();
    check.findings = findings::merge_for_reader(
        &board.cluster,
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
    let (source, _) = visit.cluster(query)?;
    visit.collector.source.withdraw(source, key.as_ref(), rule)?;
    log_and_refresh(visit, "acknowledgement withdrawn", query, key.as_ref(), &[("rule", Some(rule))])?;
    Ok(redirect(&views::findings::link_back(key.as_ref())))
}

/// Hashes the findings of one rule. Another finding, skip or removal changes the hash, so that nobody
/// accepts what they have not seen.
fn fingerprint(shown: &Check, rule: &str) -> u64 {
    let mut parts: Vec<String> = if rule == SKIPPED && !shown.skips.is_empty() {
        fingerprint_parts_of_skips(&shown.skips)
    } else {
        shown.findings.iter().map(|finding| finding.identity.to_string()).collect()
    };
    if rule == LOST_OFFSETS {
        parts.extend(shown.removals.iter().cloned());
        parts.extend(shown.lost_partitions.iter().map(ToString::to_string));
    }
    stable_hash(parts.iter().map(String::as_str))
}

fn fingerprint_parts_of_skips(skips: &[Skip]) -> Vec<String> {
    let mut parts = Vec::new();
    for skip in skips {
        // While retention goes on overtaking a group, each minute has further skips. They are one loss, so
        // only their lane counts.
        let mut overtakings = skips.iter().filter(|other| other.lane == skip.lane && other.event.is_none());
        let is_overtaken_repeatedly = overtakings.nth(1).is_some();
        if skip.event.is_none() && is_overtaken_repeatedly {
            parts.push(skip.lane.clone());
        } else {
            parts.push(format!("{} {} {:?}", skip.lane, skip.from, skip.event));
        }
    }
    parts.dedup();
    parts
}

#[cfg(test)]
mod tests {
    use milepost_client::TopicPartition;
    use milepost_model::PartitionIndex;
    use milepost_ops::documents::trace::Outcome;

    use super::*;

    /// Returns the fingerprint of skips that follow each other in one lane. Those of retention have no event.
    fn fingerprint_of_skips(events: &[Option<&str>]) -> u64 {
        let skips = (0..).zip(events).map(|(from, event)| Skip {
            lane: "orders:0".to_owned(),
            from,
            until: from + 1,
            event: event.map(str::to_owned),
            outcome: Outcome::Skipped,
        });
        fingerprint(&Check { skips: skips.collect(), ..Check::default() }, SKIPPED)
    }

    #[test]
    fn a_skip_with_an_event_is_news_also_while_retention_overtakes_its_lane() {
        let shown = fingerprint_of_skips(&[None, None]);
        assert_eq!(fingerprint_of_skips(&[None, None, None]), shown);
        assert_ne!(fingerprint_of_skips(&[None, None, Some("7")]), shown);
    }

    #[test]
    fn a_further_partition_of_the_same_removal_is_news() {
        let of_partitions = |count| {
            let lost = (0..count).map(|index| TopicPartition::new("orders", PartitionIndex(index)));
            fingerprint(&Check { lost_partitions: lost.collect(), ..Check::default() }, LOST_OFFSETS)
        };
        assert_ne!(of_partitions(1), of_partitions(2));
    }
}
