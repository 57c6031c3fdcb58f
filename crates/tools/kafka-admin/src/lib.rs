//! The operations of an administrator on groups and their offsets, on any Kafka cluster.
//!
//! Every change begins as a plan: a pure function converts facts (committed offsets, and the ends of the
//! logs) to a value that can be printed, compared and tested without a cluster. [`collect`] and [`gather`]
//! get the facts, [`execute`] applies a plan and reads the results back.
//!
//! The crate never prints, asks a person, or reads a clock: the time is an argument. The command line calls
//! it, and decides whether the user has confirmed a plan.

pub mod by_record;
pub mod by_time;
pub mod checkup;
pub mod collect;
pub mod commit_metadata;
pub mod completion;
pub mod deleted_topics;
pub mod execute;
pub mod expiries;
pub mod exported;
mod facts;
pub mod forecast;
pub mod formats;
pub mod gather;
pub mod history;
mod known_times;
mod lag;
pub mod ledger;
pub mod log_reader;
mod name_map;
pub mod offsets_topic;
pub mod outside;
pub mod peek;
pub mod plan;
mod position;
pub mod reading;
mod reason;
mod record_times;
pub mod recorded;
pub mod same_topic;
pub mod snapshot;
pub mod target;
pub mod time;
mod topic_filter;
pub mod trace;
pub mod truncation;
pub mod watch;
mod words;

pub use facts::{GroupFacts, LogFacts, Logs, NextRecord, PartitionFacts, Position, Totals};
pub use lag::{Lag, PositionStatus};
pub use name_map::NameMap;
pub use reason::{Cause, Reason};
pub use record_times::RecordTimes;
pub use target::{Target, TargetError};
pub use time::TimeError;
pub use topic_filter::{TopicFilter, is_selected};
pub use words::{EMPTY_NAME, counted, few, shown_name};
