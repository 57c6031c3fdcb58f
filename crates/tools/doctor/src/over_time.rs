//! The rules that judge how a reader has behaved over time, in any system. `ops::assess` applies them, and has their thresholds.

use crate::finding::Severity;
use crate::info::{Need, RuleInfo};

/// The rules of this module.
pub const ALL: [RuleInfo; 4] = [STUCK, STOPPED, NEAR_LOSS, BEHIND_LIMIT];

/// A running reader does not get past a record.
pub const STUCK: RuleInfo = RuleInfo {
    id: "stuck",
    severity: Severity::Warning,
    exceptions: &[(Severity::Critical, "after five times as long")],
    needs: Some(Need::Observations),
    finds: "a record has waited [far longer than is usual](../findings.md#stuck) for a reader that runs, or the reader fails at it again and again",
    why: "the position cannot pass this record, so the lag grows while retention goes on",
    fix: "read the reader's log, and look at the record with `milepost group peek`; if that record is the cause, `milepost group skip` passes it",
};

/// Nothing reads, and records wait.
pub const STOPPED: RuleInfo = RuleInfo {
    id: "stopped",
    severity: Severity::Warning,
    exceptions: &[(Severity::Notice, "while milepost does not know how the reader usually runs")],
    needs: Some(Need::Observations),
    finds: "records wait, and the reader has been [stopped](../findings.md#stopped) for 15 minutes, or for far longer than it usually is",
    why: "nobody processes these records, and retention goes on",
    fix: "start the reader; if it stops on purpose, give it a lag limit, and if it is retired, delete it",
};

/// Retention is about to delete unread records.
pub const NEAR_LOSS: RuleInfo = RuleInfo {
    id: "near-loss",
    severity: Severity::Warning,
    exceptions: &[(Severity::Critical, "in the last hour, or in the last tenth of a limit of size")],
    needs: None,
    finds: "the reader has used [most of a limit of retention](../findings.md#near-loss), and is not gaining",
    why: "retention deletes records whether or not a reader has read them",
    fix: "let the reader catch up, or raise the retention; on a milepost server, protect the group, or raise the limit of its hold",
};

/// The reader is further behind than its team allows.
pub const BEHIND_LIMIT: RuleInfo = RuleInfo {
    id: "behind-limit",
    severity: Severity::Warning,
    exceptions: &[],
    needs: None,
    finds: "a record has waited for longer than [the lag limit](../findings.md#set-your-own-limit) that you have set for the reader",
    why: "the reader is further behind than you allow",
    fix: "find out why the reader is slow, or raise its lag limit",
};
