//! Deterministic simulation of the whole broker under faults.
//!
//! [`run`] plays one seed. Simulated clients send requests to a real [`milepost_node::Node`] over connections
//! in memory. Clocks and randomness are simulated. In most runs the node writes to a simulated disk, crashes,
//! and starts again. In the others the data is in a simulated store far away, and one to five nodes take over
//! from each other. A model of what was acknowledged (`oracle`) checks every answer. The same seed gives the
//! same run, to the byte.
//!
//! [`run_restores`] plays a seed in which older backups are restored while the clients live on.
//! [`run_absences`] plays one in which groups stop for weeks, and their topic gets more partitions.
//!
//! No crate depends on this one. It must never look inside the node: it knows what clients know, and the data
//! folder.

mod absences;
mod bugs;
mod check;
mod client;
mod cluster;
mod counts;
mod life;
mod lines;
mod link;
mod oracle;
mod restores;
mod rng;
mod run;
mod servers;
mod slow;
mod storage;
mod store_size;
mod takeovers;
mod trace;
mod verify;
mod world;

pub use absences::run_absences;
pub use bugs::{FarJournalBug, PlantedBug, StoreBug};
pub use check::Violation;
pub use counts::Counts;
pub use milepost_config::PlantedBug as BrokerBug;
pub use milepost_engine_shared::CollectorBug;
pub use milepost_groups::PlantedBug as GroupBug;
pub use milepost_history::PlantedBug as HistoryBug;
pub use milepost_log::PlantedBug as LogBug;
pub use restores::run_restores;
pub use run::{Report, run};
