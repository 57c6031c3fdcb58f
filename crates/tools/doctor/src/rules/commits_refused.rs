//! The server cannot store commits.

use super::{Hit, Rule};
use crate::facts::Facts;
use crate::finding::{Fix, Severity};
use crate::info::{Need, RuleInfo};

pub(super) const RULE: Rule = Rule {
    info: RuleInfo {
        id: "commits-refused",
        severity: Severity::Critical,
        exceptions: &[],
        needs: Some(Need::MilepostServer),
        finds: "the disk of a milepost server is full",
        why: "no group can commit, so each one reads its records again after a restart",
        fix: "free space on the disk, or enlarge it; the server then continues by itself",
    },
    check,
};

fn check(facts: &Facts) -> Vec<Hit> {
    if !facts.cluster.is_disk_full {
        return Vec::new();
    }
    let message = "the disk of the server is full, so it refuses every commit".to_owned();
    vec![Hit::cluster(message, Fix::ByHand(RULE.info.fix.to_owned()))]
}
