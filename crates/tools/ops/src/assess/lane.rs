//! What the looks so far have shown of one lane.

use serde::{Deserialize, Serialize};

use super::danger::{Arrival, Danger};
use super::misplacement::Misplacement;
use super::observation::{LaneObservation, Place, Waiting, short_id};
use super::rhythm::{Advance, PROMPT_MS, Rhythm};
use super::wait::Wait;
use super::{HOUR_MS, MINUTE_MS, SECOND_MS};

/// A prompt reader that only stands still is stuck after this time. A slow record may take `max.poll.interval.ms`, by default five
/// minutes, and the message must arrive within ten.
const STANDSTILL_MS: i64 = 8 * MINUTE_MS;
pub(super) const UNKNOWN_STANDSTILL_MS: i64 = HOUR_MS;
/// A record that has waited for less than this never means that its reader is behind.
const BEHIND_MIN_MS: i64 = MINUTE_MS;
/// A reader that stays at the end for this long after a commit has held nothing back.
const REST_MS: i64 = 10 * SECOND_MS;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct LaneState {
    /// The number of the position, or a checksum of its text.
    mark: u64,
    /// When it last advanced.
    pub(super) advanced_ms: Option<i64>,
    /// The distance of that advance.
    last_step: u64,
    is_resting: bool,
    pub(super) pace: Pace,
    pub(super) owner: Option<u32>,
    pub(super) failure_count: Option<i64>,
    /// The count of offered work when the lane last advanced.
    offered_count: Option<i64>,
    /// The end of the log, and the first look that has shown it.
    end: Option<(u64, i64)>,
    probe: Option<Probe>,
    /// Whether it has stood before something that may have been a record.
    has_stood_in_doubt: bool,
    /// All unread records arrived after this time, whatever their timestamps say.
    pub(super) arrived_after_ms: Option<i64>,
    /// Whether its last commit has left old records.
    pub(super) has_backlog: bool,
    pub(super) wait: Option<Box<Wait>>,
    pub(super) danger: Option<Box<Danger>>,
    pub(super) misplacement: Option<Box<Misplacement>>,
}

/// A sink commits a busy partition by size within seconds, and a quiet one of the same topic by time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Pace {
    #[default]
    Unknown,
    /// Each of its waits was long.
    Slow,
    /// One was short.
    Prompt,
}

/// The end of the log at one look. The time until the reader passes that end is its latency.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Probe {
    time_ms: i64,
    end: u64,
    /// The last look at which the reader was still before it.
    seen_ms: i64,
    /// The latency says nothing if the reader was stopped meanwhile, or out of sight.
    has_gap: bool,
}

/// How a position has changed between two looks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Movement {
    Stood,
    /// With the distance, if the lane has a scale.
    Advanced(Option<u64>),
    WentBack,
}

fn mark_of(position: Place<'_>) -> u64 {
    position.number.unwrap_or_else(|| u64::from(short_id(position.text.unwrap_or_default())))
}

/// A record that has waited for longer shows that its reader is behind.
fn behind_after_ms(rhythm: &Rhythm) -> i64 {
    BEHIND_MIN_MS.max(rhythm.delay_ms() * 3 / 2)
}

/// How long a lane may stand still while its reader is at work.
pub(super) fn standstill_limit_ms(rhythm: &Rhythm, state: &LaneState) -> i64 {
    let least_ms = if is_rhythm_of_lane(rhythm, state) { STANDSTILL_MS } else { UNKNOWN_STANDSTILL_MS };
    least_ms.max(rhythm.limit_ms())
}

/// That the other lanes of a topic are prompt says nothing about one that has always been slow, or has waited since before.
pub(super) fn is_rhythm_of_lane(rhythm: &Rhythm, state: &LaneState) -> bool {
    if !rhythm.is_known() {
        return false;
    }
    if !rhythm.is_prompt() {
        return true;
    }
    match state.pace {
        Pace::Prompt => true,
        Pace::Slow => false,
        Pace::Unknown => state.wait.as_ref().is_some_and(|wait| wait.began_with_rhythm),
    }
}

impl LaneState {
    pub(super) fn new(position: Place<'_>) -> Self {
        Self { mark: mark_of(position), ..Self::default() }
    }

    /// Adds to a replayed lane what the looks have shown. Compaction may have left the replay with little.
    pub(super) fn add_watched(&mut self, watched: Self) {
        self.arrived_after_ms = self.arrived_after_ms.max(watched.arrived_after_ms);
        self.advanced_ms = self.advanced_ms.max(watched.advanced_ms);
        self.danger = watched.danger;
        self.misplacement = watched.misplacement;
        if watched.pace != Pace::Unknown {
            self.pace = watched.pace;
        }

        let Some(mut wait) = watched.wait.filter(|_| watched.mark == self.mark) else { return };
        if let Some(replayed) = self.wait.take() {
            wait.extend_by(&replayed);
        }
        self.wait = Some(wait);
    }

    pub(super) fn move_to(&mut self, position: Place<'_>) -> Movement {
        let mark = mark_of(position);
        let before = std::mem::replace(&mut self.mark, mark);
        if mark == before {
            return Movement::Stood;
        }
        self.offered_count = None;
        if position.number.is_none() {
            return Movement::Advanced(None);
        }
        if mark > before {
            self.last_step = mark - before;
            return Movement::Advanced(Some(self.last_step));
        }

        // After a reset, the reader has other records before it.
        self.wait = None;
        self.probe = None;
        self.arrived_after_ms = None;
        self.last_step = 0;
        self.end = None;
        Movement::WentBack
    }

    /// Ends the wait after an advance, and adds what the rhythm may learn from it.
    pub(super) fn end_wait(&mut self, advance: &mut Advance, is_presence_told: bool, now_ms: i64) {
        self.advanced_ms = Some(now_ms);
        self.is_resting = false;
        if self.wait.is_none() && self.has_stood_in_doubt {
            return;
        }
        advance.has_wait = true;
        let Some(wait) = self.wait.take() else {
            self.pace = Pace::Prompt;
            return;
        };
        if wait.has_finding() {
            return;
        }

        let wait_ms = wait.learned_ms(is_presence_told);
        if wait_ms > advance.wait_ms {
            advance.wait_ms = wait_ms;
            advance.wait_began_ms = wait.since_ms;
        }
        advance.filling_ms = advance.filling_ms.max(wait.filling_ms);

        if wait_ms <= PROMPT_MS {
            self.pace = Pace::Prompt;
        } else if self.pace == Pace::Unknown {
            self.pace = Pace::Slow;
        } else if self.pace == Pace::Slow {
            advance.slow_lane_wait_ms = advance.slow_lane_wait_ms.max(wait_ms);
        }
    }

    /// Compares an advance with the probe. Returns the latency, if the reader has passed the probe and ran all the time.
    pub(super) fn pass_probe(
        &mut self,
        lane: &LaneObservation<'_>,
        rhythm: &Rhythm,
        now_ms: i64,
    ) -> Option<i64> {
        let has_stood_in_doubt = std::mem::take(&mut self.has_stood_in_doubt);
        let Some(probe) = self.probe else {
            self.has_backlog = false;
            return if has_stood_in_doubt { None } else { Some(0) };
        };
        let is_passed =
            lane.waiting == Waiting::Nothing || lane.number().is_some_and(|number| number >= probe.end);
        if !is_passed {
            self.has_backlog |= now_ms - probe.time_ms > behind_after_ms(rhythm);
            return None;
        }

        let latency_ms = probe.seen_ms - probe.time_ms;
        self.has_backlog &= latency_ms > behind_after_ms(rhythm);
        self.arrived_after_ms = Some(probe.time_ms);
        self.probe = None;
        if probe.has_gap { None } else { Some(latency_ms) }
    }

    /// Call it at each look.
    pub(super) fn note_end(&mut self, end: Option<u64>, now_ms: i64) {
        if self.end.map(|(known, _)| known) != end {
            self.end = end.map(|end| (end, now_ms));
        }
    }

    /// Whether the reader should move.
    pub(super) fn has_work(&mut self, lane: &LaneObservation<'_>, rhythm: &Rhythm) -> bool {
        self.offered_count = self.offered_count.into_iter().chain(lane.offered_count).min();
        if lane.waiting != Waiting::Perhaps {
            return lane.waiting == Waiting::Record;
        }

        let has_failed_before = self.wait.as_ref().is_some_and(|wait| wait.failures.starts > 1);
        match lane.offered_count.zip(self.offered_count) {
            Some((offered, at_advance)) => offered > at_advance,
            None => rhythm.has_reached_end || has_failed_before,
        }
    }

    /// Notes a look at which no record waits.
    pub(super) fn catch_up(&mut self, lane: &LaneObservation<'_>, rhythm: &mut Rhythm, now_ms: i64) {
        self.wait = None;
        // Just after a commit and a new record, even a record would have waited only briefly.
        let is_recent = |time_ms: i64| now_ms - time_ms <= PROMPT_MS;
        let is_brief = self.advanced_ms.is_some_and(is_recent)
            && self.end.is_some_and(|(_, since_ms)| is_recent(since_ms));
        self.has_stood_in_doubt =
            lane.waiting != Waiting::Nothing && self.advanced_ms != Some(now_ms) && !is_brief;
        if let (Some(probe), None) = (&mut self.probe, lane.end) {
            // Nothing says that the reader has passed its backlog.
            probe.has_gap = true;
            return;
        }
        self.probe = None;
        self.has_backlog = false;
        if lane.waiting != Waiting::Nothing {
            return;
        }
        self.arrived_after_ms = Some(now_ms);

        let Some(advanced_ms) = self.advanced_ms else { return };
        if lane.lag.is_some_and(|lag| lag.amount == 0) {
            rhythm.has_reached_end = true;
        }
        if !self.is_resting && now_ms - advanced_ms >= REST_MS {
            self.is_resting = true;
            rhythm.note_rest();
        }
    }

    /// Notes a look at which a record waits.
    pub(super) fn keep_probe(&mut self, lane: &LaneObservation<'_>, is_stopped: bool, now_ms: i64) {
        let Some(end) = lane.end else { return };
        // On a quiet topic, the newest record may have waited for most of its delay already.
        let time_ms = self.end.map_or(now_ms, |(_, since_ms)| since_ms);
        let probe = self.probe.get_or_insert(Probe { time_ms, end, seen_ms: now_ms, has_gap: false });
        probe.seen_ms = now_ms;
        probe.has_gap |= is_stopped;
    }

    /// Whether its last commit has passed several records, so that the position does not show which one the reader handles.
    pub(super) const fn commits_in_batches(&self) -> bool {
        self.last_step > 1
    }

    pub(super) fn is_behind(&self, rhythm: &Rhythm, now_ms: i64) -> bool {
        self.has_backlog || self.probe.is_some_and(|probe| now_ms - probe.time_ms > behind_after_ms(rhythm))
    }

    /// How long the next record has been in the log. A backfill has old timestamps, so the looks set a bound.
    pub(super) fn time_lag_ms(&self, lane: &LaneObservation<'_>, now_ms: i64) -> i64 {
        let seen_since_ms =
            self.probe.map(|probe| probe.time_ms).or(self.wait.as_ref().map(|wait| wait.since_ms));
        let at_least_ms = seen_since_ms.map_or(0, |since_ms| now_ms - since_ms);
        let Some(age_ms) = lane.age_ms else { return at_least_ms };
        self.bounded_ms(age_ms, now_ms).max(at_least_ms)
    }

    pub(super) fn arrival(&self, lane: &LaneObservation<'_>, now_ms: i64) -> Arrival {
        if let Some(after_ms) = self.arrived_after_ms {
            return Arrival::Within(now_ms - after_ms);
        }
        let has_moved = self.advanced_ms.is_some_and(|advanced_ms| now_ms - advanced_ms <= HOUR_MS);
        let needs_two_steps_at_most = lane.distance().is_some_and(|lag| lag / 2 < self.last_step);
        Arrival::Unseen { is_nearly_done: has_moved && needs_two_steps_at_most }
    }

    /// An age by a timestamp, but no more than the record can have waited.
    fn bounded_ms(&self, age_ms: i64, now_ms: i64) -> i64 {
        self.arrived_after_ms.map_or(age_ms, |after_ms| age_ms.min(now_ms - after_ms))
    }
}
