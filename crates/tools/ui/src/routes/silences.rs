//! The view of all findings, and the routes that begin and end silences.

use hyper::StatusCode;
use milepost_kafka_admin::time::parse_span_ms;
use milepost_ops::change::REASON_CHARS_MAX;
use serde::Deserialize;
use serde_json::{Value, json};

use super::Visit;
use super::changes::{check_changes, check_role_for_marks, note};
use crate::collector::Board;
use crate::marks::Silence;
use crate::model::{Acknowledged, Place};
use crate::now_ms;
use crate::people::Act;
use crate::query::Query;
use crate::responses::{Refusal, Response, redirect};
use crate::views::overview::{self, Open, Overview};
use crate::views::silence::{self, Draft};

/// A silence that nobody remembers hides an incident.
const SILENCE_MAX_MS: i64 = 31 * 86_400_000;
/// Longer than any name of a group on the page.
const PATTERN_BYTES_MAX: usize = 1_000;

#[derive(Deserialize)]
pub(super) struct EndForm {
    silence: String,
}

/// All that the person may see of the findings, the silences and the messages.
fn collect<'b>(visit: &Visit<'_>, boards: &'b [Board]) -> Overview<'b> {
    let now_ms = now_ms();
    let marks = visit.collector.source.marks();
    let sent = visit.site.deliveries.sent();
    let mut overview = Overview::default();

    for (source, board) in boards.iter().enumerate() {
        let may_look = |reader: Option<&str>| visit.frame.rights.allows(Act::Look, &board.place.name, reader);
        for (reader, findings) in board.findings.all().filter(|(reader, _)| may_look(*reader)) {
            overview.add(Open { source, board, reader, findings });
        }

        // With a login of their own, people see only the groups that the cluster shows them.
        let names = || board.poll.value.iter().flat_map(|poll| &poll.rows).map(|row| row.name.as_str());
        let is_shared = !visit.has_own_login();
        for silence in marks.silences_of(&board.place, now_ms).filter(|silence| may_look(readers_of(silence)))
        {
            if is_shared
                || silence.by.user.as_deref() == visit.frame.user
                || names().any(|name| silence.takes_reader(Some(name)))
            {
                overview.silences.push((&board.place, silence.clone()));
            }
        }
        for line in
            sent.iter().filter(|line| line.cluster == board.place.name && may_look(line.reader.as_deref()))
        {
            if is_shared || names().any(|name| Some(name) == line.reader.as_deref()) {
                overview.sent.push(line.clone());
            }
        }
    }
    overview.sort();
    overview
}

pub(super) fn overview(visit: &Visit<'_>, query: &Query) -> Result<Response, Refusal> {
    let boards = visit.boards(query)?;
    let overview = collect(visit, &boards);
    Ok(visit.view(overview::page(
        &visit.frame_now(),
        &boards,
        &overview,
        visit.site.deliveries.has_webhooks(),
    )))
}

pub(super) fn document(visit: &Visit<'_>, query: &Query) -> Result<Value, Refusal> {
    visit.collector.replace_stale();
    let boards = visit.boards(query)?;
    let overview = collect(visit, &boards);

    let mut findings = Vec::new();
    for open in &overview.readers {
        for finding in open.findings {
            let mut value = json!(finding);
            value["cluster"] = json!(open.board.place.name);
            value["reader"] = json!(open.reader);
            findings.push(value);
        }
    }
    let silence = |(place, silence): &(&Place, Silence)| {
        let Acknowledged { user, reason, time_ms, until_ms } = &silence.by;
        json!({
            "id": silence.id(), "cluster": place.name, "readers": silence.readers, "rule": silence.rule,
            "user": user, "reason": reason, "time_ms": time_ms, "until_ms": until_ms,
        })
    };
    let silences: Vec<Value> = overview.silences.iter().map(silence).collect();
    Ok(json!({ "version": 1, "findings": findings, "silences": silences, "sent": overview.sent }))
}

/// A role's pattern covers a pattern of the person if it matches its text, because only a `*` matches a `*`.
fn readers_of(silence: &Silence) -> Option<&str> {
    Some(silence.readers.as_str()).filter(|readers| *readers != "*")
}

fn check_right(visit: &Visit<'_>, place: &Place, silence: &Silence) -> Result<(), Refusal> {
    if visit.frame.rights.allows(Act::Move, &place.name, readers_of(silence)) {
        return Ok(());
    }
    let why = format!(
        "no role lets you silence {:?} in {}; name only your own readers",
        silence.readers, place.name
    );
    Err(Refusal(StatusCode::FORBIDDEN, why))
}

/// Without a form, it shows one.
pub(super) fn begin(visit: &Visit<'_>, query: &Query, form: Option<Draft>) -> Result<Response, Refusal> {
    check_changes(visit)?;
    check_role_for_marks(visit)?;
    let (_, place) = visit.place(query)?;
    let Some(draft) = form else {
        let draft = Draft {
            readers: query.name.clone().unwrap_or_default(),
            rule: query.rule.clone().unwrap_or_default(),
            ..Draft::default()
        };
        return Ok(visit.view(silence::form(&visit.frame, place, &draft, None)));
    };

    let silence = match parse(&draft, place, visit.frame.user) {
        Ok(silence) => silence,
        Err(why) => {
            return Ok(visit
                .site
                .html(StatusCode::BAD_REQUEST, silence::form(&visit.frame, place, &draft, Some(&why))));
        }
    };
    check_right(visit, place, &silence)?;
    visit.collector.source.add_silence(&silence)?;

    let more = [
        ("readers", Some(&*silence.readers)),
        ("rule", silence.rule.as_deref()),
        ("for", Some(draft.duration.trim())),
        ("reason", Some(&*silence.by.reason)),
    ];
    note(visit, "silence", query, None, &more)?;
    Ok(redirect("findings"))
}

fn parse(draft: &Draft, place: &Place, user: Option<&str>) -> Result<Silence, String> {
    let readers = draft.readers.trim();
    if readers.is_empty() || readers.len() > PATTERN_BYTES_MAX {
        return Err(format!(
            "Name a reader or a pattern of up to {PATTERN_BYTES_MAX} bytes; * stands for the whole cluster."
        ));
    }
    let rule = Some(draft.rule.trim()).filter(|rule| !rule.is_empty());
    if let Some(unknown) = rule.filter(|rule| !milepost_systems::rules::ids().contains(rule)) {
        return Err(format!("No rule has the id {unknown:?}. Choose one from the list."));
    }
    let Some(duration_ms @ 1..=SILENCE_MAX_MS) = parse_span_ms(draft.duration.trim()) else {
        return Err(format!(
            "{:?} is no time of up to 31 days. Write it with its unit, such as 30m, 2h or 7d.",
            draft.duration
        ));
    };
    let reason = draft.reason.trim();
    if reason.is_empty() || reason.chars().count() > REASON_CHARS_MAX {
        return Err("Say in a sentence or two why nobody needs to hear of these findings.".to_owned());
    }

    let time_ms = now_ms();
    let by = Acknowledged {
        user: user.map(str::to_owned),
        reason: reason.to_owned(),
        time_ms,
        until_ms: Some(time_ms + duration_ms),
    };
    Ok(Silence {
        address: place.address.clone(),
        readers: readers.to_owned(),
        rule: rule.map(str::to_owned),
        by,
    })
}

pub(super) fn end(visit: &Visit<'_>, query: &Query, form: &EndForm) -> Result<Response, Refusal> {
    check_changes(visit)?;
    check_role_for_marks(visit)?;
    let (_, place) = visit.place(query)?;
    let marks = visit.collector.source.marks();

    // A silence that has ended by itself meanwhile needs nothing more.
    if let Some(silence) = marks.silences_of(place, now_ms()).find(|silence| silence.id() == form.silence) {
        check_right(visit, place, silence)?;
        visit.collector.source.end_silence(silence)?;
        note(
            visit,
            "silence ended",
            query,
            None,
            &[("readers", Some(&silence.readers)), ("rule", silence.rule.as_deref())],
        )?;
    }
    Ok(redirect("findings"))
}
