//! What several commands take from the history: the events of a group, its position at a time, and when it
//! went.

use std::collections::{BTreeMap, BTreeSet};

use milepost_client::Cluster;
use milepost_history::{Event, EventId, EventKind, History, Step, Timeline, Timelines, TopicPartition};
use milepost_kafka_admin::collect::Gathered;
use milepost_kafka_admin::recorded::past::{self, Density};
use milepost_kafka_admin::recorded::{Earlier, choice, removed, uncommitted, undo, words};
use milepost_kafka_admin::target::{PastTarget, write_time};
use milepost_kafka_admin::{GroupFacts, Logs, Reason, TopicFilter, counted, gather, shown_name};
use milepost_model::Timestamp;

use super::{Found, HistoryOrigin, OffsetsLog, Reach, Wanted};
use crate::{Code, Error, Remark, Session, quote};

/// For how long after a time samples are read. The next sample tells how exact a position is.
const COARSE_AFTER_MS: i64 = 2 * 3_600_000;
const FINE_AFTER_MS: i64 = 15 * 60_000;

const NO_HISTORY: &str = "found no history of this cluster; `milepost record` keeps one";
const MAY_LACK_NEWEST: &str = "the history may lack the newest events";
/// The most events that are not checked, and whose undo a command offers.
const OFFERS_MAX: usize = 3;

/// Returns the request for all events of one group.
pub(crate) fn want_events(group: &str) -> Wanted {
    let groups = Some([group.to_owned()].into());
    Wanted { groups, offsets_log: OffsetsLog::IfNeeded, ..Wanted::default() }
}

/// The error of a command that has got no history. A recorder is no help if the server has one of its own.
fn no_history(found: &Found) -> Error {
    let message = if found.ends(Reach::ServerFailed) { "cannot read the history now" } else { NO_HISTORY };
    Error::Failed(message.to_owned())
}

/// Reads the history for a command that cannot work without one, and says what it lacks.
pub(crate) fn load(session: &Session, cluster: &mut Cluster, wanted: &Wanted) -> Result<Found, Error> {
    let found = super::load(session, cluster, wanted)?;
    for note in &found.notes {
        session.note(note);
    }

    if !found.is_current() && found.sources.is_empty() {
        if found.ends(Reach::LogHidden) {
            session.note("the cluster does not let this user read __consumer_offsets");
        }
        return Err(no_history(&found));
    }

    note_limits(session, &found);
    Ok(found)
}

/// Reads the events of a group, with their partitions that had no offset. It takes the recorder's polls alone
/// if only those have the event `id`.
pub(crate) fn load_events(
    session: &Session,
    cluster: &mut Cluster,
    group: &str,
    id: Option<EventId>,
) -> Result<Found, Error> {
    let mut found = load(session, cluster, &want_events(group))?;
    let named = found.history.events.iter().find(|event| Some(event.id()) == id).map(|event| event.kind);
    if id.is_some()
        && named.is_none()
        && let Some(polls) = load_replaced_polls(session, cluster, &found, group)?
    {
        return Ok(polls);
    }
    // A first commit that somebody names must stay an event of its own.
    if named != Some(EventKind::Start) {
        uncommitted::add_to(cluster, &mut found.history)?;
    }
    Ok(found)
}

/// Reads the polls that `__consumer_offsets` has replaced in `found`. Alerts and other users still see those.
pub(super) fn load_replaced_polls(
    session: &Session,
    cluster: &mut Cluster,
    found: &Found,
    group: &str,
) -> Result<Option<Found>, Error> {
    if !found.history.is_polled || !found.sources.contains(&HistoryOrigin::OffsetsLog) {
        return Ok(None);
    }
    let wanted = Wanted { offsets_log: OffsetsLog::Never, ..want_events(group) };
    let mut polls = super::load(session, cluster, &wanted)?;
    uncommitted::add_to(cluster, &mut polls.history)?;
    Ok(Some(polls))
}

fn note_limits(session: &Session, found: &Found) {
    if found.is_local() {
        session.detail(
            "the history has only the changes that milepost has made or seen on this machine; \
             for all others, run `milepost record`, or allow Read on the topic __consumer_offsets",
        );
    } else if !found.is_followed_lately(session.clock.now()) {
        session.note(MAY_LACK_NEWEST);
    } else if found.history.is_polled {
        session.detail(
            "the recorder polls, so it misses what is taken back between two polls, and can take a reset during a short stop for reading",
        );
    } else if !found.is_current() {
        session.detail(MAY_LACK_NEWEST);
    }
}

/// Fails if the server has not recorded the newest commits yet, and no other source has them. A change that
/// acts on the last event would otherwise take an earlier one, and leave the newest skip as it is.
pub(crate) fn require_last_event(found: &Found, group: &str) -> Result<(), Error> {
    if found.is_current() || !found.ends(Reach::ServerBehind) {
        return Ok(());
    }
    Err(Error::Failed(format!(
        "{}: the server's history may lack the last change; try again in a moment",
        shown_name(group)
    )))
}

/// Reports the last gap in the history of a group that ends after `time`, or any last gap without a time.
/// The gap may hide the event that the user means.
pub(crate) fn note_gap_after(session: &Session, history: &History, group: &str, time: Option<Timestamp>) {
    let later_gaps = history.gaps_of(group).filter(|gap| time.is_none_or(|time| gap.until > time));
    let Some(gap) = later_gaps.last() else { return };

    let group = shown_name(group);
    let until = write_time(gap.end_at(session.clock.now()));
    session.note(&format!("{group}: the history has a gap until {until}; {}", words::gap(gap)));
}

/// The target `position@TIME`, with the history that it needs.
pub struct Past {
    target: PastTarget,
    history: History,
    density: Density,
    /// The target's group, unless each group goes to its own past.
    other_group: Option<GroupFacts>,
}

impl Past {
    /// Reads the history of the target's group, or else of the groups that are moved.
    pub fn load(
        session: &Session,
        cluster: &mut Cluster,
        target: &PastTarget,
        moved: &[String],
    ) -> Result<Self, Error> {
        let time = target.time;
        if time > session.clock.now() {
            return Err(Error::Usage(format!("{} is in the future; use an earlier time", write_time(time))));
        }

        let groups: BTreeSet<String> = match &target.group {
            Some(group) => BTreeSet::from([group.clone()]),
            None => moved.iter().cloned().collect(),
        };
        let is_single_group = groups.len() == 1;
        let wanted = Wanted {
            groups: Some(groups),
            coarse: Some(time..time.plus_ms(COARSE_AFTER_MS)),
            fine: Some(time..time.plus_ms(FINE_AFTER_MS)),
            offsets_log: OffsetsLog::IfNeeded,
            ..Wanted::default()
        };
        let found = load(session, cluster, &wanted)?;
        let reaches_time = found.is_current() || found.history.through.is_some_and(|through| through >= time);
        if found.is_local() {
            return Err(no_history(&found));
        }
        if !reaches_time {
            let time = write_time(time);
            return Err(Error::Failed(format!("the history ends before {time}; use an earlier time")));
        }

        // `__consumer_offsets` has each commit, while the other sources have only samples of them.
        let has_every_commit = is_single_group && found.sources == [HistoryOrigin::OffsetsLog];
        let density = if has_every_commit { Density::EveryCommit } else { Density::Sampled };
        let other_group = target.group.as_ref().map(|name| gather::group(cluster, name)).transpose()?;
        Ok(Self { target: target.clone(), history: found.history, density, other_group })
    }

    /// Returns the topics in which the history has positions of these groups, or of the target's own.
    pub fn topics<'a>(&'a self, moved: &'a [String]) -> impl Iterator<Item = &'a str> {
        let points = moved.iter().chain(&self.target.group).flat_map(|group| self.history.points_of(group));
        points.map(|(partition, _)| &*partition.topic)
    }

    /// Returns the positions to which the group `moved` goes, and says in notes how exact they are. The inner
    /// error means that the history has no position for this group, and leaves the other groups of the
    /// command alone.
    pub fn positions(
        &self,
        session: &Session,
        cluster: &mut Cluster,
        gathered: &Gathered,
        moved: &GroupFacts,
        topics: &[TopicFilter],
    ) -> Result<Result<Earlier, Reason>, Error> {
        if let Some(other) = &self.other_group {
            return self.positions_of(session, cluster, other, topics, &Logs::new());
        }
        // As with other targets, only `--topic` moves the partitions in which the group has never committed.
        let mut named_logs = BTreeMap::new();
        if !topics.is_empty() {
            match gather::scope_in(&gathered.metadata, topics) {
                Ok(named) => named_logs = gathered.logs_of(&named),
                Err(why) => return Ok(Err(why)),
            }
        }
        self.positions_of(session, cluster, moved, topics, &named_logs)
    }

    /// As [`Past::positions`], for a target that names its group.
    pub fn named_positions(
        &self,
        session: &Session,
        cluster: &mut Cluster,
        topics: &[TopicFilter],
    ) -> Result<Earlier, Error> {
        let group = self.other_group.as_ref().expect("the target names a group");
        Ok(self.positions_of(session, cluster, group, topics, &Logs::new())??)
    }

    fn positions_of(
        &self,
        session: &Session,
        cluster: &mut Cluster,
        group: &GroupFacts,
        topics: &[TopicFilter],
        named_logs: &Logs,
    ) -> Result<Result<Earlier, Reason>, Error> {
        let (mut earlier, exactness) =
            past::positions(&self.history, self.density, (group, self.target.time), topics, named_logs);
        if earlier.partitions().next().is_none() {
            let in_topics = if topics.is_empty() { "" } else { " in these topics" };
            let group = shown_name(&group.group);
            return Ok(Err(Reason::other(format!(
                "{group}: the history has no position of this group{in_topics}"
            ))));
        }

        for note in &exactness.notes {
            session.note(note);
        }
        if let Some(gap) = exactness.gap {
            session.warn(Remark::manual(Code::HistoryGap, gap, "choose an earlier time to be sure"));
        }
        earlier.check_topics(cluster)?;
        Ok(Ok(earlier))
    }
}

/// Says when groups that do not exist have gone, if a history knows. It reads `__consumer_offsets` for that
/// only if a person reads the output.
pub(crate) fn explain_absence(
    session: &Session,
    cluster: &mut Cluster,
    groups: &BTreeSet<String>,
    is_for_people: bool,
) -> Result<(), Error> {
    if groups.is_empty() {
        return Ok(());
    }
    let offsets_log = if is_for_people { OffsetsLog::IfNeeded } else { OffsetsLog::Never };
    let wanted = Wanted { groups: Some(groups.clone()), offsets_log, ..Wanted::default() };
    match super::load(session, cluster, &wanted) {
        Ok(found) => note_departures(session, &found.history, groups),
        // The explanation is only an extra, so its failure must not replace the command's own result.
        Err(Error::Failed(why) | Error::Unreachable(why)) => session.note(&why),
        Err(other) => return Err(other),
    }
    Ok(())
}

/// Says when these groups lost their offsets, and how to get them back.
pub(crate) fn note_departures(session: &Session, history: &History, groups: &BTreeSet<String>) {
    let mut sentences = Vec::new();
    for group in groups {
        let Some(event) = removed::departure(history, group) else { continue };
        let had_offsets = event.moves.iter().any(|moved| moved.before.is_some());
        // The offsets of a deleted topic cannot be restored.
        let advice = if had_offsets && event.kind != EventKind::TopicDeletion {
            let repeats = undo::repeats_since_poll(event).unwrap_or_else(|| "no record".to_owned());
            format!(
                "; to get its offsets back, which repeats {repeats}: {}",
                undo_command(session, event, None, false)
            )
        } else {
            String::new()
        };
        sentences.push(format!(
            "{}: the group went with {}{advice}",
            shown_name(group),
            words::headline(event)
        ));
    }
    session.note_few(&sentences);
}

/// Offers the offsets from before the last stops of a polled group that are not checked.
pub(crate) fn offer_stops(session: &Session, found: &Found, group: &GroupFacts) {
    let timelines = found.timelines(group);
    let mut stops = choice::unchecked_steps(&timelines, &[]);
    stops.retain(|step| step.is_stop);
    offer(session, group, &timelines, &stops);
}

/// Prints the undo for the first few events of these steps, which are not checked.
pub(crate) fn offer(session: &Session, group: &GroupFacts, timelines: &Timelines<'_>, steps: &[Step<'_>]) {
    let mut ids = BTreeSet::new();
    let events = steps.iter().map(|step| step.event);
    let events: Vec<_> = events.filter(|event| ids.insert(event.id())).collect();
    for event in events.iter().take(OFFERS_MAX) {
        session.note(&format!(
            "{}: milepost cannot tell whether {} was reading ({}); if it was a reset, {}",
            shown_name(&group.group),
            words::headline(event),
            words::what(event),
            undo_advice(session, timelines, event, group.has_members())
        ));
    }
    if events.len() > OFFERS_MAX {
        session.note(&format!(
            "{}: the same holds for {}, which `milepost group history` lists",
            shown_name(&group.group),
            counted(events.len() - OFFERS_MAX, "earlier event")
        ));
    }
}

/// Returns the end of a sentence that advises the undo of an event, with the records that it repeats.
pub(crate) fn undo_advice(
    session: &Session,
    timelines: &Timelines<'_>,
    event: &Event,
    has_members: bool,
) -> String {
    let command = undo_command(session, event, None, has_members);
    format!("undo it, which repeats {}; run: {command}", undo_repeats(timelines.values(), event))
}

/// Says which records the group gets a second time after the undo of an event.
pub(crate) fn undo_repeats<'a>(
    timelines: impl IntoIterator<Item = &'a Timeline<'a>>,
    event: &Event,
) -> String {
    undo::repeats_since_poll(event).unwrap_or_else(|| match undo::repeats(timelines, event) {
        0 => "no record".to_owned(),
        count => format!("up to {}", counted(count, "record")),
    })
}

/// Returns the command line that undoes an event, in one partition or in all.
pub(crate) fn undo_command(
    session: &Session,
    event: &Event,
    only: Option<&TopicPartition>,
    has_members: bool,
) -> String {
    let topic = only.map(|partition| quote::flag("--topic", &partition.to_string())).unwrap_or_default();
    let live = if has_members { " --live" } else { "" };
    let flags =
        format!(" --event {}{topic}{live}{}{}", event.id(), session.history_flag(), session.cluster_flags());
    quote::command("group undo", [&*event.group], &flags)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::Notes;
    use crate::environment::Environment;

    #[test]
    fn a_brief_output_tells_of_a_silent_recorder_that_polls() {
        let notes = Arc::new(Notes::default());
        let mut session = Session::new(Environment::default(), notes.clone());
        session.is_brief = true;
        let mut found = Found { sources: vec![HistoryOrigin::Topic("past".into())], ..Found::default() };
        found.history.is_polled = true;
        found.history.through = Some(Timestamp(0));

        note_limits(&session, &found);
        assert_eq!(notes.take(), [MAY_LACK_NEWEST]);
    }

    #[test]
    fn the_last_event_is_unknown_while_the_server_is_behind_and_no_other_source_has_the_rest() {
        let allows = |reaches: &[Reach]| {
            require_last_event(&Found { reaches: reaches.to_vec(), ..Found::default() }, "g").is_ok()
        };
        assert!(!allows(&[Reach::ServerBehind]));
        assert!(allows(&[Reach::ServerBehind, Reach::Present]) && allows(&[]));
    }
}
