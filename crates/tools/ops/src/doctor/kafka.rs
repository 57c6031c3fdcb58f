//! Checks one Kafka cluster.
//!
//! A [`Checkup`] collects the facts for the rules. What could not be checked is noted there as a *miss*, and
//! the user sees it as *unseen*. The [`Ledger`] is what `__consumer_offsets` still has. A *suspect* is a
//! group that may be stuck or stopped. A *renewal* is a commit that milepost repeats for a *kept* group, so
//! that its offsets do not expire.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use milepost_client::history::Doubt;
use milepost_client::{ClientError, Cluster};
use milepost_doctor::{
    Command, EXPIRES_AT_STOP, Finding, GroupFacts, LOST_OFFSETS, PARTLY_COMMITTED, Severity, examine,
    is_about_position,
};
use milepost_history::{Evidence, Gap, GapReason, SKIP_LASTS_MS, Skip};
use milepost_kafka_admin::checkup::{self, Checkup, Withheld};
use milepost_kafka_admin::ledger::Ledger;
use milepost_kafka_admin::recorded::event_finder::EventFinder;
use milepost_kafka_admin::recorded::words;
use milepost_kafka_admin::{Reason, counted, few, shown_name, truncation};
use milepost_model::Timestamp;

use super::followed::FollowedLog;
use super::suspects::{self, ReadLogs, SUSPECTS_MAX};
use super::watch::Watch;
use super::{Coverage, Examined, FixFlags, Judge, Query, expiries, markers};
use crate::assess::Past;
use crate::assess::visibility::{self, Obstacles};
use crate::connection::reconnect;
use crate::ledger::LedgerRead;
use crate::log::events;
use crate::monitor::Memory;
use crate::recorded::{self, Found, HistoryOrigin, OffsetsLog, Wanted, overwritten, past, removed};
use crate::silent::Outages;
use crate::{Error, Session};

/// From this number of groups on, a note says that the check takes a while. Only a terminal shows a progress
/// bar.
const MANY_GROUPS: usize = 10_000;
/// The most groups with a line about offsets that they may not have read.
const UNVERIFIED_MAX: usize = 5;
/// For how long a line names the groups whose advance around a stop was unusual.
const DOUBT_LASTS_MS: i64 = 86_400_000;

/// The groups to check in one Kafka cluster. If `groups` is empty, all groups that pass the query's filter
/// are checked.
pub(super) struct Scope<'a> {
    pub(super) query: &'a Query,
    pub(super) session: &'a Session,
    pub(super) groups: &'a [String],
}

/// Collects the facts about the groups of one cluster, watches the suspect ones, and applies the rules.
pub(super) fn examine_cluster(scope: &Scope<'_>, cluster: &mut Cluster) -> Result<Examined, Error> {
    let Scope { query, groups, session } = *scope;
    let mut names = groups.to_vec();
    let mut listing_errors = Vec::new();
    if groups.is_empty() {
        let listed = query.selection.filter.list(cluster)?;
        names = listed.groups.into_keys().collect();
        listing_errors = listed.refused;
    }

    let begun = session.clock.instant();
    let mut watch = begin_watch(scope)?;
    let (mut checkup, mut outages) = gather(scope, cluster, &names, watch.as_mut())?;
    let (offsets_topic, recorded) = read_logs(scope, cluster, &checkup)?;
    checkup.note(&offsets_topic.ledger, &offsets_topic.whole);
    let (suspects, pasts) = find_suspects(scope, cluster, &mut checkup, &offsets_topic.ledger, &recorded)?;

    if let Some(watch) = &mut watch {
        watch.add_suspects(cluster, suspects, &pasts)?;
        let first_look = session.clock.instant();
        if let Some(between) = query.between {
            let left = between.saturating_sub(session.clock.since(begun));
            session.note(&format!("first check done; checking again in {}s", left.as_secs_f32().ceil()));
            watch.follow_until(begun + between)?;
            reconnect(session, cluster)?;

            let elapsed_ms = i64::try_from(session.clock.since(begun).as_millis()).unwrap_or(i64::MAX);
            let first_checkup = checkup;
            (checkup, outages) = gather(scope, cluster, &names, Some(watch))?;
            checkup.note_earlier(first_checkup, elapsed_ms);
            checkup.note(&offsets_topic.ledger, &offsets_topic.whole);
        }
        watch.confirm(first_look)?;
    }

    checkup.look_at_suspect_commits(cluster)?;
    let truncated = truncation::find(cluster, &mut checkup.facts.groups);
    checkup.or_missed("leader epochs", truncated)?;
    checkup.facts.now = Some(session.clock.now());
    for (what, reason) in &offsets_topic.unseen {
        checkup.miss_optional(Withheld::OffsetsTopic, what, reason.clone());
    }
    if !query.history.is_zero() {
        expiries::estimate(session, cluster, &recorded, &mut checkup)?;
    }
    note_history_problems(scope, &recorded, &mut checkup);
    note_skips(scope, cluster, &recorded, &mut checkup)?;
    note_lost_offsets(scope, cluster, &recorded, &mut checkup)?;
    note_unchecked(&recorded, &mut checkup);

    if groups.is_empty() && watch.is_some() && listing_errors.is_empty() {
        note_late_groups(query, cluster, &names, &mut checkup)?;
    }
    for error in listing_errors {
        outages.note_unlisted(&error);
        checkup.miss("some groups", error.into());
    }
    let lacks_history = if recorded.sources.is_empty() {
        // Without a recorded history, only `__consumer_offsets` shows skips.
        !offsets_topic.unseen.is_empty()
            || checkup.withheld.contains_key(&Withheld::OffsetsTopic)
            || query.history.is_zero()
    } else {
        !recorded.is_followed() || !recorded.damage.is_empty()
    };

    let mut found = findings(session, &checkup, watch.as_ref(), outages);
    let cleared = markers::clear(cluster, &mut found);
    if query.is_for_people
        && let Ok(groups) = &cleared
        && !groups.is_empty()
    {
        session.note(&format!(
            "only markers of transactions remain for {}",
            few(groups.iter().map(String::as_str))
        ));
    }
    checkup.or_missed("markers of transactions", cleared)?;
    Ok(Examined {
        missed: first_unknown_group(groups, &checkup, &found).map(|name| Reason::no_such_group(name)),
        found,
        flags: FixFlags::for_cluster(session),
        undecided: watch.as_ref().map(Watch::undecided).unwrap_or_default(),
        pasts,
        poll: None,
        unseen: checkup.unseen(),
        coverage: Coverage::new(
            &checkup,
            &cluster.options().stated,
            !recorded.sources.is_empty() && recorded.stopped.is_none(),
        ),
        has_read_offsets_topic: !query.history.is_zero(),
        lacks_history,
        checked: checkup.facts.groups.iter().filter(|group| is_seen(group)).count(),
        readers: Vec::new(),
        statuses: watch.map(|watch| watch.statuses).unwrap_or_default(),
        facts: checkup.facts,
    })
}

/// Lists the groups again, and names those that the sorted list `checked` lacks.
/// While coordinators move, Kafka leaves groups out of its answer without an error.
fn note_late_groups(
    query: &Query,
    cluster: &mut Cluster,
    checked: &[String],
    checkup: &mut Checkup,
) -> Result<(), Error> {
    let listed = query.selection.filter.list(cluster);
    if let Ok(listed) = &listed {
        for error in &listed.refused {
            checkup.miss("some groups", error.into());
        }
        let late: Vec<&str> = listed
            .groups
            .keys()
            .filter(|name| checked.binary_search(name).is_err())
            .map(String::as_str)
            .collect();
        if !late.is_empty() {
            let message = format!("{}, which the cluster did not list at first; check again", few(late));
            checkup.miss("some groups", Reason::other(message));
        }
    }
    checkup.or_missed("some groups", listed.map(drop))?;
    Ok(())
}

/// Returns the first of the user's names that no group has.
fn first_unknown_group<'a>(names: &'a [String], checkup: &Checkup, found: &[Finding]) -> Option<&'a String> {
    // A group that has lost all its offsets does not exist either, but its finding shows that the name is
    // right.
    let has_lost_offsets = |name: &String| {
        found
            .iter()
            .any(|finding| finding.rule == LOST_OFFSETS && finding.subject.group.as_ref() == Some(name))
    };
    names.iter().find(|name| checkup.absent.contains(*name) && !has_lost_offsets(name))
}

/// Begins to watch the groups, with what a monitor on this machine has saved about them. Returns `None` if
/// the caller watches them itself.
fn begin_watch(scope: &Scope<'_>) -> Result<Option<Watch>, Error> {
    if !matches!(scope.query.judge, Judge::Check) {
        return Ok(None);
    }
    let session = scope.session;
    let memory = Memory::load_for_cluster(session)?;
    let are_groups_named = !scope.groups.is_empty();
    let has_second_check = scope.query.between.is_some();
    Ok(Some(Watch::new(session, memory, are_groups_named, has_second_check)))
}

/// Returns the findings of the rules, the most severe first. With a watch, it adds those of the assessment,
/// and those about outages.
fn findings(session: &Session, checkup: &Checkup, watch: Option<&Watch>, outages: Outages) -> Vec<Finding> {
    let mut rule_findings = examine(&checkup.facts);
    // The assessment reports a position outside its log, once a second look has confirmed it.
    rule_findings.retain(|finding| !is_about_position(finding.rule));

    let is_kept = |finding: &Finding| {
        finding.subject.group.as_deref().is_some_and(|group| session.keeps_offsets_of(group))
    };
    // This process renews the offsets of a kept group as soon as the group stops.
    rule_findings.retain(|finding| finding.rule != EXPIRES_AT_STOP || !is_kept(finding));
    for finding in &mut rule_findings {
        // A kept group is meant to return, and no renewal protects the records of a partition without an
        // offset.
        if finding.rule == PARTLY_COMMITTED && is_kept(finding) {
            finding.severity = Severity::Warning;
        }
    }
    rule_findings.sort_by_key(|finding| std::cmp::Reverse(finding.severity));
    let Some(watch) = watch else { return rule_findings };

    // The 0 is the number of groups that are known to be missing. Only a process with earlier polls can count
    // those.
    let mut found =
        visibility::findings(&Obstacles { poll_gaps: &outages.sentences(0), ..Obstacles::default() });
    watch.watcher.with_monitor(|monitor| found.extend(monitor.findings().cloned()));
    found.append(&mut rule_findings);
    found.sort_by_key(|finding| std::cmp::Reverse(finding.severity));
    found
}

/// Reads the facts that the rules need, and shows each part of the groups to the watch. Also returns the
/// brokers that have hidden facts.
fn gather(
    scope: &Scope<'_>,
    cluster: &mut Cluster,
    names: &[String],
    mut watch: Option<&mut Watch>,
) -> Result<(Checkup, Outages), ClientError> {
    if names.len() >= MANY_GROUPS && watch.is_some() {
        scope.session.note(&format!("checking {}", counted(names.len(), "group")));
    }
    let progress = scope.session.reporter.progress("checking groups", names.len());
    if let Some(watch) = &mut watch {
        watch.begin_check();
    }

    let mut outages = Outages::default();
    let mut checkup = checkup::gather_with(cluster, names, &mut |cluster, groups| {
        outages.note_groups(cluster, groups);
        if let Some(watch) = &mut watch {
            watch.observe(cluster, groups)?;
        }
        progress(groups.len());
        Ok(())
    })?;
    if let Some(problem) =
        watch.and_then(|watch| watch.watcher.with_monitor(|monitor| monitor.problem().cloned()))
    {
        checkup.miss("the time until a loss", problem);
    }
    Ok((checkup, outages))
}

/// Returns the names of the groups that need a closer look, and the recorded past of those that may be stuck
/// or stopped.
fn find_suspects(
    scope: &Scope<'_>,
    cluster: &mut Cluster,
    checkup: &mut Checkup,
    ledger: &Ledger,
    recorded: &Found,
) -> Result<(BTreeSet<String>, BTreeMap<String, Past>), Error> {
    let now = scope.session.clock.now();
    let mut suspects = suspects::find(&checkup.facts, now);
    if let Judge::Monitor { well_known, .. } = &scope.query.judge {
        suspects.retain(|group| !well_known.contains(&group.group));
    }
    let left_out = suspects.split_off(suspects.len().min(SUSPECTS_MAX));
    let running_left_out = left_out.iter().filter(|group| suspects::is_running(group)).count();

    let mut names: BTreeSet<String> = suspects.iter().map(|group| group.group.clone()).collect();
    if scope.query.between.is_some() {
        // Any group may get stuck while the check goes on.
        let room = SUSPECTS_MAX.saturating_sub(names.len());
        names.extend(checkup.facts.groups.iter().take(room).map(|group| group.group.clone()));
    }

    let sources = ReadLogs { ledger, read_at: now, has_history: !recorded.sources.is_empty() };
    let pasts = match suspects::pasts(scope.session, cluster, &suspects, &sources) {
        Ok(pasts) => pasts,
        Err(Error::Stopped) => return Err(Error::Stopped),
        Err(error) => {
            checkup.miss(
                "the past of groups",
                Reason::other(format!("how groups with lag have behaved: {error}")),
            );
            BTreeMap::new()
        }
    };
    if running_left_out > 0 && matches!(scope.query.judge, Judge::Check) {
        let message = format!(
            "whether {} with lag are stuck; check fewer groups at a time",
            counted(running_left_out, "more group")
        );
        checkup.miss("some groups", Reason::other(message));
    }
    Ok((names, pasts))
}

/// Whether the cluster has told anything about a group.
fn is_seen(group: &GroupFacts) -> bool {
    group.state.is_some() || !group.partitions.is_empty()
}

/// Reads `__consumer_offsets` and the recorded history, and returns them in this order.
/// If nobody records a history, the same pass over `__consumer_offsets` yields one.
fn read_logs(
    scope: &Scope<'_>,
    cluster: &mut Cluster,
    checkup: &Checkup,
) -> Result<(Arc<LedgerRead>, Found), Error> {
    let query = scope.query;
    let groups = if scope.groups.is_empty() { None } else { Some(scope.groups.iter().cloned().collect()) };
    let offsets_log =
        if query.history.is_zero() { OffsetsLog::Never } else { OffsetsLog::AfterKept(query.history) };
    let wanted = Wanted { groups, offsets_log, ..Wanted::default() };
    let mut recorded = recorded::load(scope.session, cluster, &wanted)?;
    if query.history.is_zero() {
        return Ok((Arc::default(), recorded));
    }

    // An `EventFinder` derives the events of a history from the records of `__consumer_offsets`.
    let mut event_finder = None;
    if recorded.sources.is_empty() {
        let retention_ms = checkup.facts.cluster.offsets_retention_ms;
        event_finder = Some(EventFinder::new(retention_ms, scope.session.clock.now(), recorded::seed()));
    }
    // The *home* of a group is the partition of `__consumer_offsets` that has its commits. Without a recorded
    // history, only the topic tells of the groups that are gone, and those may be in any of its partitions.
    let partitions = match checkup.offsets_topic() {
        Some(topic) if event_finder.is_some() && scope.groups.is_empty() => topic.partitions().collect(),
        _ => checkup.homes(),
    };
    let followed = match &query.judge {
        Judge::Monitor { followed, .. } => followed.clone(),
        Judge::Check => FollowedLog::default(),
    };
    let (offsets_topic, events) =
        followed.read(scope.session, cluster, &checkup.facts, &partitions, query.history, event_finder)?;

    if let Some(events) = events {
        // Acknowledgements are stored in a folder even if nothing is recorded, so they stay.
        let acknowledgements = std::mem::take(&mut recorded.history.acknowledgements);
        recorded.history = events;
        recorded.history.acknowledgements = acknowledgements;
    }
    Ok((offsets_topic, recorded))
}

/// Says what the history lacks, and what became of named groups that do not exist.
fn note_history_problems(scope: &Scope<'_>, found: &Found, checkup: &mut Checkup) {
    for note in &found.notes {
        // Damage is reported below, as something that could not be checked.
        if !found.damage.contains(note) {
            scope.session.note(note);
        }
    }
    for damage in &found.damage {
        checkup.miss("the history", Reason::other(damage.clone()));
    }

    let now = scope.session.clock.now();
    let is_lack_of_memory = |gap: &&Gap| gap.reason == GapReason::Memory && may_hide_open_skip(gap, now);
    if let Some(gap) = found.history.gaps.iter().find(is_lack_of_memory) {
        checkup.miss("the history", Reason::other(format!("the history has a gap; {}", words::gap(gap))));
    }
    if !found.sources.is_empty() && !found.is_followed_lately(now) {
        checkup.miss("the history", Reason::other("the history may lack the newest skips and undos"));
    }

    let is_unrecorded = found.sources.is_empty() && found.damage.is_empty();
    let has_log = !checkup.withheld.contains_key(&Withheld::OffsetsTopic);
    if is_unrecorded && has_log && !checkup.facts.groups.is_empty() && scope.query.is_for_people {
        scope.session.note(
            "found no recorded history, so skipped records show only until compaction; `milepost record` keeps one",
        );
    }
    if !scope.groups.is_empty() {
        past::note_departures(scope.session, &found.history, &checkup.absent);
    }
}

/// Whether a gap is so recent that a skip within it would still be a finding.
fn may_hide_open_skip(gap: &Gap, now: Timestamp) -> bool {
    gap.until.plus_ms(SKIP_LASTS_MS) > now
}

/// Adds to the facts the skips that nobody has confirmed, and the times in which the history could not see
/// skips.
fn note_skips(
    scope: &Scope<'_>,
    cluster: &mut Cluster,
    found: &Found,
    checkup: &mut Checkup,
) -> Result<(), Error> {
    let now = scope.session.clock.now();
    let cluster_id = cluster.metadata(Some(&[]))?.cluster_id;
    let skips = match events::unconfirmed_skips(scope.session, &found.history, cluster_id.as_deref()) {
        Ok(skips) => skips,
        Err(error) => {
            // Without the log of operations, our own resets count as skips too.
            checkup.miss("snapshots", Reason::other(format!("which resets were confirmed: {error}")));
            found.history.unconfirmed_skips(now, &[])
        }
    };

    let names: Vec<&str> = checkup.facts.groups.iter().map(|group| group.group.as_str()).collect();
    checkup.facts.cluster.blindness = found.blindness(&names, now);
    checkup.facts.cluster.is_disk_full = found.is_disk_full;

    let (unverified, verified): (Vec<_>, Vec<_>) =
        skips.into_iter().partition(|skip| skip.evidence == Evidence::Unverified);
    note_unverified(found, &unverified, &FixFlags::for_cluster(scope.session), now, checkup);
    let is_from_recorder =
        matches!(found.sources.first(), Some(HistoryOrigin::Folder(_) | HistoryOrigin::Topic(_)));
    if scope.query.is_for_people && is_from_recorder {
        let polls =
            if found.history.is_polled { ", and its polls can miss a reset during a short stop" } else { "" };
        scope.session.note(&format!(
            "a recorder sees no fetches, so a consumer that seeks forward leaves no finding{polls}"
        ));
    }
    Ok(checkup.note_skips(cluster, &verified)?)
}

/// Adds the offsets that groups have lost, also for groups that no longer exist, and the moves that a renewal
/// has overwritten.
fn note_lost_offsets(
    scope: &Scope<'_>,
    cluster: &mut Cluster,
    found: &Found,
    checkup: &mut Checkup,
) -> Result<(), Error> {
    let existing: BTreeSet<String> = checkup.facts.groups.iter().map(|group| group.group.clone()).collect();
    let is_wanted = |name: &str| {
        if !scope.groups.is_empty() {
            return scope.groups.iter().any(|group| group == name);
        }
        existing.contains(name)
            || (scope.query.selection.filter.takes_gone_group(name) && !scope.session.is_throw_away(name))
    };

    let removed = removed::find(scope.session, cluster, &found.history, is_wanted)?;
    checkup.facts.removed = removed.by_group;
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
fn note_unchecked(found: &Found, checkup: &mut Checkup) {
    let names: BTreeSet<&str> = checkup.facts.groups.iter().map(|group| group.group.as_str()).collect();
    let mut unchecked: Vec<&(String, Doubt)> = found.unchecked_groups.iter().collect();
    unchecked.retain(|(group, _)| names.contains(group.as_str()) && !GroupFacts::is_name_for_one_run(group));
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

/// Reports as unchecked the moves that may be skips but look like ordinary use, and the groups with too many
/// events to keep.
fn note_unverified(
    found: &Found,
    skips: &[Skip<'_>],
    flags: &FixFlags,
    now: Timestamp,
    checkup: &mut Checkup,
) {
    let names: BTreeSet<&str> = checkup.facts.groups.iter().map(|group| group.group.as_str()).collect();
    let groups_with_own_gap = |reason: GapReason| -> BTreeSet<&str> {
        let gaps =
            found.history.gaps.iter().filter(|gap| gap.reason == reason && may_hide_open_skip(gap, now));
        gaps.filter_map(|gap| gap.group.as_deref()).filter(|group| names.contains(group)).collect()
    };
    let noisy_groups = groups_with_own_gap(GapReason::NoisyGroup);
    let hidden_groups = groups_with_own_gap(GapReason::NotPolled);
    // A single offset is most likely the marker of a transaction.
    let skips: Vec<&Skip<'_>> =
        skips.iter().filter(|skip| names.contains(&*skip.event.group) && skip.count() > 1).collect();

    let is_in_doubt = |group: &&str| {
        found.history.doubtful_stop(group).is_some_and(|stop| now < stop.time.plus_ms(DOUBT_LASTS_MS))
    };
    let doubtful = few(names.iter().copied().filter(is_in_doubt));

    if !doubtful.is_empty() {
        let message = format!(
            "whether {doubtful} advanced by reading, because polls have missed a stop or a start; `milepost group history GROUP` has the offsets"
        );
        checkup.miss("the history", Reason::other(message));
    }
    if !noisy_groups.is_empty() {
        let message = format!("some events of {}: there were too many to keep", few(noisy_groups));
        checkup.miss("the history", Reason::other(message));
    }
    if !hidden_groups.is_empty() {
        let message = format!(
            "some events of {}: the recorder could not read the group or one of its topics; check its rights",
            few(hidden_groups)
        );
        checkup.miss("the history", Reason::other(message));
    }

    let skips_by_group: Vec<_> = skips.chunk_by(|skip, next| skip.event.group == next.event.group).collect();
    for group_skips in skips_by_group.iter().take(UNVERIFIED_MAX) {
        // Of several skips with the largest size, this takes the first.
        let Some(largest) = group_skips.iter().rev().max_by_key(|skip| skip.count()) else { continue };
        let message = unverified_message(largest, group_skips.len() - 1, flags);
        checkup.miss(&largest.event.group, Reason::other(message));
    }
    if skips_by_group.len() > UNVERIFIED_MAX {
        let message = format!(
            "the same for {}; name one to see its offsets",
            counted(skips_by_group.len() - UNVERIFIED_MAX, "other group")
        );
        checkup.miss("the history", Reason::other(message));
    }
}

/// Describes offsets that a group may not have read, with the command that prints them.
fn unverified_message(skip: &Skip<'_>, other_ranges: usize, flags: &FixFlags) -> String {
    let Skip { event, place, offsets, .. } = skip;
    let group = shown_name(&event.group);
    let first = offsets.start;
    let last = offsets.end.plus(-1);
    let more = if other_ranges == 0 {
        String::new()
    } else {
        format!(" and {}", counted(other_ranges, "other range"))
    };
    let consume = Command::new("consume", &[&place.topic])
        .with("--partition", place.partition.to_string())
        .with("--from", first.to_string())
        .with("--until", offsets.end.to_string());

    format!(
        "whether {group} has read the offsets {first} to {last} of {place}{more}; see {}; `{}` prints them",
        words::headline(event),
        flags.command(&consume)
    )
}
