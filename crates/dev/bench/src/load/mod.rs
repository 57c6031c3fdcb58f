//! Drives many connections from one thread, with a bounded number of requests in flight on each.
//!
//! [`Traffic`] decides what is sent and what the responses mean. The protocol promises responses in the order
//! of the requests; anything else ends the run.

mod connection;
mod dialer;
mod greeting;

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::io;
use std::time::{Duration, Instant};

use milepost_wire::{DecodeError, EncodeError, ErrorCode};
use mio::{Events, Poll};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::error::BenchError;
use crate::generator::{Shares, Stopwatch};
use crate::scram::ScramUser;
use crate::tally::Tally;
use connection::{Connection, Socket};
use dialer::Dialer;
pub(crate) use dialer::Locate;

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

    /// An error of the last read after which its connection must find its server again.
    fn take_redirect(&mut self) -> Option<ErrorCode> {
        None
    }

    /// A connection has ended, and its requests in flight get no responses. A new one will replace it.
    fn disconnected(&mut self, _connection: usize) {}

    /// The server has answered the first requests of a new connection, including its login.
    fn connected(&mut self, _now: Instant) {}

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
    /// `None` while the dialer looks for the server.
    connections: Vec<Option<Connection>>,
    /// Without one, the end of a connection ends the run.
    dialer: Option<Dialer>,
    /// Most requests in flight on each connection.
    in_flight: usize,
    /// When connections have their next request.
    timers: BinaryHeap<Reverse<(Instant, usize)>>,
    buffer: Vec<u8>,
    tally: Tally,
}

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
        Self::open_with(addresses, Socket::connect, in_flight, traffic)
    }

    /// Opens connections to a listener that has the certificate of [`crate::tls`].
    pub(crate) fn open_encrypted(
        address: &str,
        count: usize,
        in_flight: usize,
        traffic: T,
    ) -> Result<Self, BenchError> {
        Self::open_with(&vec![address.to_owned(); count], Socket::connect_encrypted, in_flight, traffic)
    }

    /// Opens connections side by side while the first run begins, and replaces each one that ends. With a
    /// user, they have TLS and a login.
    pub(crate) fn dialing(
        locate: Locate,
        user: Option<ScramUser>,
        count: usize,
        in_flight: usize,
        traffic: T,
    ) -> Result<Self, BenchError> {
        let mut load = Self::open(&[], in_flight, traffic)?;
        let mut dialer = Dialer::new(&load.poll, locate, user)?;
        for index in 0..count {
            load.connections.push(None);
            dialer.add_missing(index);
        }
        load.dialer = Some(dialer);
        Ok(load)
    }

    fn open_with(
        addresses: &[String],
        connect: fn(&str) -> Result<Socket, BenchError>,
        in_flight: usize,
        traffic: T,
    ) -> Result<Self, BenchError> {
        let poll = Poll::new().map_err(BenchError::Poll)?;
        let mut connections = Vec::new();
        for (index, address) in addresses.iter().enumerate() {
            connections.push(Some(Connection::register(&poll, index, connect(address)?)?));
        }
        Ok(Self {
            traffic,
            poll,
            connections,
            dialer: None,
            in_flight,
            timers: BinaryHeap::new(),
            buffer: vec![0; READ_BYTES],
            tally: Tally::default(),
        })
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
        for connection in self.connections.iter_mut().flatten() {
            connection.timer = None;
        }
        for index in 0..self.connections.len() {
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
        let mut tally = std::mem::take(&mut self.tally);
        let late = self.drain()?;
        tally.add_errors(late);
        Ok(Measured { tally, late: late.requests(), time, shares })
    }

    fn drive(&mut self, end: Instant, until: Until) -> Result<(), BenchError> {
        let begin = Instant::now();
        let mut events = Events::with_capacity(EVENTS);
        loop {
            match until {
                Until::Done if self.traffic.is_done() => return Ok(()),
                Until::Drained if self.is_drained() => return Ok(()),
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
                if event.token() == Dialer::TOKEN {
                    self.dial_missing()?;
                    continue;
                }
                let index = event.token().0;
                if event.is_readable() {
                    self.read(index)?;
                }
                // The end of a connection can arrive with its last bytes, and gets no event of its own then.
                if event.is_read_closed() {
                    self.read(index)?;
                }
                if until == Until::Drained {
                    self.flush(index)?;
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

    fn is_drained(&self) -> bool {
        self.connections.iter().flatten().all(|connection| connection.in_flight.is_empty())
    }

    fn dial_missing(&mut self) -> Result<(), BenchError> {
        let Some(dialer) = &mut self.dialer else { return Ok(()) };
        let Some((address, missing)) = dialer.take_found()? else { return Ok(()) };
        for index in missing {
            self.connections[index] =
                Some(Connection::dial(&self.poll, index, address, dialer.user.clone())?);
        }
        Ok(())
    }

    fn read(&mut self, index: usize) -> Result<(), BenchError> {
        let Some(connection) = &mut self.connections[index] else { return Ok(()) };
        let outcome = connection.read(&mut self.buffer, &mut self.traffic, &mut self.tally);
        if let Some(code) = self.traffic.take_redirect()
            && outcome.is_ok()
        {
            let what = "a request of the load failed".to_owned();
            return self.replace(index, BenchError::Refused { what, code });
        }
        self.survive(index, outcome)
    }

    fn flush(&mut self, index: usize) -> Result<(), BenchError> {
        let outcome = self.connections[index].as_mut().map_or(Ok(()), Connection::flush);
        self.survive(index, outcome)
    }

    /// Replaces a broken connection if there is a dialer. Every other error ends the run.
    fn survive(&mut self, index: usize, outcome: Result<(), BenchError>) -> Result<(), BenchError> {
        match outcome {
            Err(broken @ BenchError::Broken { .. }) => self.replace(index, broken),
            other => other,
        }
    }

    fn replace(&mut self, index: usize, cause: BenchError) -> Result<(), BenchError> {
        let Some(dialer) = &mut self.dialer else { return Err(cause) };
        if self.connections[index].take().is_some_and(|connection| connection.is_open()) {
            self.traffic.disconnected(index);
        }
        dialer.add_missing(index);
        Ok(())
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
            if let Some(connection) = &mut self.connections[index]
                && connection.timer == Some(time)
            {
                connection.timer = None;
                self.send(index)?;
            }
        }
        Ok(())
    }

    /// Sends the requests that a connection has now, as far as its limit and the socket allow.
    fn send(&mut self, index: usize) -> Result<(), BenchError> {
        let Some(connection) = &mut self.connections[index] else { return Ok(()) };
        if !connection.is_open() {
            return self.flush(index);
        }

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
        self.flush(index)
    }
}
