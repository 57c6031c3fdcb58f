//! Processes each record of the topic `orders` in a task of its own. The window limits the number of tasks.

mod support;

use std::sync::Arc;
use std::time::Duration;

use milepost_consumer::{Cause, Consumer, OnFailure, Options, Start};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Cause> {
    let retry = OnFailure::RetryAfter(Duration::from_secs(1));
    let options = Options::new(Start::Earliest).window(16).on_failure(retry);
    let consumer = Arc::new(Consumer::start(&support::config()?, &["orders"], options)?);
    let stopping = Arc::clone(&consumer);
    support::on_signal(move || stopping.stop())?;

    while let Some(order) = consumer.recv_async().await? {
        tokio::spawn(async move {
            match bill(order.clone()).await {
                Ok(()) => order.finish(),
                Err(error) => order.fail(error),
            }
        });
    }
    Ok(())
}

async fn bill(order: rdkafka::message::OwnedMessage) -> Result<(), Cause> {
    tokio::time::sleep(Duration::from_millis(10)).await;
    Ok(tokio::task::spawn_blocking(move || support::report([&order])).await??)
}
