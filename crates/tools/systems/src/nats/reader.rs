//! A stream and one of its consumers as a reader with one lane.

use milepost_model::Timestamp;
use milepost_positions::{
    Activity, Address, Delivered, Due, Holes, Known, Lane, Loss, Margin, Measure, Native, Place, Position,
    PositionStatus, Reader, Side, Tally, Unit,
};
use serde::{Deserialize, Serialize};

use super::answers::{
    Consumer, Delivery, Message, Named, Retention, Stream, StreamConfig, Time, limit, limit_ms,
};
use super::capacity::Capacity;
use super::limits;

/// A client counts as working on open messages for `ack_wait`, but no longer than this.
const WORKING_MS_MAX: u64 = 30_000;
/// A replica answers its leader every second. After a crash, the server takes minutes to call it offline.
const SILENT_MS_MAX: u64 = 30_000;
/// The first version with `CONSUMER.RESET`.
const RESET_SINCE: (u32, u32) = (2, 14);

/// The native fields of a reader.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Facts {
    pub ack_floor: u64,
    pub delivered: u64,
    pub num_pending: u64,
    pub num_ack_pending: u64,
    pub num_redelivered: u64,
    /// The most messages above the floor that are done.
    pub done_above_floor_max: u64,
    /// The time of the last acknowledgement that the server remembers, or else of the creation.
    pub acknowledged_ms: i64,
    pub config: Delivery,
    /// None of its unread messages has a lower sequence.
    #[serde(default)]
    pub unread_from: u64,
    /// The most undelivered messages that a limit has deleted.
    #[serde(default)]
    pub deleted_unread_max: u64,
    pub pause_remaining_ms: Option<u64>,
    #[serde(default)]
    pub offline_replicas: Vec<String>,
    /// The settings with which its position is less safe than the stream's messages.
    #[serde(default)]
    pub weaker_settings: Vec<String>,
}

impl Facts {
    fn of(stream: &Stream, log: &Log, consumer: &Consumer, unread: Option<Message>, now: Timestamp) -> Self {
        let Consumer { ack_floor, delivered, num_ack_pending, .. } = consumer;
        let mut span = (delivered.stream_seq.saturating_add(1)).saturating_sub(next(consumer));
        if ack_floor.stream_seq > 0 || has_own_start(&consumer.config) {
            span = span.min(delivered.consumer_seq.saturating_sub(ack_floor.consumer_seq));
        }
        Self {
            ack_floor: ack_floor.stream_seq,
            delivered: delivered.stream_seq,
            num_pending: consumer.num_pending,
            num_ack_pending: *num_ack_pending,
            num_redelivered: consumer.num_redelivered,
            done_above_floor_max: span.saturating_sub(*num_ack_pending),
            acknowledged_ms: ack_floor.last_active.unwrap_or(consumer.created).0.0,
            config: consumer.config.clone(),
            unread_from: unread
                .map_or(if lag(consumer) == 0 { log.end() } else { log.start() }, |one| one.seq),
            deleted_unread_max: deleted_unread_max(stream, log, consumer, now),
            pause_remaining_ms: limit_ms(consumer.pause_remaining),
            offline_replicas: (consumer.cluster.replicas.iter())
                .filter(|one| one.offline || limit_ms(one.active) > Some(SILENT_MS_MAX))
                .map(|one| one.name.clone())
                .collect(),
            weaker_settings: weaker_settings(&stream.config, &consumer.config),
        }
    }

    /// The most messages that it has given up. The server counts them together with the open ones that it has delivered again.
    pub(super) fn given_up_max(&self) -> u64 {
        let gives_up = self.config.max_deliver > 0 || self.num_redelivered > self.num_ack_pending;
        if gives_up { self.num_redelivered } else { 0 }
    }
}

/// The native fields of a lane: the stream, as one consumer sees it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Log {
    pub first_seq: u64,
    pub last_seq: u64,
    pub messages: u64,
    pub retention: Retention,
    /// Whether the consumer may leave out messages.
    pub is_filtered: bool,
    pub is_clustered: bool,
    /// The version of the server that has the stream, which may be another than the connected one. Before 2.11 there is none.
    pub server_version: Option<String>,
    /// The nearest limit at which the stream refuses new messages.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub capacity: Option<Capacity>,
}

impl Log {
    pub(super) fn of(stream: &Stream, config: &Delivery) -> Self {
        Self {
            first_seq: stream.state.first_seq,
            last_seq: stream.state.last_seq,
            messages: stream.state.messages,
            retention: stream.config.retention,
            is_filtered: is_filtered(&stream.config, config),
            is_clustered: stream.cluster.name.is_some(),
            server_version: stream.config.metadata.get("_nats.ver").cloned(),
            capacity: Capacity::nearest(stream),
        }
    }

    /// The sequence of the oldest message, or the end.
    pub(super) fn start(&self) -> u64 {
        self.first_seq.clamp(1, self.end())
    }

    /// The sequence of the next message that arrives.
    pub(super) fn end(&self) -> u64 {
        self.last_seq.saturating_add(1)
    }

    /// The number of deleted messages between the two.
    pub(super) fn gaps(&self) -> u64 {
        (self.end() - self.start()).saturating_sub(self.messages)
    }

    /// Whether each sequence between the two is a message for the consumer.
    pub(super) fn is_dense(&self) -> bool {
        !self.is_filtered && self.gaps() == 0
    }

    pub(super) fn has_reset(&self) -> bool {
        let mut numbers =
            self.server_version.iter().flat_map(|text| text.split('.')).map(|part| part.parse().ok());
        numbers.next().flatten().zip(numbers.next().flatten()).is_some_and(|version| version >= RESET_SINCE)
    }
}

/// Clients set the stream's own subject as a filter, which leaves nothing out.
pub(super) fn is_filtered(stream: &StreamConfig, config: &Delivery) -> bool {
    let filters = config.filters();
    let has_other_subjects =
        stream.subjects.is_empty() || stream.sources.is_some() || stream.subject_transform.is_some();
    let is_read = |subject: &String| filters.iter().any(|filter| covers(filter, subject));
    !filters.contains(&">") && (has_other_subjects || !stream.subjects.iter().all(is_read))
}

/// Whether a filter matches all that a subject with wildcards matches.
pub(super) fn covers(filter: &str, subject: &str) -> bool {
    let mut tokens = subject.split('.');
    for wanted in filter.split('.') {
        match (wanted, tokens.next()) {
            (">", Some(_)) => return true,
            (_, None | Some(">")) => return false,
            (wanted, Some(token)) if wanted != "*" && wanted != token => return false,
            _ => {}
        }
    }
    tokens.next().is_none()
}

/// The sequence at which a consumer goes on. Old servers show the floor 0 until the first acknowledgement, wherever it started.
pub(super) fn next(consumer: &Consumer) -> u64 {
    match consumer.num_ack_pending {
        0 => consumer.delivered.stream_seq.saturating_add(1),
        _ => consumer.ack_floor.stream_seq.saturating_add(1).max(consumer.config.opt_start_seq),
    }
}

/// Whether the server has chosen its first message, and does not tell which.
fn has_own_start(config: &Delivery) -> bool {
    !["all", "by_start_sequence"].contains(&config.deliver_policy.as_str())
}

/// While its first message is open, an old server or a new leader shows the floor 0 for a consumer that began later.
fn position(stream: &Stream, log: &Log, consumer: &Consumer) -> Position {
    let Consumer { config, delivered, num_ack_pending: open, .. } = consumer;
    let began = match config.deliver_policy.as_str() {
        "new" => Some(consumer.created),
        _ => Time::try_from(config.opt_start_time.clone()).ok(),
    };
    let is_from_oldest = began.is_some_and(|began| began.0 < stream.state.first_ts.0);
    if *open == 0 || consumer.ack_floor.stream_seq > 0 || !has_own_start(config) || is_from_oldest {
        return Position::At(before(next(consumer)));
    }
    let first = delivered.stream_seq.saturating_add(1).saturating_sub(*open);
    let is_unbroken = log.is_dense() && !config.leaves_out_superseded() && *open == delivered.consumer_seq;
    if is_unbroken || first <= log.start() {
        return Position::At(before(first.max(1)));
    }
    Position::Unknown(format!(
        "the server does not tell where a consumer with deliver_policy {} began until its first message is acknowledged or terminated",
        config.deliver_policy
    ))
}

/// The place before this sequence, written as a floor.
pub(super) fn before(next: u64) -> Place {
    Place::new(next.saturating_sub(1).to_string(), Side::After, [next])
}

/// The inverse of [`before`].
pub(super) fn next_of(position: &Position) -> Option<u64> {
    position.place()?.text.parse::<u64>().ok()?.checked_add(1)
}

pub(super) fn lag(consumer: &Consumer) -> u64 {
    consumer.num_pending.saturating_add(consumer.num_ack_pending)
}

/// The milliseconds since the last delivery or acknowledgement that the server remembers.
pub(super) fn quiet_ms(consumer: &Consumer, now: Timestamp) -> Option<u64> {
    let now = consumer.ts.map_or(now, |ts| ts.0);
    let times = [consumer.delivered.last_active, consumer.ack_floor.last_active];
    times.into_iter().flatten().map(|time| time.age_ms(now)).min()
}

/// The first unread message, if it is the oldest of the stream.
pub(super) fn oldest_if_unread(stream: &Stream, consumer: &Consumer) -> Option<Message> {
    // The consumer is read after its stream, and may have a message that arrived in between. An empty stream's time is not that one's.
    if stream.state.messages == 0 {
        return None;
    }
    let is_oldest =
        next(consumer) <= stream.state.first_seq && !is_filtered(&stream.config, &consumer.config);
    is_oldest.then_some(Message { seq: stream.state.first_seq, time: stream.state.first_ts })
}

/// `unread` is the first message that is not done, if it is known.
pub(super) fn reader(
    address: &Address,
    stream: &Stream,
    consumer: &Consumer,
    unread: Option<Message>,
    now: Timestamp,
) -> Reader {
    let (log, lag) = (Log::of(stream, &consumer.config), lag(consumer));
    let now = consumer.ts.map_or(now, |ts| ts.0);
    let activity = activity(consumer, now);
    let mut margins = if lag == 0 { Vec::new() } else { record_margins(stream, &log, consumer, unread, now) };
    margins.extend(expiry(consumer, now).filter(|_| !matches!(activity, Activity::Active(_))));
    if lag > 0 && log.retention != Retention::Limits {
        margins.extend(log.capacity.as_ref().and_then(Capacity::margin));
    }
    let keeps_all = log.retention != Retention::Limits && lag >= log.messages;
    let facts = Facts::of(stream, &log, consumer, unread, now);
    let needs_each =
        log.is_dense() && !limits::keeps_latest(&stream.config) && !consumer.config.leaves_out_superseded();
    let delivered = Delivered { last: consumer.delivered.stream_seq, count: consumer.delivered.consumer_seq };
    let lane = Lane {
        source: Some(stream.created.clone()),
        holes: Holes::Open(consumer.num_ack_pending),
        start: Known::Is(Place::new(log.start().to_string(), Side::Before, [log.start()])),
        end: Known::Is(before(log.end())),
        standing: standing(limits::has_only_superseded(stream, now), &log, &facts, &margins),
        tally: Some(tally(&stream.config, &log, consumer)),
        delivered: needs_each.then_some(delivered),
        lag: vec![Measure::exact(lag, Unit::Messages)],
        due: if facts.pause_remaining_ms.is_some() { Due::Later } else { Due::Now },
        failure_count: Some(repeated_deliveries(consumer)),
        margins,
        has_unknown_margin: lag > 0
            && ((stream.config.max_age > 0 && unread.is_none()) || may_fill_a_subject(stream, consumer)),
        kept_bytes: keeps_all.then_some(stream.state.bytes),
        native: Native::from_facts(&log),
        ..Lane::new(stream.name(), position(stream, &log, consumer))
    };
    let address = address.with_path([stream.name(), consumer.name()]);
    Reader { address, activity, lanes: vec![lane], native: Native::from_facts(&facts) }
}

/// It rises only by a repeated delivery. It falls by each message that a filter leaves out.
fn repeated_deliveries(consumer: &Consumer) -> i64 {
    consumer.delivered.consumer_seq.wrapping_sub(consumer.delivered.stream_seq).cast_signed()
}

fn activity(consumer: &Consumer, now: Timestamp) -> Activity {
    let working_ms = limit_ms(consumer.config.ack_wait).unwrap_or(0).min(WORKING_MS_MAX);
    if consumer.push_bound {
        Activity::Active(format!("a client subscribes to {}", consumer.config.deliver_subject))
    } else if consumer.config.is_push() {
        Activity::Idle
    } else if consumer.num_waiting > 0 {
        Activity::Active("a client waits for messages".to_owned())
    } else if consumer.num_ack_pending > 0 && quiet_ms(consumer, now).is_some_and(|ms| ms < working_ms) {
        let span = Measure::exact(working_ms, Unit::Milliseconds);
        Activity::Active(format!("a client has worked on its open messages within the last {span}"))
    } else {
        Activity::SeemsIdle
    }
}

/// The server closes an open message when it deletes it, so only undelivered ones leave a trace.
fn standing(has_only_superseded: bool, log: &Log, facts: &Facts, margins: &[Margin]) -> PositionStatus {
    let undelivered = facts.delivered.saturating_add(1);
    if undelivered > log.end().max(facts.config.opt_start_seq) {
        return PositionStatus::BeyondEnd;
    }
    match log.start().saturating_sub(undelivered) {
        0 => PositionStatus::Within,
        lost if !log.is_filtered && !has_only_superseded => {
            PositionStatus::BelowStart(Some(Measure::exact(lost, Unit::Messages)))
        }
        _ if facts.deleted_unread_max == 0 => PositionStatus::Within,
        // The gap may have had only other subjects or old values. That is unlikely if the limit is about to take an unread message.
        lost if margins.iter().any(|margin| margin.loses == Loss::Records && margin.is_small()) => {
            PositionStatus::BelowStart(Some(Measure::at_most(lost, Unit::Messages)))
        }
        _ => PositionStatus::Unchecked,
    }
}

fn deleted_unread_max(stream: &Stream, log: &Log, consumer: &Consumer, now: Timestamp) -> u64 {
    // With a filter, the position stays while only other subjects arrive.
    if (consumer.num_waiting > 0 || consumer.push_bound) && consumer.num_pending == 0 {
        return 0;
    }
    let undelivered = consumer.delivered.stream_seq.saturating_add(1);
    let makes_gaps = !limits::keeps_latest(&stream.config) && !limits::making_gaps(&stream.config).is_empty();
    let mut most = 0;
    // No acknowledgement deletes from such a stream, and its limit may have been raised since.
    let was_cut = log.retention == Retention::Limits && !limits::keeps_latest(&stream.config);
    if was_cut || makes_gaps || limits::may_have_cut(stream, now) {
        most += log.start().saturating_sub(undelivered);
    }
    if makes_gaps && !log.is_filtered && !consumer.config.leaves_out_superseded() {
        let ahead = log.end().saturating_sub(undelivered.max(log.start()));
        most += ahead.saturating_sub(consumer.num_pending).min(log.gaps());
    }
    most
}

fn weaker_settings(stream: &StreamConfig, config: &Delivery) -> Vec<String> {
    let replicas = config.others.get("num_replicas").and_then(serde_json::Value::as_u64);
    let is_in_memory = config.others.get("mem_storage").is_some_and(|is_set| is_set == true);
    let settings = [
        replicas.filter(|count| *count == 1 && stream.num_replicas > 1).map(|_| "num_replicas 1".to_owned()),
        (is_in_memory && stream.storage == "file").then(|| "mem_storage".to_owned()),
    ];
    settings.into_iter().flatten().filter(|_| !config.durable_name.is_empty()).collect()
}

fn tally(stream: &StreamConfig, log: &Log, consumer: &Consumer) -> Tally {
    let config = &consumer.config;
    // With the other policies, an application goes on at a position that it has stored itself, or wants only the latest values.
    let needs_all = ["all", "new"].contains(&config.deliver_policy.as_str())
        && !config.durable_name.is_empty()
        && !limits::keeps_latest(stream)
        // A work queue keeps each job until some consumer has done it.
        && log.retention != Retention::Workqueue;
    Tally {
        created_ms: consumer.created.0.0,
        deliveries: needs_all.then_some(consumer.delivered.consumer_seq),
        filter: config.filters().join(" "),
        is_dense: log.is_dense(),
    }
}

fn record_margins(
    stream: &Stream,
    log: &Log,
    consumer: &Consumer,
    unread: Option<Message>,
    now: Timestamp,
) -> Vec<Margin> {
    let (config, mut margins) = (&stream.config, Vec::new());
    let mut add = |setting, left, limit| margins.push(Margin { loses: Loss::Records, left, limit, setting });
    if let Some((max_ms, unread)) = limit_ms(config.max_age).zip(unread) {
        add(
            "max_age",
            Measure::exact(max_ms.saturating_sub(unread.time.age_ms(now)), Unit::Milliseconds),
            max_ms,
        );
    }
    if let Some(max) = limits::per_subject(config).filter(|_| reads_one_subject(stream, consumer)) {
        add("max_msgs_per_subject", Measure::exact(max.saturating_sub(lag(consumer)), Unit::Messages), max);
    }
    if config.discard != "old" {
        return margins;
    }
    // The stream deletes the oldest first, so all messages from the first unread one on count.
    let first =
        unread.map(|unread| unread.seq).or((!log.is_filtered).then(|| next(consumer).max(log.start())));
    let from_first = first.map_or(0, |first| log.end().saturating_sub(first).saturating_sub(log.gaps()));
    let kept = from_first.max(lag(consumer));
    if let Some(max) = limit(config.max_msgs) {
        let measure = if first.is_some() && log.gaps() == 0 { Measure::exact } else { Measure::at_most };
        add("max_msgs", measure(max.saturating_sub(kept), Unit::Messages), max);
    }
    if let Some(max) = limit(config.max_bytes) {
        let left = if first == Some(log.start()) {
            Measure::exact(max.saturating_sub(stream.state.bytes), Unit::Bytes)
        } else {
            // The server tells only the size of all messages together.
            let part = (kept as f64 / log.messages.max(1) as f64).min(1.0);
            Measure::about(max.saturating_sub((stream.state.bytes as f64 * part) as u64), Unit::Bytes)
        };
        add("max_bytes", left, max);
    }
    margins
}

fn reads_one_subject(stream: &Stream, consumer: &Consumer) -> bool {
    let is_literal = |filter: &str| filter.split('.').all(|token| !["*", ">"].contains(&token));
    stream.state.num_subjects == 1 || matches!(consumer.config.filters()[..], [filter] if is_literal(filter))
}

/// The server does not tell how the lag is spread over the subjects. With this much, one may soon be at its limit.
fn may_fill_a_subject(stream: &Stream, consumer: &Consumer) -> bool {
    limits::per_subject(&stream.config).is_some_and(|max| lag(consumer) >= max.div_ceil(2))
        && !reads_one_subject(stream, consumer)
}

/// A request that finds no message also counts as activity, but leaves no trace: a consumer that has outlived its limit gets those.
fn expiry(consumer: &Consumer, now: Timestamp) -> Option<Margin> {
    let limit =
        limit_ms(consumer.config.inactive_threshold).filter(|_| !consumer.config.durable_name.is_empty())?;
    let left = limit.checked_sub(quiet_ms(consumer, now).unwrap_or_else(|| consumer.created.age_ms(now)))?;
    let left = Measure::at_least(left, Unit::Milliseconds);
    Some(Margin { loses: Loss::Position, left, limit, setting: "inactive_threshold" })
}
