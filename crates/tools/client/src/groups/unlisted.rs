//! Waits for the coordinators whose groups a Kafka cluster may have left out of a list.
//!
//! A broker lists the groups of the partitions of `__consumer_offsets` that it has loaded. While a partition
//! changes its leader, or its broker starts, nobody lists those groups, and nobody gives an error. Only a
//! request about one group gets `NOT_COORDINATOR` then, and so waits.
//!
//! After a list, the client therefore asks about each group of the previous list that has vanished. After a
//! first or an empty list, it also invents one name, a *probe*, for each partition without a listed group.
//! For example, a list with groups of 48 partitions out of 50 needs two probes. Once the coordinators have
//! answered, the caller lists again.

use std::collections::BTreeSet;

use milepost_model::partition_for;
use milepost_wire::ErrorCode;

use super::commits::committed;
use crate::address::Address;
use crate::cluster::{Cluster, Target};
use crate::committed_offset::Pending;
use crate::coordinators;
use crate::error::ClientError;
use crate::metadata::{Metadata, OFFSETS_TOPIC};

/// Kafka's default of `offsets.topic.num.partitions`, for clusters that hide the topic.
const DEFAULT_PARTITIONS: usize = 50;
/// The longest name of a group with which a probe may begin. Some services refuse names above 255 bytes.
const PREFIX_BYTES_MAX: usize = 200;
/// Ends the search for probes. Fifty partitions need a few hundred names.
const PROBE_NAMES_MAX: u32 = 100_000;

/// Returns a probe for each partition without a listed group, or `None` if the user may not describe them.
pub(super) fn probes(
    cluster: &mut Cluster,
    metadata: &Metadata,
    listed: &BTreeSet<String>,
) -> Result<Option<BTreeSet<String>>, ClientError> {
    let is_unknown =
        metadata.topic(OFFSETS_TOPIC).is_some_and(|topic| topic.error == ErrorCode::UnknownTopicOrPartition);
    let partitions = match metadata.existing_topic(OFFSETS_TOPIC) {
        Ok(topic) => topic.partitions.len(),
        // A cluster without the topic has no groups, and a request about a group would create the topic.
        Err(_) if is_unknown && listed.is_empty() => 0,
        Err(_) => DEFAULT_PARTITIONS,
    };
    let probes = probe_names(listed, u32::try_from(partitions).unwrap_or(u32::MAX));
    let Some(first) = probes.first() else { return Ok(Some(probes)) };

    // Brokers log each denied request, so one probe tests the permission for all.
    let coordinator = cluster.coordinators(&[first], cluster.deadline())?.remove(first);
    if matches!(coordinator, Some(Err(error)) if !error.is_transient()) {
        return Ok(None);
    }
    Ok(Some(probes))
}

fn probe_names(listed: &BTreeSet<String>, partitions: u32) -> BTreeSet<String> {
    let mut probes = BTreeSet::new();
    if partitions == 0 {
        return probes;
    }

    // A prefixed ACL that allows a listed group also allows every name that begins with that group's name.
    let prefix = match listed.iter().find(|group| group.len() <= PREFIX_BYTES_MAX) {
        Some(group) => format!("{group}-"),
        None => String::new(),
    };
    let mut covered: BTreeSet<_> = listed.iter().map(|group| partition_for(group, partitions)).collect();
    for number in 0..PROBE_NAMES_MAX {
        if covered.len() == partitions as usize {
            break;
        }
        // At the end of the name, a number would change Java's hash too little to reach every partition.
        let name = format!("{prefix}{number}-milepost-probe");
        if covered.insert(partition_for(&name, partitions)) {
            probes.insert(name);
        }
    }
    probes
}

/// Fails at once if one of these groups has no coordinator. A deleted group still has one, so its partition
/// is offline, which can last for hours.
pub(super) fn check_coordinators(cluster: &mut Cluster, groups: &[&str]) -> Result<(), ClientError> {
    let deadline = cluster.deadline();
    let found =
        cluster.with(Target::Any, deadline, |connection| coordinators::find(connection, groups, deadline))?;
    for (group, coordinator) in found {
        match coordinator {
            Ok(address) => cluster.remember_coordinator(&group, &address),
            Err(error) if error.is_transient() => return Err(without_group(error)),
            // The user has lost the permission for this group, so it is rightly missing.
            Err(_) => {}
        }
    }
    Ok(())
}

/// Waits until the coordinators of these groups have loaded them, and returns those that have answered.
pub(super) fn await_coordinators(
    cluster: &mut Cluster,
    groups: &[&str],
) -> Result<BTreeSet<Address>, ClientError> {
    let mut coordinators = BTreeSet::new();
    for (group, answer) in committed(cluster, groups, Pending::Passed)? {
        match answer {
            Ok(_) => coordinators.extend(cluster.known().coordinators.get(&group).cloned()),
            Err(error) if error.is_transient() => return Err(without_group(error)),
            // The user may not describe this group, so it is rightly missing.
            Err(_) => {}
        }
    }
    Ok(coordinators)
}

/// Takes the group's name out of an error, because the user knows no probe, and other groups are missing too.
fn without_group(error: ClientError) -> ClientError {
    let Some(code) = error.code() else { return error };
    ClientError::refused(format!("groups in a partition of {OFFSETS_TOPIC}"), code, None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_partition_has_either_a_listed_group_or_one_probe() {
        for partitions in [1, 6, 31, 50, 1000] {
            let probes = probe_names(&BTreeSet::from(["billing".to_owned()]), partitions);
            assert!(probes.iter().all(|probe| probe.starts_with("billing")));
            assert_eq!(probes.len(), partitions as usize - 1);

            let names = probes.iter().map(String::as_str).chain(["billing"]);
            let covered: BTreeSet<_> = names.map(|name| partition_for(name, partitions)).collect();
            assert_eq!(covered.len(), partitions as usize);
        }
    }
}
