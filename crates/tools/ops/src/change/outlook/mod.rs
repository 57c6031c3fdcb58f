//! The one check of every plan: where a consumer starts afterwards in each partition, and for how long that
//! holds.
//!
//! `facts` has the input of the check, `gather` asks the cluster for it, and `check` is the pure function.

mod check;
mod facts;
pub(super) mod gather;
#[cfg(test)]
mod tests;

pub(super) use check::{Outlook, check};
pub(super) use facts::{Expiries, Facts};
