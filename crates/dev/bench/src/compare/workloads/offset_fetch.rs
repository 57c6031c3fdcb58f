//! Consumers that ask for the committed offsets of 100 partitions.

use std::time::Instant;

use milepost_measure::Metric;
use milepost_wire::messages::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopics, OffsetFetchResponse,
};
use milepost_wire::{DecodeError, EncodeError, ErrorCode, decode_response, encode_request};

use crate::client::CLIENT_ID;
use crate::commits::Shape;
use crate::compare::server::{Protocol, Server};
use crate::compare::workloads::commits::commit;
use crate::compare::workloads::{Prepared, Rounds, Running, Workload};
use crate::load::{Arrived, Next, Traffic};
use crate::tally::{Outcome, Tally};

/// The last version in which requests name topics. Both servers support it.
pub(crate) const VERSION: i16 = 9;
const CONNECTIONS: u32 = 64;
const PARTITIONS: u32 = 100;

pub(super) const WORKLOAD: Workload = Workload {
    name: "offset-fetch",
    description: "64 connections ask for the committed offsets of 100 partitions at a time.",
    protocol: Protocol::Plaintext,
    rounds: Rounds::Warm,
    settings: &[],
    prepare: |server, _| prepare(server),
};

fn prepare(server: &Server) -> Prepared {
    let shape = Shape::new(CONNECTIONS, CONNECTIONS, PARTITIONS);
    let traffic = Fetching { topic: shape.topic.clone(), groups: shape.group_names() };
    commit(server, shape, u64::from(CONNECTIONS))?;
    let addresses = vec![server.address().to_owned(); CONNECTIONS as usize];
    Running::boxed(server, &addresses, 1, traffic, Metric::RequestsPerSecond)
}

/// Each connection asks for a group of its own.
struct Fetching {
    topic: String,
    groups: Vec<String>,
}

impl Traffic for Fetching {
    fn request(
        &mut self,
        connection: usize,
        correlation_id: i32,
        _now: Instant,
        out: &mut Vec<u8>,
    ) -> Result<Next, EncodeError> {
        let request = request(&self.groups[connection], &self.topic, PARTITIONS);
        encode_request(out, &request, VERSION, correlation_id, Some(CLIENT_ID))?;
        Ok(Next::Send)
    }

    fn response(&mut self, response: Arrived<'_>, tally: &mut Tally) -> Result<(), DecodeError> {
        let fetched = decode_response(response.frame, VERSION)?.1;
        let outcome = match offsets(&fetched) {
            Ok(found) => Outcome { units: found, error: None },
            Err(code) => Outcome::from_code(code),
        };
        tally.add(response.latency(), &outcome);
        Ok(())
    }
}

/// Asks for the offsets of a group in the first partitions of a topic.
pub(crate) fn request<'a>(group_id: &'a str, name: &'a str, partitions: u32) -> OffsetFetchRequest<'a> {
    let partition_indexes = (0..partitions).filter_map(|index| i32::try_from(index).ok()).collect();
    let topic = OffsetFetchRequestTopics { name, partition_indexes, ..OffsetFetchRequestTopics::default() };
    let group =
        OffsetFetchRequestGroup { group_id, topics: Some(vec![topic]), ..OffsetFetchRequestGroup::default() };
    OffsetFetchRequest { groups: vec![group], ..OffsetFetchRequest::default() }
}

/// The number of committed offsets in a response.
pub(super) fn offsets(response: &OffsetFetchResponse<'_>) -> Result<u64, ErrorCode> {
    let group = response.groups.first().ok_or(ErrorCode::UnknownServerError)?;
    let partitions = || group.topics.iter().flat_map(|topic| &topic.partitions);
    let codes = std::iter::once(group.error_code).chain(partitions().map(|partition| partition.error_code));
    match codes.into_iter().find(|code| *code != ErrorCode::None) {
        Some(code) => Err(code),
        None => Ok(partitions().filter(|partition| partition.committed_offset >= 0).count() as u64),
    }
}
