//! One connection: requests are sent one after the other, and the answers arrive in the same order.
//!
//! One thread reads and writes. This cannot deadlock, because no further request is written while more than
//! [`UNANSWERED_BYTES_MAX`] bytes of earlier ones are unanswered, and that much fits into the buffers of a
//! socket however slowly the broker reads. After an error the connection cannot be used again;
//! [`Cluster`](crate::Cluster) opens a new one.

mod outage;
mod sasl;

use std::collections::VecDeque;
use std::io::{self, ErrorKind, Read, Write};
use std::time::Instant;

use milepost_wire::messages::api_versions::{ApiVersionsRequest, ApiVersionsResponse};
use milepost_wire::{ApiKey, ErrorCode, Request, Response, decode_response, encode_request};

use crate::address::Address;
use crate::backoff::Backoff;
use crate::deadline::Deadline;
use crate::error::ClientError;
use crate::options::Options;
use crate::stop::Stop;
use crate::transport::{Transport, client_certificate_refusal, is_slice_over};
use crate::verifier::in_words;
use crate::versions::Versions;

/// The maximum size of an answer. Kafka's own clients accept up to 50 MiB of records, and always a whole
/// first batch.
const FRAME_BYTES_MAX: usize = 256 << 20;
/// The maximum number of unanswered requests.
const UNANSWERED_MAX: usize = 64;
/// The size of unanswered requests above which the next one waits.
const UNANSWERED_BYTES_MAX: usize = 16 << 10;
/// The step by which the buffer grows, because an announced length alone must not allocate memory.
const READ_STEP_BYTES: usize = 256 << 10;
/// A buffer that grew beyond this size for an answer is freed after it.
const BUFFER_KEPT_BYTES: usize = 1 << 20;
const LENGTH_BYTES: usize = 4;

/// An unanswered request.
#[derive(Clone, Copy, Debug)]
struct Unanswered {
    correlation_id: i32,
    api: ApiKey,
    version: i16,
    bytes: usize,
}

/// The bytes of an answer.
#[derive(Clone, Copy, Debug)]
pub struct Answer<'a> {
    frame: &'a [u8],
    api: ApiKey,
    version: i16,
}

impl<'a> Answer<'a> {
    /// Decodes the answer.
    ///
    /// # Errors
    /// If the bytes are not a valid answer.
    pub fn decode<R: Response<'a>>(self) -> Result<R, ClientError> {
        debug_assert_eq!(R::API, self.api, "the answer must belong to the API of the request");
        let (_, response) = decode_response(self.frame, self.version)
            .map_err(|source| ClientError::Decode { api: self.api, source })?;
        Ok(response)
    }
}

/// A connection to one broker.
#[derive(Debug)]
pub struct Connection {
    address: Address,
    transport: Transport,
    versions: Versions,
    client_id: String,
    stop: Stop,
    next_correlation_id: i32,
    /// The unanswered requests, oldest first.
    unanswered: VecDeque<Unanswered>,
    output: Vec<u8>,
    /// The received bytes. The first `handed_out` of them were returned already.
    input: Vec<u8>,
    handed_out: usize,
    usable: bool,
    /// When the login must be renewed, which a new connection does.
    login_ends: Option<Instant>,
}

impl Connection {
    /// Connects, with TLS if configured, requests the supported versions, and authenticates if configured.
    ///
    /// # Errors
    /// If one of these steps fails, or takes longer than `options.connect_timeout` or the deadline.
    pub fn open(address: &Address, options: &Options, deadline: Deadline) -> Result<Self, ClientError> {
        if let Some(login) = &options.security.login {
            sasl::prepare(address, login, deadline)?;
        }
        let deadline = deadline.or_after(options.connect_timeout);
        let mut backoff = Backoff::default();
        loop {
            match Self::open_once(address, options, deadline) {
                Err(error) if sasl::is_rate_limit(&error) => backoff.wait(deadline, options, error)?,
                outcome => return outcome,
            }
        }
    }

    /// Connects, and sends no request yet.
    fn connect(address: &Address, options: &Options, deadline: Deadline) -> Result<Self, ClientError> {
        let transport = Transport::connect(address, options, deadline)?;
        Ok(Self {
            address: address.clone(),
            transport,
            versions: Versions::default(),
            client_id: options.client_id.clone(),
            stop: options.stop.clone(),
            next_correlation_id: 0,
            unanswered: VecDeque::new(),
            output: Vec::new(),
            input: Vec::new(),
            handed_out: 0,
            usable: true,
            login_ends: None,
        })
    }

    fn open_once(address: &Address, options: &Options, deadline: Deadline) -> Result<Self, ClientError> {
        let mut connection = Self::connect(address, options, deadline)?;
        // Every broker answers version 0.
        connection.send(&ApiVersionsRequest::default(), 0, deadline)?;
        outage::await_first_answer(&mut connection, options, deadline)?;
        let answer: ApiVersionsResponse<'_> = connection.hand_out()?.decode()?;
        if answer.error_code != ErrorCode::None {
            return Err(ClientError::refused(format!("{address}"), answer.error_code, None));
        }
        let versions = Versions::from_response(&answer.api_keys);
        connection.versions = versions;

        if let Some(login) = &options.security.login {
            let lifetime = sasl::authenticate(&mut connection, login, deadline)?;
            // The connection is given up after nine tenths of the session, before the broker ends it.
            connection.login_ends =
                lifetime.and_then(|lifetime| Instant::now().checked_add(lifetime / 10 * 9));
        }
        Ok(connection)
    }

    /// The flag that ends its waits.
    pub(crate) fn stop(&self) -> &Stop {
        &self.stop
    }

    /// The address of the broker.
    #[must_use]
    pub fn address(&self) -> &Address {
        &self.address
    }

    /// The highest version of an API that both sides support.
    ///
    /// # Errors
    /// [`ClientError::NoVersion`] if there is none.
    pub fn version(&self, api: ApiKey) -> Result<i16, ClientError> {
        self.versions.common(api, &self.address)
    }

    /// As [`Connection::version`], for a request with a field that later versions lack.
    pub(crate) fn version_up_to(&self, api: ApiKey, version_max: i16) -> Result<i16, ClientError> {
        self.versions.common_up_to(api, version_max, &self.address)
    }

    /// Whether the broker supports any version of an API.
    #[must_use]
    pub fn has(&self, api: ApiKey) -> bool {
        self.versions.has(api)
    }

    /// Whether the connection can be used: there was no error, no abandoned request is unanswered, and the
    /// login does not end soon.
    #[must_use]
    pub fn is_usable(&self) -> bool {
        self.usable && self.login_ends.is_none_or(|ends| Instant::now() < ends)
    }

    /// The number of unanswered requests.
    #[must_use]
    pub fn unanswered(&self) -> usize {
        self.unanswered.len()
    }

    /// Sends a request and waits for its answer. There must be no other unanswered request.
    ///
    /// # Errors
    /// If the request cannot be sent, or a valid answer does not arrive in time.
    pub fn call<'r>(
        &mut self,
        request: &impl Request<'r>,
        version: i16,
        deadline: Deadline,
    ) -> Result<Answer<'_>, ClientError> {
        self.send(request, version, deadline)?;
        self.receive(deadline)
    }

    /// Sends requests one after the other, and passes their answers to `read` in the same order. There must
    /// be no other unanswered request.
    ///
    /// # Errors
    /// The first error of the connection or of `read`. The connection cannot be used again then.
    pub fn pipeline<'r, Q: Request<'r>>(
        &mut self,
        requests: impl IntoIterator<Item = Q>,
        version: i16,
        deadline: Deadline,
        read: impl FnMut(Answer<'_>) -> Result<(), ClientError>,
    ) -> Result<(), ClientError> {
        self.pipeline_with_deadlines(requests, version, || deadline, read)
    }

    /// Like [`Connection::pipeline`], but each wait gets its own deadline.
    pub(crate) fn pipeline_with_deadlines<'r, Q: Request<'r>>(
        &mut self,
        requests: impl IntoIterator<Item = Q>,
        version: i16,
        next_deadline: impl Fn() -> Deadline,
        mut read: impl FnMut(Answer<'_>) -> Result<(), ClientError>,
    ) -> Result<(), ClientError> {
        for request in requests {
            while !self.can_send_more() {
                self.receive_for(&mut read, next_deadline())?;
            }
            self.send(&request, version, next_deadline())?;
        }
        while !self.unanswered.is_empty() {
            self.receive_for(&mut read, next_deadline())?;
        }
        Ok(())
    }

    /// Receives the next answer of a pipeline, and passes it to `read`.
    fn receive_for(
        &mut self,
        read: &mut impl FnMut(Answer<'_>) -> Result<(), ClientError>,
        deadline: Deadline,
    ) -> Result<(), ClientError> {
        let outcome = self.receive(deadline).and_then(read);
        if outcome.is_err() {
            // The answers to later requests will arrive, but the caller no longer waits for them.
            self.usable = false;
        }
        outcome
    }

    /// Whether another request can be written without the risk of a deadlock. The module's comment explains
    /// the limits.
    fn can_send_more(&self) -> bool {
        let bytes: usize = self.unanswered.iter().map(|request| request.bytes).sum();
        self.unanswered.len() < UNANSWERED_MAX && bytes <= UNANSWERED_BYTES_MAX
    }

    /// Sends a request. [`Connection::receive`] returns its answer, after those of earlier requests.
    ///
    /// # Errors
    /// If it cannot be sent.
    pub fn send<'r, Q: Request<'r>>(
        &mut self,
        request: &Q,
        version: i16,
        deadline: Deadline,
    ) -> Result<(), ClientError> {
        let correlation_id = self.next_correlation_id;
        self.next_correlation_id = correlation_id.wrapping_add(1);
        self.output.clear();
        encode_request(&mut self.output, request, version, correlation_id, Some(&self.client_id))
            .map_err(|source| ClientError::Encode { api: Q::API, source })?;
        self.unanswered.push_back(Unanswered {
            correlation_id,
            api: Q::API,
            version,
            bytes: self.output.len(),
        });
        let sent = self.write_output(deadline);
        if sent.is_err() {
            self.usable = false;
        }
        self.output.shrink_to(BUFFER_KEPT_BYTES);
        sent
    }

    fn write_output(&mut self, deadline: Deadline) -> Result<(), ClientError> {
        let mut sent = 0;
        while sent < self.output.len() {
            match self.transport.write(&self.output[sent..]) {
                Ok(0) => return Err(self.broken(ErrorKind::WriteZero.into())),
                Ok(count) => sent += count,
                Err(error) if is_slice_over(&error) => self.check_wait(deadline)?,
                Err(error) => return Err(self.broken(error)),
            }
        }
        Ok(())
    }

    /// Waits for the answer to the oldest unanswered request.
    ///
    /// # Errors
    /// If a valid answer does not arrive in time.
    pub fn receive(&mut self, deadline: Deadline) -> Result<Answer<'_>, ClientError> {
        match self.await_frame(deadline) {
            Ok(()) => self.hand_out(),
            Err(error) => {
                self.usable = false;
                Err(error)
            }
        }
    }

    /// Like [`Connection::receive`], but returns `None` if there is no answer by the deadline. The call can
    /// then be repeated.
    ///
    /// # Errors
    /// If the connection was lost or the answer is invalid.
    pub fn receive_if_there(&mut self, deadline: Deadline) -> Result<Option<Answer<'_>>, ClientError> {
        match self.await_frame(deadline) {
            Ok(()) => self.hand_out().map(Some),
            Err(ClientError::TimedOut { .. }) => Ok(None),
            Err(error) => {
                self.usable = false;
                Err(error)
            }
        }
    }

    /// Reads until the next frame is complete.
    fn await_frame(&mut self, deadline: Deadline) -> Result<(), ClientError> {
        // A large Fetch usually follows another, and new memory would cost more than the read itself.
        let is_fetching = self.unanswered.front().is_some_and(|request| request.api == ApiKey::Fetch);
        let keeps_buffer = is_fetching && self.handed_out > BUFFER_KEPT_BYTES;
        self.input.drain(..self.handed_out);
        self.handed_out = 0;
        if self.input.is_empty() && !keeps_buffer {
            self.input.shrink_to(BUFFER_KEPT_BYTES);
        }
        loop {
            let missing = match self.frame_bytes()? {
                None => LENGTH_BYTES - self.input.len(),
                Some(whole) if self.input.len() >= whole => return Ok(()),
                Some(whole) => whole - self.input.len(),
            };
            self.read_some(missing, deadline)?;
        }
    }

    /// The size of the first frame with its length field, if the length has arrived.
    fn frame_bytes(&self) -> Result<Option<usize>, ClientError> {
        let Some(length) = self.input.first_chunk::<LENGTH_BYTES>() else { return Ok(None) };
        let announced = i32::from_be_bytes(*length);
        match usize::try_from(announced) {
            Ok(bytes) if (LENGTH_BYTES..=FRAME_BYTES_MAX).contains(&bytes) => Ok(Some(LENGTH_BYTES + bytes)),
            _ => Err(ClientError::FrameSize { address: self.address.clone(), announced }),
        }
    }

    /// Reads up to `missing` bytes into the input, and blocks for at most one time slice of the transport.
    fn read_some(&mut self, missing: usize, deadline: Deadline) -> Result<(), ClientError> {
        let left = deadline.left().unwrap_or_default();
        self.transport.read_for(left).map_err(|error| self.broken(error))?;
        let filled = self.input.len();
        self.input.resize(filled + missing.min(READ_STEP_BYTES), 0);
        let read = self.transport.read(&mut self.input[filled..]);
        self.input.truncate(filled + *read.as_ref().unwrap_or(&0));
        match read {
            Ok(0) => Err(self.broken(ErrorKind::UnexpectedEof.into())),
            Ok(count) if count >= missing => Ok(()),
            Ok(_) => self.check_wait(deadline),
            Err(error) if is_slice_over(&error) => self.check_wait(deadline),
            Err(error) => Err(self.broken(error)),
        }
    }

    /// Returns an error if the wait must end, because of the stop or the deadline.
    fn check_wait(&self, deadline: Deadline) -> Result<(), ClientError> {
        if self.stop.is_set() {
            return Err(ClientError::Stopped);
        }
        if deadline.left().is_none() {
            return Err(ClientError::TimedOut { address: self.address.clone(), after: deadline.whole() });
        }
        Ok(())
    }

    /// Returns the frame that [`Connection::await_frame`] has read.
    fn hand_out(&mut self) -> Result<Answer<'_>, ClientError> {
        let end = self.frame_bytes()?.unwrap_or(LENGTH_BYTES);
        let frame = &self.input[LENGTH_BYTES..end];
        let found = frame.first_chunk::<4>().map_or(-1, |bytes| i32::from_be_bytes(*bytes));
        let oldest = self.unanswered.pop_front();
        match oldest {
            Some(request) if request.correlation_id == found => {
                self.handed_out = end;
                Ok(Answer { frame, api: request.api, version: request.version })
            }
            _ => {
                self.usable = false;
                let expected = oldest.map_or(-1, |request| request.correlation_id);
                Err(ClientError::OutOfOrder { address: self.address.clone(), found, expected })
            }
        }
    }

    /// Converts an error of the transport, and explains it if a certificate is the likely cause.
    fn broken(&self, source: io::Error) -> ClientError {
        client_certificate_refusal(&self.address, &source).unwrap_or_else(|| ClientError::Broken {
            address: self.address.clone(),
            source: in_words(source).into(),
        })
    }
}
