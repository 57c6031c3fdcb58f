//! Checks a plan against what a topic does with a backlog: its TTL, its quotas and its compaction.

use std::collections::BTreeMap;

use milepost_positions::{Effect, Hazard, HazardKind, Measure, Plan, Problem, Step, Target, Unit};

use super::answers::{Policies, Quota};
use super::ledgers::Boundary;
use super::plan::brings_entries_back;
use super::readers::{Partition, Topic};

/// A limit on the backlog of each partition.
pub(super) struct Limit {
    /// The limit in words, such as "messageTTL".
    setting: &'static str,
    /// Its value, in seconds or bytes.
    pub(super) value: u64,
    /// Whether Pulsar drops the backlog beyond the limit. Otherwise it stops the producers.
    evicts: bool,
}

impl Limit {
    fn from_quota(quota: &Quota) -> Self {
        Self { setting: "the backlog quota", value: quota.limit, evicts: quota.evicts() }
    }

    /// Returns the limits on the age of a backlog.
    pub(super) fn for_age(policies: &Policies) -> Vec<Self> {
        let ttl =
            policies.message_ttl_seconds.map(|value| Self { setting: "messageTTL", value, evicts: true });
        ttl.into_iter().chain(policies.quota_seconds.as_ref().map(Self::from_quota)).collect()
    }

    /// Whether the limit does any harm if a cursor goes to an index beyond it. A quota has stopped the
    /// producers already if another cursor, such as a keeper, is as far back.
    fn matters_at(&self, partition: &Partition, to: u64) -> bool {
        self.evicts || partition.cursors.values().all(|cursor| partition.ledgers.index(cursor.position) > to)
    }

    /// Fails a plan that brings back more than the limit allows. `excess` describes those entries.
    fn fail(&self, plan: &mut Plan, target: &Target, excess: &str) -> Result<(), Problem> {
        let setting = self.setting;
        let start = format!("the subscription cannot go back to {excess}");
        if !self.evicts {
            return Err(Problem::other(format!(
                "{start}, because Pulsar would stop the topic's producers; raise {setting} first"
            )));
        }

        let message = format!("{start}, which Pulsar would soon skip again");
        // A restore has no other target to choose, so it brings back the younger entries.
        if matches!(target, Target::Saved(_)) {
            plan.unrestored.push(format!("{message}; raise {setting}, and restore again"));
        } else {
            let advice = format!("raise {setting}, or choose a later time");
            plan.hazards.push(Hazard::new(HazardKind::NotBroughtBack, message, advice));
        }
        Ok(())
    }
}

/// Returns the partition of a step that brings entries back, and the index of the step's target.
fn rewound<'a>(step: &Step, topic: &'a Topic) -> Option<(&'a Partition, u64)> {
    if !brings_entries_back(step) {
        return None;
    }
    let partition = topic.partition(&step.lane).ok()?;
    Some((partition, partition.ledgers.index(Boundary::from_position(&step.to)?)))
}

/// Checks a plan against a limit of age. `first_younger` has the first younger entry of each lane that the
/// plan takes back.
pub(super) fn check_age(
    plan: &mut Plan,
    target: &Target,
    topic: &Topic,
    limit: &Limit,
    first_younger: &BTreeMap<String, Boundary>,
) -> Result<(), Problem> {
    let mut older_count = 0;
    for step in plan.changes() {
        let Some(first) = first_younger.get(&step.lane) else { continue };
        let Some((partition, to)) = rewound(step, topic) else { continue };
        if limit.matters_at(partition, to) {
            older_count += partition.ledgers.index(*first).saturating_sub(to);
        }
    }
    if older_count == 0 {
        return Ok(());
    }

    let older = Measure::exact(older_count, Unit::Entries);
    limit.fail(plan, target, &format!("{older} older than {} ({}s)", limit.setting, limit.value))
}

/// Checks a plan against the quota for the size of a backlog.
pub(super) fn check_size(
    plan: &mut Plan,
    target: &Target,
    topic: &Topic,
    quota: &Quota,
) -> Result<(), Problem> {
    let limit = Limit::from_quota(quota);
    let mut largest = 0;
    for (partition, to) in plan.changes().filter_map(|step| rewound(step, topic)) {
        if limit.matters_at(partition, to) {
            largest = largest.max(partition.bytes_from(to));
        }
    }
    if largest < limit.value {
        return Ok(());
    }

    let backlog = Measure::exact(largest, Unit::Bytes);
    let allowed = Measure::exact(limit.value, Unit::Bytes);
    limit.fail(plan, target, &format!("a backlog of {backlog}, beyond {} ({allowed})", limit.setting))
}

/// Asks for consent to a move from or to the compacted part of a partition. Pulsar's admin interface neither
/// shows nor counts the messages of that part.
pub(super) fn check_compaction(plan: &mut Plan, topic: &Topic) {
    let mut hazards = Vec::new();
    for step in plan.changes() {
        let Ok(partition) = topic.partition(&step.lane) else { continue };
        if !partition.is_in_compacted_part(&step.from) && !partition.is_in_compacted_part(&step.to) {
            continue;
        }
        let is_forward = matches!(step.effect, Effect::Skips(_));
        hazards.push(Hazard::new(
            if is_forward { HazardKind::SkipsRecords } else { HazardKind::UncheckedRewind },
            format!(
                "the move begins or ends in the compacted part of {}, where a consumer with readCompacted gets other messages than the plan counts",
                step.lane
            ),
            "check whether the consumer uses readCompacted",
        ));
    }

    if !hazards.is_empty() {
        plan.limit_undo("a consumer with readCompacted may get other messages".to_owned());
    }
    plan.hazards.extend(hazards);
}
