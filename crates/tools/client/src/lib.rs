//! A thin, pipelined client for any Kafka cluster, on blocking sockets and plain threads.
//!
//! It connects, agrees on versions, finds leaders and coordinators, repeats requests after temporary errors,
//! and limits the memory for everything that it stores. [`Connection`] is one socket, [`Cluster`] has all of
//! them. [`topics`], [`offsets`], [`groups`], [`epochs`], [`stamps`], [`settings`], [`users`], [`acls`],
//! [`Producer`], [`Reader`] and [`GroupMember`] are the operations on a cluster. ADR 13 explains why there is
//! no async runtime.
//!
//! The crate does not know the broker, prints nothing, and reads neither flags nor the environment. It never
//! guesses: what the cluster did not report is an error or an `Option`. The command line and `bench` call it.

pub mod acls;
mod address;
mod at_once;
mod backoff;
mod batch_cache;
mod branch;
pub mod bulk_fetch;
mod clock;
mod cluster;
mod committed_offset;
mod connection;
mod coordinators;
mod deadline;
pub mod epochs;
mod error;
mod group;
pub mod groups;
pub mod guest;
pub mod history;
mod isolation;
mod leaders;
mod lookups;
mod metadata;
mod metadata_cache;
mod network;
mod offset_fetch;
pub mod offsets;
mod options;
pub mod pattern;
mod producer;
pub mod quotas;
pub mod ranges;
mod read_back;
mod reader;
pub mod record_counts;
mod renewed;
mod security;
mod sentinel;
pub mod servers;
pub mod settings;
mod silent_brokers;
pub mod stamps;
pub mod start;
mod stop;
pub mod tasks;
mod topic_partition;
pub mod topics;
pub mod transactions;
mod transport;
pub mod users;
mod verifier;
mod versions;

pub use address::Address;
pub use batch_cache::BatchCache;
pub use branch::Branch;
pub use clock::{Clock, TimeSource};
pub use cluster::{Cluster, Target};
pub use connection::{Answer, Connection};
pub use deadline::Deadline;
pub use error::{ClientError, explain};
pub use group::{CommitOutcome, GroupEvent, GroupMember, GroupOptions, ResetPolicy, committed};
pub use isolation::Isolation;
pub use leaders::PerPartition;
pub use metadata::{Broker, Metadata, PartitionMetadata, TopicMetadata};
pub use network::{Network, Stream};
pub use options::{Options, Stated};
pub use producer::{Delivery, OutgoingRecord, Partitioning, Producer, ProducerOptions};
pub use read_back::read_back;
pub use reader::{Fetched, Moved, Polled, Reader, Record};
pub use renewed::{Fetch, Lease, Renewed};
pub use security::{
    AwsSigner, Conversation, Gssapi, Hash, Login, NameCheck, Roots, Security, Tls, TlsOptions, User,
};
pub use stop::Stop;
pub use topic_partition::TopicPartition;
