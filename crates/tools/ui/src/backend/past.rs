//! What happened to a reader: the events and samples of `group history`.

use std::collections::BTreeSet;
use std::time::Duration;

use milepost_client::Cluster;
use milepost_history::{EventKind, Evidence, Tier};
use milepost_kafka_admin::recorded::{progress, words};
use milepost_kafka_admin::time::write_time;
use milepost_kafka_admin::{GroupFacts, gather};
use milepost_model::Timestamp;
use milepost_ops::log::Operation;
use milepost_ops::log::events::Causes;
use milepost_ops::recorded::{self, OffsetsLog, Source, Wanted, readers};
use milepost_ops::{Session, clock};
use milepost_positions::{Address, SavedLane};

use super::setup::Subject;
use crate::Problem;
use crate::model::{Checks, Event, Sample, Story};

/// The most samples and events of a story.
const SAMPLES_MAX: usize = 120;
const EVENTS_MAX: usize = 100;
/// The most events that are read for those lines.
const RUN_MAX: usize = 5_000;
/// How long it reads `__consumer_offsets` if no history is current.
const OFFSETS_LOG_TIMEOUT: Duration = Duration::from_secs(10);

/// The facts of a group. A kept history knows no rights, so the cluster must first show the group.
pub(super) fn visible_group(cluster: &mut Cluster, name: &str) -> Result<GroupFacts, Problem> {
    let group = gather::group(cluster, name)?;
    group.unknown.clone().map_or(Ok(group), |why| Err(why.into()))
}

fn target(time: Timestamp) -> String {
    format!("position@{}", write_time(time))
}

fn gap(gap: &milepost_history::Gap) -> Event {
    Event { time_ms: gap.until.0, kind: "gap", message: words::gap(gap), id: None, has_skipped: false }
}

/// `check` checks the group.
pub(super) fn of_group(
    mut cluster: Cluster,
    subject: &Subject,
    span_ms: i64,
    check: impl FnOnce(&Session) -> Result<Checks, Problem>,
) -> Result<Story, Problem> {
    let (session, name, now) = (&subject.session, subject.name.as_str(), clock::now());
    let (group, since) = (visible_group(&mut cluster, name)?, now.plus_ms(-span_ms));
    let wanted = Wanted {
        groups: Some([name.to_owned()].into()),
        topics: group.topics().into_iter().map(str::to_owned).collect(),
        coarse: Some(since..now),
        fine: Some(since.max(now.plus_ms(-Tier::Fine.default_retention_ms()))..now),
        offsets_log: OffsetsLog::IfNeeded(Some(OFFSETS_LOG_TIMEOUT)),
    };
    let found = recorded::load(session, &mut cluster, &wanted)?;
    let causes = Causes::read(session, &mut cluster, &found.history)?;
    let mut checks = check(session)?;
    let history = &found.history;
    let skipping: BTreeSet<String> = history
        .skips(now)
        .iter()
        .filter(|skip| skip.evidence != Evidence::Unverified)
        .map(|skip| skip.event.id().to_string())
        .collect();
    let event =
        |event: &milepost_history::Event| {
            let id = event.id().to_string();
            Event {
                time_ms: event.time.0,
                kind: event.kind.name(),
                message: event.actor.iter().fold(words::what(event), |message, actor| {
                    format!("{message}, by {}", words::who(actor))
                }) + &causes.of(event).map(Operation::explanation).unwrap_or_default(),
                has_skipped: skipping.contains(&id),
                id: (!matches!(event.kind, EventKind::Start | EventKind::Overtaken)).then_some(id),
            }
        };
    let own: Vec<Event> = history.events_of(name).rev().take(RUN_MAX).map(event).collect();
    let mut events = with_overtakings_folded(&own);
    events.extend(history.gaps_of(name).map(gap));
    events.sort_by_key(|event| event.time_ms);
    events.drain(..events.len().saturating_sub(EVENTS_MAX));
    let sample = |sums: progress::Sums| Sample {
        time_ms: sums.time.0,
        position: sums.offsets,
        end: sums.offsets.zip(sums.lag).map(|(offsets, lag)| offsets.saturating_add(lag)),
        lag: sums.lag,
        target: sums.offsets.map(|_| target(sums.time)),
    };
    let has_gaps = !checks.unseen.is_empty();
    let mut notes: BTreeSet<String> =
        found.notes.iter().cloned().chain(subject.notes.take()).chain(checks.unseen).collect();
    if found.sources.is_empty() || found.sources == [Source::OffsetsLog] {
        notes.insert(
            "nothing records this cluster, so compaction erases its history; `milepost record` keeps one"
                .to_owned(),
        );
    }
    Ok(Story {
        check: checks.readers.remove(name).unwrap_or_default(),
        events,
        samples: progress::sums(history, name, since, SAMPLES_MAX).into_iter().map(sample).collect(),
        notes: notes.into_iter().collect(),
        has_gaps,
    })
}

/// Retention overtakes a slow group again and again. Such a run is one line. `events` has the newest first.
fn with_overtakings_folded(events: &[Event]) -> Vec<Event> {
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

pub(super) fn of_reader(subject: &Subject, address: &Address, span_ms: i64) -> Result<Story, Problem> {
    let mut events =
        readers::history(&subject.session, std::slice::from_ref(address), None, usize::MAX)?.events;
    let samples = readers::positions(&subject.session, address, clock::now().plus_ms(-span_ms))?;
    events.retain(|event| event.kind != "progress");
    events.drain(..events.len().saturating_sub(EVENTS_MAX));
    let event = |event: milepost_ops::documents::positions::past::Event| Event {
        time_ms: event.time_ms,
        kind: event.kind,
        message: event.words(),
        has_skipped: event.kind == "loss",
        id: event.id,
    };
    let sample = |(time_ms, (_, lanes)): &(i64, (Address, Vec<SavedLane>))| Sample {
        time_ms: *time_ms,
        position: lanes
            .iter()
            .try_fold(0_u64, |sum, lane| Some(sum.saturating_add(lane.position.place()?.number()?))),
        target: Some(target(Timestamp(*time_ms))),
        ..Sample::default()
    };
    let thinned = samples.iter().step_by(samples.len().div_ceil(SAMPLES_MAX).max(1));
    Ok(Story {
        events: events.into_iter().map(event).collect(),
        samples: thinned.map(sample).collect(),
        notes: subject.notes.take(),
        ..Story::default()
    })
}
