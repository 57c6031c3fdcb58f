//! The output of `milepost produce` and `milepost consume`.

pub(crate) use milepost_ops::documents::record::Record;
use serde::Serialize;

/// How many records the cluster acknowledged.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Produce {
    /// Number of acknowledged records.
    pub(crate) acknowledged: u64,
    /// Number of records that the cluster refused.
    pub(crate) refused: u64,
    /// Number of records that were sent without an answer; the cluster may have stored them.
    pub(crate) unknown: u64,
}
