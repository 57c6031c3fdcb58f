//! The store on disks that lose power, with many threads and tasks, and together with a server.

mod clocks;
mod compaction;
mod crashes;
mod fencing;
mod futures;
mod groups;
mod lost_journal;
mod server;
mod sharing;
mod sizes;
pub(crate) mod support;
mod waiting;
