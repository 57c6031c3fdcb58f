//! Measures one partition with 10 ms of work for each record: a plain loop of rdkafka, and then a `Consumer`.
//!
//! `cargo run -p milepost-consumer --example consumer_speedup`

use std::io::{self, Write};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

use milepost_consumer::{Cause, Consumer, Options, Order, Start};
use rdkafka::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer as _};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};

const WORK: Duration = Duration::from_millis(10);
const TIMEOUT: Duration = Duration::from_secs(180);
const RECORDS: u32 = 90_000;
/// The plain loop reads only the first records.
const PLAIN_RECORDS: u32 = 300;
const KEYS: u32 = 10_000;
const THREADS: usize = 256;

fn main() -> Result<(), Cause> {
    let server = milepost_testing::Server::start()?;
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", server.bootstrap_servers());
    let producer: BaseProducer = config.create()?;
    for number in 0..RECORDS {
        let key = (number % KEYS).to_string();
        let record = BaseRecord::to("orders").partition(0).key(&key).payload(&[0; 100]);
        producer.send(record).map_err(|(error, _)| error)?;
    }
    producer.flush(TIMEOUT)?;

    let plain = plain_loop(config.clone().set("group.id", "plain"))?;
    writeln!(io::stdout(), "plain loop: {plain:.0} records a second")?;
    for order in [Order::Any, Order::Key] {
        let rate = parallel(config.set("group.id", format!("{order:?}")), order)?;
        let factor = rate / plain;
        writeln!(
            io::stdout(),
            "{THREADS} threads, Order::{order:?}: {rate:.0} records a second, {factor:.0} times"
        )?;
    }
    Ok(())
}

/// Both rates are counted from the first record on.
fn plain_loop(config: &mut ClientConfig) -> Result<f64, Cause> {
    let consumer: BaseConsumer = config.set("auto.offset.reset", "earliest").create()?;
    consumer.subscribe(&["orders"])?;
    let begun = OnceLock::new();
    for record in consumer.iter().take(PLAIN_RECORDS as usize) {
        record?;
        begun.get_or_init(Instant::now);
        sleep(WORK);
    }
    Ok(f64::from(PLAIN_RECORDS) / begun.get().ok_or("no record arrived")?.elapsed().as_secs_f64())
}

/// The time includes the last commit.
fn parallel(config: &ClientConfig, order: Order) -> Result<f64, Cause> {
    let consumer = Consumer::start(config, &["orders"], Options::new(Start::Earliest).order(order))?;
    let (begun, done) = (OnceLock::new(), AtomicU32::new(0));
    consumer.process(THREADS, |_| {
        begun.get_or_init(Instant::now);
        sleep(WORK);
        if done.fetch_add(1, Ordering::Relaxed) + 1 == RECORDS {
            consumer.stop();
        }
        Ok(())
    })?;
    Ok(f64::from(RECORDS) / begun.get().ok_or("no record arrived")?.elapsed().as_secs_f64())
}
