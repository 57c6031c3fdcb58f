//! The one way to change positions: [`plan`] returns a value, the caller shows it and asks, and
//! [`Prepared::apply`] does the rest.
//!
//! `plan/` turns each kind of request into a change, and `prepared` runs the steps of that change. `groups`,
//! `readers`, `replay`, `skip_series`, `deletion`, `keepers`, `members`, `protection`, `retention` and
//! `init_offsets` each implement those steps. `verdict` judges what their moves pass.

mod capture;
mod collector;
mod condition;
mod cover;
mod deletion;
mod expiry;
mod further_moves;
pub(crate) mod gathering;
mod group_warnings;
mod groups;
mod init_offsets;
mod keepers;
mod kept;
mod live;
mod members;
mod outlook;
mod outside;
mod passed;
mod plan;
mod prepared;
mod protection;
mod readers;
mod renewal;
mod replay;
mod request;
mod retention;
mod review;
mod skip_series;
mod steps;
mod stopped;
#[cfg(test)]
mod tests;
mod unfinished;
mod verdict;
mod words;

pub use condition::IfAt;
pub(crate) use kept::FOREVER_MS;
pub use plan::plan;
pub use prepared::{Approval, Outcome, Prepared, REASON_CHARS_MAX};
pub use request::{
    Begin, Import, InitOffsets, Live, Mapping, MissingMembers, Options, Protect, Request, Reset,
};
pub use steps::{Document, Notice, PlanDocument, Report};
pub use verdict::Unread;
