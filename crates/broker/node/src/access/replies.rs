//! Filters what coordinators answer about names that the request did not name.

use milepost_groups::Reply as GroupsReply;
use milepost_transactions::Reply as TransactionsReply;

use super::Access;

impl Access<'_, '_> {
    /// Removes from a coordinator's answer the groups and topics that the client may not see.
    ///
    /// There is no wildcard here, so that a new list cannot be forgotten.
    pub(crate) fn filter_groups_reply(&self, reply: &mut GroupsReply) {
        match reply {
            GroupsReply::OffsetFetchAll(topics) => topics.retain(|topic| self.sees_topic(&topic.topic)),
            GroupsReply::DescribeSuspectCommits(found) => found.retain(|commits| self.sees_topic(&commits.topic)),
            // Only the server itself asks for these.
            GroupsReply::CollectGroups(_)
            | GroupsReply::CommitStarts(_)
            // It is too long for one step. Handlers get it only through `ListedGroups::take_part`, which
            // filters each part.
            | GroupsReply::ListGroups(_)
            // `consumer_group_describe` asks for each topic, because one forbidden topic hides the members.
            | GroupsReply::DescribeConsumerGroup(_)
            // These say nothing but of what the request named, or of the member that asks.
            | GroupsReply::JoinGroup(_)
            | GroupsReply::SyncGroup(_)
            | GroupsReply::Heartbeat(_)
            | GroupsReply::LeaveGroup(_)
            | GroupsReply::ConsumerGroupHeartbeat(_)
            | GroupsReply::OffsetCommit(_)
            | GroupsReply::TxnOffsetCommit(_)
            | GroupsReply::OffsetFetch(_)
            | GroupsReply::OffsetFetchRefused(_)
            | GroupsReply::DescribeGroup(_)
            | GroupsReply::DeleteGroups(_)
            | GroupsReply::OffsetDelete(_)
            | GroupsReply::Embedded(_) => {}
        }
    }

    /// The same for the coordinators of transactions.
    pub(crate) fn filter_transactions_reply(&self, reply: &mut TransactionsReply) {
        match reply {
            TransactionsReply::List(listed) => {
                listed.retain(|transaction| self.sees_transactional_id(&transaction.transactional_id));
            }
            TransactionsReply::Describe(Ok(described)) => {
                if !described.partitions.iter().all(|partition| self.sees_topic(&partition.topic)) {
                    let seen =
                        described.partitions.iter().filter(|partition| self.sees_topic(&partition.topic));
                    described.partitions = std::sync::Arc::new(seen.cloned().collect());
                }
            }
            TransactionsReply::Describe(Err(_))
            | TransactionsReply::InitProducerId(_)
            | TransactionsReply::AddPartitions(_)
            | TransactionsReply::VerifyPartitions(_)
            | TransactionsReply::EndTransaction(_)
            | TransactionsReply::Noted => {}
        }
    }
}
