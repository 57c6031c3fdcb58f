//! The responses of the bare server: copies of the real server's response to the first request of the same
//! API and size.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use milepost_batch::{BatchView, stamp};
use milepost_model::{LeaderEpoch, Offset};
use milepost_wire::messages::fetch::{FetchResponse, FetchableTopicResponse, PartitionData};
use milepost_wire::messages::heartbeat::HeartbeatResponse;
use milepost_wire::{ApiKey, Reader, RequestBody, decode_header, decode_request};
use mio::Token;

use super::LENGTH_BYTES;
use super::asker::Asker;
use super::rebalance::Rebalance;

/// The most bytes of a partition that wait for a consumer. There are more only in workloads without
/// consumers.
const UNREAD_BYTES_MAX: usize = 1 << 20;

/// Known responses, and the records on their way from producers to consumers.
pub(super) struct Responses {
    behind: TcpStream,
    known: BTreeMap<(i16, usize), Vec<u8>>,
    /// Workloads have one topic.
    partitions: BTreeMap<i32, Partition>,
    /// The partitions that may have both records and a fetch.
    changed: VecDeque<i32>,
    /// The deadlines of fetches, also of answered ones, with their partitions. All fetches of a workload wait
    /// equally long, so these are in order.
    deadlines: VecDeque<(Instant, i32)>,
    pub(super) rebalance: Rebalance,
}

#[derive(Default)]
struct Partition {
    unread: Vec<u8>,
    end: Offset,
    fetch: Option<Fetch>,
}

/// A fetch that waits for records.
pub(super) struct Fetch {
    pub(super) asker: Asker,
    partition: i32,
    deadline: Instant,
}

impl Responses {
    pub(super) fn new(behind: SocketAddr) -> io::Result<Self> {
        Ok(Self {
            behind: TcpStream::connect(behind)?,
            known: BTreeMap::new(),
            partitions: BTreeMap::new(),
            changed: VecDeque::new(),
            deadlines: VecDeque::new(),
            rebalance: Rebalance::default(),
        })
    }

    /// Appends the response to `out`, unless the request has to wait, and the bytes that must be durable
    /// first to `journal`.
    pub(super) fn answer(
        &mut self,
        connection: Token,
        frame: &[u8],
        journal: &mut Vec<u8>,
        out: &mut Vec<u8>,
    ) -> io::Result<()> {
        let header = decode_header(&mut Reader::new(&frame[LENGTH_BYTES..])).map_err(invalid)?;
        let asker = Asker::new(connection, &header);
        match header.api_key {
            ApiKey::Fetch => return self.note_records(asker, frame),
            ApiKey::Produce => {
                self.note_records(asker, frame)?;
                journal.extend_from_slice(frame);
            }
            ApiKey::OffsetCommit => journal.extend_from_slice(frame),
            ApiKey::OffsetFetch => {}
            // The real server does not know the members of a measured rebalance.
            ApiKey::Heartbeat => return asker.respond(&HeartbeatResponse::default(), out).map_err(invalid),
            _ => return self.answer_other(asker, frame, journal, out),
        }
        let response = match self.known.entry((header.api_key.code(), frame.len())) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert(ask(&mut self.behind, frame)?),
        };
        let id = header.correlation_id.to_be_bytes();
        response[LENGTH_BYTES..][..id.len()].copy_from_slice(&id);
        out.extend_from_slice(response);
        Ok(())
    }

    fn answer_other(
        &mut self,
        asker: Asker,
        frame: &[u8],
        journal: &mut Vec<u8>,
        out: &mut Vec<u8>,
    ) -> io::Result<()> {
        let (_, body) = decode_request(&frame[LENGTH_BYTES..]).map_err(invalid)?;
        match self.rebalance.answer(asker, &body, || journal.extend_from_slice(frame), out) {
            Some(encoded) => encoded.map_err(invalid),
            None => ask(&mut self.behind, frame).map(|response| out.extend(response)),
        }
    }

    /// Keeps the batch of a producer, or lets a consumer wait for one.
    fn note_records(&mut self, asker: Asker, frame: &[u8]) -> io::Result<()> {
        let (_, body) = decode_request(&frame[LENGTH_BYTES..]).map_err(invalid)?;
        if let RequestBody::Produce(request) = &body {
            for data in request.topic_data.iter().flat_map(|topic| &topic.partition_data) {
                self.partitions.entry(data.index).or_default().append(data.records.unwrap_or_default())?;
                self.changed.push_back(data.index);
            }
        }
        if let RequestBody::Fetch(request) = &body {
            let asked = request.topics.first().and_then(|topic| topic.partitions.first());
            let partition = asked.ok_or_else(|| invalid("a fetch without partitions"))?.partition;
            let deadline = Instant::now() + Duration::from_millis(request.max_wait_ms.unsigned_abs().into());
            self.changed.push_back(partition);
            self.deadlines.push_back((deadline, partition));
            let fetch = Fetch { asker, partition, deadline };
            self.partitions.entry(partition).or_default().fetch = Some(fetch);
        }
        Ok(())
    }

    /// How long the server may wait for requests. A timer costs time, so it runs only for fetches.
    pub(super) fn timeout(&self) -> Option<Duration> {
        self.deadlines.front().map(|(deadline, _)| deadline.saturating_duration_since(Instant::now()))
    }

    /// A fetch that has records, or has waited long enough.
    pub(super) fn take_ready_fetch(&mut self) -> Option<Fetch> {
        while let Some(index) = self.changed.pop_front() {
            let partition = self.partitions.entry(index).or_default();
            if !partition.unread.is_empty() && partition.fetch.is_some() {
                return partition.fetch.take();
            }
        }

        while let Some(&(deadline, index)) = self.deadlines.front() {
            let fetch = &mut self.partitions.entry(index).or_default().fetch;
            if fetch.as_ref().is_some_and(|fetch| fetch.deadline == deadline) {
                return if deadline <= Instant::now() { fetch.take() } else { None };
            }
            self.deadlines.pop_front();
        }
        None
    }

    /// Appends the response with all unread records to `out`.
    pub(super) fn answer_fetch(&mut self, fetch: &Fetch, out: &mut Vec<u8>) -> io::Result<()> {
        let unread = &mut self.partitions.entry(fetch.partition).or_default().unread;
        let partitions = vec![PartitionData { records: Some(unread), ..PartitionData::default() }];
        let responses = vec![FetchableTopicResponse { partitions, ..FetchableTopicResponse::default() }];
        let response = FetchResponse { responses, ..FetchResponse::default() };
        fetch.asker.respond(&response, out).map_err(invalid)?;
        unread.clear();
        Ok(())
    }
}

impl Partition {
    fn append(&mut self, batch: &[u8]) -> io::Result<()> {
        let at = self.unread.len();
        if at < UNREAD_BYTES_MAX {
            let records = BatchView::parse(batch).map_err(invalid)?.0.record_count();
            self.unread.extend_from_slice(batch);
            stamp(&mut self.unread[at..], self.end, LeaderEpoch(0));
            self.end = self.end.plus(i64::from(records));
        }
        Ok(())
    }
}

/// The response of the real server, with its length.
fn ask(behind: &mut TcpStream, frame: &[u8]) -> io::Result<Vec<u8>> {
    behind.write_all(frame)?;
    let mut length = [0; LENGTH_BYTES];
    behind.read_exact(&mut length)?;
    let mut response = length.to_vec();
    response.resize(LENGTH_BYTES + u32::from_be_bytes(length) as usize, 0);
    behind.read_exact(&mut response[LENGTH_BYTES..])?;
    Ok(response)
}

fn invalid(error: impl std::fmt::Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error.to_string())
}
