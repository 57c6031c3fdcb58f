//! A connection of a Kafka client. As in a Kafka broker, a request begins when the one before has its answer.

use std::cell::RefCell;
use std::io;
use std::rc::Rc;

use milepost_node::{Admission, ConnectionId, Node, Session};
use milepost_wire::{ApiKey, RequestBody, decode_request};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::Shared;
use crate::broker::LENGTH_BYTES;
use crate::stage::Port;
use crate::stage::traffic::Route;

/// The most bytes that are read while an earlier request waits. A client that has sent more is taken to be there.
const AHEAD_BYTES_MAX: usize = 1 << 20;

pub(super) async fn serve(shared: Rc<Shared>, stream: TcpStream, port: Port) {
    if shared.stage.borrow().is_down() {
        return;
    }
    let mut node_ended = shared.stage.borrow().node_ended.subscribe();
    let session = Session { host: "/127.0.0.1".to_owned(), ..Session::default() };
    let id = shared.stage.borrow_mut().broker.node.connect(session);
    let number = shared.stage.borrow_mut().new_id();
    let mut connection = Connection { shared: &shared, stream, ahead: RefCell::default(), port, id, number };
    let ended = tokio::select! {
        biased;
        _ = node_ended.changed() => Ok(()),
        ended = connection.converse() => ended,
    };
    shared.stage.borrow_mut().note_closed(number);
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
    /// The bytes that have been read after the present request.
    ahead: RefCell<Vec<u8>>,
    port: Port,
    id: ConnectionId,
    /// Unlike the id, it is not used again after a crash.
    number: u64,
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
        let ahead = self.ahead.take();
        let mut source = ahead.as_slice().chain(&mut self.stream);
        let length = source.read_u32().await? as usize;
        let max = self.shared.stage.borrow().broker.node.settings().request_max_bytes;
        if length > max {
            return Err(io::Error::other(format!(
                "a request of {length} bytes exceeds socket.request.max.bytes ({max}); the client may use TLS or HTTP"
            )));
        }
        let mut frame = Vec::new();
        if (&mut source).take(length as u64).read_to_end(&mut frame).await? < length {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        self.ahead.replace(source.into_inner().0.to_vec());
        Ok(frame)
    }

    /// Reads on until the bytes after the present request are enough, or the client has disconnected. The end of a connection can lie
    /// behind further requests, so a look at the next byte would not find it.
    async fn read_ahead(&self, is_enough: fn(&[u8]) -> bool) {
        let mut chunk = [0; 4096];
        while !is_enough(&self.ahead.borrow()) {
            if self.ahead.borrow().len() >= AHEAD_BYTES_MAX {
                std::future::pending::<()>().await;
            }
            match self.stream.readable().await.and_then(|()| self.stream.try_read(&mut chunk)) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Ok(0) | Err(_) => return,
                Ok(count) => self.ahead.borrow_mut().extend_from_slice(&chunk[..count]),
            }
        }
    }

    /// The answer with its length, after all faults.
    async fn answer(&self, frame: &[u8]) -> Answered {
        let stage = &self.shared.stage;
        let is_logged_in = stage.borrow().broker.node.is_logged_in(self.id);
        let Some((header, request)) = decode_request(frame).ok().filter(|_| is_logged_in) else {
            // The node knows what to do with logins, unknown versions and invalid requests.
            return self.ask_node(frame).await;
        };
        let visit = stage.borrow_mut().visit(self.number);
        let route =
            stage.borrow_mut().route((self.port, visit), &header, &request).map_err(io::Error::other)?;
        let answered = match &route {
            Route::Disconnect => return Ok(None),
            Route::Answer(answer) => with_length(answer).map(Some),
            Route::AnswerLate(answer, limit) => {
                tokio::select! {
                    () = self.read_ahead(has_commit) => {}
                    () = tokio::time::sleep(*limit) => {}
                }
                with_length(answer).map(Some)
            }
            Route::Replace(other) => self.ask_node(other).await,
            Route::Delay(time) => {
                tokio::time::sleep(*time).await;
                stage.borrow_mut().pass(&route, visit, &request);
                self.ask_node(frame).await
            }
            Route::Hold => {
                let released = async {
                    while stage.borrow().holds_second_member() {
                        self.shared.stepped.notified().await;
                    }
                };
                // The group would wait for the whole session of a process that has ended meanwhile.
                tokio::select! {
                    biased;
                    () = self.read_ahead(|_| false) => return Ok(None),
                    () = released => {}
                }
                self.ask_node(frame).await
            }
            // Records for a client that has gone are not delivered.
            Route::Pass if matches!(request, RequestBody::Fetch(_)) => tokio::select! {
                biased;
                () = self.read_ahead(|_| false) => return Ok(None),
                answered = self.ask_node(frame) => answered,
            },
            Route::Pass => {
                stage.borrow_mut().pass(&route, visit, &request);
                self.ask_node(frame).await
            }
        };
        match answered? {
            Some(mut answer) if !answer.is_empty() => {
                answer.drain(..LENGTH_BYTES);
                let answer = stage.borrow_mut().answer((&route, visit), &header, &request, answer);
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

/// Whether one of these frames, each with its length, is an OffsetCommit.
fn has_commit(mut frames: &[u8]) -> bool {
    while let Some((length, rest)) = frames.split_first_chunk() {
        if rest.starts_with(&(ApiKey::OffsetCommit as i16).to_be_bytes()) {
            return true;
        }
        frames = rest.get(u32::from_be_bytes(*length) as usize..).unwrap_or_default();
    }
    false
}

fn with_length(frame: &[u8]) -> io::Result<Vec<u8>> {
    let length = i32::try_from(frame.len()).map_err(io::Error::other)?;
    Ok([&length.to_be_bytes(), frame].concat())
}
