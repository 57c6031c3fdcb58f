//! A program that uses what 0.1.5 added to the public API of the crate `milepost-consumer`. It must compile and pass unchanged.
#![allow(dead_code, reason = "it must only compile")]

use milepost_consumer::sql::{CREATE_LAST_RECORDS, Saved, Statement};
use milepost_consumer::{Error, Options, Partition, Start};

const SECOND_TABLE: &str = CREATE_LAST_RECORDS;

fn options() -> Options {
    Options::new(Start::Earliest).check_last_record()
}

fn save_last_record(saved: &mut Saved, run: fn(Statement<'_>) -> Option<(i64, Option<i64>)>) {
    if let Some(statement) = saved.last_record_statement() {
        let row = run(statement);
        saved.last_record_saved(row);
    }
}

fn truncated(error: Error) -> Option<Partition> {
    match error {
        Error::Truncated { partition, .. } => Some(partition),
        _ => None,
    }
}
