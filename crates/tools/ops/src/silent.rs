//! Brokers that did not answer, each reported once.

use std::collections::BTreeMap;

use milepost_client::{ClientError, Cluster};
use milepost_kafka_admin::{Cause, GroupFacts, Reason, counted, shown_name};

/// Collects the brokers that did not answer, so that each gives one error, however many groups and partitions
/// it hides.
#[derive(Debug, Default)]
pub struct SilentBrokers {
    by_message: BTreeMap<String, Hidden>,
}

/// The groups and partitions that are not known because of one error.
#[derive(Debug)]
struct Hidden {
    first: String,
    others: usize,
}

impl SilentBrokers {
    /// Notes the partitions of a group whose log ends are not known. It notes nothing if the group as a whole
    /// is not known.
    pub fn note(&mut self, group: &GroupFacts) {
        if group.unknown.is_some() {
            return;
        }
        for facts in &group.partitions {
            if let Err(reason) = &facts.log {
                self.add(reason, || format!("{}: {}", group.group, facts.partition));
            }
        }
    }

    /// Notes the partitions like [`SilentBrokers::note`], and also the group itself if its offsets or its
    /// description are not known.
    pub fn note_whole(&mut self, group: &GroupFacts) {
        self.note(group);
        if let Some(reason) = group_error(group) {
            self.add(reason, || group.group.clone());
        }
    }

    fn add(&mut self, reason: &Reason, hidden_name: impl FnOnce() -> String) {
        if reason.cause != Cause::Unreachable {
            return;
        }
        if let Some(hidden) = self.by_message.get_mut(&reason.message) {
            hidden.others += 1;
        } else {
            self.by_message.insert(reason.message.clone(), Hidden { first: hidden_name(), others: 0 });
        }
    }

    /// Returns an error for each broker.
    pub fn reasons(self) -> impl Iterator<Item = Reason> {
        self.by_message.into_iter().map(|(message, Hidden { first, others })| Reason {
            message: match others {
                0 => format!("{first}: {message}"),
                _ => format!("{first} and {others} more: {message}"),
            },
            cause: Cause::Unreachable,
        })
    }
}

/// Returns why the offsets of a group could not be read, or else why it could not be described.
fn group_error(group: &GroupFacts) -> Option<&Reason> {
    group.unknown.as_ref().or(description_error(group))
}

fn description_error(group: &GroupFacts) -> Option<&Reason> {
    group.description.as_ref()?.as_ref().err()
}

/// The brokers that hide groups from a poll, for one finding each.
#[derive(Debug, Default)]
pub struct Outages {
    by_cause: BTreeMap<String, Outage>,
}

#[derive(Debug, Default)]
struct Outage {
    /// The first group that the outage hides, wholly or in part.
    example: Option<String>,
    /// The number of groups that it hides.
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
        let without_coordinator: Vec<&str> = groups
            .iter()
            .filter(|group| group_error(group).is_some_and(Reason::is_coordinator_unavailable))
            .map(|group| group.group.as_str())
            .collect();
        // If this request fails too, the finding only lacks the address of the coordinator.
        let coordinators = cluster.coordinators(&without_coordinator, cluster.deadline()).unwrap_or_default();

        for group in groups {
            let cause = if without_coordinator.contains(&group.group.as_str()) {
                match coordinators.get(&group.group) {
                    Some(Ok(address)) => {
                        format!("the coordinator {address} is loading its groups, or has just lost them")
                    }
                    _ => "a coordinator is not available".to_owned(),
                }
            } else {
                let log_errors = group.partitions.iter().filter_map(|partition| partition.log.as_ref().err());
                let mut reasons = group.unknown.iter().chain(description_error(group)).chain(log_errors);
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

    /// A sentence for each cause. `unlisted` is the number of groups that earlier polls have shown and this
    /// one lacks, if that is known.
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
            is_covered_by_commit: false,
        };
        let partitions = (0..partitions).map(partition).collect();
        GroupFacts { group: name.to_owned(), description: None, unknown: None, partitions }
    }

    #[test]
    fn a_broker_that_does_not_answer_is_reported_once() {
        let dead = Reason { message: "b:1 did not answer".to_owned(), cause: Cause::Unreachable };
        let mut silent = SilentBrokers::default();
        silent.note_whole(&group("g", 2, &dead));
        silent.note_whole(&GroupFacts { unknown: Some(dead.clone()), ..group("h", 0, &dead) });
        silent.note_whole(&group("refused", 1, &Reason::other("no")));
        let reported: Vec<String> = silent.reasons().map(|reason| reason.message).collect();
        assert_eq!(reported, ["g: t:0 and 2 more: b:1 did not answer"]);
    }
}
