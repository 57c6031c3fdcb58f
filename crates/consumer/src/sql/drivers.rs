//! Runs the statement of a batch with the usual drivers.

#[cfg(feature = "tokio-postgres")]
use tokio_postgres::types::{ToSql, Type};

use super::batch::{Batch, Saved};
use super::statement::Parameter;

/// Whether the table of last records exists, and this role may use it. A missing table makes each privilege
/// NULL.
#[cfg(feature = "tokio-postgres")]
const FIND_TABLE_IN_POSTGRES: &str = "SELECT coalesce(bool_and(\
    has_table_privilege(to_regclass('milepost_last_records')::oid, privilege)), false) \
    FROM unnest(ARRAY['SELECT', 'INSERT', 'UPDATE']) AS privilege";

#[cfg(feature = "rusqlite")]
const FIND_TABLE_IN_SQLITE: &str = "SELECT count(*) > 0 FROM pragma_table_info('milepost_last_records')";

impl Batch {
    /// Writes the position in a transaction of `postgres`. `None` if the database has fenced the batch: roll
    /// back then.
    ///
    /// # Errors
    /// Any error of the driver.
    #[cfg(feature = "postgres")]
    pub fn save_postgres(
        self,
        transaction: &mut postgres::Transaction<'_>,
    ) -> Result<Option<Saved>, postgres::Error> {
        let statement = self.statement();
        let row = transaction.query_typed_opt(statement.text, &with_types(&statement.parameters))?;
        let Some(mut saved) = self.saved(row.as_ref().map(columns).transpose()?) else { return Ok(None) };

        if saved.must_look_for_table() {
            saved.note_table(transaction.query_typed_one(FIND_TABLE_IN_POSTGRES, &[])?.try_get(0)?);
        }
        if let Some(statement) = saved.last_record_statement() {
            let row = transaction.query_typed_opt(statement.text, &with_types(&statement.parameters))?;
            saved.last_record_saved(row.as_ref().map(columns).transpose()?);
        }
        Ok(Some(saved))
    }

    /// Writes the position in a transaction of `tokio-postgres`. `None` if the database has fenced the batch:
    /// roll back then.
    ///
    /// # Errors
    /// Any error of the driver.
    #[cfg(feature = "tokio-postgres")]
    pub async fn save_tokio_postgres(
        self,
        transaction: &tokio_postgres::Transaction<'_>,
    ) -> Result<Option<Saved>, tokio_postgres::Error> {
        let statement = self.statement();
        let row = transaction.query_typed_opt(statement.text, &with_types(&statement.parameters)).await?;
        let Some(mut saved) = self.saved(row.as_ref().map(columns).transpose()?) else { return Ok(None) };

        if saved.must_look_for_table() {
            let row = transaction.query_typed_one(FIND_TABLE_IN_POSTGRES, &[]).await?;
            saved.note_table(row.try_get(0)?);
        }
        if let Some(statement) = saved.last_record_statement() {
            let row = transaction.query_typed_opt(statement.text, &with_types(&statement.parameters)).await?;
            saved.last_record_saved(row.as_ref().map(columns).transpose()?);
        }
        Ok(Some(saved))
    }

    /// Writes the position in a transaction of `rusqlite`. `None` if the database has fenced the batch: roll
    /// back then. It needs SQLite 3.39 or later.
    ///
    /// # Errors
    /// Any error of the driver.
    #[cfg(feature = "rusqlite")]
    pub fn save_rusqlite(self, transaction: &rusqlite::Transaction<'_>) -> rusqlite::Result<Option<Saved>> {
        use rusqlite::OptionalExtension;

        let run = |statement: super::Statement<'_>| {
            let values = statement.parameters.iter().map(|parameter| match parameter {
                Parameter::Text(text) => text as &dyn rusqlite::ToSql,
                Parameter::Integer(number) => number,
            });
            let columns = |row: &rusqlite::Row<'_>| Ok((row.get(0)?, row.get(1)?));
            transaction.query_row(statement.text, rusqlite::params_from_iter(values), columns).optional()
        };

        let row = run(self.statement())?;
        let Some(mut saved) = self.saved(row) else { return Ok(None) };
        if saved.must_look_for_table() {
            saved.note_table(transaction.query_row(FIND_TABLE_IN_SQLITE, (), |row| row.get(0))?);
        }
        if let Some(statement) = saved.last_record_statement() {
            let row = run(statement)?;
            saved.last_record_saved(row);
        }
        Ok(Some(saved))
    }
}

/// Pairs the parameters with their types. The statement then needs one round trip and no prepared statement,
/// which a connection pooler may lose.
#[cfg(feature = "tokio-postgres")]
fn with_types<'a>(parameters: &'a [Parameter<'a>]) -> Vec<(&'a (dyn ToSql + Sync), Type)> {
    let typed = parameters.iter().map(|parameter| match parameter {
        Parameter::Text(text) => (text as &(dyn ToSql + Sync), Type::TEXT),
        Parameter::Integer(number) => (number as &(dyn ToSql + Sync), Type::INT8),
    });
    typed.collect()
}

/// Reads the two numbers in the row that a statement has returned.
#[cfg(feature = "tokio-postgres")]
fn columns(row: &tokio_postgres::Row) -> Result<(i64, Option<i64>), tokio_postgres::Error> {
    Ok((row.try_get(0)?, row.try_get(1)?))
}
