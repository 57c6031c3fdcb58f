//! Keys and values of the internal topics, byte for byte: the records of the coordinators and of the metadata
//! log.
//!
//! The crate converts bytes to borrowed structs and back. It decides nothing: `groups`, `transactions`, `log`
//! and `admin` call it and know which record follows from which request. Malformed bytes are an error, never
//! a panic, and no length in them sizes an allocation.
//!
//! - [`offsets`]: the records of `__consumer_offsets`, Kafka's own format.
//! - [`transactions`]: the records of `__transaction_state`, Kafka's own format.
//! - [`metadata`]: the records of `__milepost_metadata`, our own format.
//! - [`kraft`]: the records of Kafka's `__cluster_metadata` that an import needs.
//! - [`consumer_protocol`]: the bytes that consumers exchange through JoinGroup and SyncGroup.
//! - [`connect_protocol`]: the bytes that workers of Kafka Connect exchange in the same way.

pub mod connect_protocol;
pub mod consumer_protocol;
pub mod kraft;
pub mod metadata;
pub mod offsets;
pub mod transactions;

mod bytes;

pub use bytes::{DecodeError, EncodeError, MAX_STRING_BYTES};
