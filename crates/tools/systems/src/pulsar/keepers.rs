//! What the policies of a topic mean for the keeper and the undo of a move forward.
//!
//! After a reset, a cursor holds all entries from its new position on. So an undo can release the keeper.

use milepost_positions::{Effect, LastCopy, Measure, Plan, Problem, Room, Undo, Unit, keeper};

use super::answers::Policies;
use super::readers::Topic;

/// Adds a keeper to a plan that lets Pulsar delete entries.
pub(super) fn add_keeper(plan: &mut Plan, topic: &Topic) {
    if plan.changes().any(|step| step.deletes.is_some()) {
        plan.keeper = Some(describe_cost(topic.policies.as_ref().ok()));
    }
}

/// Names the policies that can end the undo of a move forward.
pub(super) fn add_undo_limits(plan: &mut Plan, topic: &Topic) {
    let moves_forward = plan.changes().any(|step| matches!(step.effect, Effect::Skips(_)));
    if !moves_forward {
        return;
    }

    let Ok(policies) = &topic.policies else {
        plan.notes.push("the retention is unknown, so Pulsar may delete what the move skips".to_owned());
        plan.limit_undo(
            "the topic's policies are unknown, and a TTL or a quota can drop the skipped entries".to_owned(),
        );
        return;
    };
    if let Some(seconds) = policies.message_ttl_seconds {
        plan.limit_undo(format!(
            "it does not bring back entries that are older than messageTTL ({seconds}s)"
        ));
    }
    for (quota, limit) in policies.quotas() {
        if quota.evicts() {
            plan.limit_undo(format!(
                "the backlog quota drops the oldest entries of a backlog beyond {limit}"
            ));
        }
    }
    // Nobody reads a keeper, so it expires like any idle subscription.
    if plan.keeper.is_some()
        && let Some(minutes) = policies.subscription_expiration_minutes
    {
        plan.limit_undo(format!(
            "subscriptionExpirationTime ends the keeper, and with it the undo, after {minutes}m"
        ));
    }
}

/// Describes what a keeper costs while it exists. Its backlog counts towards the quotas.
fn describe_cost(policies: Option<&Policies>) -> String {
    let mut parts = vec!["it is a subscription that holds all entries from the old position on".to_owned()];
    for (quota, limit) in policies.map(Policies::quotas).unwrap_or_default() {
        if quota.evicts() {
            parts.push(format!("the backlog quota drops its oldest entries beyond {limit}"));
        } else {
            parts.push(format!("{} stops the producers when its backlog reaches {limit}", quota.policy));
        }
    }
    if policies.is_none() {
        parts.push("the topic's quotas are unknown, and one may stop the producers".to_owned());
    }
    parts.join("; ")
}

/// Applies `maxSubscriptionsPerTopic` to a plan with a keeper. Without room for the keeper, the move has no
/// undo.
pub(super) fn apply_subscription_limit(plan: &mut Plan, topic: &Topic, limit: u64) {
    const SETTING: &str = "maxSubscriptionsPerTopic";

    // The limit counts in each partition, so the fullest partition of the plan decides.
    let used = topic
        .readable_partitions()
        .filter(|(name, _)| plan.steps.iter().any(|step| step.lane == *name))
        .map(|(_, partition)| partition.subscriptions.len() as u64)
        .max()
        .unwrap_or(0);

    plan.room = Room::for_keepers(topic.name.to_string(), SETTING, limit.saturating_sub(used));
    if plan.room.is_none() {
        plan.keeper = None;
        plan.undo = Undo::Impossible(format!(
            "{SETTING} ({limit}) leaves no room for a keeper beside a last free place"
        ));
    }
}

/// Returns the entries that Pulsar holds only for the keeper with this name.
pub(super) fn last_copy(topic: &Topic, name: &str) -> Result<Option<LastCopy>, Problem> {
    if let Some(problem) = topic.partition_problems().next() {
        return Err(problem.clone());
    }
    if topic.retains_all() {
        return Ok(None);
    }

    let mut count = 0;
    let mut is_only_subscription = false;
    for (_, partition) in topic.readable_partitions() {
        let Some(kept) = partition.cursors.get(name) else { continue };
        let ledgers = &partition.ledgers;
        let others = partition.cursors.iter().filter(|(other, _)| !keeper::is_name(other));
        let slowest = others.map(|(_, cursor)| ledgers.index(cursor.position)).min();
        if slowest.is_none() {
            is_only_subscription = true;
        }
        count += slowest.unwrap_or(ledgers.entry_count()).saturating_sub(ledgers.index(kept.position));
    }
    if count == 0 {
        return Ok(None);
    }
    let records = format!("{} that a move has passed", Measure::at_most(count, Unit::Entries));
    Ok(Some(LastCopy { records, outlasts_undo: is_only_subscription }))
}
