//! Reads the committed offsets of groups.

use std::collections::BTreeMap;

use super::each::{PerGroup, each_group};
use crate::cluster::Cluster;
use crate::committed_offset::{Committed, Pending};
use crate::error::ClientError;
use crate::offset_fetch::{self, Wanted};
use crate::topic_partition::TopicPartition;

/// The committed offsets of one group, or the error of a partition. `None` is a negative offset, which
/// brokers store and consumers treat like none.
pub type Commits = BTreeMap<TopicPartition, Result<Option<Committed>, ClientError>>;

/// Returns all committed offsets of these groups. A group that does not exist has none.
///
/// # Errors
/// If the cluster does not answer. Each group and partition has its own error.
pub fn committed(
    cluster: &mut Cluster,
    groups: &[&str],
    pending: Pending,
) -> Result<PerGroup<Commits>, ClientError> {
    each_group(cluster, groups, |connection, groups, deadline, found| {
        offset_fetch::ask(connection, groups, Wanted::All, pending, deadline, found)
    })
}

/// Returns the offsets of a group in these partitions. Unlike [`committed`], this also tells of a pending
/// offset that is the first in its partition.
///
/// # Errors
/// If the cluster does not answer. The group and each partition have their own error.
pub fn committed_in(
    cluster: &mut Cluster,
    group: &str,
    partitions: &[TopicPartition],
    pending: Pending,
) -> Result<PerGroup<Commits>, ClientError> {
    each_group(cluster, &[group], |connection, groups, deadline, found| {
        offset_fetch::ask(connection, groups, Wanted::Named(partitions), pending, deadline, found)
    })
}
