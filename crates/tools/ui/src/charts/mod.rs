//! Turns the samples of one reader into the values of its charts. This module does no I/O.
//!
//! Samples come from the history and from the web UI's own polls. A chart has one value for each *column*,
//! and all charts of a reader have the same columns.
//!
//! Values between two samples are interpolated, so a short peak can be missing from a long chart. Reads are
//! measured by commits, and a reset or skip that the history knows does not count as reading. Where no poll
//! has measured the lag in time, it is estimated: a group that is at offset 500 at 12:10 is ten minutes
//! behind if the end of the log passed 500 at 12:00. For other systems than Kafka, only polls are drawn,
//! because their history has no lag.

mod columns;
mod polls;
mod samples;
mod series;
#[cfg(test)]
mod tests;

pub(crate) use columns::Rates;
pub use columns::{Charts, HeatMap, HeatRow, Period, Values};
pub use polls::Alert;
pub(crate) use polls::{PolledLane, Polls};
pub(crate) use samples::{Jump, Recording, Samples};
