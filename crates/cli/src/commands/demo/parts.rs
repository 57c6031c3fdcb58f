//! The topic, the group, the records and the lines that all steps of the demo share.

use milepost_client::OutgoingRecord;

use crate::failure::Failure;
use crate::host;
use crate::output;

pub(super) const TOPIC: &str = "orders";
pub(super) const GROUP: &str = "billing";

pub(super) fn step(number: u32, text: &str) -> Result<(), Failure> {
    output::print(&format!("{number}. {text}\n"))
}

pub(super) fn line(text: &str) -> Result<(), Failure> {
    output::print(&format!("   {text}\n"))
}

pub(super) fn value(number: usize) -> String {
    format!("order {number}")
}

pub(super) fn order(number: usize) -> OutgoingRecord {
    OutgoingRecord {
        timestamp: host::now(),
        value: Some(value(number).into_bytes()),
        ..OutgoingRecord::default()
    }
}
