//! A program that uses what 0.1.4 added to the public API of the crate `milepost-consumer`. It must compile and pass unchanged.

use milepost_consumer::{Cause, Failure, Options, Start};

fn is_error<T: std::error::Error + Send + Sync + 'static>() {}

#[test]
fn a_failure_is_a_cause_with_the_text_of_its_error() {
    is_error::<Failure>();

    let permanent: Cause = Failure::permanent("malformed").into();
    let temporary: Cause = Failure::temporary(std::io::Error::other("down")).into();
    assert_eq!(permanent.to_string(), "malformed");
    assert_eq!(temporary.to_string(), "down");
}

#[allow(dead_code, reason = "it must only compile")]
fn options() -> Options {
    Options::new(Start::Earliest).catch_panics()
}
