//! The lines of `milepost group export --as jsonl`, as the documentation describes them.
//! `milepost_kafka_admin::snapshot` writes and reads them; a test here compares the two.

use milepost_client::TopicPartition;
use milepost_client::groups::Committed;
use milepost_kafka_admin::snapshot::{self, Captured, Place, Snapshot};
use milepost_model::{LeaderEpoch, Offset, PartitionIndex, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The output of `group export --as jsonl`, which is also the format of snapshot files. After a header line,
/// each line has the committed offset of one group in one partition.
#[derive(Debug, Deserialize, Serialize, JsonSchema)]
#[serde(untagged)]
pub(super) enum GroupExport {
    /// The first line.
    Header(Header),
    /// A partition of a group, or a group without partitions.
    Row(Box<Row>),
}

#[derive(Debug, Deserialize, Serialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Header {
    /// `milepost-offsets`; only in the first line.
    format: String,
    /// Version of the format; only in the first line.
    version: u32,
    /// Name of the snapshot; only in the first line.
    name: String,
    /// Description of the snapshot, null if it has none; only in the first line.
    label: Option<String>,
    /// When the offsets were read, in milliseconds since 1970; only in the first line.
    created_ms: i64,
    /// Id of the cluster; null if it is not known.
    cluster_id: Option<String>,
    /// Number of the lines that follow; only in the first line. An import refuses a file with fewer.
    rows: u64,
}

#[derive(Debug, Deserialize, Serialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Row {
    /// Id of the cluster; null if it is not known.
    cluster_id: Option<String>,
    /// Group id.
    group: String,
    /// `classic`, `consumer`, `share` or `streams`; null if it is not known.
    group_type: Option<String>,
    /// State of the group; null if it is not known.
    state: Option<String>,
    /// Whether the file has the whole group.
    captured: Extent,
    /// Topic name; null if the group has no partitions.
    topic: Option<String>,
    /// Topic id; null if it is not known.
    topic_id: Option<String>,
    /// Partition number; null if the group has no partitions.
    partition: Option<i32>,
    /// Committed offset; null if there is none.
    offset: Option<i64>,
    /// Its leader epoch; null if there is none.
    leader_epoch: Option<i32>,
    /// Its metadata; null if there is no committed offset.
    metadata: Option<String>,
    /// When it was committed, in milliseconds since 1970; null if it is not known.
    commit_time_ms: Option<i64>,
    /// When it expires, in milliseconds since 1970; null unless it is known to have a retention of its own.
    expire_time_ms: Option<i64>,
    /// Log start offset; null if it is not known.
    log_start: Option<i64>,
    /// Log end offset; null if it is not known.
    log_end: Option<i64>,
    /// Time of the next committed record from the offset on, in milliseconds since 1970; records of aborted
    /// or open transactions do not count. Null if there is none, or if it is not known.
    record_time_ms: Option<i64>,
    /// Time of a record just before the committed offset; only if `record_time_ms` is null, as for a group
    /// that has caught up.
    #[serde(skip_serializing_if = "Option::is_none")]
    previous_record_time_ms: Option<i64>,
    /// What `group import --by-record` needs; only with `--fingerprints`.
    #[serde(skip_serializing_if = "Option::is_none")]
    fingerprints: Option<Fingerprints>,
}

#[derive(Debug, Deserialize, Serialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Fingerprints {
    /// Version of the fingerprints.
    version: u32,
    /// The committed offset that they belong to.
    offset: i64,
    /// Number of partitions of the topic.
    partition_count: u32,
    /// Runs of records before the offset, the newest run first. Each record is `TIME:HASH`.
    marks: Vec<Vec<String>>,
}

/// How much of a group a file has.
#[derive(Debug, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum Extent {
    /// All partitions; there is no committed offset for any other.
    Group,
    /// Some partitions.
    Partitions,
}

#[test]
fn the_description_is_that_of_the_lines() {
    let place = Place {
        partition: TopicPartition::new("t", PartitionIndex(3)),
        topic_id: Some("id".to_owned()),
        committed: Some(Committed {
            offset: Offset(4),
            leader_epoch: Some(LeaderEpoch(5)),
            metadata: "m".to_owned(),
        }),
        commit_time: Some(Timestamp(6)),
        expire_time: Some(Timestamp(7)),
        log_start: Some(Offset(0)),
        log_end: Some(Offset(8)),
        record_time: Some(Timestamp(9)),
        previous_record_time: Some(Timestamp(8)),
        marks: serde_json::from_str(
            r#"{"version":1,"offset":4,"partition_count":4,"marks":[["8:00000000000000ff"]]}"#,
        )
        .unwrap(),
    };
    let row = |captured, place| snapshot::Row {
        group: "g".to_owned(),
        captured,
        place,
        ..snapshot::Row::default()
    };
    let rows = vec![row(Captured::Group, Some(place)), row(Captured::Partitions, None)];
    let mut written = Vec::new();
    snapshot::write(&mut written, &Snapshot { rows, ..Snapshot::default() }).unwrap();
    let lines: Vec<Value> =
        serde_json::Deserializer::from_slice(&written).into_iter().map(Result::unwrap).collect();
    assert_eq!(lines.len(), 3);
    for line in lines {
        let read: GroupExport = serde_json::from_value(line.clone()).unwrap();
        assert_eq!(serde_json::to_value(read).unwrap(), line);
    }
}
