//! Two servers on a simulated store: connections outlast hand-overs, with and without network threads, and an
//! owner whose writes are refused gives up only for a server that can make them.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use milepost_batch::{BatchBuilder, BatchOptions, Codec};
use milepost_cluster::{Address, Checks, Cluster, Connect, JoinSettings};
use milepost_config::{Loader, StoreMemory, cluster_log_settings};
use milepost_engine_shared::VolumeSettings;
use milepost_model::{Offset, Timestamp};
use milepost_node::{FORMAT_LEVEL_MAX, Node};
use milepost_server::{Bound, SystemClock, SystemRandom};
use milepost_shared_store::{OBJECT_BYTES_MAX, SimulatedStore, StoreFaults};
use milepost_wire::ErrorCode;
use milepost_wire::messages::alter_cluster::{AlterClusterRequest, HAND_OVER};
use milepost_wire::messages::describe_servers::{DescribeServersRequest, DescribeServersResponse};
use milepost_wire::messages::produce::ProduceResponse;

use crate::support::{Connection, NETWORK_THREADS, TIMEOUT, create_topic, produce_request, read};

/// How many requests each producer has on their way during a hand-over.
const IN_FLIGHT: usize = 20;

/// Starts a server that runs until the test process ends. Returns its port.
fn join(
    connect: Connect,
    name: &'static str,
    cache_folder: PathBuf,
    threads: usize,
    failover_time: Duration,
) -> u16 {
    let (tell, told) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        let (mut loader, threads) = (Loader::for_cluster(), format!("milepost.network.threads={threads}"));
        let flags = [
            "listeners=127.0.0.1:0",
            "offsets.topic.num.partitions=1",
            "milepost.store.write.interval.ms=0",
            &threads,
        ];
        for flag in flags.iter() {
            loader.flag(flag).unwrap();
        }
        let mut settings = loader.finish().unwrap();
        let mut bound = Bound::listen(&settings.listeners).unwrap();
        settings.listeners = bound.listeners().to_vec();
        settings.set_in_cluster(StoreMemory::Objects);
        let (listener, host, port) =
            (settings.listeners[0].name.clone(), "127.0.0.1".to_owned(), settings.listeners[0].address.port);
        let joined = JoinSettings {
            name: name.to_owned(),
            cluster_id: None,
            broker_id: None,
            link_host: host.clone(),
            link_port: 0,
            rack: None,
            format_level_max: FORMAT_LEVEL_MAX,
            lacking: Checks { authorizer: true, logins: true },
            failover_time,
            advertised_host: host.clone(),
            addresses: vec![Address { listener, host, port }],
            cache_folder,
            volumes: VolumeSettings::default(),
        };
        let cluster = Cluster::join(connect, joined).unwrap();
        settings.set_node_id(cluster.me().id);
        settings.cluster_id = cluster.expected_id().map(str::to_owned);
        bound.join(cluster.clone());
        tell.send(port).unwrap();
        let logs = cluster_log_settings(&settings, "s3://bucket");
        let node = Node::new(settings, logs, Box::new(SystemRandom));
        bound.serve(node, SystemClock::default(), Arc::new(move || cluster.open_engine())).unwrap();
    });
    told.recv().unwrap()
}

/// Connections that refuse larger objects.
fn connect(store: &SimulatedStore, object_bytes_max: usize) -> Connect {
    let store = store.clone();
    Arc::new(move || store.connect_with_limit(object_bytes_max))
}

/// Whether this server is the owner, and the other one could take over.
fn is_owner(admin: &mut Connection, name: &str) -> bool {
    let frame = admin.ask(0, &DescribeServersRequest::default());
    let cluster = read::<DescribeServersResponse<'_>>(&frame, 0).1;
    cluster.owner == name && cluster.servers.iter().filter(|server| server.state != "absent").count() == 2
}

#[test]
fn each_request_takes_effect_once_and_in_order_while_the_journal_moves_between_servers() {
    // A hand-over often finds such a frame half received.
    let batches = [(Codec::Zstd, 100), (Codec::None, 70_000)].map(|(codec, value_bytes)| {
        let mut builder = BatchBuilder::new(BatchOptions { codec, ..BatchOptions::default() });
        builder.append(Timestamp(1), None, Some(&vec![7; value_bytes]), &[]).unwrap();
        builder.build(Offset::ZERO)
    });
    for threads in NETWORK_THREADS {
        let store =
            SimulatedStore::new(1, StoreFaults { request_time: Duration::ZERO, ..StoreFaults::default() });
        let folder = tempfile::tempdir().unwrap();
        let mut producers = ["a", "b"].map(|name| {
            let port = join(
                connect(&store, OBJECT_BYTES_MAX),
                name,
                folder.path().join(name),
                threads,
                Duration::from_secs(10),
            );
            let mut connection = Connection::open(port);
            create_topic(&mut connection, name);
            (name, connection, 0..)
        });
        let mut admin = Connection::open(producers[0].1.stream.peer_addr().unwrap().port());
        for owner in ["a", "b", "a", "b"] {
            let begun = Instant::now();
            while !is_owner(&mut admin, owner) {
                assert!(begun.elapsed() < TIMEOUT, "{threads} threads: {owner} does not become the owner");
                admin.ask(0, &AlterClusterRequest { action: HAND_OVER, server: owner, ..Default::default() });
                std::thread::scope(|scope| {
                    for (topic, connection, offsets) in &mut producers {
                        scope.spawn(|| produce(connection, topic, &batches, offsets));
                    }
                });
            }
        }
        for (topic, connection, offsets) in &mut producers {
            produce(connection, topic, &batches, offsets);
        }
    }
}

fn produce(
    connection: &mut Connection,
    topic: &str,
    batches: &[Vec<u8>],
    offsets: &mut impl Iterator<Item = i64>,
) {
    let sent = batches
        .iter()
        .cycle()
        .take(IN_FLIGHT)
        .map(|batch| connection.send(9, &produce_request(topic, batch)));
    for id in sent.collect::<Vec<_>>() {
        let frame = connection.receive().expect("the connection stays open");
        let (answered, response) = read::<ProduceResponse<'_>>(&frame, 9);
        let answer = &response.responses[0].partition_responses[0];
        assert_eq!(
            (answered, answer.error_code, Some(answer.base_offset)),
            (id, ErrorCode::None, offsets.next())
        );
    }
}

/// A store refuses objects above this size, and so the round with [`large_batch`].
const SMALL_OBJECT_BYTES: usize = 50_000;

fn large_batch() -> Vec<u8> {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    builder.append(Timestamp(1), None, Some(&vec![7; SMALL_OBJECT_BYTES]), &[]).unwrap();
    builder.build(Offset::ZERO)
}

fn wait_until(what: &str, mut is_so: impl FnMut() -> bool) {
    let begun = Instant::now();
    while !is_so() {
        assert!(begun.elapsed() < TIMEOUT, "still waiting: {what}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// The owner `a` with the topic `t`, and the standby `b`.
struct Pair {
    store: SimulatedStore,
    owner: Connection,
    standby: Connection,
    _folder: tempfile::TempDir,
}

impl Pair {
    /// Only the owner's way to the store has the limit.
    fn start(owner_object_bytes_max: usize) -> Self {
        let faults = StoreFaults { request_time: Duration::ZERO, ..StoreFaults::default() };
        let store = SimulatedStore::new(1, faults);
        let folder = tempfile::tempdir().unwrap();
        let start = |name, bytes_max| {
            let failover_time = Duration::from_millis(500);
            Connection::open(join(
                connect(&store, bytes_max),
                name,
                folder.path().join(name),
                0,
                failover_time,
            ))
        };
        let mut owner = start("a", owner_object_bytes_max);
        create_topic(&mut owner, "t");
        let mut standby = start("b", OBJECT_BYTES_MAX);
        wait_until("the link", || is_owner(&mut standby, "a"));
        Self { store, owner, standby, _folder: folder }
    }
}

#[test]
fn an_owner_keeps_its_role_while_the_store_refuses_its_round_to_every_server() {
    let Pair { store, mut owner, mut standby, _folder } = Pair::start(OBJECT_BYTES_MAX);
    store.limit_objects(SMALL_OBJECT_BYTES);
    owner.send(9, &produce_request("t", &large_batch()));

    // The owner looks for a successor before the store counts as unreachable.
    wait_until("the store's error", || {
        let frame = standby.ask(0, &DescribeServersRequest::default());
        let status = read::<DescribeServersResponse<'_>>(&frame, 0).1;
        status.store_error.is_some_and(|error| error.contains("has more than 50000 bytes"))
    });
    standby.ask(0, &AlterClusterRequest { action: HAND_OVER, server: "b", ..Default::default() });
    wait_until("the end of the hand-over", || {
        let frame = standby.ask(0, &DescribeServersRequest::default());
        let status = read::<DescribeServersResponse<'_>>(&frame, 0).1;
        assert_eq!((status.owner, status.epoch), ("a", 1));
        status.hand_over_failure == Some("no successor could write to the store")
    });
}

#[test]
fn an_owner_hands_over_to_a_server_that_can_write_its_refused_round() {
    let Pair { mut owner, mut standby, _folder, .. } = Pair::start(SMALL_OBJECT_BYTES);
    let batch = large_batch();
    owner.send(9, &produce_request("t", &batch));
    wait_until("the new owner", || is_owner(&mut standby, "b"));
    produce(&mut standby, "t", &[batch], &mut (0..));
}
