//! What happened to a reader: the events and samples of `group history`.
//!
//! A [`Story`] is all of that for one reader, as its view shows it.

use std::collections::BTreeSet;

use milepost_client::Cluster;
use milepost_history::{EventKind, Evidence, History, Tier};
use milepost_kafka_admin::recorded::{progress, words};
use milepost_kafka_admin::time::write_time;
use milepost_kafka_admin::{GroupFacts, gather};
use milepost_model::Timestamp;
use milepost_ops::log::Operation;
use milepost_ops::log::events::Causes;
use milepost_ops::recorded::{self, HistoryOrigin, OffsetsLog, Wanted, readers};
use milepost_positions::{Address, SavedLane};

use super::setup::Subject;
use crate::Problem;
use crate::model::{Checks, Event, Sample, Story};

/// The most samples of a story.
const SAMPLES_MAX: usize = 120;
/// The most events of a story.
const EVENTS_MAX: usize = 100;
/// The most events that are read from the history. It exceeds [`EVENTS_MAX`], because many may be folded into
/// one.
const UNFOLDED_EVENTS_MAX: usize = 5_000;

/// Returns the facts of a group, or an error if the cluster does not show the group to this login.
/// No ACL guards a kept history, so this check must come before any use of one.
pub(super) fn visible_group(cluster: &mut Cluster, name: &str) -> Result<GroupFacts, Problem> {
    let group = gather::group(cluster, name)?;
    if let Some(why) = group.unknown {
        return Err(why.into());
    }
    Ok(group)
}

/// The target of `group reset` that leads back to the positions at this time.
fn target_at(time: Timestamp) -> String {
    format!("position@{}", write_time(time))
}

/// Reads the story of a Kafka group, with the samples of the last `span_ms`. `check` runs `doctor` on the
/// group.
pub(super) fn group_story(
    mut cluster: Cluster,
    subject: &Subject,
    span_ms: i64,
    check: impl FnOnce() -> Result<Checks, Problem>,
) -> Result<Story, Problem> {
    let Subject { session, name, .. } = subject;
    let now = session.clock.now();
    let since = now.plus_ms(-span_ms);
    let group = visible_group(&mut cluster, name)?;

    let fine_since = since.max(now.plus_ms(-Tier::Fine.default_retention_ms()));
    let wanted = Wanted {
        is_for_findings: false,
        groups: Some([name.clone()].into()),
        topics: group.topics().into_iter().map(str::to_owned).collect(),
        coarse: Some(since..now),
        fine: Some(fine_since..now),
        offsets_log: OffsetsLog::IfNeeded,
    };
    let found = recorded::load(session, &mut cluster, &wanted)?;
    let causes = Causes::read(session, &mut cluster, &found.history)?;
    let mut checks = check()?;

    let events = group_events(&found.history, &causes, name, now);
    let sums = progress::sums(&found.history, name, since, SAMPLES_MAX);
    let samples = sums.iter().map(group_sample).collect();

    let has_gaps = !checks.unseen.is_empty();
    let mut notes: BTreeSet<String> = found.notes.iter().cloned().collect();
    notes.extend(subject.notes.take());
    notes.extend(checks.unseen);
    let is_unrecorded = found.sources.is_empty() || found.sources == [HistoryOrigin::OffsetsLog];
    if is_unrecorded {
        notes.insert(
            "nothing records this cluster, so compaction erases its history; `milepost record` keeps one"
                .to_owned(),
        );
    }

    Ok(Story {
        check: checks.readers.remove(name).unwrap_or_default(),
        events,
        samples,
        notes: notes.into_iter().collect(),
        has_gaps,
    })
}

/// Returns the newest events of a group together with the gaps in its history, the oldest first.
fn group_events(history: &History, causes: &Causes, group: &str, now: Timestamp) -> Vec<Event> {
    // An unverified skip looks like ordinary use, so it does not mark its event.
    let ids_with_skips: BTreeSet<String> = history
        .skips(now)
        .iter()
        .filter(|skip| skip.evidence != Evidence::Unverified)
        .map(|skip| skip.event.id().to_string())
        .collect();

    let mut newest_first = Vec::new();
    for event in history.events_of(group).rev().take(UNFOLDED_EVENTS_MAX) {
        let mut message = words::what(event);
        if let Some(actor) = &event.actor {
            message = format!("{message}, by {}", words::who(actor));
        }
        if let Some(operation) = causes.operation_behind(event) {
            message += &Operation::explanation(operation);
        }

        let id = event.id().to_string();
        let can_be_undone = !matches!(event.kind, EventKind::Start | EventKind::Overtaken);
        newest_first.push(Event {
            time_ms: event.time.0,
            kind: event.kind.name(),
            message,
            has_skipped: ids_with_skips.contains(&id),
            id: can_be_undone.then_some(id),
        });
    }

    let mut events = fold_overtakings(&newest_first);
    events.extend(history.gaps_of(group).map(gap_as_event));
    events.sort_by_key(|event| event.time_ms);
    events.drain(..events.len().saturating_sub(EVENTS_MAX));
    events
}

fn gap_as_event(gap: &milepost_history::Gap) -> Event {
    Event { time_ms: gap.until.0, kind: "gap", message: words::gap(gap), id: None, has_skipped: false }
}

/// Converts the sums of a group at one time. They lack the end of the logs, which is the position plus the
/// lag.
fn group_sample(sums: &progress::Sums) -> Sample {
    let mut sample =
        Sample { time_ms: sums.time.0, position: sums.offsets, lag: sums.lag, ..Sample::default() };
    if let Some(offsets) = sums.offsets {
        sample.end = sums.lag.map(|lag| offsets.saturating_add(lag));
        sample.target = Some(target_at(sums.time));
    }
    sample
}

/// Retention overtakes a slow group again and again. This makes one event of each such run. `events` has the
/// newest first.
fn fold_overtakings(events: &[Event]) -> Vec<Event> {
    let is_overtaking = |event: &Event| event.kind == EventKind::Overtaken.name();
    let fold = |run: &[Event]| match run {
        [newest, .., oldest] => Event {
            message: format!(
                "{} times since {}; the last time: {}",
                run.len(),
                write_time(Timestamp(oldest.time_ms)),
                newest.message
            ),
            has_skipped: run.iter().any(|event| event.has_skipped),
            ..newest.clone()
        },
        _ => run[0].clone(),
    };
    events.chunk_by(|event, next| is_overtaking(event) && is_overtaking(next)).map(fold).collect()
}

/// Reads the events of a reader in another system than Kafka, and its samples of the last `span_ms`. The
/// story has no check yet.
pub(super) fn reader_story(subject: &Subject, address: &Address, span_ms: i64) -> Result<Story, Problem> {
    // The history is read without a limit, because the rows of progress would otherwise displace events.
    let history = readers::history(&subject.session, std::slice::from_ref(address), None, usize::MAX)?;
    let positions =
        readers::positions(&subject.session, address, subject.session.clock.now().plus_ms(-span_ms))?;

    // The chart shows ordinary progress, so the list of events leaves it out.
    let mut recorded_events = history.events;
    recorded_events.retain(|event| event.kind != "progress");
    recorded_events.drain(..recorded_events.len().saturating_sub(EVENTS_MAX));
    let events = recorded_events.into_iter().map(|event| Event {
        time_ms: event.time_ms,
        kind: event.kind,
        message: event.words(),
        has_skipped: event.kind == "loss",
        id: event.id,
    });

    let stride = positions.len().div_ceil(SAMPLES_MAX).max(1);
    let samples = positions.iter().step_by(stride).map(|(time_ms, (_, lanes))| Sample {
        time_ms: *time_ms,
        position: sum_of_positions(lanes),
        target: Some(target_at(Timestamp(*time_ms))),
        ..Sample::default()
    });

    Ok(Story {
        events: events.collect(),
        samples: samples.collect(),
        notes: subject.notes.take(),
        ..Story::default()
    })
}

/// Returns `None` if the position in any lane is no number.
fn sum_of_positions(lanes: &[SavedLane]) -> Option<u64> {
    let mut sum = 0_u64;
    for lane in lanes {
        sum = sum.saturating_add(lane.position.place()?.number()?);
    }
    Some(sum)
}
