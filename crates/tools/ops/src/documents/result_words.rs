//! Words the result of a change of offsets. Each word claims only what milepost has seen.
//!
//! The move of a stopped group is *verified* if its offsets were read back. A live move also needs a commit
//! that only reading on from the target explains.

use std::collections::BTreeMap;

use milepost_doctor::moment;
use milepost_kafka_admin::{counted, shown_name};
use milepost_model::Timestamp;

use super::offset_change::{Group, OffsetChange, Partition, Seen, Written};

/// A consumer that ignores a rewind commits the same offsets as one that has followed it.
const RETURNED: &str = "written, and the group is at or past its old offset again; only the consumer's log shows whether it read the records again";

/// The results that a partition can have, in the order in which a line names them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Status {
    Failed,
    Verified,
    /// The offset is verified, but not for how long the cluster keeps it.
    ExpiryAssumed,
    Watched(Seen),
    Unwatched,
    MayBeOverwritten,
    MaySkip,
}

impl Status {
    /// Returns `None` if the partition was not written.
    fn new(group: &Group, partition: &Partition) -> Option<Self> {
        if partition.result? == Written::Failed {
            return Some(Self::Failed);
        }
        if group.outside_commit_ms.is_some() {
            return Some(Self::MayBeOverwritten);
        }
        if partition.may_skip {
            return Some(Self::MaySkip);
        }
        if let Some(seen) = partition.seen.0 {
            return Some(Self::Watched(seen));
        }
        // Only a live move has the field `held`.
        if partition.held.0.is_some() {
            return Some(Self::Unwatched);
        }
        if group.expiry.is_some_and(|expiry| !expiry.is_expiry_verified && !expiry.is_precaution) {
            return Some(Self::ExpiryAssumed);
        }
        Some(Self::Verified)
    }

    /// Describes this status for the partitions that have it.
    fn words(self, partitions: &[&Partition]) -> String {
        let past_target =
            |partition: &&Partition| Some(partition.seen_offset.0? - partition.offsets.new_offset?);
        let records =
            counted(partitions.iter().filter_map(past_target).fold(0, i64::saturating_add), "record");
        match self {
            Self::Failed | Self::Watched(Seen::Overwritten) => "FAILED".to_owned(),
            Self::Verified => "verified".to_owned(),
            Self::ExpiryAssumed => "written".to_owned(),
            Self::Watched(Seen::Held) => {
                format!("verified, and the group has committed {records} past the target")
            }
            Self::Watched(Seen::Passed) => {
                format!("written, and the group has committed {records} past the target")
            }
            Self::Watched(Seen::Returned) => RETURNED.to_owned(),
            Self::Watched(Seen::AtEnd) => "written and assigned, nothing to read yet".to_owned(),
            Self::Watched(Seen::Assigned) => match partitions {
                [only] => format!(
                    "written and assigned, no commit yet: still at {}",
                    only.offsets.new_offset.unwrap_or_default()
                ),
                _ => "written and assigned, no commit yet".to_owned(),
            },
            Self::Watched(Seen::Unassigned) => "written, not assigned yet".to_owned(),
            Self::Unwatched => "written, not watched".to_owned(),
            Self::MayBeOverwritten => "written, but a consumer may overwrite it".to_owned(),
            Self::MaySkip => "written, but it may skip records".to_owned(),
        }
    }
}

/// Describes the result of one partition. Returns `None` if it was not written.
pub fn partition_result(group: &Group, partition: &Partition) -> Option<String> {
    Some(Status::new(group, partition)?.words(&[partition]))
}

/// Describes the whole result in one line, with the partitions counted by their status. Returns `None` if
/// nothing was written.
pub fn result_line(change: &OffsetChange) -> Option<String> {
    let mut by_status: BTreeMap<Status, Vec<&Partition>> = BTreeMap::new();
    let mut names = Vec::new();
    for group in &change.groups {
        for partition in &group.partitions {
            let Some(status) = Status::new(group, partition) else { continue };
            by_status.entry(status).or_default().push(partition);
            names.push(group.group.as_str());
        }
    }
    let partition_count = names.len();
    names.dedup();
    let whose = match names[..] {
        [] => return None,
        [name] => shown_name(name).into_owned(),
        _ => counted(names.len(), "group"),
    };

    let until = if by_status.contains_key(&Status::Failed) { String::new() } else { kept_until(change) };
    // A single partition is named with its offset. Several are only counted.
    let mut parts = Vec::new();
    for (status, partitions) in &by_status {
        let words = status.words(partitions);
        if partition_count == 1 {
            let Partition { topic, partition, offsets, .. } = partitions[0];
            let offset = offsets.new_offset.map_or_else(|| "deleted".to_owned(), |offset| offset.to_string());
            let result = if *status == Status::Failed { words } else { format!("{offset}, {words}") };
            return Some(format!("{whose} {topic}:{partition}: {result}{until}"));
        }
        parts.push(format!("{} {words}", counted(partitions.len(), "partition")));
    }
    Some(format!("{whose}: {}{until}", parts.join("; ")))
}

/// Returns the end of a result line, which says when the first offset expires. It is empty unless the commit
/// was meant to keep offsets.
fn kept_until(change: &OffsetChange) -> String {
    let expiries = || change.groups.iter().filter_map(|group| group.expiry);
    let Some(first_ms) = expiries().map(|expiry| expiry.expires_ms).min() else { return String::new() };
    if expiries().all(|expiry| expiry.is_precaution) {
        return "; asked for a year's offset retention".to_owned();
    }
    let kept = if expiries().all(|expiry| expiry.is_expiry_verified) { "kept" } else { "assumed to be kept" };
    format!("; {kept} until {}", moment(Timestamp(first_ms)))
}
