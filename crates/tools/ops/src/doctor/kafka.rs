//! Checks one Kafka cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use milepost_client::history::Doubt;
use milepost_client::{ClientError, Cluster};
use milepost_doctor::{
    Command, EXPIRES_AT_STOP, Finding, GroupFacts, LOST_OFFSETS, PARTLY_COMMITTED, Severity, examine,
    is_about_position,
};
use milepost_history::{Evidence, Gap, GapReason, SKIP_LASTS_MS, Skip};
use milepost_kafka_admin::checkup::{self, Checkup};
use milepost_kafka_admin::ledger::Ledger;
use milepost_kafka_admin::recorded::witness::Witness;
use milepost_kafka_admin::recorded::words;
use milepost_kafka_admin::{Reason, counted, few, shown_name, truncation};

use super::suspects::{self, SUSPECTS_MAX, Sources};
use super::watch::Watch;
use super::{Examined, FixFlags, Judge, Query};
use crate::assess::Past;
use crate::assess::visibility::{self, Obstacles};
use crate::ledger::{self, History};
use crate::log::events;
use crate::monitor::{Memory, Owner};
use crate::recorded::{self, Found, OffsetsLog, Source, Wanted, overwritten, past, removed};
use crate::silent::Outages;
use crate::{DEFAULT_BOOTSTRAP, Error, Session, clock};

/// From this number of groups on, a note says that the check takes a while. Only a terminal shows a progress bar.
const MANY_GROUPS: usize = 10_000;
/// The most groups with a line about offsets that they may not have read.
const UNVERIFIED_MAX: usize = 5;

/// The groups to check in one Kafka cluster; without names, all.
pub(super) struct Scope<'a> {
    pub(super) query: &'a Query,
    pub(super) session: &'a Session,
    pub(super) groups: &'a [String],
}

pub(super) fn examine_cluster(scope: &Scope<'_>) -> Result<Examined, Error> {
    let Scope { query, groups, session } = *scope;
    let mut cluster = session.connect()?;
    let (names, refused) = if groups.is_empty() {
        let listed = query.selection.filter.list(&mut cluster)?;
        (listed.groups.into_keys().collect(), listed.refused)
    } else {
        (groups.to_vec(), Vec::new())
    };

    let begun = Instant::now();
    let mut watch = begin_watch(scope)?;
    let (mut checkup, mut outages) = gather(scope, &mut cluster, &names, watch.as_mut())?;
    let (history, recorded) = read_logs(scope, &mut cluster, &checkup)?;
    checkup.note(&history.ledger, &history.whole);
    let (suspects, pasts) = find_suspects(scope, &mut cluster, &mut checkup, &history.ledger, &recorded)?;

    if let Some(watch) = &mut watch {
        watch.add_suspects(&mut cluster, suspects, &pasts)?;
        let first_look = Instant::now();
        if let Some(between) = query.between {
            let left = between.saturating_sub(begun.elapsed());
            session.note(&format!("first check done; checking again in {} s", left.as_secs_f32().ceil()));
            watch.follow_until(&mut cluster, begun + between)?;

            let ms = i64::try_from(begun.elapsed().as_millis()).unwrap_or(i64::MAX);
            let before = checkup;
            (checkup, outages) = gather(scope, &mut cluster, &names, Some(watch))?;
            checkup.note_earlier(before, ms);
            checkup.note(&history.ledger, &history.whole);
        }
        watch.confirm(&mut cluster, first_look)?;
    }

    checkup.look_at_suspect_commits(&mut cluster)?;
    let truncated = truncation::find(&mut cluster, &mut checkup.facts.groups);
    checkup.or_missed("leader epochs", truncated)?;
    checkup.facts.now = Some(clock::now());
    note_history(scope, &mut cluster, &recorded, &mut checkup)?;
    note_lost_offsets(scope, &mut cluster, &recorded, &mut checkup)?;
    note_unchecked(&recorded, &mut checkup);
    for error in refused {
        outages.note_unlisted(&error);
        checkup.miss("some groups", error.into());
    }
    let lacks_history = match &recorded.sources[..] {
        [] => !history.unseen.is_empty() || query.history.is_zero(),
        _ => !recorded.is_current || !recorded.damage.is_empty(),
    };
    for (what, reason) in history.unseen {
        checkup.miss(&what, reason);
    }

    let found = findings(session, &checkup, watch.as_ref(), outages);
    Ok(Examined {
        missed: first_unknown_group(groups, &checkup, &found).map(|name| Reason::no_such_group(name)),
        found,
        flags: FixFlags::of_cluster(session),
        undecided: watch.as_ref().map(Watch::undecided).unwrap_or_default(),
        pasts,
        poll: None,
        unseen: checkup.unseen(),
        has_read_offsets_topic: !query.history.is_zero(),
        lacks_history,
        checked: checkup.facts.groups.iter().filter(|group| is_seen(group)).count(),
        readers: Vec::new(),
        statuses: watch.map(|watch| watch.statuses).unwrap_or_default(),
        facts: checkup.facts,
    })
}

/// A group that has lost all its offsets does not exist either, but its finding shows that the name is right.
fn first_unknown_group<'a>(names: &'a [String], checkup: &Checkup, found: &[Finding]) -> Option<&'a String> {
    let has_lost_offsets = |name: &String| {
        found
            .iter()
            .any(|finding| finding.rule == LOST_OFFSETS && finding.subject.group.as_ref() == Some(name))
    };
    names.iter().find(|name| checkup.absent.contains(*name) && !has_lost_offsets(name))
}

/// `None` if the caller watches the groups itself.
fn begin_watch(scope: &Scope<'_>) -> Result<Option<Watch>, Error> {
    if !matches!(scope.query.judge, Judge::Check) {
        return Ok(None);
    }
    let session = scope.session;
    let brokers = session.named_brokers()?.unwrap_or_else(|| DEFAULT_BOOTSTRAP.to_owned());
    let memory = Memory::load(session, Owner::Cluster(&brokers), session.lag_limits()?);
    Ok(Some(Watch::new(memory, !scope.groups.is_empty(), scope.query.between.is_some())))
}

/// The most severe first.
fn findings(session: &Session, checkup: &Checkup, watch: Option<&Watch>, outages: Outages) -> Vec<Finding> {
    let mut of_rules = examine(&checkup.facts);
    // A monitor reports these, once it has confirmed them.
    of_rules.retain(|finding| !is_about_position(finding.rule));
    let is_kept = |finding: &Finding| {
        finding.subject.group.as_deref().is_some_and(|group| session.keeps_offsets_of(group))
    };
    // This process renews such a group as soon as it stops.
    of_rules.retain(|finding| finding.rule != EXPIRES_AT_STOP || !is_kept(finding));
    // A kept group is meant to return, and no renewal protects the records of a partition without an offset.
    for finding in of_rules.iter_mut().filter(|finding| finding.rule == PARTLY_COMMITTED && is_kept(finding))
    {
        finding.severity = Severity::Warning;
    }
    of_rules.sort_by_key(|finding| std::cmp::Reverse(finding.severity));
    let Some(watch) = watch else { return of_rules };

    let mut found =
        visibility::findings(&Obstacles { poll_gaps: &outages.sentences(0), ..Obstacles::default() });
    found.extend(watch.monitor.findings().cloned());
    found.append(&mut of_rules);
    found.sort_by_key(|finding| std::cmp::Reverse(finding.severity));
    found
}

/// The facts for the rules, and the brokers that have hidden some.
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
    if let Some(problem) = watch.and_then(|watch| watch.monitor.problem()) {
        checkup.miss("the time until a loss", problem.clone());
    }
    Ok((checkup, outages))
}

/// The groups that need a closer look, and what is recorded about their past.
fn find_suspects(
    scope: &Scope<'_>,
    cluster: &mut Cluster,
    checkup: &mut Checkup,
    ledger: &Ledger,
    recorded: &Found,
) -> Result<(BTreeSet<String>, BTreeMap<String, Past>), Error> {
    let now = clock::now();
    let mut suspects = suspects::find(&checkup.facts, now);
    if let Judge::Monitor { well_known, .. } = &scope.query.judge {
        suspects.retain(|group| !well_known.contains(&group.group));
    }
    let left_out = suspects.split_off(suspects.len().min(SUSPECTS_MAX));
    let running_left_out =
        left_out.iter().filter(|group| group.members.is_some_and(|members| members > 0)).count();

    let mut names: BTreeSet<String> = suspects.iter().map(|group| group.group.clone()).collect();
    if scope.query.between.is_some() {
        // Any group may get stuck while the check goes on.
        let room = SUSPECTS_MAX.saturating_sub(names.len());
        names.extend(checkup.facts.groups.iter().take(room).map(|group| group.group.clone()));
    }

    let sources = Sources { ledger, read: now, has_history: !recorded.sources.is_empty() };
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

/// Reads the history, and `__consumer_offsets`. Without a kept history, one pass over that topic serves both.
fn read_logs(scope: &Scope<'_>, cluster: &mut Cluster, checkup: &Checkup) -> Result<(History, Found), Error> {
    let query = scope.query;
    let wanted = Wanted {
        groups: (!scope.groups.is_empty()).then(|| scope.groups.iter().cloned().collect()),
        offsets_log: if query.history.is_zero() {
            OffsetsLog::Never
        } else {
            OffsetsLog::AfterKept(query.history)
        },
        ..Wanted::default()
    };
    let mut found = recorded::load(scope.session, cluster, &wanted)?;
    if query.history.is_zero() {
        return Ok((History::default(), found));
    }
    let retention_ms = checkup.facts.cluster.offsets_retention_ms;
    let mut witness =
        found.sources.is_empty().then(|| Witness::new(retention_ms, clock::now(), recorded::seed()));
    let behind = checkup.facts.groups.iter().filter(|group| group.partitions.iter().any(suspects::has_lag));
    let ledger = Ledger::tracing(behind.map(|group| group.group.clone()));
    // Without a kept history, only the log tells of the groups that are gone, and those may be in any partition.
    let partitions = match checkup.offsets_topic() {
        Some(topic) if witness.is_some() && scope.groups.is_empty() => topic.partitions().collect(),
        _ => checkup.homes(),
    };
    let read = ledger::read_with(
        scope.session,
        cluster,
        &partitions,
        Some(query.history),
        ledger,
        witness.as_mut(),
    )?;
    if let Some(witness) = witness {
        found.history.acknowledgements =
            std::mem::replace(&mut found.history, witness.finish(&read.whole)).acknowledgements;
    }
    Ok((read, found))
}

/// Adds the skips to the facts. Says what the history lacks, and what became of named groups that do not exist.
fn note_history(
    scope: &Scope<'_>,
    cluster: &mut Cluster,
    found: &Found,
    checkup: &mut Checkup,
) -> Result<(), Error> {
    let query = scope.query;
    found.notes.iter().filter(|note| !found.damage.contains(note)).for_each(|note| scope.session.note(note));
    for damage in &found.damage {
        checkup.miss("the history", Reason::other(damage.clone()));
    }
    let is_lack_of_memory =
        |gap: &&Gap| gap.reason == GapReason::Memory && gap.until.plus_ms(SKIP_LASTS_MS) > clock::now();
    if let Some(gap) = found.history.gaps.iter().find(is_lack_of_memory) {
        checkup.miss("the history", Reason::other(format!("the history has a gap; {}", words::gap(gap))));
    }
    if !found.sources.is_empty() && !found.is_current {
        checkup.miss("the history", Reason::other("the history may lack the newest skips and undos"));
    }
    if found.sources.is_empty()
        && found.damage.is_empty()
        && !checkup.facts.groups.is_empty()
        && query.is_for_people
    {
        scope.session.note(
            "found no recorded history, so skipped records show only until compaction; `milepost record` keeps one",
        );
    }
    if !scope.groups.is_empty() {
        past::note_departures(scope.session, &found.history, &checkup.absent);
    }
    let (now, cluster_id) = (clock::now(), cluster.metadata(Some(&[]))?.cluster_id);
    let skips = match events::unconfirmed_skips(scope.session, &found.history, cluster_id.as_deref()) {
        Ok(skips) => skips,
        Err(error) => {
            checkup.miss("snapshots", Reason::other(format!("which resets were confirmed: {error}")));
            found.history.unconfirmed_skips(now, &[])
        }
    };
    let names: Vec<&str> = checkup.facts.groups.iter().map(|group| group.group.as_str()).collect();
    checkup.facts.cluster.blindness = found.blindness(&names, now);
    checkup.facts.cluster.is_disk_full = found.is_disk_full;
    let (unverified, skips): (Vec<_>, Vec<_>) =
        skips.into_iter().partition(|skip| skip.evidence == Evidence::Unverified);
    note_unverified(found, &unverified, &FixFlags::of_cluster(scope.session), checkup);
    if query.is_for_people && matches!(found.sources.first(), Some(Source::Folder(_) | Source::Topic(_))) {
        scope.session.note("a recorder sees no fetches, so a consumer that seeks forward leaves no finding");
    }
    Ok(checkup.note_skips(cluster, &skips)?)
}

/// Adds the offsets that groups have lost, also for groups that no longer exist, and the moves that a renewal has overwritten.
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

    let remedies = [
        (Doubt::SharedClient, "give the consumers of each group a client.id of their own"),
        (
            Doubt::ReaderWithoutGroup,
            "give a group.id to the client that reads the same partitions without one",
        ),
    ];
    let remedies: Vec<&str> = remedies
        .into_iter()
        .filter(|(doubt, _)| unchecked.iter().any(|(_, other)| other == doubt))
        .map(|(_, remedy)| remedy)
        .collect();
    let message = format!(
        "skips of {}, because the server cannot tell who was given the records; {}",
        few(unchecked.iter().map(|(group, _)| group.as_str())),
        remedies.join(", and ")
    );
    checkup.miss("the history", Reason::other(message));
}

/// Names what may be a skip, but looks like ordinary use.
fn note_unverified(found: &Found, skips: &[Skip<'_>], flags: &FixFlags, checkup: &mut Checkup) {
    let names: BTreeSet<&str> = checkup.facts.groups.iter().map(|group| group.group.as_str()).collect();
    let noisy = found
        .history
        .gaps
        .iter()
        .filter(|gap| gap.until.plus_ms(SKIP_LASTS_MS) > clock::now())
        .filter_map(|gap| gap.group.as_deref());
    let noisy: BTreeSet<&str> = noisy.filter(|group| names.contains(group)).collect();
    // A single offset is most likely the marker of a transaction.
    let skips: Vec<_> =
        skips.iter().filter(|skip| names.contains(&*skip.event.group) && skip.count() > 1).collect();
    if !noisy.is_empty() {
        checkup.miss(
            "the history",
            Reason::other(format!("some events of {}: there were too many to keep", few(noisy))),
        );
    }
    for of_group in skips.chunk_by(|one, next| one.event.group == next.event.group).take(UNVERIFIED_MAX) {
        let Some(Skip { event, place, offsets, .. }) = of_group.iter().rev().max_by_key(|skip| skip.count())
        else {
            continue;
        };
        let more = match of_group.len() - 1 {
            0 => String::new(),
            more => format!(" and {}", counted(more, "other range")),
        };
        let (group, first, last) = (shown_name(&event.group), offsets.start, offsets.end.plus(-1));
        let read = Command::new("consume", &[&place.topic]).with("--partition", place.partition.to_string());
        let read = read.with("--from", first.to_string()).with("--until", offsets.end.to_string());
        let message = format!(
            "whether {group} has read the offsets {first} to {last} of {place}{more}; see {}; `{}` prints them",
            words::headline(event),
            flags.command(&read)
        );
        checkup.miss(&event.group, Reason::other(message));
    }
    let groups = skips.chunk_by(|one, next| one.event.group == next.event.group).count();
    if groups > UNVERIFIED_MAX {
        checkup.miss(
            "the history",
            Reason::other(format!(
                "the same for {}; name one to see its offsets",
                counted(groups - UNVERIFIED_MAX, "other group")
            )),
        );
    }
}
