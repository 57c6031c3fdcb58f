//! When a committed offset expires.

use milepost_model::{Timestamp, is_throw_away_name};

use crate::facts::{Facts, GroupFacts, GroupKind, PartitionFacts, Retention};
use crate::time::DAY_MS;

/// The default of `offsets.retention.minutes`, in milliseconds.
pub const KAFKAS_DEFAULT_MS: i64 = 7 * DAY_MS;
/// An expiry is near in this last part (one nth) of an offset's lifetime.
pub const NEAR_PART: i64 = 4;

/// When the committed offset of a partition expires if no member commits, joins or leaves. `None` while it
/// cannot expire, as for topics that members read, and if unknown.
#[must_use]
pub fn expires(facts: &Facts, group: &GroupFacts, partition: &PartitionFacts) -> Option<Timestamp> {
    let clock_start = clock_start(group, partition)?;
    if let Some(own_expiry) = partition.commits?.expires {
        if group.retention == Retention::Forever {
            return None;
        }
        return Some(own_expiry);
    }
    Some(Timestamp(clock_start.0.saturating_add(lifetime_ms(facts, group, partition)?)))
}

/// Returns the time from which an offset would expire as soon as its group stops. `None` unless only the
/// members keep it from expiring.
pub(crate) fn expires_after_stop(
    facts: &Facts,
    group: &GroupFacts,
    partition: &PartitionFacts,
) -> Option<Timestamp> {
    let commits = partition.commits?;
    if group.members? == 0 || clock_start(group, partition).is_some() {
        return None;
    }
    // The clock of a classic group starts only when it stops.
    if commits.expires.is_none() && group.kind != Some(GroupKind::Consumer) {
        return None;
    }
    Some(Timestamp(commits.last.0.saturating_add(lifetime_ms(facts, group, partition)?)))
}

/// For how long a group keeps an offset that it does not use: the retention time of its commit, or else that
/// of its group in this topic. `None` if for ever, and if unknown.
#[must_use]
pub fn lifetime_ms(facts: &Facts, group: &GroupFacts, partition: &PartitionFacts) -> Option<i64> {
    let commits = partition.commits?;
    match commits.expires {
        Some(own_expiry) if group.retention != Retention::Forever => {
            Some(own_expiry.0.saturating_sub(commits.last.0))
        }
        // A running group loses the offsets of a topic that it has dropped, wherever they lie.
        _ if group.has_members() && clock_start(group, partition).is_some() => retention_ms(facts, group),
        _ => match retention_within_log_ms(facts, group) {
            Some(ms) if group.has_offset_within_log(&partition.topic) => Some(ms),
            _ => retention_ms(facts, group),
        },
    }
}

/// How long a milepost server keeps the offsets of this group while they lie within their logs. `None` if
/// that makes no difference.
pub(crate) fn retention_within_log_ms(facts: &Facts, group: &GroupFacts) -> Option<i64> {
    let within_log_ms = facts.cluster.retention_within_log_ms?;
    if group.retention != Retention::OfCluster || is_throw_away_name(&group.group) {
        return None;
    }
    Some(within_log_ms)
}

/// Whether an offset that ends at this time is in the last part of its lifetime.
pub(crate) fn is_near(facts: &Facts, group: &GroupFacts, partition: &PartitionFacts, end: Timestamp) -> bool {
    let (Some(now), Some(lifetime_ms)) = (facts.now, lifetime_ms(facts, group, partition)) else {
        return false;
    };
    end.0.saturating_sub(now.0) < lifetime_ms / NEAR_PART
}

/// The retention time of a group: its own, or else the cluster's. `None` if its offsets never expire, and if
/// unknown.
#[must_use]
pub fn retention_ms(facts: &Facts, group: &GroupFacts) -> Option<i64> {
    match group.retention {
        Retention::OfCluster => facts.cluster.offsets_retention_ms,
        Retention::OwnMs(ms) => Some(ms),
        Retention::Forever | Retention::Unknown => None,
    }
}

/// The time from which on the retention time of an offset counts, by Kafka's rules (KIP-211). `None` while
/// the offset cannot expire, and if unknown.
fn clock_start(group: &GroupFacts, partition: &PartitionFacts) -> Option<Timestamp> {
    let commits = partition.commits?;
    let state = group.state.as_deref()?;
    let members = group.members?;
    let kind = group.kind?;

    if kind.counts_from_stop() && state == "Empty" {
        return Some(group.empty_since.unwrap_or(commits.last));
    }

    // A running group keeps the offsets of the topics that it subscribes to. An unknown subscription may
    // include any topic.
    let is_subscribed = group.subscribed.as_ref().is_none_or(|topics| topics.contains(&partition.topic));
    let can_expire = match kind {
        GroupKind::OffsetsOnly => true,
        GroupKind::Classic => state == "Stable" && !is_subscribed,
        GroupKind::Connect | GroupKind::ClassicOther => false,
        GroupKind::Consumer => members == 0 || !is_subscribed,
    };
    if can_expire { Some(commits.last) } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::well;

    #[test]
    fn an_offset_within_its_log_lasts_longer_where_nobody_has_set_a_retention() {
        let expiry_with = |change: fn(&mut GroupFacts)| {
            let mut facts = well();
            facts.cluster.offsets_retention_ms = Some(100);
            facts.cluster.retention_within_log_ms = Some(5000);
            let group = &mut facts.groups[0];
            (group.kind, group.members) = (Some(GroupKind::Consumer), Some(0));
            group.partitions[0].commits.as_mut().unwrap().last = Timestamp(0);
            change(group);
            let (group, partition) = (&facts.groups[0], &facts.groups[0].partitions[0]);
            let end = expires(&facts, group, partition).unwrap().0;
            assert_eq!(lifetime_ms(&facts, group, partition), Some(end));
            end
        };
        assert_eq!(expiry_with(|_| {}), 5000);
        assert_eq!(expiry_with(|group| group.retention = Retention::OwnMs(7)), 7);
        assert_eq!(expiry_with(|group| group.group = "console-consumer-1".to_owned()), 100);
        assert_eq!(expiry_with(|group| (group.members, group.subscribed) = (Some(1), Some([].into()))), 100);
        let overtake = |group: &mut GroupFacts| {
            let (start, end) = (milepost_model::Offset(1 << 40), milepost_model::Offset(1 << 41));
            for partition in &mut group.partitions {
                partition.log = crate::Log::Ends { start, end, leader_epoch: None };
            }
        };
        assert_eq!(expiry_with(overtake), 100);
    }

    #[test]
    fn the_retention_time_counts_from_the_last_member_or_the_commit() {
        let mut facts = well();
        facts.cluster.offsets_retention_ms = Some(100);
        let group = &mut facts.groups[0];
        (group.kind, group.state, group.members) =
            (Some(GroupKind::Classic), Some("Empty".to_owned()), Some(0));
        group.empty_since = Some(Timestamp(5000));
        group.partitions[0].commits.as_mut().unwrap().last = Timestamp(3000);
        let expiry = |facts: &Facts| expires(facts, &facts.groups[0], &facts.groups[0].partitions[0]);
        assert_eq!(expiry(&facts), Some(Timestamp(5100)));
        facts.groups[0].empty_since = None;
        assert_eq!(expiry(&facts), Some(Timestamp(3100)));
        for (retention, end) in [
            (Retention::OwnMs(5), Some(3005)),
            (Retention::Forever, None),
            (Retention::Unknown, None),
            (Retention::OfCluster, Some(3100)),
        ] {
            facts.groups[0].retention = retention;
            assert_eq!(expiry(&facts), end.map(Timestamp));
        }
        facts.groups[0].partitions[0].commits.as_mut().unwrap().expires = Some(Timestamp(7));
        assert_eq!(expiry(&facts), Some(Timestamp(7)));
        facts.groups[0].state = Some("Stable".to_owned());
        assert_eq!(expiry(&facts), None);
        facts.groups[0].partitions[0].commits = None;
        assert_eq!(expiry(&facts), None);
    }
}
