//! The socket of a connection, which several threads may share.
//!
//! A request is written as soon as the broker has room for it, and its answer is kept until its sender takes
//! it. The link has no thread of its own. One of the threads that wait reads for all of them, also while it
//! waits to write, so a broker that is busy sending answers cannot cause a deadlock.

use std::collections::{BTreeMap, VecDeque};
use std::io::{self, ErrorKind};
use std::sync::atomic::{AtomicBool, AtomicI32, Ordering};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::address::Address;
use crate::clock::Clock;
use crate::deadline::Deadline;
use crate::error::ClientError;
use crate::options::Options;
use crate::stop::Stop;
use crate::transport::{Interest, Readiness, SLICE, Transport, client_certificate_refusal, is_slice_over};
use crate::verifier::in_words;

/// The most requests that a broker has not answered yet. Further ones wait.
const IN_FLIGHT_REQUESTS_MAX: usize = 4096;
/// The size of such requests above which the next one waits.
const IN_FLIGHT_BYTES_MAX: usize = 32 << 20;
/// The maximum size of an answer. Kafka's own clients accept up to 50 MiB of records, and always a whole
/// first batch.
const FRAME_BYTES_MAX: usize = 256 << 20;
/// The step by which the buffer grows, because an announced length alone must not allocate memory.
const READ_STEP_BYTES: usize = 256 << 10;
/// A thread that waits to write while another reads looks this often whether it must read itself.
const WRITER_SLICE: Duration = Duration::from_millis(5);
const LENGTH_BYTES: usize = 4;

/// What ends a wait.
#[derive(Clone, Copy)]
pub(crate) struct Patience<'a> {
    pub(crate) deadline: Deadline,
    pub(crate) clock: &'a Clock,
    pub(crate) stop: &'a Stop,
}

impl<'a> Patience<'a> {
    pub(crate) fn new(deadline: Deadline, options: &'a Options) -> Self {
        Self { deadline, clock: &options.clock, stop: &options.stop }
    }

    /// Returns how long the wait for this broker may block before the next check.
    pub(crate) fn next_slice(self, address: &Address) -> Result<Duration, ClientError> {
        if self.stop.is_set() {
            return Err(ClientError::Stopped);
        }
        match self.deadline.left(self.clock) {
            Some(left) => Ok(left.min(SLICE)),
            None => Err(ClientError::TimedOut { address: address.clone(), after: self.deadline.whole() }),
        }
    }
}

#[derive(Debug)]
pub(super) struct Link {
    pub(super) address: Address,
    readiness: Readiness,
    next_correlation_id: AtomicI32,
    is_retired: AtomicBool,
    traffic: Mutex<Traffic>,
    /// Wakes the waiting threads when an answer has arrived, or when nobody reads any more.
    news: Condvar,
}

#[derive(Debug)]
struct InFlight {
    correlation_id: i32,
    bytes: usize,
}

#[derive(Debug)]
struct Traffic {
    transport: Transport,
    /// The bytes of requests. The transport has taken the first `written` of them.
    output: Vec<u8>,
    written: usize,
    /// The unanswered requests, oldest first.
    in_flight: VecDeque<InFlight>,
    in_flight_bytes: usize,
    /// The buffer of the next answer, whose first `filled` bytes have arrived.
    input: Vec<u8>,
    filled: usize,
    /// The answers that their senders have not taken yet, each with its length field.
    arrived: BTreeMap<i32, Vec<u8>>,
    /// Whether a thread waits for the socket to become readable. No other may read meanwhile, because that
    /// thread would sleep on although its answer is there.
    has_reader: bool,
    failure: Option<ClientError>,
}

/// Returns an answer without its length field.
pub(super) fn body(frame: &[u8]) -> &[u8] {
    &frame[LENGTH_BYTES..]
}

impl Link {
    pub(super) fn new(address: &Address, transport: Transport) -> Self {
        Self {
            address: address.clone(),
            readiness: transport.readiness(),
            next_correlation_id: AtomicI32::new(0),
            is_retired: AtomicBool::new(false),
            traffic: Mutex::new(Traffic {
                transport,
                output: Vec::new(),
                written: 0,
                in_flight: VecDeque::new(),
                in_flight_bytes: 0,
                input: Vec::new(),
                filled: 0,
                arrived: BTreeMap::new(),
                has_reader: false,
                failure: None,
            }),
            news: Condvar::new(),
        }
    }

    pub(super) fn next_correlation_id(&self) -> i32 {
        self.next_correlation_id.fetch_add(1, Ordering::Relaxed)
    }

    /// Makes later operations open a new link. Those that have begun may finish on this one.
    pub(super) fn retire(&self) {
        self.is_retired.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_retired(&self) -> bool {
        self.is_retired.load(Ordering::Relaxed)
    }

    /// Writes an encoded request, and returns when the operating system has all of it.
    pub(super) fn send(
        &self,
        correlation_id: i32,
        request: Vec<u8>,
        patience: Patience<'_>,
    ) -> Result<(), ClientError> {
        let mut traffic = self.wait_until(self.traffic(), patience, Traffic::has_room)?;
        if let Some(failure) = &traffic.failure {
            return Err(failure.clone());
        }
        traffic.enqueue(correlation_id, request);
        self.wait_until(traffic, patience, |traffic| !traffic.has_output()).map(drop)
    }

    pub(super) fn has_arrived(&self, correlation_id: i32) -> bool {
        self.traffic().arrived.contains_key(&correlation_id)
    }

    /// Waits for the answer to a request. `spare` is a buffer that a later answer may use.
    pub(super) fn receive(
        &self,
        correlation_id: i32,
        spare: Vec<u8>,
        patience: Patience<'_>,
    ) -> Result<Vec<u8>, ClientError> {
        let mut traffic = self.traffic();
        if traffic.filled == 0 && traffic.input.capacity() < spare.capacity() {
            traffic.input = spare;
        }
        let has_arrived = |traffic: &Traffic| traffic.arrived.contains_key(&correlation_id);
        let mut traffic = self.wait_until(traffic, patience, has_arrived)?;
        Ok(traffic.arrived.remove(&correlation_id).expect("the wait has ended with its arrival"))
    }

    /// Writes and reads until the traffic is as wanted.
    fn wait_until<'a>(
        &'a self,
        mut traffic: MutexGuard<'a, Traffic>,
        patience: Patience<'_>,
        is_done: impl Fn(&Traffic) -> bool,
    ) -> Result<MutexGuard<'a, Traffic>, ClientError> {
        loop {
            if traffic.failure.is_none()
                && let Err(error) = traffic.write()
            {
                self.fail(&mut traffic, broken(&self.address, error));
            }
            if is_done(&traffic) {
                return Ok(traffic);
            }
            if let Some(failure) = &traffic.failure {
                return Err(failure.clone());
            }

            let has_news = !traffic.has_reader && self.read(&mut traffic);
            if is_done(&traffic) {
                return Ok(traffic);
            }
            if let Some(failure) = &traffic.failure {
                return Err(failure.clone());
            }
            let slice = patience.next_slice(&self.address)?;
            if !has_news {
                traffic = self.sleep(traffic, slice);
            }
        }
    }

    /// Reads at most one answer. Returns whether it is complete.
    fn read(&self, traffic: &mut Traffic) -> bool {
        match traffic.read_answer(&self.address) {
            Ok(true) => {
                self.news.notify_all();
                true
            }
            Ok(false) => false,
            Err(error) => {
                self.fail(traffic, error);
                false
            }
        }
    }

    /// Gives up the lock until the socket or another thread has news, for at most `slice`.
    fn sleep<'a>(&'a self, mut traffic: MutexGuard<'a, Traffic>, slice: Duration) -> MutexGuard<'a, Traffic> {
        let has_output = traffic.has_output();
        if traffic.has_reader && !has_output {
            return self.news.wait_timeout(traffic, slice).unwrap_or_else(PoisonError::into_inner).0;
        }
        if traffic.has_reader {
            drop(traffic);
            self.readiness.wait(Interest::Write, slice.min(WRITER_SLICE));
            return self.traffic();
        }

        traffic.has_reader = true;
        drop(traffic);
        self.readiness.wait(if has_output { Interest::ReadOrWrite } else { Interest::Read }, slice);
        let mut traffic = self.traffic();
        traffic.has_reader = false;
        self.news.notify_all();
        traffic
    }

    fn fail(&self, traffic: &mut Traffic, error: ClientError) {
        self.retire();
        traffic.failure = Some(error);
        self.news.notify_all();
    }

    fn traffic(&self) -> MutexGuard<'_, Traffic> {
        self.traffic.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Traffic {
    fn has_room(&self) -> bool {
        self.in_flight.len() < IN_FLIGHT_REQUESTS_MAX && self.in_flight_bytes <= IN_FLIGHT_BYTES_MAX
    }

    fn has_output(&self) -> bool {
        !self.output.is_empty() || self.transport.has_output()
    }

    fn enqueue(&mut self, correlation_id: i32, request: Vec<u8>) {
        self.in_flight.push_back(InFlight { correlation_id, bytes: request.len() });
        self.in_flight_bytes += request.len();
        if self.output.is_empty() {
            self.output = request;
        } else {
            self.output.extend(request);
        }
    }

    /// Writes as much as the transport takes without waiting.
    fn write(&mut self) -> io::Result<()> {
        while self.has_output() {
            match self.transport.write(&self.output[self.written..]) {
                Ok(count) => self.written += count,
                Err(error) if is_slice_over(&error) => return Ok(()),
                Err(error) => return Err(error),
            }
            if self.written == self.output.len() {
                self.output = Vec::new();
                self.written = 0;
            }
        }
        Ok(())
    }

    /// Reads what has arrived of the next answer. Returns whether that completes it.
    fn read_answer(&mut self, address: &Address) -> Result<bool, ClientError> {
        loop {
            let wanted_bytes = self.wanted_bytes(address)?;
            if self.filled == wanted_bytes {
                self.deliver(address)?;
                return Ok(true);
            }
            if self.input.len() <= self.filled {
                self.input.resize(wanted_bytes.min(self.filled + READ_STEP_BYTES), 0);
            }

            let end = wanted_bytes.min(self.input.len());
            match self.transport.read(&mut self.input[self.filled..end]) {
                Ok(0) => return Err(broken(address, ErrorKind::UnexpectedEof.into())),
                Ok(count) => self.filled += count,
                Err(error) if is_slice_over(&error) => return Ok(false),
                Err(error) => return Err(broken(address, error)),
            }
        }
    }

    /// The size of the length field, and once that has arrived, of the whole frame.
    fn wanted_bytes(&self, address: &Address) -> Result<usize, ClientError> {
        let Some(length) = self.input[..self.filled].first_chunk() else { return Ok(LENGTH_BYTES) };
        let announced = i32::from_be_bytes(*length);
        match usize::try_from(announced) {
            Ok(bytes) if (LENGTH_BYTES..=FRAME_BYTES_MAX).contains(&bytes) => Ok(LENGTH_BYTES + bytes),
            _ => Err(ClientError::FrameSize { address: address.clone(), announced }),
        }
    }

    /// Keeps the complete frame in the input for the sender of the oldest request.
    fn deliver(&mut self, address: &Address) -> Result<(), ClientError> {
        let mut frame = std::mem::take(&mut self.input);
        frame.truncate(std::mem::take(&mut self.filled));
        let found = body(&frame).first_chunk().map_or(-1, |bytes| i32::from_be_bytes(*bytes));
        match self.in_flight.pop_front() {
            Some(request) if request.correlation_id == found => {
                self.in_flight_bytes -= request.bytes;
                self.arrived.insert(found, frame);
                Ok(())
            }
            oldest => {
                let expected = oldest.map_or(-1, |request| request.correlation_id);
                Err(ClientError::OutOfOrder { address: address.clone(), found, expected })
            }
        }
    }
}

/// Converts an error of the transport, and explains it if a certificate is the likely cause.
fn broken(address: &Address, source: io::Error) -> ClientError {
    client_certificate_refusal(address, &source)
        .unwrap_or_else(|| ClientError::Broken { address: address.clone(), source: in_words(source).into() })
}
