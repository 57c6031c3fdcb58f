//! All tests of the crate, as one program.
#![allow(clippy::unwrap_used, reason = "a failed step fails the test")]

#[path = "../../../tests/released/0.1.3/consumer.rs"]
#[allow(clippy::all, clippy::pedantic, reason = "the program is frozen")]
mod api_of_0_1_3;
#[path = "../../../tests/released/0.1.4/consumer.rs"]
#[allow(clippy::all, clippy::pedantic, reason = "the program is frozen")]
mod api_of_0_1_4;
#[path = "../../../tests/released/0.1.5/consumer.rs"]
#[allow(clippy::all, clippy::pedantic, reason = "the program is frozen")]
mod api_of_0_1_5;
#[path = "../../../tests/released/66985419/consumer.rs"]
#[allow(clippy::all, clippy::pedantic, reason = "the program is frozen")]
mod api_of_66985419;
mod consumer;
mod failures;
mod model;
mod rebalances;
mod released;
mod sql;
mod starts;
mod support;
mod tracker;
mod truncation;
mod work;
