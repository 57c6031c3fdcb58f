//! Finds out whether a skip has taken a group to the ends of its logs.
//!
//! The history decides. A consumer's permissions give none that is current, and then the polls of the wait
//! add what they have seen: a tool can commit only while the group has no members, or in a live move.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use milepost_client::groups::GroupDescription;
use milepost_client::{Cluster, TopicPartition, record_counts};
use milepost_history::{Certainty, EventKind, Fate, Members, Skip, Step, Timeline, Timelines};
use milepost_kafka_admin::collect::{self, Gathered, Needs};
use milepost_kafka_admin::recorded::words;
use milepost_kafka_admin::{counted, shown_name};
use milepost_model::Offset;

use super::goal::{Goal, Goals};
use crate::recorded::{self, Found, Reach, past};
use crate::{Error, Session};

/// A milepost server records a commit a moment after it has answered it.
const HISTORY_TIMEOUT: Duration = Duration::from_secs(30);
const HISTORY_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Who is in a group at a poll.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Company {
    Consumers,
    /// Another command of milepost pauses the group.
    Guest,
    /// The group had members, and has none.
    Stopped,
    /// The group never had members, as if its consumers use `assign()`.
    NeverJoined,
    /// The poll has failed.
    Unknown,
}

impl Company {
    pub(super) fn of(description: &GroupDescription) -> Self {
        if description.guest().is_some() {
            Self::Guest
        } else if !description.members.is_empty() {
            Self::Consumers
        } else if description.protocol_type.is_empty() {
            Self::NeverJoined
        } else {
            Self::Stopped
        }
    }

    /// Says why a tool may have made the commits between this poll and the next.
    pub(super) fn doubt_until(self, next: Self) -> Option<&'static str> {
        match (self, next) {
            (Self::Guest, _) | (_, Self::Guest) => Some("a commit while milepost paused the group"),
            (Self::Stopped, Self::Stopped) => Some("a commit while the group had no members"),
            _ => None,
        }
    }

    /// The end of a sentence about a group that is behind.
    pub(super) const fn remark(self) -> &'static str {
        match self {
            Self::Guest => "; the group is paused",
            Self::Stopped | Self::NeverJoined => "; the group has no members",
            Self::Unknown => "; the cluster does not answer",
            Self::Consumers => "",
        }
    }
}

/// Offsets that the group may not have read.
struct Passed {
    offsets: Range<Offset>,
    cause: String,
    is_certain: bool,
}

impl Passed {
    /// Returns `None` for a skip without evidence, which ordinary reading explains too.
    fn of(skip: &Skip<'_>) -> Option<Self> {
        if skip.evidence == Certainty::Unverified {
            return None;
        }
        let is_certain = skip.evidence == Certainty::Certain && !skip.is_bound;
        Some(Self { offsets: skip.offsets.clone(), cause: words::headline(skip.event), is_certain })
    }

    fn sentence(&self) -> String {
        let verb = if self.is_certain { "skipped" } else { "may have skipped" };
        format!(
            "the group {verb} offsets {} to {} with {}",
            self.offsets.start,
            self.offsets.end.plus(-1),
            self.cause
        )
    }
}

/// Returns the partitions in which the group has not read its way to the end, each with the reason.
pub(super) fn find(
    session: &Session,
    cluster: &mut Cluster,
    group: &str,
    goals: &Goals,
) -> Result<BTreeMap<TopicPartition, String>, Error> {
    let now = collect::gather(cluster, &Needs { groups: &[group], ..Needs::default() })?;
    let found = load_history(session, cluster, group)?;
    let timelines = found.timelines(now.group(group));
    let open_skips = found.unconfirmed_skips(session.clock.now())?;

    let mut reasons = BTreeMap::new();
    let mut suspects = Vec::new();
    for (partition, goal) in goals {
        // A history from `__consumer_offsets` takes a jump to the start of the log for reading.
        let doubt =
            goal.deleted.as_ref().map(|offsets| deleted(offsets, "and the group may not have read them"));
        if let Some(reason) = lost_its_log(&now, partition, goal).or(doubt) {
            reasons.insert(partition.clone(), reason);
            continue;
        }
        let mut passed =
            timelines.get(partition).map(|timeline| in_history(timeline, goal)).unwrap_or_default();
        // The group may have got to the end just before the wait began.
        let is_to_end =
            |skip: &&Skip<'_>| skip.partition == partition && Some(skip.offsets.end) == goal.position;
        passed.extend(open_skips.iter().filter(is_to_end).filter_map(Passed::of));
        if let Some(offsets) = goal.jump.clone() {
            let cause = "a commit from before the log's start to its end".to_owned();
            passed.push(Passed { offsets, cause, is_certain: false });
        }
        if !found.is_current() {
            for (offsets, cause) in &goal.doubts {
                passed.push(Passed {
                    offsets: offsets.clone(),
                    cause: (*cause).to_owned(),
                    is_certain: false,
                });
            }
        }
        suspects.extend(passed.into_iter().map(|passed| (partition, passed)));
    }

    // A move over markers alone has skipped nothing.
    let ranges: Vec<_> =
        suspects.iter().map(|(partition, passed)| ((*partition).clone(), passed.offsets.clone())).collect();
    for ((partition, passed), count) in
        suspects.into_iter().zip(record_counts::in_ranges(cluster, &ranges, 0)?)
    {
        if count != Some(0) {
            reasons.entry(partition.clone()).or_insert_with(|| passed.sentence());
        }
    }

    if reasons.is_empty() {
        note_unread(session, group, goals, &timelines);
    }
    Ok(reasons)
}

/// Tells of records that a group which has caught up may not have read, by somebody's choice.
fn note_unread(session: &Session, group: &str, goals: &Goals, timelines: &Timelines<'_>) {
    let group = shown_name(group);
    let is_unbegun = |goal: &&Goal| goal.first.is_none() && goal.log_start < goal.records_end;
    let unbegun_count = goals.values().filter(is_unbegun).count();
    if unbegun_count > 0 {
        let partitions = counted(unbegun_count, "partition");
        session.note(&format!(
            "{group}: the group had no offset in {partitions}, and its first commit does not show where it began"
        ));
    }

    for (partition, goal) in goals {
        let skips = timelines.get(partition).map(Timeline::skips).unwrap_or_default();
        let to_end = skips.iter().find(|skip| Some(skip.offsets.end) == goal.position);
        if let Some(passed) = to_end.and_then(Passed::of)
            && goal.awaited().is_empty()
        {
            session.note(&format!("{group} {partition}: before the wait, {}", passed.sentence()));
            return;
        }
    }
}

/// Names the first of the partitions that [`find`] has returned.
pub(super) fn error(group: &str, reasons: &BTreeMap<TopicPartition, String>) -> Option<Error> {
    let (partition, reason) = reasons.first_key_value()?;
    let others = match reasons.len() - 1 {
        0 => String::new(),
        count => format!(", and likewise in {}", counted(count, "more partition")),
    };
    Some(Error::Failed(format!("{} {partition}: {reason}{others}", shown_name(group))))
}

/// Reads the history up to the group's last commit, as far as this user can get one.
fn load_history(session: &Session, cluster: &mut Cluster, group: &str) -> Result<Found, Error> {
    let begun = session.clock.instant();
    loop {
        let found = recorded::load(session, cluster, &past::want_events(group))?;
        let is_behind = !found.is_current() && found.ends(Reach::ServerBehind);
        if !is_behind || session.clock.since(begun) >= HISTORY_TIMEOUT {
            for note in &found.notes {
                session.note(note);
            }
            return Ok(found);
        }
        cluster.pause(HISTORY_POLL_INTERVAL)?;
    }
}

/// Says why the group cannot have read the log that the wait began with, if that is so.
fn lost_its_log(now: &Gathered, partition: &TopicPartition, goal: &Goal) -> Option<String> {
    let topic_id = now.metadata.topic(&partition.topic).and_then(|topic| topic.id);
    if goal.topic_id.zip(topic_id).is_some_and(|(before, after)| before != after) {
        return Some("the topic was recreated".to_owned());
    }
    let log = now.log(partition).ok()?;
    if let Some(offsets) = goal.deleted_before(log.start.offset) {
        return Some(deleted(&offsets, "and the group has not committed them"));
    }
    let log_end = log.end.offset;
    let position = goal.position?;
    if position > log_end {
        return Some(format!("the committed offset {position} is beyond the log end {log_end}"));
    }
    None
}

fn deleted(offsets: &Range<Offset>, consequence: &str) -> String {
    format!("offsets {} to {} were deleted, {consequence}", offsets.start, offsets.end.plus(-1))
}

/// Returns the awaited offsets that the group has passed without reading them.
fn in_history(timeline: &Timeline<'_>, goal: &Goal) -> Vec<Passed> {
    let awaited = goal.awaited();
    let mut passed: Vec<Passed> = timeline.skips().iter().filter_map(Passed::of).collect();

    // A first commit matters only if it can have come during the wait, which needs a time without an offset.
    let has_removal = timeline.steps.iter().any(|step| step.event.kind.is_removal());
    let may_begin_during_wait = goal.first.is_none() || has_removal;
    if may_begin_during_wait {
        for offsets in timeline.ranges().select(&awaited, |fate| fate == Fate::BeforeBeginning) {
            // After a removal, a consumer may have begun anew at the start of the log.
            passed.push(Passed { offsets, cause: "its first commit".to_owned(), is_certain: !has_removal });
        }
    }

    // The history has no skip of records that were read before a rewind, but the wait is for their replay. A
    // move forward counts up to the lowest offset to which the group has gone back since.
    let mut lowest_since = awaited.end;
    let mut is_removed_since = false;
    for step in timeline.steps.iter().rev() {
        is_removed_since |= step.event.kind.is_removal();
        let Some(to) = step.to else { continue };
        // For the history, a first offset is the group's own choice, even if a tool has set it.
        if may_begin_during_wait && step.from.is_none() && is_by_tool(step) && !is_removed_since {
            let offsets = awaited.start..to.min(lowest_since);
            passed.push(Passed { offsets, cause: words::headline(step.event), is_certain: false });
        }
        if let (Some(from), Some(claim)) = (step.from, step.claim)
            && step.is_forward()
        {
            let skip = Skip::claimed(step, from..to.min(lowest_since), claim.verdict);
            passed.extend(skip.as_ref().and_then(Passed::of));
        }
        lowest_since = lowest_since.min(to).min(step.from.unwrap_or(to));
    }

    passed.retain_mut(|Passed { offsets, .. }| {
        *offsets = offsets.start.max(awaited.start)..offsets.end.min(awaited.end);
        !offsets.is_empty()
    });
    passed
}

/// In a group that never had members, the commits of a job with `assign()` look like resets too.
fn is_by_tool(step: &Step<'_>) -> bool {
    match step.event.kind {
        EventKind::Reset => step.is_ours() || step.event.members != Members::Never,
        EventKind::Start => step.is_ours(),
        _ => false,
    }
}
