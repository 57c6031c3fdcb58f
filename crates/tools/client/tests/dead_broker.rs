//! A cluster in which one broker is gone, or accepts connections and never answers.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::net::{TcpListener, TcpStream};
use std::sync::mpsc::{Sender, channel};
use std::time::Duration;

use crate::played::{broker, read_frame};
use crate::producing::metadata;
use milepost_client::bulk_fetch::{BulkFetcher, Range};
use milepost_client::groups::{self, Pending};
use milepost_client::{ClientError, Clock, Cluster, Options, TopicPartition};
use milepost_model::{Offset, PartitionIndex, Timestamp};
use milepost_wire::messages::find_coordinator::{Coordinator, FindCoordinatorResponse};
use milepost_wire::messages::offset_fetch::{OffsetFetchResponse, OffsetFetchResponseGroup};
use milepost_wire::{ApiKey, ErrorCode, RequestBody, Response, decode_request, encode_response};

const TIMEOUT: Duration = Duration::from_millis(300);

/// Coordinates the groups whose ids begin with `here`, names the silent broker as coordinator of those that
/// begin with `there`, and refuses all others. Reports the groups in each request.
fn play(stream: &mut TcpStream, silent_port: i32, asked: &Sender<String>) {
    let port = i32::from(stream.local_addr().unwrap().port());
    while let Some(frame) = read_frame(stream) {
        let (header, body) = decode_request(&frame).unwrap();
        let reply = (header.api_version, header.correlation_id);
        match body {
            RequestBody::FindCoordinator(request) => {
                let coordinator = |key: &&'_ str| {
                    asked.send((*key).to_owned()).unwrap();
                    let (port, error_code) = match *key {
                        "here" => (port, ErrorCode::None),
                        "there" => (silent_port, ErrorCode::None),
                        _ => (-1, ErrorCode::GroupAuthorizationFailed),
                    };
                    let key = (*key).to_owned();
                    (key, port, error_code)
                };
                let said: Vec<_> = request.coordinator_keys.iter().map(coordinator).collect();
                let coordinators = said.iter().map(|(key, port, error_code)| Coordinator {
                    key,
                    node_id: 1,
                    host: "127.0.0.1",
                    port: *port,
                    error_code: *error_code,
                    error_message: None,
                });
                let found =
                    FindCoordinatorResponse { coordinators: coordinators.collect(), ..Default::default() };
                answer(stream, &found, reply);
            }
            RequestBody::OffsetFetch(request) => {
                let group = |group_id| OffsetFetchResponseGroup { group_id, ..Default::default() };
                let groups = request.groups.iter().map(|asked| group(asked.group_id)).collect();
                answer(stream, &OffsetFetchResponse { groups, ..Default::default() }, reply);
            }
            other => panic!("{other:?} is an unexpected request"),
        }
    }
}

fn answer<'r>(stream: &mut TcpStream, response: &impl Response<'r>, (version, id): (i16, i32)) {
    let mut out = Vec::new();
    encode_response(&mut out, response, version, id).unwrap();
    stream.write_all(&out).unwrap();
}

#[test]
fn a_silent_broker_is_waited_for_once_and_does_not_hide_other_groups() {
    // The operating system accepts connections for this broker, but no program answers.
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let silent_port = i32::from(silent.local_addr().unwrap().port());
    let (tell, asked) = channel();
    let versions = vec![(ApiKey::FindCoordinator, 4, 4), (ApiKey::OffsetFetch, 8, 8)];
    let (address, thread) = broker(versions, move |stream| play(stream, silent_port, &tell));
    let options = Options { timeout: TIMEOUT, ..Options::default() };
    let mut cluster = Cluster::connect(vec![address], options).unwrap();
    let groups = ["here", "secret", "there"];
    let look = |cluster: &mut Cluster| groups::committed(cluster, &groups, Pending::Passed).unwrap();

    for _ in 0..3 {
        let mut found = look(&mut cluster);
        assert!(found.remove("here").unwrap().unwrap().is_empty());
        let refused = found.remove("secret").unwrap().unwrap_err();
        assert_eq!(refused.code(), Some(ErrorCode::GroupAuthorizationFailed));
        let silence = found.remove("there").unwrap().unwrap_err();
        assert!(matches!(silence, ClientError::TimedOut { .. }), "{silence}");
    }
    drop(cluster);
    thread.join().unwrap();
    // A refusal is a final answer, so there was one request for that group in each call.
    assert_eq!(asked.iter().filter(|group| group == "secret").count(), 3);
    // Only the first call connected to the silent broker, although it repeated its request.
    silent.set_nonblocking(true).unwrap();
    let tries = std::iter::from_fn(|| silent.accept().ok()).count();
    assert_eq!(tries, 1, "the first attempt took the whole time of the operation");
}

#[test]
fn a_round_of_a_bulk_fetcher_does_not_wait_for_a_broker_that_is_gone() {
    // The leader closes each connection at once.
    let leader = TcpListener::bind("127.0.0.1:0").unwrap();
    let leader_port = i32::from(leader.local_addr().unwrap().port());
    std::thread::spawn(move || while leader.accept().is_ok() {});
    let (address, thread) = broker(vec![(ApiKey::Metadata, 0, 9)], move |stream| {
        while let Some(frame) = read_frame(stream) {
            let (header, _) = decode_request(&frame).unwrap();
            answer(stream, &metadata(leader_port), (header.api_version, header.correlation_id));
        }
    });
    let clock = Clock::advanced_by_pauses(Timestamp(0));
    let options = Options { clock: clock.clone(), ..Options::default() };
    let mut cluster = Cluster::connect(vec![address], options).unwrap();

    let begun = clock.instant();
    let partition = TopicPartition::new("t", PartitionIndex(0));
    let ranges = BTreeMap::from([(partition.clone(), Range { from: Offset::ZERO, bytes: None })]);
    let portions = BulkFetcher::default().fetch(&mut cluster, &ranges, None).unwrap();
    assert!(portions[&partition].as_ref().is_err_and(ClientError::is_connection), "{portions:?}");
    assert!(clock.since(begun) <= Duration::from_secs(1), "the pauses took {:?}", clock.since(begun));
    drop(cluster);
    thread.join().unwrap();
}
