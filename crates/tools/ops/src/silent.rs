//! Brokers that did not answer, each reported once.

use std::collections::BTreeMap;

use milepost_client::{ClientError, Cluster};
use milepost_kafka_admin::{Cause, GroupFacts, Reason, counted, shown_name};

/// By error: the first group or partition that is not known because of it, and the number of others.
#[derive(Debug, Default)]
pub struct Silent {
    by_words: BTreeMap<String, (String, usize)>,
}

impl Silent {
    /// Notes partitions of a group whose log ends are not known.
    pub fn note(&mut self, group: &GroupFacts) {
        for one in group.partitions.iter().filter(|_| group.unknown.is_none()) {
            if let Err(reason) = &one.log {
                self.add(reason, || format!("{}: {}", group.group, one.partition));
            }
        }
    }

    /// The same, and the group itself if it is not known.
    pub fn note_whole(&mut self, group: &GroupFacts) {
        self.note(group);
        let described = group.description.as_ref().and_then(|description| description.as_ref().err());
        if let Some(reason) = group.unknown.as_ref().or(described) {
            self.add(reason, || group.group.clone());
        }
    }

    fn add(&mut self, reason: &Reason, what: impl FnOnce() -> String) {
        if reason.cause == Cause::Unreachable {
            match self.by_words.get_mut(&reason.message) {
                Some((_, more)) => *more += 1,
                None => drop(self.by_words.insert(reason.message.clone(), (what(), 0))),
            }
        }
    }

    /// An error for each broker.
    pub fn reasons(self) -> impl Iterator<Item = Reason> {
        self.by_words.into_iter().map(|(message, (first, more))| Reason {
            message: match more {
                0 => format!("{first}: {message}"),
                _ => format!("{first} and {more} more: {message}"),
            },
            cause: Cause::Unreachable,
        })
    }
}

/// The brokers that hide groups from a poll, for one finding each.
#[derive(Debug, Default)]
pub struct Outages {
    by_cause: BTreeMap<String, Outage>,
}

#[derive(Debug, Default)]
struct Outage {
    /// The first group that it hides wholly or in part, and their number.
    example: Option<String>,
    groups: usize,
    has_failed_to_list: bool,
}

impl Outages {
    /// Notes a broker that has not listed its groups.
    pub fn note_unlisted(&mut self, error: &ClientError) {
        self.by_cause.entry(error.to_string()).or_default().has_failed_to_list = true;
    }

    /// Notes anything else that a poll lacks.
    pub fn note_other(&mut self, reason: &Reason) {
        self.by_cause.entry(reason.message.clone()).or_default();
    }

    /// Notes the groups that are not known, wholly or in part, because of a broker.
    pub fn note_groups(&mut self, cluster: &mut Cluster, groups: &[GroupFacts]) {
        let of_whole_group =
            |group: &GroupFacts| group.unknown.clone().or_else(|| group.description.clone()?.err());
        let unready = groups.iter().filter(|group| group.known().is_none() || group.unknown.is_some());
        let unready: Vec<&str> = unready
            .filter(|group| of_whole_group(group).is_some_and(|reason| reason.is_of_absent_coordinator()))
            .map(|group| group.group.as_str())
            .collect();
        // Without an answer, the finding only lacks the address.
        let coordinators = cluster.coordinators(&unready, cluster.deadline()).unwrap_or_default();

        for group in groups {
            let cause = if unready.contains(&group.group.as_str()) {
                match coordinators.get(&group.group) {
                    Some(Ok(address)) => {
                        format!("the coordinator {address} is loading its groups, or has just lost them")
                    }
                    _ => "a coordinator is not available".to_owned(),
                }
            } else {
                let described = group.description.as_ref().and_then(|description| description.as_ref().err());
                let of_logs = group.partitions.iter().filter_map(|partition| partition.log.as_ref().err());
                let mut reasons = group.unknown.iter().chain(described).chain(of_logs);
                let Some(reason) = reasons.find(|reason| reason.cause == Cause::Unreachable) else {
                    continue;
                };
                reason.message.clone()
            };

            let outage = self.by_cause.entry(cause).or_default();
            outage.groups += 1;
            outage.example.get_or_insert_with(|| shown_name(&group.group).into_owned());
        }
    }

    /// A sentence for each cause. `unlisted` is the number of groups that earlier polls have shown and this one lacks, if that is known.
    pub fn sentences(self, unlisted: usize) -> Vec<String> {
        let sentence = |(mut cause, outage): (String, Outage)| {
            if let Some(example) = outage.example {
                cause += &format!("; it hides {}, such as {example}", counted(outage.groups, "group"));
            }
            if outage.has_failed_to_list && unlisted > 0 {
                cause += &format!("; the list lacks {}", counted(unlisted, "group"));
            } else if outage.has_failed_to_list {
                cause += "; the list lacks its groups";
            }
            cause
        };
        self.by_cause.into_iter().map(sentence).collect()
    }
}

#[cfg(test)]
mod tests {
    use milepost_client::TopicPartition;
    use milepost_kafka_admin::{PartitionFacts, Position};
    use milepost_model::PartitionIndex;

    use super::*;

    fn group(name: &str, partitions: i32, reason: &Reason) -> GroupFacts {
        let partition = |index| PartitionFacts {
            partition: TopicPartition::new("t", PartitionIndex(index)),
            position: Position::Never,
            log: Err(reason.clone()),
            member: None,
            next_record: None,
        };
        let partitions = (0..partitions).map(partition).collect();
        GroupFacts { group: name.to_owned(), description: None, unknown: None, partitions }
    }

    #[test]
    fn a_broker_that_does_not_answer_is_reported_once() {
        let dead = Reason { message: "b:1 did not answer".to_owned(), cause: Cause::Unreachable };
        let mut silent = Silent::default();
        silent.note_whole(&group("g", 2, &dead));
        silent.note_whole(&GroupFacts { unknown: Some(dead.clone()), ..group("h", 0, &dead) });
        silent.note_whole(&group("refused", 1, &Reason::other("no")));
        let reported: Vec<String> = silent.reasons().map(|reason| reason.message).collect();
        assert_eq!(reported, ["g: t:0 and 2 more: b:1 did not answer"]);
    }
}
