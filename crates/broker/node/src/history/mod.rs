//! The history of positions (`milepost-history`), kept in three logs of the journal.
//!
//! It is a follower of `__consumer_offsets`: it reads durable batches in bulk, in steps with a budget of their own, so no commit waits for
//! it. The cleaner leaves what it has not read. Requests tell it only what records do not: who asked, and what consumers were given.
//!
//! `History` owns its state, and gets the rest as `Known`. `readers` has what requests do with it.

mod causes;
pub(crate) mod counts;
pub(crate) mod deliveries;
pub(crate) mod follower;
pub(crate) mod inputs;
mod lines;
pub(crate) mod pages;
mod readers;
mod recent;
mod recording;
mod restoring;
mod returns;
mod starts;
mod unchecked;
mod witness;
mod writing;
