//! Turns one Kafka source of a checkpoint into a reader.
//!
//! Checkpoint files do not show whether a job is running. If the address names a job's checkpoint folder, the
//! state is unknown. Once the newest checkpoint is an hour old, milepost assumes that the job has stopped.

use std::time::UNIX_EPOCH;

use milepost_client::TopicPartition;
use milepost_model::{Offset, Timestamp};
use milepost_positions::{Activity, Address, Lane, Listing, Native, Position, Problem, Reader, Start};
use serde::{Deserialize, Serialize};

use super::SYSTEM;
use super::folder::Checkpoint;
use super::format::{Source, Split};
use crate::kafka::commits::Commits;
use crate::kafka::logs;

/// A job whose newest checkpoint is older than this has probably ended.
const RUNNING_AGE_MS_MAX: i64 = 3_600_000;
/// The word for the marker with which a restored job reads the group's commit.
pub(super) const COMMITTED: &str = "group-offset";

/// Flink's own fields of a reader.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Facts {
    pub(super) checkpoint: i64,
    /// When the metadata file was last written. Copying the file may change that time.
    modified_ms: Option<i64>,
    /// Whether the job has read records before these offsets that it has not processed.
    #[serde(default)]
    has_in_flight_data: bool,
    operator_id: String,
    uid: Option<String>,
    name: Option<String>,
    /// The group that the address names.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) group: Option<Commits>,
}

/// Flink's own fields of a lane of a bounded source.
#[derive(Serialize)]
struct Bounded {
    stopping_offset: i64,
}

/// Returns a listing with one reader, and that reader's own fields. Both still lack what only Kafka knows.
pub(super) fn build_listing(
    address: &Address,
    checkpoint: &Checkpoint,
    now: Timestamp,
) -> Result<(Listing, Facts), Problem> {
    let source = choose_source(checkpoint, address.option("source"))?;

    // Files do not show whether a job runs. Only the folder of a job with a recent checkpoint suggests that
    // it does.
    let since_epoch = checkpoint.modified.and_then(|time| time.duration_since(UNIX_EPOCH).ok());
    let modified_ms = since_epoch.and_then(|since| i64::try_from(since.as_millis()).ok());
    let is_old = modified_ms.is_some_and(|then| now.0.saturating_sub(then) > RUNNING_AGE_MS_MAX);
    let activity = if checkpoint.is_newest_of_job && !is_old {
        Activity::Unknown("the newest checkpoint is recent, so the job may still run".to_owned())
    } else {
        Activity::SeemsIdle
    };

    let lanes = source.splits.iter().map(|(partition, split)| build_lane(partition, *split)).collect();
    let reader = Reader { address: address.clone(), activity, lanes, native: Native::default() };
    let mut listing = Listing::new(SYSTEM.name, address, vec![reader]);
    if let Some(fault) = &source.enumerator_fault {
        listing
            .unseen
            .push(Problem::other(format!("partitions that no subtask reads may be missing: {fault}")));
    }

    let facts = Facts {
        checkpoint: checkpoint.id,
        modified_ms,
        has_in_flight_data: checkpoint.has_in_flight_data,
        operator_id: source.id.clone(),
        uid: source.uid.clone(),
        name: source.name.clone(),
        group: None,
    };
    Ok((listing, facts))
}

fn build_lane(partition: &TopicPartition, split: Split) -> Lane {
    let mut lane = logs::lane(partition, position_in_split(split));
    if let Split::Open { stop: Some(stopping_offset), .. } = split {
        lane.native = Native::from_facts(&Bounded { stopping_offset });
    }
    lane
}

fn position_in_split(split: Split) -> Position {
    let policy = |start, word: &str| Position::Policy(start, word.to_owned());
    match split {
        Split::Finished => Position::Finished,
        Split::Unassigned => policy(Start::Elsewhere, "unassigned"),
        // Until the job has read a record of the partition, the state can have a negative marker in place of
        // an offset.
        Split::Open { next, .. } => match next {
            0.. => Position::At(logs::place(Offset(next))),
            -1 => policy(Start::Latest, "latest"),
            -2 => policy(Start::Earliest, "earliest"),
            -3 => policy(Start::Elsewhere, COMMITTED),
            _ => Position::Unknown(format!("unknown marker {next}")),
        },
    }
}

/// Returns the source with the wanted uid, operator id or topic. If nothing is wanted, the job must have only
/// one Kafka source.
fn choose_source<'a>(checkpoint: &'a Checkpoint, wanted: Option<&str>) -> Result<&'a Source, Problem> {
    let sources = &checkpoint.sources;
    if sources.is_empty() {
        if checkpoint.has_legacy_source {
            return Err(Problem::other(
                "the job uses FlinkKafkaConsumer, whose state milepost cannot read; use the offsets that it has committed to its group",
            ));
        }
        return Err(Problem::not_found(
            "the checkpoint has no KafkaSource with partitions; milepost reads no other source, nor one inside a HybridSource or DynamicKafkaSource",
        ));
    }

    let candidates = match wanted {
        Some(name) => sources_named(sources, name),
        None => sources.iter().collect(),
    };
    match (&candidates[..], wanted) {
        ([source], _) => Ok(source),
        ([], Some(name)) => Err(Problem::not_found(format!(
            "the job has no Kafka source {name:?}; use one of {}",
            list_choices(sources)
        ))),
        _ => Err(Problem::invalid(format!(
            "the job has {} Kafka sources; choose one with an option of the address: {}",
            sources.len(),
            list_choices(sources)
        ))),
    }
}

/// Returns the sources that have this operator id or uid, or else the sources that read a topic of this name.
fn sources_named<'a>(sources: &'a [Source], name: &str) -> Vec<&'a Source> {
    let by_id: Vec<&Source> =
        sources.iter().filter(|source| source.id == name || source.uid.as_deref() == Some(name)).collect();
    if !by_id.is_empty() {
        return by_id;
    }
    sources.iter().filter(|source| source.splits.keys().any(|partition| &*partition.topic == name)).collect()
}

/// Lists the option that chooses each source, with the first topic that the source reads.
fn list_choices(sources: &[Source]) -> String {
    let mut choices = Vec::new();
    for source in sources {
        let name = Address::encoded(source.uid.as_ref().unwrap_or(&source.id));
        let topic = source.splits.keys().next().map_or("", |partition| &*partition.topic);
        choices.push(format!("source={name} (reads {topic})"));
    }
    choices.join(", ")
}
