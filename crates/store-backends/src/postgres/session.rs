//! One connection to a database, with one request at a time.

use std::future::poll_fn;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use bytes::Bytes;
use milepost_shared_store::{Failure, KEYS_PER_LIST_MAX, Key, OBJECT_BYTES_MAX, Reply, Request};
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_postgres::error::Severity;
use tokio_postgres::types::ToSql;
use tokio_postgres::{AsyncMessage, Client, Error};
use tokio_postgres_rustls::MakeRustlsConnect;

use super::host::Host;
use super::login::{Driver, Login};
use super::table::{CREATE_TABLE, IS_MISSING, Known, Statements, failure};
use crate::limits::{Limits, SMALL_BYTES, late};
use crate::reasons::failed;

/// Whatever the settings of the server, the database and the user: commits wait for the disk and the standbys, warnings arrive, and
/// nothing but this program ends a request. Returns whether the server writes to its disk at all, and when it started.
const SET_UP: &str = "select
  set_config('synchronous_commit',
    case current_setting('synchronous_commit') when 'remote_apply' then 'remote_apply' else 'on' end, false),
  set_config('client_min_messages', 'warning', false),
  set_config('default_transaction_isolation', 'read committed', false),
  set_config('default_transaction_read_only', 'off', false),
  set_config('statement_timeout', '0', false),
  set_config('lock_timeout', '0', false),
  current_setting('fsync') = 'on' as is_durable,
  pg_postmaster_start_time() as started";

/// The name of a file of the write-ahead log begins with the timeline, in eight hexadecimal digits.
const TIMELINE: &str = "select left(pg_walfile_name(pg_current_wal_lsn()), 8)";

const NOT_DURABLE: &str = "the database runs with fsync=off, so it may lose commits when its machine fails. Set fsync to on, or use \
                           another database if the service does not allow that";

/// How long the server has to end a request that took too long.
const CANCEL_TIME_MAX: Duration = Duration::from_secs(1);

/// How long an answer waits for the session that replaces its own, and how long none does after a failure.
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(1);
const RENEWAL_BACKOFF: Duration = Duration::from_secs(60);

/// Comes after every character of a key.
const AFTER_ALL: char = '~';

pub(super) struct Session {
    pub(super) host: Host,
    /// When its server started.
    pub(super) started: SystemTime,
    client: Client,
    /// `None` until it has found the table.
    statements: Option<Statements>,
    /// The last warning of the server. A commit that did not reach the standby ends with one, and otherwise looks like success.
    warning: Arc<Mutex<Option<String>>>,
    was_late: AtomicBool,
    largest_sent_bytes: usize,
    largest_received_bytes: usize,
    renewal_failed: Option<Instant>,
    driver: Option<JoinHandle<()>>,
    tls: MakeRustlsConnect,
    limits: Limits,
}

impl Session {
    /// It writes nothing.
    pub(super) async fn open(login: &Login, host: &Host, limits: &Limits) -> Result<Self, Failure> {
        let (client, connection) = match login.timeout {
            Some(limit) => timeout(limit, login.connect(host)).await.map_err(|_| late(limit))?,
            None => limits.within(0, login.connect(host)).await?,
        }
        .map_err(|refusal| failed(refusal.reason))?;
        let warning = Arc::default();
        let mut session = Self {
            host: host.clone(),
            started: SystemTime::UNIX_EPOCH,
            client,
            statements: None,
            renewal_failed: None,
            driver: Some(tokio::spawn(drive(connection, Arc::clone(&warning)))),
            warning,
            was_late: AtomicBool::new(false),
            largest_sent_bytes: 0,
            largest_received_bytes: 0,
            tls: login.tls.clone(),
            limits: limits.clone(),
        };
        let settings = session.within(0, session.client.query_one(SET_UP, &[])).await?;
        session.started = settings.try_get("started").map_err(|error| failure(&error))?;
        let is_durable: bool = settings.try_get("is_durable").map_err(|error| failure(&error))?;
        if is_durable || !login.needs_fsync { Ok(session) } else { Err(failed(NOT_DURABLE)) }
    }

    /// The timeline of the server; `None` if it refuses to tell, as some services with a storage of their own do.
    pub(super) async fn timeline(&self) -> Result<Option<u32>, Failure> {
        let asked = async {
            match self.client.query_one(TIMELINE, &[]).await {
                Err(error) if error.as_db_error().is_some() => Ok(None),
                row => Ok(u32::from_str_radix(row?.try_get(0)?, 16).ok()),
            }
        };
        self.within(0, asked).await
    }

    pub(super) fn is_usable(&self) -> bool {
        !self.client.is_closed()
    }

    pub(super) fn was_late(&self) -> bool {
        self.was_late.load(Ordering::Relaxed)
    }

    /// About how much memory the driver keeps. It has two buffers for requests and one for answers, which double and never shrink.
    pub(super) fn buffers_bytes(&self) -> usize {
        3 * self.largest_sent_bytes + 2 * self.largest_received_bytes
    }

    /// Replaces this session by one with empty buffers. If the database has no free connection, this one serves on.
    pub(super) async fn renew(mut self, login: &Login) -> Self {
        if self.renewal_failed.is_some_and(|failed| failed.elapsed() < RENEWAL_BACKOFF) {
            return self;
        }
        match timeout(RENEWAL_TIMEOUT, self.successor(login))
            .await
            .unwrap_or_else(|_| Err(late(RENEWAL_TIMEOUT)))
        {
            Ok(successor) => {
                // No request is open, so the driver ends the connection in order.
                self.driver = None;
                successor
            }
            Err(failure) => {
                let (host, bytes) = (&self.host, self.buffers_bytes());
                tracing::warn!(
                    "cannot replace a connection to {host}, which keeps {bytes} bytes of buffers: {failure}"
                );
                self.renewal_failed = Some(Instant::now());
                self
            }
        }
    }

    /// If this session still works after the next one has begun, their server has run without a break, and cannot have gone back in time.
    async fn successor(&self, login: &Login) -> Result<Self, Failure> {
        let next = Self::open(login, &self.host, &self.limits).await?;
        self.client.batch_execute("").await.map_err(|error| failure(&error))?;
        if next.started == self.started {
            Ok(next)
        } else {
            Err(failed("the address leads to another server now"))
        }
    }

    pub(super) async fn ask(&mut self, request: &Request, known: &Known) -> Result<Reply, Failure> {
        self.take_warning();
        if self.statements.is_none() {
            self.statements = self.find_table(request, known).await?;
        }
        let reply = match (&self.statements, request) {
            (Some(statements), _) => self.execute(statements, request, known).await,
            (None, Request::Create { .. }) => Ok(Reply::NotCreated),
            (None, Request::Get { .. }) => Ok(Reply::Missing),
            (None, Request::List { .. }) => Ok(Reply::Listed(Vec::new())),
            (None, Request::Delete { .. }) => Ok(Reply::Deleted),
        };
        if let Request::Create { bytes, .. } = request {
            self.largest_sent_bytes = self.largest_sent_bytes.max(bytes.len());
        }
        if let Ok(Reply::Found(bytes)) = &reply {
            self.largest_received_bytes = self.largest_received_bytes.max(bytes.len());
        }
        match self.take_warning() {
            Some(warning) => Err(failed(warning)),
            None => reply,
        }
    }

    /// `None` if the database is an empty store.
    async fn find_table(&self, request: &Request, known: &Known) -> Result<Option<Statements>, Failure> {
        if !known.has_seen_table.load(Ordering::Relaxed) {
            if matches!(request, Request::Create { .. }) {
                self.within(0, self.client.batch_execute(CREATE_TABLE)).await?;
            } else if self
                .within(0, async { self.client.query_one(IS_MISSING, &[]).await?.try_get(0) })
                .await?
            {
                return Ok(None);
            }
            known.has_seen_table.store(true, Ordering::Relaxed);
        }
        self.within(0, Statements::prepare(&self.client)).await?.map(Some)
    }

    async fn execute(
        &self,
        statements: &Statements,
        request: &Request,
        known: &Known,
    ) -> Result<Reply, Failure> {
        let get = |key, part| self.get(statements, key, part, known);
        match request {
            Request::Create { key, bytes } if bytes.len() > OBJECT_BYTES_MAX => {
                Err(failed(format!("{key} has more than {OBJECT_BYTES_MAX} bytes")))
            }
            Request::Create { key, bytes } => {
                let values: [&(dyn ToSql + Sync); 2] = [&key.as_str(), &bytes.as_ref()];
                let created = self.client.execute(&statements.create, &values);
                let created = self.within(bytes.len() as u64, created).await?;
                Ok(if created == 1 { Reply::Created } else { Reply::NotCreated })
            }
            Request::Get { key, part: Some(part) } => {
                let found = get(key, part.clone()).await?;
                Ok(found.map_or(Reply::Missing, |(content, _)| Reply::Found(content)))
            }
            // Most objects are small. The others need more time, and nobody knows how much before the first answer.
            Request::Get { key, part: None } => match get(key, 0..SMALL_BYTES).await? {
                Some((_, size)) if size > SMALL_BYTES => {
                    let found = get(key, 0..size).await?;
                    Ok(found.map_or(Reply::Missing, |(content, _)| Reply::Found(content)))
                }
                Some((content, _)) => Ok(Reply::Found(content)),
                None => Ok(Reply::Missing),
            },
            Request::List { prefix, after } => self.list(statements, prefix, after.as_ref()).await,
            Request::Delete { key } => {
                let values: [&(dyn ToSql + Sync); 1] = [&key.as_str()];
                let deleted = self.client.query_one(&statements.delete, &values);
                self.within(0, deleted).await.map(|_| Reply::Deleted)
            }
        }
    }

    /// A part of an object, and the length of the whole in bytes.
    async fn get(
        &self,
        statements: &Statements,
        key: &Key,
        part: Range<u64>,
        known: &Known,
    ) -> Result<Option<(Bytes, u64)>, Failure> {
        let position =
            |position: u64| i32::try_from(position.min(OBJECT_BYTES_MAX as u64)).unwrap_or(i32::MAX);
        let (first, number) = (position(part.start) + 1, position(part.end.saturating_sub(part.start)));
        let values: [&(dyn ToSql + Sync); 3] = [&key.as_str(), &first, &number];
        let row = self.client.query_one(&statements.get, &values);
        let row = self.within(u64::from(number.unsigned_abs()), row).await?;
        known.note_standby(row.try_get(2).map_err(|error| failure(&error))?);
        let found = row
            .try_get(0)
            .and_then(|content: Option<&[u8]>| Ok(content.zip(row.try_get::<_, Option<i32>>(1)?)));
        let found = found.map_err(|error| failure(&error))?;
        Ok(found.map(|(content, size)| (Bytes::copy_from_slice(content), u64::from(size.unsigned_abs()))))
    }

    async fn list(
        &self,
        statements: &Statements,
        prefix: &Key,
        after: Option<&Key>,
    ) -> Result<Reply, Failure> {
        let (first, end) = (prefix.as_str(), format!("{prefix}{AFTER_ALL}"));
        let (after, limit) = (after.map_or("", Key::as_str), KEYS_PER_LIST_MAX as i64);
        let values: [&(dyn ToSql + Sync); 4] = [&first, &end, &after, &limit];
        let row = self.within(0, self.client.query_one(&statements.list, &values)).await?;
        let keys: Vec<&str> = row.try_get(0).map_err(|error| failure(&error))?;
        let keys: Result<_, _> = keys.into_iter().map(Key::new).collect();
        keys.map(Reply::Listed).map_err(|error| failed(error.to_string()))
    }

    /// Waits for an answer with this much data.
    async fn within<T>(
        &self,
        bytes: u64,
        answer: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Failure> {
        match self.limits.within(bytes, answer).await {
            Ok(answer) => answer.map_err(|error| failure(&error)),
            Err(late) => {
                self.was_late.store(true, Ordering::Relaxed);
                cancel(&self.client, &self.tls).await;
                Err(late)
            }
        }
    }

    fn take_warning(&self) -> Option<String> {
        self.warning.lock().unwrap_or_else(PoisonError::into_inner).take()
    }
}

impl Drop for Session {
    /// A request may still be waiting for its answer.
    fn drop(&mut self) {
        if let Some(driver) = &self.driver {
            driver.abort();
        }
    }
}

/// Ends a late request. Otherwise it would go on for as long as a standby is away, and keep a connection of the server.
pub(super) async fn cancel(client: &Client, tls: &MakeRustlsConnect) {
    // If this fails too, the server is away, and ends the request when it finds the connection closed.
    let _ = timeout(CANCEL_TIME_MAX, client.cancel_token().cancel_query(tls.clone())).await;
}

/// Moves bytes until the connection ends. Its end reaches every request by itself.
async fn drive(mut connection: Driver, warning: Arc<Mutex<Option<String>>>) {
    while let Some(Ok(message)) = poll_fn(|context| connection.poll_message(context)).await {
        if let AsyncMessage::Notice(notice) = message
            && notice.parsed_severity() == Some(Severity::Warning)
        {
            let text = [Some(notice.message()), notice.detail()]
                .into_iter()
                .flatten()
                .collect::<Vec<_>>()
                .join(". ");
            *warning.lock().unwrap_or_else(PoisonError::into_inner) = Some(text);
        }
    }
}
