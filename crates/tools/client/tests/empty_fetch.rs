//! A Fetch without records proves nothing, unless the log ends there.

use std::collections::BTreeMap;
use std::net::TcpStream;
use std::time::Duration;

use crate::played::{broker, read_frame};
use crate::producing::{answer, metadata};
use milepost_batch::{BatchBuilder, BatchOptions};
use milepost_client::bulk_fetch::{BulkFetcher, Portion, Range};
use milepost_client::stamps::{self, Stamp};
use milepost_client::{ClientError, Clock, Cluster, Options, TopicPartition};
use milepost_model::{Offset, PartitionIndex, Timestamp};
use milepost_wire::messages::fetch::{FetchResponse, FetchableTopicResponse, PartitionData};
use milepost_wire::{ApiKey, RequestBody, decode_request};

const OFFSET: i64 = 5;
const TIME: Timestamp = Timestamp(77);

#[derive(Clone, Copy)]
enum Reply {
    /// No partition at all, as for a client above its quota.
    Throttled,
    /// No records, and this high watermark.
    Empty(i64),
    Record,
    /// The record, but only if the request lets the broker wait.
    Remote,
}

/// The last reply is repeated.
fn play(stream: &mut TcpStream, replies: &[Reply]) {
    let port = i32::from(stream.local_addr().unwrap().port());
    let mut builder = BatchBuilder::new(BatchOptions::coordinator(None));
    builder.append(TIME, None, Some(b"v"), &[]).unwrap();
    let batch = builder.build(Offset(OFFSET));
    let mut replies = replies.iter().chain(std::iter::repeat(replies.last().unwrap()));
    while let Some(frame) = read_frame(stream) {
        let (header, body) = decode_request(&frame).unwrap();
        let to = (header.api_version, header.correlation_id);
        let RequestBody::Fetch(request) = body else {
            answer(stream, &metadata(port), to);
            continue;
        };
        let with = |high_watermark, records| {
            let partitions =
                vec![PartitionData { high_watermark, records: Some(records), ..Default::default() }];
            let topic = FetchableTopicResponse { topic: "t", partitions, ..Default::default() };
            FetchResponse { responses: vec![topic], ..Default::default() }
        };
        let response = match replies.next().unwrap() {
            Reply::Throttled => FetchResponse { throttle_time_ms: 1, ..Default::default() },
            Reply::Empty(end) => with(*end, &[]),
            Reply::Remote if request.max_wait_ms == 0 => with(OFFSET + 1, &[]),
            Reply::Record | Reply::Remote => with(OFFSET + 1, &batch),
        };
        answer(stream, &response, to);
    }
}

fn first_at(replies: Vec<Reply>) -> Result<Option<Stamp>, ClientError> {
    let versions = vec![(ApiKey::Metadata, 0, 9), (ApiKey::Fetch, 4, 11)];
    let (address, thread) = broker(versions, move |stream| play(stream, &replies));
    let mut cluster = Cluster::connect(vec![address], Options::default()).unwrap();
    let partition = TopicPartition::new("t", PartitionIndex(0));
    let mut found =
        stamps::first_at(&mut cluster, &BTreeMap::from([(partition.clone(), Offset(OFFSET))])).unwrap();
    drop(cluster);
    thread.join().unwrap();
    found.remove(&partition).unwrap()
}

#[test]
fn an_empty_or_throttled_fetch_is_repeated() {
    let throttled = [[Reply::Throttled; 9].as_slice(), &[Reply::Record]].concat();
    for replies in [throttled, vec![Reply::Empty(OFFSET + 1), Reply::Record], vec![Reply::Remote]] {
        assert_eq!(first_at(replies).unwrap(), Some(Stamp { offset: Offset(OFFSET), timestamp: Some(TIME) }));
    }
}

#[test]
fn only_the_end_of_the_log_means_that_there_is_no_record() {
    assert_eq!(first_at(vec![Reply::Empty(OFFSET), Reply::Record]).unwrap(), None);
    let error = first_at(vec![Reply::Empty(OFFSET + 1)]).unwrap_err().to_string();
    assert!(error.contains("lacks the records of t:0 at offset 5"), "{error}");
}

#[test]
fn a_bulk_fetcher_sends_nothing_while_it_is_throttled() {
    let versions = vec![(ApiKey::Metadata, 0, 9), (ApiKey::Fetch, 4, 11)];
    let (address, thread) = broker(versions, |stream| play(stream, &[Reply::Throttled, Reply::Record]));
    let clock = Clock::advanced_by_pauses(TIME);
    let mut cluster = Cluster::connect(vec![address], Options { clock, ..Options::default() }).unwrap();
    let ranges = BTreeMap::from([(
        TopicPartition::new("t", PartitionIndex(0)),
        Range { from: Offset(OFFSET), bytes: None },
    )]);
    let mut fetcher = BulkFetcher::default();
    let mut fetch = |cluster: &mut Cluster| {
        fetcher.fetch(cluster, &ranges, None).unwrap().into_values().next().unwrap().unwrap()
    };

    assert!(matches!(fetch(&mut cluster), Portion::Postponed));
    assert!(matches!(fetch(&mut cluster), Portion::Postponed), "a second request would get the record");
    cluster.pause(Duration::from_millis(1)).unwrap();
    assert!(matches!(fetch(&mut cluster), Portion::Batches { .. }));
    drop(cluster);
    thread.join().unwrap();
}
