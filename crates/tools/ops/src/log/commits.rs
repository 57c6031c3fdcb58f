//! The last commit that this machine has made for each partition. It stands in for `__consumer_offsets`.

use std::collections::{BTreeMap, BTreeSet};

use milepost_client::groups::Committed;
use milepost_client::{ClientError, Cluster, TopicPartition};
use milepost_doctor::CommitFacts;
use milepost_kafka_admin::GroupFacts;
use milepost_kafka_admin::plan::Expiry;
use milepost_model::{Offset, Timestamp};

use super::{Log, State, events};
use crate::Session;

pub(crate) struct OwnCommits(BTreeMap<String, BTreeMap<TopicPartition, CommitFacts>>);

impl OwnCommits {
    /// Reads the commits in these groups.
    pub(crate) fn read<'a>(
        session: &Session,
        cluster: &mut Cluster,
        groups: impl IntoIterator<Item = &'a String>,
    ) -> Result<Self, ClientError> {
        let wanted: BTreeSet<&str> = groups.into_iter().map(String::as_str).collect();
        let is_wanted = |name: &str| wanted.contains(name);
        let cluster_id = cluster.metadata(Some(&[]))?.cluster_id;
        // An unreadable file leaves a commit unknown, which all callers expect.
        let log = Log::read_or_note(&session.with_notes().0, None, |operation| operation.names(is_wanted));

        let mut groups: BTreeMap<String, BTreeMap<_, _>> = BTreeMap::new();
        for (operation, subject) in events::changed(&log, cluster_id.as_deref()) {
            if !is_wanted(&subject.name) {
                continue;
            }
            let commits = groups.entry(subject.name.clone()).or_default();
            for lane in &subject.lanes {
                let Some((place, [_, target])) = events::offsets(lane) else { continue };
                match (subject.state, target) {
                    (State::Done, Some(offset)) => {
                        let commit = CommitFacts::first(offset, Timestamp(operation.time_ms));
                        let expires = lane.expires_ms.map(Timestamp);
                        commits.insert(place, CommitFacts { expires, ..commit });
                    }
                    // A deletion is logged before its snapshot, which asks for the deadlines.
                    (State::Started, _) => {}
                    _ => {
                        commits.remove(&place);
                    }
                }
            }
        }
        Ok(Self(groups))
    }

    /// Returns our last commit in a partition, if the group still has its offset.
    pub(crate) fn at(&self, group: &str, partition: &TopicPartition, offset: Offset) -> Option<&CommitFacts> {
        self.0.get(group)?.get(partition).filter(|commit| commit.offset == offset)
    }

    /// Returns the deadline that the user has chosen for this offset. A commit with a leader epoch ends it.
    pub(crate) fn deadline(
        &self,
        group: &str,
        partition: &TopicPartition,
        committed: &Committed,
    ) -> Option<Timestamp> {
        if committed.leader_epoch.is_some() {
            return None;
        }
        let commit = self.at(group, partition, committed.offset)?;
        let deadline = commit.expires?;
        let lifetime_ms = deadline.0.saturating_sub(commit.last.0);
        if Expiry::is_precaution(lifetime_ms) { None } else { Some(deadline) }
    }

    /// Returns the last deadline that the user has chosen for any offset of a group.
    pub(crate) fn last_deadline(&self, group: &GroupFacts) -> Option<Timestamp> {
        let partitions = group.partitions.iter();
        partitions
            .filter_map(|facts| self.deadline(&group.group, &facts.partition, facts.position.committed()?))
            .max()
    }
}
