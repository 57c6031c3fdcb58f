//! Processes the topic `orders` on 16 threads, in order for each key.

mod support;

use std::io::{self, Write};
use std::sync::Arc;

use milepost_consumer::{Cause, Consumer, Options, Order, Start};
use rdkafka::Message;

fn main() -> Result<(), Cause> {
    let options = Options::new(Start::Earliest).order(Order::Key);
    let consumer = Arc::new(Consumer::start(&support::config()?, &["orders"], options)?);
    let stopping = Arc::clone(&consumer);
    support::on_signal(move || stopping.stop())?;

    consumer.process(16, |order| {
        writeln!(io::stdout(), "billed {}-{} at {}", order.topic(), order.partition(), order.offset())?;
        Ok(support::report([&**order])?)
    })?;
    Ok(())
}
