//! One connection of a load: it opens with blocking calls, and then sends and receives frames without them.

use std::collections::VecDeque;
use std::io::{self, Read, Write};
use std::time::Instant;

use mio::net::TcpStream;
use mio::{Interest, Poll, Token};

use super::{Arrived, Traffic};
use crate::client::FRAME_BYTES_MAX;
use crate::error::BenchError;
use crate::tally::Tally;
use crate::tls::Session;

/// A blocking connection that no load uses yet.
pub(crate) struct Socket {
    address: String,
    stream: std::net::TcpStream,
    /// `None` without TLS.
    session: Option<Box<Session>>,
}

impl Socket {
    pub(crate) fn connect(address: &str) -> Result<Self, BenchError> {
        let fail = |source| BenchError::Connect { address: address.to_owned(), source };
        let stream = std::net::TcpStream::connect(address).map_err(fail)?;
        stream.set_nodelay(true).map_err(fail)?;
        Ok(Self { address: address.to_owned(), stream, session: None })
    }

    /// Connects to a listener that has the certificate of [`crate::tls`].
    pub(crate) fn connect_encrypted(address: &str) -> Result<Self, BenchError> {
        let mut socket = Self::connect(address)?;
        let session = Session::handshake(&mut socket.stream)
            .map_err(|source| BenchError::Connect { address: address.to_owned(), source })?;
        socket.session = Some(Box::new(session));
        Ok(socket)
    }

    /// Sends a whole frame, and returns the response without its length.
    pub(crate) fn call(&mut self, request: &[u8]) -> Result<Vec<u8>, BenchError> {
        let response = match &mut self.session {
            Some(session) => exchange(&mut session.over(&mut self.stream), request),
            None => exchange(&mut self.stream, request),
        };
        response.map_err(|source| BenchError::Broken { address: self.address.clone(), source })
    }
}

fn exchange(stream: &mut (impl Read + Write), request: &[u8]) -> io::Result<Vec<u8>> {
    stream.write_all(request)?;
    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    let response_bytes = u32::from_be_bytes(length) as usize;
    if response_bytes > FRAME_BYTES_MAX {
        return Err(io::ErrorKind::InvalidData.into());
    }

    let mut response = vec![0; response_bytes];
    stream.read_exact(&mut response)?;
    Ok(response)
}

pub(super) struct Connection {
    /// Its place in the list of connections.
    index: usize,
    address: String,
    stream: TcpStream,
    /// `None` without TLS.
    session: Option<Box<Session>>,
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
        let Socket { address, stream, session } = socket;
        let fail = |source| BenchError::Connect { address: address.clone(), source };
        stream.set_nonblocking(true).map_err(fail)?;
        let mut stream = TcpStream::from_std(stream);
        let interest = Interest::READABLE | Interest::WRITABLE;
        poll.registry().register(&mut stream, Token(index), interest).map_err(fail)?;
        Ok(Self {
            index,
            address,
            stream,
            session,
            input: Vec::new(),
            output: Vec::new(),
            in_flight: VecDeque::new(),
            last_correlation_id: 0,
            timer: None,
        })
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
            used += 4 + size;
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
