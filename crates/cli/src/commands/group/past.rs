//! What several commands take from the history: the events of a group, its position at a time, and when it went.

use std::collections::BTreeSet;
use std::time::Duration;

use milepost_admin::recorded::past::{self, Density};
use milepost_admin::recorded::{Earlier, removed, words};
use milepost_admin::target::{PastTarget, write_time};
use milepost_admin::{Reason, TopicFilter, gather, shown_name};
use milepost_client::Cluster;
use milepost_history::{EventKind, History};
use milepost_model::Timestamp;

use super::undo;
use crate::clock;
use crate::cluster_flags::ClusterFlags;
use crate::failure::{Failure, say, say_few};
use crate::recorded::{Found, OffsetsLog, RecordedFlags, Source, Wanted};

/// For how long after a time samples are read. The next sample tells how exact a position is.
const COARSE_AFTER_MS: i64 = 2 * 3_600_000;
const FINE_AFTER_MS: i64 = 15 * 60_000;
/// For how long a command reads `__consumer_offsets` only to explain a missing group.
const EXPLAINING: Duration = Duration::from_secs(2);

/// All events of a group.
pub(super) fn events_of(group: &str) -> Wanted {
    let groups = Some([group.to_owned()].into());
    Wanted { groups, offsets_log: OffsetsLog::IfNeeded(None), ..Wanted::default() }
}

/// Reads the history for a command that cannot work without one, and says what it lacks.
pub(super) fn load(
    cluster: &mut Cluster,
    recorded: &RecordedFlags,
    flags: &ClusterFlags,
    wanted: &Wanted,
) -> Result<Found, Failure> {
    let found = recorded.load(cluster, flags, wanted)?;
    found.notes.iter().for_each(|note| say(note));
    match (found.is_current, found.sources.is_empty()) {
        (true, _) => {}
        (false, true) => {
            return Err(Failure::Failed(
                "found no history of this cluster; `milepost record` keeps one".to_owned(),
            ));
        }
        (false, false) => say("the history may lack the newest events"),
    }
    Ok(found)
}

/// Says the last gap of a group, if it ends after this time. It may hide the event that the user means.
pub(super) fn say_gap_after(history: &History, group: &str, time: Option<Timestamp>) {
    if let Some(gap) = history.gaps_of(group).filter(|gap| Some(gap.until) > time).last() {
        let (group, until) = (shown_name(group), write_time(gap.until));
        say(&format!("{group}: the history has a gap until {until}; {}", words::gap(gap)));
    }
}

/// The target `position@TIME`, with the history that it needs.
pub(in crate::commands) struct Past {
    target: PastTarget,
    history: History,
    density: Density,
}

impl Past {
    /// Reads the history of the target's group, or else of the groups that are moved.
    pub(in crate::commands) fn load(
        cluster: &mut Cluster,
        (recorded, flags): (&RecordedFlags, &ClusterFlags),
        target: &PastTarget,
        moved: &[String],
    ) -> Result<Self, Failure> {
        let time = target.time;
        if time > clock::now() {
            return Err(Failure::Usage(format!(
                "{} is in the future; use an earlier time",
                write_time(time)
            )));
        }
        let groups: BTreeSet<String> =
            target.group.as_ref().map_or(moved, std::slice::from_ref).iter().cloned().collect();
        let is_one = groups.len() == 1;
        let wanted = Wanted {
            groups: Some(groups),
            coarse: Some(time..time.plus_ms(COARSE_AFTER_MS)),
            fine: Some(time..time.plus_ms(FINE_AFTER_MS)),
            offsets_log: OffsetsLog::IfNeeded(None),
            ..Wanted::default()
        };
        let found = load(cluster, recorded, flags, &wanted)?;
        if !found.is_current && found.history.through < Some(time) {
            let time = write_time(time);
            return Err(Failure::Failed(format!("the history ends before {time}; use an earlier time")));
        }
        let has_all = is_one && found.sources == [Source::OffsetsLog];
        let density = if has_all { Density::EveryCommit } else { Density::Sampled };
        Ok(Self { target: target.clone(), history: found.history, density })
    }

    /// The positions for a group that is moved, or the reason if there are none. Says how exact they are.
    pub(in crate::commands) fn positions(
        &self,
        cluster: &mut Cluster,
        moved: &str,
        topics: &[TopicFilter],
    ) -> Result<Result<Earlier, Reason>, Failure> {
        let group = gather::group(cluster, self.target.group.as_deref().unwrap_or(moved))?;
        let (mut earlier, says) =
            past::positions(&self.history, self.density, (&group, self.target.time), topics);
        if earlier.partitions().next().is_none() {
            let of_these = if topics.is_empty() { "" } else { " in these topics" };
            let group = shown_name(&group.group);
            return Ok(Err(Reason::other(format!(
                "{group}: the history has no position of this group{of_these}"
            ))));
        }
        says.iter().for_each(|sentence| say(sentence));
        earlier.check_topics(cluster)?;
        Ok(Ok(earlier))
    }
}

/// Says when groups that do not exist have gone, if a history knows. Only a person waits for `__consumer_offsets`.
pub(super) fn explain_absence(
    cluster: &mut Cluster,
    (recorded, flags): (&RecordedFlags, &ClusterFlags),
    groups: &BTreeSet<String>,
    is_for_people: bool,
) -> Result<(), Failure> {
    if groups.is_empty() {
        return Ok(());
    }
    let offsets_log = if is_for_people { OffsetsLog::IfNeeded(Some(EXPLAINING)) } else { OffsetsLog::Never };
    let wanted = Wanted { groups: Some(groups.clone()), offsets_log, ..Wanted::default() };
    match recorded.load(cluster, flags, &wanted) {
        Ok(found) => say_departures(&found.history, groups, flags, recorded),
        // The command has its own result.
        Err(Failure::Failed(why) | Failure::Unreachable(why)) => say(&why),
        Err(other) => return Err(other),
    }
    Ok(())
}

/// Says when these groups lost their offsets, and how to get them back.
pub(in crate::commands) fn say_departures(
    history: &History,
    groups: &BTreeSet<String>,
    flags: &ClusterFlags,
    recorded: &RecordedFlags,
) {
    let sentence = |group: &String| {
        let event = removed::departure(history, group)?;
        let has_offsets = event.moves.iter().any(|one| one.before.is_some());
        let back = if has_offsets && event.kind != EventKind::TopicDeletion {
            format!("; to get its offsets back: {}", undo::command(event, flags, recorded))
        } else {
            String::new()
        };
        Some(format!("{}: the group went with {}{back}", shown_name(group), words::headline(event)))
    };
    say_few(&groups.iter().filter_map(sentence).collect::<Vec<_>>());
}
