//! The metadata of a committed offset is close to the broker's size limit.

use super::{Hit, Rule};
use crate::facts::{Facts, Position};
use crate::finding::{Fix, Severity};
use crate::info::RuleInfo;

/// The default of `offset.metadata.max.bytes`.
const KAFKAS_DEFAULT_BYTES: i64 = 4096;

pub(super) const RULE: Rule = Rule {
    info: RuleInfo {
        id: "metadata-near-limit",
        severity: Severity::Warning,
        exceptions: &[],
        needs: None,
        finds: "the metadata of a committed offset has reached 90% of the broker's `offset.metadata.max.bytes`",
        why: "commits with more metadata than the broker allows fail with OFFSET_METADATA_TOO_LARGE; parallel consumers store their progress there",
        fix: "raise `offset.metadata.max.bytes` on every broker, or make the consumer process fewer records out of order",
    },
    check,
};

fn check(facts: &Facts) -> Vec<Hit> {
    let default = if facts.cluster.is_redpanda { None } else { Some(KAFKAS_DEFAULT_BYTES) };
    let Some(max) = facts.cluster.metadata_max_bytes.or(default) else { return Vec::new() };
    super::partitions(facts, |_, partition| {
        let Position::Committed { metadata, .. } = &partition.position else { return None };
        // Kafka counts UTF-16 code units, although the setting has `bytes` in its name.
        let length = i64::try_from(metadata.encode_utf16().count()).unwrap_or(i64::MAX);
        if length < max / 10 * 9 {
            return None;
        }
        let message = format!("{} uses {length} of {max} bytes of commit metadata", partition.name());
        let fix = "raise offset.metadata.max.bytes on every broker, or make the consumer process fewer records out of order";
        Some((message, Fix::ByHand(fix.to_owned())))
    })
}

#[cfg(test)]
mod tests {
    use milepost_model::Offset;

    use super::RULE;
    use crate::facts::Position;
    use crate::testing::findings;

    #[test]
    fn metadata_close_to_the_limit_is_found() {
        let with = |length| {
            findings(&RULE, |facts| {
                let metadata = "x".repeat(length);
                let committed = Position::Committed { offset: Offset(5), leader_epoch: None, metadata };
                facts.groups[0].partitions[0].position = committed;
            })
        };
        assert_eq!(with(3700), ["t:0 uses 3700 of 4096 bytes of commit metadata"]);
        assert!(with(3600).is_empty());
    }
}
