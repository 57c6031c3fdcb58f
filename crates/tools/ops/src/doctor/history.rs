//! Adds what the history knows to the check of a Kafka cluster: skips, lost offsets, and its own gaps.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use milepost_client::Cluster;
use milepost_client::history::Doubt;
use milepost_doctor::{AddedPartition, GroupFacts, GroupKind, Log, PartitionFacts, Position};
use milepost_history::{
    Certainty, EventKind, Fate, Gap, GapReason, SKIP_LASTS_MS, Skip, Step, TopicPartition,
};
use milepost_kafka_admin::checkup::{Checkup, Withheld};
use milepost_kafka_admin::recorded::words;
use milepost_kafka_admin::{Reason, few, shown_name};
use milepost_model::{Offset, Timestamp};

use super::Scope;
use crate::recorded::{Found, HistoryOrigin, overwritten, past, removed};
use crate::{Error, PlantedBug};

/// Says what the history lacks, and what became of named groups that do not exist.
pub(super) fn note_history_problems(scope: &Scope<'_>, found: &Found, checkup: &mut Checkup) {
    for note in &found.notes {
        // Damage is reported below, as something that could not be checked.
        if !found.damage().contains(note) {
            scope.session.note(note);
        }
    }
    for damage in found.damage() {
        checkup.miss("the history", Reason::other(damage));
    }

    let now = scope.session.clock.now();
    let is_lack_of_memory = |gap: &&Gap| gap.reason == GapReason::Memory && may_hide_open_skip(gap, now);
    if let Some(gap) = found.history.gaps.iter().find(is_lack_of_memory) {
        checkup
            .miss("the history", Reason::incomplete(format!("the history has a gap; {}", words::gap(gap))));
    }
    if found.may_have_dropped_skips(now) {
        checkup.miss("the history", Reason::incomplete("some skips, because the history is too large"));
    }
    if !found.sources.is_empty() && !found.is_followed_lately(now) {
        checkup.miss("the history", Reason::other("the history may lack the newest skips and undos"));
    }
    if !scope.groups.is_empty() {
        past::note_departures(scope.session, &found.history, &checkup.absent);
    }
}

/// Whether the check has found no history but `__consumer_offsets`, which Kafka compacts.
pub(super) fn has_only_log(found: &Found, checkup: &Checkup) -> bool {
    let is_unrecorded = found.sources.is_empty() && found.damage().is_empty();
    let has_log = !checkup.withheld.contains_key(&Withheld::OffsetsTopic);
    is_unrecorded && has_log && !checkup.facts.groups.is_empty()
}

/// Whether a gap is so recent that a skip within it would still be a finding.
fn may_hide_open_skip(gap: &Gap, now: Timestamp) -> bool {
    gap.until.plus_ms(SKIP_LASTS_MS) > now
}

/// Adds the groups that have skipped records before their first commit. Without offsets, they vanish soon
/// after their last member.
pub(super) fn add_groups_without_offsets(scope: &Scope<'_>, found: &Found, checkup: &mut Checkup) {
    let mut names: BTreeSet<&str> = BTreeSet::new();
    for event in &found.history.events {
        if event.is_jump_without_commit() {
            names.insert(&event.group);
        } else if event.kind.is_removal() {
            names.remove(&*event.group);
        }
    }
    for group in &checkup.facts.groups {
        names.remove(group.group.as_str());
    }
    names.retain(|name| takes_gone_group(scope, name));
    if names.is_empty() {
        return;
    }

    let skips = found.history.unconfirmed_skips(scope.session.clock.now());
    let with_skips: BTreeSet<&str> = skips.iter().map(|skip| &*skip.event.group).collect();
    for name in names.intersection(&with_skips) {
        checkup.add_vanished_group(name);
    }
}

/// Whether the check is also about this group, which the cluster no longer lists.
pub(super) fn takes_gone_group(scope: &Scope<'_>, name: &str) -> bool {
    if !scope.groups.is_empty() {
        return scope.groups.iter().any(|group| group == name);
    }
    scope.query.selection.filter.takes_gone_group(name) && !scope.session.is_throw_away(name)
}

/// Adds to the facts the skips that nobody has confirmed, and the times in which the history could not see
/// skips. Returns the advances of named groups that may as well be ordinary reading.
pub(super) fn note_skips(
    scope: &Scope<'_>,
    cluster: &mut Cluster,
    found: &Found,
    added: &[AddedPartition],
    checkup: &mut Checkup,
) -> Result<Vec<Reason>, Error> {
    let now = scope.session.clock.now();
    let mut skips = found.unconfirmed_skips(now).unwrap_or_else(|error| {
        checkup.miss("snapshots", Reason::other(format!("which resets were confirmed: {error}")));
        found.history.unconfirmed_skips(now)
    });
    if scope.session.planted.is(PlantedBug::SkipBeginsEarly) {
        for skip in &mut skips {
            skip.offsets.start = Offset((skip.offsets.start.0 - 1).max(0));
        }
    }

    let names: Vec<&str> = checkup.facts.groups.iter().map(|group| group.group.as_str()).collect();
    checkup.facts.cluster.blindness = found.blindness(&names, now);
    checkup.facts.cluster.is_disk_full = found.server.is_disk_full;

    let (mut unverified, verified): (Vec<_>, Vec<_>) =
        skips.into_iter().partition(|skip| skip.evidence == Certainty::Unverified);
    // The finding `uncertain-start` says more about the first commit in a new partition.
    let added: BTreeSet<_> =
        added.iter().map(|added| (&*added.group, &*added.topic, added.partition)).collect();
    unverified.retain(|Skip { event, partition, .. }| {
        event.kind != EventKind::Start
            || !added.contains(&(&*event.group, &*partition.topic, partition.partition))
    });
    note_gaps_of_groups(found, now, checkup);
    let ranges = if scope.groups.is_empty() {
        Vec::new()
    } else {
        unchecked_ranges(scope, found, &unverified, checkup)
    };
    let is_from_recorder =
        matches!(found.sources.first(), Some(HistoryOrigin::Folder(_) | HistoryOrigin::Topic(_)));
    if scope.query.is_for_people && is_from_recorder {
        let polls =
            if found.history.is_polled { ", and its polls can miss a reset during a short stop" } else { "" };
        scope.session.detail(&format!(
            "a recorder sees no fetches, so a consumer that seeks forward leaves no finding{polls}"
        ));
    }
    if is_from_recorder && !scope.groups.is_empty() {
        note_groups_without_members(found, checkup);
    }
    checkup.note_skips(cluster, &verified)?;

    let mut partial_events = jumps_beside_reading(&verified);
    partial_events.extend(returns_beside_reading(&verified));
    // The undo of a whole event would also end the replay in the partitions that it has rewound.
    let events: BTreeMap<_, _> = verified.iter().map(|skip| (skip.event.id(), skip.event)).collect();
    let rewinds = events
        .iter()
        .filter(|(_, event)| event.moves.iter().any(|moved| moved.is_backward() && moved.resumed.is_none()));
    partial_events.extend(rewinds.map(|(id, _)| id.to_string()));
    // After a deletion on purpose, the other partitions may be in the middle of their replay.
    let own_removals = verified.iter().filter(|skip| skip.event.kind.is_removal() && skip.event.is_ours());
    partial_events.extend(own_removals.map(|skip| skip.event.id().to_string()));
    for skip in checkup.facts.groups.iter_mut().flat_map(|group| &mut group.skips) {
        skip.is_undo_partial |= partial_events.contains(&skip.event);
    }
    Ok(ranges)
}

/// Returns the ids of the jumps that also have a topic without a skip, which a fix must leave alone.
fn jumps_beside_reading(skips: &[Skip<'_>]) -> BTreeSet<String> {
    let is_jump = |kind| matches!(kind, EventKind::Jump | EventKind::Stop);
    let mut topics_without_skip: BTreeMap<String, BTreeSet<&str>> = BTreeMap::new();
    for Skip { event, partition, .. } in skips.iter().filter(|skip| is_jump(skip.event.kind)) {
        let all_topics = || event.moves.iter().map(|moved| &*moved.partition.topic).collect();
        topics_without_skip
            .entry(event.id().to_string())
            .or_insert_with(all_topics)
            .remove(&*partition.topic);
    }
    topics_without_skip.retain(|_, topics| !topics.is_empty());
    topics_without_skip.into_keys().collect()
}

/// Returns the ids of the commits that leave a loss to retention, and also advance a partition without a
/// skip. A consumer with `assign()` commits like that, so a fix must leave that partition alone.
fn returns_beside_reading(skips: &[Skip<'_>]) -> BTreeSet<String> {
    let losses = skips.iter().filter(|skip| skip.is_deleted);
    let overtaken: BTreeSet<_> = losses.map(|loss| (&loss.event.group, loss.partition)).collect();
    let resets = skips.iter().filter(|skip| skip.event.kind == EventKind::Reset);
    let skipped: BTreeSet<_> = resets.clone().map(|skip| (skip.event.id(), skip.partition)).collect();

    let returns = resets.filter(|skip| overtaken.contains(&(&skip.event.group, skip.partition)));
    let mut events: BTreeMap<_, _> = returns.map(|skip| (skip.event.id(), skip.event)).collect();
    events.retain(|id, event| {
        event.moves.iter().any(|moved| moved.is_forward() && !skipped.contains(&(*id, &moved.partition)))
    });
    events.keys().map(ToString::to_string).collect()
}

/// A recorder stores no steady commits of a consumer with `assign()`, and so no reset that looks like one.
fn note_groups_without_members(found: &Found, checkup: &mut Checkup) {
    let groups = checkup.facts.groups.iter().filter(|group| group.kind == Some(GroupKind::OffsetsOnly));
    // A group that was deleted and restored has only offsets too, until its members are back.
    let names = groups.map(|group| group.group.as_str());
    let names = few(names.filter(|group| !found.history.has_had_members(group)));
    if !names.is_empty() {
        let message = format!("resets of {names} that look like the commits of a consumer with assign()");
        checkup.miss("the history", Reason::other(message));
    }
}

/// Adds the events whose undo replaces an offset outside its partition.
fn note_outside_commits(found: &Found, checkup: &mut Checkup) {
    let is_outside = |facts: &PartitionFacts| match (&facts.position, facts.log) {
        (Position::Committed { offset, .. }, Log::Ends { end, .. }) => end < *offset,
        (position, _) => *position == Position::Negative,
    };
    if !checkup.facts.groups.iter().flat_map(|group| &group.partitions).any(is_outside) {
        return;
    }
    for timeline in found.history.all_timelines() {
        if let Some(Step { event, moved, .. }) = timeline.outside_commit() {
            let key = (event.group.to_string(), moved.partition.to_string());
            checkup.facts.outside_commits.insert(key, event.id().to_string());
        }
    }
}

/// Adds the groups in which the undo of a removal would pass unread records.
fn note_useful_replays(found: &Found, checkup: &mut Checkup) {
    if checkup.facts.removed.is_empty() {
        return;
    }
    for timeline in found.history.all_timelines() {
        let Some(removal) = timeline.steps.iter().rfind(|step| step.event.kind.is_removal()) else {
            continue;
        };
        // Without a commit since the removal, there is no replay.
        let (Some(removed), Some(_)) = (removal.from, removal.to) else { continue };
        let missed = timeline.ranges().select(&(timeline.position()..removed), Fate::is_missed);
        if !removal.enters_new_log() && !missed.is_empty() {
            checkup.facts.useful_replays.insert(removal.event.group.to_string());
        }
    }
}

/// Adds the offsets that groups have lost, also for groups that no longer exist, and the moves that a renewal
/// has overwritten.
pub(super) fn note_lost_offsets(
    scope: &Scope<'_>,
    cluster: &mut Cluster,
    found: &Found,
    checkup: &mut Checkup,
) -> Result<(), Error> {
    let existing: BTreeSet<String> = checkup.facts.groups.iter().map(|group| group.group.clone()).collect();
    let is_wanted = |name: &str| existing.contains(name) || takes_gone_group(scope, name);

    let removed = removed::find(scope.session, cluster, &found.history, is_wanted)?;
    checkup.facts.removed = removed.by_group;
    note_useful_replays(found, checkup);
    note_outside_commits(found, checkup);
    for (what, reason) in removed.unseen {
        checkup.miss(&what, reason);
    }
    match overwritten::find(scope.session, cluster, &found.history, |name| existing.contains(name)) {
        Ok(overwritten) => checkup.facts.overwritten = overwritten,
        Err(Error::Stopped) => return Err(Error::Stopped),
        Err(error) => checkup
            .miss("snapshots", Reason::other(format!("whether a renewal has overwritten a move: {error}"))),
    }
    Ok(())
}

/// Names the groups whose commits a milepost server cannot check for skips.
pub(super) fn note_unchecked(found: &Found, checkup: &mut Checkup) {
    let names: BTreeSet<&str> = checkup.facts.groups.iter().map(|group| group.group.as_str()).collect();
    let mut unchecked: Vec<&(String, Doubt)> = found.server.unchecked_groups.iter().collect();
    unchecked
        .retain(|(group, _)| names.contains(group.as_str()) && !milepost_model::is_name_for_one_run(group));
    if unchecked.is_empty() {
        return;
    }

    let has_doubt = |doubt: Doubt| unchecked.iter().any(|(_, other)| *other == doubt);
    let mut remedies = Vec::new();
    if has_doubt(Doubt::SharedClient) {
        remedies.push("give the consumers of each group a client.id of their own");
    }
    if has_doubt(Doubt::ReaderWithoutGroup) {
        remedies.push("give a group.id to the client that reads the same partitions without one");
    }

    let message = format!(
        "skips of {}, because the server cannot tell who was given the records; {}",
        few(unchecked.iter().map(|(group, _)| group.as_str())),
        remedies.join(", and ")
    );
    checkup.miss("the history", Reason::other(message));
}

/// Reports the groups with too many events to keep, and those that the recorder could not read.
fn note_gaps_of_groups(found: &Found, now: Timestamp, checkup: &mut Checkup) {
    let names: BTreeSet<&str> = checkup.facts.groups.iter().map(|group| group.group.as_str()).collect();
    let groups_with_own_gap = |reason: GapReason| -> BTreeSet<&str> {
        let gaps =
            found.history.gaps.iter().filter(|gap| gap.reason == reason && may_hide_open_skip(gap, now));
        gaps.filter_map(|gap| gap.group.as_deref()).filter(|group| names.contains(group)).collect()
    };
    let noisy_groups = groups_with_own_gap(GapReason::NoisyGroup);
    let hidden_groups = groups_with_own_gap(GapReason::NotPolled);

    if !noisy_groups.is_empty() {
        let reason = noise_reason(&checkup.facts.groups, &noisy_groups);
        checkup.miss("the history", reason);
    }
    if !hidden_groups.is_empty() {
        let message = format!(
            "some events of {}: the recorder could not read the group or one of its topics; check its permissions",
            few(hidden_groups)
        );
        checkup.miss("the history", Reason::other(message));
    }
}

/// Says that the history lacks events of the `noisy` groups. That cuts the check short, unless none of these
/// groups has ever had members: a healthy mirror can have too many events all the time.
fn noise_reason(groups: &[GroupFacts], noisy: &BTreeSet<&str>) -> Reason {
    let message = format!("some events of {}: there were too many to keep", few(noisy.iter().copied()));
    let may_hide_skip = |group: &GroupFacts| {
        noisy.contains(group.group.as_str()) && group.kind != Some(GroupKind::OffsetsOnly)
    };
    if groups.iter().any(may_hide_skip) { Reason::incomplete(message) } else { Reason::other(message) }
}

/// Names, for each group, the newest range that is not checked and that its log still has, with its undo.
fn unchecked_ranges(scope: &Scope<'_>, found: &Found, skips: &[Skip<'_>], checkup: &Checkup) -> Vec<Reason> {
    let mut ranges = Vec::new();
    for group in &checkup.facts.groups {
        let own = skips.iter().filter(|skip| *skip.event.group == *group.group && !skip.is_deleted);
        let existing = own.filter_map(|skip| Some((skip, existing_offsets(skip, group)?)));
        let newest = existing.max_by_key(|(skip, offsets)| (skip.time, offsets.end.0 - offsets.start.0));
        let Some((skip, offsets)) = newest else { continue };

        let mut timelines = found.history.timelines(&group.group);
        for facts in &group.partitions {
            let timeline = timelines.get_mut(&TopicPartition::new(facts.topic.as_str(), facts.partition));
            if let (Some(timeline), Position::Committed { offset, .. }) = (timeline, &facts.position) {
                timeline.read_to(*offset);
            }
        }
        let message = format!(
            "whether {} has read the offsets {} to {} of {}; if {} has skipped them, {}",
            shown_name(&group.group),
            offsets.start,
            offsets.end.plus(-1),
            skip.partition,
            words::headline(skip.event),
            past::undo_advice(scope.session, &timelines, skip.event, group.has_members())
        );
        ranges.push(Reason::other(message));
    }
    ranges
}

/// Returns the offsets of a skip that its log still has, if there are any.
fn existing_offsets(skip: &Skip<'_>, group: &GroupFacts) -> Option<Range<Offset>> {
    let wanted = (&*skip.partition.topic, skip.partition.partition);
    let index =
        group.partitions.binary_search_by(|facts| (&*facts.topic, facts.partition).cmp(&wanted)).ok()?;
    let Log::Ends { start, end, .. } = group.partitions[index].log else { return None };
    let offsets = skip.offsets.start.max(start)..skip.offsets.end.min(end);
    if offsets.is_empty() { None } else { Some(offsets) }
}
