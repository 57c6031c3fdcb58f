//! Copies each record of the topic `orders` exactly once into the PostgreSQL database that the URL `DATABASE`
//! names.

mod support;

use std::sync::Arc;

use milepost_consumer::{Cause, Options, SqlConsumer, Start, sql};
use rdkafka::Message;

fn main() -> Result<(), Cause> {
    let url = std::env::var("DATABASE").map_err(|_| "set DATABASE to the URL of a PostgreSQL database")?;
    let mut database = postgres::Client::connect(&url, postgres::NoTls)?;
    database.batch_execute(sql::CREATE_TABLE)?;
    database.batch_execute("CREATE TABLE IF NOT EXISTS orders (payload BYTEA)")?;
    // A frozen worker would otherwise keep the lock on its row, and its successor would wait.
    database.batch_execute("SET idle_in_transaction_session_timeout = '15s'")?;
    let insert = database.prepare("INSERT INTO orders VALUES ($1)")?;

    let options = Options::new(Start::Earliest);
    let consumer = Arc::new(SqlConsumer::start(&support::config()?, &["orders"], options)?);
    let stopping = Arc::clone(&consumer);
    support::on_signal(move || stopping.stop())?;

    while let Some(batch) = consumer.recv()? {
        let mut transaction = database.transaction()?;
        let Some(batch) = batch.save_postgres(&mut transaction)? else { continue };
        for order in batch.records() {
            transaction.execute(&insert, &[&order.payload()])?;
        }
        // After the commit, a failed report could no longer undo the work.
        support::report(batch.records())?;
        transaction.commit()?;
        batch.finish();
    }
    Ok(())
}
