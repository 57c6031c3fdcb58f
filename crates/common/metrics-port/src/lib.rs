//! The port for monitoring systems, with `/metrics`, `/livez` and `/readyz`.
//!
//! It has threads of its own, so a slow client delays only its own response, and the port answers before a
//! server has recovered its data. A connection carries one request.

mod answer;
mod body;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use milepost_metrics::Source;
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::timeout;

pub use answer::accepts_gzip;

use answer::Pages;

/// The most connections at the same time. Further ones are closed.
const CONNECTIONS_MAX: usize = 32;
/// The most bytes of a request's head.
const HEAD_BYTES_MAX: usize = 8 << 10;
/// The most headers. Browsers and proxies send about twenty.
const HEADERS_MAX: usize = 64;
/// How long a client may take to send its request.
const REQUEST_TIME: Duration = Duration::from_secs(5);
/// How long the source may take for a page, and the client to read it.
const RESPONSE_TIME: Duration = Duration::from_secs(40);
/// How long the port waits for the client to close the connection after the response.
const CLOSE_TIME: Duration = Duration::from_secs(1);
/// The pause after a connection could not be accepted.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
const THREAD_NAME: &str = "milepost-metrics";

/// Serves the pages on threads of its own, until the process ends.
///
/// # Errors
/// The system cannot create a thread, or watch the socket.
pub fn serve(listener: std::net::TcpListener, source: Arc<dyn Source>) -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .thread_name(THREAD_NAME)
        .max_blocking_threads(CONNECTIONS_MAX)
        .build()?;
    listener.set_nonblocking(true)?;
    let listener = {
        let _context = runtime.enter();
        TcpListener::from_std(listener)?
    };

    let pages = Arc::new(Pages::new(source));
    let thread = std::thread::Builder::new().name(THREAD_NAME.to_owned());
    thread.spawn(move || runtime.block_on(accept_connections(listener, pages)))?;
    Ok(())
}

async fn accept_connections(listener: TcpListener, pages: Arc<Pages>) {
    let free_slots = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    loop {
        let Ok((stream, _peer)) = listener.accept().await else {
            tokio::time::sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let Ok(slot) = Arc::clone(&free_slots).try_acquire_owned() else { continue };

        let pages = Arc::clone(&pages);
        tokio::spawn(async move {
            // If this fails, the client has disconnected or was too slow, and nobody is left to be told.
            let _gone = serve_connection(stream, pages).await;
            drop(slot);
        });
    }
}

async fn serve_connection(mut stream: TcpStream, pages: Arc<Pages>) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let service = service_fn(move |request| Arc::clone(&pages).answer(request));
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(REQUEST_TIME)
        .max_buf_size(HEAD_BYTES_MAX)
        .max_headers(HEADERS_MAX)
        .keep_alive(false)
        // Some probes, such as `nc`, close their side as soon as they have sent the request.
        .half_close(true)
        .title_case_headers(true)
        .auto_date_header(false)
        .serve_connection(TokioIo::new(&mut stream), service);
    let served = timeout(REQUEST_TIME + RESPONSE_TIME, connection).await?;

    // If the port closed the connection while bytes of the client are unread, the client could lose the
    // response, such as the refusal of a head that is too large.
    stream.shutdown().await?;
    timeout(CLOSE_TIME, tokio::io::copy(&mut stream, &mut tokio::io::sink())).await??;
    served.map_err(io::Error::other)
}
