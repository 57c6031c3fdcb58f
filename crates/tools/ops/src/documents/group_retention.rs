//! The output of `milepost group retention`.

use milepost_client::groups::{self, Retention};
use milepost_kafka_admin::plan::Expiry;
use serde::Serialize;

use super::VERSION;
use super::offset_change::OffsetExpiry;

/// The offset retention of a group: how long its offsets are kept once they are no longer in use. If the
/// command changes the retention, the output has the new value, even in a dry run.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct GroupRetention {
    /// Version of the document.
    version: u32,
    /// Group id.
    pub group: String,
    /// The retention that applies, in minutes; -1 if the offsets never expire.
    pub retention_minutes: i32,
    /// Whether it was set for this group.
    pub is_own: bool,
    /// The retention of groups without their own, in minutes.
    pub default_minutes: i32,
    /// Command that restores the offsets that the change lets expire; null if no snapshot was saved.
    undo: Option<String>,
    /// Only on Kafka, if it is known: when the first offset expires.
    #[serde(flatten)]
    pub expiry: Option<OffsetExpiry>,
}

impl GroupRetention {
    pub(crate) fn new(group: &str, retention: groups::GroupRetention, undo: Option<String>) -> Self {
        let minutes = |retention| match retention {
            Retention::Minutes(minutes) => minutes,
            Retention::Forever => -1,
        };
        Self {
            version: VERSION,
            group: group.to_owned(),
            retention_minutes: minutes(retention.effective()),
            is_own: retention.overriding_default().is_some(),
            default_minutes: minutes(retention.default),
            undo,
            expiry: None,
        }
    }

    /// Adds when the group's offsets expire.
    pub(crate) fn with_expiry(self, expiry: Option<Expiry>) -> Self {
        Self { expiry: expiry.map(Into::into), ..self }
    }
}
