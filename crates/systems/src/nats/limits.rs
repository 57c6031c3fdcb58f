//! The limits at which a stream deletes messages. No keeper holds a message against them.

use milepost_positions::{Effect, Measure, Plan, Saved, Unit};
use serde::Deserialize as _;

use super::answers::{Delivery, Retention, Stream, StreamConfig, limit, limit_ms};
use super::reader::{Log, next_of};

/// Those that delete in the middle of the stream.
fn making_gaps(config: &StreamConfig) -> Vec<String> {
    let most = limit(config.max_msgs_per_subject).filter(|_| !config.discard_new_per_subject);
    let limits = [
        most.map(|most| format!("max_msgs_per_subject ({most})")),
        config.allow_msg_ttl.then(|| "a message's TTL (allow_msg_ttl)".to_owned()),
        config.allow_rollup_hdrs.then(|| "a rollup (allow_rollup_hdrs)".to_owned()),
    ];
    limits.into_iter().flatten().collect()
}

/// Each of them with its value.
fn deleting(config: &StreamConfig) -> Vec<String> {
    let age =
        limit_ms(config.max_age).map(|ms| format!("max_age ({})", Measure::exact(ms, Unit::Milliseconds)));
    let sizes = [("max_msgs", config.max_msgs), ("max_bytes", config.max_bytes)]
        .into_iter()
        .filter(|_| config.discard != "new")
        .filter_map(|(setting, most)| Some(format!("{setting} ({})", limit(most)?)));
    age.into_iter().chain(sizes).chain(making_gaps(config)).collect()
}

/// Names the limits that can delete the messages that a plan skips.
pub(super) fn limit_undo(plan: &mut Plan, stream: &Stream) {
    let limits = deleting(&stream.config);
    if !limits.is_empty() && plan.changes().any(|step| matches!(step.effect, Effect::Skips(_))) {
        plan.limit_undo(format!("{} can delete the skipped messages before the undo", limits.join(" or ")));
    }
}

/// Notes the messages that may be missing after a restored position. The stream counts its gaps, but does not tell where they are.
pub(super) fn note_gaps(plan: &mut Plan, stream: &Stream, saved: &Saved, is_keeper_gone: bool) {
    let (log, mut causes) = (Log::of(stream, &Delivery::default()), making_gaps(&stream.config));
    if is_keeper_gone {
        causes.push("the end of the keeper".to_owned());
    }
    // Other streams have a gap for each message that all consumers have acknowledged.
    if log.retention != Retention::Limits && causes.is_empty() {
        return;
    }
    let Some(to) = plan.changes().find_map(|step| next_of(&step.to)) else { return };
    let then = saved.lanes.first().and_then(|lane| Log::deserialize(&lane.native).ok());
    // The old gaps that must still lie after the oldest message.
    let old = then.map_or(0, |then| then.gaps().saturating_sub(log.start().saturating_sub(then.start())));
    let most = log.gaps().saturating_sub(old).min(log.end().saturating_sub(to));
    if most > 0 {
        let cause = if causes.is_empty() { "a deletion".to_owned() } else { causes.join(" or ") };
        plan.notes.push(format!(
            "{cause} has removed messages from the middle of the stream, so the consumer may miss {} from {to} on",
            Measure::at_most(most, Unit::Messages)
        ));
    }
}
