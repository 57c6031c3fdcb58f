//! A table of objects in PostgreSQL.
//!
//! A row may be visible before its standby has it: after a crash, or after somebody cancelled the wait for the standby. And a server that
//! was replaced may still answer reads. So every answer that shows something waits for a commit of its own: once the standby has that,
//! it has everything that the answer shows, and nobody had replaced the server before.

use std::sync::{Mutex, MutexGuard, PoisonError};

use milepost_store::{Failure, Request};
use tokio::sync::Semaphore;
use tokio_postgres::Config;
use tokio_postgres_rustls::MakeRustlsConnect;

use crate::connection::{Answer, Service};
use crate::limits::Limits;
use crate::reasons::failed;

mod session;
mod settings;

pub(crate) use settings::open;

use session::Session;

/// The largest number of connections to the database. PostgreSQL allows 100 for everybody unless told otherwise.
const SESSIONS_MAX: usize = 8;

/// A database with the table of objects.
pub(crate) struct Postgres {
    config: Config,
    tls: MakeRustlsConnect,
    place: String,
    limits: Limits,
    free: Semaphore,
    idle: Mutex<Vec<Session>>,
}

impl Service for Postgres {
    fn answer(&self, request: Request) -> Answer<'_> {
        Box::pin(async move {
            let permit = self.limits.within(0, self.free.acquire()).await?;
            let _permit = permit.map_err(|error| failed(error.to_string()))?;
            let mut session = self.session().await?;
            let result = session.ask(&request).await;
            match result {
                Ok(_) => self.idle().push(session),
                // After a switch to another server, all the others are useless too.
                Err(_) => self.idle().clear(),
            }
            result
        })
    }

    fn place(&self) -> String {
        self.place.clone()
    }
}

impl Postgres {
    async fn session(&self) -> Result<Session, Failure> {
        let idle = self.idle().pop();
        match idle {
            Some(session) if session.is_usable() => Ok(session),
            _ => Session::open(&self.config, &self.tls, self.limits.clone()).await,
        }
    }

    fn idle(&self) -> MutexGuard<'_, Vec<Session>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
