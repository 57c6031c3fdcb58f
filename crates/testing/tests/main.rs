//! The integration tests of this crate. They are one program, which links once.
#![allow(clippy::unwrap_used, reason = "a failed step fails the test")]

mod control_port;
mod interface;
mod server;
mod sweep;
