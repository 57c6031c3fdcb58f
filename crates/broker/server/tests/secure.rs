//! Listeners with TLS and logins on real sockets, with the client of the command line.

use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use milepost_batch::{BatchBuilder, BatchOptions};
use milepost_client::{
    Address, ClientError, Clock, Connection, Deadline, Hash, Lease, Login, Options, Renewed, Roots, Security,
    Tls, TlsOptions, User,
};
use milepost_config::Loader;
use milepost_config::log_settings;
use milepost_engine::{MemoryDisk, MemoryEngine};
use milepost_model::{Offset, Timestamp};
use milepost_node::Node;
use milepost_server::{Bound, SystemClock, SystemRandom};
use milepost_wire::messages::create_topics::{CreatableTopic, CreateTopicsRequest, CreateTopicsResponse};
use milepost_wire::messages::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic};
use milepost_wire::messages::metadata::{MetadataRequest, MetadataResponse};
use milepost_wire::messages::produce::{
    PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData,
};
use milepost_wire::{ErrorCode, Response};

use crate::support::NETWORK_THREADS;

/// Long enough for a busy machine; only a failure waits for it.
const TIMEOUT: Duration = Duration::from_secs(60);
const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tools/client/tests/fixtures");

/// The keys of an identity provider, and tokens for `alice` that it has signed.
const IDENTITY_PROVIDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../common/login/tests/fixtures");

/// How long a login with a token lasts here.
const SESSION_MS: u64 = 1500;

/// The ports of the listeners.
struct Ports {
    plaintext: u16,
    secure: u16,
    certified: u16,
    tokens: u16,
    unencrypted: u16,
    audit: tempfile::NamedTempFile,
}

/// Starts a server that runs until the test process ends. Tokens are checked with the keys at this address.
fn serve(keys: String) -> Ports {
    serve_with(keys, 0)
}

fn serve_with(keys: String, threads: usize) -> Ports {
    let (tell, told) = std::sync::mpsc::channel();
    let audit = tempfile::NamedTempFile::new().expect("a file");
    let audit_setting = format!("milepost.audit.file={}", audit.path().display());
    std::thread::spawn(move || {
        let mut loader = Loader::default();
        for flag in [
            "listeners=PLAINTEXT://127.0.0.1:0,SECURE://localhost:0,CERTIFIED://localhost:0,TOKENS://localhost:0,\
             UNENCRYPTED://127.0.0.1:0"
                .to_owned(),
            "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SECURE:SASL_SSL,CERTIFIED:SSL,TOKENS:SASL_SSL,\
             UNENCRYPTED:SASL_PLAINTEXT"
                .to_owned(),
            "offsets.topic.num.partitions=1".to_owned(),
            audit_setting,
            format!("milepost.network.threads={threads}"),
            format!("ssl.keystore.key={FIXTURES}/server-key.pem"),
            format!("ssl.keystore.certificate.chain={FIXTURES}/server.pem"),
            "listener.name.certified.ssl.client.auth=required".to_owned(),
            format!("listener.name.certified.ssl.truststore.location={FIXTURES}/client-ca.pem"),
            "listener.name.tokens.sasl.enabled.mechanisms=OAUTHBEARER".to_owned(),
            format!("listener.name.tokens.connections.max.reauth.ms={SESSION_MS}"),
            format!("sasl.oauthbearer.jwks.endpoint.url={keys}"),
            "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms=100".to_owned(),
            "sasl.oauthbearer.expected.issuer=https://id.test".to_owned(),
            "sasl.oauthbearer.expected.audience=kafka".to_owned(),
        ] {
            loader.flag(&flag).expect("a known setting");
        }
        let mut settings = loader.finish().expect("settings that fit");
        for user in
            ["SCRAM-SHA-256=[name=alice,password=secret]", "SCRAM-SHA-512=[name=alice,password=other]"]
        {
            settings.add_first_user(user, &mut SystemRandom).expect("a user");
        }
        let bound = Bound::listen(&settings.listeners).expect("free ports and good certificates");
        settings.listeners = bound.listeners().to_vec();
        tell.send(settings.listeners.clone()).expect("the test waits");
        let disk = MemoryDisk::new();
        let engine = MemoryEngine::open(&disk).expect("nobody else has the disk");
        let (logs, clock) = (log_settings(&settings), SystemClock::default());
        let started = Node::start(engine, settings, logs, Box::new(SystemRandom), clock.now());
        let (node, _) = started.expect("the node starts");
        bound.serve(node, clock, Arc::new(move || MemoryEngine::open(&disk))).expect("it runs until the end");
    });
    let ports: Vec<u16> =
        told.recv().expect("the listeners").iter().map(|listener| listener.address.port).collect();
    let [plaintext, secure, certified, tokens, unencrypted] = ports[..] else { panic!("five listeners") };
    Ports { plaintext, secure, certified, tokens, unencrypted, audit }
}

fn tls(identity: Option<(&str, &str)>) -> Tls {
    let read = |name: &str| std::fs::read(format!("{FIXTURES}/{name}")).expect("the fixture exists");
    let identity = identity.map(|(certificate, key)| (read(certificate), read(key)));
    Tls::new(&TlsOptions {
        roots: Roots::Pem(read("ca.pem")),
        identities: Vec::from_iter(identity),
        ..TlsOptions::default()
    })
    .expect("certificates")
}

fn connect(port: u16, security: Security) -> Result<Connection, ClientError> {
    let address = Address { host: "localhost".to_owned(), port };
    Connection::open(
        &address,
        &Options { security, ..Options::default() },
        Deadline::after(&Clock::default(), TIMEOUT),
    )
}

fn log_in(port: u16, hash: Hash, password: &str) -> Result<Connection, ClientError> {
    let user = User { name: "alice".to_owned(), password: password.to_owned() };
    connect(port, Security { tls: Some(tls(None)), login: Some(Login::Scram(hash, user)) })
}

fn topics(connection: &mut Connection) -> usize {
    let answer = connection
        .call(&MetadataRequest::default(), 9, Deadline::after(&Clock::default(), TIMEOUT))
        .expect("an answer");
    answer.decode::<MetadataResponse<'_>>().expect("metadata").topics.len()
}

/// What a server sends before it closes the connection.
fn until_closed(port: u16, sent: &[u8]) -> Vec<u8> {
    let mut stream = TcpStream::connect(("localhost", port)).expect("the server listens");
    stream.set_read_timeout(Some(TIMEOUT)).expect("a timeout that is not zero");
    stream.write_all(sent).expect("the server reads");
    let mut received = Vec::new();
    // A reset ends the connection too.
    let _ = stream.read_to_end(&mut received);
    received
}

#[test]
fn the_audit_log_has_accepted_and_refused_certificates() {
    let ports = serve(format!("file://{IDENTITY_PROVIDER}/identity-provider.json"));
    let with = |identity| connect(ports.certified, Security { tls: Some(tls(identity)), login: None });
    with(Some(("client.pem", "client-key.pem"))).expect("a certificate");
    with(Some(("server.pem", "server-key.pem"))).expect_err("another authority has signed it");
    with(None).expect_err("none");
    let begun = std::time::Instant::now();
    loop {
        let log = std::fs::read_to_string(ports.audit.path()).expect("the file exists");
        let refused = "TlsHandshake user \"\" failed with SASL_AUTHENTICATION_FAILED (";
        let has = |why: &str| log.lines().any(|line| line.contains(refused) && line.contains(why));
        if has("invalid peer certificate") && has("no certificates") {
            let accepted = log.lines().find(|line| line.contains("TlsHandshake")).expect("the first");
            assert!(accepted.contains("User:CN=") && !accepted.contains("failed"), "{log}");
            return;
        }
        assert!(begun.elapsed() < TIMEOUT, "{log}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

#[test]
fn clients_with_the_right_password_or_certificate_are_served_and_others_are_not() {
    NETWORK_THREADS.into_iter().for_each(check_logins);
}

fn check_logins(threads: usize) {
    let ports = serve_with(format!("file://{IDENTITY_PROVIDER}/identity-provider.json"), threads);
    for (hash, password) in [(Hash::Sha256, "secret"), (Hash::Sha512, "other")] {
        topics(&mut log_in(ports.secure, hash, password).expect("the password is right"));
        let refused = log_in(ports.secure, hash, "wrong").expect_err("the password is wrong");
        assert!(refused.to_string().contains("[SASL_AUTHENTICATION_FAILED]"), "{refused}");
    }
    let client = Some(("client.pem", "client-key.pem"));
    topics(
        &mut connect(ports.certified, Security { tls: Some(tls(client)), login: None })
            .expect("a certificate"),
    );
    let refused = connect(ports.certified, Security { tls: Some(tls(None)), login: None }).expect_err("none");
    assert!(refused.to_string().contains("requires a client certificate"), "{refused}");

    // A client without TLS gets an alert, and one with TLS gets nothing where there is none.
    let versions = [0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, 0xff, 0xff];
    assert_eq!(until_closed(ports.secure, &versions).first(), Some(&0x15));
    assert!(until_closed(ports.plaintext, &[0x16, 3, 1, 2, 0, 1]).is_empty());
    topics(&mut connect(ports.plaintext, Security::default()).expect("no login here"));
    large_responses_are_encrypted_whole(ports.secure);
}

/// Kafka reserved the memory for a request whose length a client announced before its login.
#[test]
fn cve_2022_34917_a_client_cannot_announce_a_large_request_before_its_login() {
    NETWORK_THREADS.into_iter().for_each(announce_large_request);
}

fn announce_large_request(threads: usize) {
    let ports = serve_with(format!("file://{IDENTITY_PROVIDER}/identity-provider.json"), threads);
    let mut stream = TcpStream::connect(("127.0.0.1", ports.unencrypted)).expect("the server listens");
    stream.set_read_timeout(Some(TIMEOUT)).expect("a timeout that is not zero");
    stream.write_all(&(512 * 1024 + 1_i32).to_be_bytes()).expect("the server reads");
    // The server does not wait for the rest.
    assert_eq!(stream.read(&mut [0; 16]).expect("the server closes the connection"), 0);
}

fn log_in_with(port: u16, token: &str) -> Result<Connection, ClientError> {
    let token = token.to_owned();
    let token = Renewed::new(move |_| Ok(Lease { value: token.clone(), lasts: None }));
    connect(port, Security { tls: Some(tls(None)), login: Some(Login::Token { token, fields: Vec::new() }) })
}

/// An identity provider that answers every request with the current keys.
fn identity_provider(keys: Arc<Mutex<String>>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let url = format!("http://{}/keys", listener.local_addr().expect("bound"));
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let mut stream = stream.expect("a client");
            let mut request = [0; 4096];
            let length = stream.read(&mut request).expect("a request");
            assert!(request[..length].starts_with(b"GET /keys "));
            let keys = keys.lock().expect("no thread panics").clone();
            let head =
                format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\nconnection: close\r\n\r\n", keys.len());
            // A server that ends does not read the answer.
            let _ = stream.write_all((head + &keys).as_bytes());
        }
    });
    url
}

#[test]
fn a_token_is_accepted_as_soon_as_the_identity_provider_has_its_key() {
    let read = |name| std::fs::read_to_string(format!("{IDENTITY_PROVIDER}/{name}")).expect("a fixture");
    let (all_keys, tokens) = (read("identity-provider.json"), read("tokens.txt"));
    let token = tokens.lines().find_map(|line| line.strip_prefix("RS256 ")).expect("a token");
    let served = Arc::new(Mutex::new(all_keys.replace("\"rsa\"", "\"older\"")));
    let ports = serve(identity_provider(Arc::clone(&served)));
    let refused = log_in_with(ports.tokens, token).expect_err("the key is unknown").to_string();
    assert!(refused.contains("no key \"rsa\" of the identity provider"), "{refused}");

    // The provider has a new key. Nobody waits for the next hour.
    *served.lock().expect("no thread panics") = all_keys;
    std::thread::sleep(Duration::from_millis(100));
    let mut connection = log_in_with(ports.tokens, token).expect("the key is known");
    topics(&mut connection);
    std::thread::sleep(Duration::from_millis(SESSION_MS));
    assert!(!connection.is_usable(), "the login has ended, so the next request needs a new connection");
    let forged = format!("{}A", &token[..token.len() - 1]);
    let refused = log_in_with(ports.tokens, &forged).expect_err("a wrong signature").to_string();
    assert!(refused.contains("its signature is wrong [SASL_AUTHENTICATION_FAILED]"), "{refused}");
}

/// More than a socket takes at once, and more than one record of TLS.
fn large_responses_are_encrypted_whole(port: u16) {
    const VALUE_BYTES: usize = 900_000;
    const BATCHES: usize = 8;
    let mut connection = log_in(port, Hash::Sha256, "secret").expect("the password is right");
    let topic =
        CreatableTopic { name: "t", num_partitions: 1, replication_factor: 1, ..CreatableTopic::default() };
    let create = CreateTopicsRequest { topics: vec![topic], ..CreateTopicsRequest::default() };
    let answer = connection.call(&create, 5, Deadline::after(&Clock::default(), TIMEOUT)).expect("an answer");
    assert_eq!(
        answer.decode::<CreateTopicsResponse<'_>>().expect("topics").topics[0].error_code,
        ErrorCode::None
    );
    let mut builder = BatchBuilder::new(BatchOptions::default());
    let value: Vec<u8> = (0..VALUE_BYTES).map(|index| (index % 251) as u8).collect();
    builder.append(Timestamp(0), None, Some(&value), &[]).expect("it fits");
    let batch = builder.build(Offset::ZERO);
    for _ in 0..BATCHES {
        let data = PartitionProduceData { index: 0, records: Some(&batch) };
        let topic_data =
            vec![TopicProduceData { name: "t", partition_data: vec![data], ..Default::default() }];
        let request =
            ProduceRequest { acks: -1, timeout_ms: 30_000, topic_data, ..ProduceRequest::default() };
        let answer =
            connection.call(&request, 7, Deadline::after(&Clock::default(), TIMEOUT)).expect("an answer");
        let response: ProduceResponse<'_> = answer.decode().expect("produced");
        response.for_each_error(&mut |code| panic!("{code}"));
    }
    let partition = FetchPartition { partition_max_bytes: i32::MAX, ..FetchPartition::default() };
    let topics = vec![FetchTopic { topic: "t", partitions: vec![partition], ..FetchTopic::default() }];
    let fetch = FetchRequest { max_bytes: i32::MAX, min_bytes: 1, topics, ..FetchRequest::default() };
    let answer = connection.call(&fetch, 11, Deadline::after(&Clock::default(), TIMEOUT)).expect("an answer");
    let response: FetchResponse<'_> = answer.decode().expect("records");
    let records = response.responses[0].partitions[0].records.expect("never null");
    assert_eq!(records.len(), BATCHES * batch.len());
    // Behind the value there is only the number of headers.
    assert!(records.chunks(batch.len()).all(|read| read[..read.len() - 1].ends_with(&value)));
}
