//! A proxy that counts the traffic to one Kafka broker, and shows it as far away or as several brokers. It
//! limits no bandwidth: responses wait side by side.

use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;
use std::time::{Duration, Instant};

use milepost_model::TopicId;
use milepost_wire::messages::describe_configs::DescribeConfigsRequest;
use milepost_wire::messages::fetch::{FetchRequest, FetchResponse};
use milepost_wire::messages::find_coordinator::FindCoordinatorRequest;
use milepost_wire::{
    ADVERTISED, ApiKey, KNOWN, Message, Reader, Response, decode_header, decode_response, encode_request,
    encode_response,
};

use super::OFFSETS_TOPIC;
use super::brokers::{self, HOST, ShownBrokers};
use crate::client::FRAME_BYTES_MAX;
use crate::compare::progress;
use crate::error::BenchError;

const LENGTH_BYTES: usize = 4;
/// How many requests, and how many responses, can wait in one connection.
const QUEUED_FRAMES_MAX: usize = 1024;

/// How clients see the cluster.
#[derive(Clone, Copy)]
pub(crate) struct Route {
    pub(crate) round_trip: Duration,
    pub(crate) brokers: usize,
}

impl Route {
    pub(crate) const NEAR: Self = Self { round_trip: Duration::ZERO, brokers: 1 };
    pub(crate) const FAR: Self = Self { round_trip: Duration::from_millis(80), brokers: 1 };
}

/// What has passed a proxy.
#[derive(Default, serde::Serialize)]
pub(crate) struct Traffic {
    /// Requests and responses together.
    pub(crate) bytes: usize,
    connections: u64,
    /// By the name of the API.
    requests: BTreeMap<String, u64>,
    /// The Fetch requests that name `__consumer_offsets`.
    log_fetches: u64,
    /// The bytes of records, for each partition of `__consumer_offsets` that was fetched.
    fetched_log_bytes: BTreeMap<i32, usize>,
    /// By the id of the shown broker.
    most_log_fetches_in_flight: BTreeMap<i32, u32>,
}

/// A proxy that runs until the program ends.
pub(crate) struct Proxy(Arc<Shared>);

struct Shared {
    real_address: String,
    offsets_topic_id: TopicId,
    round_trip: Duration,
    brokers: ShownBrokers,
    traffic: Mutex<Traffic>,
}

impl Shared {
    fn traffic(&self) -> MutexGuard<'_, Traffic> {
        self.traffic.lock().expect("counting does not panic")
    }

    /// A Fetch has either the name or the id, depending on its version.
    fn is_offsets_topic(&self, name: &str, id: TopicId) -> bool {
        name == OFFSETS_TOPIC || id == self.offsets_topic_id
    }
}

impl Proxy {
    pub(super) fn start(real_address: &str, offsets_topic_id: TopicId, route: Route) -> io::Result<Self> {
        let mut listeners = Vec::new();
        let mut ports = Vec::new();
        for _ in 0..route.brokers {
            let listener = TcpListener::bind((HOST, 0))?;
            ports.push(listener.local_addr()?.port());
            listeners.push(listener);
        }

        let shared = Arc::new(Shared {
            real_address: real_address.to_owned(),
            offsets_topic_id,
            round_trip: route.round_trip,
            brokers: ShownBrokers { ports },
            traffic: Mutex::default(),
        });
        for (id, listener) in (1..).zip(listeners) {
            let broker = Broker { id, proxy: Arc::clone(&shared), log_fetches_in_flight: AtomicU32::new(0) };
            thread::spawn(move || broker.accept(&listener));
        }
        Ok(Self(shared))
    }

    /// HOST:PORT of its first broker.
    pub(crate) fn address(&self) -> String {
        format!("{HOST}:{}", self.0.brokers.ports[0])
    }

    /// Returns the traffic since the previous call.
    pub(crate) fn take_traffic(&self) -> Traffic {
        std::mem::take(&mut self.0.traffic())
    }
}

/// A request that has no response yet.
struct Pending<'a> {
    api: Option<ApiKey>,
    version: i16,
    correlation_id: i32,
    /// The single key of a FindCoordinator.
    group: String,
    log_fetch: Option<InFlight<'a>>,
}

impl Pending<'_> {
    fn from_frame(frame: &[u8]) -> Result<Self, BenchError> {
        let Some(&[key_high, key_low, version_high, version_low, ref id @ ..]) =
            frame[LENGTH_BYTES..].first_chunk::<8>()
        else {
            return Err(BenchError::Unexpected("a request has no header".to_owned()));
        };
        let key = i16::from_be_bytes([key_high, key_low]);
        Ok(Self {
            api: ADVERTISED.iter().chain(KNOWN).map(|range| range.key).find(|api| api.code() == key),
            version: i16::from_be_bytes([version_high, version_low]),
            correlation_id: i32::from_be_bytes(*id),
            group: String::new(),
            log_fetch: None,
        })
    }
}

/// A response on its way to the client.
struct Delayed<'a> {
    due: Instant,
    frame: Vec<u8>,
    log_fetch: Option<InFlight<'a>>,
}

/// Counts a Fetch as in flight until it is dropped.
struct InFlight<'a>(&'a AtomicU32);

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

/// One of the shown brokers.
struct Broker {
    id: i32,
    proxy: Arc<Shared>,
    log_fetches_in_flight: AtomicU32,
}

impl Broker {
    fn accept(&self, listener: &TcpListener) {
        thread::scope(|scope| {
            for client in listener.incoming() {
                scope.spawn(move || report(client.and_then(|client| self.serve(&client))));
            }
        });
    }

    fn serve(&self, client: &TcpStream) -> io::Result<()> {
        self.proxy.traffic().connections += 1;
        // The handshake of TCP takes a round trip too.
        thread::sleep(self.proxy.round_trip);
        let server = &TcpStream::connect(&self.proxy.real_address)?;
        server.set_nodelay(true)?;
        client.set_nodelay(true)?;

        let (pending_sender, pending) = mpsc::sync_channel(QUEUED_FRAMES_MAX);
        let (delayed_sender, delayed) = mpsc::sync_channel(QUEUED_FRAMES_MAX);
        // The end of each thread ends the next one. A shutdown fails only if the peer has closed first.
        thread::scope(|scope| {
            scope.spawn(move || {
                report(self.pass_requests(client, server, &pending_sender));
                let _closed = server.shutdown(Shutdown::Both);
            });
            scope.spawn(move || report(self.pass_responses(server, &pending, &delayed_sender)));
            deliver(delayed, client);
            let _closed = client.shutdown(Shutdown::Both);
        });
        Ok(())
    }

    fn pass_requests<'a>(
        &'a self,
        client: &TcpStream,
        mut server: &TcpStream,
        pending: &SyncSender<Pending<'a>>,
    ) -> Result<(), BenchError> {
        while let Some(mut frame) = read_frame(client)? {
            self.proxy.traffic().bytes += frame.len();
            let request = self.handle_request(&mut frame)?;
            if pending.send(request).is_err() || server.write_all(&frame).is_err() {
                break;
            }
        }
        Ok(())
    }

    fn pass_responses<'a>(
        &self,
        server: &TcpStream,
        pending: &Receiver<Pending<'a>>,
        delayed: &SyncSender<Delayed<'a>>,
    ) -> Result<(), BenchError> {
        while let Some(frame) = read_frame(server)? {
            let due = Instant::now() + self.proxy.round_trip;
            // A Produce with `acks=0` gets no response.
            let is_answered = |request: &Pending<'_>| {
                frame[LENGTH_BYTES..].starts_with(&request.correlation_id.to_be_bytes())
            };
            let Some(request) = pending.try_iter().find(is_answered) else {
                return Err(BenchError::Unexpected("a response has no request".to_owned()));
            };

            let frame = self.handle_response(&request, frame)?;
            self.proxy.traffic().bytes += frame.len();
            if delayed.send(Delayed { due, frame, log_fetch: request.log_fetch }).is_err() {
                break;
            }
        }
        Ok(())
    }

    fn handle_request(&self, frame: &mut Vec<u8>) -> Result<Pending<'_>, BenchError> {
        let mut pending = Pending::from_frame(frame)?;
        let name = pending.api.map_or_else(|| "unknown".to_owned(), |api| format!("{api:?}"));
        *self.proxy.traffic().requests.entry(name).or_default() += 1;

        // `decode_header` refuses the APIs that only Kafka serves. The broker judges such requests.
        let mut body = Reader::new(&frame[LENGTH_BYTES..]);
        let Ok(header) = decode_header(&mut body) else { return Ok(pending) };
        let Pending { version, correlation_id, .. } = pending;
        match header.api_key {
            ApiKey::Fetch => {
                pending.log_fetch = self.count_log_fetch(&FetchRequest::decode(&mut body, version)?);
            }
            ApiKey::FindCoordinator => {
                pending.group = FindCoordinatorRequest::decode(&mut body, version)?.key.to_owned();
            }
            ApiKey::DescribeConfigs => {
                let mut request = DescribeConfigsRequest::decode(&mut body, version)?;
                brokers::name_real_broker(&mut request, &self.id.to_string());
                let mut rewritten = Vec::new();
                encode_request(&mut rewritten, &request, version, correlation_id, header.client_id)?;
                *frame = rewritten;
            }
            _ => {}
        }
        Ok(pending)
    }

    fn handle_response(&self, request: &Pending<'_>, frame: Vec<u8>) -> Result<Vec<u8>, BenchError> {
        let body = &frame[LENGTH_BYTES..];
        let version = request.version;
        let shown = &self.proxy.brokers;
        let Some(api) = request.api else { return Ok(frame) };
        match api {
            ApiKey::Metadata => rewrite(body, version, |response| shown.spread_partitions(response)),
            ApiKey::ListGroups => rewrite(body, version, |response| shown.keep_groups_of(self.id, response)),
            ApiKey::FindCoordinator => {
                rewrite(body, version, |response| shown.spread_coordinators(response, &request.group))
            }
            ApiKey::DescribeConfigs => {
                let id = self.id.to_string();
                rewrite(body, version, |response| brokers::name_shown_broker(response, &id))
            }
            ApiKey::Fetch => {
                self.count_log_bytes(&decode_response(body, version)?.1);
                Ok(frame)
            }
            _ => Ok(frame),
        }
    }

    fn count_log_fetch(&self, request: &FetchRequest<'_>) -> Option<InFlight<'_>> {
        if !request.topics.iter().any(|topic| self.proxy.is_offsets_topic(topic.topic, topic.topic_id)) {
            return None;
        }
        let in_flight = self.log_fetches_in_flight.fetch_add(1, Ordering::SeqCst) + 1;
        let mut traffic = self.proxy.traffic();
        traffic.log_fetches += 1;
        let most = traffic.most_log_fetches_in_flight.entry(self.id).or_default();
        *most = in_flight.max(*most);
        Some(InFlight(&self.log_fetches_in_flight))
    }

    fn count_log_bytes(&self, response: &FetchResponse<'_>) {
        let mut traffic = self.proxy.traffic();
        let topics = response.responses.iter();
        for log in topics.filter(|topic| self.proxy.is_offsets_topic(topic.topic, topic.topic_id)) {
            for partition in &log.partitions {
                let bytes = partition.records.unwrap_or_default().len();
                *traffic.fetched_log_bytes.entry(partition.partition_index).or_default() += bytes;
            }
        }
    }
}

fn deliver(delayed: Receiver<Delayed<'_>>, mut client: &TcpStream) {
    for response in delayed {
        thread::sleep(response.due.saturating_duration_since(Instant::now()));
        // The client may send its next Fetch before the write has returned.
        drop(response.log_fetch);
        if client.write_all(&response.frame).is_err() {
            return;
        }
    }
}

fn rewrite<'a, R: Response<'a>>(
    body: &'a [u8],
    version: i16,
    change: impl FnOnce(&mut R),
) -> Result<Vec<u8>, BenchError> {
    let (correlation_id, mut response) = decode_response(body, version)?;
    change(&mut response);
    let mut frame = Vec::new();
    encode_response(&mut frame, &response, version, correlation_id)?;
    Ok(frame)
}

/// Reads a frame with its length, or returns `None` if the peer has closed or reset the connection.
fn read_frame(mut from: &TcpStream) -> Result<Option<Vec<u8>>, BenchError> {
    let mut prefix = [0; LENGTH_BYTES];
    if from.read_exact(&mut prefix).is_err() {
        return Ok(None);
    }
    let length = i32::from_be_bytes(prefix);
    let Ok(body_bytes @ ..=FRAME_BYTES_MAX) = usize::try_from(length) else {
        return Err(BenchError::FrameSize(length));
    };

    let mut frame = vec![0; LENGTH_BYTES + body_bytes];
    frame[..LENGTH_BYTES].copy_from_slice(&prefix);
    if from.read_exact(&mut frame[LENGTH_BYTES..]).is_err() {
        return Ok(None);
    }
    Ok(Some(frame))
}

fn report(result: Result<(), impl ToString>) {
    if let Err(error) = result {
        progress("proxy", &error.to_string());
    }
}

#[cfg(test)]
mod tests {
    use milepost_wire::messages::fetch::{FetchTopic, FetchableTopicResponse, PartitionData};

    use super::*;

    const VERSION: i16 = 13;
    const LOG: TopicId = TopicId([1; 16]);
    const OTHER: TopicId = TopicId([2; 16]);

    /// Sends a Fetch of each topic before the first response. Each gets 100 bytes of the partition 7.
    fn fetch_at_once(mut client: &TcpStream, mut server: &TcpStream, topic_ids: &[TopicId]) {
        let mut responses = Vec::new();
        for (correlation_id, &topic_id) in (0..).zip(topic_ids) {
            let topics = vec![FetchTopic { topic_id, ..Default::default() }];
            let request = FetchRequest { topics, ..Default::default() };
            let mut frame = Vec::new();
            encode_request(&mut frame, &request, VERSION, correlation_id, None).unwrap();
            client.write_all(&frame).unwrap();
            assert_eq!(read_frame(server).unwrap(), Some(frame));

            let partitions =
                vec![PartitionData { partition_index: 7, records: Some(&[0; 100]), ..Default::default() }];
            let topic = FetchableTopicResponse { topic: "", topic_id, partitions };
            let response = FetchResponse { responses: vec![topic], ..Default::default() };
            encode_response(&mut responses, &response, VERSION, correlation_id).unwrap();
        }

        let begin = Instant::now();
        server.write_all(&responses).unwrap();
        let mut received = vec![0; responses.len()];
        client.read_exact(&mut received).unwrap();
        assert_eq!(received, responses);
        assert!(begin.elapsed() >= Route::FAR.round_trip);
    }

    #[test]
    fn fetches_of_the_log_are_delayed_and_counted() {
        let listener = TcpListener::bind((HOST, 0)).unwrap();
        let proxy = Proxy::start(&listener.local_addr().unwrap().to_string(), LOG, Route::FAR).unwrap();
        let client = TcpStream::connect(proxy.address()).unwrap();
        let (server, _) = listener.accept().unwrap();

        fetch_at_once(&client, &server, &[LOG, OTHER, LOG]);
        let traffic = proxy.take_traffic();
        assert_eq!(traffic.requests["Fetch"], 3);
        assert_eq!(traffic.fetched_log_bytes, [(7, 200)].into());
        assert_eq!(traffic.most_log_fetches_in_flight, [(1, 2)].into());

        fetch_at_once(&client, &server, &[LOG]);
        fetch_at_once(&client, &server, &[LOG]);
        let traffic = proxy.take_traffic();
        assert_eq!(traffic.log_fetches, 2);
        assert_eq!(traffic.most_log_fetches_in_flight, [(1, 1)].into());
    }

    #[test]
    fn requests_that_only_kafka_serves_pass() {
        let listener = TcpListener::bind((HOST, 0)).unwrap();
        let proxy = Proxy::start(&listener.local_addr().unwrap().to_string(), LOG, Route::NEAR).unwrap();
        let mut client = TcpStream::connect(proxy.address()).unwrap();
        let (server, _) = listener.accept().unwrap();

        for key in [77, 250] {
            let frame = vec![0, 0, 0, 8, 0, key, 0, 1, 0, 0, 0, 1];
            client.write_all(&frame).unwrap();
            assert_eq!(read_frame(&server).unwrap(), Some(frame));
        }
        assert!(proxy.take_traffic().requests.keys().eq(["ShareGroupDescribe", "unknown"]));
    }
}
