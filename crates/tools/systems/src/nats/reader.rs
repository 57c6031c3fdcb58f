//! A stream and one of its consumers as a reader with one lane.
//!
//! The server numbers the messages of a stream (`stream_seq`), and the deliveries of each consumer
//! (`consumer_seq`). A consumer's *floor* is the message up to which all are acknowledged. Above the floor, a
//! delivered message is *open* or, if it is acknowledged too, *done*.
//!
//! ```text
//! sequence   1 2 3   4     5 6   7     8 9 10   11 ... 20
//!            floor   open  done  open  done     undelivered
//! ```
//!
//! This consumer has `ack_floor` 3, `delivered` 10, `num_ack_pending` 2 and `num_pending` 10. Its position is
//! "after 3", its next sequence is 4, its lag is 12, and 5 messages are done above its floor. The server
//! tells only these numbers, and not which messages are open.
//!
//! A consumer is `active` if a client subscribes, waits for messages, or has worked on one within `ack_wait`
//! (at most 30 seconds).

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
/// A replica counts as offline after this silence. It answers its leader every second, but the server takes
/// minutes to notice a crash.
const SILENT_MS_MAX: u64 = 30_000;
/// The first version with `CONSUMER.RESET`.
const RESET_SINCE: (u32, u32) = (2, 14);
/// The server refuses a pull at once if the next message exceeds its `max_bytes`, so no pull ever waits.
const FIX_WITHOUT_PULLS: &str = "find out whose consumer it is, and start it; if it runs, read its log, and compare \
    the size of the next message with the max_bytes of its pulls";

/// The native fields of a reader.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Facts {
    pub ack_floor: u64,
    pub delivered: u64,
    pub num_pending: u64,
    pub num_ack_pending: u64,
    pub num_redelivered: u64,
    /// The most messages above the floor that can be done.
    pub done_above_floor_max: u64,
    /// The time of the last acknowledgement that the server remembers, or else of the creation.
    pub acknowledged_ms: i64,
    pub config: Delivery,
    /// None of the consumer's unread messages has a lower sequence than this.
    #[serde(default)]
    pub unread_from: u64,
    /// The most undelivered messages that a limit can have deleted.
    #[serde(default)]
    pub deleted_unread_max: u64,
    pub pause_remaining_ms: Option<u64>,
    #[serde(default)]
    pub offline_replicas: Vec<String>,
    /// The settings with which the consumer's position is less safe than the stream's messages.
    #[serde(default)]
    pub weaker_settings: Vec<String>,
}

impl Facts {
    /// `unread` is the first message that is not done, if it is known.
    fn new(stream: &Stream, log: &Log, consumer: &Consumer, unread: Option<Message>, now: Timestamp) -> Self {
        let unread_from = match unread {
            Some(message) => message.seq,
            None if lag(consumer) == 0 => log.end(),
            None => log.start(),
        };
        Self {
            ack_floor: consumer.ack_floor.stream_seq,
            delivered: consumer.delivered.stream_seq,
            num_pending: consumer.num_pending,
            num_ack_pending: consumer.num_ack_pending,
            num_redelivered: consumer.num_redelivered,
            done_above_floor_max: done_above_floor_max(consumer),
            acknowledged_ms: consumer.ack_floor.last_active.unwrap_or(consumer.created).0.0,
            config: consumer.config.clone(),
            unread_from,
            deleted_unread_max: deleted_unread_max(stream, log, consumer, now),
            pause_remaining_ms: limit_ms(consumer.pause_remaining),
            offline_replicas: offline_replicas(consumer),
            weaker_settings: weaker_settings(&stream.config, &consumer.config),
        }
    }

    /// Returns the most messages that the consumer can have given up after `max_deliver` attempts.
    pub(super) fn given_up_max(&self) -> u64 {
        // With a single attempt nothing is delivered again, so a given-up message counts nowhere. An ordered
        // consumer has that setting too, but acknowledges nothing, and so gives up on nothing.
        if self.config.max_deliver == 1 && self.config.ack_policy != "none" {
            return self.delivered.saturating_sub(self.num_ack_pending);
        }

        // `num_redelivered` counts the given-up messages together with the open ones that were delivered
        // again. If it exceeds all open ones, some were given up, whatever `max_deliver` is by now.
        let may_have_given_up = self.config.max_deliver > 0 || self.num_redelivered > self.num_ack_pending;
        if may_have_given_up { self.num_redelivered } else { 0 }
    }
}

/// Returns the most messages above the floor that can be done: all that were delivered there, less the open
/// ones.
fn done_above_floor_max(consumer: &Consumer) -> u64 {
    let Consumer { ack_floor, delivered, .. } = consumer;
    let mut above_floor = delivered.stream_seq.saturating_add(1).saturating_sub(next_sequence(consumer));

    // A filter, or a start after the oldest message, leaves out some of these sequences. The deliveries are a
    // second bound.
    if ack_floor.stream_seq > 0 || has_untold_start(&consumer.config) {
        let deliveries = delivered.consumer_seq.saturating_sub(ack_floor.consumer_seq);
        above_floor = above_floor.min(deliveries);
    }
    above_floor.saturating_sub(consumer.num_ack_pending)
}

/// Whether the consumer certainly has acknowledged none of its messages from `seq` on.
pub(super) fn holds_all_from(consumer: &Consumer, seq: u64) -> bool {
    if consumer.delivered.stream_seq < seq {
        return true;
    }
    // One open message keeps the floor low, while all later ones may be done.
    next_sequence(consumer) <= seq && done_above_floor_max(consumer) == 0
}

/// Returns the fewest messages above the floor that are done, or 0 if the server's numbers do not tell.
fn done_above_floor_min(stream: &StreamConfig, log: &Log, consumer: &Consumer, facts: &Facts) -> u64 {
    // Such a consumer passes sequences without getting them, and its count of deliveries includes
    // repetitions.
    let has_unknown_start = facts.ack_floor == 0 && has_untold_start(&consumer.config);
    if log.is_filtered || consumer.config.leaves_out_superseded() || has_unknown_start {
        return 0;
    }

    let first = next_sequence(consumer).max(log.start());
    let passed = facts.delivered.saturating_add(1).saturating_sub(first);
    let closed = passed.saturating_sub(facts.num_ack_pending).saturating_sub(facts.given_up_max());

    // A stream that keeps messages only for its consumers has a gap for each one that is done.
    let are_gaps_done = log.retention != Retention::Limits && limits::gap_settings(stream).is_empty();
    if are_gaps_done { closed } else { closed.saturating_sub(log.gaps()) }
}

fn offline_replicas(consumer: &Consumer) -> Vec<String> {
    let mut names = Vec::new();
    for replica in &consumer.cluster.replicas {
        let is_silent = limit_ms(replica.active).is_some_and(|silent_ms| silent_ms > SILENT_MS_MAX);
        if replica.offline || is_silent {
            names.push(replica.name.clone());
        }
    }
    names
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
    /// The version of the server that has the stream, which may be another than the connected one. Before
    /// 2.11 there is none.
    pub server_version: Option<String>,
    /// The nearest limit at which the stream refuses new messages.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub capacity: Option<Capacity>,
}

impl Log {
    pub(super) fn new(stream: &Stream, config: &Delivery) -> Self {
        Self {
            first_seq: stream.state.first_seq,
            last_seq: stream.state.last_seq,
            messages: stream.state.messages,
            retention: stream.config.retention,
            is_filtered: is_filtered(&stream.config, config),
            is_clustered: stream.cluster.name.is_some(),
            server_version: stream.config.metadata.get("_nats.ver").cloned(),
            capacity: limits::nearest_capacity(stream),
        }
    }

    /// Returns the sequence of the oldest message, or the end if the stream is empty.
    pub(super) fn start(&self) -> u64 {
        self.first_seq.clamp(1, self.end())
    }

    /// Returns the sequence of the next message that arrives.
    pub(super) fn end(&self) -> u64 {
        self.last_seq.saturating_add(1)
    }

    /// Returns the number of deleted messages between the start and the end.
    pub(super) fn gaps(&self) -> u64 {
        (self.end() - self.start()).saturating_sub(self.messages)
    }

    /// Whether each sequence between the start and the end is a message for the consumer.
    pub(super) fn is_dense(&self) -> bool {
        !self.is_filtered && self.gaps() == 0
    }

    /// Whether the stream's server can reset a consumer.
    pub(super) fn has_reset(&self) -> bool {
        let Some(version) = &self.server_version else { return false };
        let mut numbers = version.split('.').map(str::parse::<u32>);
        match (numbers.next(), numbers.next()) {
            (Some(Ok(major)), Some(Ok(minor))) => (major, minor) >= RESET_SINCE,
            _ => false,
        }
    }
}

/// What a look has found about a consumer that exists and has a known position.
pub(super) struct ConsumerState {
    pub facts: Facts,
    pub log: Log,
    /// The sequence at which the consumer goes on.
    pub next: u64,
}

impl ConsumerState {
    pub(super) fn from_reader(reader: &Reader) -> Option<Self> {
        let lane = reader.lanes.first()?;
        Some(Self {
            facts: reader.native.get()?,
            log: lane.native.get()?,
            next: sequence_after(&lane.position)?,
        })
    }
}

/// Whether the consumer's filters may leave out some messages of the stream.
pub(super) fn is_filtered(stream: &StreamConfig, config: &Delivery) -> bool {
    let filters = config.filters();
    if filters.contains(&">") {
        return false;
    }
    // A mirror, sources and a transform bring subjects that the stream's configuration does not list.
    if stream.subjects.is_empty() || stream.sources.is_some() || stream.subject_transform.is_some() {
        return true;
    }
    // Clients often set the stream's own subject as a filter, which leaves nothing out.
    let is_read = |subject: &String| filters.iter().any(|filter| covers(filter, subject));
    !stream.subjects.iter().all(is_read)
}

/// Whether a filter matches all that a subject with wildcards matches. `*` stands for one token, and `>` for
/// all remaining ones.
pub(super) fn covers(filter: &str, subject: &str) -> bool {
    let mut subject_tokens = subject.split('.');
    for filter_token in filter.split('.') {
        let Some(subject_token) = subject_tokens.next() else { return false };
        if filter_token == ">" {
            return true;
        }
        // Only `>` covers `>`.
        if subject_token == ">" {
            return false;
        }
        if filter_token != "*" && filter_token != subject_token {
            return false;
        }
    }
    subject_tokens.next().is_none()
}

/// Returns the sequence at which a consumer goes on.
pub(super) fn next_sequence(consumer: &Consumer) -> u64 {
    if consumer.num_ack_pending == 0 {
        return consumer.delivered.stream_seq.saturating_add(1);
    }
    // Old servers show the floor 0 until the first acknowledgement, even if the consumer was configured to
    // start later.
    consumer.ack_floor.stream_seq.saturating_add(1).max(consumer.config.opt_start_seq)
}

/// Whether the server has chosen the consumer's first message, as with the policy `new` or `last`, and does
/// not tell which.
fn has_untold_start(config: &Delivery) -> bool {
    !["all", "by_start_sequence"].contains(&config.deliver_policy.as_str())
}

/// Returns the consumer's position, which is normally its floor.
///
/// While its first message is open, an old server or a new leader shows the floor 0, also for a consumer that
/// began later in the stream. The position must then be worked out from the deliveries, or it is unknown.
fn position(stream: &Stream, log: &Log, consumer: &Consumer) -> Position {
    let Consumer { config, delivered, num_ack_pending: open, .. } = consumer;
    let at_floor = Position::At(place_before(next_sequence(consumer)));
    if *open == 0 || consumer.ack_floor.stream_seq > 0 || !has_untold_start(config) {
        return at_floor;
    }

    // The floor 0 is also right if the consumer began before the oldest message was written.
    let began = match config.deliver_policy.as_str() {
        "new" => Some(consumer.created),
        _ => Time::try_from(config.opt_start_time.clone()).ok(),
    };
    if began.is_some_and(|began| began.0 < stream.state.first_ts.0) {
        return at_floor;
    }

    // The first open message is at this sequence or before. It is exactly there if each delivery so far was
    // another message, is still open, and followed the last one without a gap; or if the stream has nothing
    // older.
    let first_open = delivered.stream_seq.saturating_add(1).saturating_sub(*open);
    let is_unbroken = log.is_dense() && !config.leaves_out_superseded() && *open == delivered.consumer_seq;
    if is_unbroken || first_open <= log.start() {
        return Position::At(place_before(first_open.max(1)));
    }
    Position::Unknown(format!(
        "the server does not tell where a consumer with deliver_policy {} began until its first message is acknowledged or terminated",
        config.deliver_policy
    ))
}

/// Returns the place before a sequence. It is written as a floor, so the place before 4 is "after 3".
pub(super) fn place_before(next: u64) -> Place {
    Place::new(next.saturating_sub(1).to_string(), Side::After, [next])
}

/// Returns the sequence that follows a position. This is the inverse of [`place_before`].
pub(super) fn sequence_after(position: &Position) -> Option<u64> {
    position.place()?.text.parse::<u64>().ok()?.checked_add(1)
}

/// Returns the number of the consumer's undelivered and open messages.
pub(super) fn lag(consumer: &Consumer) -> u64 {
    consumer.num_pending.saturating_add(consumer.num_ack_pending)
}

/// Returns the milliseconds since the last delivery or acknowledgement that the server remembers.
pub(super) fn quiet_ms(consumer: &Consumer, now: Timestamp) -> Option<u64> {
    let now = consumer.ts.map_or(now, |server_time| server_time.0);
    let times = [consumer.delivered.last_active, consumer.ack_floor.last_active];
    times.into_iter().flatten().map(|time| time.age_ms(now)).min()
}

/// Returns the stream's oldest message if that is the consumer's first unread one. Its time is then known
/// without a request.
pub(super) fn oldest_if_unread(stream: &Stream, consumer: &Consumer) -> Option<Message> {
    // The consumer is read after its stream, so it may have a message although the stream was empty.
    // `first_ts` is not that message's time.
    if stream.state.messages == 0 {
        return None;
    }
    if next_sequence(consumer) > stream.state.first_seq || is_filtered(&stream.config, &consumer.config) {
        return None;
    }
    Some(Message { seq: stream.state.first_seq, time: stream.state.first_ts })
}

/// Turns a consumer into a reader. `unread` is its first message that is not done, if that is known.
pub(super) fn reader(
    address: &Address,
    stream: &Stream,
    consumer: &Consumer,
    unread: Option<Message>,
    now: Timestamp,
) -> Reader {
    // The times in the answers are the server's, so its clock is used if it tells the time.
    let now = consumer.ts.map_or(now, |server_time| server_time.0);
    let log = Log::new(stream, &consumer.config);
    let facts = Facts::new(stream, &log, consumer, unread, now);
    let activity = activity(consumer, now);
    let lag = lag(consumer);
    let keeps_for_consumers = log.retention != Retention::Limits;

    let mut margins = Vec::new();
    if lag > 0 {
        margins = record_margins(stream, &log, consumer, unread, now);
    }
    if !matches!(activity, Activity::Active(_)) {
        margins.extend(inactivity_margin(consumer, now));
    }
    if lag > 0 && keeps_for_consumers {
        margins.extend(log.capacity.as_ref().and_then(Capacity::margin));
    }
    let has_unknown_age = stream.config.max_age > 0 && unread.is_none();
    let has_unknown_margin = lag > 0 && (has_unknown_age || may_fill_a_subject(stream, consumer));

    // The server tells only the size of the whole stream, so the bytes are known only for a consumer that
    // holds all messages.
    let kept_bytes = if keeps_for_consumers && lag >= log.messages { Some(stream.state.bytes) } else { None };

    let lane = Lane {
        source: Some(stream.created.clone()),
        holes: Holes::Open(consumer.num_ack_pending),
        done_ahead_min: done_above_floor_min(&stream.config, &log, consumer, &facts),
        start: Known::Is(Place::new(log.start().to_string(), Side::Before, [log.start()])),
        end: Known::Is(place_before(log.end())),
        standing: position_status(stream, &log, consumer, &facts, &margins, now),
        tally: Some(tally(&stream.config, &log, consumer)),
        delivered: comparable_deliveries(&stream.config, &log, consumer),
        lag: vec![Measure::exact(lag, Unit::Messages)],
        due: if facts.pause_remaining_ms.is_some() { Due::Later } else { Due::Now },
        failure_count: Some(repeated_deliveries(consumer)),
        margins,
        has_unknown_margin,
        idle_fix: if activity == Activity::SeemsIdle { Some(FIX_WITHOUT_PULLS) } else { None },
        kept_bytes,
        native: Native::from_facts(&log),
        ..Lane::new(stream.name(), position(stream, &log, consumer))
    };
    let address = address.with_path([stream.name(), consumer.name()]);
    Reader { address, activity, lanes: vec![lane], native: Native::from_facts(&facts) }
}

/// Returns how far the deliveries have come, if each sequence that they pass was a message for the consumer.
fn comparable_deliveries(stream: &StreamConfig, log: &Log, consumer: &Consumer) -> Option<Delivered> {
    if log.is_filtered || limits::keeps_latest(stream) || consumer.config.leaves_out_superseded() {
        return None;
    }
    // A mirror has a gap for each message that its own filter leaves out.
    if stream.subjects.is_empty() && log.gaps() > 0 {
        return None;
    }

    // After a move back, the gaps ahead of the consumer are messages that it has acknowledged.
    let Consumer { delivered, num_pending, .. } = consumer;
    let ahead = log.end().saturating_sub(delivered.stream_seq.saturating_add(1).max(log.start()));
    let are_gaps_done = log.retention != Retention::Limits && limits::gap_settings(stream).is_empty();
    if are_gaps_done && log.gaps() > 0 && ahead > *num_pending {
        return None;
    }
    Some(Delivered { last: delivered.stream_seq, count: delivered.consumer_seq })
}

/// Returns a counter that rises only when a message is delivered again. Its value means nothing, because it
/// also falls by each message that a filter leaves out.
fn repeated_deliveries(consumer: &Consumer) -> i64 {
    consumer.delivered.consumer_seq.wrapping_sub(consumer.delivered.stream_seq).cast_signed()
}

/// Returns whether a client reads the consumer, as far as the server shows that.
fn activity(consumer: &Consumer, now: Timestamp) -> Activity {
    if consumer.push_bound {
        return Activity::Active(format!("a client subscribes to {}", consumer.config.deliver_subject));
    }
    if consumer.config.is_push() {
        return Activity::Idle;
    }
    if consumer.num_waiting > 0 {
        return Activity::Active("a client waits for messages".to_owned());
    }

    let working_ms = limit_ms(consumer.config.ack_wait).unwrap_or(0).min(WORKING_MS_MAX);
    if consumer.num_ack_pending > 0 && quiet_ms(consumer, now).is_some_and(|ms| ms < working_ms) {
        let span = Measure::exact(working_ms, Unit::Milliseconds);
        return Activity::Active(format!("a client has worked on its open messages within the last {span}"));
    }

    // A client that pulls leaves no sign between two batches.
    Activity::SeemsIdle
}

/// Judges whether the consumer is beyond the stream's end, or has lost messages before its start.
///
/// It goes by the last delivery and not by the floor: the server closes an open message when it deletes it,
/// which leaves no trace.
fn position_status(
    stream: &Stream,
    log: &Log,
    consumer: &Consumer,
    facts: &Facts,
    margins: &[Margin],
    now: Timestamp,
) -> PositionStatus {
    // A consumer may be configured to start beyond the end.
    let first_undelivered = facts.delivered.saturating_add(1);
    if first_undelivered > log.end().max(facts.config.opt_start_seq) {
        return PositionStatus::BeyondEnd;
    }

    let missing = log.start().saturating_sub(first_undelivered);
    if missing == 0 {
        return PositionStatus::Within;
    }
    if !log.is_filtered && !limits::has_deleted_only_superseded(stream, now) {
        if log.retention == Retention::Workqueue {
            return status_before_gone_jobs(stream, consumer, facts, missing);
        }
        return PositionStatus::BelowStart(Some(Measure::exact(missing, Unit::Messages)));
    }

    // The missing sequences may have had only other subjects or old values.
    if facts.deleted_unread_max == 0 {
        return PositionStatus::Within;
    }
    // That is unlikely if a limit is about to delete one of the consumer's unread messages.
    if margins.iter().any(|margin| margin.loses == Loss::Records && margin.is_small()) {
        return PositionStatus::BelowStart(Some(Measure::at_most(missing, Unit::Messages)));
    }
    PositionStatus::Unchecked
}

/// Judges a work queue's consumer whose next `missing` jobs are gone. After a move back or a change of its
/// filter, they are gone because they are finished.
fn status_before_gone_jobs(
    stream: &Stream,
    consumer: &Consumer,
    facts: &Facts,
    missing: u64,
) -> PositionStatus {
    // A move back restarts the count of deliveries. That leaves no trace if it goes to the stream's very
    // first job.
    let seems_moved = consumer.delivered.consumer_seq < consumer.delivered.stream_seq;
    if seems_moved && facts.deleted_unread_max == 0 {
        return PositionStatus::Unchecked;
    }

    // Only a full queue shows that its limit has deleted jobs.
    if seems_moved || !limits::is_deleting_for_size(stream) {
        return PositionStatus::BelowStart(Some(Measure::at_most(missing, Unit::Messages)));
    }
    PositionStatus::BelowStart(Some(Measure::exact(missing, Unit::Messages)))
}

/// Returns the most messages that the stream's limits can have deleted before they were delivered to the
/// consumer.
fn deleted_unread_max(stream: &Stream, log: &Log, consumer: &Consumer, now: Timestamp) -> u64 {
    // A connected client with nothing pending keeps up. Its position may still be far behind, if only other
    // subjects have arrived.
    let is_connected = consumer.num_waiting > 0 || consumer.push_bound;
    if is_connected && consumer.num_pending == 0 {
        return 0;
    }

    let first_undelivered = consumer.delivered.stream_seq.saturating_add(1);
    // In a stream that keeps only the latest values, such as a key-value bucket, a message that a newer one
    // has replaced is no loss.
    let keeps_latest = limits::keeps_latest(&stream.config);
    let makes_gaps = !keeps_latest && !limits::gap_settings(&stream.config).is_empty();
    let mut deleted_max = 0;

    // First count the sequences before the oldest message. With the retention `limits`, no acknowledgement
    // can have deleted them, so they count even if the stream is far from its limits, which may have been
    // raised since. In any other stream, they count only if a limit can have deleted them: a setting that
    // makes gaps, or a limit of age or size.
    let deletes_only_by_limits = log.retention == Retention::Limits && !keeps_latest;
    if deletes_only_by_limits || makes_gaps || limits::may_have_deleted_oldest(stream, now) {
        deleted_max += log.start().saturating_sub(first_undelivered);
    }

    // Then count the gaps ahead: the sequences that are not pending. That works only for a consumer that gets
    // each message.
    if makes_gaps && !log.is_filtered && !consumer.config.leaves_out_superseded() {
        let sequences_ahead = log.end().saturating_sub(first_undelivered.max(log.start()));
        deleted_max += sequences_ahead.saturating_sub(consumer.num_pending).min(log.gaps());
    }
    deleted_max
}

/// Names the settings with which a durable consumer's position is less safe than the stream's messages.
fn weaker_settings(stream: &StreamConfig, config: &Delivery) -> Vec<String> {
    let mut settings = Vec::new();
    if config.durable_name.is_empty() {
        return settings;
    }

    let replicas = config.others.get("num_replicas").and_then(serde_json::Value::as_u64);
    if replicas == Some(1) && stream.num_replicas > 1 {
        settings.push("num_replicas 1".to_owned());
    }
    let is_in_memory = config.others.get("mem_storage").is_some_and(|is_set| is_set == true);
    if is_in_memory && stream.storage == "file" {
        settings.push("mem_storage".to_owned());
    }
    settings
}

/// Returns the counts from which a recorder can tell that the consumer has passed messages without getting
/// them.
fn tally(stream: &StreamConfig, log: &Log, consumer: &Consumer) -> Tally {
    let config = &consumer.config;
    // With the other policies, an application goes on at a position that it has stored itself, or wants only
    // the latest values.
    let needs_all = ["all", "new"].contains(&config.deliver_policy.as_str())
        && !config.durable_name.is_empty()
        && !limits::keeps_latest(stream)
        // A work queue keeps each job until some consumer has done it.
        && log.retention != Retention::Workqueue;
    Tally {
        created_ms: consumer.created.0.0,
        deliveries: if needs_all { Some(consumer.delivered.consumer_seq) } else { None },
        filter: config.filters().join(" "),
        is_dense: log.is_dense(),
    }
}

/// Returns what is left until each limit of the stream deletes the consumer's first unread message, `unread`.
fn record_margins(
    stream: &Stream,
    log: &Log,
    consumer: &Consumer,
    unread: Option<Message>,
    now: Timestamp,
) -> Vec<Margin> {
    let config = &stream.config;
    let margin = |setting, left, limit| Margin { loses: Loss::Records, left, limit, setting };
    let mut margins = Vec::new();

    if let Some(max_ms) = limit_ms(config.max_age)
        && let Some(unread) = unread
    {
        let left_ms = max_ms.saturating_sub(unread.time.age_ms(now));
        margins.push(margin("max_age", Measure::exact(left_ms, Unit::Milliseconds), max_ms));
    }
    if let Some(max) = limits::deleting_max_per_subject(config)
        && reads_one_subject(stream, consumer)
    {
        let left = Measure::exact(max.saturating_sub(lag(consumer)), Unit::Messages);
        margins.push(margin("max_msgs_per_subject", left, max));
    }

    // The limits of size delete messages only with `discard: old`.
    if config.discard != "old" {
        return margins;
    }

    // The stream deletes the oldest first, so all messages from the first unread one on must fit, also those
    // of other subjects.
    let first_unread = match unread {
        Some(message) => Some(message.seq),
        None if log.is_filtered => None,
        None => Some(next_sequence(consumer).max(log.start())),
    };
    let from_first_unread =
        first_unread.map_or(0, |first| log.end().saturating_sub(first).saturating_sub(log.gaps()));
    let must_fit = from_first_unread.max(lag(consumer));

    if let Some(max) = limit(config.max_msgs) {
        let left = max.saturating_sub(must_fit);
        let is_exact = first_unread.is_some() && log.gaps() == 0;
        let left = if is_exact {
            Measure::exact(left, Unit::Messages)
        } else {
            Measure::at_most(left, Unit::Messages)
        };
        margins.push(margin("max_msgs", left, max));
    }
    if let Some(max) = limit(config.max_bytes) {
        let left = if first_unread == Some(log.start()) {
            Measure::exact(max.saturating_sub(stream.state.bytes), Unit::Bytes)
        } else {
            // The server tells only the size of all messages together, so a part of them is estimated by its
            // count.
            let share = (must_fit as f64 / log.messages.max(1) as f64).min(1.0);
            let bytes = (stream.state.bytes as f64 * share) as u64;
            Measure::about(max.saturating_sub(bytes), Unit::Bytes)
        };
        margins.push(margin("max_bytes", left, max));
    }
    margins
}

/// Whether all of the consumer's messages have the same subject.
fn reads_one_subject(stream: &Stream, consumer: &Consumer) -> bool {
    if stream.state.num_subjects == 1 {
        return true;
    }
    let [filter] = consumer.config.filters()[..] else { return false };
    let has_wildcard = filter.split('.').any(|token| token == "*" || token == ">");
    !has_wildcard
}

/// Whether one of the consumer's several subjects may soon be at `max_msgs_per_subject`.
///
/// The server does not tell how the lag is spread over the subjects, so a whole lag of half the limit is
/// enough.
fn may_fill_a_subject(stream: &Stream, consumer: &Consumer) -> bool {
    let Some(max) = limits::deleting_max_per_subject(&stream.config) else { return false };
    lag(consumer) >= max.div_ceil(2) && !reads_one_subject(stream, consumer)
}

/// Returns the time that is left until `inactive_threshold` deletes a durable consumer.
fn inactivity_margin(consumer: &Consumer, now: Timestamp) -> Option<Margin> {
    if consumer.config.durable_name.is_empty() {
        return None;
    }
    let limit = limit_ms(consumer.config.inactive_threshold)?;
    let quiet_ms = quiet_ms(consumer, now).unwrap_or_else(|| consumer.created.age_ms(now));

    // A request that finds no message also counts as activity, but leaves no trace. So the time is a lower
    // bound, and a consumer that has outlived its limit must be getting such requests, and has no margin.
    let left = Measure::at_least(limit.checked_sub(quiet_ms)?, Unit::Milliseconds);
    Some(Margin { loses: Loss::Position, left, limit, setting: "inactive_threshold" })
}
