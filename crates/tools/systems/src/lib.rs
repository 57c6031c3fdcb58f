//! The adapters of the model in `positions`, one folder for each system.
//!
//! A folder has the system's description ([`System`]), its requests, the pure functions that turn answers
//! into readers and plans, and its rules. A new system is such a folder, a Cargo feature, and a line in
//! [`SYSTEMS`]. No other code knows its name.
//!
//! Each system is a Cargo feature: `postgres`, `connect`, `nats`, `pulsar`, `kinesis`, `zookeeper` and
//! `flink`. To build only some, run `cargo install --locked --path crates/cli --no-default-features
//! --features nats,postgres`.

#[cfg(feature = "connect")]
mod connect;
mod connections;
mod context;
#[cfg(feature = "flink")]
pub mod flink;
mod gaps;
pub mod kafka;
#[cfg(feature = "kinesis")]
mod kinesis;
#[cfg(feature = "nats")]
mod nats;
#[cfg(feature = "postgres")]
mod postgres;
#[cfg(feature = "pulsar")]
mod pulsar;
#[cfg(any(feature = "connect", feature = "nats", feature = "pulsar"))]
#[cfg_attr(
    not(any(feature = "connect", feature = "pulsar")),
    allow(dead_code, reason = "NATS only reads from its monitoring port")
)]
mod rest;
#[cfg(any(
    feature = "kinesis",
    feature = "nats",
    feature = "postgres",
    feature = "pulsar",
    feature = "zookeeper"
))]
mod retry;
pub mod rules;
#[cfg(any(feature = "nats", feature = "postgres"))]
mod shared_link;
mod system;
mod workers;
#[cfg(feature = "zookeeper")]
mod zookeeper;

pub use connections::Connections;
pub use context::{ConnectKafka, Context, Opened};
pub use gaps::{Gap, SeenGaps, follow_gaps};
pub use system::{Moves, System};
pub use workers::Workers;

/// The systems of this build.
pub const SYSTEMS: &[&System] = &[
    &kafka::SYSTEM,
    #[cfg(feature = "postgres")]
    &postgres::SYSTEM,
    #[cfg(feature = "connect")]
    &connect::SYSTEM,
    #[cfg(feature = "nats")]
    &nats::SYSTEM,
    #[cfg(feature = "pulsar")]
    &pulsar::SYSTEM,
    #[cfg(feature = "kinesis")]
    &kinesis::SYSTEM,
    #[cfg(feature = "zookeeper")]
    &zookeeper::SYSTEM,
    #[cfg(feature = "flink")]
    &flink::SYSTEM,
];

/// Whether `other` has a position beyond the end that `listing` shows, such as a connector's offset beyond
/// the end of a database's WAL.
///
/// Both were read at the same time, so the end may only be out of date. The caller must read `listing` again
/// before it trusts that end.
#[must_use]
#[cfg_attr(
    not(feature = "connect"),
    expect(unused_variables, reason = "only connectors have such positions")
)]
pub fn is_overtaken(listing: &milepost_positions::Listing, other: &milepost_positions::Listing) -> bool {
    #[cfg(feature = "connect")]
    if (listing.system, other.system) == (postgres::SYSTEM.name, connect::SYSTEM.name) {
        return connect::slots::is_overtaken(listing, other);
    }
    false
}
