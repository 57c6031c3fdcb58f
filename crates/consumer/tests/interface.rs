//! A program that uses the public API of the crate `milepost-consumer`. A change that it does not survive
//! needs a step in the changelog.
#![allow(clippy::all, clippy::pedantic, reason = "the program spells out types and complete matches")]
#![allow(dead_code, reason = "some functions must only compile")]

use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::sync::Arc;
use std::time::{Duration, Instant};

use milepost_consumer::sql::{Batch, CREATE_LAST_RECORDS, CREATE_TABLE, MARK, Parameter, Saved, Statement};
use milepost_consumer::{
    Cause, Commit, Consumer, Counts, Error, Failure, MAX_WINDOW, OnFailure, Options, Order, Partition,
    PartitionStatus, Position, Problem, Record, Refused, SqlConsumer, Start, Status, Token, Tracker, Undone,
    Unfinished,
};
use rdkafka::client::DefaultClientContext;
use rdkafka::error::KafkaError;
use rdkafka::message::OwnedMessage;
use rdkafka::{ClientConfig, Message};

fn is_sent<T: Send + 'static>() {}
fn is_shared<T: Send + Sync + 'static>() {}
fn is_value<T: Clone + Debug + Eq>() {}
fn is_copy<T: Copy + Debug>() {}
fn is_shown<T: Display>() {}
fn is_key<T: Ord + Hash + Display>() {}
fn is_default<T: Clone + Debug + Default>() {}
fn is_error<T: std::error::Error + Clone + Send + Sync + 'static>() {}
fn gives<T>(_: impl Future<Output = T> + Send) {}

#[test]
fn the_tracker_commits_up_to_the_first_unfinished_record() {
    is_sent::<(Record, Batch, Saved)>();
    is_shared::<(Consumer, SqlConsumer, Tracker, Token, Commit)>();
    is_value::<(
        Partition,
        PartitionStatus,
        Unfinished,
        Counts,
        Refused,
        Start,
        Order,
        OnFailure,
        Parameter<'_>,
    )>();
    is_copy::<(Unfinished, Counts, Start, Order, OnFailure, Options, Parameter<'_>)>();
    is_key::<Partition>();
    is_default::<(Status, Counts)>();
    is_error::<Error>();
    is_error::<Refused>();

    let (mut tracker, at, now) = (Tracker::new(MAX_WINDOW.min(4)), Partition::new("t", 0), Instant::now());
    assert_eq!((at.topic(), at.index()), ("t", 0i32));
    assert_eq!(tracker.deliver(&at, 0, None, now).unwrap_err(), Refused::NotAssigned);
    tracker.assign(&at, Some(0));
    let [first, second]: [Token; 2] =
        [0, 1].map(|offset| tracker.deliver(&at, offset, Some(2), now).unwrap());
    assert_eq!(tracker.room(&at), 2usize);
    assert_eq!(tracker.deliver(&at, 1, None, now).unwrap_err(), Refused::Overlap { offset: 1, expected: 2 });
    let _ = [Refused::Full, Refused::InvalidOffset(-1)];
    first.finish();
    let commit: Commit = tracker.begin_commit().unwrap();
    let position: &Position = commit.positions().next().unwrap();
    assert_eq!(
        (position.partition(), position.next_offset(), position.leader_epoch()),
        (&at, 1i64, Some(2i32))
    );
    tracker.confirm(commit);
    let PartitionStatus { partition, position, committed, unfinished, oldest, .. } =
        tracker.status(&at).unwrap();
    assert_eq!((&partition, position, committed, unfinished), (&at, Some(1i64), Some(1i64), 1usize));
    let Unfinished { offset, delivered_at, records_behind, dropped, .. } = oldest.unwrap();
    let _: (i64, Instant, usize, bool) = (offset, delivered_at, records_behind, dropped);
    assert_eq!(tracker.statuses().count(), 1);
    let Counts { delivered, gaps, overlaps, rewinds, commits_begun, commits_confirmed, .. } =
        tracker.counts();
    assert_eq!([delivered, gaps, overlaps, rewinds, commits_begun, commits_confirmed], [2u64, 0, 1, 0, 1, 1]);
    tracker.skip_to(&at, 5, None).unwrap();
    tracker.rewind(&at, 0).unwrap();
    tracker.revoke(&at);
    assert!(second.is_revoked());
    assert_eq!(MARK, "milepost:copy-of-table=milepost_offsets");
    assert!(CREATE_LAST_RECORDS.contains("milepost_"));
    assert!(CREATE_TABLE.contains("milepost_offsets"));
}

fn consumers(config: &ClientConfig) -> Result<(), Error> {
    let time = Duration::from_secs(1);
    let _ = ([Start::Latest, Start::Ago(time), Start::Fail], [Order::Any, Order::Partition], OnFailure::Stop);
    let options = Options::new(Start::Earliest).order(Order::Key).on_failure(OnFailure::RetryAfter(time));
    let options = options.window(8usize).commit_interval(time).drain_timeout(time).stuck_after(time);
    Consumer::start_with_context(config, DefaultClientContext, &["t"], options)?.stop();
    let consumer = Consumer::start(config, &["t"], options)?;
    consumer.process(2usize, |record: &Record| -> Result<(), Cause> {
        let _: (i64, bool, String) = (record.offset(), record.is_revoked(), format!("{record:?}"));
        Ok(())
    })?;
    consumer.recv()?.unwrap().finish();
    consumer.recv()?.unwrap().fail("why");
    gives::<Result<Option<Record>, Error>>(consumer.recv_async());
    let status: Status = consumer.status();
    let _: (Vec<PartitionStatus>, usize, Counts) =
        (status.partitions, status.draining_partitions, status.counts);
    let _: [u64; 3] = [status.failed_work, status.fenced_batches, status.retriable_commits];
    let _: (u64, u64, Option<Duration>) =
        (status.fenced_commits, status.lost_partitions, status.commit_latency);

    SqlConsumer::start_with_context(config, DefaultClientContext, &["t"], options)?.stop();
    let consumer = SqlConsumer::start(config, &["t"], options)?;
    gives::<Result<Option<Batch>, Error>>(consumer.recv_async());
    let batch: Batch = consumer.recv()?.unwrap();
    let _: (&Partition, Status) = (batch.partition(), consumer.status());
    let Statement { text, parameters, .. } = batch.statement();
    let _: (&'static str, Option<i64>) = match parameters[0] {
        Parameter::Text(_) => (text, None),
        Parameter::Integer(number) => (text, number),
    };
    let saved: Saved = batch.saved(Some((1i64, Some(1i64)))).unwrap();
    let _: (usize, Option<&OwnedMessage>) = (saved.records().len(), saved.records().next());
    saved.finish();
    Ok(())
}

fn drivers(batch: Batch, transaction: &tokio_postgres::Transaction<'_>) {
    let _: fn(Batch, &mut postgres::Transaction<'_>) -> Result<Option<Saved>, postgres::Error> =
        Batch::save_postgres;
    let _: fn(Batch, &rusqlite::Transaction<'_>) -> rusqlite::Result<Option<Saved>> = Batch::save_rusqlite;
    gives::<Result<Option<Saved>, tokio_postgres::Error>>(batch.save_tokio_postgres(transaction));
}

fn errors(error: Error) {
    match error {
        Error::Config(text) | Error::Thread(text) => drop::<String>(text),
        Error::Kafka(error) | Error::LastCommit(error) => drop(<Error as From<KafkaError>>::from(error)),
        Error::NoPosition(partition) | Error::OutOfRange(partition) => drop::<Partition>(partition),
        Error::WentBack { partition, offset, expected } => {
            drop::<(Partition, i64, i64)>((partition, offset, expected))
        }
        Error::Unreadable { partition, source } => drop::<(Partition, KafkaError)>((partition, source)),
        Error::Failed { partition, offset, cause } => {
            drop::<(Partition, i64, Arc<dyn std::error::Error + Send + Sync>)>((partition, offset, cause));
        }
        Error::DeadLetter { partition, offset, topic, source, .. } => {
            drop::<(Partition, i64, String, Box<KafkaError>)>((partition, offset, topic, source));
        }
        Error::NoRow { partition, offset, .. } => drop::<(Partition, i64)>((partition, offset)),
        Error::Undone(undone) => drop::<Undone>(undone),
        Error::Truncated { partition, .. } => drop::<Partition>(partition),
        _ => {}
    }
}

#[test]
fn a_new_status_has_no_work_and_no_problem() {
    is_value::<(Problem, Undone)>();
    is_shown::<Undone>();

    let status = Status::default();
    assert_eq!([status.records_in_work, status.held_bytes], [0usize, 0]);
    assert_eq!(status.dead_letters, 0u64);
    assert!(!status.is_paused);
    assert_eq!(status.stuck_partitions, Vec::<Partition>::new());
    assert_eq!(status.last_problem, None::<Problem>);
    assert_eq!(status.undone, None::<Undone>);

    let Undone { in_work, uncommitted, may_be_member, .. } = Undone::default();
    assert_eq!((in_work, uncommitted, may_be_member), (0usize, Vec::<Partition>::new(), false));
    let _: fn(Problem) -> (String, Instant) = |problem| (problem.text, problem.at);
}

fn options(time: Duration) -> Options {
    let options = Options::new(Start::Earliest).on_failure(OnFailure::Backoff { first: time, max: time });
    options
        .max_attempts(5u32)
        .max_in_work(8usize)
        .max_bytes(1024usize)
        .batch(4usize, time)
        .catch_panics()
        .check_last_record()
}

fn batches_and_pauses(consumer: Consumer, sql_consumer: &SqlConsumer, time: Duration) -> Result<(), Error> {
    let consumer: Consumer = consumer.dead_letters("dead")?;
    consumer.process_batches(2usize, |records: &[Record]| -> Result<(), Cause> {
        let _: u32 = records[0].attempt();
        Ok(())
    })?;
    let work = |_: Arc<Record>| async { Ok::<(), Cause>(()) };
    gives::<Result<(), Error>>(consumer.process_async(2usize, work));
    let _: Option<Vec<Record>> = consumer.recv_batch()?;
    gives::<Result<Option<Vec<Record>>, Error>>(consumer.recv_batch_async());

    consumer.pause();
    consumer.resume();
    consumer.stop_within(time);
    sql_consumer.pause();
    sql_consumer.resume();
    sql_consumer.stop_within(time);
    Ok(())
}

#[test]
fn a_failure_is_a_cause_with_the_text_of_its_error() {
    is_shared::<Failure>();

    let permanent: Cause = Failure::permanent("malformed").into();
    let temporary: Cause = Failure::temporary(std::io::Error::other("down")).into();
    assert_eq!(permanent.to_string(), "malformed");
    assert_eq!(temporary.to_string(), "down");
}

fn save_last_record(saved: &mut Saved, run: fn(Statement<'_>) -> Option<(i64, Option<i64>)>) {
    if let Some(statement) = saved.last_record_statement() {
        let row = run(statement);
        saved.last_record_saved(row);
    }
}
