//! When offsets were committed, and when they expire. Only `__consumer_offsets` has these times, so it is read on request.

use std::collections::BTreeMap;

use milepost_admin::Reason;
use milepost_admin::checkup::{self, Checkup};
use milepost_client::{ClientError, Cluster, TopicPartition};
use milepost_doctor::expires;

use crate::commands::offsets::ledger;
use crate::documents::group_describe::Times;
use crate::failure::Failure;

/// The facts about these groups, with those from their partitions of the log, which are read to their ends.
pub(in crate::commands) fn with_commits(
    cluster: &mut Cluster,
    groups: &[String],
) -> Result<Checkup, ClientError> {
    let mut checkup = checkup::gather(cluster, groups)?;
    let history = ledger::read(cluster, &checkup.homes(), None)?;
    checkup.note(&history.ledger, &history.whole);
    for (what, reason) in history.unseen {
        checkup.miss(&what, reason);
    }
    Ok(checkup)
}

/// The times of many groups; empty without `--commit-times`.
#[derive(Debug, Default)]
pub(super) struct CommitTimes(BTreeMap<String, BTreeMap<TopicPartition, Times>>);

impl CommitTimes {
    /// Reads the partitions of the log that hold these groups, to their ends. Also returns what could not be read.
    pub(super) fn read(cluster: &mut Cluster, groups: &[String]) -> Result<(Self, Vec<Reason>), Failure> {
        let checkup = with_commits(cluster, groups)?;
        let mut all = BTreeMap::new();
        for group in &checkup.facts.groups {
            let of_one = |one: &milepost_doctor::PartitionFacts| {
                let times = Times {
                    committed: one.commits.map(|commits| commits.last),
                    expires: expires(&checkup.facts, group, one),
                };
                (TopicPartition::new(one.topic.as_str(), one.partition), times)
            };
            all.insert(group.group.clone(), group.partitions.iter().map(of_one).collect());
        }
        Ok((Self(all), checkup.unseen()))
    }

    pub(super) fn of(&self, group: &str, partition: &TopicPartition) -> Times {
        self.0.get(group).and_then(|known| known.get(partition)).copied().unwrap_or_default()
    }
}
