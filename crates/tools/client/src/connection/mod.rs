//! One connection: requests are sent one after the other, and the answers arrive in the same order.
//!
//! Several connections may share one socket, each in its own thread. After an error, later operations get a
//! new socket from the [`Pool`].

mod link;
mod outage;
mod pool;
mod sasl;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use milepost_wire::messages::api_versions::{ApiVersionsRequest, ApiVersionsResponse};
use milepost_wire::{ApiKey, ErrorCode, Request, Response, decode_response, encode_request};

pub(crate) use pool::Pool;

use self::link::{Link, Patience};
use crate::address::Address;
use crate::backoff::Backoff;
use crate::clock::Clock;
use crate::deadline::Deadline;
use crate::error::ClientError;
use crate::options::Options;
use crate::stop::Stop;
use crate::transport::Transport;
use crate::versions::Versions;

/// A buffer that grew beyond this size for an answer is freed after it.
const BUFFER_KEPT_BYTES: usize = 1 << 20;
/// A broker carries out these requests even if nobody waits for them, so a stop does not abandon them at
/// once.
const CHANGES: [ApiKey; 4] =
    [ApiKey::OffsetCommit, ApiKey::OffsetDelete, ApiKey::DeleteGroups, ApiKey::DeleteTopics];
/// How long the answers to all such requests of a connection may take after a stop.
const FINISH_TIMEOUT: Duration = Duration::from_secs(5);

/// An unanswered request.
#[derive(Clone, Copy, Debug)]
struct Unanswered {
    correlation_id: i32,
    api: ApiKey,
    version: i16,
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
    link: Arc<Link>,
    versions: Arc<Versions>,
    client_id: String,
    clock: Clock,
    stop: Stop,
    /// The unanswered requests, oldest first.
    unanswered: VecDeque<Unanswered>,
    /// The last answer.
    frame: Vec<u8>,
    /// When the login must be renewed, which a new connection does.
    login_ends: Option<Instant>,
    /// When the wait for unanswered changes ends, once it has seen a stop.
    finish_by: Option<Deadline>,
}

impl Connection {
    /// Connects, with TLS if configured, requests the supported versions, and authenticates if configured.
    ///
    /// # Errors
    /// If one of these steps fails, or takes longer than `options.connect_timeout` or the deadline.
    pub fn open(address: &Address, options: &Options, deadline: Deadline) -> Result<Self, ClientError> {
        if let Some(login) = &options.security.login {
            sasl::prepare(address, login, deadline.left(&options.clock).unwrap_or_default())?;
        }
        let deadline = deadline.or_after(&options.clock, options.connect_timeout);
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
            link: Arc::new(Link::new(address, transport)),
            versions: Arc::default(),
            client_id: options.client_id.clone(),
            clock: options.clock.clone(),
            stop: options.stop.clone(),
            unanswered: VecDeque::new(),
            frame: Vec::new(),
            login_ends: None,
            finish_by: None,
        })
    }

    fn open_once(address: &Address, options: &Options, deadline: Deadline) -> Result<Self, ClientError> {
        let mut connection = Self::connect(address, options, deadline)?;
        // Every broker answers version 0.
        connection.send(&ApiVersionsRequest::default(), 0, deadline)?;
        let request = outage::await_first_answer(&mut connection, options, deadline)?;
        let answer: ApiVersionsResponse<'_> = connection.answer_to(request).decode()?;
        if answer.error_code != ErrorCode::None {
            return Err(ClientError::refused(format!("{address}"), answer.error_code, None));
        }
        let versions = Versions::from_response(&answer.api_keys);
        connection.versions = Arc::new(versions);

        if let Some(login) = &options.security.login {
            let lifetime = sasl::authenticate(&mut connection, login, deadline)?;
            // The connection is given up after nine tenths of the session, before the broker ends it.
            connection.login_ends =
                lifetime.and_then(|lifetime| options.clock.instant().checked_add(lifetime / 10 * 9));
        }
        Ok(connection)
    }

    /// Returns another connection on the same socket, whose waits end at `stop`.
    fn share(&self, stop: &Stop) -> Self {
        Self {
            link: Arc::clone(&self.link),
            versions: Arc::clone(&self.versions),
            client_id: self.client_id.clone(),
            clock: self.clock.clone(),
            stop: stop.clone(),
            unanswered: VecDeque::new(),
            frame: Vec::new(),
            login_ends: self.login_ends,
            finish_by: None,
        }
    }

    /// Makes later operations open a new socket, as they must while the broker ignores this one.
    pub(crate) fn retire(&self) {
        self.link.retire();
    }

    /// The clock of its deadlines.
    #[must_use]
    pub fn clock(&self) -> &Clock {
        &self.clock
    }

    /// Waits until the pause is over. A stop ends it early.
    pub(crate) fn pause(&self, pause: Duration) -> Result<(), ClientError> {
        if self.clock.pause(pause, &self.stop) { Ok(()) } else { Err(ClientError::Stopped) }
    }

    /// Lets another flag end its waits.
    pub(crate) fn set_stop(&mut self, stop: &Stop) {
        self.stop = stop.clone();
    }

    /// The address of the broker.
    #[must_use]
    pub fn address(&self) -> &Address {
        &self.link.address
    }

    /// The highest version of an API that both sides support.
    ///
    /// # Errors
    /// [`ClientError::NoVersion`] if there is none.
    pub fn version(&self, api: ApiKey) -> Result<i16, ClientError> {
        self.versions.common(api, self.address())
    }

    /// As [`Connection::version`], for a request with a field that later versions lack.
    pub(crate) fn version_up_to(&self, api: ApiKey, version_max: i16) -> Result<i16, ClientError> {
        self.versions.common_up_to(api, version_max, self.address())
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
        !self.link.is_retired() && self.login_ends.is_none_or(|ends| self.clock.instant() < ends)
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
            self.send(&request, version, next_deadline())?;
            // Answers that have arrived during a wait for room must not pile up.
            while self.unanswered.front().is_some_and(|oldest| self.link.has_arrived(oldest.correlation_id)) {
                self.receive_for(&mut read, next_deadline())?;
            }
        }
        while !self.unanswered.is_empty() {
            self.receive_for(&mut read, next_deadline())?;
        }
        Ok(())
    }

    /// Sends requests without waiting for their answers, so that requests of another kind can follow in the
    /// same round trip. Returns their number for [`Connection::receive_each`].
    pub(crate) fn send_each<'r, Q: Request<'r>>(
        &mut self,
        requests: impl IntoIterator<Item = Q>,
        deadline: Deadline,
    ) -> Result<usize, ClientError> {
        let mut count = 0;
        for request in requests {
            self.send(&request, self.version(Q::API)?, deadline)?;
            count += 1;
        }
        Ok(count)
    }

    /// Passes the next `count` answers to `read`.
    pub(crate) fn receive_each(
        &mut self,
        count: usize,
        deadline: Deadline,
        mut read: impl FnMut(Answer<'_>) -> Result<(), ClientError>,
    ) -> Result<(), ClientError> {
        (0..count).try_for_each(|_| self.receive_for(&mut read, deadline))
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
            self.retire();
        }
        outcome
    }

    /// Sends a request. [`Connection::receive`] returns its answer, after those of earlier requests. It waits
    /// only while the broker has too many unanswered requests, or does not read.
    ///
    /// # Errors
    /// If it cannot be sent.
    pub fn send<'r, Q: Request<'r>>(
        &mut self,
        request: &Q,
        version: i16,
        deadline: Deadline,
    ) -> Result<(), ClientError> {
        let correlation_id = self.link.next_correlation_id();
        let mut encoded = Vec::new();
        encode_request(&mut encoded, request, version, correlation_id, Some(&self.client_id))
            .map_err(|source| ClientError::Encode { api: Q::API, source })?;
        self.unanswered.push_back(Unanswered { correlation_id, api: Q::API, version });
        let patience = Patience { deadline, clock: &self.clock, stop: &self.stop };
        self.link.send(correlation_id, encoded, patience).inspect_err(|_| self.retire())
    }

    /// Waits for the answer to the oldest unanswered request, which must exist.
    ///
    /// # Errors
    /// If a valid answer does not arrive in time.
    pub fn receive(&mut self, deadline: Deadline) -> Result<Answer<'_>, ClientError> {
        let request = self.await_answer(deadline).inspect_err(|_| self.retire())?;
        Ok(self.answer_to(request))
    }

    /// Like [`Connection::receive`], but returns `None` if there is no answer by the deadline. The call can
    /// then be repeated.
    ///
    /// # Errors
    /// If the connection was lost or the answer is invalid.
    pub fn receive_if_there(&mut self, deadline: Deadline) -> Result<Option<Answer<'_>>, ClientError> {
        match self.await_answer(deadline) {
            Ok(request) => Ok(Some(self.answer_to(request))),
            Err(ClientError::TimedOut { .. }) => Ok(None),
            Err(error) => {
                self.retire();
                Err(error)
            }
        }
    }

    /// Stores the answer to the oldest request in `frame`, and returns that request.
    fn await_answer(&mut self, deadline: Deadline) -> Result<Unanswered, ClientError> {
        let request = *self.unanswered.front().expect("the caller has sent a request");
        let mut spare = std::mem::take(&mut self.frame);
        // A large Fetch usually follows another, and new memory would cost more than the read itself.
        let keeps_buffer = request.api == ApiKey::Fetch && spare.len() > BUFFER_KEPT_BYTES;
        if spare.capacity() > BUFFER_KEPT_BYTES && !keeps_buffer {
            spare = Vec::new();
        }

        let patience = Patience { deadline, clock: &self.clock, stop: &self.stop };
        self.frame = match self.link.receive(request.correlation_id, spare, patience) {
            Err(ClientError::Stopped) if CHANGES.contains(&request.api) => self.await_after_stop(request)?,
            answer => answer?,
        };
        self.unanswered.pop_front();
        if self.unanswered.is_empty() {
            self.finish_by = None;
        }
        Ok(request)
    }

    /// Waits a little longer for the answer to a change, so that the caller learns its result.
    fn await_after_stop(&mut self, request: Unanswered) -> Result<Vec<u8>, ClientError> {
        let deadline = *self.finish_by.get_or_insert_with(|| Deadline::after(&self.clock, FINISH_TIMEOUT));
        let patience = Patience { deadline, clock: &self.clock, stop: &Stop::default() };
        // A connection error would make the caller send the change again.
        self.link.receive(request.correlation_id, Vec::new(), patience).map_err(|_| ClientError::Stopped)
    }

    fn answer_to(&self, request: Unanswered) -> Answer<'_> {
        Answer { frame: link::body(&self.frame), api: request.api, version: request.version }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        // A broker answers in order, so an abandoned request could delay all later ones for a long time.
        if !self.unanswered.is_empty() {
            self.retire();
        }
    }
}
