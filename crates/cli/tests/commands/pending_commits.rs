//! Records that are deleted while the commit that covers them waits for the end of its transaction, as Kafka
//! Streams does in its repartition topics.

use milepost_client::{Cluster, TopicPartition, topics};
use milepost_history::{EventKind, Query, Reader};
use milepost_kafka_admin::history::kept::Location;
use milepost_model::{Offset, PartitionIndex};
use milepost_wire::ErrorCode;
use milepost_wire::messages::add_offsets_to_txn::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};
use milepost_wire::messages::end_txn::{EndTxnRequest, EndTxnResponse};
use milepost_wire::messages::find_coordinator::{FindCoordinatorRequest, FindCoordinatorResponse};
use milepost_wire::messages::init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};
use milepost_wire::messages::txn_offset_commit::{
    TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
    TxnOffsetCommitResponse,
};
use serde_json::Value;

use crate::commands::group_describe::{commit, server};
use crate::commands::recorder::{connect, flag, read};
use crate::commands::released_data::ask;
use crate::commands::support::{Server, eventually};

/// The type of key with which a client finds the coordinator of a transaction.
const TRANSACTION_KEY: i8 = 1;

/// Sends an offset of `t:0` to a transaction that has the name of the group. Returns the request that aborts
/// the transaction.
fn begin_commit<'a>(cluster: &mut Cluster, group: &'a str, offset: i64) -> EndTxnRequest<'a> {
    let find = FindCoordinatorRequest { key: group, key_type: TRANSACTION_KEY, ..Default::default() };
    let init = InitProducerIdRequest {
        transactional_id: Some(group),
        transaction_timeout_ms: 600_000,
        ..Default::default()
    };
    let mut producer = InitProducerIdResponse::default();
    eventually("the producer has an id", || {
        ask::<FindCoordinatorResponse<'_>>(cluster, &find, 2);
        producer = ask(cluster, &init, 2);
        producer.error_code == ErrorCode::None
    });
    let InitProducerIdResponse { producer_id, producer_epoch, .. } = producer;

    let add =
        AddOffsetsToTxnRequest { transactional_id: group, producer_id, producer_epoch, group_id: group };
    assert_eq!(ask::<AddOffsetsToTxnResponse>(cluster, &add, 2).error_code, ErrorCode::None);
    let partitions = vec![TxnOffsetCommitRequestPartition { committed_offset: offset, ..Default::default() }];
    let request = TxnOffsetCommitRequest {
        transactional_id: group,
        group_id: group,
        producer_id,
        producer_epoch,
        topics: vec![TxnOffsetCommitRequestTopic { name: "t", partitions, ..Default::default() }],
        ..Default::default()
    };
    let answer: TxnOffsetCommitResponse<'_> = ask(cluster, &request, 2);
    assert_eq!(answer.topics[0].partitions[0].error_code, ErrorCode::None);
    EndTxnRequest { transactional_id: group, producer_id, producer_epoch, committed: false }
}

fn groups_below_start(server: &Server) -> Vec<String> {
    let ran = server.run(&["doctor", "--format", "json"]);
    let document: Value = serde_json::from_str(&ran.stdout).unwrap_or_else(|_| panic!("{ran:?}"));
    let found = document["findings"].as_array().unwrap().iter();
    let losses = found.filter(|finding| finding["rule"] == "below-log-start");
    losses.map(|finding| finding["group"].as_str().unwrap().to_owned()).collect()
}

/// Waits until a recorder has an overtaking of `awaited`, and returns all groups that have one.
fn overtaken_groups(server: &Server, location: &Location, awaited: &str) -> Vec<String> {
    let mut groups = Vec::new();
    eventually("the recorder has the loss", || {
        let history = read(server, location, Reader::new(Query::default()));
        let losses = history.events.iter().filter(|event| event.kind == EventKind::Overtaken);
        groups = losses.map(|event| event.group.to_string()).collect();
        groups.iter().any(|group| group == awaited)
    });
    groups.sort();
    groups
}

#[test]
fn doctor_and_the_recorders_wait_for_the_outcome_of_a_pending_commit() {
    let server = server();
    for group in ["aborting", "committing", "stopped"] {
        commit(&server, group, &[(0, 2, Some(0), "")]);
    }
    let folder = tempfile::tempdir().unwrap();
    let locations = ["follows", "polls"].map(|name| Location::Folder(folder.path().join(name)));
    let recorders = [
        server.spawn(&["record", &flag(&locations[0]), "--sample-interval=0.05"]),
        server.spawn(&[
            "record",
            &flag(&locations[1]),
            "--sample-interval=0.05",
            "--poll",
            "--poll-interval=0.1",
        ]),
    ];

    let mut cluster = connect(&server);
    let abort = begin_commit(&mut cluster, "aborting", 8);
    let commit = EndTxnRequest { committed: true, ..begin_commit(&mut cluster, "committing", 8) };
    topics::delete_records(&mut cluster, &TopicPartition::new("t", PartitionIndex(0)), Offset(8)).unwrap();
    assert_eq!(groups_below_start(&server), ["stopped"]);
    for location in &locations {
        assert_eq!(overtaken_groups(&server, location, "stopped"), ["stopped"], "{location:?}");
    }

    for request in [commit, abort] {
        assert_eq!(ask::<EndTxnResponse>(&mut cluster, &request, 3).error_code, ErrorCode::None);
    }
    for location in &locations {
        assert_eq!(overtaken_groups(&server, location, "aborting"), ["aborting", "stopped"], "{location:?}");
    }
    assert_eq!(groups_below_start(&server), ["aborting", "stopped"]);
    for recorder in recorders {
        recorder.signal("TERM");
        recorder.end().ok();
    }
}
