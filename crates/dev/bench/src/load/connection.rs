//! One connection of a load. Once it is open, it sends and receives frames without blocking.

use std::collections::VecDeque;
use std::io::{self, Read, Write};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use mio::net::TcpStream;
use mio::{Interest, Poll, Token};

use super::greeting::Greeting;
use super::{Arrived, Traffic};
use crate::client::FRAME_BYTES_MAX;
use crate::error::BenchError;
use crate::scram::ScramUser;
use crate::tally::Tally;
use crate::tls::Session;

/// A connection that no load uses yet.
pub(super) struct Socket {
    address: String,
    stream: TcpStream,
    /// `None` without TLS.
    session: Option<Box<Session>>,
}

impl Socket {
    pub(super) fn connect(address: &str) -> Result<Self, BenchError> {
        Self::connect_with(address, |_| Ok(None))
    }

    /// Connects to a listener that has the certificate of [`crate::tls`].
    pub(super) fn connect_encrypted(address: &str) -> Result<Self, BenchError> {
        Self::connect_with(address, |stream| Session::handshake(stream).map(Some))
    }

    fn connect_with(
        address: &str,
        handshake: fn(&mut std::net::TcpStream) -> io::Result<Option<Session>>,
    ) -> Result<Self, BenchError> {
        let fail = |source| BenchError::Connect { address: address.to_owned(), source };
        let mut stream = std::net::TcpStream::connect(address).map_err(fail)?;
        stream.set_nodelay(true).map_err(fail)?;
        let session = handshake(&mut stream).map_err(fail)?.map(Box::new);
        stream.set_nonblocking(true).map_err(fail)?;
        Ok(Self { address: address.to_owned(), stream: TcpStream::from_std(stream), session })
    }
}

pub(super) struct Connection {
    /// Its place in the list of connections.
    index: usize,
    address: String,
    stream: TcpStream,
    /// `None` without TLS.
    session: Option<Box<Session>>,
    /// `None` once the traffic can use the connection.
    greeting: Option<Greeting>,
    /// The beginning of a frame that is not complete yet.
    input: Vec<u8>,
    /// What the socket did not accept yet.
    pub(super) output: Vec<u8>,
    /// Correlation id and time of each request in flight, the oldest first.
    pub(super) in_flight: VecDeque<(i32, Instant)>,
    pub(super) last_correlation_id: i32,
    /// The entry of `timers` that counts; others are outdated.
    pub(super) timer: Option<Instant>,
}

impl Connection {
    pub(super) fn register(poll: &Poll, index: usize, socket: Socket) -> Result<Self, BenchError> {
        let Socket { address, mut stream, session } = socket;
        let fail = |source| BenchError::Connect { address: address.clone(), source };
        let interest = Interest::READABLE | Interest::WRITABLE;
        poll.registry().register(&mut stream, Token(index), interest).map_err(fail)?;
        Ok(Self {
            index,
            address,
            stream,
            session,
            greeting: None,
            input: Vec::new(),
            output: Vec::new(),
            in_flight: VecDeque::new(),
            last_correlation_id: 0,
            timer: None,
        })
    }

    /// Begins to connect, and waits for nothing. With a user, the connection has TLS and a login.
    pub(super) fn dial(
        poll: &Poll,
        index: usize,
        address: SocketAddr,
        user: Option<Arc<ScramUser>>,
    ) -> Result<Self, BenchError> {
        let fail = |source| BenchError::Connect { address: address.to_string(), source };
        let stream = TcpStream::connect(address).map_err(fail)?;
        stream.set_nodelay(true).map_err(fail)?;
        let session = if user.is_some() { Some(Box::new(Session::new().map_err(fail)?)) } else { None };

        let mut connection =
            Self::register(poll, index, Socket { address: address.to_string(), stream, session })?;
        connection.greeting = Some(Greeting::begin(user, &mut connection.output)?);
        Ok(connection)
    }

    /// Whether the traffic can use it.
    pub(super) fn is_open(&self) -> bool {
        self.greeting.is_none()
    }

    /// Reads everything that has arrived.
    pub(super) fn read(
        &mut self,
        buffer: &mut [u8],
        traffic: &mut impl Traffic,
        tally: &mut Tally,
    ) -> Result<(), BenchError> {
        loop {
            let count = match self.stream.read(buffer) {
                Ok(0) => return Err(self.broken(io::ErrorKind::UnexpectedEof.into())),
                Ok(count) => count,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(()),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) => return Err(self.broken(error)),
            };
            if self.input.is_empty() && self.session.is_none() {
                let used = self.evaluate(&buffer[..count], traffic, tally)?;
                self.input.extend_from_slice(&buffer[used..count]);
            } else {
                let mut input = std::mem::take(&mut self.input);
                match &mut self.session {
                    Some(session) => {
                        session.decrypt(&buffer[..count], &mut input).map_err(|error| self.broken(error))?;
                    }
                    None => input.extend_from_slice(&buffer[..count]),
                }
                let used = self.evaluate(&input, traffic, tally)?;
                input.drain(..used);
                self.input = input;
            }
            // A short read emptied the socket. Later bytes are a new event.
            if count < buffer.len() {
                return Ok(());
            }
        }
    }

    /// Evaluates the complete frames at the start of `bytes`, and returns their length.
    fn evaluate(
        &mut self,
        bytes: &[u8],
        traffic: &mut impl Traffic,
        tally: &mut Tally,
    ) -> Result<usize, BenchError> {
        let now = Instant::now();
        let mut used = 0;
        while let Some(size) = bytes[used..].first_chunk::<4>() {
            let announced = i32::from_be_bytes(*size);
            let size = usize::try_from(announced).ok().filter(|size| *size <= FRAME_BYTES_MAX);
            let size = size.ok_or(BenchError::FrameSize(announced))?;
            let Some(frame) = bytes.get(used + 4..used + 4 + size) else { break };
            used += 4 + size;
            if let Some(greeting) = self.greeting.take() {
                self.greeting = greeting.go_on(frame, &mut self.output)?;
                if self.is_open() {
                    traffic.connected(now);
                }
                continue;
            }

            let id = frame.first_chunk::<4>().ok_or(BenchError::FrameSize(announced))?;
            let found = i32::from_be_bytes(*id);
            match self.in_flight.pop_front() {
                Some((expected, sent)) if expected == found => {
                    traffic.response(Arrived { connection: self.index, frame, sent, now }, tally)?;
                }
                oldest => {
                    let expected = oldest.map_or(-1, |(expected, _)| expected);
                    return Err(BenchError::OutOfOrder { found, expected });
                }
            }
        }
        Ok(used)
    }

    /// Writes as much as the socket accepts.
    pub(super) fn flush(&mut self) -> Result<(), BenchError> {
        if let Some(session) = &mut self.session {
            return session.send(&mut self.output, &mut self.stream).map_err(|error| self.broken(error));
        }
        let mut sent = 0;
        while sent < self.output.len() {
            match self.stream.write(&self.output[sent..]) {
                Ok(count) => sent += count,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(self.broken(error)),
            }
        }
        self.output.drain(..sent);
        Ok(())
    }

    fn broken(&self, source: io::Error) -> BenchError {
        BenchError::Broken { address: self.address.clone(), source }
    }
}
