//! The warnings that follow from the plan of a group alone.
//!
//! The `forgets` of a plan are the offsets that it deletes.
//! The *hold* of a protected group is the records that the server keeps past their retention, because the
//! group has not read them.

use milepost_client::groups::Hold;
use milepost_kafka_admin::commit_metadata::{self, CommitMetadata};
use milepost_kafka_admin::plan::{Doubt, Move, OffsetPlan, Presence, share};
use milepost_kafka_admin::{counted, shown_name};

use crate::log::Kind;
use crate::{Code, Remark, Remedy, Session};

/// Whether it is the purpose of a change to create a group, or to bring one back.
pub(super) fn expects_new_group(kind: Kind) -> bool {
    matches!(kind, Kind::Create | Kind::Import | Kind::Restore | Kind::Undo | Kind::Undelete)
}

/// Warns of a group that is new, unknown or only a copy.
pub(super) fn report(session: &Session, plan: &OffsetPlan, kind: Kind) {
    let group = shown_name(&plan.group);
    match &plan.presence {
        Presence::Absent if !plan.moves.is_empty() && kind == Kind::Copy && session.is_brief => {
            session.note(&format!("the copy creates the new group {group}"));
        }
        Presence::Absent if !plan.moves.is_empty() => {
            session.warn(Remark::note(
                Code::NewGroup,
                format!("{group}: the group does not exist, and will be created"),
            ));
        }
        Presence::Unknown(reason) => {
            let message = format!("{group}: cannot check whether the group has members ({reason})");
            session.warn(Remark::note(Code::MembersUnknown, message));
        }
        Presence::Absent | Presence::Empty | Presence::Members { .. } => {}
    }
    if let Some(elsewhere) = plan.elsewhere() {
        let message = format!("{group}: {}. This change does not reach it", elsewhere.description());
        session.warn(Remark::manual(Code::PositionElsewhere, message, elsewhere.how_to_move()));
    }
}

/// Returns the remarks about lost or repeated records. The plan must have its final offsets, which
/// `--begin-at` may have chosen.
pub(super) fn about_records(plan: &OffsetPlan, kind: Kind) -> Vec<Remark> {
    let mut warnings = uncertain_copies(plan);
    warnings.extend(plan.moves.iter().filter_map(|planned| outside_log(plan, planned, kind)));
    warnings.extend(repeated_finished(plan));
    for message in share::warnings(plan) {
        warnings.push(Remark::note(Code::RepeatsFinished, message));
    }
    if plan.share.is_some() && !plan.forgets.is_empty() {
        let message = format!(
            "{}: where the start offset is deleted, share.auto.offset.reset decides; by default, the group skips to the end",
            shown_name(&plan.group)
        );
        warnings.push(lost_offset(message, kind == Kind::DeleteOffsets));
    }
    warnings
}

/// Returns the remark about an offset that the change deletes. `is_named` says that this is its purpose.
pub(super) fn lost_offset(message: String, is_named: bool) -> Remark {
    if is_named {
        return Remark::note(Code::NoOffset, message);
    }
    Remark::manual(Code::UnsafeStart, message, "reset the group there instead")
}

/// Tells of a target outside the log. A renewal writes it exactly, and so does an undo that returns to an
/// offset beyond the end. Any other change takes the nearest end of the log.
fn outside_log(plan: &OffsetPlan, planned: &Move, kind: Kind) -> Option<Remark> {
    let place = format!("{} {}", shown_name(&plan.group), planned.partition);
    let offset = planned.new.offset;
    if let Some(clamped) = planned.clamped {
        // The undo of an event has its own note of deleted records.
        let has_own_note = kind == Kind::Undo && plan.share.is_none() && clamped.asked < offset;
        let is_empty = planned.log.is_some_and(|log| log.start.offset == log.end.offset);
        if has_own_note || is_empty {
            return None;
        }
        let message = format!("{place}: offset {} is outside the log; using {offset}", clamped.asked);
        return Some(Remark::note(Code::OutsideLog, message));
    }

    let log = planned.log.filter(|log| !log.has(offset))?;
    let message = format!(
        "{place}: offset {offset} is outside the log ({} to {}), so auto.offset.reset applies",
        log.start.offset, log.end.offset
    );
    Some(lost_offset(message, plan.is_renewal()))
}

/// Warns of each partition in which a copy or an import may not give the group the position that it had in
/// the source.
fn uncertain_copies(plan: &OffsetPlan) -> Vec<Remark> {
    let mut warnings = Vec::new();
    for (partition, doubt) in &plan.doubts {
        let why = match doubt {
            Doubt::OtherRecord => {
                "the search did not end at the timestamp of the position; \
                 if this topic begins after that record or has lost it, the group may skip records"
            }
            Doubt::OtherLog => {
                "the offset is from another topic or cluster; if the records have other offsets here, the group may skip some"
            }
        };
        let message = format!("{} {partition}: {why}", shown_name(&plan.group));
        warnings.push(Remark::new(Code::UncertainCopy, message, Remedy::ByRecord));
    }
    warnings
}

/// Warns if a move drops the commit metadata in which a consumer lists the records that it has finished out
/// of order.
///
/// Those records repeat. The counts of a plan lack them, because the counts are distances between offsets.
fn repeated_finished(plan: &OffsetPlan) -> Vec<Remark> {
    let mut warnings = Vec::new();
    for planned in plan.written().filter(|planned| planned.new.metadata.is_empty()) {
        let Some(CommitMetadata::Done(map)) = planned.old.as_ref().and_then(commit_metadata::decode) else {
            continue;
        };
        // A move to the end of the finished records, or beyond it, repeats none of them.
        if planned.new.offset < map.end {
            let message = format!(
                "{} {}: also repeats up to {} that the consumer finished out of order",
                shown_name(&plan.group),
                planned.partition,
                counted(map.done, "record")
            );
            warnings.push(Remark::note(Code::RepeatsFinished, message));
        }
    }
    warnings
}

/// Returns the warnings for a protected group, for which the server holds unread records past their
/// retention.
pub(super) fn for_protected(plan: &OffsetPlan, hold: &Hold) -> Vec<Remark> {
    let group = shown_name(&plan.group);
    let mut warnings = Vec::new();
    for planned in &plan.moves {
        let partition = &planned.partition;
        let Some(held) = hold.topics.get(&*partition.topic) else { continue };
        let Some(log) = planned.log else { continue };
        // Without an offset, a protected group is at the start of the log.
        let position = planned.old.as_ref().map_or(log.start.offset, |old| old.offset);
        let passed = planned.new.offset.0 - position.0;
        if passed > 0 && held.offsets > 0 {
            let message = format!(
                "{group} holds records past their retention; those that it skips in {partition} are deleted at the next \
                 check, and no undo brings them back"
            );
            warnings.push(Remark::note(Code::Expiring, message));
        }
    }

    for (partition, _) in &plan.forgets {
        if !hold.topics.contains_key(&*partition.topic) {
            continue;
        }
        let message = format!(
            "{group} is protected, so auto.offset.reset does not apply: it then starts at the oldest record of {partition}, \
             and misses those that the log no longer has"
        );
        warnings.push(Remark::note(Code::NoOffset, message));
    }
    warnings
}
