//! The frames of one client between two servers. They pass unchanged and in order.
//!
//! An owner that has handed over returns the connection, after its last response:
//!
//! ```text
//! owner → forwarder   the length −1
//! forwarder → owner   the end of its direction (close_notify)
//! owner → forwarder   a line of JSON with the login; all bytes that it has not admitted; the end of its
//! direction
//! ```
//!
//! So each request is handled exactly once, and the forwarder keeps no copies.

use std::cell::Cell;
use std::io;
use std::pin::pin;
use std::time::Duration;

use milepost_cluster::Login;
use tokio::sync::Notify;
use tokio::time::timeout;

use super::transport::{Incoming, Stream};

const RETURN: [u8; 4] = (-1_i32).to_be_bytes();
/// The most returned bytes besides one request: those in the buffers of two sockets.
const BUFFERED_BYTES_MAX: usize = 64 << 20;
/// The most returned bytes, whatever the largest request of the owner is.
const RETURNED_BYTES_MAX: usize = i32::MAX as usize;
/// How long a server that stops waits for the last responses. A Produce with `acks=0` never gets one.
const LAST_RESPONSES_TIME: Duration = Duration::from_secs(1);

/// How the forwarding to one owner ended.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Relayed {
    Closed,
    /// The owner's side has ended while every request had its response.
    Interrupted,
    /// The client's stream has the requests for the next owner.
    Returned(Option<Login>),
}

/// Counts the frames of one direction.
#[derive(Default)]
struct Frames {
    complete: Cell<u64>,
    /// The missing bytes of the frame that has begun.
    missing: Cell<usize>,
}

impl Frames {
    /// Returns how many of the next bytes belong to frames. The rest begins with a length that is incomplete
    /// or negative.
    fn pass(&self, bytes: &[u8]) -> usize {
        let mut rest = bytes;
        while !rest.is_empty() {
            if self.missing.get() == 0 {
                let length = rest.first_chunk().map(|length| usize::try_from(i32::from_be_bytes(*length)));
                let Some(Ok(length)) = length else { break };
                self.missing.set(RETURN.len() + length);
            }
            let count = self.missing.get().min(rest.len());
            rest = &rest[count..];
            self.missing.set(self.missing.get() - count);
            self.complete.set(self.complete.get() + u64::from(self.missing.get() == 0));
        }
        bytes.len() - rest.len()
    }
}

/// Forwards requests and responses. After `stop` it forwards no more requests, and ends when all have their
/// responses. After `gone` it expects nothing more from the owner.
pub(super) async fn relay(
    client: &mut Stream,
    mut owner: Stream,
    idle: Duration,
    stop: impl Future<Output = ()>,
    gone: impl Future<Output = io::Error>,
) -> io::Result<Relayed> {
    let requests = Frames::default();
    let responses = Frames::default();
    let returning = Notify::new();
    let delivered = Notify::new();
    let answered = Cell::new(0);
    let up = async {
        let mut stop = pin!(stop);
        loop {
            let count = requests.pass(&client.unread);
            // A response can come before a network thread reports the write. Its request must not go to the
            // next owner too.
            let rest = client.unread.split_off(count);
            let passed = std::mem::replace(&mut client.unread, rest);
            if owner.outgoing.write_all(&passed).await.is_err() {
                // The other direction delivers the owner's last response, and then ends too.
                return std::future::pending().await;
            }
            drop(passed);
            if client.unread.len() >= RETURN.len() {
                return Err(io::Error::other("invalid request length"));
            }
            tokio::select! {
                biased;
                () = returning.notified() => {
                    owner.outgoing.close().await?;
                    return std::future::pending().await;
                }
                () = &mut stop => break,
                read = client.incoming.read(&mut client.unread) => if read? == 0 { return Ok(()) },
            }
        }
        let all_answered = async {
            while answered.get() < requests.complete.get() {
                delivered.notified().await;
            }
        };
        timeout(LAST_RESPONSES_TIME, all_answered).await.map_err(|_| io::Error::other("this server stops"))
    };
    let down = async {
        while !owner.unread.starts_with(&RETURN) {
            if owner.unread.len() >= RETURN.len() || owner.incoming.read(&mut owner.unread).await? == 0 {
                return Ok(false);
            }
            let count = responses.pass(&owner.unread);
            timeout(idle, client.outgoing.write_all(&owner.unread[..count])).await??;
            owner.unread.drain(..count);
            answered.set(responses.complete.get());
            delivered.notify_one();
        }
        returning.notify_one();
        read_to_end(&mut owner.incoming, &mut owner.unread, RETURNED_BYTES_MAX).await.map(|()| true)
    };
    let is_returned = tokio::select! {
        ended = up => return ended.map(|()| Relayed::Closed),
        is_returned = down => is_returned,
        error = gone => Err(error),
    };

    if matches!(is_returned, Ok(true)) {
        return take_back(client, &owner.unread[RETURN.len()..]);
    }
    let is_all_answered = requests.missing.get() == 0 && answered.get() == requests.complete.get();
    if is_all_answered {
        return Ok(Relayed::Interrupted);
    }
    is_returned?;
    Ok(Relayed::Closed)
}

/// Puts the requests that an owner has returned before those that the client has sent since.
fn take_back(client: &mut Stream, returned: &[u8]) -> io::Result<Relayed> {
    let mut parts = returned.splitn(2, |byte| *byte == b'\n');
    let login = serde_json::from_slice(parts.next().unwrap_or_default())?;
    client.unread = [parts.next().unwrap_or_default(), &client.unread].concat();
    Ok(Relayed::Returned(login))
}

/// Returns a connection to the server that forwards it.
pub(super) async fn give_back(
    stream: &mut Stream,
    login: Option<Login>,
    request_max_bytes: usize,
) -> io::Result<()> {
    stream.outgoing.write_all(&RETURN).await?;
    read_to_end(&mut stream.incoming, &mut stream.unread, request_max_bytes + BUFFERED_BYTES_MAX).await?;
    stream.outgoing.write_all((serde_json::to_string(&login)? + "\n").as_bytes()).await?;
    stream.outgoing.write_all(&stream.unread).await?;
    stream.outgoing.close().await
}

async fn read_to_end(incoming: &mut Incoming, bytes: &mut Vec<u8>, max_bytes: usize) -> io::Result<()> {
    while incoming.read(bytes).await? > 0 {
        if bytes.len() > max_bytes {
            return Err(io::Error::other(format!("more than {max_bytes} bytes wait for the next owner")));
        }
    }
    // If bytes were missing, the next owner would take the middle of one request for the beginning of
    // another.
    if incoming.is_cut() { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use super::super::transport::tests::{pair, with_each_network};
    use super::*;

    #[test]
    fn frames_are_counted_however_their_bytes_arrive() {
        let bytes =
            [&[0, 0, 0, 5, 255, 255, 255, 255, 9][..], &[0; 4], &[0, 0, 0, 1, 7], &RETURN, b"rest"].concat();
        for size in 1..=bytes.len() {
            let (frames, mut unread) = (Frames::default(), Vec::new());
            for chunk in bytes.chunks(size) {
                unread.extend(chunk);
                unread.drain(..frames.pass(&unread));
            }
            assert_eq!((frames.complete.get(), &unread[..]), (3, &bytes[18..]), "{size}");
        }
    }

    #[test]
    fn only_a_connection_without_open_requests_outlasts_its_owner() {
        const FRAME: [u8; 5] = [0, 0, 0, 1, 7];
        with_each_network(async |network| {
            for (sent, received, expected) in [
                (5, 5, Relayed::Interrupted),
                (5, 4, Relayed::Closed),
                (9, 5, Relayed::Closed),
                (10, 5, Relayed::Closed),
            ] {
                let ((client, mut accepted), (channel, mut owner)) =
                    (pair(network).await, pair(network).await);
                client.outgoing.write_all(&FRAME.repeat(2)[..sent]).await.unwrap();
                let fail = async move {
                    while owner.unread.len() < sent {
                        owner.incoming.read(&mut owner.unread).await.unwrap();
                    }
                    owner.outgoing.write_all(&FRAME[..received]).await.unwrap();
                };
                let (ended, ()) =
                    tokio::join!(relay(&mut accepted, channel, Duration::MAX, pending(), pending()), fail);
                assert_eq!(ended.unwrap(), expected, "{sent} and {received} bytes");
                assert!(accepted.unread.is_empty(), "the next owner would get a request again");
            }
        });
    }

    #[test]
    fn a_client_cannot_speak_for_a_server() {
        with_each_network(async |network| {
            let ((client, mut accepted), (channel, mut owner)) = (pair(network).await, pair(network).await);
            client.outgoing.write_all(&[&RETURN[..], b"{\"user\":\"admin\"}\n"].concat()).await.unwrap();
            let ended = relay(&mut accepted, channel, Duration::MAX, pending(), pending()).await;
            assert_eq!(ended.unwrap_err().to_string(), "invalid request length");
            assert_eq!(owner.incoming.read(&mut owner.unread).await.unwrap(), 0);
        });
    }
}
