//! Two servers on a simulated store: connections outlast hand-overs, with and without network threads.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use milepost_batch::{BatchBuilder, BatchOptions, Codec};
use milepost_cluster::{Address, Checks, Cluster, JoinSettings};
use milepost_config::{Loader, StoreMemory, cluster_log_settings};
use milepost_engine_shared::VolumeSettings;
use milepost_model::{Offset, Timestamp};
use milepost_node::{FORMAT_LEVEL_MAX, Node};
use milepost_server::{Bound, SystemClock, SystemRandom};
use milepost_shared_store::{SimulatedStore, StoreFaults};
use milepost_wire::ErrorCode;
use milepost_wire::messages::alter_cluster::{AlterClusterRequest, HAND_OVER};
use milepost_wire::messages::describe_servers::{DescribeServersRequest, DescribeServersResponse};
use milepost_wire::messages::produce::ProduceResponse;

use crate::support::{Connection, NETWORK_THREADS, TIMEOUT, create_topic, produce_request, read};

/// How many requests each producer has on their way during a hand-over.
const IN_FLIGHT: usize = 20;

/// Starts a server that runs until the test process ends. Returns its port.
fn join(store: &SimulatedStore, name: &'static str, cache_folder: PathBuf, threads: usize) -> u16 {
    let (store, (tell, told)) = (store.clone(), std::sync::mpsc::channel());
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
            failover_time: Duration::from_secs(10),
            advertised_host: host.clone(),
            addresses: vec![Address { listener, host, port }],
            cache_folder,
            volumes: VolumeSettings::default(),
        };
        let cluster = Cluster::join(Arc::new(move || store.connect()), joined).unwrap();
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
            let port = join(&store, name, folder.path().join(name), threads);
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
