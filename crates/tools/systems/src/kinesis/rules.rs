//! The rules for KCL.

use milepost_positions::rules::{Alarm, Rule, RuleInfo, Severity, each_lane, each_reader, shared};
use milepost_positions::{Lane, Measure, Position, PositionStatus, Reader};

use super::TableFacts;
use super::lanes::Facts;

/// A running application finishes a closed shard within seconds.
const CHILD_LAG_MS_MAX: u64 = 60_000;
/// An application that lets a record wait this long may also have let others expire.
const EXPIRED_LAG_MS_MAX: u64 = 3_600_000;

pub(super) const RULES: &[Rule] = &[
    shared::BELOW_LOG_START,
    shared::SHRINKING_MARGIN,
    shared::NEVER_COMMITTED,
    PARTLY_COMMITTED,
    UNMOVED_BETWEEN_LOOKS,
    SOURCE_REPLACED,
    CHECKPOINT_EXPIRED,
    PARENT_UNFINISHED,
    STORE_UNPROTECTED,
];

const PARTLY_COMMITTED: Rule = Rule {
    check: |listing, _| {
        each_reader(listing, |reader| {
            shared::unplaced(reader.lanes.iter().filter(|lane| is_due(reader, lane)))
        })
    },
    ..shared::PARTLY_COMMITTED
};

const UNMOVED_BETWEEN_LOOKS: Rule = Rule {
    info: RuleInfo {
        severity: Severity::Notice,
        finds: "workers renew their leases and records wait, but a checkpoint has not moved. That is normal if the application checkpoints less often than `--for`",
        ..shared::UNMOVED_BETWEEN_LOOKS.info
    },
    is_loss: false,
    check: |listing, survey| {
        each_lane(listing, |reader, lane| {
            let alarm = shared::unmoved(reader, lane, survey).filter(|_| is_due(reader, lane))?;
            Some(Alarm { severity: Severity::Notice, ..alarm })
        })
    },
};

/// Whether a record waits in a shard that no parent holds back.
pub(super) fn is_due(reader: &Reader, lane: &Lane) -> bool {
    let is_done = |parent: &String| reader.lane(parent).is_none_or(|one| one.position == Position::Finished);
    waits_longer(lane, 0) && lane.native.get::<Facts>().is_some_and(|facts| facts.parents.iter().all(is_done))
}

const SOURCE_REPLACED: Rule = Rule {
    info: RuleInfo {
        id: "source-replaced",
        severity: Severity::Critical,
        exceptions: &[],
        needs: None,
        finds: "a checkpoint or a lease is not from this stream",
        why: "the stream was created again, or two applications share the table; KCL then fails or skips records",
        fix: "check the stream in the address; if it is the right one, reset the application to `earliest`, or delete a lease that has no shard",
    },
    is_loss: true,
    check: |listing, _| {
        each_lane(listing, |_, lane| {
            let (message, fix) = match &lane.standing {
                PositionStatus::Invalid(why) => (
                    format!(
                        "the checkpoint of {} ({}) is not from this stream: {why}",
                        lane.name, lane.position
                    ),
                    "check the stream in the address; if it is the right one, reset the application to earliest",
                ),
                PositionStatus::Gone => (
                    format!("there is a lease for {}, but no such shard", lane.name),
                    "check the stream in the address; if it is the right one, delete the row of this lease",
                ),
                _ => return None,
            };
            Some(Alarm::by_hand(Severity::Critical, message, fix))
        })
    },
};

const CHECKPOINT_EXPIRED: Rule = Rule {
    info: RuleInfo {
        id: "checkpoint-expired",
        severity: Severity::Notice,
        exceptions: &[(Severity::Warning, "if a record has waited for an hour")],
        needs: None,
        finds: "the checkpoint's record is gone, without evidence of a loss. That is normal in a quiet shard",
        why: "that is normal in a quiet shard; otherwise unread records have expired too, and Kinesis keeps no trace of them",
        fix: "check whether producers wrote while the application did not read",
    },
    is_loss: false,
    check: |listing, _| {
        each_lane(listing, |_, lane| {
            lane.native.get::<Facts>().filter(|facts| facts.is_checkpoint_expired)?;
            let message =
                format!("the record at the checkpoint of {} ({}) has expired", lane.name, lane.position);
            let severity =
                if waits_longer(lane, EXPIRED_LAG_MS_MAX) { Severity::Warning } else { Severity::Notice };
            Some(Alarm::by_hand(
                severity,
                message,
                "check whether producers wrote while the application did not read",
            ))
        })
    },
};

const PARENT_UNFINISHED: Rule = Rule {
    info: RuleInfo {
        id: "parent-unfinished",
        severity: Severity::Warning,
        exceptions: &[],
        needs: None,
        finds: "a closed shard is read but not at `SHARD_END`, and records have waited in one of its children for over a minute",
        why: "KCL reads the children of a shard only after its checkpoint is SHARD_END",
        fix: "run the application, and let it call `checkpoint()` in `shardEnded()`",
    },
    is_loss: false,
    check: |listing, _| each_lane(listing, parent_unfinished),
};

fn parent_unfinished(reader: &Reader, lane: &Lane) -> Option<Alarm> {
    let is_read =
        lane.lag.first()?.amount == 0 && !matches!(lane.position, Position::Finished | Position::Never);
    lane.native.get::<Facts>().filter(|facts| is_read && facts.is_closed)?;
    let is_child =
        |other: &&Lane| other.native.get::<Facts>().is_some_and(|facts| facts.parents.contains(&lane.name));
    let child = reader.lanes.iter().filter(|other| waits_longer(other, CHILD_LAG_MS_MAX)).find(is_child)?;
    let message = format!(
        "{} is closed and read to its end, but not finished, and the records of {} have waited for {}",
        lane.name,
        child.name,
        child.lag.first()?
    );
    Some(Alarm::by_hand(
        Severity::Warning,
        message,
        "run the application, and let it call checkpoint() in shardEnded()",
    ))
}

/// Only a record that was seen has a margin.
fn waits_longer(lane: &Lane, limit_ms: u64) -> bool {
    !lane.margins.is_empty() && lane.lag.iter().any(|Measure { amount, .. }| *amount > limit_ms)
}

const STORE_UNPROTECTED: Rule = Rule {
    info: RuleInfo {
        id: "store-unprotected",
        severity: Severity::Notice,
        exceptions: &[],
        needs: None,
        finds: "the table of leases has neither deletion protection nor point-in-time recovery",
        why: "without its table, KCL creates a new one and by default starts at the end of the stream",
        fix: "run `aws dynamodb update-table --table-name TABLE --deletion-protection-enabled`",
    },
    is_loss: false,
    check: |listing, _| {
        each_reader(listing, |reader| {
            reader.native.get::<TableFacts>().filter(|facts| facts.is_protected == Some(false))?;
            let table = reader.address.name();
            Some(Alarm::by_hand(
                Severity::Notice,
                format!("the table {table} has neither deletion protection nor point-in-time recovery"),
                format!("aws dynamodb update-table --table-name {table} --deletion-protection-enabled"),
            ))
        })
    },
};
