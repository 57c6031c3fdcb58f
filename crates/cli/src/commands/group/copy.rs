//! `milepost group copy`.

use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use milepost_admin::gather::{self, Origin, Places};
use milepost_admin::plan::{LeftOut, OffsetPlan, Presence, copy};
use milepost_admin::{GroupFacts, NameMap, Reason, TopicFilter, counted, shown_name};
use milepost_client::groups::Committed;
use milepost_client::{Cluster, TopicPartition};
use milepost_positions::{Activity, Effort, Known};
use milepost_systems::kafka::logs;

use super::change::{Change, ChangeFlags, check_new_name};
use super::{plan_view, readers};
use crate::cluster_flags::ClusterFlags;
use crate::failure::{Failure, say};
use crate::pipeline::{Looker, Pipeline, is_kafka};
use crate::report::ReportFlags;

/// The flags of `group copy`.
#[derive(Debug, Args)]
#[command(after_long_help = plan_view::HELP)]
pub(crate) struct Copy {
    /// Group to copy from; it may have members
    ///
    /// It can also be the address of a Flink savepoint, or of a group in ZooKeeper. Name the cluster with kafka://HOST/GROUP then.
    from: String,
    /// Group to copy to; created if it does not exist
    to: String,
    /// Only this topic, or partitions of it: orders:0,1
    ///
    /// Can be given several times.
    #[arg(long = "topic", short, value_name = "TOPIC[:P,P]")]
    topics: Vec<TopicFilter>,
    #[command(flatten)]
    places: PlaceFlags,
    #[command(flatten)]
    change: ChangeFlags,
    #[command(flatten)]
    report: ReportFlags,
    #[command(flatten)]
    cluster: ClusterFlags,
}

/// Where copied offsets go.
#[derive(Debug, Args)]
pub(super) struct PlaceFlags {
    /// Write the offsets of topic OLD for NEW; repeatable
    ///
    /// An asterisk in both names stands for any text: '*=source.*' adds the prefix "source." to every topic.
    #[arg(long = "map-topic", value_name = "OLD=NEW", value_parser = topics)]
    maps: Vec<(String, String)>,
    /// Find positions by record time instead of offset
    ///
    /// Use this for topics whose records have other offsets, such as those of a mirrored cluster. The group may read some
    /// records again. A partition without a known record time is left out, and the exit code is 1; CSV files have no times.
    #[arg(long)]
    by_time: bool,
    /// Skip groups with members instead of failing
    #[arg(long)]
    pub(super) skip_non_empty: bool,
}

impl PlaceFlags {
    /// The map of topics, checked against the topics of all groups.
    pub(super) fn map<'a>(
        &self,
        groups: impl Iterator<Item = &'a BTreeMap<TopicPartition, gather::Source>>,
    ) -> Result<NameMap, Failure> {
        let map = NameMap::new(&self.maps).map_err(Failure::Usage)?;
        let mut all = BTreeSet::new();
        for sources in groups {
            let topics: BTreeSet<&str> = sources.keys().map(|one| &*one.topic).collect();
            map.check_apart(&topics).map_err(Failure::Usage)?;
            all.extend(topics);
        }
        map.check_used(&all).map_err(Failure::Usage)?;
        Ok(map)
    }

    pub(super) fn places(&self) -> Places {
        if self.by_time { Places::ByTime } else { Places::ByOffset }
    }
}

/// Parses `OLD=NEW`. Either may be the group with the empty name.
pub(super) fn groups(text: &str) -> Result<(String, String), String> {
    let (old, new) = text.split_once('=').ok_or("expected OLD=NEW")?;
    Ok((old.to_owned(), new.to_owned()))
}

/// Parses `OLD=NEW` of topics, whose names are never empty.
fn topics(text: &str) -> Result<(String, String), String> {
    groups(text).and_then(|pair| {
        if pair.0.is_empty() || pair.1.is_empty() { Err("expected OLD=NEW".to_owned()) } else { Ok(pair) }
    })
}

/// The offsets of a source, and the partitions for which it has none that can be copied.
type Offsets = (BTreeMap<TopicPartition, Committed>, BTreeMap<TopicPartition, Reason>);

fn of_group(cluster: &mut Cluster, name: &str) -> Result<Offsets, Failure> {
    let from = gather::group(cluster, name)?;
    match from.unknown.clone().or_else(|| from.absence()) {
        Some(reason) => Err(reason.into()),
        None => Ok((gather::committed(&from), gather::unknown(&from, []))),
    }
}

/// The offsets of a reader in another system, whose lanes must be partitions of Kafka.
fn of_reader(pipeline: &Pipeline) -> Result<Offsets, Failure> {
    let address = &pipeline.addresses[0];
    readers::change::check_one(address)?;
    let mut alone = pipeline.clone();
    alone.keep(|other| other == address);
    let look = Looker::new(&alone)?.look(Effort::Routine)?;
    Failure::of_problems(look.errors())?;
    let (mut committed, mut unknown) = Offsets::default();
    for (_, reader) in look.readers() {
        if let Activity::Active(who) = &reader.activity {
            say(&format!("{address}: {who}, so the copy may be outdated at once"));
        }
        for lane in &reader.lanes {
            let Some(partition) =
                logs::partition_of(&lane.name).filter(|_| lane.start != Known::NotInThisSystem)
            else {
                return Err(Failure::Usage(format!(
                    "{address} has no offsets of Kafka, so they cannot be copied into a group"
                )));
            };
            let is_new = !committed.contains_key(&partition) && !unknown.contains_key(&partition);
            match (logs::offset_of(&lane.position), &lane.position) {
                _ if !is_new => {
                    return Err(Failure::Failed(format!(
                        "{address} has several positions for {partition}; name one reader"
                    )));
                }
                (Some(offset), _) => drop(
                    committed
                        .insert(partition, Committed { offset, leader_epoch: None, metadata: String::new() }),
                ),
                (None, position) => {
                    let why = Reason::other(format!(
                        "{partition}: the position is {position}, not an offset; set one with group reset"
                    ));
                    unknown.insert(partition, why);
                }
            }
        }
    }
    Ok((committed, unknown))
}

pub(super) fn run(copy: &mut Copy) -> Result<(), Failure> {
    let mut names = [copy.from.clone(), copy.to.clone()];
    let pipeline = Pipeline::of(&copy.cluster, &names)?.filter(|pipeline| !is_kafka(&pipeline.addresses[0]));
    copy.cluster.localise(&mut names[usize::from(pipeline.is_some())..])?;
    [copy.from, copy.to] = names;
    let (mut cluster, (mut committed, mut unknown)) = match pipeline {
        Some(pipeline) => {
            let offsets = of_reader(&pipeline)?;
            (copy.cluster.connect()?, offsets)
        }
        None => {
            let mut cluster = copy.cluster.connect()?;
            let offsets = of_group(&mut cluster, &copy.from)?;
            (cluster, offsets)
        }
    };
    let is_meant =
        |one: &TopicPartition| copy.topics.is_empty() || copy.topics.iter().any(|topic| topic.takes(one));
    TopicFilter::check_used(&copy.topics, &committed.keys().chain(unknown.keys()).collect())
        .map_err(Failure::Usage)?;
    committed.retain(|one, _| is_meant(one));
    unknown.retain(|one, _| is_meant(one));
    if committed.is_empty() && unknown.is_empty() {
        return Err(Failure::Failed(format!(
            "{}: the group has no committed offsets to copy",
            shown_name(&copy.from)
        )));
    }
    let sources = gather::sources(&mut cluster, committed, copy.places.places())?;
    let to = gather::group_to_write(&mut cluster, &copy.to)?.map_err(Failure::from)?;
    let map = copy.places.map([&sources].into_iter())?;
    let mut plan = planned(&mut cluster, &to, (&sources, &map), &copy.places, Origin::SameCluster)?;
    if let Some(plan) = &mut plan {
        let unknown =
            unknown.iter().map(|(one, why)| LeftOut { partition: map.apply(one), why: why.clone() });
        plan.left_out.extend(unknown);
    }
    let change = Change { verb: "copy", flags: &copy.change, report: &copy.report, cluster: &copy.cluster };
    change.carry_out(&mut cluster, plan.into_iter().collect())
}

/// The plan for a group. `None` if the group is skipped.
pub(super) fn planned(
    cluster: &mut Cluster,
    to: &GroupFacts,
    (sources, map): (&BTreeMap<TopicPartition, gather::Source>, &NameMap),
    flags: &PlaceFlags,
    origin: Origin,
) -> Result<Option<OffsetPlan>, Failure> {
    let facts = gather::copy(cluster, to, sources, map, (flags.places(), origin))?;
    if facts.presence == Presence::Absent && facts.committed.is_empty() {
        check_new_name(&to.group)?;
    }
    if flags.skip_non_empty
        && let Presence::Members { count, state } = &facts.presence
    {
        let (group, members) = (shown_name(&to.group), counted(*count, "member"));
        say(&format!("{group}: skipped, because it has {members} and is {state}"));
        return Ok(None);
    }
    Ok(Some(copy::plan(&facts)))
}
