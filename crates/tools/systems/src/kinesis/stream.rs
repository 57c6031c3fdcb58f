//! Streams, their shards and their records in Kinesis.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use milepost_model::Timestamp;
use milepost_positions::Problem;
use serde::Deserialize;
use serde_json::{Value, json};

use super::api::{Call, Failure, Service, ask};
use super::checkpoint::{self, Boundary, Record};

/// The most pages of one list of shards. A page has 1,000 shards.
const PAGES_MAX: usize = 100;

/// Starts a request about a stream, which a name or an ARN identifies. Only the ARN reaches a stream of
/// another account.
fn stream_request(stream: &str) -> Value {
    match stream.split_once(":stream/") {
        Some((_, name)) => json!({"StreamName": name, "StreamARN": stream}),
        None => json!({"StreamName": stream}),
    }
}

/// Returns the ARN of the stream and the id of the shard for a key `ACCOUNT:STREAM:EPOCH:SHARD`, or `None`
/// for any other key. The leases of an application with several streams have such keys.
pub(super) fn split_multi_stream_key<'a>(key: &'a str, region: &str) -> Option<(String, &'a str)> {
    let parts: Vec<&str> = key.split(':').collect();
    let [account, name, _epoch, shard] = parts[..] else { return None };

    let partition = if region.starts_with("cn-") {
        "aws-cn"
    } else if region.starts_with("us-gov-") {
        "aws-us-gov"
    } else {
        "aws"
    };
    Some((format!("arn:{partition}:kinesis:{region}:{account}:stream/{name}"), shard))
}

fn timestamp_from_seconds(seconds: f64) -> Timestamp {
    Timestamp((seconds * 1000.0).round() as i64)
}

#[derive(Clone, Debug)]
pub(super) struct Stream {
    pub(super) arn: String,
    pub(super) created: Timestamp,
    pub(super) retention_ms: u64,
    pub(super) shards: BTreeMap<String, Shard>,
}

#[derive(Clone, Debug)]
pub(super) struct Shard {
    /// The shards that a reshard closed to make this shard. They may have expired.
    pub(super) parents: Vec<String>,
    pub(super) is_closed: bool,
    pub(super) hash_keys: Option<HashKeys>,
}

/// The range of the keys whose records go to a shard.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub(super) struct HashKeys {
    #[serde(rename = "StartingHashKey")]
    pub(super) first: String,
    #[serde(rename = "EndingHashKey")]
    pub(super) last: String,
}

impl Stream {
    /// Reads the summary and the shards of the stream with this name or ARN.
    pub(super) fn read(service: &dyn Service, name: &str) -> Result<Self, Problem> {
        let answer: Value = ask(service, Call::Kinesis("DescribeStreamSummary"), &stream_request(name))?;
        let summary = &answer["StreamDescriptionSummary"];
        let (Some(arn), Some(created), Some(hours)) = (
            summary["StreamARN"].as_str(),
            summary["StreamCreationTimestamp"].as_f64(),
            summary["RetentionPeriodHours"].as_u64(),
        ) else {
            return Err(Problem::other(
                "the answer to DescribeStreamSummary describes no stream; check the endpoint",
            ));
        };

        Ok(Self {
            arn: arn.to_owned(),
            created: timestamp_from_seconds(created),
            retention_ms: hours.saturating_mul(3_600_000),
            shards: list_shards(service, name)?,
        })
    }

    /// Returns the ids of the parents of these shards, of their parents, and so on. An expired ancestor is
    /// included, but ends its line.
    pub(super) fn ancestors<'a>(&'a self, shards: impl IntoIterator<Item = &'a str>) -> BTreeSet<&'a str> {
        let mut to_visit = Vec::from_iter(shards);
        let mut ancestors = BTreeSet::new();
        while let Some(id) = to_visit.pop() {
            let Some(shard) = self.shards.get(id) else { continue };
            for parent in &shard.parents {
                let is_new = ancestors.insert(parent.as_str());
                if is_new {
                    to_visit.push(parent);
                }
            }
        }
        ancestors
    }
}

fn list_shards(service: &dyn Service, stream: &str) -> Result<BTreeMap<String, Shard>, Problem> {
    #[derive(Deserialize)]
    #[serde(rename_all = "PascalCase")]
    struct Page {
        shards: Vec<Listed>,
        next_token: Option<String>,
    }
    #[derive(Deserialize)]
    #[serde(rename_all = "PascalCase")]
    struct Listed {
        shard_id: String,
        parent_shard_id: Option<String>,
        adjacent_parent_shard_id: Option<String>,
        sequence_number_range: Value,
        hash_key_range: Option<HashKeys>,
    }

    let mut request = stream_request(stream);
    let mut shards = BTreeMap::new();
    for _ in 0..PAGES_MAX {
        let page: Page = ask(service, Call::Kinesis("ListShards"), &request)?;
        for listed in page.shards {
            let parents =
                [listed.parent_shard_id, listed.adjacent_parent_shard_id].into_iter().flatten().collect();
            let is_closed = listed.sequence_number_range["EndingSequenceNumber"].is_string();
            shards.insert(listed.shard_id, Shard { parents, is_closed, hash_keys: listed.hash_key_range });
        }

        let Some(token) = page.next_token else { return Ok(shards) };
        // Kinesis refuses the name of a stream beside a token.
        request = with_arn(json!({"NextToken": token}), stream);
    }
    Err(Problem::cut_short(format!("the answer to ListShards has more than {PAGES_MAX} pages")))
}

/// Adds the ARN of a stream to a request that takes no name. A stream that is known only by name adds
/// nothing.
fn with_arn(mut request: Value, stream: &str) -> Value {
    if stream.starts_with("arn:") {
        request["StreamARN"] = stream.into();
    }
    request
}

/// Reads a shard forwards, with a limited number of reads.
pub(super) struct Cursor<'a> {
    service: &'a dyn Service,
    stream: &'a str,
    shard: &'a str,
    /// Kinesis's token for the next read. `None` before the first jump, and after the last record of a closed
    /// shard.
    pub(super) iterator: Option<String>,
    pub(super) reads_left: u32,
    /// How far the cursor is behind the end of the shard.
    pub(super) behind_ms: u64,
    pub(super) is_at_end: bool,
}

impl<'a> Cursor<'a> {
    pub(super) fn new(service: &'a dyn Service, stream: &'a str, shard: &'a str, reads_max: u32) -> Self {
        Self { service, stream, shard, iterator: None, reads_left: reads_max, behind_ms: 0, is_at_end: false }
    }

    /// Goes to the record of a boundary, or for `None` to the oldest record. Kinesis also goes there if the
    /// wanted record has expired.
    pub(super) fn go_to(&mut self, boundary: Option<&Boundary>) -> Result<(), Failure> {
        let Some(boundary) = boundary else { return self.get_iterator("TRIM_HORIZON", None) };
        let sequence = boundary.sequence.as_str().into();
        self.get_iterator("AT_SEQUENCE_NUMBER", Some(("StartingSequenceNumber", sequence)))
    }

    /// Goes to the first record of this time or later.
    pub(super) fn go_to_time(&mut self, time: Timestamp) -> Result<(), Failure> {
        let seconds = time.0.max(0) as f64 / 1000.0;
        self.get_iterator("AT_TIMESTAMP", Some(("Timestamp", seconds.into())))
    }

    /// Gets a new iterator of this kind. `argument` is the further field that the kind needs in the request.
    fn get_iterator(&mut self, kind: &str, argument: Option<(&str, Value)>) -> Result<(), Failure> {
        #[derive(Deserialize)]
        #[serde(rename_all = "PascalCase")]
        struct Answer {
            shard_iterator: Option<String>,
        }

        let mut request = stream_request(self.stream);
        request["ShardId"] = self.shard.into();
        request["ShardIteratorType"] = kind.into();
        if let Some((name, value)) = argument {
            request[name] = value;
        }

        let answer: Answer = ask(self.service, Call::Kinesis("GetShardIterator"), &request)?;
        self.iterator = answer.shard_iterator;
        self.is_at_end = self.iterator.is_none();
        Ok(())
    }

    /// Reads up to `limit` records. Kinesis can return none although more follow.
    pub(super) fn read(&mut self, limit: usize) -> Result<Vec<Record>, Failure> {
        #[derive(Deserialize)]
        #[serde(rename_all = "PascalCase")]
        struct Answer {
            records: Vec<Sent>,
            next_shard_iterator: Option<String>,
            millis_behind_latest: u64,
        }
        #[derive(Deserialize)]
        #[serde(rename_all = "PascalCase")]
        struct Sent {
            sequence_number: String,
            approximate_arrival_timestamp: f64,
            data: String,
        }

        if self.reads_left == 0 {
            let message = "the search for the target needs too many reads; use a time or a sequence number near a record";
            return Err(Problem::other(message).into());
        }
        self.reads_left -= 1;

        // Reads are paced for each shard, so a name and an ARN of the same stream must give the same key.
        let stream_name = self.stream.rsplit('/').next().unwrap_or_default();
        let shard_key = format!("{stream_name}/{}", self.shard);
        let request = with_arn(json!({"ShardIterator": self.iterator, "Limit": limit}), self.stream);
        let answer: Answer = ask(self.service, Call::Read(&shard_key), &request)?;

        self.iterator = answer.next_shard_iterator;
        self.behind_ms = answer.millis_behind_latest;
        // Only a closed shard runs out of iterators. In an open shard, more records may follow a full answer,
        // even if it is not behind.
        let has_caught_up = self.behind_ms == 0 && answer.records.len() < limit;
        self.is_at_end = self.iterator.is_none() || has_caught_up;

        let records = answer.records.into_iter().map(|sent| Record {
            sequence: sent.sequence_number,
            arrival: timestamp_from_seconds(sent.approximate_arrival_timestamp),
            messages: BASE64.decode(sent.data).map_or(1, |data| checkpoint::messages_in(&data)),
        });
        Ok(records.collect())
    }
}
