//! The output of `milepost group describe`.

use std::collections::{BTreeMap, BTreeSet};

use milepost_client::TopicPartition;
use milepost_client::groups::{MemberDescription, Work};
use milepost_kafka_admin::commit_metadata::done_map::DoneMap;
use milepost_kafka_admin::commit_metadata::{self, CommitMetadata};
use milepost_kafka_admin::watch::Headline;
use milepost_kafka_admin::{GroupFacts, PartitionFacts, Position, Reason};
use milepost_model::{Offset, Timestamp};
use serde::Serialize;

use super::group_protect::Protection;
use super::rebalances::client_name;
use super::{Groups, Identity, Optional, Owner, PositionStatus, Problem, Totals, lag_number};

/// Committed offsets and lag of groups.
#[derive(Debug, Serialize, schemars::JsonSchema)]
#[serde(transparent)]
pub struct GroupDescribe(pub Groups<Group>);

/// A group.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct Group {
    /// Its name, type and state.
    #[serde(flatten)]
    pub identity: Identity<Option<String>>,
    /// Number of members; null if it is not known.
    pub members: Option<usize>,
    /// The client id and host of each member without a partition, which no row of a table shows.
    #[serde(skip)]
    pub idle_members: Vec<String>,
    /// Its partitions: all of each topic that it has committed offsets for or subscribes to. Absent with
    /// `--by topic`, `--by member` or `--by group`.
    #[serde(skip_serializing_if = "Optional::is_absent")]
    pub partitions: Optional<Vec<Partition>>,
    /// Its topics; only with `--by topic`.
    #[serde(skip_serializing_if = "Optional::is_absent")]
    pub topics: Optional<Vec<Topic>>,
    /// Its members, and the partitions that none of them has; only with `--by member`.
    #[serde(skip_serializing_if = "Optional::is_absent")]
    pub by_member: Optional<Vec<Member>>,
    /// Sums over its partitions.
    pub totals: Totals,
    /// Why a group of Kafka Connect workers has no committed offsets, and which groups have them; or where
    /// the real position is, if the offsets are only a copy; or who pauses the group. Only for such groups.
    #[serde(skip_serializing_if = "Optional::is_absent")]
    pub note: Optional<String>,
    /// What retention keeps for it; only for a protected group.
    #[serde(skip_serializing_if = "Optional::is_absent")]
    pub protection: Optional<Protection>,
}

/// A topic of a group.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct Topic {
    /// Topic name.
    pub topic: String,
    /// Sums over the group's partitions of this topic.
    pub totals: Totals,
}

/// A member of a group.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct Member {
    /// The member; null for the partitions that have none, or whose member is not known.
    pub member: Option<Owner>,
    /// Sums over its partitions. In a share group, a partition counts for each member that reads it.
    pub totals: Totals,
}

/// A partition of a group.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct Partition {
    /// Topic name.
    pub topic: String,
    /// Partition number.
    pub partition: i32,
    /// Committed offset, which is the next offset to read; null if there is none or it is not known.
    pub offset: Option<i64>,
    /// Leader epoch committed with the offset; null if there is none.
    pub leader_epoch: Option<i32>,
    /// Metadata committed with the offset; null if there is no committed offset.
    pub metadata: Option<String>,
    /// The metadata decoded, if a parallel consumer or Kafka Streams wrote it, else null.
    pub metadata_decoded: Option<Decoded>,
    /// The share group's start offset, null if it has not read the partition yet; only for share groups.
    #[serde(skip_serializing_if = "Optional::is_absent")]
    pub share_start_offset: Optional<Option<i64>>,
    /// How the committed offset relates to the log.
    pub standing: PositionStatus,
    /// Records between the committed offset and the high watermark. Negative if the committed offset is
    /// beyond the log end; null if there is none, or if the lag is not known.
    pub lag: Option<i64>,
    /// The same up to the last stable offset, for consumers with `isolation.level=read_committed`.
    pub stable_lag: Option<i64>,
    /// The lag, or all records of the log if there is no committed offset: what a consumer with
    /// `auto.offset.reset=earliest` reads; null if it is not known.
    pub waiting: Option<i64>,
    /// Log start offset; null if it is not known.
    pub log_start: Option<i64>,
    /// Log end offset, which is the high watermark; null if it is not known.
    pub log_end: Option<i64>,
    /// Last stable offset; null if it is not known.
    pub log_stable_end: Option<i64>,
    /// How long the next record has been waiting, by its timestamp; null if it is not known. Without
    /// `--time-lag`, at most 500 records are looked up.
    pub time_lag_ms: Option<i64>,
    /// How `time_lag_ms` was found: `next record`, or null.
    time_lag_method: Option<&'static str>,
    /// When the offset was committed, in milliseconds since 1970; null without `--commit-times`, or if it is
    /// not known.
    pub committed_at_ms: Option<i64>,
    /// When the offset expires; null without `--commit-times`, while it does not expire, or if it is not
    /// known.
    pub expires_at_ms: Option<i64>,
    /// The member that the partition is assigned to; null if there is none, and for share groups.
    pub member: Option<Owner>,
    /// How many members read the partition.
    #[serde(skip)]
    pub readers: usize,
    /// What the assessment says of the partition, for people.
    #[serde(skip)]
    pub headline: Option<Headline>,
    /// Why a value is not known.
    #[serde(flatten)]
    pub problem: Option<Problem>,
}

/// Metadata of a known format.
#[derive(Debug, Serialize, schemars::JsonSchema)]
#[serde(tag = "kind")]
pub enum Decoded {
    /// Written by the parallel consumer.
    #[serde(rename = "parallel-consumer")]
    ParallelConsumer {
        /// Name of the encoding.
        encoding: &'static str,
        /// End of the offsets that the metadata covers; records from here on are not processed.
        map_end: i64,
        /// Number of processed records after the committed offset.
        done: i64,
        /// First and last offset of ranges of processed records.
        done_ranges: Vec<[i64; 2]>,
        /// Number of further ranges.
        more_done_ranges: usize,
        /// Number of records that are not processed yet; null if it is not known.
        remaining: Option<i64>,
        /// Whether the metadata covers offsets beyond the log end, so it belongs to another log; null if it
        /// is not known.
        beyond_log_end: Option<bool>,
    },
    /// Written by Kafka Streams.
    #[serde(rename = "kafka-streams")]
    Streams {
        /// Version of the format.
        version: u8,
        /// Highest timestamp of a processed record, in milliseconds since 1970; null if there is none yet.
        partition_time: Option<i64>,
        /// What processors store, by their names: mostly times in milliseconds since 1970.
        processors: BTreeMap<String, i64>,
    },
    /// The offset is only a copy; the real position is in a database.
    #[serde(rename = "copy-of-table")]
    CopyOfTable {
        /// Name of the table that has the real position.
        table: String,
    },
}

/// When the offset of a partition was committed, and when it expires, as far as that is known.
#[derive(Clone, Copy, Debug, Default)]
pub struct Times {
    /// The time of the last commit.
    pub committed: Option<Timestamp>,
    /// When the offset expires.
    pub expires: Option<Timestamp>,
}

impl Group {
    /// Returns a group with its totals, to which the caller adds partitions or topics.
    pub fn new(group: &GroupFacts) -> Self {
        let known = group.known();
        let idle = known.iter().flat_map(|known| &known.members).filter(|member| member.assigned.is_empty());
        Self {
            identity: Identity {
                group: group.group.clone(),
                kind: known.map(|known| known.kind.name().to_owned()),
                state: known.map(|known| known.state.clone()),
            },
            members: known.map(|known| known.members.len()),
            idle_members: idle.map(|member| client_name(&member.client_id, &member.host)).collect(),
            partitions: Optional(None),
            topics: Optional(None),
            by_member: Optional(None),
            totals: Totals::from(&group.totals()),
            note: Optional(note(group)),
            protection: Optional(None),
        }
    }
}

impl Topic {
    /// Returns the totals of each topic of a group, in the order of their names.
    pub fn all_in_group(group: &GroupFacts) -> Vec<Self> {
        let mut by_topic: BTreeMap<&str, Vec<&PartitionFacts>> = BTreeMap::new();
        for facts in &group.partitions {
            by_topic.entry(&facts.partition.topic).or_default().push(facts);
        }

        let topics = by_topic
            .into_iter()
            .map(|(topic, partitions)| Self { topic: topic.to_owned(), totals: sum_of(partitions) });
        topics.collect()
    }
}

impl Member {
    /// Returns the totals of each member, also of an idle one, and then those of the unassigned partitions.
    pub fn all_in_group(group: &GroupFacts) -> Vec<Self> {
        let members = group.known().map(|known| known.members.as_slice()).unwrap_or_default();
        let by_partition: BTreeMap<&TopicPartition, &PartitionFacts> =
            group.partitions.iter().map(|facts| (&facts.partition, facts)).collect();
        let mut unassigned = by_partition.clone();

        let mut rows = Vec::new();
        for member in members {
            let totals =
                sum_of(member.assigned.iter().filter_map(|partition| by_partition.get(partition).copied()));
            // A member whose partitions a filter has removed must not look idle.
            if totals.partitions > 0 || member.assigned.is_empty() {
                rows.push(Self { member: Some(owner(member)), totals });
            }
            for partition in &member.assigned {
                unassigned.remove(partition);
            }
        }

        if !unassigned.is_empty() {
            rows.push(Self { member: None, totals: sum_of(unassigned.into_values()) });
        }
        rows
    }
}

fn sum_of<'a>(partitions: impl IntoIterator<Item = &'a PartitionFacts>) -> Totals {
    Totals::from(&milepost_kafka_admin::Totals::from_partitions(partitions))
}

fn owner(member: &MemberDescription) -> Owner {
    Owner {
        member_id: member.member_id.clone(),
        client_id: member.client_id.clone(),
        host: member.host.clone(),
    }
}

impl Partition {
    pub(crate) fn new(group: &GroupFacts, facts: &PartitionFacts, times: Times) -> Self {
        let committed = facts.position.committed();
        let log = facts.log.as_ref().ok();
        let members = group.known().map(|known| known.members.as_slice()).unwrap_or_default();
        let time_lag_ms = facts.time_lag_ms();
        Self {
            topic: facts.partition.topic.to_string(),
            partition: facts.partition.partition.0,
            offset: committed.map(|committed| committed.offset.0),
            leader_epoch: committed.and_then(|committed| committed.leader_epoch).map(|epoch| epoch.0),
            metadata: committed.map(|committed| committed.metadata.clone()),
            metadata_decoded: Decoded::from_commit(facts),
            share_start_offset: match &facts.position {
                Position::Share(start) => Optional(Some(start.map(|start| start.offset.0))),
                _ => Optional(None),
            },
            standing: facts.standing().into(),
            lag: lag_number(&facts.lag()),
            stable_lag: facts.stable_lag().as_ref().and_then(lag_number),
            waiting: facts.waiting(),
            log_start: log.map(|log| log.start.offset.0),
            log_end: log.map(|log| log.end.offset.0),
            log_stable_end: log.and_then(|log| log.stable_end).map(|offset| offset.0),
            time_lag_ms,
            // The time lag is an estimate, because records may have been compacted away and producers set the
            // timestamps. So its method is named.
            time_lag_method: if time_lag_ms.is_some() { Some("next record") } else { None },
            committed_at_ms: times.committed.map(|time| time.0),
            expires_at_ms: times.expires.map(|time| time.0),
            member: facts.member.and_then(|index| members.get(index)).map(owner),
            readers: if facts.member.is_some() { 1 } else { count_readers(members, &facts.partition) },
            headline: None,
            problem: why_unknown(facts).map(Problem::from),
        }
    }
}

/// Counts the members to which a partition is assigned. In a share group, there can be several.
fn count_readers(members: &[MemberDescription], partition: &TopicPartition) -> usize {
    members.iter().filter(|member| member.assigned.contains(partition)).count()
}

/// Returns why the offset or the log of a partition is not known.
fn why_unknown(facts: &PartitionFacts) -> Option<&Reason> {
    match (&facts.position, &facts.log) {
        (Position::Unknown(reason), _) | (_, Err(reason)) => Some(reason),
        _ => None,
    }
}

/// Returns a note if the offsets of a group alone would mislead: a command pauses the group, its real
/// position is stored elsewhere, or it is a group of Kafka Connect's workers, which has no offsets.
fn note(group: &GroupFacts) -> Option<String> {
    if let Some(description) = group.known()
        && let Some(guest) = description.guest()
    {
        return Some(format!(
            "{}: paused by a command of milepost on {}",
            milepost_kafka_admin::shown_name(&group.group),
            guest.host
        ));
    }
    if let Some(elsewhere) = group.elsewhere() {
        return Some(format!(
            "{}: {}",
            milepost_kafka_admin::shown_name(&group.group),
            elsewhere.description()
        ));
    }

    let description = group.known()?;
    if !description.is_connect() {
        return None;
    }
    let why = group.keeps_no_offsets()?.message;

    // Each sink connector commits under a group of its own, which is what the user probably looks for.
    let mut connectors: BTreeSet<&str> = BTreeSet::new();
    for member in &description.members {
        if let Some(Work::Connect(worker)) = &member.work {
            connectors.extend(worker.assigned.iter().map(|tasks| tasks.connector.as_str()));
        }
    }
    if connectors.is_empty() {
        return Some(why);
    }
    let names: Vec<String> = connectors.iter().map(|name| format!("connect-{name}")).collect();
    Some(format!("{why}; of its connectors, where they are sinks: {}", names.join(", ")))
}

impl Decoded {
    /// Decodes the metadata of a partition's commit, if it has a known format.
    fn from_commit(facts: &PartitionFacts) -> Option<Self> {
        let log_end = facts.log.as_ref().ok().map(|log| log.end.offset);
        let metadata = commit_metadata::decode(facts.position.committed()?)?;
        Some(match metadata {
            CommitMetadata::Done(map) => Self::done(&map, log_end),
            CommitMetadata::Streams(streams) => Self::Streams {
                version: streams.version,
                partition_time: streams.partition_time.map(|time| time.0),
                processors: streams.processors,
            },
            CommitMetadata::CopyOfTable(table) => Self::CopyOfTable { table },
        })
    }

    fn done(map: &DoneMap, log_end: Option<Offset>) -> Self {
        Self::ParallelConsumer {
            encoding: map.encoding,
            map_end: map.end.0,
            done: map.done,
            done_ranges: map.ranges.iter().map(|range| [range.first.0, range.last.0]).collect(),
            more_done_ranges: map.more_ranges,
            remaining: log_end.and_then(|end| map.remaining(end)),
            beyond_log_end: log_end.map(|end| map.remaining(end).is_none()),
        }
    }
}
