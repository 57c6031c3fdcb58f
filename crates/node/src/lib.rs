//! The broker without I/O: one handler file for each API, topics, and the scheduling of requests.
//!
//! `milepost-server` drives a [`Node`] on real sockets, and the simulation drives the same object from one seed.

mod access;
pub mod audit;
mod config_changes;
mod errors;
mod fetch_sessions;
mod handlers;
pub mod history_logs;
pub mod metrics;
mod node;
mod placement;
mod producer_ids;
mod quotas;
mod recovery;
mod topics;

pub use node::*;
pub use quotas::Meter;
pub use recovery::report_recovery;
pub use topics::OFFSETS_TOPIC;
