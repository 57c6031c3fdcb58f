//! Asks the history whether a skip has taken a group to the ends of its logs. Its table of claims decides,
//! and the wait adds no evidence of its own.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use milepost_client::{Cluster, TopicPartition, record_counts};
use milepost_history::{Certainty, Fate, Timeline};
use milepost_kafka_admin::collect::{self, Gathered, Needs};
use milepost_kafka_admin::recorded::words;
use milepost_model::Offset;

use super::Awaited;
use super::goal::Goal;
use crate::recorded::{self, Found, OffsetsLog, Reach, Wanted};
use crate::{Error, Session};

/// A milepost server records a commit a moment after it has answered it.
const HISTORY_TIMEOUT: Duration = Duration::from_secs(30);
const HISTORY_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Offsets that a group may not have read.
struct Passed {
    offsets: Range<Offset>,
    cause: String,
    is_certain: bool,
}

impl Passed {
    fn sentence(&self) -> String {
        let verb = if self.is_certain { "skipped" } else { "may have skipped" };
        let Range { start, end } = self.offsets;
        format!("the group {verb} offsets {start} to {} with {}", end.plus(-1), self.cause)
    }
}

/// Notes for each group the partitions in which it has not read its way to the end.
pub(super) fn find(
    session: &Session,
    cluster: &mut Cluster,
    groups: &mut [&mut Awaited],
) -> Result<(), Error> {
    let names: Vec<&str> = groups.iter().map(|group| group.name.as_str()).collect();
    let now = collect::gather(cluster, &Needs { groups: &names, ..Needs::default() })?;
    let found = load_history(session, cluster, &names)?;

    let mut suspects = Vec::new();
    for (index, group) in groups.iter_mut().enumerate() {
        let timelines = found.timelines(now.group(&group.name));
        let mut skipped = BTreeMap::new();
        for (partition, goal) in &group.goals {
            if let Some(reason) = other_log(&now, partition, goal) {
                skipped.insert(partition.clone(), reason);
            } else if let Some(timeline) = timelines.get(partition) {
                let passed = in_history(timeline, goal);
                suspects.extend(passed.into_iter().map(|passed| (index, partition.clone(), passed)));
            }
        }
        group.skipped = skipped;
    }

    // A move over markers alone has skipped nothing.
    let ranges: Vec<_> =
        suspects.iter().map(|(_, partition, passed)| (partition.clone(), passed.offsets.clone())).collect();
    let counts = record_counts::in_ranges(cluster, &ranges, 0)?;
    for ((index, partition, passed), count) in suspects.into_iter().zip(counts) {
        if count != Some(0) {
            groups[index].skipped.entry(partition).or_insert_with(|| passed.sentence());
        }
    }
    Ok(())
}

/// Reads the history up to the groups' last commits, as far as this user can get one.
fn load_history(session: &Session, cluster: &mut Cluster, names: &[&str]) -> Result<Found, Error> {
    let groups = Some(names.iter().map(|&name| name.to_owned()).collect());
    let wanted = Wanted { groups, offsets_log: OffsetsLog::IfNeeded, ..Wanted::default() };
    let begun = session.clock.instant();
    loop {
        let found = recorded::load(session, cluster, &wanted)?;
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

/// Says why the group's offset is not one of the log that the wait began with, if that is so.
fn other_log(now: &Gathered, partition: &TopicPartition, goal: &Goal) -> Option<String> {
    let topic_id = now.metadata.topic(&partition.topic).and_then(|topic| topic.id);
    if goal.topic_id.zip(topic_id).is_some_and(|(before, after)| before != after) {
        return Some("the topic was recreated".to_owned());
    }
    let log_end = now.log(partition).ok()?.end.offset;
    let position = goal.position?;
    if position > log_end {
        return Some(format!("the committed offset {position} is beyond the log end {log_end}"));
    }
    None
}

/// Returns the awaited offsets that the group has passed without reading them.
fn in_history(timeline: &Timeline<'_>, goal: &Goal) -> Vec<Passed> {
    let awaited = goal.awaited();
    let mut passed = Vec::new();
    // Ordinary reading explains a step without evidence too.
    for skip in timeline.skips().iter().filter(|skip| skip.evidence != Certainty::Unverified) {
        passed.push(Passed {
            offsets: skip.offsets.start.max(awaited.start)..skip.offsets.end.min(awaited.end),
            cause: words::headline(skip.event),
            is_certain: skip.evidence == Certainty::Certain && !skip.is_bound,
        });
    }

    // After a removal, a consumer may have begun anew at the start of the log.
    let has_removal = timeline.steps.iter().any(|step| step.event.kind.is_removal());
    if goal.first.is_none() && !has_removal {
        for offsets in timeline.ranges().select(&awaited, |fate| fate == Fate::BeforeBeginning) {
            passed.push(Passed { offsets, cause: "its first commit".to_owned(), is_certain: true });
        }
    }
    passed.retain(|passed| !passed.offsets.is_empty());
    passed
}
