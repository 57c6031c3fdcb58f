//! A connection that sends commands over HTTP.

use std::io;
use std::rc::Rc;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::Shared;
use crate::http::{self, Afterwards, Received, Refusal};

/// How much is asked of the socket at once.
const READ_BYTES: usize = 16 << 10;
/// How long a client may be silent before it closes a connection that has ended.
const CLOSE_TIME: Duration = Duration::from_secs(1);

pub(super) async fn serve(shared: Rc<Shared>, mut stream: TcpStream) {
    if let Err(error) = converse(&shared, &mut stream).await {
        tracing::debug!("a control connection has ended: {error}");
    }
}

async fn converse(shared: &Shared, stream: &mut TcpStream) -> io::Result<()> {
    let mut buffer = Vec::new();
    loop {
        let request = match http::read(&buffer) {
            Received::Request(request) => request,
            incomplete => {
                if incomplete == Received::Expecting {
                    stream.write_all(b"HTTP/1.1 100 Continue\r\n\r\n").await?;
                }
                buffer.reserve(READ_BYTES);
                if stream.read_buf(&mut buffer).await? == 0 {
                    return Ok(());
                }
                continue;
            }
        };
        buffer.drain(..request.bytes);
        let result = match request.command {
            Err(refusal) => Err(refusal),
            Ok(command) => tokio::select! {
                biased;
                result = shared.execute(command) => result.map_err(Refusal::from),
                () = gone(stream) => return Ok(()),
            },
        };
        stream.write_all(http::response(result, request.afterwards).as_bytes()).await?;
        if request.afterwards == Afterwards::Close {
            // If the socket closed with unread bytes, the client could lose the response.
            stream.shutdown().await?;
            buffer.resize(READ_BYTES, 0);
            while tokio::time::timeout(CLOSE_TIME, stream.read(&mut buffer)).await?? > 0 {}
            return Ok(());
        }
    }
}

/// Resolves when a client that sends nothing more has disconnected.
async fn gone(stream: &TcpStream) {
    if stream.peek(&mut [0]).await.is_ok_and(|count| count > 0) {
        std::future::pending::<()>().await;
    }
}
