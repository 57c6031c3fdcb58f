//! A program that uses what 0.1.6 added to the public API of the crate `milepost-testing`. It must compile and pass unchanged.

use milepost_testing::{Error, Server};

#[allow(dead_code, reason = "it must only compile")]
fn has_had_client(server: &Server) -> Result<bool, Error> {
    server.has_had_client()
}
