//! Clears the groups whose lag of one is only the marker of a transaction.

use std::collections::BTreeSet;

use milepost_client::{ClientError, Cluster};
use milepost_doctor::{CONSTANT_LAG_OF_ONE, Finding};
use milepost_kafka_admin::RecordTimes;
use milepost_kafka_admin::checkup::GROUPS_PER_PART;
use milepost_kafka_admin::collect::{self, Detail};

/// Removes the finding `constant-lag-of-one` of the groups for which no record waits, and returns their
/// names.
pub(super) fn clear(
    cluster: &mut Cluster,
    found: &mut Vec<Finding>,
) -> Result<BTreeSet<String>, ClientError> {
    let suspects = found.iter().filter(|finding| finding.rule == CONSTANT_LAG_OF_ONE);
    let names: Vec<&str> = suspects.filter_map(|finding| finding.subject.group.as_deref()).collect();

    let mut times = RecordTimes::new(true);
    let mut cleared: BTreeSet<String> = BTreeSet::new();
    for part in names.chunks(GROUPS_PER_PART) {
        let mut groups = collect::groups(cluster, part, Detail::Members)?;
        let now = cluster.clock().now();
        times.add_to(cluster, &mut groups, now)?;
        groups.retain(|group| group.totals().time_lag_ms() == Some(0));
        cleared.extend(groups.into_iter().map(|group| group.group));
    }

    found.retain(|finding| {
        finding.rule != CONSTANT_LAG_OF_ONE
            || finding.subject.group.as_ref().is_none_or(|group| !cleared.contains(group))
    });
    Ok(cleared)
}
