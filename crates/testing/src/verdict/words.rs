//! The verdict for people.

use super::{Finding, Kind, Verdict};

fn counted(count: u64, thing: &str) -> String {
    format!("{count} {thing}{}", if count == 1 { "" } else { "s" })
}

/// Such as `offsets 3, 7-9`.
fn offsets(finding: &Finding) -> String {
    let range = |&(first, last): &(i64, i64)| {
        if first == last { first.to_string() } else { format!("{first}-{last}") }
    };
    let mut parts: Vec<_> = finding.offsets.iter().map(range).collect();
    if finding.offsets.iter().map(|(first, last)| last.abs_diff(*first) + 1).sum::<u64>() < finding.count {
        parts.push("...".to_owned());
    }
    format!("offset{} {}", if finding.count == 1 { "" } else { "s" }, parts.join(", "))
}

/// The text of a finding whose `text` has only a detail so far.
pub(super) fn of_finding(finding: &Finding) -> String {
    let (offsets, detail) = (offsets(finding), &finding.text);
    let records = format!("{} ({offsets})", counted(finding.count, "record"));
    let commits = finding.commits.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    let sentence = match finding.kind {
        Kind::NeverDelivered => format!(
            "the group skipped {records}; check auto.offset.reset, seeks and the offsets that it commits"
        ),
        Kind::NeverProcessed => format!("the group committed but never processed {records}"),
        Kind::CommittedEarly => format!(
            "the group committed offset {commits} before it processed {records}; commit after the work, or a crash loses records"
        ),
        Kind::WentBack => format!("the committed offset went back to {commits}, over {offsets}"),
        Kind::Unfinished => {
            format!("the group has not consumed {records} yet; it has stopped, or the test must wait longer")
        }
        Kind::NothingConsumed => {
            "no record was delivered; check the group id, the topic and auto.offset.reset".to_owned()
        }
        Kind::Incomplete => format!("the server cannot judge this test: {detail}"),
        Kind::DeliveredAgain => format!("the server delivered {records} more than once"),
        Kind::ProcessedTwice => format!("the group processed {records} more than once"),
        Kind::Uncommitted => format!("the group has not committed {records}"),
        Kind::BeforeStart => format!("the group began after {records}"),
        Kind::DeletedUnread => format!("the server deleted {offsets}, which the group had not consumed"),
        Kind::OffsetLost => format!("the committed offset {commits} expired or was deleted"),
        Kind::FaultMissed => format!("the fault `{detail}` has not hit anything"),
        Kind::SharedClientId => format!(
            "another group reads the same partitions with the client id {detail:?}, which can hide findings; give each group its own client.id"
        ),
        Kind::NoReports => {
            "the test reports no processed records, so only deliveries and commits count".to_owned()
        }
    };
    match (&finding.group, &finding.topic, finding.partition) {
        (Some(group), Some(topic), Some(partition)) => {
            format!("{}, {topic}-{partition}: {sentence}", group.escape_debug())
        }
        (Some(group), ..) => format!("{}: {sentence}", group.escape_debug()),
        _ => sentence,
    }
}

pub(super) fn of_verdict(verdict: &Verdict) -> String {
    let mut lines = vec![format!("verdict: {}", if verdict.passed { "passed" } else { "FAILED" })];
    for group in &verdict.groups {
        let processed = group.processed.map(|count| format!(", {count} processed")).unwrap_or_default();
        let delivered = counted(group.delivered, "record");
        lines.push(format!("group {}: {delivered} delivered{processed}", group.group.escape_debug()));
    }
    for fault in &verdict.faults {
        lines.push(format!("fault {}: {}", fault.fault, counted(fault.hits as u64, "hit")));
    }
    for finding in &verdict.findings {
        let kind = serde_json::to_value(finding.kind).expect("a kind is a name");
        let level = if finding.fails { "FAIL" } else { "note" };
        lines.push(format!("{level} {}: {}", kind.as_str().unwrap_or_default(), finding.text));
    }
    if verdict.omitted_findings > 0 {
        lines.push(format!("and {}", counted(verdict.omitted_findings as u64, "more finding")));
    }
    lines.join("\n")
}
