//! Gives the skips of one partition to the rules of `doctor`, and judges their words.

use milepost_doctor::{self as doctor, Facts, GroupFacts, PartitionFacts, Position, Severity, SkipFacts};
use milepost_history::{Certainty, Skip};
use milepost_kafka_admin::recorded::skips::facts;
use milepost_model::Offset;

use super::consumer::Lane;
use super::topic::Log;

/// What is untrue in the finding about a skip.
pub(super) fn untruth(skip: &Skip<'_>, lane: &Lane, log: &Log) -> Option<String> {
    let records = || log.records.range(skip.offsets.start.0..skip.offsets.end.0);
    let records_left = Some(records().filter(|offset| **offset >= log.start).count() as i64);
    let partition_facts = PartitionFacts {
        topic: "t".to_owned(),
        partition: skip.partition.partition,
        position: Position::Committed {
            offset: Offset(lane.committed?.0),
            leader_epoch: None,
            metadata: String::new(),
        },
        log: doctor::Log::Ends { start: Offset(log.start), end: Offset(log.end), leader_epoch: None },
        has_reader: true,
        commits: None,
    };
    let skips = Vec::from_iter(
        (skip.evidence != Certainty::Unverified).then(|| SkipFacts { records_left, ..facts(skip) }),
    );
    let groups = vec![GroupFacts { partitions: vec![partition_facts], skips, ..GroupFacts::default() }];
    let found = doctor::examine(&Facts { groups, ..Facts::default() })
        .into_iter()
        .find(|finding| finding.rule == "skipped-records")?;
    let said: usize = found.message.split(' ').find_map(|word| word.parse().ok()).expect("a number");
    let missed = records().filter(|offset| !lane.processed.contains(offset)).count();
    let is_true =
        if found.message.contains(&format!("up to {said} ")) { missed <= said } else { missed == said };
    (!is_true || (found.severity == Severity::Critical && lane.missed.is_empty()))
        .then(|| format!("false claim: {missed} were missed, but {}", found.message))
}
