//! The output of `milepost group operations`.

use milepost_ops::log::Operation;
use serde::Serialize;

/// The changes that milepost has made.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Operations {
    /// Version of the document.
    pub(crate) version: u32,
    /// The operations, the oldest first.
    pub(crate) operations: Vec<Operation>,
}
