//! Which lanes of a reader an operation is about.

use std::collections::BTreeSet;

use milepost_kafka_admin::TopicFilter;
use milepost_positions::mask_passwords;
use milepost_systems::kafka::logs::partition_of;

use crate::Error;

/// The lanes that the user chose.
#[derive(Clone, Copy, Default)]
pub struct Lanes<'a> {
    /// The names of the chosen lanes.
    pub names: &'a [String],
    /// The topics or streams whose lanes are chosen.
    pub topics: &'a [TopicFilter],
}

impl Lanes<'_> {
    /// Whether all lanes are chosen, because the user has named none.
    pub fn is_all(self) -> bool {
        self.names.is_empty() && self.topics.is_empty()
    }

    /// Whether the lane with this name is chosen.
    pub fn takes(self, lane: &str) -> bool {
        self.is_all()
            || self.names.iter().any(|name| is_named(lane, name))
            || self.topics.iter().any(|filter| is_in_topic(lane, filter))
    }

    /// Refuses a name or a topic that selects none of these lanes, because it is probably mistyped.
    pub(crate) fn check_used(self, lanes: &[&str]) -> Result<(), Error> {
        let shown: Vec<String> = lanes.iter().map(|lane| mask_passwords(lane)).collect();
        let unused = |flag: String| {
            Error::Usage(format!(
                "{flag} selects no lane; the lanes are {}",
                milepost_kafka_admin::few(shown.iter().map(String::as_str))
            ))
        };
        for name in self.names {
            let flag = format!("--lane {}", mask_passwords(name));
            let named: BTreeSet<&&str> = lanes.iter().filter(|lane| is_named(lane, name)).collect();
            if named.is_empty() {
                return Err(unused(flag));
            }
            if named.len() > 1 {
                return Err(Error::Usage(format!(
                    "{flag} selects lanes that differ only in a password; write the name with its password"
                )));
            }
        }
        for filter in self.topics {
            if !lanes.iter().any(|lane| is_in_topic(lane, filter)) {
                return Err(unused(format!("--topic {}", filter.topic)));
            }
        }
        Ok(())
    }
}

/// Whether a `--lane` names a lane, wholly or as the output shows it.
fn is_named(lane: &str, name: &str) -> bool {
    if lane == name {
        return true;
    }
    // A listing lengthens the mask to tell lanes apart, so any number of stars stands for a password.
    let masked = mask_passwords(lane);
    mask_passwords(name) == masked && name.replace('*', "") == masked.replace('*', "")
}

/// Whether a `--topic` chooses a lane. The lane may be a whole topic or stream, or one of its partitions.
fn is_in_topic(lane: &str, filter: &TopicFilter) -> bool {
    if filter.topic == lane && filter.partitions.is_empty() {
        return true;
    }

    // Kafka's lanes are named `orders:3`, and Pulsar's `orders-partition-3`.
    let pulsar_partition = || {
        let (topic, index) = lane.rsplit_once("-partition-")?;
        partition_of(&format!("{topic}:{index}"))
    };
    partition_of(lane).or_else(pulsar_partition).is_some_and(|partition| filter.takes(&partition))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mask_of_any_length_names_a_lane_and_another_password_does_not() {
        let check = |name: &str, lanes: &[&str]| {
            let chosen = Lanes { names: &[name.to_owned()], topics: &[] };
            chosen.check_used(lanes).map_err(|error| error.to_string())
        };
        let lanes = ["x://u:new@db", "x://u:old@db"];
        assert_eq!(check("x://u:****@db", &lanes[..1]), Ok(()));
        assert!(check("x://u:****@db", &lanes).unwrap_err().contains("differ only in a password"));
        assert!(check("x://u:old@db", &lanes[..1]).unwrap_err().contains("selects no lane"));
    }
}
