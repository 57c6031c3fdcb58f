//! The limits of a stream. At most of them it deletes messages, and no keeper holds a message against that.
//! At the others it refuses new ones.

use milepost_model::Timestamp;
use milepost_positions::{Effect, Measure, Plan, Unit};

use super::answers::{Retention, Stream, StreamConfig, Time, limit, limit_ms};
use super::capacity::{Capacity, MAX_BYTES, MAX_MSGS, MAX_MSGS_PER_SUBJECT};

/// A stream is about to delete for its size when less than this part is free.
const FULL_DIVISOR: u64 = 10;

/// Whether a newer message is meant to replace older ones, as in a key-value bucket.
pub(super) fn keeps_latest(config: &StreamConfig) -> bool {
    // Each job of a work queue is meant to be done, so a job that a newer one removes is lost.
    if config.retention == Retention::Workqueue {
        return false;
    }
    config.name.starts_with("KV_")
        || config.allow_rollup_hdrs
        || (config.max_msgs_per_subject == 1 && !config.discard_new_per_subject)
}

/// Whether the stream's oldest messages are gone only because newer values have replaced them.
pub(super) fn has_deleted_only_superseded(stream: &Stream, now: Timestamp) -> bool {
    let is_bucket = stream.config.name.starts_with("KV_");
    is_bucket || (keeps_latest(&stream.config) && !may_have_deleted_oldest(stream, now))
}

/// Whether the stream is so near `max_msgs` or `max_bytes` that it deletes its oldest messages to make room.
pub(super) fn is_deleting_for_size(stream: &Stream) -> bool {
    let Stream { config, state, .. } = stream;
    // With `discard: new`, the stream refuses new messages instead.
    if config.discard == "new" {
        return false;
    }

    let is_near = |setting: i64, used: u64| {
        let Some(max) = limit(setting) else { return false };
        let is_nearly_used = used >= max - max / FULL_DIVISOR;
        // A stream of large messages deletes while more than that part is free.
        let per_message = used / state.messages.max(1);
        is_nearly_used || used.saturating_add(per_message) > max
    };
    is_near(config.max_msgs, state.messages) || is_near(config.max_bytes, state.bytes)
}

/// Whether a limit of age or size can have deleted a message by now.
pub(super) fn may_have_deleted_oldest(stream: &Stream, now: Timestamp) -> bool {
    let config = &stream.config;
    if is_deleting_for_size(stream) {
        return true;
    }

    // An interest stream or a work queue may have been at its limit, and have been emptied by
    // acknowledgements since then.
    if config.retention != Retention::Limits && config.discard != "new" {
        let has_had_enough_messages = limit(config.max_msgs).is_some_and(|max| stream.state.last_seq > max);
        if config.max_bytes > 0 || has_had_enough_messages {
            return true;
        }
    }

    let stream_age_ms =
        Time::try_from(stream.created.clone()).map_or(u64::MAX, |created| created.age_ms(now));
    limit_ms(config.max_age).is_some_and(|max_age_ms| stream_age_ms >= max_age_ms)
}

/// Returns `max_msgs_per_subject`, if the stream then deletes older messages that a consumer still needs.
pub(super) fn deleting_max_per_subject(config: &StreamConfig) -> Option<u64> {
    if config.discard_new_per_subject || keeps_latest(config) {
        return None;
    }
    limit(config.max_msgs_per_subject)
}

/// Returns `max_msgs_per_subject`, if the stream then refuses the subject's new messages.
pub(super) fn refusing_max_per_subject(config: &StreamConfig) -> Option<u64> {
    if !config.discard_new_per_subject {
        return None;
    }
    limit(config.max_msgs_per_subject)
}

/// Names the settings that delete messages in the middle of the stream.
pub(super) fn gap_settings(config: &StreamConfig) -> Vec<String> {
    let mut settings = Vec::new();
    // With `discard_new_per_subject`, a full subject refuses new messages, and deletes none.
    if let Some(max) = limit(config.max_msgs_per_subject)
        && !config.discard_new_per_subject
    {
        settings.push(format!("max_msgs_per_subject ({max})"));
    }
    if config.allow_msg_ttl {
        settings.push("a message's TTL (allow_msg_ttl)".to_owned());
    }
    if config.allow_rollup_hdrs {
        settings.push("a rollup (allow_rollup_hdrs)".to_owned());
    }
    settings
}

/// Names all settings that delete messages, each with its value.
fn deleting_settings(config: &StreamConfig) -> Vec<String> {
    let mut settings = Vec::new();
    if let Some(ms) = limit_ms(config.max_age) {
        settings.push(format!("max_age ({})", Measure::exact(ms, Unit::Milliseconds)));
    }
    settings.extend(evicting_settings(config));
    settings.extend(gap_settings(config));
    settings
}

/// Names the limits of size at which the stream deletes its oldest messages, each with its value.
pub(super) fn evicting_settings(config: &StreamConfig) -> Vec<String> {
    // With `discard: new`, the limits of size refuse new messages, and delete none.
    if config.discard == "new" {
        return Vec::new();
    }
    let mut settings = Vec::new();
    for (setting, value) in [(MAX_MSGS, config.max_msgs), (MAX_BYTES, config.max_bytes)] {
        if let Some(max) = limit(value) {
            settings.push(format!("{setting} ({max})"));
        }
    }
    settings
}

/// Tells a plan that skips messages which limits can delete them before an undo.
pub(super) fn limit_undo(plan: &mut Plan, stream: &Stream) {
    let limits = deleting_settings(&stream.config);
    if !limits.is_empty() && plan.changes().any(|step| matches!(step.effect, Effect::Skips(_))) {
        plan.limit_undo(format!("{} can delete the skipped messages before the undo", limits.join(" or ")));
    }
}

/// Returns the fullest of the limits at which the server refuses the stream's new messages: the stream's own,
/// and that of its storage.
pub(super) fn nearest_capacity(stream: &Stream) -> Option<Capacity> {
    let Stream { config, state, storage, .. } = stream;
    // A sealed stream refuses new messages on purpose.
    if config.sealed {
        return None;
    }

    let mut capacities = Vec::from_iter(storage.clone());
    if config.discard == "new" {
        if let Some(max) = limit(config.max_msgs) {
            capacities.push(Capacity::new(MAX_MSGS, max, state.messages, 1));
        }
        if let Some(max) = limit(config.max_bytes) {
            capacities.push(Capacity::new(MAX_BYTES, max, state.bytes, stream.average_bytes()));
        }
    }
    // The limit for each subject counts only with a single subject, because the server does not tell how the
    // messages are spread.
    if state.num_subjects == 1
        && config.retention != Retention::Limits
        && let Some(max) = refusing_max_per_subject(config)
    {
        capacities.push(Capacity::new(MAX_MSGS_PER_SUBJECT, max, state.messages, 1));
    }
    capacities.into_iter().max_by_key(Capacity::percent)
}
