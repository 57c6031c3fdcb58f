//! The integration tests of this crate. They are one program, which links once.
#![allow(clippy::unwrap_used, reason = "a failed step fails the test")]

mod command_polls;
mod crashes;
mod events;
mod format;
mod log_facts;
mod losses;
mod merge;
mod pending;
mod polls;
mod quotas;
mod rebalances;
mod remembered;
mod rig;
mod samples;
mod sequences;
mod skips;
mod subscriptions;
mod table;
mod uncommitted;
