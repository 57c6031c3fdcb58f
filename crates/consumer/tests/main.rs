//! All tests of the crate, as one program.
#![allow(clippy::unwrap_used, reason = "a failed step fails the test")]

mod consumer;
mod failures;
mod interface;
mod model;
mod rebalances;
mod released;
mod sql;
mod starts;
mod support;
mod sweep;
mod tracker;
mod truncation;
mod work;
