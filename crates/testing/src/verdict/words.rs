//! Puts findings and verdicts into words for people.
//!
//! `Blamed` has the evidence behind a finding, and the advice if the usual one would mislead.

use milepost_model::words::counted;
use milepost_wire::ErrorCode;

use super::account::Blamed;
use super::members::JoinSettings;
use super::{Finding, Kind, Mistake, Verdict};

/// Lists the offsets of a finding, such as `offsets 3, 7-9`. The list ends with `...` if the finding has more
/// than it names.
fn offsets_text(finding: &Finding) -> String {
    let mut parts = Vec::new();
    let mut named_count = 0;
    for &(first, last) in &finding.offsets {
        parts.push(if first == last { first.to_string() } else { format!("{first}-{last}") });
        named_count += last.abs_diff(first) + 1;
    }
    if named_count < finding.count {
        parts.push("...".to_owned());
    }
    format!("offset{} {}", if finding.count == 1 { "" } else { "s" }, parts.join(", "))
}

/// Lists the commits of a finding, such as `4, 9`. The list ends with `...` if more commits are to blame.
fn commits_text(finding: &Finding, blamed: &Blamed) -> String {
    let mut parts: Vec<_> = finding.commits.iter().map(ToString::to_string).collect();
    if blamed.has_more_commits {
        parts.push("...".to_owned());
    }
    parts.join(", ")
}

/// Says how often a consumer has timed out, and which limits it may have exceeded.
pub(super) fn timeouts_text(count: u64, join_settings: JoinSettings) -> String {
    let JoinSettings { poll_interval_ms, timeout_ms, .. } = join_settings;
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

/// Says what has happened.
fn description(finding: &Finding, blamed: &Blamed) -> String {
    let offsets = offsets_text(finding);
    let records = format!("{} ({offsets})", counted(finding.count, "record"));
    let commits = commits_text(finding, blamed);
    let detail = &blamed.evidence;
    let why = if detail.is_empty() { String::new() } else { format!(": {detail}") };

    match finding.kind {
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
        Kind::NoReports if finding.fails => "the group has reported no record as processed".to_owned(),
        Kind::NoReports => {
            "the test reports no processed records, so only deliveries and commits count".to_owned()
        }
        Kind::UnreportedTopic => format!(
            "the test reports no record of the topic {detail}, so only deliveries and commits count there"
        ),
        Kind::BeyondEnd => format!("the group committed offset {commits}, but the log ends at {detail}"),
        Kind::Replayed => format!("the group had committed offset {commits}, and processed {records} again"),
        Kind::NotOwner => format!("{detail} (offset {commits})"),
        Kind::LeftGroup | Kind::BeganAtEnd | Kind::MissingOutput => detail.clone(),
        Kind::MemberAway => {
            format!(
                "member {} is out of the group and still connected, so it may yet commit",
                detail.escape_debug()
            )
        }
    }
}

/// Says what to do about a finding whose mistake is unknown, if there is general advice for its kind.
fn general_advice(finding: &Finding, blamed: &Blamed) -> Option<&'static str> {
    let advice = match finding.kind {
        Kind::NeverDelivered => "check auto.offset.reset, seeks and the offsets that it commits",

        Kind::NothingConsumed => "check the group id, the topic and auto.offset.reset",
        Kind::UnreportedTopic if finding.fails => "report its records, or allow unreported_topic",
        Kind::Uncommitted if blamed.evidence.ends_with(ErrorCode::FencedInstanceId.name()) => {
            "that error is fatal for a static member, so close the consumer and start a new one"
        }

        Kind::SharedClientId => "give each group its own client.id",
        _ => return None,
    };
    Some(advice)
}

/// Names a mistake, such as `mistake 1, commits one too low`.
fn mistake_text(mistake: Mistake) -> String {
    format!("mistake {}, {}", mistake.number(), mistake.title())
}

/// The text of a finding: the group and partition, what has happened, and what to do.
pub(super) fn finding_text(finding: &Finding, blamed: &Blamed) -> String {
    let text = description(finding, blamed);
    let sentence = if let Some(mistake) = finding.mistake {
        format!("{text}. That is {}; {}", mistake_text(mistake), blamed.advice.unwrap_or(mistake.remedy()))
    } else if let Some(advice) = blamed.advice.or(general_advice(finding, blamed)) {
        format!("{text}; {advice}")
    } else {
        text
    };

    match (&finding.group, &finding.topic, finding.partition) {
        (Some(group), Some(topic), Some(partition)) => {
            format!("{}, {topic}:{partition}: {sentence}", group.escape_debug())
        }
        (Some(group), ..) => format!("{}: {sentence}", group.escape_debug()),
        _ => sentence,
    }
}

/// The line of a finding in a verdict or a report, such as `FAIL went_back: ...`.
pub(crate) fn finding_line(finding: &Finding) -> String {
    let level = if finding.fails { "FAIL" } else { "note" };
    format!("{level} {}: {}", kind_name(finding.kind), finding.text)
}

/// The lines that follow the line of a failing finding.
pub(crate) fn trail_lines(finding: &Finding) -> impl Iterator<Item = String> {
    finding.trail.iter().map(|line| format!("  {line}"))
}

/// The name of a kind as the JSON has it, such as `went_back`.
fn kind_name(kind: Kind) -> String {
    serde_json::to_value(kind).expect("a kind is a name").as_str().unwrap_or_default().to_owned()
}

/// The text of a verdict: its result, and one line for each group, fault and finding.
pub(super) fn verdict_text(verdict: &Verdict) -> String {
    let mut lines = vec![format!("verdict: {}", if verdict.passed { "passed" } else { "FAILED" })];
    for group in &verdict.groups {
        let processed = group.processed.map(|count| format!(", {count} processed")).unwrap_or_default();
        let delivered = counted(group.delivered, "record");
        lines.push(format!("group {}: {delivered} delivered{processed}", group.group.escape_debug()));
    }
    for fault in &verdict.faults {
        lines.push(format!("fault {}: {}", fault.fault, counted(fault.hits as u64, "hit")));
    }
    let mut shown_trail: &[String] = &[];
    for finding in &verdict.findings {
        lines.push(finding_line(finding));
        // The failing findings of a partition follow each other, and have the same trail.
        if finding.trail != shown_trail {
            lines.extend(trail_lines(finding));
            shown_trail = &finding.trail;
        }
    }
    if verdict.omitted_findings > 0 {
        lines.push(format!("and {}", counted(verdict.omitted_findings as u64, "more finding")));
    }
    lines.join("\n")
}
