//! All tests of the crate, as one program.
#![allow(clippy::unwrap_used, reason = "a failed step fails the test")]

mod consumer;
mod model;
mod rebalances;
mod sql;
mod starts;
mod support;
mod tracker;
