//! The integration tests of this crate. They are one program, which links once.
#![allow(clippy::unwrap_used, reason = "a failed step fails the test")]

mod circles;
mod crates;
mod description;
mod features;
mod known_bugs;
mod layering;
mod lengths;
mod links;
mod test_programs;
mod versions;
