//! What the command line and the web page do with positions: find them, judge them, and change them.
//!
//! This crate parses no flags, prints nothing and reads neither the environment nor the time. A [`Session`]
//! brings all of that as values, so two sessions of one process can have different logins. `clippy.toml`
//! checks it.

pub mod addresses;
pub mod around;
pub mod change;
mod cluster_folder;
mod codes;
mod connection;
#[expect(clippy::disallowed_methods, reason = "other programs judge credentials by the real time")]
mod credentials;
pub mod decoding;
pub mod doctor;
pub mod documents;
pub mod environment;
mod error;
pub mod export;
pub mod forecast;
pub mod group_status;
pub mod inspect;
mod last_cluster;
mod ledger;
pub mod log;
mod log_readers;
pub mod monitor;
pub mod offsets_log;
pub mod pattern;
pub mod pipeline;
mod planted_bug;
pub mod recorded;
mod registries;
mod remark;
pub mod renewer;
mod reporter;
pub mod select;
mod session;
pub mod settings;
pub mod silent;
mod similar;
pub mod snapshots;
pub mod state;
pub mod targets;
pub mod unmatched;
pub mod visibility;
pub mod wait;
pub mod watcher;

pub use codes::{Code, Effect};
pub use connection::{ClusterError, KeptConnection};
pub use credentials::kerberos;
pub use error::Error;
pub use last_cluster::LastCluster;
pub use log_readers::LogReaders;
pub use milepost_doctor::quote;
pub use planted_bug::PlantedBug;
pub use registries::Registries;
pub use remark::{Remark, Remedy};
pub use reporter::{LogProgress, Notes, Progress, Reporter};
pub use session::{Identity, OpenAdapter, Session, parse_history};
