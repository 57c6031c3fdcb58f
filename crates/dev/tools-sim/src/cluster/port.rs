//! The loopback port on which the tools reach the node.

use std::collections::VecDeque;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::fd::{AsFd, BorrowedFd};
use std::rc::Rc;

use milepost_node::ConnectionId;
use milepost_wire::{ApiKey, Reader, decode_header};

use super::{Broker, TOOLS_USER, disguise, take_frame};
use crate::setup::ClusterKind;
use crate::time::SECOND;

const READ_BYTES: usize = 16 * 1024;
/// The default timeout of the tools. A thread that waits for longer would give up outside its turn, at a time
/// that depends on the machine.
const ANSWER_MS_MAX: i64 = 30 * SECOND;

struct Client {
    socket: TcpStream,
    id: ConnectionId,
    received: Vec<u8>,
    /// The API and version of each request that has no answer yet.
    unanswered: VecDeque<(ApiKey, i16)>,
    last_request_ms: i64,
}

pub(crate) struct Port {
    listener: TcpListener,
    broker: Rc<Broker>,
    cluster: ClusterKind,
    clients: Vec<Client>,
}

impl Port {
    pub(crate) fn new(listener: TcpListener, broker: Rc<Broker>, cluster: ClusterKind) -> Self {
        Self { listener, broker, cluster, clients: Vec::new() }
    }

    /// The sockets of the clients, and then that of the listener.
    pub(crate) fn sockets(&self) -> impl Iterator<Item = BorrowedFd<'_>> {
        self.clients.iter().map(|client| client.socket.as_fd()).chain([self.listener.as_fd()])
    }

    /// Serves the readable socket with this index in [`Port::sockets`]. Returns whether its client now waits
    /// for an answer that needs time, as that of a JoinGroup does.
    pub(crate) fn serve(&mut self, index: usize) -> bool {
        let Some(client) = self.clients.get_mut(index) else {
            self.accept();
            return false;
        };

        let mut buffer = [0; READ_BYTES];
        let Ok(length @ 1..) = client.socket.read(&mut buffer) else {
            self.broker.node().disconnect(self.clients.remove(index).id);
            return false;
        };
        client.received.extend_from_slice(&buffer[..length]);

        while let Some(mut frame) = take_frame(&mut client.received) {
            let header = decode_header(&mut Reader::new(&frame)).expect("the tools send valid requests");
            client.unanswered.push_back((header.api_key, header.api_version));
            client.last_request_ms = self.broker.time.now_ms();
            if header.api_key == ApiKey::Fetch {
                frame = disguise::without_wait(&frame);
            }
            self.broker.admit(client.id, &frame);
            client.send_answers(&self.broker, self.cluster);
        }
        !client.unanswered.is_empty()
    }

    /// Sends one client the answer that it has waited for. Returns whether there was such an answer.
    pub(crate) fn send_late_answer(&mut self) -> bool {
        for client in self.clients.iter_mut().filter(|client| !client.unanswered.is_empty()) {
            let waited_ms = self.broker.time.now_ms() - client.last_request_ms;
            assert!(waited_ms < ANSWER_MS_MAX, "the node does not answer {:?} in time", client.unanswered);
            client.send_answers(&self.broker, self.cluster);
            if client.unanswered.is_empty() {
                return true;
            }
        }
        false
    }

    pub(crate) fn close_connections(&mut self) {
        self.clients.clear();
    }

    fn accept(&mut self) {
        let (mut socket, _) = self.listener.accept().expect("a client has connected");
        // The port stays bound while the broker is down, so that no other process can take it.
        if !self.broker.is_up() {
            // With a part of its first request unread, the client always gets the same error.
            socket.read_exact(&mut [0]).expect("the tools begin with a request");
            return;
        }
        socket.set_nodelay(true).expect("the socket is open");
        let id = self.broker.connect(TOOLS_USER);
        let client =
            Client { socket, id, received: Vec::new(), unanswered: VecDeque::new(), last_request_ms: 0 };
        self.clients.push(client);
    }
}

impl Client {
    fn send_answers(&mut self, broker: &Broker, cluster: ClusterKind) {
        let mut output = Vec::new();
        broker.node().take_output(self.id, &mut output);
        while let Some(frame) = take_frame(&mut output) {
            let (api, version) = self.unanswered.pop_front().expect("each answer has a request");
            let response = disguise::response(cluster, api, version, &frame);
            self.socket.write_all(&response).expect("the tools wait for their answers");
        }
    }
}
