//! The integration tests of this crate. They are one program, which links once.
#![allow(clippy::unwrap_used, reason = "a failed step fails the test")]

#[path = "../../../tests/released/0.1.3/testing.rs"]
#[allow(clippy::all, clippy::pedantic, reason = "the program is frozen")]
mod api_of_0_1_3;
#[path = "../../../tests/released/0.1.4/testing.rs"]
#[allow(clippy::all, clippy::pedantic, reason = "the program is frozen")]
mod api_of_0_1_4;
#[path = "../../../tests/released/0.1.5/testing.rs"]
#[allow(clippy::all, clippy::pedantic, reason = "the program is frozen")]
mod api_of_0_1_5;
#[path = "../../../tests/released/0.1.6/testing.rs"]
#[allow(clippy::all, clippy::pedantic, reason = "the program is frozen")]
mod api_of_0_1_6;
#[path = "../../../tests/released/34f7b88d/testing.rs"]
#[allow(clippy::all, clippy::pedantic, reason = "the program is frozen")]
mod api_of_34f7b88d;
#[path = "../../../tests/released/66985419/testing.rs"]
#[allow(clippy::all, clippy::pedantic, reason = "the program is frozen")]
mod api_of_66985419;
mod control_port;
mod server;
mod sweep;
