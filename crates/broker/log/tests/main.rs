//! The integration tests of this crate. They are one program, which links once.
#![allow(clippy::unwrap_used, reason = "a failed step fails the test")]

mod append_and_read;
mod bounds;
mod checked_files;
mod checkpoint_steps;
mod client_batches;
mod compaction;
mod compaction_costs;
mod compaction_crashes;
mod compaction_idle;
mod compaction_jobs;
mod compaction_transactions;
mod costs;
mod crashes;
mod downloads;
mod engine_rounds;
mod failed_checkpoint;
mod far_store;
mod framings;
mod ignored_case;
mod kafka_transactions;
mod lost_files;
mod lost_journal;
mod pace;
mod recovery;
mod retention;
mod support;
mod tail;
mod timestamps;
mod transactions;
