//! Faults that wait for a request.

use std::time::Duration;

use milepost_wire::{ErrorCode, RequestBody};

use super::{FaultId, Write};
use crate::Error;

/// When a fault hits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Moment {
    /// The request has arrived.
    Before(Write),
    /// The request is stored without an error.
    After(Write),
    /// A report of processed records has arrived.
    Report,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Refuse(ErrorCode),
    Delay(Duration),
    Disconnect,
    Crash { down: Duration },
}

pub(crate) struct Trap {
    pub(crate) id: FaultId,
    pub(crate) moment: Moment,
    pub(crate) group: Option<String>,
    pub(crate) count: u32,
    pub(crate) action: Action,
}

/// In the order of their commands.
#[derive(Default)]
pub(crate) struct Armed(Vec<Trap>);

impl Armed {
    pub(crate) fn add(&mut self, trap: Trap) -> Result<(), Error> {
        if trap.group.is_some()
            && matches!(trap.moment, Moment::Before(write) | Moment::After(write) if write != Write::Commit)
        {
            return Err(Error::invalid("only commits have a group; leave the group out"));
        }
        if trap.count == 0 {
            return Err(Error::invalid("the count is 0; use at least 1"));
        }
        self.0.push(trap);
        Ok(())
    }

    /// Uses the oldest fault that waits for this.
    pub(crate) fn take(&mut self, moment: Moment, group: Option<&str>) -> Option<(FaultId, Action)> {
        let fits =
            |trap: &Trap| trap.moment == moment && (trap.group.is_none() || trap.group.as_deref() == group);
        let index = self.0.iter().position(fits)?;
        let trap = &mut self.0[index];
        let hit = (trap.id, trap.action);
        trap.count -= 1;
        if trap.count == 0 {
            self.0.remove(index);
        }
        Some(hit)
    }
}

/// The kind of write that a request is, and its group.
pub(crate) fn write_of<'a>(request: &RequestBody<'a>) -> Option<(Write, Option<&'a str>)> {
    match request {
        RequestBody::OffsetCommit(commit) => Some((Write::Commit, Some(commit.group_id))),
        RequestBody::TxnOffsetCommit(commit) => Some((Write::Commit, Some(commit.group_id))),
        RequestBody::Produce(_) => Some((Write::Produce, None)),
        RequestBody::EndTxn(_) => Some((Write::EndTransaction, None)),
        _ => None,
    }
}

/// The error with one of Kafka's names.
pub(crate) fn error_named(name: Option<&str>) -> Result<ErrorCode, Error> {
    let Some(name) = name else { return Ok(ErrorCode::CoordinatorNotAvailable) };
    let found = ErrorCode::ALL
        .iter()
        .find(|code| **code != ErrorCode::None && code.name().eq_ignore_ascii_case(name));
    found.copied().ok_or_else(|| {
        Error::Invalid(format!(
            "unknown error {name:?}; use one of Kafka's names, such as REBALANCE_IN_PROGRESS"
        ))
    })
}
