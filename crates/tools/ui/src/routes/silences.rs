//! The view of all findings, and the routes that begin and end silences.

use std::collections::BTreeSet;

use hyper::StatusCode;
use milepost_kafka_admin::time::parse_span_ms;
use milepost_ops::change::REASON_CHARS_MAX;
use serde::Deserialize;
use serde_json::{Value, json};

use super::Visit;
use super::acknowledgements::{log_and_refresh, require_role_for_marks};
use super::changes::require_changes_allowed;
use crate::board::Board;
use crate::marks::Silence;
use crate::model::{Acknowledged, WatchedCluster};
use crate::patterns::Patterns;
use crate::people::Act;
use crate::query::Query;
use crate::responses::{Refusal, Response, redirect};
use crate::views::overview::{self, Overview, ReaderFindings, ShownSilence};
use crate::views::silence::{self, Draft};

/// The longest silence. One that nobody remembers would hide an incident.
const SILENCE_MAX_MS: i64 = 31 * 86_400_000;
/// The longest list of patterns for readers.
const PATTERN_BYTES_MAX: usize = 1_000;

#[derive(Deserialize)]
pub(super) struct EndForm {
    /// The id of the silence.
    silence: String,
}

/// Collects all that the person may see of the findings, the silences and the sent alerts.
fn collect_overview<'b>(visit: &Visit<'_>, boards: &'b [Board]) -> Overview<'b> {
    let sent = visit.site.deliveries.sent();
    let mut overview = Overview::default();

    // Sent alerts belong to the whole page. A person with their own login sees only those about the groups
    // that the cluster shows them.
    let sees_all_groups = !visit.has_own_login();

    for (source, board) in boards.iter().enumerate() {
        let may_look =
            |reader: Option<&str>| visit.frame.rights.allows(Act::Look, &board.cluster.name, reader);
        let visible_names = || board.rows().iter().map(|row| Some(row.name.as_str()));

        for (reader, findings) in board.findings.all() {
            if may_look(reader) && !findings.is_empty() {
                overview.readers.push(ReaderFindings { source, board, reader, findings });
            }
        }

        overview.silences.extend(visible_silences(visit, board));

        for alert in &sent {
            let reader = alert.reader.as_deref();
            if alert.cluster != board.cluster.name || !may_look(reader) {
                continue;
            }
            if sees_all_groups || visible_names().any(|name| name == reader) {
                overview.sent.push(alert.clone());
            }
        }
    }
    overview.sort();
    overview
}

/// Returns the silences that the person may see whole, and of the others the parts that concern something
/// which the person sees. So each silenced finding leads to its silence.
fn visible_silences<'b>(visit: &Visit<'_>, board: &'b Board) -> Vec<ShownSilence<'b>> {
    let rights = &visit.frame.rights;
    let cluster = &board.cluster.name;
    let marks = visit.collector.source.marks();
    let mut visible_names: Option<BTreeSet<&str>> = None;

    let mut shown = Vec::new();
    for silence in marks.active_silences(&board.cluster, visit.collector.clock.now().0) {
        let mut silence = silence.clone();
        let may_end = visit.frame.may_silence(cluster, &silence.readers);

        // The cluster may hide groups from a person's own login. The pattern `*` names none.
        let hides_no_name = !visit.has_own_login()
            || silence.readers.is_all()
            || silence.by.user.as_deref() == visit.frame.user;
        let is_whole = hides_no_name && rights.allows_matching(Act::Look, cluster, &silence.readers);
        if !is_whole {
            let names = visible_names.get_or_insert_with(|| {
                let listed = board.rows().iter().map(|row| row.name.as_str());
                let names = listed.chain(board.findings.all().filter_map(|(reader, _)| reader));
                names.filter(|name| rights.allows(Act::Look, cluster, Some(name))).collect()
            });
            if !names.iter().any(|name| silence.readers.matches(name)) {
                continue;
            }
            silence.readers = silence.readers.narrowed_to(names);
        }
        shown.push(ShownSilence { cluster: &board.cluster, silence, may_end });
    }
    shown
}

/// Shows all findings, silences and sent alerts.
pub(super) fn overview(visit: &Visit<'_>, query: &Query) -> Result<Response, Refusal> {
    let boards = visit.boards(query)?;
    let overview = collect_overview(visit, &boards);
    let has_webhooks = visit.site.deliveries.has_webhooks();
    Ok(visit.view(overview::page(&visit.frame_now(), &boards, &overview, has_webhooks)))
}

/// Returns all findings, silences and sent alerts as JSON.
pub(super) fn document(visit: &Visit<'_>, query: &Query) -> Result<Value, Refusal> {
    visit.collector.replace_stale();
    let boards = visit.boards(query)?;
    let overview = collect_overview(visit, &boards);

    let mut findings = Vec::new();
    for subject in &overview.readers {
        for finding in subject.findings {
            let mut value = json!(finding);
            value["cluster"] = json!(subject.board.cluster.name);
            value["reader"] = json!(subject.reader);
            findings.push(value);
        }
    }

    let mut silences = Vec::new();
    for ShownSilence { cluster, silence, .. } in &overview.silences {
        let Acknowledged { user, reason, time_ms, until_ms } = &silence.by;
        silences.push(json!({
            "id": silence.id, "cluster": cluster.name, "readers": silence.readers.to_string(), "rule": silence.rule,
            "user": user, "reason": reason, "time_ms": time_ms, "until_ms": until_ms,
        }));
    }
    Ok(json!({ "version": 1, "findings": findings, "silences": silences, "sent": overview.sent }))
}

/// Refuses the request unless the person may move all readers that the silence covers.
fn require_right_to_silence(
    visit: &Visit<'_>,
    cluster: &WatchedCluster,
    silence: &Silence,
) -> Result<(), Refusal> {
    if visit.frame.rights.allows_matching(Act::Move, &cluster.name, &silence.readers) {
        return Ok(());
    }
    let why = format!(
        "no role lets you silence all that this names in {}; name only your own readers",
        cluster.name
    );
    Err(Refusal(StatusCode::FORBIDDEN, why))
}

/// Begins the silence that a form describes. Without a form, it shows one, filled with the reader and the
/// rule of the query.
pub(super) fn begin(visit: &Visit<'_>, query: &Query, form: Option<Draft>) -> Result<Response, Refusal> {
    require_changes_allowed(visit)?;
    require_role_for_marks(visit)?;
    let (_, cluster) = visit.cluster(query)?;

    let Some(draft) = form else {
        let draft = Draft {
            readers: query.name.as_deref().map(|name| Patterns::single(name).to_string()).unwrap_or_default(),
            rule: query.rule.clone().unwrap_or_default(),
            ..Draft::default()
        };
        return Ok(visit.view(silence::form(&visit.frame, cluster, &draft, None)));
    };

    let show_again = |status, why: &str| {
        Ok(visit.site.html(status, silence::form(&visit.frame, cluster, &draft, Some(why))))
    };
    let silence = match parse_draft(&draft, cluster, visit.frame.user, visit.collector.clock.now().0) {
        Ok(silence) => silence,
        Err(why) => return show_again(StatusCode::BAD_REQUEST, &why),
    };
    if let Err(Refusal(status, why)) = require_right_to_silence(visit, cluster, &silence) {
        visit
            .site
            .log
            .event("refused", &[("user", visit.frame.user), ("path", Some("/silence")), ("why", Some(&why))]);
        return show_again(status, &why);
    }
    visit.collector.source.add_silence(&silence)?;

    let fields = [
        ("readers", Some(draft.readers.trim())),
        ("rule", silence.rule.as_deref()),
        ("for", Some(draft.duration.trim())),
        ("reason", Some(&*silence.by.reason)),
    ];
    log_and_refresh(visit, "silence", query, None, &fields)?;
    Ok(redirect("findings"))
}

/// Turns the fields of the form into a silence that begins now. An error is a sentence to show above the
/// form.
fn parse_draft(
    draft: &Draft,
    cluster: &WatchedCluster,
    user: Option<&str>,
    time_ms: i64,
) -> Result<Silence, String> {
    let readers = Patterns::parse(&draft.readers);
    if readers.is_empty() || draft.readers.len() > PATTERN_BYTES_MAX {
        return Err(format!(
            "Name a reader, or patterns of up to {PATTERN_BYTES_MAX} bytes; * stands for the whole cluster."
        ));
    }

    let rule = match draft.rule.trim() {
        "" => None,
        id if milepost_systems::rules::ids().contains(id) => Some(id.to_owned()),
        unknown => return Err(format!("No rule has the id {unknown:?}. Choose one from the list.")),
    };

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

    let by = Acknowledged {
        user: user.map(str::to_owned),
        reason: reason.to_owned(),
        time_ms,
        until_ms: Some(time_ms + duration_ms),
    };
    Ok(Silence::new(cluster.address.clone(), readers, rule, by))
}

/// Ends a silence before its time.
pub(super) fn end(visit: &Visit<'_>, query: &Query, form: &EndForm) -> Result<Response, Refusal> {
    require_changes_allowed(visit)?;
    require_role_for_marks(visit)?;
    let (_, cluster) = visit.cluster(query)?;
    let marks = visit.collector.source.marks();

    // A silence that has ended by itself meanwhile needs nothing more.
    if let Some(silence) = marks
        .active_silences(cluster, visit.collector.clock.now().0)
        .find(|silence| silence.id == form.silence)
    {
        require_right_to_silence(visit, cluster, silence)?;
        visit.collector.source.end_silence(silence)?;

        let readers = silence.readers.to_string();
        let fields = [("readers", Some(readers.as_str())), ("rule", silence.rule.as_deref())];
        log_and_refresh(visit, "silence ended", query, None, &fields)?;
    }
    Ok(redirect("findings"))
}
