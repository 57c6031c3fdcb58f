//! One connection to a database, with one request at a time.

use std::future::poll_fn;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime};

use milepost_shared_store::Failure;
use milepost_store_network::limits::{Limits, late};
use milepost_store_network::reasons::failed;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_postgres::error::Severity;
use tokio_postgres::{AsyncMessage, Client, Error};
use tokio_postgres_rustls::MakeRustlsConnect;

use crate::host::Host;
use crate::login::{Driver, Login, failure};

/// Whatever the settings of the server, the database and the user: commits wait for the disk and the
/// standbys, warnings arrive, and nothing but this program ends a request. Returns whether the server writes
/// to its disk at all, and when it started.
const SET_UP: &str = "select
  set_config('synchronous_commit',
    case current_setting('synchronous_commit') when 'remote_apply' then 'remote_apply' else 'on' end, false),
  set_config('client_min_messages', 'warning', false),
  set_config('default_transaction_isolation', 'read committed', false),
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

/// A connection whose commits wait for the disk and the standbys.
pub struct Session {
    /// Where it leads.
    pub host: Host,
    /// When its server started.
    pub started: SystemTime,
    /// It makes the requests for [`Session::within`].
    pub client: Client,
    /// The last warning of the server. A commit that did not reach the standby ends with one, and otherwise
    /// looks like success.
    warning: Arc<Mutex<Option<String>>>,
    was_late: AtomicBool,
    driver: Option<JoinHandle<()>>,
    tls: MakeRustlsConnect,
    limits: Limits,
}

impl Session {
    /// It writes nothing.
    pub async fn open(login: &Login, host: &Host, limits: &Limits) -> Result<Self, Failure> {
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
            driver: Some(tokio::spawn(drive(connection, Arc::clone(&warning)))),
            warning,
            was_late: AtomicBool::new(false),
            tls: login.tls.clone(),
            limits: limits.clone(),
        };
        let settings = session.within(0, session.client.query_one(SET_UP, &[])).await?;
        let settings = settings.map_err(|error| failure(&error))?;
        session.started = settings.try_get("started").map_err(|error| failure(&error))?;
        let is_durable: bool = settings.try_get("is_durable").map_err(|error| failure(&error))?;
        if is_durable || !login.needs_fsync { Ok(session) } else { Err(failed(NOT_DURABLE)) }
    }

    /// The timeline of the server; `None` if it refuses to tell, as some services with a storage of their own
    /// do.
    pub(crate) async fn timeline(&self) -> Result<Option<u32>, Failure> {
        let asked = async {
            match self.client.query_one(TIMELINE, &[]).await {
                Err(error) if error.as_db_error().is_some() => Ok(None),
                row => Ok(u32::from_str_radix(row?.try_get(0)?, 16).ok()),
            }
        };
        self.within(0, asked).await?.map_err(|error| failure(&error))
    }

    /// Whether the connection is still open.
    pub fn is_usable(&self) -> bool {
        !self.client.is_closed()
    }

    /// Whether a request has reached its time limit.
    pub fn was_late(&self) -> bool {
        self.was_late.load(Ordering::Relaxed)
    }

    /// If this session still works after the next one has begun, their server has run without a break, and
    /// cannot have gone back in time.
    pub async fn successor(&self, login: &Login) -> Result<Self, Failure> {
        let next = Self::open(login, &self.host, &self.limits).await?;
        self.client.batch_execute("").await.map_err(|error| failure(&error))?;
        if next.started == self.started {
            Ok(next)
        } else {
            Err(failed("the address leads to another server now"))
        }
    }

    /// Lets the driver end the connection in order. No request may be open.
    pub fn close(mut self) {
        self.driver = None;
    }

    /// Waits for an answer with this much data. The outer error means that it was late, and is cancelled.
    pub async fn within<T>(
        &self,
        bytes: u64,
        answer: impl Future<Output = Result<T, Error>>,
    ) -> Result<Result<T, Error>, Failure> {
        match self.limits.within(bytes, answer).await {
            Ok(answer) => Ok(answer),
            Err(late) => {
                self.was_late.store(true, Ordering::Relaxed);
                cancel(&self.client, &self.tls).await;
                Err(late)
            }
        }
    }

    /// The last warning of the server since the previous call.
    pub fn take_warning(&self) -> Option<String> {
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

/// Ends a late request. Otherwise it would go on for as long as a standby is away, and keep a connection of
/// the server.
pub(crate) async fn cancel(client: &Client, tls: &MakeRustlsConnect) {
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
