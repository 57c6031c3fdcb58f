//! The mistakes that the library cannot prevent, and that a sweep in Rust finds with its defaults.

use std::error::Error;
use std::process::Command;
use std::thread;
use std::time::Duration;

use milepost_consumer::{Consumer, Options, Start};
use milepost_testing::{Mistake, Question, Server, Status, Sweep};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::{ClientConfig, Message};

const TIMEOUT: Duration = Duration::from_secs(180);

/// Writes orders, and finishes each after `bill` has got its offset.
fn bill_orders(server: &Server, bill: impl Fn(i64) + Sync) -> Result<(), Box<dyn Error>> {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", server.bootstrap_servers());
    let producer: BaseProducer = config.create()?;
    for _ in 0..30 {
        producer.send(BaseRecord::to("orders").key("a").payload("an order")).map_err(|(error, _)| error)?;
    }
    producer.flush(TIMEOUT)?;

    config.set("group.id", "billing").set("heartbeat.interval.ms", "100");
    let options = Options::new(Start::Earliest).commit_interval(Duration::from_millis(50));
    let consumer = Consumer::start(&config, &["orders"], options)?;
    thread::scope(|scope| {
        scope.spawn(|| {
            while let Some(order) = consumer.recv().unwrap() {
                bill(order.offset());
                order.finish();
            }
        });
        let wait_ms = TIMEOUT.as_secs() * 1000;
        let verdict = server.verdict(Question { wait_ms, ..Question::default() });
        consumer.stop();
        verdict
    })?;
    Ok(())
}

#[test]
fn a_sweep_without_reports_fails_and_shows_them_in_rust() {
    let report = Sweep::new().run(|server| bill_orders(server, |_| {})).unwrap();
    assert!(!report.passed, "{report}");
    assert!(report.text.contains(r#"server.processed("billing", topic, partition, offset)?;"#), "{report}");
    assert!(report.text.ends_with("pass Question::default().allow(Kind::NoReports)."), "{report}");
}

#[test]
fn a_sweep_with_a_process_names_the_option_of_the_crate_too() {
    let idle_process = || {
        let mut command = Command::new("sleep");
        command.arg("600");
        command
    };
    let report = Sweep::new().consumer(idle_process).run(|server| bill_orders(server, |_| {})).unwrap();
    assert!(report.text.contains("MILEPOST_CONTROL"), "{report}");
    assert!(report.text.ends_with("pass Question::default().allow(Kind::NoReports)."), "{report}");
}

#[test]
fn a_sweep_finds_a_handler_that_swallows_its_errors() {
    let swallowing = |server: &Server| {
        bill_orders(server, |offset| {
            if let Err(error) = server.processed("billing", "orders", 0, offset) {
                println!("not billed: {error}");
            }
        })
    };
    let report = Sweep::new().jobs(10).run(swallowing).unwrap();
    let row = report.mistakes.iter().find(|row| row.mistake == Mistake::CommitAfterFailure).unwrap();
    assert_eq!((report.passed, row.status), (false, Status::Found), "{report}");
    assert_eq!(row.detail, "in failed-record");
}
