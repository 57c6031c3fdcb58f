//! All that an explanation may use: one look, what the earlier looks have shown, and the look around the
//! group. Where a watcher has measured something itself, that wins over the cluster's past.

use std::collections::{BTreeMap, BTreeSet};

use milepost_client::groups::{GroupKind, MemberDescription};
use milepost_doctor::Command;
use milepost_kafka_admin::trace::Timeouts;
use milepost_kafka_admin::{few, shown_name};
use milepost_model::PartitionIndex;
use milepost_positions::Unit;

use super::samples::{self, WINDOW_MS};
use super::short::Consumer;
use crate::behaviour::Behaviour;
use crate::flow::{Flow, Rates};
use crate::observation::{Holder, LaneObservation, Observation, Presence, System, Waiting};
use crate::past::LanePast;
use crate::surroundings::Surroundings;
use crate::turnover::Turnover;
use crate::wording::time_of_day;
use crate::{MINUTE_MS, OLD_RECORD_MS, SECOND_MS, clocks};

/// A shorter standstill is the pause between two commits.
pub(super) const STANDSTILL_MIN_MS: i64 = 30 * SECOND_MS;
/// Without earlier commits, a measurement must have covered one of a consumer's default pauses.
const MEASURED_STANDSTILL_MIN_MS: i64 = 6 * SECOND_MS;
/// The rates of an older look around the group are no longer the present ones.
const RATES_AGE_MAX_MS: i64 = 2 * MINUTE_MS;
/// The most partitions of one topic that a sentence names.
const NAMED_PARTITIONS_MAX: usize = 32;

pub(super) type Lane<'a> = &'a LaneObservation<'a>;

pub(super) struct Scene<'a> {
    pub(super) observation: &'a Observation<'a>,
    pub(super) behaviour: &'a Behaviour,
    pub(super) around: Option<&'a Surroundings>,
    pub(super) turnover: Option<Turnover>,
    pub(super) now_ms: i64,
    past_lanes: BTreeMap<(&'a str, PartitionIndex), &'a LanePast>,
    /// For each topic, when the past last shows the group to keep up.
    past_calm_ms: BTreeMap<&'a str, i64>,
    /// The median time between two past commits.
    past_pause_ms: Option<i64>,
    /// For each topic, since when the past can give the present rates.
    rates_since_ms: BTreeMap<&'a str, i64>,
}

impl<'a> Scene<'a> {
    pub(super) fn new(observation: &'a Observation<'a>, behaviour: &'a Behaviour) -> Self {
        let mut scene = Self {
            observation,
            behaviour,
            around: behaviour.surroundings.as_deref(),
            turnover: behaviour.turnover.as_deref().cloned(),
            now_ms: observation.time_ms,
            past_lanes: BTreeMap::new(),
            past_calm_ms: BTreeMap::new(),
            past_pause_ms: None,
            rates_since_ms: BTreeMap::new(),
        };
        if let Some(around) = scene.around {
            scene.add_past(around);
        }
        scene
    }

    fn add_past(&mut self, around: &'a Surroundings) {
        let past = &around.past;
        if let Some(recorded) = past.turnover() {
            let knows_more = self.turnover.as_ref().is_none_or(|watched| {
                watched.stay_count() < recorded.stay_count() && watched.left_ms <= Some(around.time_ms)
            });
            if knows_more {
                self.turnover = Some(recorded);
            }
        }

        self.past_lanes =
            past.lanes.iter().map(|lane| ((lane.topic.as_str(), lane.partition), lane)).collect();
        for topic in past.lanes.chunk_by(|lane, next| lane.topic == next.topic) {
            let committed: Vec<&LanePast> = topic.iter().filter(|lane| !lane.positions.is_empty()).collect();
            if let Some(calm_ms) = samples::calm_ms(&committed, around.time_ms) {
                self.past_calm_ms.insert(&topic[0].topic, calm_ms);
            }
        }

        let mut pauses_ms: Vec<i64> =
            past.lanes.iter().flat_map(|lane| samples::commit_pauses_ms(&lane.positions)).collect();
        pauses_ms.sort_unstable();
        self.past_pause_ms = pauses_ms.get(pauses_ms.len() / 2).copied();

        // A move while the group had no members was a reset, and no reading.
        let started = past.memberships.windows(2).rfind(|pair| pair[0].member_ids.is_empty());
        let started_ms = started.map_or(i64::MIN, |pair| pair[1].time_ms);
        let first_ms = past.lanes.iter().filter_map(|lane| Some(lane.positions.first()?.time_ms)).min();
        let Some(first_ms) = first_ms else { return };
        if self.is_only_measured() || self.now_ms - around.time_ms > RATES_AGE_MAX_MS {
            return;
        }
        let window_ms = first_ms.max(started_ms).max(around.time_ms - WINDOW_MS);
        for lane in self.lanes() {
            let Some(past) = self.past(lane) else { continue };
            let known_ms = samples::reads_known_since_ms(past, lane.start.unwrap_or(0));
            let since_ms = self.rates_since_ms.entry(lane.source).or_insert(window_ms);
            *since_ms = known_ms.max(*since_ms);
        }
    }

    pub(super) fn is_kafka(&self) -> bool {
        self.observation.system == System::Kafka
    }

    /// Whether the reader is a Kafka group whose records `group peek` shows and `group skip` passes.
    pub(super) fn is_consumer_group(&self) -> bool {
        self.is_kafka() && !self.observation.group.is_share
    }

    /// Whether the broker assigns the partitions, so that the members' own assignors and metadata play no
    /// part.
    pub(super) fn is_assigned_by_broker(&self) -> bool {
        self.observation.description.is_some_and(|description| description.kind != GroupKind::Classic)
    }

    pub(super) fn is_streams(&self) -> bool {
        self.around.is_some_and(|around| around.is_streams) || self.assignor() == Some("stream")
    }

    pub(super) fn assignor(&self) -> Option<&'a str> {
        Some(self.observation.description?.assignor.as_str()).filter(|assignor| !assignor.is_empty())
    }

    pub(super) fn timeouts(&self) -> Timeouts {
        self.around.map(|around| around.timeouts).unwrap_or_default()
    }

    pub(super) fn lanes(&self) -> impl Iterator<Item = Lane<'a>> + use<'a> {
        self.observation.lanes.iter()
    }

    /// Returns what the system advises for a reader that does not seem to run.
    pub(super) fn idle_fix(&self) -> Option<&'a str> {
        self.lanes().find_map(|lane| lane.idle_fix)
    }

    pub(super) fn topic(&self, name: &str) -> Vec<Lane<'a>> {
        self.lanes().filter(|lane| lane.source == name).collect()
    }

    /// Names a topic, or its partitions if the group is not judged in all of them.
    pub(super) fn judged_part(&self, topic: &str) -> String {
        let lanes = self.topic(topic);
        let partitions = self.past_lanes.keys().filter(|(name, _)| *name == topic).count();
        if lanes.len() < partitions { names(&lanes) } else { topic.to_owned() }
    }

    /// Returns the description of the member that has a lane.
    pub(super) fn described(&self, lane: Lane<'_>) -> Option<&'a MemberDescription> {
        let Holder::Member { id, .. } = lane.holder else { return None };
        self.observation.description?.members.iter().find(|member| member.member_id == id)
    }

    pub(super) fn past(&self, lane: Lane<'_>) -> Option<&'a LanePast> {
        self.past_lanes.get(&(lane.source, lane.partition?)).copied()
    }

    /// Returns the clocks of a lane in which a record waits.
    pub(super) fn waiting(&self, lane: Lane<'_>) -> Option<&'a clocks::Lane> {
        self.behaviour.clocks.waiting_lane(lane.source, lane.index())
    }

    /// Returns the least age of the next record, or 0 if none waits.
    pub(super) fn age_ms(&self, lane: Lane<'_>) -> i64 {
        let Some(waiting) = self.waiting(lane) else { return 0 };
        if lane.age_ms.is_some() {
            return waiting.wait_ms;
        }
        let written_ms =
            self.past(lane).zip(lane.number()).and_then(|(past, at)| samples::written_by_ms(past, at));
        waiting.wait_ms.max(written_ms.map_or(0, |written_ms| self.now_ms - written_ms))
    }

    /// Returns when the position of a lane last moved, if that is known.
    pub(super) fn moved_ms(&self, lane: Lane<'_>) -> Option<i64> {
        let watched_ms = self.behaviour.lane(lane.source, lane.index()).and_then(|state| state.advanced_ms);
        watched_ms.max(self.past(lane).and_then(|past| past.reached_ms))
    }

    /// Whether a lane is still where a rewind or milepost has put it. That commit shows no consumer at work.
    pub(super) fn is_at_target_of_move(&self, lane: Lane<'_>) -> bool {
        let Some(position) = lane.number() else { return false };
        let own_target = self.observation.own_moves_in(lane).last().and_then(|own| own.to);
        own_target == Some(position) || self.past(lane).and_then(LanePast::rewound_to) == Some(position)
    }

    /// Returns for how long a lane is known to have stood before a record.
    pub(super) fn stood_ms(&self, lane: Lane<'_>) -> i64 {
        let Some(waiting) = self.waiting(lane) else { return 0 };
        let last = self.past(lane).and_then(|past| past.positions.last());
        let unmoved_ms = match last {
            Some(last) if Some(last.offset) == lane.number() => self.now_ms - last.time_ms,
            _ => 0,
        };
        waiting.unmoved_ms.max(unmoved_ms.min(self.age_ms(lane)))
    }

    /// Whether a lane has stood for clearly longer than the group's usual pause between two commits.
    pub(super) fn stands(&self, lane: Lane<'_>) -> bool {
        let stood_ms = self.stood_ms(lane);
        if self.is_only_measured() && self.moved_ms(lane).is_none() {
            return stood_ms >= MEASURED_STANDSTILL_MIN_MS && self.age_ms(lane) >= OLD_RECORD_MS;
        }
        let past_pause_ms = if self.is_only_measured() { None } else { self.past_pause_ms };
        let pause_ms = match past_pause_ms {
            // A consumer that falls behind gets larger batches: its last pause can be far above the median.
            Some(usual_ms) => {
                usual_ms.max(self.past(lane).and_then(samples::last_busy_pause_ms).unwrap_or(0))
            }
            None => self.clocks(lane).map_or(0, clocks::Topic::usual_standstill_ms),
        };
        stood_ms > STANDSTILL_MIN_MS.max(2 * pause_ms)
    }

    /// Whether milepost could not read the past commits, and has only its own looks.
    pub(super) fn is_only_measured(&self) -> bool {
        self.around.is_some_and(|around| around.why_no_commits.is_some())
    }

    /// Returns the time that the rates of a lane cover, unless a watcher has measured them.
    pub(super) fn sampled_ms(&self, lane: Lane<'_>) -> Option<i64> {
        if self.flow(lane.source).is_some_and(|flow| flow.rates(lane, self.now_ms).is_some()) {
            return None;
        }
        Some(self.around?.time_ms - self.rates_since_ms.get(lane.source)?)
    }

    pub(super) fn clocks(&self, lane: Lane<'_>) -> Option<&'a clocks::Topic> {
        self.behaviour.clocks.topic(lane.source)
    }

    /// Whether the records of a lane wait for clearly longer than usual.
    pub(super) fn has_backlog(&self, lane: Lane<'_>) -> bool {
        if self.waiting(lane).zip(self.clocks(lane)).is_some_and(|(timed, topic)| topic.is_behind_in(timed)) {
            return true;
        }
        if self.around.is_none() {
            return false;
        }
        // The clocks may not have the age of a record that has only just become the next one.
        let written_ms =
            self.past(lane).zip(lane.number()).and_then(|(past, at)| samples::written_by_ms(past, at));
        let past_age_ms = written_ms.map_or(0, |written_ms| self.now_ms - written_ms);
        self.age_ms(lane) >= OLD_RECORD_MS
            || (lane.waiting == Waiting::Record && past_age_ms >= OLD_RECORD_MS)
    }

    fn flow(&self, topic: &str) -> Option<&'a Flow> {
        self.behaviour.sources.get(topic)?.flow.as_deref()
    }

    /// Returns when the reader last kept up in a topic.
    pub(super) fn calm_ms(&self, topic: &str) -> Option<i64> {
        self.flow(topic).and_then(Flow::calm_ms).or(self.past_calm_ms.get(topic).copied())
    }

    /// Returns how many members the group had then.
    pub(super) fn calm_members(&self, topic: &str) -> Option<usize> {
        if let Some(flow) = self.flow(topic).filter(|flow| flow.calm_ms().is_some()) {
            return Some(flow.calm_members);
        }
        // The samples show the start of an incident up to a minute late.
        let before_ms = self.calm_ms(topic)? - MINUTE_MS;
        let memberships = &self.around?.past.memberships;
        Some(memberships.iter().rfind(|membership| membership.time_ms <= before_ms)?.member_ids.len())
    }

    /// Returns the sum of the rates in these lanes, if all are known and count records.
    pub(super) fn rates(&self, lanes: &[Lane<'_>]) -> Option<Rates> {
        let mut sum = Rates::default();
        for lane in lanes {
            let rates = self.lane_rates(lane)?;
            sum.writes += rates.writes;
            sum.reads += rates.reads;
            sum.usual += rates.usual;
            sum.surplus += rates.surplus;
        }
        Some(sum)
    }

    fn lane_rates(&self, lane: Lane<'_>) -> Option<Rates> {
        if lane.lag.is_some_and(|lag| !matches!(lag.unit, Unit::Offsets | Unit::Messages)) {
            return None;
        }
        let flow = if lane.lag.is_some() { self.flow(lane.source) } else { None };
        let watched = flow.and_then(|flow| flow.rates(lane, self.now_ms));
        if watched.is_some() && flow.and_then(Flow::calm_ms).is_some() {
            return watched;
        }

        let Some(sampled) = self.past_rates(lane) else { return watched };
        let Some(watched) = watched else { return Some(sampled) };
        Some(Rates { writes: watched.writes, reads: watched.reads, ..sampled })
    }

    fn past_rates(&self, lane: Lane<'_>) -> Option<Rates> {
        let past = self.past(lane)?;
        let calm_ms = if past.positions.is_empty() { None } else { self.calm_ms(lane.source) };
        let since_ms = *self.rates_since_ms.get(lane.source)?;
        samples::rates(past, lane.start.unwrap_or(0), since_ms, self.around?.time_ms, calm_ms)
    }

    /// Returns the records per second that these lanes get. That is known also while nothing is read.
    pub(super) fn writes(&self, lanes: &[Lane<'_>]) -> Option<f64> {
        let until_ms = self.around?.time_ms;
        lanes.iter().map(|lane| samples::writes(self.past(lane)?, until_ms - WINDOW_MS, until_ms)).sum()
    }

    /// Returns a command of milepost for this group.
    pub(super) fn command(&self, name: &'static str) -> Command {
        Command::new(name, &[self.observation.reader])
    }

    /// Returns the command that shows the next records of these lanes.
    pub(super) fn peek(&self, lanes: &[Lane<'_>]) -> Command {
        selections(lanes).into_iter().fold(self.command("group peek"), Command::with_topic)
    }

    /// Returns the command that shows the lag of each consumer.
    pub(super) fn lag_by_member(&self) -> Command {
        self.command("group describe").with("--by", "member")
    }

    /// Lets a command that moves offsets run beside the group's members, if it has any.
    pub(super) fn live(&self, command: Command) -> Command {
        if self.is_kafka() && self.observation.presence == Presence::Running {
            return command.flag("--live");
        }
        command
    }

    /// Writes a command for a sentence, in backticks.
    pub(super) fn quoted(&self, command: &Command) -> String {
        format!("`{}`", self.behaviour.destination.line(command))
    }

    pub(super) fn time(&self, time_ms: i64) -> String {
        time_of_day(time_ms, self.now_ms)
    }
}

/// Returns lanes as `--topic` takes them, such as `orders:0,2`. Very many partitions become their topic.
pub(super) fn selections(lanes: &[Lane<'_>]) -> Vec<String> {
    let selection = |topic: &[Lane<'_>]| {
        if topic[0].partition.is_none() || topic.len() > NAMED_PARTITIONS_MAX {
            return topic[0].source.to_owned();
        }
        let partitions: Vec<String> = topic.iter().map(|lane| lane.index().to_string()).collect();
        format!("{}:{}", topic[0].source, partitions.join(","))
    };
    lanes.chunk_by(|lane, next| lane.source == next.source).map(selection).collect()
}

/// Names lanes in a sentence.
pub(super) fn names(lanes: &[Lane<'_>]) -> String {
    let topics = lanes.chunk_by(|lane, next| lane.source == next.source);
    let name = |(topic, selection): (&[Lane<'_>], String)| {
        if topic.len() > NAMED_PARTITIONS_MAX {
            return format!("{} partitions of {selection}", topic.len());
        }
        selection
    };
    let names: Vec<String> = topics.zip(selections(lanes)).map(name).collect();
    few(names.iter().map(String::as_str))
}

pub(super) fn is_held_back(lane: Lane<'_>) -> bool {
    lane.waiting == Waiting::HeldBack
}

pub(super) fn host(lane: Lane<'_>) -> Option<&str> {
    let Holder::Member { host, .. } = lane.holder else { return None };
    Some(host.trim_start_matches('/'))
}

pub(super) fn consumer(lane: Lane<'_>) -> Option<Consumer> {
    let Holder::Member { client_id, host, .. } = lane.holder else { return None };
    Some(Consumer::new(client_id, host))
}

/// Returns the member that has a lane, in words.
pub(super) fn member(lane: Lane<'_>) -> Option<String> {
    let Holder::Member { id, client_id, .. } = lane.holder else { return None };
    let host = host(lane)?;
    // Only the classic protocol puts the client id into the member id. Members can share a client id.
    if id.starts_with(client_id) {
        return Some(format!("member {id} on {host}"));
    }
    Some(format!("client {} (member {id}) on {host}", shown_name(client_id)))
}

pub(super) fn member_count(lanes: &[Lane<'_>]) -> usize {
    lanes.iter().filter_map(|lane| lane.owner()).collect::<BTreeSet<_>>().len()
}

/// Returns the host whose several members have all of the `troubled` lanes, and none of the `healthy` ones.
pub(super) fn common_host<'a>(troubled: &[Lane<'a>], healthy: &[Lane<'a>]) -> Option<&'a str> {
    let first = host(troubled.first()?)?;
    let is_there = |lane: &Lane<'_>| host(lane) == Some(first);
    let stands_out = troubled.iter().all(is_there) && !healthy.is_empty() && !healthy.iter().any(is_there);
    (stands_out && member_count(troubled) > 1).then_some(first)
}
