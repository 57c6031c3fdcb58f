//! What happened to a reader: the events and samples of `group history`.
//!
//! A [`Story`] is all of that for one reader, as its view shows it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::thread;

use milepost_assess::Surroundings;
use milepost_client::Cluster;
use milepost_history::{Acknowledgement, Certainty, EventKind, GapReason, History, Tier, Took};
use milepost_kafka_admin::GroupFacts;
use milepost_kafka_admin::recorded::{progress, words};
use milepost_kafka_admin::time::write_time;
use milepost_metrics::thread_cpu_time;
use milepost_model::{Offset, Timestamp};
use milepost_ops::documents::rebalances::RebalanceSeries;
use milepost_ops::log::Operation;
use milepost_ops::log::events::Causes;
use milepost_ops::monitor::{lane_name, member};
use milepost_ops::recorded::tracks::Recorded;
use milepost_ops::recorded::{self, HistoryOrigin, OffsetsLog, Wanted, readers};
use milepost_positions::Address;

use super::setup::{Subject, visible_group};
use super::traces;
use crate::charts::{Charts, Jump, Period, PolledLane, Polls, Recording, Samples};
use crate::model::{ACKNOWLEDGED, Checks, Event, Member, Rebalances, Story};
use crate::packed_number::PackedNumber;
use crate::{Problem, shared};

/// The most rebalances that charts mark. They take the newest ones.
const REBALANCES_MAX: usize = 3_000;
/// The last values of a chart need the next samples after it, which can be hourly ones.
const LOOKAHEAD_MS: i64 = 2 * 3_600_000;
/// If the last poll is older, the charts end with the offsets that were read for the story.
const POLL_AGE_MAX_MS: i64 = 5_000;
/// Charts take past ends of a log that are at least this far apart.
const ENDS_APART_MIN_MS: i64 = 10_000;
/// The most events of a story.
const EVENTS_MAX: usize = 100;
/// The most events that are read from the history. It exceeds [`EVENTS_MAX`], because many may be folded into
/// one.
const UNFOLDED_EVENTS_MAX: usize = 5_000;

/// Reads the story of a Kafka group. `polls` returns the web UI's own samples, `check` runs `doctor` on the
/// group, and `look` looks around it.
pub(super) fn group_story(
    mut cluster: Cluster,
    subject: &Subject,
    period: Period,
    polls: impl FnOnce() -> Polls,
    check: impl FnOnce(&mut Cluster) -> Result<Checks, Problem> + Send,
    look: impl FnOnce(&mut Cluster, &GroupFacts) -> Result<Arc<Surroundings>, Problem>,
) -> Result<Story, Problem> {
    cluster.reuse_metadata();
    thread::scope(|scope| {
        let checking = cluster.spawn(scope, |cluster| {
            let cpu_before = thread_cpu_time();
            let checks = check(cluster);
            (checks, thread_cpu_time().saturating_sub(cpu_before))
        });
        let wait_for_check = || {
            let (checks, cpu_time) = checking.join();
            shared::count_cpu_time(cpu_time);
            checks
        };
        read_group_story(cluster, subject, period, polls, wait_for_check, look)
    })
}

fn read_group_story(
    mut cluster: Cluster,
    subject: &Subject,
    period: Period,
    polls: impl FnOnce() -> Polls,
    check: impl FnOnce() -> Result<Checks, Problem>,
    look: impl FnOnce(&mut Cluster, &GroupFacts) -> Result<Arc<Surroundings>, Problem>,
) -> Result<Story, Problem> {
    let Subject { session, name, .. } = subject;
    let now = session.clock.now();
    let since = Timestamp(period.since_ms(now.0));
    let group = visible_group(&mut cluster, name)?;
    let read_ms = session.clock.now().0;
    let around = look(&mut cluster, &group)?;

    let fine_since = since.max(now.plus_ms(-Tier::Fine.default_retention_ms()));
    let until = now.min(Timestamp(period.until_ms(now.0) + LOOKAHEAD_MS));
    let wanted = Wanted {
        is_for_findings: false,
        groups: Some([name.clone()].into()),
        topics: group.topics().into_iter().map(str::to_owned).collect(),
        coarse: Some(since..until),
        fine: (fine_since <= until).then_some(fine_since..until),
        offsets_log: OffsetsLog::IfNeeded,
    };
    let found = recorded::load(session, &mut cluster, &wanted)?;
    let causes = Causes::read(session, &mut cluster, &found.history)?;
    let mut checks = check()?;

    let events = group_events(&found.history, &causes, name, now);
    let mut recording = group_recording(&found.history, &group);
    recording.is_complete = found.sources.contains(&HistoryOrigin::Server) && !found.history.is_cut;
    let mut polls = polls();
    if polls.last_ms().is_none_or(|last_ms| read_ms - last_ms > POLL_AGE_MAX_MS) {
        add_present(&mut polls, &group, read_ms);
    }
    let recorded_since_ms = recording.begin_ms();
    recording.has_each_commit =
        found.sources.contains(&HistoryOrigin::OffsetsLog) && recording.first_heartbeat_ms().is_none();
    add_past(&mut recording, &around, &polls);

    let has_gaps = !checks.unseen.is_empty();
    let mut notes: BTreeSet<String> = found.notes.iter().cloned().collect();
    notes.extend(subject.notes.take());
    notes.extend(checks.unseen.iter().map(|gap| format!("not checked: {gap}")));
    let is_unrecorded = found.sources.is_empty() || found.sources == [HistoryOrigin::OffsetsLog];
    if is_unrecorded && !recorded::is_watched(session, &mut cluster)? {
        notes.insert(
            "nothing records this cluster, so compaction erases its history; `milepost record` keeps one"
                .to_owned(),
        );
    }

    let topics: BTreeSet<&str> = found.history.points_of(name).map(|(place, _)| &*place.topic).collect();
    let recorded_topics = topics.into_iter().map(str::to_owned).collect();
    let rebalances = rebalances(&found.history, name, period, now);
    let recorded = Recorded::new(&mut cluster, found, &wanted.topics, Timestamp(read_ms))?;
    Ok(Story {
        recorded_topics,
        passed: traces::passed_ranges(&recorded, &group),
        check: checks.readers.remove(name).unwrap_or_default(),
        rebalances,
        notes: notes.into_iter().collect(),
        has_gaps,
        recorded_since_ms,
        ..charted_story(events, &recording, polls, &members(&group), period, now)
    })
}

/// Returns a story with these events and its charts, but without a check.
pub(super) fn charted_story(
    events: Vec<Event>,
    recording: &Recording,
    mut polls: Polls,
    members: &[Member],
    period: Period,
    now: Timestamp,
) -> Story {
    let alerts = std::mem::take(&mut polls.alerts);
    let first_event =
        events.iter().find(|event| event.is_marked() && event.time_ms >= period.since_ms(now.0));
    let standing = polls.standing_lanes();
    let samples = Samples::new(recording, polls);
    let charts = Charts::new(&samples, members, period, first_event.map(|event| event.time_ms));
    Story { events, charts, alerts, standing, recorded_since_ms: recording.begin_ms(), ..Story::default() }
}

/// A negative offset is no place in a log.
fn number(offset: Offset) -> Option<u64> {
    u64::try_from(offset.0).ok()
}

fn group_recording(history: &History, facts: &GroupFacts) -> Recording {
    let group = facts.group.as_str();
    let ends = |place: &milepost_history::TopicPartition| -> Vec<_> {
        history.log_points(place).iter().map(|point| (point.time.0, number(point.ends.end))).collect()
    };
    let name = |place: &milepost_history::TopicPartition| format!("{}:{}", place.topic, place.partition.0);
    let mut recording = Recording::default();
    for (place, points) in history.points_of(group) {
        let lane = recording.lanes.entry(name(place)).or_default();
        for point in points {
            lane.positions
                .push((point.time.0, point.position.as_ref().and_then(|position| number(position.offset))));
        }
        lane.ends = ends(place);
    }
    // Records also arrive in the partitions that the group has never committed.
    for partition in &facts.partitions {
        let lane = recording.lanes.entry(lane_name(&partition.partition)).or_default();
        if lane.ends.is_empty() {
            lane.ends = ends(&partition.partition);
        }
    }
    for event in history.events_of(group).filter(|event| event.kind == EventKind::TopicDeletion) {
        for moved in &event.moves {
            recording.lanes.entry(name(&moved.partition)).or_default().note_deletion(event.time.0);
        }
    }
    for (place, time, to) in progress::jumps(history, group) {
        if let (Some(lane), Some(to)) = (recording.lanes.get_mut(&name(place)), to.and_then(number)) {
            lane.jumps.push(Jump { time_ms: time.0, to: Some(to) });
        }
    }

    recording.fine_heartbeats_ms = history.heartbeats.fine.iter().map(|time| time.0).collect();
    recording.coarse_heartbeats_ms = history.heartbeats.coarse.iter().map(|time| time.0).collect();

    // A noisy group loses only events, and keeps its samples.
    let gaps = history.gaps_of(group).filter(|gap| gap.reason != GapReason::NoisyGroup);
    recording.gaps = gaps.filter_map(|gap| Some(gap.from?.0..gap.until.0)).collect();
    recording
}

/// Adds what the cluster has of the time before the recording: past commits, and the ends of logs by time.
fn add_past(recording: &mut Recording, around: &Surroundings, polls: &Polls) {
    let until_ms = recording.first_heartbeat_ms().unwrap_or(i64::MAX).min(around.time_ms + 1);
    for past in around.past.lanes.iter().filter(|past| !past.positions.is_empty()) {
        let name = format!("{}:{}", past.topic, past.partition);
        let lane = recording.lanes.entry(name.clone()).or_default();

        let first_position_ms =
            lane.positions.first().map_or(until_ms, |(time_ms, _)| until_ms.min(*time_ms));
        let commits = past.positions.iter().filter(|commit| commit.time_ms < first_position_ms);
        lane.positions.splice(..0, commits.map(|commit| (commit.time_ms, Some(commit.offset))));

        // Records that came later than their timestamps say would show a lag that never existed.
        let is_contradicted = |(time_ms, end): &(i64, u64)| {
            polls.end_soon_after(&name, *time_ms).is_some_and(|seen| seen < *end)
        };
        let first_end_ms = lane.ends.first().map_or(until_ms, |(time_ms, _)| until_ms.min(*time_ms));
        let mut ends: Vec<(i64, u64)> =
            past.ends.iter().copied().filter(|(time_ms, _)| *time_ms < first_end_ms).collect();
        // The pause until the first record after each lookup would draw a dip into steady traffic.
        ends.dedup_by(|later, earlier| later.0 - earlier.0 < ENDS_APART_MIN_MS && later.0 != around.time_ms);
        let [(since_ms, _), _, ..] = ends[..] else { continue };
        if ends.iter().any(is_contradicted) {
            continue;
        }
        lane.ends.splice(..0, ends.into_iter().map(|(time_ms, end)| (time_ms, Some(end))));
        let earliest_ms = recording.looked_up.as_ref().map_or(since_ms, |known| known.start.min(since_ms));
        recording.looked_up = Some(earliest_ms..until_ms.min(around.time_ms));
    }
}

/// Adds the group's present offsets as a poll, if all its logs could be read.
fn add_present(polls: &mut Polls, group: &GroupFacts, time_ms: i64) {
    let names: Vec<String> = group.partitions.iter().map(|facts| lane_name(&facts.partition)).collect();
    let mut lanes = Vec::new();
    for (name, facts) in names.iter().zip(&group.partitions) {
        let Ok(log) = &facts.log else { return };
        let polled = PolledLane {
            position: PackedNumber::new(facts.position.next().and_then(number)),
            end: PackedNumber::new(number(log.end.offset)),
            lag: PackedNumber::new(facts.lag().behind().map(i64::unsigned_abs)),
        };
        lanes.push((name.as_str(), polled));
    }
    polls.add(time_ms, None, &lanes);
}

fn members(group: &GroupFacts) -> Vec<Member> {
    group.known().into_iter().flat_map(|description| &description.members).map(member).collect()
}

fn rebalances(history: &History, group: &str, period: Period, now: Timestamp) -> Vec<Rebalances> {
    let until_ms = period.until_ms(now.0);
    // The history also notes the restart of a static member, which needs no rebalance.
    let real = history.rebalances.iter().filter(|rebalance| rebalance.took != Took::NoRebalance);
    let mut times_ms: Vec<i64> = real.map(|rebalance| rebalance.time.0).collect();
    times_ms.retain(|time_ms| (period.since_ms(now.0)..=until_ms).contains(time_ms));
    times_ms.drain(..times_ms.len().saturating_sub(REBALANCES_MAX));
    let Some(&first_ms) = times_ms.first() else { return Vec::new() };

    let with_times = |series: RebalanceSeries| Rebalances {
        times_ms: times_ms
            .iter()
            .copied()
            .filter(|ms| (series.time_ms..=series.until_ms).contains(ms))
            .collect(),
        message: series.message,
    };
    let all_series = RebalanceSeries::in_history(history, group, Timestamp(first_ms)..=Timestamp(until_ms));
    all_series.into_iter().map(with_times).collect()
}

/// Returns the newest events of a group together with its gaps and acknowledgements, the oldest first.
fn group_events(history: &History, causes: &Causes, group: &str, now: Timestamp) -> Vec<Event> {
    // An unverified skip looks like ordinary use, so it does not mark its event.
    let ids_with_skips: BTreeSet<String> = history
        .skips(now)
        .iter()
        .filter(|skip| skip.evidence != Certainty::Unverified)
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
    events.extend(history.gaps_of(group).map(|gap| gap_as_event(gap, now)));
    events.extend(history.acknowledged_at(group, Timestamp(0)).map(acknowledgement_as_event));
    events.sort_by_key(|event| event.time_ms);
    // An acknowledgement of many partitions is stored in parts.
    events.dedup_by(|later, earlier| {
        later.kind == ACKNOWLEDGED && later.message == earlier.message && later.time_ms == earlier.time_ms
    });
    events.drain(..events.len().saturating_sub(EVENTS_MAX));
    events
}

fn acknowledgement_as_event(acknowledgement: &Acknowledgement) -> Event {
    let message = format!("by {}: {}", acknowledgement.user, acknowledgement.reason);
    Event { time_ms: acknowledgement.time.0, kind: ACKNOWLEDGED, message, id: None, has_skipped: false }
}

fn gap_as_event(gap: &milepost_history::Gap, now: Timestamp) -> Event {
    Event { time_ms: gap.end_at(now).0, kind: "gap", message: words::gap(gap), id: None, has_skipped: false }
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

/// Reads the story of a reader in another system than Kafka. The story has no check yet.
pub(super) fn reader_story(
    subject: &Subject,
    address: &Address,
    period: Period,
    polls: impl FnOnce() -> Polls,
) -> Result<Story, Problem> {
    let now = subject.session.clock.now();
    // The history is read without a limit, because the rows of progress would otherwise displace events.
    let history = readers::history(&subject.session, std::slice::from_ref(address), None, usize::MAX)?;
    let positions = readers::positions(&subject.session, address, Timestamp(period.since_ms(now.0)))?;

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
    let events: Vec<Event> = events.collect();

    let polls = polls();
    let mut recording = Recording::default();
    for (time_ms, (_, lanes)) in &positions {
        for lane in lanes {
            let position = lane.position.place().and_then(milepost_positions::Place::number);
            let name = milepost_positions::mask_passwords(&lane.name);
            recording.lanes.entry(name).or_default().positions.push((*time_ms, position));
        }
    }
    let moves = events.iter().filter(|event| event.is_marked());
    let jumps: Vec<Jump> = moves.map(|event| Jump { time_ms: event.time_ms, to: None }).collect();
    for name in polls.lane_names() {
        recording.lanes.entry(name.clone()).or_default().jumps.clone_from(&jumps);
    }

    Ok(Story {
        notes: subject.notes.take(),
        // The reader can also go back to a position that is no number.
        recorded_since_ms: positions.first().map(|(time_ms, _)| *time_ms),
        ..charted_story(events, &recording, polls, &[], period, now)
    })
}
