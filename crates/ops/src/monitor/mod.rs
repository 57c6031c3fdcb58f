//! Polls readers, and gives each a status.

mod groups;
mod readers;
mod status;

pub use groups::GroupPoller;
pub use readers::ReaderPoller;
pub use status::{Bound, CatchUp, Lag, Lane, Member, Point, ReaderStatus, Statuses, When, name_of, sums};

/// The most readers of one place, as in `group watch`.
pub const READERS_MAX: usize = 50_000;
/// After this time without a poll, trends begin again.
pub const GAP_MS: i64 = 120_000;
