//! Checks one Kafka cluster.
//!
//! A [`Checkup`] collects the facts for the rules. What could not be checked is noted there as a *miss*, and
//! the user sees it as *unseen*. The *ledger* is what `__consumer_offsets` still has. A *suspect* is a
//! group that may be stuck or stopped. A *renewal* is a commit that milepost repeats for a *kept* group, so
//! that its offsets do not expire.

use std::collections::{BTreeMap, BTreeSet};
use std::thread;
use std::time::{Duration, Instant};

use milepost_client::{ClientError, Cluster, Options, servers};
use milepost_doctor::{
    AddedPartition, EXPIRES_AT_STOP, Finding, GroupFacts, LOST_OFFSETS, PARTLY_COMMITTED, Severity,
    TOPIC_DELETED, WRITE_TOO_LARGE, examine, examine_store, examine_undoable_positions,
};
use milepost_kafka_admin::checkup::{self, Checkup, Withheld, Writes};
use milepost_kafka_admin::{Cause, Reason, counted, few, truncation};

use super::history::{
    add_groups_without_offsets, has_only_log, note_history_problems, note_lost_offsets, note_skips,
    note_unchecked, takes_gone_group,
};
use super::logs::{self, LogRequest, LogTime, Logs};
use super::suspects::{self, ReadLogs, SUSPECTS_MAX};
use super::watch::Watch;
use super::{
    Coverage, Examined, FixFlags, Judge, Query, Scope, asking, expiries, growth, markers, progress, repeats,
    unlisted,
};
use crate::connection::reconnect;
use crate::monitor::Memory;
use crate::recorded::Reach;
use crate::recorded::polls::Polling;
use crate::silent::Outages;
use crate::visibility::{self, Obstacles};
use crate::{Error, Session};
use milepost_assess::Past;

/// From this number of groups on, a note says that the check takes a while. Only a terminal shows a progress
/// bar.
const MANY_GROUPS: usize = 10_000;
/// After a reading of the log that took this long, a check collects its other facts again.
const FACTS_AGE_MAX: Duration = Duration::from_secs(30);

/// Connects to the session's cluster, and checks it.
pub(super) fn connect_and_examine(scope: &Scope<'_>) -> Result<Examined, Error> {
    match scope.session.try_to_connect(Options::default().timeout)? {
        Ok(mut cluster) => examine_cluster(scope, &mut cluster),
        Err(error) if error.is_store_failure() => Ok(only_store_failure(error.to_string())),
        Err(error) => Err(scope.session.explain_failed_connection(error)),
    }
}

/// The result of a check while the store of a milepost cluster fails. Every request about groups would only
/// wait for its timeout then.
fn only_store_failure(failure: String) -> Examined {
    let message = "the groups, because the store fails".to_owned();
    let unseen = vec![Reason { message, cause: Cause::Unreachable }];
    Examined { found: examine_store(failure), unseen, lacks_history: true, ..Examined::default() }
}

/// Collects the facts about the groups of one cluster, watches the suspect ones, and applies the rules.
pub(super) fn examine_cluster(scope: &Scope<'_>, cluster: &mut Cluster) -> Result<Examined, Error> {
    // After an error, the checkup asks again, and reports what it cannot read.
    if let Ok(Some(failure)) = servers::check_store(cluster) {
        return Ok(only_store_failure(failure));
    }

    let mut collected = collect(scope, cluster)?;
    if collected.is_outdated {
        // The second reading of the log gets only what is new.
        drop(collected);
        collected = collect(scope, cluster)?;
    }
    judge(scope, cluster, collected)
}

/// What a check knows after its first look at the groups, and its reading of the logs.
struct Collected {
    names: Vec<String>,
    listing_errors: Vec<ClientError>,
    begun: Instant,
    watch: Option<Watch>,
    gathered: Gathered,
    /// How the search for truncated logs has ended. The checkup has its results.
    truncated: Result<(), ClientError>,
    request: LogRequest,
    logs: Logs,
    /// Whether the look is too old by now, or has missed groups.
    is_outdated: bool,
}

/// What one look at all groups of a check has shown.
struct Gathered {
    checkup: Checkup,
    writes: Writes,
    /// The brokers that have hidden facts.
    outages: Outages,
}

fn collect(scope: &Scope<'_>, cluster: &mut Cluster) -> Result<Collected, Error> {
    let Scope { query, groups, session } = *scope;
    // A watcher keeps its connection, and no check may see the metadata of an earlier one.
    cluster.reuse_metadata();
    let topics = logs::topics(session, cluster)?;
    cluster.locate(&Vec::from_iter(groups.iter().map(String::as_str)), &topics)?;

    let listed_at = session.clock.now();
    let mut names = groups.to_vec();
    let mut listing_errors = Vec::new();
    if groups.is_empty() {
        let listed = query.selection.filter.list(cluster)?;
        names = listed.groups.into_keys().collect();
        listing_errors = listed.refused;
    }

    let begun = session.clock.instant();
    let mut watch = begin_watch(scope, cluster)?;
    let mut gathered = gather(scope, cluster, &names, watch.as_mut())?;
    let checkup = &mut gathered.checkup;
    let request = LogRequest::new(groups, checkup, query.judge.lacks_log());
    let (logs, mut truncated) = thread::scope(|threads| {
        let truncated =
            cluster.spawn(threads, |cluster| truncation::find(cluster, &mut checkup.facts.groups));
        let logs = if query.outlasts_signal {
            request.read_until_signal(session, cluster, query.history)?
        } else {
            request.read(session, cluster, query.history)?
        };
        Ok::<_, Error>((logs, truncated.join()))
    })?;
    // The signal was meant only for the reading.
    if logs.is_interrupted && matches!(truncated, Err(ClientError::Stopped)) {
        truncated = truncation::find(cluster, &mut checkup.facts.groups);
    }

    let lacks_groups = groups.is_empty()
        && listing_errors.is_empty()
        && unlisted::has_missed_groups(cluster, &query.selection, &names, listed_at, &logs, checkup)?;
    if lacks_groups {
        checkup.miss("some groups", Reason::incomplete("groups that the cluster did not list; check again"));
    }
    let is_outdated =
        (lacks_groups || logs.took > FACTS_AGE_MAX) && logs.unread().is_none() && !logs.is_interrupted;
    Ok(Collected { names, listing_errors, begun, watch, gathered, truncated, request, logs, is_outdated })
}

fn judge(scope: &Scope<'_>, cluster: &mut Cluster, collected: Collected) -> Result<Examined, Error> {
    let Scope { query, groups, session } = *scope;
    let Collected { names, listing_errors, begun, mut watch, gathered, mut truncated, request, logs, .. } =
        collected;
    let Gathered { mut checkup, mut writes, mut outages } = gathered;
    let Logs { offsets_topic, recorded, is_interrupted, .. } = &logs;
    checkup.note(&offsets_topic.ledger, &offsets_topic.whole);
    let (suspects, pasts) = find_suspects(scope, cluster, &mut checkup, &logs)?;

    if let Some(watch) = &mut watch {
        watch.add_suspects(cluster, suspects, &pasts)?;
    }
    let looks = asking::Looks { begun, at_suspects: session.clock.instant() };
    if let Some(watch) = &mut watch
        && let Some(between) = query.between
        && !is_interrupted
    {
        let left = between.saturating_sub(session.clock.since(begun));
        progress::say_warnings(scope, watch, &checkup.facts);
        session.note(&format!("first check done; checking again in {}s", left.as_secs_f32().ceil()));
        watch.follow_until(begun + between)?;
        reconnect(session, cluster)?;
        watch.watcher.with_monitor(|monitor| monitor.memory_mut().report_unmoved(between));

        let elapsed_ms = i64::try_from(session.clock.since(begun).as_millis()).unwrap_or(i64::MAX);
        let first_checkup = checkup;
        Gathered { checkup, writes, outages } = gather(scope, cluster, &names, Some(watch))?;
        truncated = truncation::find(cluster, &mut checkup.facts.groups);
        checkup.note_earlier(first_checkup, elapsed_ms);
        checkup.note(&offsets_topic.ledger, &offsets_topic.whole);
    }

    checkup.note_writes(writes)?;
    checkup.or_missed("leader epochs", truncated)?;
    checkup.facts.now = Some(session.clock.now());
    note_log_problems(query, &logs, &mut checkup);
    if query.history != LogTime::Off {
        expiries::estimate(session, cluster, recorded, &mut checkup)?;
    }
    note_history_problems(scope, recorded, &mut checkup);
    let is_recorded = recorded.is_being_recorded()
        || checkup.or_missed("the history", crate::recorded::is_watched(session, cluster))?;
    let added = added_partitions(scope, watch.as_ref());
    let growth = growth::judge(scope, cluster, &added, &checkup.facts, &recorded.history)?;
    add_groups_without_offsets(scope, recorded, &mut checkup);
    let noted = checkup.note_readings(cluster, &recorded.history);
    checkup.or_missed("subscribed topics", noted)?;
    let unchecked_ranges = note_skips(scope, cluster, recorded, &added, &mut checkup)?;
    note_lost_offsets(scope, cluster, recorded, &mut checkup)?;
    note_unchecked(recorded, &mut checkup);
    asking::note_deleted_topics(scope, cluster, &offsets_topic.ledger, &mut checkup)?;

    // The wait comes last, so that a person learns of a skip or a lost offset before it.
    let mut statements = Vec::new();
    let mut shorts = BTreeMap::new();
    if let Some(watch) = &mut watch {
        statements = asking::finish_watching(scope, cluster, watch, &checkup, &logs, looks)?;
        shorts = watch.shorts(names.iter().map(String::as_str));
    }

    if groups.is_empty() && watch.is_some() && listing_errors.is_empty() {
        note_late_groups(query, cluster, &names, &mut checkup)?;
    }
    for error in listing_errors {
        outages.note_unlisted(&error);
        checkup.miss("some groups", error.into());
    }
    let lacks_history = lacks_history(scope, &logs, &checkup);

    let (mut found, mut position_undos) =
        findings(session, &checkup, watch.as_ref(), outages, growth.findings);
    repeats::add_to(&mut found, &checkup.facts, &recorded.history);
    repeats::add_to(&mut position_undos, &checkup.facts, &recorded.history);
    note_rebalances(scope, &checkup);
    if let Some(watch) = &watch
        && query.between.is_none()
    {
        note_unjudged_limits(session, watch, &mut checkup)?;
    }
    let cleared = checkup.or_missed("markers of transactions", markers::clear(cluster, &mut found))?;
    note_only_markers(scope, &cleared);
    let unseen = unseen(&checkup, &found);
    Ok(Examined {
        missed: first_unknown_group(groups, &checkup, &found).map(|name| Reason::no_such_group(name)),
        found,
        ignored: Vec::new(),
        position_undos,
        flags: FixFlags::for_cluster(session),
        undecided: watch.as_ref().map(Watch::undecided).unwrap_or_default(),
        statements,
        shorts,
        pasts,
        settled: growth.settled,
        poll: None,
        unseen,
        unchecked_ranges,
        has_only_log: !is_recorded && has_only_log(recorded, &checkup),
        coverage: Coverage::new(&checkup, &cluster.options().stated, is_recorded),
        has_read_offsets_topic: query.history != LogTime::Off
            && logs.unread().is_none()
            && offsets_topic.failed == 0,
        unfinished: logs.unread().and(Some(request)),
        lacks_history,
        checked: checkup.facts.groups.iter().filter(|group| is_seen(group)).count(),
        readers: Vec::new(),
        statuses: watch.map(|watch| watch.statuses).unwrap_or_default(),
        facts: checkup.facts,
    })
}

fn note_only_markers(scope: &Scope<'_>, groups: &BTreeSet<String>) {
    if scope.query.is_for_people && !groups.is_empty() {
        let groups = few(groups.iter().map(String::as_str));
        scope.session.note(&format!("only markers of transactions remain for {groups}"));
    }
}

fn added_partitions(scope: &Scope<'_>, watch: Option<&Watch>) -> Vec<AddedPartition> {
    if let Judge::Monitor { added, .. } = &scope.query.judge {
        return added.clone();
    }
    let Some(watch) = watch else { return Vec::new() };
    watch.watcher.with_monitor(|monitor| monitor.memory().added_partitions(scope.session.clock.now().0))
}

fn note_rebalances(scope: &Scope<'_>, checkup: &Checkup) {
    // A pause by milepost is a rebalance that is held open on purpose.
    let groups = checkup.facts.groups.iter().filter(|group| group.guest.is_none());
    let rebalancing =
        groups.filter(|group| group.state.as_deref().is_some_and(milepost_doctor::is_rebalancing));
    let names = few(rebalancing.map(|group| group.group.as_str()));
    if scope.query.is_for_people && !names.is_empty() {
        scope.session.detail(&format!("rebalancing now: {names}"));
    }
}

/// Names the running groups with a lag limit and without any commit, unless a watcher has saved since when
/// their records wait.
fn note_unjudged_limits(session: &Session, watch: &Watch, checkup: &mut Checkup) -> Result<(), Error> {
    let limits = session.lag_limits()?;
    let is_unjudged = |group: &&GroupFacts| {
        limits.limit_ms_for(&group.group).is_some()
            && suspects::is_running(group)
            && !group.partitions.is_empty()
            && group.partitions.iter().all(|partition| partition.position == milepost_doctor::Position::Never)
            && !watch.watcher.with_monitor(|monitor| monitor.memory().is_from_file(&group.group))
    };
    let names = few(checkup.facts.groups.iter().filter(is_unjudged).map(|group| group.group.as_str()));
    if !names.is_empty() {
        let message = format!(
            "the lag limit of {names}, for lack of a commit; use --for with a longer time than the limit"
        );
        checkup.miss("lag limits", Reason::other(message));
    }
    Ok(())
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
    names.iter().find(|name| checkup.absent.contains(*name) && !is_absence_explained(name, found))
}

/// Returns what could not be checked.
fn unseen(checkup: &Checkup, found: &[Finding]) -> Vec<Reason> {
    let mut unseen = checkup.unseen();
    for name in checkup.absent.iter().filter(|name| is_absence_explained(name, found)) {
        let absence = Reason::no_such_group(name);
        unseen.retain(|reason| *reason != absence);
    }
    unseen
}

/// A group that has lost all its offsets, or whose first commit is too large, does not exist. But its finding
/// shows that the name is right, and that the group was checked.
fn is_absence_explained(group: &str, found: &[Finding]) -> bool {
    let mut of_group = found.iter().filter(|finding| finding.subject.group.as_deref() == Some(group));
    of_group.any(|finding| [LOST_OFFSETS, TOPIC_DELETED, WRITE_TOO_LARGE].contains(&finding.rule))
}

/// Begins to watch the groups, with what a monitor on this machine has saved about them. Returns `None` if
/// the caller watches them itself.
fn begin_watch(scope: &Scope<'_>, cluster: &mut Cluster) -> Result<Option<Watch>, Error> {
    if !matches!(scope.query.judge, Judge::Check) {
        return Ok(None);
    }
    let session = scope.session;
    let memory = Memory::load_for_cluster(session, cluster)?;
    let are_groups_named = !scope.groups.is_empty();
    let has_second_check = scope.query.between.is_some();
    let watch = Watch::new(session, memory, are_groups_named, has_second_check);
    for group in asking::asked(scope) {
        watch.watcher.with_monitor(|monitor| monitor.measure(group));
    }
    Ok(Some(watch))
}

/// Returns the findings of the rules, the most severe first. With a watch, it adds those of the assessment,
/// and those about outages. The second list is [`Examined::position_undos`].
fn findings(
    session: &Session,
    checkup: &Checkup,
    watch: Option<&Watch>,
    outages: Outages,
    about_growth: Vec<Finding>,
) -> (Vec<Finding>, Vec<Finding>) {
    let mut rule_findings = examine(&checkup.facts);
    rule_findings.extend(about_growth);
    // The assessment reports a position outside its log, but only the history knows an undo for it.
    let undos = examine_undoable_positions(&checkup.facts);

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
    let Some(watch) = watch else { return (rule_findings, undos) };

    // The 0 is the number of groups that are known to be missing. Only a process with earlier polls can count
    // those.
    let mut found =
        visibility::findings(&Obstacles { poll_gaps: &outages.sentences(0), ..Obstacles::default() });
    watch.watcher.with_monitor(|monitor| found.extend(monitor.findings().cloned()));
    for finding in &mut found {
        let is_same = |undo: &&Finding| undo.rule == finding.rule && undo.subject == finding.subject;
        if let Some(undo) = undos.iter().find(is_same) {
            finding.fix = undo.fix.clone();
        }
    }
    found.append(&mut rule_findings);
    found.sort_by_key(|finding| std::cmp::Reverse(finding.severity));
    (found, undos)
}

/// Reads the facts that the rules need, and shows each part of the groups to the watch.
fn gather(
    scope: &Scope<'_>,
    cluster: &mut Cluster,
    names: &[String],
    mut watch: Option<&mut Watch>,
) -> Result<Gathered, ClientError> {
    if names.len() >= MANY_GROUPS && watch.is_some() {
        scope.session.note(&format!("checking {}", counted(names.len(), "group")));
    }
    let progress = scope.session.reporter.progress("checking groups", names.len());
    if let Some(watch) = &mut watch {
        watch.begin_check();
    }

    let mut outages = Outages::default();
    let mut polling = Polling::default();
    let (mut checkup, writes) = thread::scope(|threads| {
        let writes = cluster
            .spawn(threads, |cluster| Writes::ask(cluster, names, |name| takes_gone_group(scope, name)));
        let checkup = checkup::gather_with(cluster, names, |cluster, seen| {
            outages.note_groups(cluster, seen.groups);
            if let Some(watch) = &mut watch {
                polling.add_at(cluster, seen.groups, seen.collected)?;
                watch.observe(cluster, seen)?;
            }
            progress(seen.groups.len());
            Ok(())
        })?;
        Ok::<_, ClientError>((checkup, writes.join()?))
    })?;
    if watch.is_some() && scope.groups.is_empty() {
        let filter = &scope.query.selection.filter;
        polling.add_unlisted(scope.session, cluster, |name| filter.takes_gone_group(name))?;
    }
    polling.keep(scope.session, cluster)?;
    if let Some(problem) =
        watch.and_then(|watch| watch.watcher.with_monitor(|monitor| monitor.problem().cloned()))
    {
        checkup.miss("the time until a loss", problem);
    }
    Ok(Gathered { checkup, writes, outages })
}

/// Returns the names of the groups that need a closer look, and the recorded past of those that may be stuck
/// or stopped.
fn find_suspects(
    scope: &Scope<'_>,
    cluster: &mut Cluster,
    checkup: &mut Checkup,
    logs: &Logs,
) -> Result<(BTreeSet<String>, BTreeMap<String, Past>), Error> {
    let sources = ReadLogs {
        ledger: &logs.offsets_topic.ledger,
        read_at: logs.began,
        has_history: !logs.recorded.sources.is_empty(),
    };
    let mut suspects = suspects::find(&checkup.facts, logs.began);
    if let Judge::Monitor { well_known, .. } = &scope.query.judge {
        suspects.retain(|group| !well_known.contains(&group.group));
    }
    let left_out = suspects.split_off(suspects.len().min(SUSPECTS_MAX));
    let running_left_out = left_out.iter().filter(|group| suspects::is_running(group)).count();
    // A monitor leaves the others to its next checks, which pass over the groups that it knows by then.
    if matches!(scope.query.judge, Judge::Check) {
        let stopped = left_out.into_iter().filter(|group| !suspects::is_running(group));
        suspects.extend(stopped.filter(|group| suspects::may_have_habit(group, &sources)));
    }

    let mut names: BTreeSet<String> = suspects.iter().map(|group| group.group.clone()).collect();
    if scope.query.between.is_some() {
        // Any group may get stuck while the check goes on.
        let room = SUSPECTS_MAX.saturating_sub(names.len());
        names.extend(checkup.facts.groups.iter().take(room).map(|group| group.group.clone()));
    }

    let pasts = match suspects::pasts(scope.session, cluster, &suspects, &sources) {
        Ok(pasts) => pasts,
        Err(Error::Stopped) => return Err(Error::Stopped),
        Err(error) => {
            checkup.miss(
                "the past of groups",
                Reason::incomplete(format!("how groups with lag have behaved: {error}")),
            );
            BTreeMap::new()
        }
    };
    if running_left_out > 0 && matches!(scope.query.judge, Judge::Check) {
        let message = format!(
            "whether {} with lag are stuck; check fewer groups at a time",
            counted(running_left_out, "more group")
        );
        checkup.miss("some groups", Reason::incomplete(message));
    }
    Ok((names, pasts))
}

/// Whether the cluster has told anything about a group.
fn is_seen(group: &GroupFacts) -> bool {
    group.state.is_some() || !group.partitions.is_empty()
}

/// Says what the check has not read of `__consumer_offsets`.
fn note_log_problems(query: &Query, logs: &Logs, checkup: &mut Checkup) {
    for (what, reason) in &logs.offsets_topic.unseen {
        checkup.miss_optional(Withheld::OffsetsTopic, what, reason.clone());
    }
    if logs.is_interrupted && query.between.is_some() {
        checkup.miss("the second check", Reason::incomplete("what happens during the time of --for"));
    }

    if logs.offsets_topic.failed > 0 || logs.recorded.ends(Reach::LogFailed) {
        checkup.miss(
            "the log",
            Reason::incomplete("skips and expiries in the unreadable part of __consumer_offsets"),
        );
    }

    let Some(unread) = logs.unread() else { return };
    let message = if logs.is_interrupted {
        format!("{unread} before the interruption")
    } else if let (Judge::Check, LogTime::AtMost(limit)) = (&query.judge, query.history) {
        format!("{unread} within {}s; leave out --history to read them all", limit.as_secs_f64())
    } else {
        format!("{unread} yet, so findings about skips and expiries may be missing")
    };
    checkup.miss("the log", Reason::incomplete(message));
}

/// Whether the check may lack skips that a later one finds again.
fn lacks_history(scope: &Scope<'_>, logs: &Logs, checkup: &Checkup) -> bool {
    let recorded = &logs.recorded;
    let is_cut = recorded.may_have_dropped_skips(scope.session.clock.now());
    // Without the log and a running recorder, no later check knows more than this machine has seen.
    if scope.query.judge.lacks_log() && !recorded.is_being_recorded() {
        let has_failed = recorded.ends(Reach::ServerFailed) || recorded.ends(Reach::KeptFailed);
        return has_failed || !recorded.damage().is_empty() || is_cut;
    }
    if !recorded.sources.is_empty() {
        return !recorded.is_followed() || !recorded.damage().is_empty() || is_cut;
    }
    // Without a recorded history, only `__consumer_offsets` shows skips.
    logs.offsets_topic.problem().is_some()
        || checkup.withheld.contains_key(&Withheld::OffsetsTopic)
        || scope.query.history == LogTime::Off
}
