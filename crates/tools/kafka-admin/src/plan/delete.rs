//! Deleting groups.

use crate::facts::GroupFacts;
use crate::plan::Presence;
use crate::reason::{Cause, Reason};
use crate::words::{counted, shown_name};

/// The error of brokers for a group that has members.
const NON_EMPTY: &str = "NON_EMPTY_GROUP";

/// A group to delete.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupToDelete {
    /// The group.
    pub group: String,
    /// The number of its committed offsets.
    pub offsets: usize,
    /// Why no snapshot can restore it, for a kind of group without committed offsets.
    pub not_kept: Option<Reason>,
}

/// Which groups are deleted, and which are not.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeletePlan {
    /// The groups to delete.
    pub groups: Vec<GroupToDelete>,
    /// Groups that cannot be deleted, and why.
    pub refused: Vec<(String, Reason)>,
}

/// Plans the deletion. The cluster refuses groups with members too; the plan reports them before anything is
/// deleted.
#[must_use]
pub fn plan(groups: &[GroupFacts]) -> DeletePlan {
    let mut plan = DeletePlan::default();
    for group in groups {
        let name = group.group.clone();
        let offsets = group.partitions.iter().filter(|facts| facts.position.next().is_some()).count();
        match Presence::from_description(group.description.as_ref()) {
            // Some clusters describe a group without members as absent although it has offsets, so both must
            // be missing.
            Presence::Absent if offsets == 0 => {
                let why = Reason::no_such_group(&name);
                plan.refused.push((name, why));
            }
            Presence::Members { count, state } => {
                let name_shown = shown_name(&name);
                let members = counted(count, "member");
                let message =
                    format!("{name_shown}: the group still has {members} and is {state} [{NON_EMPTY}]");
                plan.refused.push((name, Reason { message, cause: Cause::Refused(NON_EMPTY) }));
            }
            Presence::Absent | Presence::Empty | Presence::Unknown(_) => {
                plan.groups.push(GroupToDelete {
                    group: name,
                    offsets,
                    not_kept: group.keeps_no_positions(),
                });
            }
        }
    }
    plan
}

#[cfg(test)]
mod tests {
    use milepost_client::TopicPartition;
    use milepost_client::groups::{Committed, GroupDescription, GroupKind, MemberDescription};
    use milepost_model::{Offset, PartitionIndex};

    use super::*;
    use crate::facts::{PartitionFacts, Position};

    fn group(name: &str, state: &str, members: usize, offset: Option<i64>) -> GroupFacts {
        let member = MemberDescription {
            member_id: "m".to_owned(),
            instance_id: None,
            client_id: "c".to_owned(),
            host: "/h".to_owned(),
            epoch: None,
            subscribed: None,
            assigned: std::collections::BTreeSet::new(),
            target: None,
            work: None,
        };
        let description = GroupDescription {
            kind: GroupKind::Classic,
            state: state.to_owned(),
            protocol_type: "consumer".to_owned(),
            assignor: String::new(),
            epochs: None,
            topology: None,
            members: vec![member; members],
        };
        let partitions = offset.into_iter().map(|offset| PartitionFacts {
            partition: TopicPartition::new("t", PartitionIndex(0)),
            position: Position::Committed(Committed {
                offset: Offset(offset),
                leader_epoch: None,
                metadata: String::new(),
            }),
            log: Err(Reason::other("not asked")),
            member: None,
            next_record: None,
            is_covered_by_commit: false,
        });
        GroupFacts {
            group: name.to_owned(),
            description: Some(Ok(description)),
            unknown: None,
            partitions: partitions.collect(),
        }
    }

    #[test]
    fn a_group_without_positions_cannot_be_restored() {
        let mut shared = group("shared", "Empty", 0, None);
        shared.description.as_mut().unwrap().as_mut().unwrap().kind = GroupKind::Share;
        let mut workers = group("workers", "Empty", 0, None);
        workers.description.as_mut().unwrap().as_mut().unwrap().protocol_type = "connect".to_owned();
        let plan = plan(&[workers, shared, group("idle", "Empty", 0, Some(3))]);
        let kept: Vec<bool> = plan.groups.iter().map(|group| group.not_kept.is_none()).collect();
        assert_eq!(kept, [false, true, true]);
    }

    #[test]
    fn a_group_with_members_or_none_at_all_is_refused_and_the_others_go() {
        let groups = [
            group("idle", "Empty", 0, Some(3)),
            group("busy", "Stable", 2, Some(3)),
            group("absent", "Dead", 0, None),
            // Some clusters call a group without members Dead although it keeps offsets.
            group("dead", "Dead", 0, Some(3)),
        ];
        let plan = plan(&groups);
        let to_delete: Vec<(&str, usize)> =
            plan.groups.iter().map(|group| (group.group.as_str(), group.offsets)).collect();
        assert_eq!(to_delete, [("idle", 1), ("dead", 1)]);
        let refused: Vec<&str> = plan.refused.iter().map(|(_, why)| why.message.as_str()).collect();
        assert_eq!(
            refused,
            [
                "busy: the group still has 2 members and is Stable [NON_EMPTY_GROUP]",
                "absent: the group does not exist [GROUP_ID_NOT_FOUND]"
            ]
        );
    }
}
