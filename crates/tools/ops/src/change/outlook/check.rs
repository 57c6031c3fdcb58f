//! Says what a consumer gets after a change. It asks neither a cluster nor a clock.
//!
//! A warning needs records that the change endangers, or state that it spoils. All else is a note.

use std::collections::{BTreeMap, BTreeSet};

use milepost_client::groups::Committed;
use milepost_doctor::{NEAR_PART, moment};
use milepost_kafka_admin::commit_metadata::{self, CommitMetadata};
use milepost_kafka_admin::plan::{Move, Presence, Shift};
use milepost_kafka_admin::{LogFacts, PartitionFacts, Position, counted, shown_name};
use milepost_model::Offset;
use milepost_model::words::format_ms;

use super::facts::Facts;
use crate::change::group_warnings;
use crate::log::Kind;
use crate::{Code, Remark, Session};

/// An expiry within this time counts as immediate: by default the server looks for expired offsets that
/// often.
const AT_ONCE_MS: i64 = 10 * 60_000;
/// The most partitions that a message lists.
const PARTITIONS_SHOWN_MAX: usize = 10;

/// What a person must know before a change.
#[derive(Debug, Default)]
pub(in crate::change) struct Outlook {
    pub(in crate::change) notes: Vec<String>,
    pub(in crate::change) warnings: Vec<Remark>,
    pub(in crate::change) refusals: Vec<Remark>,
    /// Whether a shorter retention may delete offsets, so that the change needs a snapshot.
    pub(in crate::change) may_expire_at_once: bool,
}

impl Outlook {
    /// Gives the notes and the warnings to the session.
    pub(in crate::change) fn report(&self, session: &Session) {
        session.note_few(&self.notes);
        for warning in &self.warnings {
            session.warn(warning.clone());
        }
    }
}

/// Where a consumer starts in one partition after the change.
struct Start<'a> {
    before: &'a PartitionFacts,
    log: LogFacts,
    planned: Option<&'a Move>,
    is_deleted: bool,
}

impl Start<'_> {
    fn offset(&self) -> Option<Offset> {
        if self.is_deleted {
            return None;
        }
        self.planned.map(|planned| planned.new.offset).or(self.before.position.next())
    }

    /// Without an offset inside the log, `auto.offset.reset` decides where the consumer starts.
    fn is_usable(&self) -> bool {
        self.offset().is_some_and(|offset| (self.log.start.offset..=self.log.end.offset).contains(&offset))
    }

    /// How many records the group has not read before the change, at most.
    fn waiting(&self) -> i64 {
        let has_only_markers =
            self.before.next_record.is_some_and(|next| next.age_ms == 0 && next.timestamp.is_none());
        if has_only_markers {
            return 0;
        }
        let stored = self.stored();
        self.before.waiting().unwrap_or(stored).min(stored)
    }

    fn stored(&self) -> i64 {
        self.log.end.offset.0 - self.log.start.offset.0
    }
}

/// Checks a change of any kind for one group.
pub(in crate::change) fn check(facts: &Facts<'_>) -> Outlook {
    let mut outlook = Outlook::default();
    if let Some(warning) = shortened_retention(facts) {
        outlook.warnings.push(warning);
        outlook.may_expire_at_once = true;
    }
    if let Some(plan) = facts.plan {
        outlook.warnings.extend(group_warnings::about_records(plan, facts.kind));
        if let Some(hold) = facts.hold {
            outlook.warnings.extend(group_warnings::for_protected(plan, hold));
        }
    }
    // A share group has no committed offsets, and so neither their expiry nor `auto.offset.reset`.
    if facts.group.is_share() || facts.plan.is_some_and(|plan| plan.share.is_some()) {
        return outlook;
    }

    let starts = starts(facts);
    if facts.kind == Kind::Delete {
        check_deleted_group(facts, &starts, &mut outlook);
        return outlook;
    }

    for in_topic in starts.chunk_by(|left, right| left.before.partition.topic == right.before.partition.topic)
    {
        let topic = &*in_topic[0].before.partition.topic;
        // The server keeps the offsets and the records of a protected group, and starts it at the oldest
        // record.
        if facts.hold.is_some_and(|hold| hold.topics.contains_key(topic)) {
            continue;
        }
        outlook.warnings.extend(deleted_offsets(facts, in_topic));
        outlook.warnings.extend(missing_offsets(facts, in_topic));
        outlook.warnings.extend(expiring_offsets(facts, in_topic));
        outlook.warnings.extend(expiring_targets(facts, topic, in_topic));
        outlook.warnings.extend(expiring_records(facts, topic, in_topic));
    }
    outlook.warnings.extend(streams_state(facts));
    outlook.refusals.extend(open_transaction(facts));
    outlook
}

/// Returns the partitions of the change's topics, as far as their positions and logs are known.
fn starts<'a>(facts: &Facts<'a>) -> Vec<Start<'a>> {
    let mut moves = BTreeMap::new();
    let mut deleted = BTreeSet::new();
    if let Some(plan) = facts.plan {
        moves.extend(plan.moves.iter().map(|planned| (&planned.partition, planned)));
        deleted.extend(plan.forgets.iter().map(|(partition, _)| partition));
    }

    let mut starts = Vec::new();
    for before in &facts.group.partitions {
        let Ok(log) = before.log else { continue };
        if !facts.topics.contains(&*before.partition.topic) || matches!(before.position, Position::Unknown(_))
        {
            continue;
        }
        let planned = moves.get(&before.partition).copied();
        if planned.is_none() && !facts.reading.reads(before.position != Position::Never) {
            continue;
        }
        starts.push(Start { before, log, planned, is_deleted: deleted.contains(&before.partition) });
    }
    starts
}

/// Names partitions of one topic, as in `orders:1,3`. Returns `None` if there are none.
fn place(starts: &[&Start<'_>]) -> Option<String> {
    let topic = &starts.first()?.before.partition.topic;
    if starts.len() > PARTITIONS_SHOWN_MAX {
        return Some(format!("{} partitions of {topic}", starts.len()));
    }
    let indexes: Vec<String> =
        starts.iter().map(|start| start.before.partition.partition.to_string()).collect();
    Some(format!("{topic}:{}", indexes.join(",")))
}

fn waiting_in<'a>(starts: impl IntoIterator<Item = &'a Start<'a>>) -> i64 {
    starts.into_iter().map(Start::waiting).fold(0, i64::saturating_add)
}

/// Warns if a shorter retention lets offsets expire at once, or if that cannot be told.
fn shortened_retention(facts: &Facts<'_>) -> Option<Remark> {
    let shortened = facts.shortened.as_ref()?;
    let soon = shortened.now.plus_ms(AT_ONCE_MS);
    let expiring_count = shortened.expiries.iter().filter(|expiry| **expiry <= soon).count();
    let danger = if expiring_count > 0 {
        format!("this retention lets {} expire at once", counted(expiring_count, "committed offset"))
    } else if shortened.is_complete {
        return None;
    } else {
        let why = shortened.unseen.as_ref().map(|reason| format!(" ({reason})")).unwrap_or_default();
        format!("cannot tell whether this retention lets offsets expire at once{why}")
    };

    let group = shown_name(&facts.group.group);
    if facts.kind == Kind::Protect {
        let message = format!("{group}: its offsets get their earlier retention back: {danger}");
        return Some(Remark::manual(Code::Retention, message, "set a longer retention first"));
    }
    let remedy = "choose a longer retention if it needs them";
    Some(Remark::manual(Code::Retention, format!("{group}: {danger}"), remedy))
}

fn check_deleted_group(facts: &Facts<'_>, starts: &[Start<'_>], outlook: &mut Outlook) {
    let group = shown_name(&facts.group.group);
    let waiting = waiting_in(starts.iter().filter(|start| start.offset().is_some()));
    let lag = counted(waiting, "record");
    if facts.is_kept {
        let message =
            format!("{group}: somebody keeps this group with a retention of its own, and its lag is {lag}");
        outlook.warnings.push(Remark::note(Code::Expiring, message));
    } else if waiting > 0 {
        outlook.notes.push(format!("{group}: its lag is {lag}"));
    }
}

fn deleted_offsets(facts: &Facts<'_>, starts: &[Start<'_>]) -> Option<Remark> {
    let deleted: Vec<&Start<'_>> = starts.iter().filter(|start| start.is_deleted).collect();
    // An undo deletes an offset that a reset has added, so the group has not read the records before it.
    let keeps_topic = starts.iter().any(|start| start.offset().is_some());
    let waiting = if facts.kind == Kind::Undo && keeps_topic {
        deleted.iter().map(|start| start.stored()).fold(0, i64::saturating_add)
    } else {
        waiting_in(deleted.iter().copied())
    };
    if waiting == 0 {
        return None;
    }
    let message = format!(
        "{} loses its offset in {}; with auto.offset.reset=latest, a consumer that returns skips up to {} there",
        shown_name(&facts.group.group),
        place(&deleted)?,
        counted(waiting, "waiting record")
    );
    // The undo of a creation or a copy must remove a group that no consumer has joined.
    let was_joined = facts.group.known().is_some_and(|known| !known.protocol_type.is_empty());
    Some(group_warnings::lost_offset(message, facts.kind == Kind::DeleteOffsets || !was_joined))
}

/// Returns the partitions that the change leaves to `auto.offset.reset`.
fn left_to_policy<'a>(facts: &Facts<'_>, starts: &'a [Start<'a>]) -> Vec<&'a Start<'a>> {
    let unusable =
        starts.iter().filter(|start| !start.is_usable() && start.planned.is_none() && !start.is_deleted);

    // Members that nobody interrupts keep their positions, and a deletion claims nothing about other
    // partitions.
    let has_members = facts.group.has_members();
    let only_deletes = facts.plan.is_some_and(|plan| plan.moves.is_empty() && !plan.forgets.is_empty());
    let reads_only_other_topics = starts.iter().all(|start| start.before.member.is_none())
        && facts.group.partitions.iter().any(|partition| partition.member.is_some());
    let keeps_positions = has_members && !reads_only_other_topics;
    if keeps_positions
        || only_deletes
        || facts.kind == Kind::DeleteOffsets
        || facts.group.elsewhere().is_some()
    {
        return Vec::new();
    }
    // The plan fails for the partitions that it leaves out, and their right offset may be far from the start.
    let failed: BTreeSet<_> =
        facts.plan.iter().flat_map(|plan| &plan.left_out).map(|left_out| &left_out.partition).collect();
    unusable.filter(|start| !failed.contains(&start.before.partition)).collect()
}

/// Tells of waiting records in the partitions that the change leaves without an offset, as they were before.
fn missing_offsets(facts: &Facts<'_>, starts: &[Start<'_>]) -> Option<Remark> {
    let mut missing = left_to_policy(facts, starts);
    missing.retain(|start| start.waiting() > 0);
    let message = format!(
        "{} has no usable offset in {}; with auto.offset.reset=latest, it skips up to {} there",
        shown_name(&facts.group.group),
        place(&missing)?,
        counted(waiting_in(missing.iter().copied()), "record")
    );
    Some(Remark::note(Code::NoOffset, message))
}

/// Tells of offsets that expire so soon after the change that `doctor` would warn of them. That needs
/// consent if the change writes them.
fn expiring_offsets(facts: &Facts<'_>, starts: &[Start<'_>]) -> Option<Remark> {
    let group = shown_name(&facts.group.group);
    let warning = |what: &str| {
        Remark::manual(Code::Retention, format!("{group}: {what}"), "start a member of the group first")
    };
    let expiries = &facts.expiries;
    if expiries.may_be_overdue {
        return Some(warning("the offsets may expire at once"));
    }

    let soon = expiries.now.plus_ms(expiries.retention_ms? / NEAR_PART);
    let is_written =
        |start: &Start<'_>| facts.kind == Kind::Retention || start.planned.is_some_and(Move::changes);

    let mut near = Vec::new();
    let mut first = soon;
    for start in starts.iter().filter(|start| !start.is_deleted) {
        let Some(&time) = expiries.times.get(&start.before.partition) else { continue };
        if time < soon && (is_written(start) || start.waiting() > 0) {
            near.push(start);
            first = first.min(time);
        }
    }

    let place = place(&near)?;
    let left = format_ms((first.0 - expiries.now.0).max(0));
    let expire = format!("expire at {}, in {left} ({place})", moment(first));
    if near.iter().any(|start| is_written(start)) {
        return Some(warning(&format!("the new offsets {expire}")));
    }
    Some(Remark::note(Code::Expiring, format!("{group}: the unchanged offsets {expire}")))
}

/// Warns of a rewind to records that retention may delete before the consumers start, which would leave the
/// offset outside the log.
fn expiring_targets(facts: &Facts<'_>, topic: &str, starts: &[Start<'_>]) -> Option<Remark> {
    let until = *facts.expiring_until?.get(topic)?;
    if facts.group.has_members() {
        return None;
    }
    let is_endangered = |planned: &Move| {
        let was_usable = planned.old.as_ref().zip(planned.log).is_some_and(|(old, log)| log.has(old.offset));
        was_usable && is_rewind(planned) && planned.span.from.is_some_and(|time| time <= until)
    };
    let endangered: Vec<&Start<'_>> =
        starts.iter().filter(|start| start.planned.is_some_and(is_endangered)).collect();
    let place = place(&endangered)?;
    let message = format!(
        "{}: retention may soon delete the record at the new offset in {place}; with auto.offset.reset=latest, \
         the group then skips all that waits there",
        shown_name(&facts.group.group)
    );
    let remedy = format!("raise retention.ms first, or choose a time after {}", moment(until));
    Some(Remark::manual(Code::Retention, message, remedy))
}

/// Tells of a topic that deletes the group's next record before the promised time is over.
fn expiring_records(facts: &Facts<'_>, topic: &str, starts: &[Start<'_>]) -> Option<Remark> {
    let promised_ms = facts.promised_ms?;
    let retention_ms = *facts.record_retentions_ms.get(topic)?;
    let waited_ms = starts.iter().filter_map(|start| start.before.time_lag_ms()).max().unwrap_or(0);
    let left_ms = retention_ms.saturating_sub(waited_ms).max(0);
    // With Kafka's defaults, every renewal outlasts the waiting records. So it tells only of a near loss.
    let least_ms = if facts.kind == Kind::Retention { promised_ms } else { promised_ms / NEAR_PART };
    if left_ms >= least_ms {
        return None;
    }

    let message = format!(
        "{}: the retention.ms of {topic} is {}, so unread records may be gone in {}, before the offsets",
        shown_name(&facts.group.group),
        format_ms(retention_ms),
        format_ms(left_ms)
    );
    Some(Remark::note(Code::Expiring, message))
}

pub(in crate::change) fn is_rewind(planned: &Move) -> bool {
    matches!(planned.shift(), Shift::Replays(1..))
}

fn is_from_streams(committed: &Committed) -> bool {
    matches!(commit_metadata::decode(committed), Some(CommitMetadata::Streams(_)))
}

/// Warns of a change after which the state of a Kafka Streams application counts records twice, or is
/// missing. No undo takes that back.
fn streams_state(facts: &Facts<'_>) -> Option<Remark> {
    let plan = facts.plan?;
    let group = shown_name(&plan.group);

    let is_new_copy =
        plan.presence == Presence::Absent && matches!(facts.kind, Kind::Copy | Kind::Create | Kind::Import);
    if is_new_copy && plan.moves.iter().any(|planned| is_from_streams(&planned.new)) {
        let message = format!(
            "{group} gets the offsets of a Kafka Streams application, but not the state that belongs to them"
        );
        return Some(Remark::manual(Code::StreamsState, message, "go on only if it has no state stores"));
    }

    // An undo repeats nothing while the offset is still the one that a tool has committed.
    let is_from_application = |old: &Committed| old.metadata != commit_metadata::cleared(old);
    let repeats_records = |planned: &Move| {
        is_rewind(planned) && (!facts.is_undo || planned.old.as_ref().is_some_and(is_from_application))
    };
    if !facts.may_have_state || !plan.moves.iter().any(repeats_records) {
        return None;
    }
    let message = format!(
        "{group} is a Kafka Streams application; its state stores do not move, so they count repeated records twice"
    );
    let remedy = "to process the records anew, reset it with kafka-streams-application-reset";
    Some(Remark::manual(Code::StreamsState, message, remedy))
}

/// Refuses the skip of a record that an open transaction still hides. The consumer would go on waiting, and
/// miss the record afterwards.
fn open_transaction(facts: &Facts<'_>) -> Option<Remark> {
    if facts.kind != Kind::Skip {
        return None;
    }
    let planned = facts.plan?.moves.first()?;
    let stable_end = planned.log?.stable_end?;
    // A group that has committed beyond the stable end does not wait for transactions.
    let reads_uncommitted = planned.old.as_ref().is_some_and(|old| old.offset > stable_end);
    if reads_uncommitted || planned.new.offset <= stable_end {
        return None;
    }

    let message = format!(
        "{} {}: a transaction of {} is open from offset {stable_end} on, so a consumer with isolation.level=read_committed \
         waits there, and a skip would only lose records",
        shown_name(&facts.group.group),
        planned.partition,
        facts.producer.as_deref().unwrap_or("an unknown producer")
    );
    Some(Remark::manual(
        Code::OpenTransaction,
        message,
        "check that producer; only if the consumer reads uncommitted records, pass the record with `milepost group reset`",
    ))
}
