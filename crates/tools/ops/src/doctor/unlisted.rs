//! Notices a list of groups that lacks some. While coordinators start or move, Kafka leaves their groups out
//! of its answer without an error, but the log and the history still know them.

use std::collections::{BTreeMap, BTreeSet};

use milepost_client::groups::{self, Pending};
use milepost_client::{ClientError, Cluster};
use milepost_kafka_admin::checkup::Checkup;
use milepost_model::Timestamp;

use super::logs::Logs;
use crate::select::Selection;

/// Whether the cluster lists groups now that the sorted list `listed` from the time `listed_at` should have
/// had. It notes the coordinators that still do not answer.
pub(super) fn has_missed_groups(
    cluster: &mut Cluster,
    selection: &Selection,
    listed: &[String],
    listed_at: Timestamp,
    logs: &Logs,
    checkup: &mut Checkup,
) -> Result<bool, ClientError> {
    let mut expected = known_groups(logs, listed_at);
    expected.retain(|name| {
        listed.binary_search_by(|other| other.as_str().cmp(name)).is_err()
            && selection.filter.takes_gone_group(name)
    });

    // A request about a group waits for its coordinator, so one group of each partition is enough.
    let home = |name: &str| checkup.offsets_topic().map(|topic| topic.partition_of(name));
    let by_home: BTreeMap<_, &str> = expected.iter().map(|name| (home(name), *name)).collect();
    let mut has_offsets = false;
    for (name, answer) in groups::committed(cluster, &Vec::from_iter(by_home.into_values()), Pending::Passed)?
    {
        match answer {
            Ok(commits) => has_offsets |= !commits.is_empty(),
            Err(error) if error.is_transient() => checkup.miss(&name, error.into()),
            // The list rightly lacks a group that the user may not describe.
            Err(_) => {}
        }
    }
    if !has_offsets {
        return Ok(false);
    }
    Ok(selection.filter.list(cluster)?.groups.keys().any(|name| expected.contains(name.as_str())))
}

/// Returns the groups that had offsets before a time, and are not known to have lost them.
fn known_groups(logs: &Logs, before: Timestamp) -> BTreeSet<&str> {
    let mut groups = BTreeSet::new();
    for event in &logs.recorded.history.events {
        if event.kind.is_removal() && event.is_group_gone {
            groups.remove(&*event.group);
        } else if event.time < before {
            groups.insert(&*event.group);
        }
    }
    groups
}
