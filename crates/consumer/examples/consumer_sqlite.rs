//! Copies each record of the topic `orders` exactly once into the SQLite file that `DATABASE` names.

mod support;

use std::sync::Arc;

use milepost_consumer::{Cause, Options, SqlConsumer, Start, sql};
use rdkafka::Message;

fn main() -> Result<(), Cause> {
    let path = std::env::var("DATABASE").map_err(|_| "set DATABASE to the path of an SQLite file")?;
    let mut database = rusqlite::Connection::open(path)?;
    database.execute_batch(sql::CREATE_TABLE)?;
    database.execute("CREATE TABLE IF NOT EXISTS orders (payload BLOB)", ())?;

    let options = Options::new(Start::Earliest);
    let consumer = Arc::new(SqlConsumer::start(&support::config()?, &["orders"], options)?);
    let stopping = Arc::clone(&consumer);
    support::on_signal(move || stopping.stop())?;

    while let Some(batch) = consumer.recv()? {
        let transaction = database.transaction()?;
        let Some(batch) = batch.save_rusqlite(&transaction)? else { continue };
        for order in batch.records() {
            transaction.execute("INSERT INTO orders VALUES ($1)", [order.payload()])?;
        }
        // After the commit, a failed report could no longer undo the work.
        support::report(batch.records())?;
        transaction.commit()?;
        batch.finish();
    }
    Ok(())
}
