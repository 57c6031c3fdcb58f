//! Processes the topic `orders` in async code, 200 records at once, with retries and a dead-letter topic.

mod support;

use std::sync::Arc;
use std::time::Duration;

use milepost_consumer::{Cause, Consumer, Failure, OnFailure, Options, Record, Start};
use rdkafka::Message;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Cause> {
    let backoff = OnFailure::Backoff { first: Duration::from_secs(1), max: Duration::from_secs(30) };
    let options = Options::new(Start::Earliest).on_failure(backoff).max_attempts(5).catch_panics();
    let consumer =
        Arc::new(Consumer::start(&support::config()?, &["orders"], options)?.dead_letters("orders.dead")?);
    let stopping = Arc::clone(&consumer);
    support::on_signal(move || stopping.stop())?;

    consumer.process_async(200, bill).await?;
    Ok(())
}

async fn bill(order: Arc<Record>) -> Result<(), Cause> {
    // No further attempt can repair a malformed order.
    str::from_utf8(order.payload().unwrap_or_default()).map_err(Failure::permanent)?;
    tokio::time::sleep(Duration::from_millis(10)).await;

    // The report stands for a write to a database. Its outage is not the fault of the order.
    let stored = tokio::task::spawn_blocking(move || support::report([&**order])).await?;
    Ok(stored.map_err(Failure::temporary)?)
}
