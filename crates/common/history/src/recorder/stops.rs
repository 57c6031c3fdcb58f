//! Judges how far a polled group has advanced around a stop.
//!
//! Kafka accepts a tool's commit only while a group has no members. So if one member is in two polls, the
//! advance between them is the consumers' own, and shows their pace. Any other advance may hide a reset:
//!
//! | the advance | is written as | and readers |
//! | --- | --- | --- |
//! | drops the leader epoch, or is far beyond the pace at which the group worked on a backlog | a jump | report a possible skip |
//! | is beyond the usual pace, as when a consumer catches up | a stop whose moves begin at their ends | doubt older events |
//! | fits the usual pace | a stop whose moves begin at their starts | only offer its offsets |
//!
//! If no poll has found the group stopped before such a leap, its consumers may just have become faster. The
//! leap is then a jump only if they go on as slowly as before.
//!
//! An advance between two polls without members is a reset. If it has a consumer's signs and a plausible
//! size, a job may have come and gone. Its moves then begin at their ends, and readers raise no alarm.
//!
//! A stop is stored as a start with earlier positions, which older releases take for progress. So is the last
//! poll before the consumers return, which has no earlier time.

use std::collections::{BTreeMap, BTreeSet};

use milepost_model::{Offset, Timestamp};
use milepost_records::consumer_protocol::is_moving_guest;

use super::source::Source;
use super::{Context, Recorder};
use crate::event::{Event, EventKind, Move, SHORT_RUN_OFFSETS_MAX};
use crate::position::{Members, Place, Position};

/// An advance is unusual from this multiple of what the group's pace explains.
const PACE_FACTOR: f64 = 8.0;
/// Any consumer can read this many records in a moment, however slow it was.
const LEAP_MIN: f64 = 200.0;
/// Kubernetes waits for up to five minutes before it restarts a container.
const RESTART_PAUSE_MS_MAX: i64 = 6 * 60_000;
/// A group works on a backlog if this many times its last advance still waits.
const BACKLOG_FACTOR: f64 = 4.0;
/// With each advance, the largest earlier one counts only this much, so that a burst is soon forgotten.
const STEP_DECAY: f64 = 0.8;

/// What the earlier polls have shown of one group. The driver keeps it.
#[derive(Debug, Default)]
pub struct PolledGroup {
    /// The hashes of the member ids at the last poll; `None` before the first.
    members: Option<BTreeSet<u32>>,
    polled_at: Option<Timestamp>,
    /// The last poll, including those that only the driver has seen because nothing had changed.
    seen_at: Option<Timestamp>,
    advanced_at: Option<Timestamp>,
    pace: Option<Pace>,
    /// The largest advance that has passed for a run between two polls.
    largest_short_run: f64,
    /// A leap that the group's next advance confirms as a jump, or explains.
    suspect: Option<Box<Event>>,
    /// A stop that is in doubt only because the pace was unknown, as after a start of the recorder.
    unjudged: Option<Box<Event>>,
}

/// How fast the consumers have gone since they last got into a backlog, or out of one.
#[derive(Clone, Copy, Debug, Default)]
struct Pace {
    largest_step: f64,
    offsets: f64,
    duration_ms: f64,
    /// Only with a backlog does the pace show how fast the consumers can go.
    has_backlog: bool,
    has_epochs: bool,
}

impl PolledGroup {
    /// Whether no member has stayed since the last poll, although the group has or had some.
    #[must_use]
    pub fn has_turned_over(&self, member_ids: &[&str]) -> bool {
        let Some(before) = &self.members else { return true };
        let now = hashes(member_ids);
        before.is_disjoint(&now) && *before != now
    }

    /// Notes a poll that has found the stopped group as it was.
    pub fn note_unchanged(&mut self, time: Timestamp) {
        self.seen_at = Some(time);
    }

    /// Whether a consumer that has come and gone between two polls explains these advances.
    fn may_be_short_run(&self, advances: &[Move]) -> bool {
        // Kafka's tool commits neither leader epochs nor metadata, but some other tools do.
        let may_send_epochs = self.pace.is_none_or(|pace| pace.has_epochs);
        let is_like_consumer = |moved: &Move| {
            (may_send_epochs && moved.has_epoch_after()) || (has_new_metadata(moved) && !moved.drops_epoch())
        };
        let is_like_earlier_runs = distance(advances) <= LEAP_MIN.max(self.largest_short_run * PACE_FACTOR);
        // A job whose runs never last for two polls has no known pace.
        let may_be_first_run = self.pace.is_none() && distance(advances) <= SHORT_RUN_OFFSETS_MAX as f64;
        let is_plausible = may_be_first_run || is_like_earlier_runs || self.is_usual(advances);
        !advances.is_empty() && advances.iter().all(is_like_consumer) && is_plausible
    }

    fn learn(&mut self, moves: &[Move], waiting: f64, time: Timestamp) {
        let Some(since) = self.advanced_at else { return };
        let step = distance(moves);
        let has_backlog = waiting > step * BACKLOG_FACTOR;
        let mut pace = self.pace.filter(|pace| pace.has_backlog == has_backlog).unwrap_or_default();
        pace.largest_step = step.max(pace.largest_step * STEP_DECAY);
        pace.offsets += step;
        pace.duration_ms += (time.0 - since.0).max(1) as f64;
        pace.has_backlog = has_backlog;
        pace.has_epochs = moves.iter().all(Move::has_epoch_after);
        self.pace = Some(pace);
    }

    fn is_usual(&self, moves: &[Move]) -> bool {
        self.pace.is_some_and(|pace| distance(moves) <= pace.largest_step * PACE_FACTOR)
    }

    /// The time of the stop counts too, because a consumer that delays its records makes up for it at once.
    fn is_implausible(&self, moves: &[Move], time: Timestamp) -> bool {
        let (Some(pace), Some(since)) = (self.pace, self.advanced_at) else { return false };
        let due = pace.offsets / pace.duration_ms * (time.0 - since.0) as f64;
        pace.has_backlog && distance(moves) > LEAP_MIN.max((pace.largest_step + due) * PACE_FACTOR)
    }
}

/// The guest of a live move can commit any offset, so a group with a guest counts as stopped.
fn hashes(member_ids: &[&str]) -> BTreeSet<u32> {
    if member_ids.iter().any(|id| is_moving_guest(id)) {
        return BTreeSet::new();
    }
    member_ids.iter().map(|id| crc32c::crc32c(id.as_bytes())).collect()
}

fn distance(moves: &[Move]) -> f64 {
    moves.iter().filter_map(Move::offsets).map(|(before, after)| (after.0 - before.0) as f64).sum()
}

fn has_new_metadata(moved: &Move) -> bool {
    let (Some(before), Some(after)) = (&moved.before, &moved.after) else { return false };
    after.metadata.is_some() && after.metadata != before.metadata
}

impl Recorder {
    /// Writes the stop of a group, or the jump that it hides. The driver calls this before
    /// [`Recorder::observe`], with the same positions. Those must be newer than a turnover of the members.
    pub fn observe_stop(
        &mut self,
        name: &str,
        polled: &mut PolledGroup,
        member_ids: &[&str],
        positions: &BTreeMap<Place, Position>,
        time: Timestamp,
        context: &mut dyn Context,
    ) {
        let members = hashes(member_ids);
        // Somebody has confirmed the plan of a live move, and the group may go on at another pace after it.
        if member_ids.iter().any(|id| is_moving_guest(id)) {
            polled.pace = None;
        }
        let has_lasting_member = polled.members.as_ref().is_some_and(|before| !before.is_disjoint(&members));
        let (advances, unmoved): (Vec<Move>, Vec<Move>) =
            self.moves_within_logs(name, positions).into_iter().partition(Move::is_forward);

        // After a rewind or a first commit, the group has other records before it.
        let has_other_records = advances.len() + unmoved.len() < positions.len();
        if has_other_records {
            polled.pace = polled.pace.map(|pace| Pace { has_backlog: false, ..pace });
        }
        let is_crash_loop = self.is_crash_loop(polled, &advances, &unmoved, time);

        let mut is_progress = has_lasting_member;
        if !has_lasting_member && let Some(index) = self.groups.find(name) {
            let series = &self.groups.at(index).series;
            let had_members = series.membership.members() == Members::Active;
            let was_empty = series.membership.members() == Members::Empty;
            let is_self_assigned = series.membership.is_self_assigned;
            let has_only_advanced = advances.len() + unmoved.len() == series.slot_count();
            let has_members = !member_ids.is_empty();
            let members = if has_members { Members::Active } else { Members::Empty };
            let mut stop = Event::new(name, EventKind::Start, time, members, advances.clone());
            stop.previous = Some(series.time);

            if was_empty && has_members {
                self.write_end_of_stop(index, polled, &stop);
            }
            if had_members && !has_members {
                self.write_stop(index, polled, stop, unmoved, context);
            } else if has_members {
                self.write_stop(index, polled, stop, Vec::new(), context);
            } else if is_crash_loop && was_empty && has_only_advanced {
                self.write_stop(index, polled, stop, unmoved, context);
                self.observe(name, Members::Active, positions, time, context);
            } else if is_self_assigned && !advances.iter().any(Move::drops_epoch) {
                // A consumer with `assign()` shows its stop only by a pause, or by a leap within a backlog.
                let has_paused = polled.advanced_at != polled.polled_at;
                let may_have_stopped = has_paused || polled.pace.is_some_and(|pace| pace.has_backlog);
                is_progress = !has_paused || !polled.is_implausible(&advances, time);
                if may_have_stopped && !polled.is_usual(&advances) && polled.unjudged.is_none() {
                    let stop = Event { members: Members::Never, ..stop };
                    self.write_stop(index, polled, stop, Vec::new(), context);
                }
            } else if was_empty && has_only_advanced && polled.may_be_short_run(&advances) {
                polled.largest_short_run = polled.largest_short_run.max(distance(&advances));
                // This is no stop, because the expiry of offsets that a tool has moved counts from the
                // earlier one.
                self.observe_from(Source::short_run(), name, Members::Empty, positions, time, context);
            }
        }

        if is_progress && !advances.is_empty() {
            if let Some(stop) = polled.unjudged.take_if(|stop| stop.time < time) {
                self.clear_if_usual(*stop, &advances, time);
            }
            let is_as_slow = polled.is_usual(&advances);
            let waiting = if has_other_records { 0.0 } else { self.waiting_after(&advances) };
            polled.learn(&advances, waiting, time);
            if let Some(jump) = polled.suspect.take()
                && is_as_slow
                && self.waiting_after(&advances) > distance(&advances) * BACKLOG_FACTOR
            {
                self.write_jump(*jump, context);
            }
        }
        if !advances.is_empty() || polled.advanced_at.is_none() {
            polled.advanced_at = Some(time);
        }
        polled.polled_at = Some(time);
        polled.seen_at = Some(time);
        polled.members = Some(members);
    }

    /// A consumer that crashes at a record comes and goes between two polls. It takes its usual steps in the
    /// other partitions, with leader epochs, while one stays behind.
    fn is_crash_loop(
        &self,
        polled: &PolledGroup,
        advances: &[Move],
        unmoved: &[Move],
        time: Timestamp,
    ) -> bool {
        !advances.is_empty()
            && polled.advanced_at.is_some_and(|last| time < last.plus_ms(RESTART_PAUSE_MS_MAX))
            && advances.iter().all(Move::has_epoch_after)
            && polled.is_usual(advances)
            && self.waiting_after(unmoved) > 0.0
    }

    /// Returns the partitions that have stayed or advanced. All other changes are events of their own.
    fn moves_within_logs(&mut self, name: &str, positions: &BTreeMap<Place, Position>) -> Vec<Move> {
        let mut moves = Vec::new();
        for (place, before) in self.positions(name) {
            let Some(after) = positions.get(&place) else { continue };
            let log_start = self.logs.start(&place.topic, place.partition).unwrap_or(Offset::ZERO);
            let is_within =
                before.offset == after.offset || (log_start..after.offset).contains(&before.offset);
            if is_within && !before.is_of_other_topic(after) {
                moves.push(Move::new(place, Some(before), Some(after.clone())));
            }
        }
        moves
    }

    fn waiting_after(&self, moves: &[Move]) -> f64 {
        let lag = |moved: &Move| {
            let end = self.logs.end(&moved.place.topic, moved.place.partition)?;
            Some((end.0 - moved.offset_after()?.0).max(0) as f64)
        };
        moves.iter().filter_map(lag).sum()
    }

    /// Writes a stop again without its doubt, if the advance that has followed it until `time` is alike.
    fn clear_if_usual(&mut self, mut stop: Event, next: &[Move], time: Timestamp) {
        let (Some(index), Some(previous)) = (self.groups.find(&stop.group), stop.previous) else { return };
        let times_as_long = (stop.time.0 - previous.0) as f64 / (time.0 - stop.time.0) as f64;
        if distance(&stop.moves) > distance(next) * times_as_long.max(1.0) * PACE_FACTOR {
            return;
        }
        for moved in &mut stop.moves {
            moved.began = moved.offset_before();
        }
        self.outbox.push_event(&stop, self.groups.at(index).quotas.consumers());
    }

    /// Writes until when a group that has started again stood still. Readers learn from that whether the
    /// polls should have seen a move of milepost.
    fn write_end_of_stop(&mut self, index: usize, polled: &PolledGroup, restart: &Event) {
        // One partition is enough, because only the time counts. Where the offset is outside the log, release
        // 0.1.4 would take this event for the group's first commit.
        let is_within_log = |(place, position): &(Place, Position)| {
            position.offset >= self.logs.start(&place.topic, place.partition).unwrap_or(Offset::ZERO)
        };
        let Some((place, position)) = self.groups.at(index).series.positions().find(is_within_log) else {
            return;
        };
        let began = Some(position.offset);
        let stayed = Move { began, ..Move::new(place, Some(position.clone()), Some(position)) };
        // Of two events with the same time, readers would drop one as a copy.
        let time = polled.seen_at.map_or(restart.time.plus_ms(-1), |seen_at| seen_at.plus_ms(1));

        self.outbox.now = self.outbox.now.max(restart.time);
        let quota = self.groups.at(index).quotas.consumers();
        if time < restart.time && quota.is_half_free(restart.time) {
            let end = Event { time, previous: None, moves: vec![stayed], ..restart.clone() };
            self.outbox.push_event(&end, quota);
        }
    }

    fn write_jump(&mut self, mut jump: Event, context: &mut dyn Context) {
        let Some(index) = self.groups.find(&jump.group) else { return };
        jump.kind = EventKind::Jump;
        for moved in &mut jump.moves {
            moved.began = moved.offset_after();
        }
        self.write_consumer_event(index, &jump, context);
    }

    /// Writes the suspect advances of `stop` as a jump, and the others with `unmoved` as a stop.
    fn write_stop(
        &mut self,
        index: usize,
        polled: &mut PolledGroup,
        mut stop: Event,
        unmoved: Vec<Move>,
        context: &mut dyn Context,
    ) {
        self.outbox.now = self.outbox.now.max(stop.time);

        // A consumer without leader epochs drops the one that milepost has committed, and is no tool.
        let shows_tool =
            polled.pace.is_some_and(|pace| pace.has_epochs) && stop.moves.iter().any(Move::drops_epoch);
        let is_implausible = polled.is_implausible(&stop.moves, stop.time);
        let has_just_read = stop.members == Members::Never && polled.advanced_at == polled.polled_at;
        let was_stopped = polled.members.as_ref().is_some_and(BTreeSet::is_empty) && !has_just_read;
        if is_implausible && !shows_tool && !was_stopped {
            polled.suspect = Some(Box::new(stop.clone()));
        } else if shows_tool || is_implausible {
            let mut jump = stop.clone();
            // A consumer that is back may have replaced the tool's commit in any partition.
            if !is_implausible && stop.members == Members::Empty {
                jump.moves.retain(Move::drops_epoch);
            }
            self.write_jump(jump, context);

            // The stop keeps only its time, from which the offsets expire.
            for moved in &mut stop.moves {
                moved.before.clone_from(&moved.after);
            }
        }

        let is_usual = polled.is_usual(&stop.moves);
        // If no poll has seen a member, a small reset looks the same.
        let is_reading = is_usual && !(was_stopped && stop.members == Members::Empty);
        stop.moves.extend(unmoved);
        stop.moves.sort_by(|left, right| left.place.cmp(&right.place));
        for moved in &mut stop.moves {
            moved.began = if is_reading { moved.offset_before() } else { moved.offset_after() };
        }
        // A job that stops every minute must leave room for its jumps and rewinds.
        let quota = self.groups.at(index).quotas.consumers();
        let is_unusual = polled.pace.is_some() && !is_usual;
        if !stop.moves.is_empty() && (is_unusual || quota.is_half_free(stop.time)) {
            self.outbox.push_event(&stop, quota);
            if polled.pace.is_none()
                && stop.members != Members::Empty
                && !stop.moves.iter().any(Move::drops_epoch)
            {
                polled.unjudged = Some(Box::new(stop));
            }
        }
    }
}
