//! A connection for everything outside the measured load, one request at a time.

use std::time::Duration;

use milepost_client::{Address, Connection, Deadline, Options};
use milepost_wire::{ApiKey, Request, Response};

use crate::error::BenchError;

/// The client id of all requests.
pub(crate) const CLIENT_ID: &str = "bench";
/// The largest response that is accepted.
pub(crate) const FRAME_BYTES_MAX: usize = 100 * 1024 * 1024;
/// How long a response may take. Kafka creates `__consumer_offsets` for the first request that needs it.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(60);

/// One connection.
pub(crate) struct Client {
    connection: Connection,
}

impl Client {
    /// Connects, and learns which versions the server supports.
    pub(crate) fn connect(address: &str) -> Result<Self, BenchError> {
        let address: Address = address.parse()?;
        let options = Options { client_id: CLIENT_ID.to_owned(), ..Options::default() };
        let connection =
            Connection::open(&address, &options, Deadline::after(&options.clock, ANSWER_TIMEOUT))?;
        Ok(Self { connection })
    }

    /// The highest version of an API, up to `highest`, that both sides support.
    pub(crate) fn version(&self, api: ApiKey, highest: i16) -> Result<i16, BenchError> {
        Ok(self.connection.version(api)?.min(highest))
    }

    /// Sends a request and waits for the response.
    pub(crate) fn call<'client, 'request, R: Response<'client>>(
        &'client mut self,
        request: &impl Request<'request>,
        version: i16,
    ) -> Result<R, BenchError> {
        let deadline = Deadline::after(self.connection.clock(), ANSWER_TIMEOUT);
        let answer = self.connection.call(request, version, deadline)?;
        Ok(answer.decode()?)
    }
}
