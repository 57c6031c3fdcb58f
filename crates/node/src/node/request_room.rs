//! The memory that one request may take. Decoding limits the number of its elements. Handlers whose answer can be far larger than that
//! ask here before they build it.

use super::Node;
use super::request::{CloseConnection, Handled};
use milepost_config::MemoryLimits;

/// How many times its bytes an encoded answer takes, because its buffer doubles when it grows.
const BUFFER_FACTOR: usize = 2;

/// The size of an answer that does not exist yet.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct AnswerSize(usize);

impl AnswerSize {
    /// Adds `count` elements of the type `T`, whose texts have `text_bytes` together. Encoded, an element is no larger than in memory.
    pub(crate) fn add<T>(&mut self, count: usize, text_bytes: usize) {
        let elements_bytes = count * size_of::<T>();
        self.0 += elements_bytes + BUFFER_FACTOR * (elements_bytes + text_bytes);
    }

    /// An answer of which this much is encoded already, in parts that do not grow.
    pub(crate) const fn encoded(bytes: usize) -> Self {
        Self(bytes)
    }
}

impl Node {
    /// The memory for one request.
    pub(crate) fn request_room_bytes(&self) -> usize {
        self.settings.memory.one_request_bytes.unwrap_or(usize::MAX)
    }

    /// Refuses a request because `what` does not fit. Kafka's protocol has no error for that, so the reason is in the log.
    pub(crate) fn beyond_request_room(&self, what: &str) -> CloseConnection {
        let (limit, bytes) = (MemoryLimits::ONE_REQUEST, self.request_room_bytes());
        CloseConnection(format!(
            "{what} would take more memory than {limit} ({bytes} bytes); send smaller requests, or raise that setting"
        ))
    }

    /// Checks that an answer fits.
    ///
    /// # Errors
    /// [`CloseConnection`].
    pub(crate) fn check_answer(&self, size: AnswerSize) -> Handled {
        if size.0 > self.request_room_bytes() {
            return Err(self.beyond_request_room("the answer to the request"));
        }
        Ok(())
    }
}
