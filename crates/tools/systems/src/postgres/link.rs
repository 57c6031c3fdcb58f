//! The one connection to a database, on which the adapters of a command run their statements.

use std::sync::{PoisonError, RwLock};

use milepost_positions::{Cause, Problem};
use milepost_postgres::{PostgresAccess, PostgresConnection, PostgresRefusal};
use tokio::runtime::{Builder, Runtime};
use tokio_postgres::error::SqlState;
use tokio_postgres::types::{ToSql, Type};

use crate::shared_link::SharedLink;

/// Whether a statement may be in flight with those of other adapters.
#[derive(Clone, Copy)]
pub(super) enum Turn {
    /// For a short read of the catalog.
    Shared,
    /// For a statement that writes or can take long. The server runs statements in their order, so the ones
    /// behind it would run out of time, and their cancellation would hit the wrong statement.
    Alone,
}

#[derive(Default)]
pub(super) struct Session {
    link: SharedLink<Link>,
    turns: RwLock<()>,
}

/// The result of a statement that was sent.
pub(super) struct Sent {
    /// The only value of the only row.
    pub(super) answer: Result<String, Problem>,
    /// The name and the port by which the statement has reached the server.
    pub(super) host: (String, u16),
    /// Whether the connection was made for this statement.
    pub(super) has_connected: bool,
}

impl Session {
    /// Runs a statement. It connects if necessary, and closes a connection that has failed.
    pub(super) fn query(
        &self,
        access: &PostgresAccess,
        turn: Turn,
        sql: &str,
        values: &[&str],
    ) -> Result<Sent, Problem> {
        let send = || self.send(access, sql, values);
        match turn {
            Turn::Shared => {
                let _turn = self.turns.read().unwrap_or_else(PoisonError::into_inner);
                send()
            }
            Turn::Alone => self.alone(send),
        }
    }

    /// Sends a command of the replication protocol, on a connection of its own. A server allows only few of
    /// those, so there is one at a time.
    pub(super) fn send_replication_command(
        &self,
        access: &PostgresAccess,
        command: &str,
    ) -> Result<(), Problem> {
        let send = async {
            let connection = access.connect_for_replication().await?;
            let answer = connection.answer(connection.client.batch_execute(command)).await;
            connection.close().await;
            answer
        };
        self.alone(|| new_runtime()?.block_on(send).map_err(refusal_problem))
    }

    fn alone<T>(&self, work: impl FnOnce() -> T) -> T {
        let _turn = self.turns.write().unwrap_or_else(PoisonError::into_inner);
        work()
    }

    fn send(&self, access: &PostgresAccess, sql: &str, values: &[&str]) -> Result<Sent, Problem> {
        let mut has_connected = false;
        let link = self.link.get(|| {
            has_connected = true;
            Link::connect(access)
        })?;
        let connection = link.connection.as_ref().expect("only the drop takes the connection");

        let values: Vec<_> = values.iter().map(|value| (value as &(dyn ToSql + Sync), Type::TEXT)).collect();
        let request = async { connection.client.query_typed_one(sql, &values).await?.try_get(0) };
        let answer = link.runtime.block_on(connection.answer(request)).map_err(refusal_problem);
        if answer.as_ref().is_err_and(|problem| problem.cause == Cause::Unreachable) {
            self.link.retire(&link);
        }
        Ok(Sent { answer, host: connection.host.clone(), has_connected })
    }
}

/// A connection with the runtime that drives it.
struct Link {
    runtime: Runtime,
    /// It is `None` only during the drop.
    connection: Option<PostgresConnection>,
}

impl Link {
    fn connect(access: &PostgresAccess) -> Result<Self, Problem> {
        let runtime = new_runtime()?;
        let connection = runtime.block_on(access.connect()).map_err(refusal_problem)?;
        Ok(Self { runtime, connection: Some(connection) })
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        if let Some(connection) = self.connection.take() {
            self.runtime.block_on(connection.close());
        }
    }
}

fn new_runtime() -> Result<Runtime, Problem> {
    let runtime = Builder::new_current_thread().enable_all().build();
    runtime.map_err(|error| Problem::other(format!("cannot start a runtime: {error}")))
}

fn refusal_problem(PostgresRefusal { reason, code }: PostgresRefusal) -> Problem {
    // An error without an SQLSTATE does not come from the server.
    let Some(code) = code else { return Problem::unreachable(reason) };

    // These are the classes of broken connections, and of servers that start, stop or end the session.
    if code.code().starts_with("08") || code.code().starts_with("57P") {
        return Problem::unreachable(reason);
    }
    match code {
        SqlState::INVALID_PASSWORD => Problem::denied(format!(
            "{reason}; check the user, and the password in PGPASSWORD, ~/.pgpass or the profile"
        )),
        SqlState::INVALID_AUTHORIZATION_SPECIFICATION | SqlState::INSUFFICIENT_PRIVILEGE => {
            Problem::denied(reason)
        }
        SqlState::INVALID_CATALOG_NAME | SqlState::UNDEFINED_OBJECT => Problem::not_found(reason),
        SqlState::OBJECT_IN_USE => Problem::other(format!("{reason}; stop it first")),
        _ => Problem::other(reason),
    }
}
