//! The integration tests of this crate. They are one program, which links once.
#![allow(clippy::unwrap_used, reason = "a failed step fails the test")]

mod day_of_commits;
mod interface;
mod released;
mod store;
mod worker;
