//! The verdict for people.

use milepost_wire::ErrorCode;

use super::account::Blamed;
use super::members::Terms;
use super::{Finding, Kind, Mistake, Verdict};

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

pub(super) fn of_timeouts(count: u64, terms: Terms) -> String {
    let Terms { poll_interval_ms, timeout_ms, .. } = terms;
    let session = if timeout_ms < poll_interval_ms {
        format!(" or its session timeout ({timeout_ms})")
    } else {
        String::new()
    };
    format!(
        "the consumer left its group {}, because it exceeded max.poll.interval.ms ({poll_interval_ms}){session}",
        counted(count, "time")
    )
}

/// What has happened, and what to do if no mistake is known.
fn sentence(finding: &Finding, blamed: &Blamed) -> (String, &'static str) {
    let (offsets, detail) = (offsets(finding), &blamed.evidence);
    let records = format!("{} ({offsets})", counted(finding.count, "record"));
    let commits = finding.commits.iter().map(ToString::to_string);
    let commits =
        commits.chain(blamed.has_more_commits.then(|| "...".to_owned())).collect::<Vec<_>>().join(", ");
    let why = if detail.is_empty() { String::new() } else { format!(": {detail}") };
    let text = match finding.kind {
        Kind::NeverDelivered => format!("the group skipped {records}{why}"),
        Kind::NeverProcessed => format!("the group committed but never processed {records}{why}"),
        Kind::CommittedEarly => format!("the group committed offset {commits} before it processed {records}"),
        Kind::WentBack | Kind::Rewound => {
            format!("the committed offset went back to {commits}, over {offsets}{why}")
        }
        Kind::Unfinished => format!("the group has not consumed {records}{why}"),
        Kind::NothingConsumed if finding.mistake.is_some() => {
            "no record was delivered: the group had no offset, and began at the end of the log".to_owned()
        }
        Kind::NothingConsumed => "no record was delivered".to_owned(),
        Kind::Incomplete => format!("the server cannot judge this test: {detail}"),
        Kind::DeliveredAgain => format!("the server delivered {records} more than once"),
        Kind::ProcessedTwice => format!("the group processed {records} more than once"),
        Kind::Uncommitted => format!("the group has not committed {records}{why}"),
        Kind::BeforeStart => format!("the group began after {records}"),
        Kind::DeletedUnread => format!("the server deleted {offsets}, which the group had not consumed"),
        Kind::OffsetLost => format!("the committed offset {commits} expired or was deleted"),
        Kind::FaultMissed => format!("the fault `{detail}` has not hit anything"),
        Kind::SharedClientId => {
            format!(
                "another group reads the same partitions with the client id {detail:?}, which can hide findings"
            )
        }
        Kind::NoReports => {
            "the test reports no processed records, so only deliveries and commits count".to_owned()
        }
        Kind::UnreportedTopic => format!(
            "the test reports no record of the topic {detail}, so only deliveries and commits count there"
        ),
        Kind::BeyondEnd => format!("the group committed offset {commits}, but the log ends at {detail}"),
        Kind::Replayed => format!("the group had committed offset {commits}, and processed {records} again"),
        Kind::NotOwner => format!("{detail} (offset {commits})"),
        Kind::LeftGroup | Kind::BeganAtEnd => detail.clone(),
        Kind::MemberAway => {
            format!(
                "member {} is out of the group and still connected, so it may yet commit",
                detail.escape_debug()
            )
        }
    };
    let advice = match finding.kind {
        Kind::NeverDelivered => "check auto.offset.reset, seeks and the offsets that it commits",
        Kind::WentBack => "commit from one place, and never an offset below one that was sent",
        Kind::Unfinished => "it has stopped, or the test must wait longer",
        Kind::NothingConsumed => "check the group id, the topic and auto.offset.reset",
        Kind::UnreportedTopic if finding.fails => "report its records, or allow unreported_topic",
        Kind::Uncommitted if detail.ends_with(ErrorCode::FencedInstanceId.name()) => {
            "that error is fatal for a static member, so close the consumer and start a new one"
        }
        Kind::Uncommitted if finding.fails => {
            "commit after the work, and let the test wait until the verdict is finished"
        }
        Kind::SharedClientId => "give each group its own client.id",
        _ => "",
    };
    (text, blamed.advice.unwrap_or(advice))
}

/// Such as `mistake 1, commits one too low`.
pub(crate) fn of_mistake(mistake: Mistake) -> String {
    format!("mistake {}, {}", mistake.number(), mistake.title())
}

pub(super) fn of_finding(finding: &Finding, blamed: &Blamed) -> String {
    let sentence = match (sentence(finding, blamed), finding.mistake) {
        ((text, _), Some(mistake)) => {
            format!("{text}. That is {}; {}", of_mistake(mistake), blamed.advice.unwrap_or(mistake.remedy()))
        }
        ((text, ""), None) => text,
        ((text, advice), None) => format!("{text}; {advice}"),
    };
    match (&finding.group, &finding.topic, finding.partition) {
        (Some(group), Some(topic), Some(partition)) => {
            format!("{}, {topic}:{partition}: {sentence}", group.escape_debug())
        }
        (Some(group), ..) => format!("{}: {sentence}", group.escape_debug()),
        _ => sentence,
    }
}

pub(crate) fn line_of(finding: &Finding) -> String {
    let level = if finding.fails { "FAIL" } else { "note" };
    format!("{level} {}: {}", name_of(finding.kind), finding.text)
}

fn name_of(kind: Kind) -> String {
    serde_json::to_value(kind).expect("a kind is a name").as_str().unwrap_or_default().to_owned()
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
    lines.extend(verdict.findings.iter().map(line_of));
    if verdict.omitted_findings > 0 {
        lines.push(format!("and {}", counted(verdict.omitted_findings as u64, "more finding")));
    }
    lines.join("\n")
}
