//! A connection to a broker that the test simulates, byte by byte.

use std::io::Write as _;
use std::net::TcpListener;
use std::time::Duration;

use crate::played::{broker, read_frame};
use milepost_client::{Address, ClientError, Clock, Cluster, Connection, Deadline, Options};
use milepost_wire::messages::metadata::{
    MetadataRequest, MetadataRequestTopic, MetadataResponse, MetadataResponseTopic,
};
use milepost_wire::{ApiKey, RequestBody, decode_request, encode_response};

const PATIENCE: Duration = Duration::from_secs(30);

/// The Metadata versions of a Kafka 2.0 broker.
fn old_metadata() -> Vec<(ApiKey, i16, i16)> {
    vec![(ApiKey::Metadata, 0, 6)]
}

fn open(address: &Address) -> Connection {
    Connection::open(address, &Options::default(), Deadline::after(&Clock::default(), PATIENCE)).unwrap()
}

fn request(name: &str) -> MetadataRequest<'_> {
    MetadataRequest {
        topics: Some(vec![MetadataRequestTopic { name: Some(name), ..MetadataRequestTopic::default() }]),
        ..MetadataRequest::default()
    }
}

/// The answer to a Metadata request: the requested topics, without partitions.
fn answer(frame: &[u8]) -> Vec<u8> {
    let (header, body) = decode_request(frame).unwrap();
    let RequestBody::Metadata(request) = body else { panic!("{body:?}") };
    let topics = request.topics.into_iter().flatten();
    let topics =
        topics.map(|topic| MetadataResponseTopic { name: topic.name, ..MetadataResponseTopic::default() });
    let answer = MetadataResponse { topics: topics.collect(), ..MetadataResponse::default() };
    let mut out = Vec::new();
    encode_response(&mut out, &answer, header.api_version, header.correlation_id).unwrap();
    out
}

#[test]
fn many_requests_are_unanswered_at_once_and_each_gets_its_answer() {
    const REQUESTS: usize = 300;
    let (address, broker) = broker(old_metadata(), |stream| {
        // The first answer waits for the second request. If the client sent only one at a time, this would
        // never end.
        let mut held = read_frame(stream).unwrap();
        for _ in 1..REQUESTS {
            let next = read_frame(stream).unwrap();
            stream.write_all(&answer(&held)).unwrap();
            held = next;
        }
        stream.write_all(&answer(&held)).unwrap();
    });
    let mut connection = open(&address);
    let version = connection.version(ApiKey::Metadata).unwrap();
    assert_eq!(version, 6);
    let names: Vec<String> = (0..REQUESTS).map(|number| format!("topic-{number}")).collect();
    let mut answered = Vec::new();
    connection
        .pipeline(
            names.iter().map(|name| request(name)),
            version,
            Deadline::after(&Clock::default(), PATIENCE),
            |answer| {
                let answer: MetadataResponse<'_> = answer.decode()?;
                answered.extend(answer.topics.iter().filter_map(|topic| topic.name.map(str::to_owned)));
                Ok(())
            },
        )
        .unwrap();
    assert_eq!(answered, names);
    assert!(connection.is_usable());
    broker.join().unwrap();
}

/// The client's error for an answer with these bytes, and whether the connection can still be used.
fn outcome_of(bytes: &'static [u8]) -> (ClientError, bool) {
    let (address, broker) = broker(old_metadata(), move |stream| {
        read_frame(stream).unwrap();
        // The client may have closed the connection already.
        let _ = stream.write_all(bytes);
    });
    let mut connection = open(&address);
    let outcome = connection
        .call(&request("a"), 6, Deadline::after(&Clock::default(), PATIENCE))
        .and_then(|answer| answer.decode::<MetadataResponse<'_>>().map(drop));
    broker.join().unwrap();
    (outcome.unwrap_err(), connection.is_usable())
}

#[test]
fn invalid_answers_are_errors() {
    let (error, usable) = outcome_of(b"");
    assert!(matches!(error, ClientError::Broken { .. }) && !usable, "{error}");
    // The length announces two gigabytes, but no data follows. The client must not allocate memory for it.
    let (error, usable) = outcome_of(b"\x7f\xff\xff\xff");
    assert!(matches!(error, ClientError::FrameSize { announced: i32::MAX, .. }) && !usable, "{error}");
    let (error, usable) = outcome_of(b"\xff\xff\xff\xff");
    assert!(matches!(error, ClientError::FrameSize { announced: -1, .. }) && !usable, "{error}");
    let (error, usable) = outcome_of(b"HTTP/1.1 400 Bad Request\r\n\r\n");
    assert!(matches!(error, ClientError::FrameSize { .. }) && !usable, "{error}");
    let (error, usable) = outcome_of(b"\0\0\0\x04\0\0\0\x09");
    assert!(matches!(error, ClientError::OutOfOrder { found: 9, expected: 1, .. }) && !usable, "{error}");
    let (error, _) = outcome_of(b"\0\0\0\x06\0\0\0\x01\0\0");
    assert!(matches!(error, ClientError::Decode { api: ApiKey::Metadata, .. }), "{error}");
}

#[test]
fn a_broker_that_does_not_answer_causes_a_timeout() {
    let (address, broker) = broker(old_metadata(), |stream| {
        read_frame(stream).unwrap();
        assert_eq!(read_frame(stream), None, "the client closes");
    });
    let mut connection = open(&address);
    let error = connection
        .call(&request("a"), 6, Deadline::after(&Clock::default(), Duration::from_millis(50)))
        .unwrap_err();
    assert!(matches!(error, ClientError::TimedOut { .. }), "{error}");
    assert!(!connection.is_usable());
    drop(connection);
    broker.join().unwrap();
}

#[test]
fn a_stop_ends_the_wait() {
    let options = Options::default();
    let stop = options.stop.clone();
    let (address, broker) = broker(old_metadata(), move |stream| {
        read_frame(stream).unwrap();
        stop.set();
        assert_eq!(read_frame(stream), None, "the client closes");
    });
    let mut cluster = Cluster::connect(vec![address], options).unwrap();
    let error = cluster.metadata(None).unwrap_err();
    assert!(matches!(error, ClientError::Stopped), "{error}");
    drop(cluster);
    broker.join().unwrap();
}

#[test]
fn the_second_address_is_tried_when_the_first_does_not_answer() {
    let closed = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().to_string();
    let (address, broker) = broker(old_metadata(), |stream| {
        let frame = read_frame(stream).unwrap();
        stream.write_all(&answer(&frame)).unwrap();
    });
    let mut cluster = Cluster::connect(vec![closed.parse().unwrap(), address], Options::default()).unwrap();
    assert_eq!(cluster.metadata(Some(&["a"])).unwrap().topics[0].name, "a");
    broker.join().unwrap();
}

#[test]
fn an_api_without_a_common_version_is_named() {
    let (address, broker) = broker(vec![(ApiKey::Produce, 0, 2)], |_| {});
    let error = open(&address).version(ApiKey::Produce).unwrap_err();
    assert!(
        error
            .to_string()
            .ends_with("supports versions 0 to 2 of Produce; this program supports versions 3 to 12")
    );
    broker.join().unwrap();
}
