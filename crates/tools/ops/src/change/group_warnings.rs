//! The warnings that follow from the plan of a group alone.

use milepost_client::groups::Hold;
use milepost_kafka_admin::commit_metadata::{self, CommitMetadata};
use milepost_kafka_admin::plan::{Doubt, OffsetPlan, Presence, restore, share};
use milepost_kafka_admin::{counted, shown_name};

use super::unread::with_others;
use crate::{Code, Remark, Remedy};

/// The warnings that the plan of an address has as notes of its own.
pub(super) fn for_name(plan: &OffsetPlan) -> Vec<Remark> {
    let group = shown_name(&plan.group);
    let mut warnings = Vec::new();
    match &plan.presence {
        Presence::Absent if !plan.moves.is_empty() => {
            let message = format!("{group}: the group does not exist, and will be created");
            warnings.push(Remark::manual(Code::NewGroup, message, "check its name"));
        }
        Presence::Unknown(reason) => {
            let message = format!("{group}: cannot check whether the group has members ({reason})");
            warnings.push(Remark::manual(
                Code::MembersUnknown,
                message,
                "if it does, the cluster refuses the change, so stop them",
            ));
        }
        Presence::Absent | Presence::Empty | Presence::Members { .. } => {}
    }
    if let Some(elsewhere) = plan.elsewhere() {
        let message = format!("{group}: {}. This change does not reach it", elsewhere.says());
        warnings.push(Remark::manual(Code::PositionElsewhere, message, elsewhere.how_to_move()));
    }
    for planned in &plan.moves {
        if let Some(clamped) = planned.clamped {
            let message = format!(
                "{group} {}: offset {} is outside the log; using {}",
                planned.partition, clamped.asked, planned.new.offset
            );
            warnings.push(Remark::manual(Code::OutsideLog, message, "check the target"));
        }
    }
    warnings
}

/// What may cost or repeat records, however the group was chosen.
pub(super) fn for_any(plan: &OffsetPlan) -> Vec<Remark> {
    let mut warnings = uncertain_copies(plan);
    for reason in restore::warnings(plan) {
        warnings.push(Remark::manual(
            Code::NoOffset,
            reason.message,
            "auto.offset.reset then applies, so reset the group there",
        ));
    }
    warnings.extend(repeated_finished(plan));
    for message in share::warnings(plan) {
        warnings.push(Remark::manual(
            Code::RepeatsFinished,
            message,
            "check that the consumers can take that",
        ));
    }
    if plan.share.is_some() && !plan.forgets.is_empty() {
        let message = format!(
            "{}: where the start offset is deleted, share.auto.offset.reset decides; by default, the group skips to the end",
            shown_name(&plan.group)
        );
        warnings.push(Remark::manual(Code::NoOffset, message, "reset the group there instead"));
    }
    warnings
}

fn uncertain_copies(plan: &OffsetPlan) -> Vec<Remark> {
    let group = shown_name(&plan.group);
    let mut warnings = Vec::new();
    for (partition, doubt) in &plan.doubts {
        let (what, remedy) = match doubt {
            Doubt::OtherRecord => (
                "the search did not end at the timestamp of the position; if this topic begins after that record or has lost it, the group may skip records",
                "check with group peek, and move it further back with group reset",
            ),
            Doubt::OtherLog => (
                "the offset is from another topic or cluster; if the records have other offsets here, the group may skip some",
                "group import and group copy translate offsets with --by-record or --by-time",
            ),
            Doubt::NotCopied => (
                "no offset is copied for this partition, so the group keeps its own",
                "set it with group reset if that is wrong",
            ),
        };
        warnings.push(Remark::manual(Code::UncertainCopy, format!("{group} {partition}: {what}"), remedy));
    }
    warnings
}

/// The counts of a plan are distances between offsets, so they lack the records that were done out of order.
fn repeated_finished(plan: &OffsetPlan) -> Vec<Remark> {
    let mut warnings = Vec::new();
    for planned in plan.written().filter(|planned| planned.new.metadata.is_empty()) {
        let Some(CommitMetadata::Done(map)) = planned.old.as_ref().and_then(commit_metadata::decode) else {
            continue;
        };
        if planned.new.offset < map.end {
            let message = format!(
                "{} {}: also repeats up to {} that the consumer finished out of order",
                shown_name(&plan.group),
                planned.partition,
                counted(map.done, "record")
            );
            warnings.push(Remark::manual(
                Code::RepeatsFinished,
                message,
                "check that it can take them twice",
            ));
        }
    }
    warnings
}

/// A first offset skips nothing in the plan's total, but a consumer with `auto.offset.reset=earliest` would have read the records before it.
pub(super) fn late_first_offsets(plan: &OffsetPlan) -> Option<Remark> {
    let mut late = plan.late_first_offsets();
    let first = late.next()?;
    let place = with_others(
        format!("{} {}", shown_name(&plan.group), first.partition),
        late.count(),
        "more partition",
    );
    let message =
        format!("{place}: the group has no offset yet, and never reads the records before the new one");
    Some(Remark::new(Code::FirstOffset, message, Remedy::OnlyBack))
}

/// Without an offset, a protected group is at the start of the log.
pub(super) fn for_protected(plan: &OffsetPlan, hold: &Hold) -> Vec<Remark> {
    let group = shown_name(&plan.group);
    let mut warnings = Vec::new();
    for planned in &plan.moves {
        let partition = &planned.partition;
        let (Some(held), Some(log)) = (hold.topics.get(&*partition.topic), planned.log) else { continue };
        let passed = planned.new.offset.0 - planned.old.as_ref().map_or(log.start.offset, |old| old.offset).0;
        if passed > 0 && planned.old.is_none() {
            let message = format!(
                "{group} is protected, and would start at the beginning of {partition}; beside its total, the plan skips {} there",
                counted(passed, "record")
            );
            warnings.push(Remark::manual(Code::NoOffset, message, "leave that partition out"));
        }
        if passed > 0 && held.offsets > 0 {
            let message = format!(
                "{group} holds records past their retention; those that it skips in {partition} are deleted at the next check, and no undo brings them back"
            );
            warnings.push(Remark::manual(
                Code::Retention,
                message,
                "copy them with `milepost consume` first",
            ));
        }
    }
    for (partition, _) in
        plan.forgets.iter().filter(|(partition, _)| hold.topics.contains_key(&*partition.topic))
    {
        let message = format!(
            "{group} is protected, so auto.offset.reset does not apply: it then starts at the oldest record of {partition}, and misses those that retention has deleted"
        );
        warnings.push(Remark::manual(Code::NoOffset, message, "reset the group there instead"));
    }
    warnings
}
