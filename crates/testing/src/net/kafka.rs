//! A connection of a Kafka client. As in a Kafka broker, a request begins when the one before has its answer.

use std::io;
use std::rc::Rc;

use milepost_broker::node::{Admission, ConnectionId, Node, Session};
use milepost_wire::{RequestBody, decode_request};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::{Shared, gone};
use crate::broker::LENGTH_BYTES;
use crate::stage::Port;
use crate::stage::traffic::Route;

pub(super) async fn serve(shared: Rc<Shared>, stream: TcpStream, port: Port) {
    if shared.stage.borrow().is_down() {
        return;
    }
    let mut node_ended = shared.stage.borrow().node_ended.subscribe();
    let session = Session { host: "/127.0.0.1".to_owned(), ..Session::default() };
    let id = shared.stage.borrow_mut().broker.node.connect(session);
    let mut connection = Connection { shared: &shared, stream, port, id };
    let ended = tokio::select! {
        biased;
        _ = node_ended.changed() => return,
        ended = connection.converse() => ended,
    };
    // Errors of other kinds come from the socket: the client has gone.
    if let Some(error) = ended.err().filter(|error| error.kind() == io::ErrorKind::Other) {
        tracing::warn!("closing the connection of a client: {error}");
    }
    if node_ended.has_changed().is_ok_and(|has_ended| !has_ended) {
        shared.stage.borrow_mut().broker.node.disconnect(id);
    }
}

struct Connection<'a> {
    shared: &'a Shared,
    stream: TcpStream,
    port: Port,
    id: ConnectionId,
}

/// `None`: the connection ends. An empty frame: the request has no answer.
type Answered = io::Result<Option<Vec<u8>>>;

impl Connection<'_> {
    async fn converse(&mut self) -> io::Result<()> {
        loop {
            let request = self.receive().await?;
            let Some(answer) = self.answer(&request).await? else { return Ok(()) };
            self.stream.write_all(&answer).await?;
            if self.shared.stage.borrow().broker.node.is_closing(self.id) {
                return Ok(());
            }
        }
    }

    async fn receive(&mut self) -> io::Result<Vec<u8>> {
        let length = self.stream.read_u32().await? as usize;
        let max = self.shared.stage.borrow().broker.node.settings().request_max_bytes;
        if length > max {
            return Err(io::Error::other(format!(
                "a request of {length} bytes exceeds socket.request.max.bytes ({max}); the client may use TLS or HTTP"
            )));
        }
        let mut frame = Vec::new();
        if (&mut self.stream).take(length as u64).read_to_end(&mut frame).await? < length {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Ok(frame)
    }

    /// The answer with its length, after all faults.
    async fn answer(&self, frame: &[u8]) -> Answered {
        let stage = &self.shared.stage;
        let is_logged_in = stage.borrow().broker.node.is_logged_in(self.id);
        let Some((header, request)) = decode_request(frame).ok().filter(|_| is_logged_in) else {
            // The node knows what to do with logins, unknown versions and invalid requests.
            return self.ask_node(frame).await;
        };
        let route = stage.borrow_mut().route(self.port, &header, &request).map_err(io::Error::other)?;
        let answered = match &route {
            Route::Disconnect => return Ok(None),
            Route::Answer(answer) => return with_length(answer).map(Some),
            Route::Replace(other) => self.ask_node(other).await,
            Route::Delay(time) => {
                tokio::time::sleep(*time).await;
                self.ask_node(frame).await
            }
            // Records for a client that has gone are not delivered.
            Route::Pass if matches!(request, RequestBody::Fetch(_)) => tokio::select! {
                biased;
                () = gone(&self.stream) => return Ok(None),
                answered = self.ask_node(frame) => answered,
            },
            Route::Pass => self.ask_node(frame).await,
        };
        match answered? {
            Some(mut answer) if !answer.is_empty() => {
                answer.drain(..LENGTH_BYTES);
                let answer = stage.borrow_mut().answer(&route, &header, &request, answer);
                answer.map_err(io::Error::other)?.as_deref().map(with_length).transpose()
            }
            nothing => Ok(nothing),
        }
    }

    /// The node's answer with its length.
    async fn ask_node(&self, frame: &[u8]) -> Answered {
        let id = self.id;
        if !self.until(&mut |node| node.accepts(id, frame.len())).await {
            return Ok(None);
        }
        let now = self.shared.stage.borrow().broker.now();
        let admission = self.shared.stage.borrow_mut().broker.node.admit(now, id, frame);
        self.shared.work.notify_one();
        let mut answer = Vec::new();
        let mut is_answered = |node: &mut Node| {
            node.take_output(id, &mut answer);
            !answer.is_empty() || !node.owes_answers(id)
        };
        let is_open = self.until(&mut is_answered).await;
        match admission {
            Admission::Close(reason) if answer.is_empty() => Err(io::Error::other(reason)),
            _ => Ok(is_open.then_some(answer)),
        }
    }

    /// Returns `false` if the node closes the connection first.
    async fn until(&self, is_done: &mut dyn FnMut(&mut Node) -> bool) -> bool {
        loop {
            {
                let node = &mut self.shared.stage.borrow_mut().broker.node;
                if is_done(node) {
                    return true;
                }
                if node.is_closing(self.id) || node.has_ended(self.id) {
                    return false;
                }
            }
            self.shared.stepped.notified().await;
        }
    }
}

fn with_length(frame: &[u8]) -> io::Result<Vec<u8>> {
    let length = i32::try_from(frame.len()).map_err(io::Error::other)?;
    Ok([&length.to_be_bytes(), frame].concat())
}
