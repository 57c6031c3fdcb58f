//! Reads marks and runs searches in real clusters, for all positions together.
//!
//! A *mark* is the fingerprints of a few records before a position. A search looks for them in the *target*,
//! a mirror of the source.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use milepost_client::offsets::{self, Bounds};
use milepost_client::{ClientError, Cluster, Metadata, PerPartition, TopicPartition, topics};
use milepost_model::Offset;

use super::answer::{Located, Refusal};
use super::marks::Marks;
use super::search::{self, Policy};
use super::waves::{Desk, run_all};

/// The bounds of a search.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The most that one pass over a partition reads.
    pub read_mib: u32,
    /// How long to wait for a mirror that lags.
    pub wait: Duration,
}

impl Limits {
    /// The default is enough for a lag of a million records of 1 kB.
    pub const DEFAULT_READ_MIB: u32 = 1024;
}

/// The marks of some positions, or why one has none.
pub type MarksByPosition = BTreeMap<(TopicPartition, Offset), Result<Marks, Refusal>>;

/// Reads the marks of these positions, at most `read_mib` in one pass over a partition. `progress` gets the
/// number of further positions that are done.
///
/// # Errors
/// If the cluster does not answer.
pub fn read_marks(
    cluster: &mut Cluster,
    positions: &BTreeSet<(TopicPartition, Offset)>,
    read_mib: u32,
    progress: &dyn Fn(usize),
) -> Result<MarksByPosition, ClientError> {
    let logs = &Logs::open(cluster, positions.iter().map(|(partition, _)| partition))?;
    let desk = &Desk::default();
    let searches = positions.iter().enumerate().map(|(number, (partition, position))| async move {
        let count = logs.partition_count(partition)?;
        let mut log = desk.open(number, partition, logs.bounds(partition)?, read_mib);
        Marks::take(&mut log, *position, count).await
    });
    let marks = run_all(searches, || desk.answer(cluster), || progress(1))?;
    Ok(positions.iter().cloned().zip(marks).collect())
}

/// A position to find in a mirror.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Sought<'a> {
    /// The marks of the position.
    pub marks: &'a Marks,
    /// The partition that they come from.
    pub source: &'a TopicPartition,
    /// Its mirror.
    pub target: TopicPartition,
}

/// Finds these positions in the cluster `target`, and returns the answers in their order. If the source of
/// the marks is given, more cases can be proven. The other arguments are those of [`read_marks`].
///
/// # Errors
/// If a cluster does not answer.
pub fn locate(
    target: &mut Cluster,
    mut source: Option<&mut Cluster>,
    positions: &[Sought<'_>],
    read_mib: u32,
    progress: &dyn Fn(usize),
) -> Result<Vec<Result<Located, Refusal>>, ClientError> {
    // Several groups may be at one position, which then needs only one search.
    let mut distinct = Vec::new();
    let mut numbers = HashMap::new();
    for sought in positions {
        numbers.entry(sought).or_insert_with(|| {
            distinct.push(sought);
            distinct.len() - 1
        });
    }
    progress(positions.len() - distinct.len());

    // The target is opened first, so that the end of the source covers every record that the target has.
    let target_logs = &Logs::open(target, distinct.iter().map(|sought| &sought.target))?;
    let policies = &read_policies(target, &target_logs.metadata)?;
    let open_source = |cluster| Logs::open(cluster, distinct.iter().map(|sought| sought.source));
    let source_logs = &source.as_deref_mut().map(open_source).transpose()?;

    let target_desk = &Desk::default();
    let source_desk = &Desk::default();
    let searches = distinct.iter().enumerate().map(|(number, sought)| async move {
        let count = target_logs.partition_count(&sought.target)?;
        if count != sought.marks.partition_count {
            return Err(Refusal::Partitions(sought.marks.partition_count, count));
        }
        let mut target =
            target_desk.open(number, &sought.target, target_logs.bounds(&sought.target)?, read_mib);
        let source_bounds = source_logs.as_ref().map(|logs| logs.bounds(sought.source)).transpose()?;
        let mut source =
            source_bounds.map(|bounds| source_desk.open(number, sought.source, bounds, read_mib));
        search::locate(sought.marks, &mut target, &policies[&*sought.target.topic], source.as_mut()).await
    });
    let answer_wave = || {
        target_desk.answer(target)?;
        source.as_deref_mut().map_or(Ok(()), |source| source_desk.answer(source))
    };
    let answers = run_all(searches, answer_wave, || progress(1))?;
    Ok(positions.iter().map(|sought| answers[numbers[sought]].clone()).collect())
}

/// Some partitions of a cluster, as they were at one time.
struct Logs {
    metadata: Metadata,
    bounds: PerPartition<Bounds>,
}

impl Logs {
    fn open<'a>(
        cluster: &mut Cluster,
        partitions: impl Iterator<Item = &'a TopicPartition>,
    ) -> Result<Self, ClientError> {
        let partitions: BTreeSet<&TopicPartition> = partitions.collect();
        let mut names: Vec<&str> = partitions.iter().map(|partition| &*partition.topic).collect();
        names.dedup();
        let metadata = if names.is_empty() { Metadata::default() } else { cluster.metadata(Some(&names))? };
        let bounds = offsets::bounds(cluster, partitions.into_iter().cloned())?;
        Ok(Self { metadata, bounds })
    }

    fn partition_count(&self, partition: &TopicPartition) -> Result<usize, ClientError> {
        Ok(self.metadata.existing_topic(&partition.topic)?.partitions.len())
    }

    fn bounds(&self, partition: &TopicPartition) -> Result<Bounds, ClientError> {
        self.bounds[partition].clone()
    }
}

/// Reads from the settings of each existing topic what it does to records.
fn read_policies(
    cluster: &mut Cluster,
    metadata: &Metadata,
) -> Result<BTreeMap<String, Policy>, ClientError> {
    let mut names: Vec<&str> = metadata.topics.iter().map(|topic| topic.name.as_str()).collect();
    names.retain(|name| metadata.existing_topic(name).is_ok());
    if names.is_empty() {
        return Ok(BTreeMap::new());
    }
    let mut settings = topics::settings_of_topics(cluster, &names)?;
    let with_policy =
        |name: &str| (name.to_owned(), policy(settings.remove(name).unwrap_or_else(|| Ok(BTreeMap::new()))));
    Ok(names.into_iter().map(with_policy).collect())
}

/// If the settings are unknown, the topic counts as compacted.
fn policy(settings: Result<BTreeMap<String, String>, ClientError>) -> Policy {
    let may_be_compacted = |why: &str| Some(format!("the target may be compacted ({why})"));
    let settings = match settings {
        Ok(settings) => settings,
        Err(error) => return Policy { gaps: may_be_compacted(&error.to_string()), has_append_time: false },
    };

    let gaps = match settings.get("cleanup.policy") {
        Some(policy) if policy.contains("compact") => Some("the target is compacted".to_owned()),
        Some(_) => None,
        None => may_be_compacted("it reports no cleanup.policy"),
    };
    let has_append_time = settings.get("message.timestamp.type").is_some_and(|kind| kind == "LogAppendTime");
    Policy { gaps, has_append_time }
}
