//! Positions in SQLite. The stories run the same statements on PostgreSQL.

use std::fs;
use std::path::Path;
use std::time::{Duration, SystemTime};

use milepost_consumer::sql::{Batch, CREATE_LAST_RECORDS, CREATE_TABLE, MARK, Parameter};
use milepost_consumer::{Error, Options, SqlConsumer, Start};
use milepost_testing::Fault;
use rdkafka::Message;
use rdkafka::util::millis_to_epoch;
use rusqlite::types::Value;
use rusqlite::{Connection, params_from_iter};

use crate::support::{Kafka, NEVER, OFTEN, eventually, has_noticed_truncation, options};

#[derive(Clone, Copy, PartialEq)]
enum Ending {
    Commit,
    /// The worker does not learn that the commit succeeded.
    CommitUnseen,
    Rollback,
    /// The worker believes that it has committed.
    RollbackUnseen,
}

struct Database(Connection);

impl Database {
    fn new() -> Self {
        let connection = Connection::open_in_memory().unwrap();
        connection.execute_batch(&format!("{CREATE_TABLE}; CREATE TABLE orders (number INTEGER)")).unwrap();
        Self(connection)
    }

    /// The database of a program that has used 0.1.7 with its default options. Its table is that of
    /// 66985419.
    fn with_only_positions() -> Self {
        let connection = Connection::open_in_memory().unwrap();
        connection
            .execute_batch(include_str!("../../../tests/released/66985419/consumer-table.sql"))
            .unwrap();
        connection.execute_batch("CREATE TABLE orders (number INTEGER)").unwrap();
        Self(connection)
    }

    /// Returns the number of records, or `None` if the batch is fenced.
    fn write(&mut self, batch: Batch, ending: Ending) -> Option<usize> {
        let transaction = self.0.transaction().unwrap();
        let batch = batch.save_rusqlite(&transaction).unwrap()?;
        for record in batch.records() {
            transaction.execute("INSERT INTO orders VALUES ($1)", [record.offset()]).unwrap();
        }
        if matches!(ending, Ending::Commit | Ending::CommitUnseen) {
            transaction.commit().unwrap();
        }
        let count = batch.records().len();
        if matches!(ending, Ending::Commit | Ending::RollbackUnseen) {
            batch.finish();
        }
        Some(count)
    }

    fn run_to(&mut self, consumer: &SqlConsumer, offset: i64) {
        while self.position() != Some(offset) {
            self.write(next(consumer), Ending::Commit);
        }
    }

    fn position(&self) -> Option<i64> {
        self.0.query_row("SELECT max(next_offset) FROM milepost_offsets", (), |row| row.get(0)).unwrap()
    }

    fn orders(&self) -> Vec<i64> {
        let mut query = self.0.prepare("SELECT number FROM orders ORDER BY rowid").unwrap();
        query.query_map((), |row| row.get(0)).unwrap().map(Result::unwrap).collect()
    }
}

fn start(kafka: &Kafka, options: Options) -> SqlConsumer {
    SqlConsumer::start(&kafka.config, &["orders"], options).unwrap()
}

fn next(consumer: &SqlConsumer) -> Batch {
    consumer.recv().unwrap().unwrap()
}

#[test]
fn each_record_is_stored_once_however_its_transactions_end() {
    let (kafka, mut database) = (Kafka::with_records(40), Database::new());
    let consumer = start(&kafka, options().window(4).commit_interval(NEVER));
    for ending in [Ending::Rollback, Ending::CommitUnseen, Ending::RollbackUnseen] {
        let before = database.orders().len();
        while database.orders().len() == before {
            database.write(next(&consumer), Ending::Commit);
        }
        assert!(matches!(database.write(next(&consumer), ending), Some(1 | 2)));
    }
    database.run_to(&consumer, 40);
    assert_eq!(database.orders(), Vec::from_iter(0..40));
    let status = consumer.status();
    assert_eq!((status.failed_work, status.fenced_batches), (2, 1));
    consumer.stop();
    while let Some(batch) = consumer.recv().unwrap() {
        assert_eq!(database.write(batch, Ending::Commit), Some(0));
    }
    assert_eq!(kafka.committed_with_metadata(), Some((40, MARK.to_owned())));
}

#[test]
fn the_database_fences_a_zombie_even_at_the_right_offset() {
    let (kafka, mut database) = (Kafka::with_records(10), Database::new());
    let zombie = start(&kafka, options().drain_timeout(OFTEN));
    database.run_to(&zombie, 0);
    let late = next(&zombie);
    kafka.server.inject(Fault::RemoveMember { group: "billing".to_owned(), member: None }).unwrap();
    drop(zombie);

    let owner = start(&kafka, options());
    assert_eq!(database.write(next(&owner), Ending::Commit), Some(0));
    assert_eq!(database.write(late, Ending::Commit), None);
    database.run_to(&owner, 10);
    assert_eq!(database.orders(), Vec::from_iter(0..10));
}

#[test]
fn the_row_decides_and_not_the_group() {
    let (kafka, mut database) = (Kafka::with_records(10), Database::new());
    kafka.commit(2);
    let insert = "INSERT INTO milepost_offsets (group_id, topic, partition_id, next_offset) VALUES ('billing', 'orders', 0, 7)";
    database.0.execute(insert, ()).unwrap();
    let consumer = start(&kafka, Options::new(Start::Fail));
    database.run_to(&consumer, 10);

    // An operator moves the position of the running consumer.
    database.0.execute("UPDATE milepost_offsets SET next_offset = 9", ()).unwrap();
    kafka.produce(1, None);
    database.run_to(&consumer, 11);
    assert_eq!(database.orders(), [7, 8, 9, 9, 10]);
}

#[test]
fn a_start_at_the_end_is_stored_so_that_a_restart_skips_nothing() {
    let (kafka, mut database) = (Kafka::with_records(5), Database::new());
    database.run_to(&start(&kafka, Options::new(Start::Latest)), 5);
    kafka.produce(2, None);
    database.run_to(&start(&kafka, Options::new(Start::Latest)), 7);
    assert_eq!(database.orders(), [5, 6]);
}

#[test]
fn a_released_table_works_alone_and_gets_the_check_with_the_second_one() {
    for migration in [CREATE_TABLE, CREATE_LAST_RECORDS] {
        let mut database = Database::with_only_positions();
        let kafka = Kafka::with_records(10);
        let consumer = start(&kafka, options());
        database.write(next(&consumer), Ending::Commit);
        assert!(consumer.status().last_problem.unwrap().text.contains("milepost_last_records is missing"));
        database.run_to(&consumer, 10);
        drop(consumer);

        database.0.execute_batch(migration).unwrap();
        kafka.produce(2, None);
        database.run_to(&start(&kafka, options()), 12);
        assert_eq!(database.orders(), [7, 8, 9, 10, 11]);

        kafka.commit_with_metadata(2, MARK);
        kafka.truncate(10, 4, None);
        let consumer = start(&kafka, options());
        while let Ok(batch) = consumer.recv() {
            assert_eq!(database.write(batch.unwrap(), Ending::Commit), Some(0));
        }
        assert!(matches!(consumer.recv(), Err(Error::Truncated { .. })));
    }
}

#[test]
fn check_last_record_insists_on_the_second_table() {
    let mut database = Database::with_only_positions();
    let kafka = Kafka::with_records(10);
    let consumer = start(&kafka, options().check_last_record());
    let error = next(&consumer).save_rusqlite(&database.0.transaction().unwrap()).err().unwrap();
    assert!(error.to_string().contains("no such table: milepost_last_records"), "{error}");
}

#[test]
fn a_position_that_was_rolled_back_is_not_copied_and_counts_as_stuck() {
    for ending in [Ending::RollbackUnseen, Ending::Rollback] {
        let (kafka, mut database) = (Kafka::with_records(5), Database::new());
        let consumer = start(&kafka, options().batch(5, NEVER).stuck_after(150 * OFTEN));
        eventually(|| {
            let batch = next(&consumer);
            let has_records = batch.statement().parameters[0] == Parameter::Integer(Some(5));
            database.write(batch, if has_records { ending } else { Ending::Commit });
            let (committed, status) = (kafka.committed(), consumer.status());
            assert!(committed <= Some(0));
            committed.is_some()
                && !status.stuck_partitions.is_empty()
                && status.failed_work + status.fenced_batches > 1
        });
        database.run_to(&consumer, 5);
        assert_eq!(database.write(next(&consumer), Ending::Commit), Some(0));
        eventually(|| kafka.committed() == Some(5) && consumer.status().stuck_partitions.is_empty());
    }
}

#[test]
fn a_start_at_the_end_never_replaces_the_offset_of_another_consumer() {
    let (kafka, mut database) = (Kafka::with_records(8), Database::new());
    kafka.commit(5);
    let consumer = start(&kafka, Options::new(Start::Latest));
    database.write(next(&consumer), Ending::Commit);
    assert!(matches!(consumer.recv(), Err(Error::NoRow { offset: 5, .. })));
    assert_eq!((kafka.committed_with_metadata(), database.position()), (Some((5, String::new())), None));
}

/// A database that has stored the records before this offset.
fn checked_database(kafka: &Kafka, offset: i64) -> Database {
    let mut database = Database::new();
    database.run_to(&start(kafka, options()), offset);
    database
}

#[test]
fn each_start_notices_another_last_record_until_an_operator_moves_the_row() {
    let kafka = Kafka::with_records(10);
    let mut database = checked_database(&kafka, 10);
    // The copy in the group lags behind, so only the second table can tell.
    kafka.commit_with_metadata(2, MARK);
    kafka.truncate(8, 4, None);
    for _ in 0..2 {
        let consumer = start(&kafka, options());
        while let Ok(batch) = consumer.recv() {
            assert_eq!(database.write(batch.unwrap(), Ending::Commit), Some(0));
        }
        assert!(matches!(consumer.recv(), Err(Error::Truncated { .. })));
    }

    database.0.execute("UPDATE milepost_offsets SET next_offset = 8", ()).unwrap();
    database.run_to(&start(&kafka, options()), 12);
    assert_eq!(database.orders(), Vec::from_iter((0..10).chain(8..12)));
}

/// Both tables as SQL, after ten records.
fn dump_checked_database(kafka: &Kafka) -> String {
    let database = checked_database(kafka, 10);
    let mut dump = format!("{CREATE_TABLE};\n");
    for (table, columns) in
        [("milepost_offsets", "claim"), ("milepost_last_records", "record_offset, checksum")]
    {
        let columns = format!("quote(group_id), quote(topic), partition_id, next_offset, {columns}");
        let query = format!("SELECT concat_ws(', ', {columns}) FROM {table}");
        let values: String = database.0.query_row(&query, (), |row| row.get(0)).unwrap();
        dump.push_str(&format!("INSERT INTO {table} VALUES ({values});\n"));
    }
    dump
}

#[test]
fn a_released_last_record_tells_the_same_log_from_another() {
    const TIME_MS: i64 = 1_700_000_000_000;
    let with_records_at = |time_ms| {
        let kafka = Kafka::start(milepost_testing::Options::default().set("log.retention.ms", -1), 1, 0);
        kafka.produce(10, Some(time_ms));
        kafka
    };
    let releases = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/released");
    if let Ok(release) = std::env::var("RECORD_RELEASE") {
        let dump = dump_checked_database(&with_records_at(TIME_MS));
        fs::write(releases.join(release).join("consumer-table.sql"), dump).unwrap();
    }
    let dump = fs::read_to_string(releases.join("0.1.5/consumer-table.sql")).unwrap();
    let mut database = Database(Connection::open_in_memory().unwrap());
    database.0.execute_batch(&format!("{dump} CREATE TABLE orders (number INTEGER)")).unwrap();

    let other = with_records_at(TIME_MS + 1);
    other.produce(2, None);
    let consumer = start(&other, options());
    while let Ok(batch) = consumer.recv() {
        assert_eq!(database.write(batch.unwrap(), Ending::Commit), Some(0));
    }
    assert!(matches!(consumer.recv(), Err(Error::Truncated { .. })));

    let same = with_records_at(TIME_MS);
    same.produce(2, None);
    database.run_to(&start(&same, options()), 12);
    assert_eq!(database.orders(), [10, 11]);
}

#[test]
fn a_last_record_that_is_unchanged_expired_or_compacted_is_no_truncation() {
    const DAY_MS: u64 = 86_400_000;
    for (policy, days, oldest) in [("delete", 0, 0), ("delete", 8, 3), ("compact", 8, 3)] {
        let kafka = Kafka::start(
            milepost_testing::Options::default()
                .set("log.cleanup.policy", policy)
                .set("log.cleaner.max.compaction.lag.ms", 60_000),
            1,
            3,
        );
        let mut database = checked_database(&kafka, 3);
        kafka.server.inject(Fault::AdvanceClock { ms: days * DAY_MS }).unwrap();
        // These records have the same keys, and begin a new segment if days have passed.
        let time = SystemTime::now() + Duration::from_millis(days * DAY_MS);
        kafka.produce(3, Some(millis_to_epoch(time)));
        // A later record ends that segment, so that the cleaner may take it.
        kafka.produce(1, Some(millis_to_epoch(time + Duration::from_secs(120))));
        eventually(|| {
            kafka.server.inject(Fault::AdvanceClock { ms: 600_000 }).unwrap();
            kafka.oldest_record() == oldest
        });

        let consumer = start(&kafka, Options::new(Start::Fail).window(1));
        database.run_to(&consumer, 6);
        assert_eq!(database.orders(), Vec::from_iter(0..6), "{policy}");
    }
}

#[test]
fn another_driver_that_skips_the_last_record_gets_one_warning() {
    let kafka = Kafka::with_records(10);
    let database = Database::with_only_positions();
    let consumer = start(&kafka, options().window(2));
    let mut warnings = Vec::new();
    while database.position() != Some(10) {
        let batch = next(&consumer);
        let statement = batch.statement();
        let values = statement.parameters.iter().map(|parameter| match *parameter {
            Parameter::Text(text) => Value::from(text.to_owned()),
            Parameter::Integer(number) => Value::from(number),
        });
        let columns = |row: &rusqlite::Row<'_>| Ok((row.get(0)?, row.get(1)?));
        let row = database.0.query_row(statement.text, params_from_iter(values), columns).unwrap();
        batch.saved(Some(row)).unwrap().finish();

        let problem = consumer.status().last_problem;
        warnings.extend(problem.filter(|problem| problem.text.contains("last_record_statement")));
    }
    warnings.dedup();
    assert_eq!(warnings.len(), 1, "{warnings:?}");
}

#[test]
fn with_check_last_record_another_driver_cannot_forget_it() {
    let kafka = Kafka::with_records(1);
    let consumer = start(&kafka, options().check_last_record());
    next(&consumer).saved(Some((1, None))).unwrap().finish();
    assert!(matches!(consumer.recv(), Err(Error::Config(why)) if why.contains("last_record_statement")));
}

#[test]
fn the_epoch_of_the_copy_shows_a_truncation_without_the_second_table() {
    let kafka = Kafka::with_records(10);
    let mut database = Database::with_only_positions();
    let first = start(&kafka, options());
    database.run_to(&first, 10);
    database.write(next(&first), Ending::Commit);
    eventually(|| kafka.committed() == Some(10));
    drop(first);

    kafka.truncate(5, 10, None);
    for _ in 0..2 {
        let consumer = start(&kafka, options());
        while let Ok(batch) = consumer.recv() {
            assert_eq!(database.write(batch.unwrap(), Ending::Commit), Some(0));
        }
        assert!(matches!(consumer.recv(), Err(Error::WentBack { offset: 5, .. })));
    }
}

/// A consumer that has stored ten records, and has noticed that the log has lost five of them.
fn at_truncation(kafka: &Kafka) -> SqlConsumer {
    let mut database = Database::new();
    let consumer = start(kafka, options());
    database.run_to(&consumer, 10);
    database.write(next(&consumer), Ending::Commit);
    eventually(|| kafka.committed() == Some(10));
    kafka.truncate(5, 0, None);
    eventually(|| has_noticed_truncation(&consumer.status()));
    consumer
}

#[test]
fn a_running_consumer_says_where_a_truncated_log_continues() {
    let kafka = Kafka::with_records(10);
    let consumer = at_truncation(&kafka);
    kafka.produce(10, None);
    assert!(matches!(consumer.recv(), Err(Error::WentBack { offset: 5, expected: 10, .. })));
}

#[test]
fn a_truncated_partition_is_not_given_up_without_an_error() {
    let kafka = Kafka::with_records(10);
    let consumer = at_truncation(&kafka);
    consumer.stop();
    assert!(matches!(consumer.recv(), Err(Error::Truncated { .. })));
}
