//! Decides whether and how a group with members can be changed, and says what its consumers will notice.
//!
//! The *guest* is the member with which milepost joins a running group, to keep all partitions from its
//! consumers.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use milepost_client::groups::{Committed, GroupDescription, GroupKind, describe_one};
use milepost_client::guest::{self, Protocol};
use milepost_client::{Cluster, TopicPartition};
use milepost_kafka_admin::{GroupFacts, PartitionFacts, counted, gather, shown_name};
use milepost_model::Offset;

use crate::change::cover::Gaps;
use crate::change::request::Begin;
use crate::{Error, Session};

/// The assignor of Kafka Streams, whose threads die of an empty assignment.
const STREAMS: &str = "stream";
const COOPERATIVE: &str = "cooperative-sticky";
/// How long a change waits for the end of a rebalance. A group in a crash loop may never become stable.
const REBALANCE_TIMEOUT: Duration = Duration::from_secs(15);
const REBALANCE_POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The assignors that a live move supports. Except for Kafka Streams, their clients accept an empty
/// assignment without user data.
const ASSIGNORS: [&str; 6] = ["range", "roundrobin", "sticky", COOPERATIVE, "RoundRobinAssigner", STREAMS];

/// A group with members that this user can change.
pub(in crate::change) struct RunningGroup {
    pub(in crate::change) group: String,
    pub(in crate::change) description: GroupDescription,
    /// How a guest joins the group. It is `None` for Kafka Streams, whose members are removed without a
    /// guest.
    pub(in crate::change) protocol: Option<Protocol>,
    pub(super) topics: BTreeSet<String>,
    /// The partitions that the group reads without a usable offset, each with the end of its log. A removed
    /// consumer forgets its position there.
    pub(in crate::change) exposed: BTreeMap<TopicPartition, Offset>,
    /// The exposed partitions that are empty. The guest commits their start at once, because an empty log has
    /// only one position.
    pub(super) pinned: BTreeMap<TopicPartition, Offset>,
    /// The exposed partitions for which the user has chosen a position. The guest commits it when the members
    /// are back.
    pub(super) chosen: BTreeMap<TopicPartition, Offset>,
    gaps: Gaps,
    begin: Option<Begin>,
    /// The offsets of the group when it was found.
    pub(super) committed: BTreeMap<TopicPartition, Committed>,
}

impl RunningGroup {
    /// Checks that a group can be paused, and finds its partitions without a usable offset. Returns `None` if
    /// the group has no members. `written` has the partitions that the change commits.
    pub(in crate::change) fn find(
        cluster: &mut Cluster,
        facts: &GroupFacts,
        written: &BTreeSet<TopicPartition>,
        begin: Option<Begin>,
    ) -> Result<Option<Self>, Error> {
        let undescribed = facts.description.as_ref().and_then(|description| description.as_ref().err());
        if let Some(reason) = facts.unknown.as_ref().or(undescribed) {
            return Err(reason.clone().into());
        }
        let Some(description) = facts.known().filter(|known| !known.members.is_empty()) else {
            return Ok(None);
        };
        let protocol = guest_protocol(cluster, facts, description)?;

        let subscribed = description.subscribed();
        let mut exposed = BTreeMap::new();
        let mut pinned = BTreeMap::new();
        let mut chosen = BTreeMap::new();
        let mut gaps = Gaps::default();
        for PartitionFacts { partition, position, log, .. } in &facts.partitions {
            // If the subscriptions are unknown, the group may read any topic.
            let is_read = subscribed.as_ref().is_none_or(|topics| topics.contains(&*partition.topic));
            if !is_read {
                continue;
            }
            let log = match log {
                Ok(log) => log,
                // The group has no offset here, and without the end of the log nothing could bring back what
                // the pause makes it skip.
                Err(reason) if position.next().is_none() && !reason.is_gone() => {
                    return Err(reason.clone().into());
                }
                Err(_) => continue,
            };
            let start = log.start.offset;
            let end = log.end.offset;
            let has_usable_offset = position.next().is_some_and(|next| (start..=end).contains(&next));
            if has_usable_offset {
                continue;
            }
            exposed.insert(partition.clone(), end);

            // Only a guest commits a start, and only where the change has no offset.
            if protocol.is_none() || written.contains(partition) {
                continue;
            }
            if start == end {
                pinned.insert(partition.clone(), start);
                continue;
            }
            gaps.add(partition, log);
            if let Some(begin) = begin {
                chosen.insert(partition.clone(), if begin == Begin::Earliest { start } else { end });
            }
        }

        let committed: BTreeSet<&str> = written
            .iter()
            .chain(pinned.keys())
            .chain(chosen.keys())
            .map(|partition| &*partition.topic)
            .collect();
        guest::check_rights(cluster, &facts.group, &Vec::from_iter(committed))?;
        let topics = facts.topics().into_iter().map(str::to_owned).collect();
        Ok(Some(Self {
            group: facts.group.clone(),
            description: description.clone(),
            protocol,
            topics,
            exposed,
            pinned,
            chosen,
            gaps,
            begin,
            committed: gather::committed(facts),
        }))
    }

    /// Tells the user what the consumers will notice, and where they start afterwards.
    pub(in crate::change) fn announce(&self, session: &Session) {
        let group = shown_name(&self.group);
        session.note(&format!(
            "{group}: milepost interrupts {}; uncommitted work repeats in all partitions",
            counted(self.description.members.len(), "member")
        ));
        session.detail("they finish the records that they have polled, and a commit or poll may fail");
        self.announce_starts(session);
    }

    /// Says where the group starts after the pause in the partitions with records and no usable offset, or
    /// refuses the change if the user has not chosen that.
    pub(in crate::change) fn announce_starts(&self, session: &Session) {
        self.gaps.report(session, &self.group, self.begin);
    }

    /// Whether the group may have been interrupted since an `earlier` look, as by another live move.
    pub(super) fn has_other_members_than(&self, earlier: &Self) -> bool {
        if self.description.kind == GroupKind::Consumer {
            return self.description.epochs.map(|epochs| epochs.group)
                != earlier.description.epochs.map(|epochs| epochs.group);
        }
        let ids = |group: &Self| -> BTreeSet<String> {
            group.description.members.iter().map(|member| member.member_id.clone()).collect()
        };
        ids(self) != ids(earlier)
    }

    /// Lets a cooperative rebalance end. A librdkafka consumer that is removed during one stalls for its
    /// session timeout.
    pub(in crate::change) fn wait_until_stable(
        &self,
        session: &Session,
        cluster: &mut Cluster,
    ) -> Result<(), Error> {
        if !matches!(&self.protocol, Some(Protocol::Classic(assignor)) if assignor == COOPERATIVE) {
            return Ok(());
        }

        let begun = session.clock.instant();
        let mut was_stable = false;
        while session.clock.since(begun) < REBALANCE_TIMEOUT {
            let description = describe_one(cluster, &self.group)?;
            let is_stable = description.state == "Stable" || description.members.is_empty();
            // The group is also stable for a moment between the two rounds of a rebalance.
            if is_stable && was_stable {
                return Ok(());
            }
            was_stable = is_stable;
            cluster.pause(REBALANCE_POLL_INTERVAL)?;
        }
        session.note(&format!(
            "{}: the group still rebalances, so its consumers may stand still for their session timeout",
            shown_name(&self.group)
        ));
        Ok(())
    }
}

/// Chooses the protocol with which a guest joins the group. Returns `None` for Kafka Streams, and fails for a
/// group that is paused already, or whose members may not survive a pause.
fn guest_protocol(
    cluster: &mut Cluster,
    facts: &GroupFacts,
    description: &GroupDescription,
) -> Result<Option<Protocol>, Error> {
    let group = shown_name(&facts.group);
    if let Some(guest) = description.guest() {
        return Err(Error::Failed(format!(
            "{group}: another command of milepost on {} pauses the group; end it, or wait for its session to time out if it was killed",
            guest.host.trim_start_matches('/')
        )));
    }
    let what = match (&description.kind, description.protocol_type.as_str(), description.assignor.as_str()) {
        (GroupKind::Consumer, ..) => {
            return Ok(Some(Protocol::Consumer));
        }
        (GroupKind::Classic, "consumer", STREAMS) => return Ok(None),
        // A classic group names no assignor while it rebalances.
        (GroupKind::Classic, "consumer", "") => {
            match guest::common_assignor(cluster, &facts.group, &ASSIGNORS)? {
                Some(STREAMS) => return Ok(None),
                Some(assignor) => return Ok(Some(Protocol::Classic(assignor.to_owned()))),
                None => "a rebalancing group with an unknown assignor".to_owned(),
            }
        }
        (GroupKind::Classic, "consumer", assignor) if ASSIGNORS.contains(&assignor) => {
            // This fails if the coordinator would refuse the guest.
            guest::common_assignor(cluster, &facts.group, &[assignor])?;
            return Ok(Some(Protocol::Classic(assignor.to_owned())));
        }
        (GroupKind::Classic, "consumer", assignor) => format!("a group with the assignor {assignor:?}"),
        (GroupKind::Classic, protocol_type, _) => format!("a group with the protocol type {protocol_type:?}"),
        (kind, ..) => format!("a {kind} group"),
    };
    Err(Error::Failed(format!(
        "{group}: milepost does not interrupt {what}, because the members may not survive that; stop them first"
    )))
}
