//! The port for monitoring systems and the audit log of a running server.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::{Duration, Instant};

use milepost_client::{Address, Clock, Connection, Deadline, Options};
use milepost_config::Loader;
use milepost_config::log_settings;
use milepost_engine::{MemoryDisk, MemoryEngine};
use milepost_node::Node;
use milepost_server::{Bound, SystemClock, SystemRandom};
use milepost_wire::ErrorCode;
use milepost_wire::messages::create_topics::{CreatableTopic, CreateTopicsRequest, CreateTopicsResponse};
use milepost_wire::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic, OffsetCommitResponse,
};

/// Long enough for a busy machine; only a failure waits for it.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Where a server listens, and how to let it recover its data.
struct Server {
    folder: tempfile::TempDir,
    port: u16,
    metrics: SocketAddr,
    recover: std::sync::mpsc::Sender<()>,
}

/// Starts a server that runs until the test process ends.
fn start() -> Server {
    let folder = tempfile::tempdir().expect("a folder");
    let audit = format!("milepost.audit.file={}", folder.path().join("audit.log").display());
    let (tell, told) = std::sync::mpsc::channel();
    let (recover, recovers) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        let mut loader = Loader::default();
        let listen = ["listeners=127.0.0.1:0", "milepost.metrics.listen=0"];
        for flag in [&listen[..], &["offsets.topic.num.partitions=2", &audit]].concat() {
            loader.flag(flag).expect("a known setting");
        }
        let mut settings = loader.finish().expect("settings that fit");
        let mut bound = Bound::listen(&settings.listeners).expect("a free port");
        bound.open_monitoring(&settings.monitoring).expect("another free port");
        settings.listeners = bound.listeners().to_vec();
        let metrics = bound.monitoring_address().expect("it is open");
        tell.send((settings.listeners[0].address.port, metrics)).expect("the test waits");
        recovers.recv().expect("the test continues");
        let disk = MemoryDisk::new();
        let engine = MemoryEngine::open(&disk).expect("nobody else has the disk");
        let (logs, clock) = (log_settings(&settings), SystemClock::default());
        let started = Node::start(engine, settings, logs, Box::new(SystemRandom), clock.now());
        let (node, _) = started.expect("the node starts");
        bound.serve(node, clock, Arc::new(move || MemoryEngine::open(&disk))).expect("it runs until the end");
    });
    let (port, metrics) = told.recv().expect("the ports");
    Server { folder, port, metrics, recover }
}

fn get(address: SocketAddr, path: &str) -> (u16, String) {
    let mut stream = TcpStream::connect(address).expect("the port listens");
    stream.set_read_timeout(Some(TIMEOUT)).expect("a timeout that is not zero");
    write!(stream, "GET {path} HTTP/1.1\r\nHost: test\r\n\r\n").expect("the port reads");
    let mut response = String::new();
    stream.read_to_string(&mut response).expect("the whole response");
    let (head, body) = response.split_once("\r\n\r\n").expect("a head");
    (head[9..12].parse().expect("a status"), body.to_owned())
}

fn wait_until_ready(server: &Server) {
    let begun = Instant::now();
    while get(server.metrics, "/readyz").0 != 200 {
        assert!(begun.elapsed() < TIMEOUT, "{:?}", get(server.metrics, "/readyz"));
        std::thread::sleep(Duration::from_millis(20));
    }
}

fn commit(connection: &mut Connection, offset: i64) {
    let partition =
        OffsetCommitRequestPartition { committed_offset: offset, ..OffsetCommitRequestPartition::default() };
    let topic = OffsetCommitRequestTopic {
        name: "t",
        partitions: vec![partition],
        ..OffsetCommitRequestTopic::default()
    };
    let request =
        OffsetCommitRequest { group_id: "bil\"ling", topics: vec![topic], ..OffsetCommitRequest::default() };
    let answer =
        connection.call(&request, 8, Deadline::after(&Clock::default(), TIMEOUT)).expect("an answer");
    let response: OffsetCommitResponse<'_> = answer.decode().expect("codes");
    assert_eq!(response.topics[0].partitions[0].error_code, ErrorCode::None);
}

#[test]
fn a_server_shows_its_state_and_groups_also_beside_clients_that_do_not_go_on() {
    let server = start();
    // The data is not recovered yet.
    assert_eq!(get(server.metrics, "/livez"), (200, "starting\n".to_owned()));
    assert_eq!(get(server.metrics, "/readyz").0, 503);
    let (status, page) = get(server.metrics, "/metrics");
    assert!(status == 200 && page.contains("\nmilepost_ready 0\n"), "{page}");
    server.recover.send(()).expect("the server waits");
    wait_until_ready(&server);
    assert_eq!(get(server.metrics, "/livez"), (200, "alive\n".to_owned()));

    let address = Address { host: "127.0.0.1".to_owned(), port: server.port };
    let mut connection =
        Connection::open(&address, &Options::default(), Deadline::after(&Clock::default(), TIMEOUT))
            .expect("the server listens");
    let topic =
        CreatableTopic { name: "t", num_partitions: 1, replication_factor: 1, ..CreatableTopic::default() };
    let create = CreateTopicsRequest { topics: vec![topic], ..CreateTopicsRequest::default() };
    let answer = connection.call(&create, 5, Deadline::after(&Clock::default(), TIMEOUT)).expect("an answer");
    let response: CreateTopicsResponse<'_> = answer.decode().expect("topics");
    assert_eq!(response.topics[0].error_code, ErrorCode::None);

    let mut stuck: Vec<TcpStream> =
        (0..8).map(|_| TcpStream::connect(server.metrics).expect("the port listens")).collect();
    for (index, stream) in stuck.iter_mut().enumerate() {
        stream.write_all(&b"GET /metrics HTTP/1.1\r\n\0\0\0"[..index * 3]).expect("the port reads");
    }
    commit(&mut connection, 0);
    let begun = Instant::now();
    loop {
        let (status, page) = get(server.metrics, "/metrics");
        assert_eq!(status, 200, "{page}");
        // A page is used again for a second.
        if page.contains(
            "\nkafka_consumergroup_lag{consumergroup=\"bil\\\"ling\",topic=\"t\",partition=\"0\"} 0\n",
        ) {
            assert!(
                page.contains("\nmilepost_request_duration_seconds_count{api=\"OffsetCommit\"} 1\n"),
                "{page}"
            );
            assert!(page.contains("\nkafka_topic_partitions{topic=\"t\"} 1\n"), "{page}");
            break;
        }
        assert!(begun.elapsed() < TIMEOUT, "{page}");
        std::thread::sleep(Duration::from_millis(100));
    }
    commit(&mut connection, 0);
    check_audit_log(&server, begun);
}

/// The log contains the start, the topic and both commits, soon after their answers.
fn check_audit_log(server: &Server, begun: Instant) {
    loop {
        let log = std::fs::read_to_string(server.folder.path().join("audit.log")).unwrap_or_default();
        if log.lines().count() == 4 {
            assert!(log.contains(": CreateTopics topic t: partitions none -> 1\n"), "{log}");
            assert!(log.ends_with(": OffsetCommit group \"bil\\\"ling\": t-0 0 -> 0\n"), "{log}");
            return;
        }
        assert!(begun.elapsed() < TIMEOUT, "{log}");
        std::thread::sleep(Duration::from_millis(20));
    }
}
