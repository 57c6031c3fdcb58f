//! The broker: sockets, one handler file per API, topics, waiting requests, configuration.
//!
//! [`node::Node`] is the whole broker without I/O of its own; [`server`] drives it on real sockets; the simulator
//! drives the same object from one seed. Called by the command line and by `sim`. It must never know the command line.

#![cfg_attr(not(feature = "server"), allow(dead_code, unused_imports, reason = "only `server` uses them"))]

mod access;
pub mod audit;
pub mod backup;
pub mod check;
pub mod config;
mod config_changes;
mod errors;
mod fetch_sessions;
mod handlers;
mod history_logs;
pub mod import;
pub mod input;
pub mod metrics;
pub mod node;
mod placement;
mod planted_bug;
mod producer_ids;
mod quotas;
pub mod random;
#[cfg(feature = "server")]
pub mod server;
pub mod storage;
mod topics;

#[cfg(feature = "planted-bugs")]
pub use planted_bug::PlantedBug;
pub use topics::OFFSETS_TOPIC;
