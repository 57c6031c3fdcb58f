//! The socket of the page: connections, TLS and limits. Requests are answered on threads that may block.

use std::borrow::Cow;
use std::convert::Infallible;
use std::io;
use std::net::{IpAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use milepost_client::Stop;
use milepost_ops::state::Files;
use rustls::ServerConfig;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;

use crate::collector::Collector;
use crate::guard::Guard;
use crate::metrics::Metrics;
use crate::notify::Notifier;
use crate::operations::Operations;
use crate::site::Site;
use crate::{Access, Backend, Log, Notifications, Proxy, Roles, responses};

/// Further connections wait until one ends.
const CONNECTIONS_MAX: usize = 512;
/// Further requests wait for a thread.
const THREADS_MAX: usize = 32;
/// The head of a request has the name of a group, of up to 32 KiB.
const HEAD_BYTES_MAX: usize = 128 << 10;
/// A body is a short form.
const BODY_BYTES_MAX: usize = 16 << 10;
/// How long a client may take for a handshake, a head or a body.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(10);
/// A client that reads no answer would otherwise keep its connection for ever.
const CONNECTION_LIFETIME: Duration = Duration::from_secs(600);
/// How long the last answer of a connection may take.
const LAST_ANSWER_TIMEOUT: Duration = Duration::from_secs(120);
/// The pause after a connection could not be accepted.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// How the page behaves.
pub struct Options {
    /// The source with the login of the profile.
    pub source: Arc<dyn Backend>,
    /// Who may see the page.
    pub access: Access,
    /// What each person may do.
    pub roles: Option<Roles>,
    /// The port for metrics, and the most series about the groups and topics of one cluster.
    pub metrics: Option<(TcpListener, usize)>,
    /// The webhooks to notify.
    pub webhooks: Option<Notifications>,
    /// The log of logins and changes.
    pub log: Log,
    /// Whether people may apply plans, acknowledge findings and silence them.
    pub allows_changes: bool,
    /// Where the results of changes are kept.
    pub results: Result<Files, milepost_ops::Error>,
    /// The time between two polls.
    pub interval: Duration,
    /// Its certificate, for HTTPS.
    pub certificate: Option<CertifiedKey>,
    /// The proxy in front of it.
    pub proxy: Option<Proxy>,
    /// Escapes the characters that would be invisible, or turn the text around them.
    pub visible: fn(&str) -> Cow<'_, str>,
}

/// A page that is being served. Dropping it closes its port, and waits for the changes and the
/// notifications that are on their way.
pub struct Page {
    /// The thread of the page ends when this sender is dropped.
    _closing: tokio::sync::oneshot::Sender<()>,
    stop: Stop,
    notifier: Notifier,
    operations: Arc<Operations>,
}

impl Drop for Page {
    fn drop(&mut self) {
        self.operations.finish();
        self.stop.set();
        self.notifier.finish();
    }
}

impl Page {
    /// Serves the page on a thread of its own. The caller has decided that this is safe on the address of the
    /// socket.
    ///
    /// # Errors
    /// If a thread or TLS cannot be set up.
    pub fn serve(socket: TcpListener, options: Options) -> io::Result<Self> {
        let Options { source, access, roles, metrics, webhooks, log, allows_changes, proxy, visible, .. } =
            options;
        let tls = options.certificate.map(tls_acceptor).transpose()?;
        let shared = Arc::new(Collector::new(source, options.interval));
        let stop = Stop::default();

        // Metrics and webhooks need polls all the time. Otherwise, requests drive the polls.
        let is_watching = metrics.is_some() || webhooks.is_some();
        if is_watching {
            shared.watch(&stop)?;
        } else if !matches!(access, Access::Login(_)) {
            // One poll at the start gives the first view its lines, however large the cluster is.
            shared.refresh_polls();
        }
        if !is_watching {
            shared.poll_recorded_clusters(&stop)?;
        }

        let notifier = match webhooks {
            Some(webhooks) => webhooks.start(&shared, &log, &stop)?,
            None => Notifier::default(),
        };
        if let Some((port, series_max)) = metrics {
            let metrics = Metrics::new(Arc::clone(&shared), notifier.deliveries.clone(), series_max);
            milepost_metrics_port::serve(port, Arc::new(metrics))?;
        }

        let operations = Arc::new(Operations::load(options.results, &log));
        let site = Arc::new(Site {
            guard: Guard { has_tls: tls.is_some(), proxy },
            access,
            roles,
            shared,
            is_watching,
            deliveries: notifier.deliveries.clone(),
            sessions: Default::default(),
            plans: Default::default(),
            operations: Arc::clone(&operations),
            applying: Default::default(),
            running_logins: Default::default(),
            running_reads: Default::default(),
            cookie_name: format!("milepost-{}", socket.local_addr()?.port()),
            allows_changes,
            log,
            visible,
        });
        let closing = start_listening(socket, tls, site)?;
        Ok(Self { _closing: closing, stop, notifier, operations })
    }
}

/// Starts the thread that serves connections. It runs until the returned sender is dropped.
fn start_listening(
    socket: TcpListener,
    tls: Option<TlsAcceptor>,
    site: Arc<Site>,
) -> io::Result<tokio::sync::oneshot::Sender<()>> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .max_blocking_threads(THREADS_MAX)
        .build()?;
    socket.set_nonblocking(true)?;
    let socket = runtime.block_on(async { tokio::net::TcpListener::from_std(socket) })?;

    let (closing, closed) = tokio::sync::oneshot::channel::<()>();
    std::thread::Builder::new().name("page".to_owned()).spawn(move || {
        runtime.spawn(accept_connections(socket, tls, site));
        // Nothing is ever sent: the end of the sender is the signal.
        let _ = runtime.block_on(closed);
        runtime.shutdown_background();
    })?;
    Ok(closing)
}

fn tls_acceptor(certificate: CertifiedKey) -> io::Result<TlsAcceptor> {
    let config = ServerConfig::builder_with_provider(Arc::new(milepost_keys::crypto_provider()))
        .with_safe_default_protocol_versions()
        .map_err(io::Error::other)?
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(certificate)));
    Ok(TlsAcceptor::from(Arc::new(config)))
}

/// Serves each connection in a task of its own, up to [`CONNECTIONS_MAX`] at a time.
async fn accept_connections(socket: tokio::net::TcpListener, tls: Option<TlsAcceptor>, site: Arc<Site>) {
    let free_slots = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    while let Ok(slot) = Arc::clone(&free_slots).acquire_owned().await {
        let (stream, peer) = match accept(&socket).await {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!("the web UI cannot accept a connection: {error}");
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };

        let tls = tls.clone();
        let site = Arc::clone(&site);
        tokio::spawn(async move {
            if let Err(error) = serve_connection(stream, tls, peer, site).await {
                tracing::debug!("a connection to the web UI has ended: {error}");
            }
            drop(slot);
        });
    }
}

async fn accept(socket: &tokio::net::TcpListener) -> io::Result<(TcpStream, IpAddr)> {
    let (stream, peer) = socket.accept().await?;
    stream.set_nodelay(true)?;
    Ok((stream, peer.ip()))
}

async fn serve_connection(
    stream: TcpStream,
    tls: Option<TlsAcceptor>,
    peer: IpAddr,
    site: Arc<Site>,
) -> io::Result<()> {
    let Some(tls) = tls else { return serve_http(stream, peer, site).await };
    let encrypted = timeout(CLIENT_TIMEOUT, tls.accept(stream)).await??;
    serve_http(encrypted, peer, site).await
}

/// Answers requests until the client closes the connection, or the connection is too old.
async fn serve_http(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    peer: IpAddr,
    site: Arc<Site>,
) -> io::Result<()> {
    let service = service_fn(move |request| answer(request, peer, Arc::clone(&site)));
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(CLIENT_TIMEOUT)
        .max_buf_size(HEAD_BYTES_MAX)
        .serve_connection(TokioIo::new(stream), service);
    let mut connection = std::pin::pin!(connection);
    if let Ok(ended) = timeout(CONNECTION_LIFETIME, connection.as_mut()).await {
        return ended.map_err(io::Error::other);
    }

    // The lifetime is over, but a request that is being answered may still finish.
    connection.as_mut().graceful_shutdown();
    timeout(LAST_ANSWER_TIMEOUT, connection).await?.map_err(io::Error::other)
}

/// Reads the body of a request, and lets the site answer it on a thread that may block.
async fn answer(
    request: Request<Incoming>,
    peer: IpAddr,
    site: Arc<Site>,
) -> Result<Response<Full<Bytes>>, Infallible> {
    let error = |status, message| Ok(responses::text(status, message).map(Full::new));

    let (head, body) = request.into_parts();
    let body = match timeout(CLIENT_TIMEOUT, Limited::new(body, BODY_BYTES_MAX).collect()).await {
        Ok(Ok(body)) => body.to_bytes(),
        Ok(Err(_)) => {
            return error(
                StatusCode::PAYLOAD_TOO_LARGE,
                "the body is too large or damaged; send a short form",
            );
        }
        Err(_) => {
            return error(StatusCode::REQUEST_TIMEOUT, "the body did not arrive in time; send it again");
        }
    };

    let request = Request::from_parts(head, body);
    match tokio::task::spawn_blocking(move || responses::compress(&request, site.answer(&request, peer)))
        .await
    {
        Ok(response) => Ok(response.map(Full::new)),
        Err(_panic) => error(StatusCode::INTERNAL_SERVER_ERROR, "this is a bug; please report it"),
    }
}
