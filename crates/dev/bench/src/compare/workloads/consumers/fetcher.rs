//! Reads one partition as Java's consumer does: it asks for its group's offset, and then for a fetch session
//! with each Fetch until it gets one. In a session, it names the partition only after its position has moved.

use std::sync::Arc;
use std::time::Duration;

use milepost_batch::BatchView;
use milepost_wire::messages::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic};
use milepost_wire::messages::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestTopic, OffsetFetchResponse,
};
use milepost_wire::{DecodeError, EncodeError, ErrorCode, decode_response, encode_request};

use crate::tally::Outcome;

/// The last version in which requests name topics.
const FETCH_VERSION: i16 = 12;
/// The last version for a single group.
const OFFSET_FETCH_VERSION: i16 = 7;
/// The default of Kafka's consumers.
const PARTITION_BYTES_MAX: i32 = 1 << 20;

pub(super) struct Fetcher {
    client_id: String,
    /// `None` once the server has told the group's offset.
    group_to_ask: Option<Arc<str>>,
    topic: &'static str,
    pub(super) partition: i32,
    pub(super) position: i64,
    session: Session,
}

/// The default asks for a new session.
#[derive(Default)]
struct Session {
    id: i32,
    epoch: i32,
    /// The position that the server remembers.
    position: Option<i64>,
}

impl Fetcher {
    pub(super) fn new(client_id: String, group: Arc<str>, topic: &'static str, partition: i32) -> Self {
        Self {
            client_id,
            group_to_ask: Some(group),
            topic,
            partition,
            position: 0,
            session: Session::default(),
        }
    }

    /// The response to its last Fetch is lost, so it cannot continue its session.
    pub(super) fn forget_session(&mut self) {
        self.session = Session::default();
    }

    /// Appends the next request to `out`.
    pub(super) fn request(
        &self,
        wait: Duration,
        correlation_id: i32,
        out: &mut Vec<u8>,
    ) -> Result<(), EncodeError> {
        if let Some(group_id) = &self.group_to_ask {
            let topic = OffsetFetchRequestTopic { name: self.topic, partition_indexes: vec![self.partition] };
            let request =
                OffsetFetchRequest { group_id, topics: Some(vec![topic]), ..OffsetFetchRequest::default() };
            return encode_request(
                out,
                &request,
                OFFSET_FETCH_VERSION,
                correlation_id,
                Some(&self.client_id),
            );
        }

        let mut request = FetchRequest {
            max_wait_ms: i32::try_from(wait.as_millis()).unwrap_or(i32::MAX),
            min_bytes: 1,
            session_id: self.session.id,
            session_epoch: self.session.epoch,
            ..FetchRequest::default()
        };
        if self.session.position != Some(self.position) {
            let partitions = vec![FetchPartition {
                partition: self.partition,
                fetch_offset: self.position,
                partition_max_bytes: PARTITION_BYTES_MAX,
                ..FetchPartition::default()
            }];
            request.topics.push(FetchTopic { topic: self.topic, partitions, ..FetchTopic::default() });
        }
        encode_request(out, &request, FETCH_VERSION, correlation_id, Some(&self.client_id))
    }

    /// Evaluates a response. The units of the outcome are batches.
    pub(super) fn response(&mut self, frame: &[u8]) -> Result<Outcome, DecodeError> {
        if self.group_to_ask.is_some() {
            let response: OffsetFetchResponse<'_> = decode_response(frame, OFFSET_FETCH_VERSION)?.1;
            if response.error_code == ErrorCode::None {
                self.group_to_ask = None;
            }
            return Ok(Outcome::from_code(response.error_code));
        }

        let response: FetchResponse<'_> = decode_response(frame, FETCH_VERSION)?.1;
        // A session may be evicted while another server is measured, and a new owner knows none.
        if response.error_code == ErrorCode::FetchSessionIdNotFound {
            self.forget_session();
            return Ok(Outcome::default());
        }
        self.session = match response.session_id {
            0 => Session::default(),
            id => Session { id, epoch: self.session.epoch + 1, position: Some(self.position) },
        };

        let Some(found) = response.responses.first().and_then(|topic| topic.partitions.first()) else {
            return Ok(Outcome::from_code(response.error_code));
        };
        let mut outcome = Outcome::from_code(found.error_code);
        let mut rest = found.records.unwrap_or_default();
        while let Ok((batch, behind)) = BatchView::parse(rest) {
            if batch.base_offset().0 != self.position {
                return Ok(Outcome::from_code(ErrorCode::OffsetOutOfRange));
            }
            self.position = batch.next_offset().0;
            outcome.units += 1;
            rest = behind;
        }
        Ok(outcome)
    }
}
