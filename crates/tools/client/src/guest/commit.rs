//! The ways in which a tool can commit for a group.

use std::collections::BTreeMap;

use milepost_wire::ErrorCode;

use super::{ATTEMPTS, Guest, HEARTBEAT_INTERVAL, Membership};
use crate::cluster::Cluster;
use crate::error::ClientError;
use crate::groups::alter::{OutsideCommit, Sender, alter_as, alter_one};
use crate::groups::remove::Removal;
use crate::groups::{Committed, alter, describe_one};
use crate::leaders::PerPartition;
use crate::topic_partition::TopicPartition;

/// Who commits.
#[derive(Clone, Copy, Debug)]
pub enum Committer<'a> {
    /// Somebody outside a group without members.
    Outside,
    /// Somebody outside a group without members, with a retention time in milliseconds. Such a commit has no
    /// leader epoch.
    Retaining(i64),
    /// Somebody outside, who removes all members and commits before they are back.
    Evicting,
    /// The guest of the group.
    Guest(&'a Guest),
}

impl Committer<'_> {
    /// Commits these offsets, and does so again if a rebalance came between.
    ///
    /// # Errors
    /// If the members are not known, or the guest has lost the partitions. An earlier attempt may have stored
    /// offsets.
    pub fn commit(
        self,
        cluster: &mut Cluster,
        group: &str,
        offsets: &BTreeMap<TopicPartition, Committed>,
    ) -> Result<PerPartition<()>, ClientError> {
        let deadline = cluster.deadline();
        let mut evictions = 0;
        loop {
            let results = match self {
                Self::Outside => return alter(cluster, group, offsets),
                Self::Retaining(retention_ms) => {
                    let commit = OutsideCommit { offsets, retention_ms: Some(retention_ms) };
                    return alter_one(cluster, group, commit);
                }
                Self::Evicting => {
                    let members = describe_one(cluster, group)?.members;
                    evictions += 1;
                    evict_and_commit(cluster, group, &Removal::new(&members), offsets)?
                }
                Self::Guest(guest) => {
                    let Membership { member_id, generation } = guest.membership(cluster)?;
                    alter_as(cluster, group, Sender::Member(&member_id, generation), offsets)?
                }
            };

            let was_fenced = results.values().any(|result| result.as_ref().is_err_and(is_fenced));
            let may_retry = evictions < ATTEMPTS && deadline.left(cluster.clock()).is_some();
            if !was_fenced || !may_retry {
                return Ok(results);
            }
            cluster.pause(HEARTBEAT_INTERVAL)?;
        }
    }
}

/// Removes the members, and commits before they are back.
/// If a member that cannot be removed has fenced the commit of a partition, the result for that partition is
/// the member's error.
fn evict_and_commit(
    cluster: &mut Cluster,
    group: &str,
    removal: &Removal<'_>,
    offsets: &BTreeMap<TopicPartition, Committed>,
) -> Result<PerPartition<()>, ClientError> {
    let mut results = alter_as(cluster, group, Sender::Outside(Some(removal)), offsets)?;
    let fenced: Vec<_> =
        results.values_mut().filter(|result| result.as_ref().is_err_and(is_fenced)).collect();
    if !fenced.is_empty()
        && let Some(error) = removal.lasting_error(cluster, group)?
    {
        for result in fenced {
            *result = Err(error.clone());
        }
    }
    Ok(results)
}

/// Whether the members have changed since the request was made.
pub(super) fn is_fenced(error: &ClientError) -> bool {
    use ErrorCode::{IllegalGeneration, RebalanceInProgress, StaleMemberEpoch, UnknownMemberId};
    matches!(error.code(), Some(RebalanceInProgress | IllegalGeneration | StaleMemberEpoch | UnknownMemberId))
}
