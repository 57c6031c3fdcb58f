//! Drives many connections from one thread, with a bounded number of requests in flight on each.
//!
//! [`Traffic`] decides what is sent and what the responses mean. The protocol promises responses in the order
//! of the requests; anything else ends the run.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};
use std::io::{self, Read, Write};
use std::net::ToSocketAddrs;
use std::time::{Duration, Instant};

use milepost_wire::{DecodeError, EncodeError};
use mio::net::TcpStream;
use mio::{Events, Interest, Poll, Token};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::client::FRAME_BYTES_MAX;
use crate::error::BenchError;
use crate::generator::{Shares, Stopwatch};
use crate::tally::Tally;
use crate::tls::Session;

/// How much is read at once.
const READ_BYTES: usize = 64 * 1024;
/// How many ready sockets are handled at once.
const EVENTS: usize = 1024;
/// How long the responses to the last requests of a run may take.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(60);

/// Raises the limit of open files as far as the system allows, for this process and those that it starts.
/// Each connection is one.
pub(crate) fn allow_many_connections() {
    let limit = getrlimit(Resource::Nofile);
    // If it fails, a workload with too many connections reports that.
    let _raised = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, maximum: limit.maximum });
}

/// What is sent, and what the responses mean.
pub(crate) trait Traffic {
    /// A run begins, possibly long after the previous one. Nothing is in flight.
    fn start(&mut self, _now: Instant) {}

    /// Appends the next request of a connection to `out`, as a whole frame, if there is one now.
    fn request(
        &mut self,
        connection: usize,
        correlation_id: i32,
        now: Instant,
        out: &mut Vec<u8>,
    ) -> Result<Next, EncodeError>;

    /// Evaluates a response.
    fn response(&mut self, response: Arrived<'_>, tally: &mut Tally) -> Result<(), DecodeError>;

    /// A connection that has a request because of a response on another one. Asked until there is none.
    fn unblocked(&mut self) -> Option<usize> {
        None
    }

    /// Whether everything has happened that [`Load::finish`] waits for.
    fn is_done(&self) -> bool {
        false
    }
}

/// What a connection does next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Next {
    /// It sends the request that was appended.
    Send,
    /// It has no request before this time.
    At(Instant),
    /// It has no request until a response arrives.
    Idle,
}

/// A response, and the times of its request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Arrived<'a> {
    /// The connection.
    pub(crate) connection: usize,
    /// The response without the length of its frame.
    pub(crate) frame: &'a [u8],
    /// When the request was passed to the socket.
    pub(crate) sent: Instant,
    /// When the response was read.
    pub(crate) now: Instant,
}

impl Arrived<'_> {
    /// The time from request to response.
    pub(crate) fn latency(&self) -> Duration {
        self.now.saturating_duration_since(self.sent)
    }
}

/// The result of one run.
#[derive(Debug)]
pub(crate) struct Measured {
    /// What was answered during the run.
    pub(crate) tally: Tally,
    /// Requests that were sent during the run and answered after its end.
    pub(crate) late: u64,
    /// How long the run took.
    pub(crate) time: Duration,
    /// Where the time of this program went.
    pub(crate) shares: Shares,
}

/// Connections and their traffic. It can run several times.
pub(crate) struct Load<T> {
    traffic: T,
    poll: Poll,
    connections: Vec<Connection>,
    /// Most requests in flight on each connection.
    in_flight: usize,
    /// When connections have their next request.
    timers: BinaryHeap<Reverse<(Instant, usize)>>,
    buffer: Vec<u8>,
    tally: Tally,
}

struct Connection {
    /// Its place in the list of connections.
    index: usize,
    address: String,
    stream: TcpStream,
    /// `None` without TLS.
    session: Option<Box<Session>>,
    /// The beginning of a frame that is not complete yet.
    input: Vec<u8>,
    /// What the socket did not accept yet.
    output: Vec<u8>,
    /// Correlation id and time of each request in flight, the oldest first.
    in_flight: VecDeque<(i32, Instant)>,
    last_correlation_id: i32,
    /// The entry of `timers` that counts; others are outdated.
    timer: Option<Instant>,
}

/// What a new connection does before its first request.
type Greet = fn(&mut std::net::TcpStream) -> io::Result<Option<Box<Session>>>;

/// What a run waits for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Until {
    Time,
    Done,
    Drained,
}

impl<T: Traffic> Load<T> {
    /// Opens one connection to each of the addresses.
    pub(crate) fn open(addresses: &[String], in_flight: usize, traffic: T) -> Result<Self, BenchError> {
        Self::open_with(addresses, |_| Ok(None), in_flight, traffic)
    }

    /// Opens connections to a listener that has the certificate of [`crate::tls`].
    pub(crate) fn open_encrypted(
        address: &str,
        count: usize,
        in_flight: usize,
        traffic: T,
    ) -> Result<Self, BenchError> {
        let greet = |stream: &mut _| Ok(Some(Box::new(Session::handshake(stream)?)));
        Self::open_with(&vec![address.to_owned(); count], greet, in_flight, traffic)
    }

    fn open_with(
        addresses: &[String],
        greet: Greet,
        in_flight: usize,
        traffic: T,
    ) -> Result<Self, BenchError> {
        let poll = Poll::new().map_err(BenchError::Poll)?;
        let open = |(index, address): (usize, &String)| Connection::open(&poll, index, address, greet);
        let connections = addresses.iter().enumerate().map(open).collect::<Result<_, _>>()?;
        let (timers, buffer) = (BinaryHeap::new(), vec![0; READ_BYTES]);
        Ok(Self { traffic, poll, connections, in_flight, timers, buffer, tally: Tally::default() })
    }

    /// The traffic, to change it between two runs.
    pub(crate) fn traffic(&mut self) -> &mut T {
        &mut self.traffic
    }

    /// Closes the connections.
    pub(crate) fn into_traffic(self) -> T {
        self.traffic
    }

    /// Runs for a while.
    pub(crate) fn run(&mut self, time: Duration) -> Result<Measured, BenchError> {
        let measured = self.measure(time, Until::Time)?;
        if measured.tally.requests() == 0 && measured.tally.errors().is_empty() {
            return Err(BenchError::Silent);
        }
        Ok(measured)
    }

    /// Runs until the traffic is done.
    pub(crate) fn finish(&mut self, limit: Duration) -> Result<Measured, BenchError> {
        self.measure(limit, Until::Done)
    }

    /// Sends the requests that each connection has now.
    pub(crate) fn send_all(&mut self) -> Result<(), BenchError> {
        for index in 0..self.connections.len() {
            self.connections[index].timer = None;
            self.send(index)?;
        }
        Ok(())
    }

    /// Waits for the responses to all requests in flight, and sends no others. Returns what was answered
    /// outside a run.
    pub(crate) fn drain(&mut self) -> Result<&Tally, BenchError> {
        // A timer in the past would keep a processor busy.
        self.timers.clear();
        self.drive(Instant::now() + DRAIN_TIMEOUT, Until::Drained)?;
        Ok(&self.tally)
    }

    fn measure(&mut self, time: Duration, until: Until) -> Result<Measured, BenchError> {
        self.timers.clear();
        self.tally = Tally::default();
        let (stopwatch, begin) = (Stopwatch::start(), Instant::now());
        self.traffic.start(begin);
        self.send_all()?;
        self.drive(begin + time, until)?;
        let (time, shares) = (begin.elapsed(), stopwatch.shares());
        let tally = std::mem::take(&mut self.tally);
        Ok(Measured { tally, late: self.drain()?.requests(), time, shares })
    }

    fn drive(&mut self, end: Instant, until: Until) -> Result<(), BenchError> {
        let begin = Instant::now();
        let mut events = Events::with_capacity(EVENTS);
        loop {
            match until {
                Until::Done if self.traffic.is_done() => return Ok(()),
                Until::Drained
                    if self.connections.iter().all(|connection| connection.in_flight.is_empty()) =>
                {
                    return Ok(());
                }
                _ => {}
            }
            let now = Instant::now();
            if now >= end {
                return if until == Until::Time { Ok(()) } else { Err(BenchError::TooSlow(end - begin)) };
            }
            let next = self.timers.peek().map_or(end, |Reverse((time, _))| *time).min(end);
            match self.poll.poll(&mut events, Some(next.saturating_duration_since(now))) {
                Ok(()) => {}
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) => return Err(BenchError::Poll(error)),
            }
            for event in &events {
                let index = event.token().0;
                if event.is_readable() || event.is_read_closed() {
                    self.connections[index].read(&mut self.buffer, &mut self.traffic, &mut self.tally)?;
                }
                if until == Until::Drained {
                    self.connections[index].flush()?;
                } else {
                    self.send(index)?;
                    self.send_unblocked()?;
                }
            }
            if until != Until::Drained {
                self.send_due()?;
            }
        }
    }

    fn send_unblocked(&mut self) -> Result<(), BenchError> {
        while let Some(index) = self.traffic.unblocked() {
            self.send(index)?;
        }
        Ok(())
    }

    fn send_due(&mut self) -> Result<(), BenchError> {
        let now = Instant::now();
        while let Some(Reverse((time, index))) =
            self.timers.peek().copied().filter(|Reverse((time, _))| *time <= now)
        {
            self.timers.pop();
            if self.connections[index].timer == Some(time) {
                self.connections[index].timer = None;
                self.send(index)?;
            }
        }
        Ok(())
    }

    /// Sends the requests that a connection has now, as far as its limit and the socket allow.
    fn send(&mut self, index: usize) -> Result<(), BenchError> {
        let connection = &mut self.connections[index];
        let now = Instant::now();
        while connection.in_flight.len() < self.in_flight && connection.output.len() < READ_BYTES {
            let id = connection.last_correlation_id.wrapping_add(1) & i32::MAX;
            match self.traffic.request(index, id, now, &mut connection.output)? {
                Next::Send => {
                    connection.last_correlation_id = id;
                    connection.in_flight.push_back((id, now));
                }
                Next::At(time) => {
                    if connection.timer.is_none_or(|earlier| time < earlier) {
                        connection.timer = Some(time);
                        self.timers.push(Reverse((time, index)));
                    }
                    break;
                }
                Next::Idle => break,
            }
        }
        connection.flush()
    }
}

impl Connection {
    fn open(poll: &Poll, index: usize, address: &str, greet: Greet) -> Result<Self, BenchError> {
        let fail = |source| BenchError::Connect { address: address.to_owned(), source };
        let resolved = address.to_socket_addrs().map_err(fail)?.next();
        let resolved = resolved.ok_or_else(|| fail(io::ErrorKind::AddrNotAvailable.into()))?;
        // Connects before it becomes non-blocking, so that all connections start at the same time.
        let mut stream = std::net::TcpStream::connect(resolved).map_err(fail)?;
        stream.set_nodelay(true).map_err(fail)?;
        let session = greet(&mut stream).map_err(fail)?;
        stream.set_nonblocking(true).map_err(fail)?;
        let mut stream = TcpStream::from_std(stream);
        let interest = Interest::READABLE | Interest::WRITABLE;
        poll.registry().register(&mut stream, Token(index), interest).map_err(fail)?;
        Ok(Self {
            index,
            address: address.to_owned(),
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
    fn read(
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
    fn flush(&mut self) -> Result<(), BenchError> {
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
