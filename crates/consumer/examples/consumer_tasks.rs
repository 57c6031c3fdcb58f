//! Processes the topic `orders` in async code, 16 records at once, with retries and a dead-letter topic.

mod support;

use std::sync::Arc;
use std::time::Duration;

use milepost_consumer::{Cause, Consumer, OnFailure, Options, Record, Start};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Cause> {
    let backoff = OnFailure::Backoff { first: Duration::from_secs(1), max: Duration::from_secs(30) };
    let options = Options::new(Start::Earliest).on_failure(backoff).max_attempts(5);
    let consumer =
        Arc::new(Consumer::start(&support::config()?, &["orders"], options)?.dead_letters("orders.dead")?);
    let stopping = Arc::clone(&consumer);
    support::on_signal(move || stopping.stop())?;

    consumer.process_async(16, bill).await?;
    Ok(())
}

async fn bill(order: Arc<Record>) -> Result<(), Cause> {
    tokio::time::sleep(Duration::from_millis(10)).await;
    Ok(tokio::task::spawn_blocking(move || support::report([&**order])).await??)
}
