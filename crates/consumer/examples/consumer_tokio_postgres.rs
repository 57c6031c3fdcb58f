//! As `consumer_postgres`, in async code.

mod support;

use std::sync::Arc;

use milepost_consumer::{Cause, Options, SqlConsumer, Start, sql};
use rdkafka::Message;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Cause> {
    let url = std::env::var("DATABASE").map_err(|_| "set DATABASE to the URL of a PostgreSQL database")?;
    let (mut database, connection) = tokio_postgres::connect(&url, tokio_postgres::NoTls).await?;
    tokio::spawn(connection);
    database.batch_execute(sql::CREATE_TABLE).await?;
    database.batch_execute("CREATE TABLE IF NOT EXISTS orders (payload BYTEA)").await?;
    // A frozen worker would otherwise keep the lock on its row, and its successor would wait.
    database.batch_execute("SET idle_in_transaction_session_timeout = '15s'").await?;
    let insert = database.prepare("INSERT INTO orders VALUES ($1)").await?;

    let options = Options::new(Start::Earliest);
    let consumer = Arc::new(SqlConsumer::start(&support::config()?, &["orders"], options)?);
    let stopping = Arc::clone(&consumer);
    support::on_signal(move || stopping.stop())?;

    while let Some(batch) = consumer.recv_async().await? {
        let transaction = database.transaction().await?;
        let Some(batch) = batch.save_tokio_postgres(&transaction).await? else { continue };
        for order in batch.records() {
            transaction.execute(&insert, &[&order.payload()]).await?;
        }
        // After the commit, a failed report could no longer undo the work.
        let report = move || support::report(batch.records()).map(|()| batch);
        let batch = tokio::task::spawn_blocking(report).await??;
        transaction.commit().await?;
        batch.finish();
    }
    Ok(())
}
