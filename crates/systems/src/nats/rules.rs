//! The rules that only NATS has.

use milepost_positions::rules::{Alarm, Hit, Rule, RuleInfo, Severity, each_reader};
use milepost_positions::{Measure, Unit};
use serde::{Deserialize, Serialize};

use super::answers::{limit, limit_ms};
use super::reader::Facts;

/// The native fields of a listing.
#[derive(Serialize, Deserialize)]
pub(super) struct Streams {
    pub interest_without_consumers: Vec<String>,
}

pub(super) const GIVES_UP_ON_RECORDS: Rule = Rule {
    info: RuleInfo {
        id: "gives-up-on-records",
        severity: Severity::Notice,
        exceptions: &[(Severity::Warning, "once a message was given up")],
        needs: None,
        finds: "`max_deliver` is set, so the position can pass a message that nobody has processed",
        why: "the floor passes such a message as if it were acknowledged, and the lag does not show it",
        fix: "handle the advisories `$JS.EVENT.ADVISORY.CONSUMER.MAX_DELIVERIES.>`, or set `max_deliver` to -1",
    },
    is_loss: false,
    check: |listing, _| each_reader(listing, |reader| gives_up(&reader.native.get()?)),
};

fn gives_up(facts: &Facts) -> Option<Alarm> {
    // Ordered consumers have max_deliver 1, and acknowledge nothing.
    let most = limit(facts.config.max_deliver).filter(|_| facts.config.ack_policy != "none")?;
    let fix = "handle the advisories $JS.EVENT.ADVISORY.CONSUMER.MAX_DELIVERIES.>, or set max_deliver to -1";
    // A message that was delivered again stays in that count until it is acknowledged.
    Some(match facts.num_redelivered.saturating_sub(facts.num_ack_pending) {
        given_up @ 1.. if facts.config.ack_policy == "explicit" => {
            let given_up = Measure::at_least(given_up, Unit::Messages);
            Alarm::by_hand(
                Severity::Warning,
                format!("it has given up on {given_up}, because max_deliver is {most}"),
                fix,
            )
        }
        _ => Alarm::by_hand(
            Severity::Notice,
            format!("max_deliver is {most}, so it gives up on a message that keeps failing"),
            fix,
        ),
    })
}

pub(super) const TOO_MANY_OPEN: Rule = Rule {
    info: RuleInfo {
        id: "too-many-open",
        severity: Severity::Notice,
        exceptions: &[(Severity::Warning, "after `ack_wait` without an acknowledgement")],
        needs: None,
        finds: "the unacknowledged messages have reached `max_ack_pending`, so the server delivers no new one",
        why: "the server delivers no new message until an open one is acknowledged",
        fix: "find out why the client does not acknowledge them, or raise `max_ack_pending`",
    },
    is_loss: false,
    check: |listing, survey| {
        each_reader(listing, |reader| {
            let facts: Facts = reader.native.get()?;
            let most = limit(facts.config.max_ack_pending)
                .filter(|most| facts.num_ack_pending >= *most && facts.num_pending > 0)?;
            // A busy consumer is often at its limit, but it acknowledges.
            let quiet_ms = u64::try_from(survey.now.0.saturating_sub(facts.acknowledged_ms)).unwrap_or(0);
            let is_stuck = limit_ms(facts.config.ack_wait).is_some_and(|wait_ms| quiet_ms > wait_ms);
            let waiting = Measure::exact(facts.num_pending, Unit::Messages);
            Some(Alarm::by_hand(
                if is_stuck { Severity::Warning } else { Severity::Notice },
                format!(
                    "the open messages have reached max_ack_pending ({most}), which holds back {waiting}"
                ),
                "find out why the client does not acknowledge them, or raise max_ack_pending",
            ))
        })
    },
};

pub(super) const NOBODY_KEEPS_RECORDS: Rule = Rule {
    info: RuleInfo {
        id: "nobody-keeps-records",
        severity: Severity::Warning,
        exceptions: &[],
        needs: None,
        finds: "an interest stream has no consumer, and drops each message",
        why: "the server confirms each message to its producer, and drops it",
        fix: "create the consumers before the producers start, or use the retention `limits`",
    },
    is_loss: false,
    check: |listing, _| {
        let hit = |stream: String| Hit {
            alarm: Alarm::by_hand(
                Severity::Warning,
                format!("{stream} has the retention interest, and no consumer"),
                "create the consumers before the producers start, or use the retention limits",
            ),
            address: listing.address.with_path([stream]),
            lane: None,
        };
        listing
            .native
            .get()
            .into_iter()
            .flat_map(|all: Streams| all.interest_without_consumers)
            .map(hit)
            .collect()
    },
};
