//! Plans a copy of offsets into a group.

use std::collections::{BTreeMap, BTreeSet};

use milepost_client::groups::Committed;
use milepost_client::{Cluster, TopicPartition};
use milepost_kafka_admin::gather::{self, Origin};
use milepost_kafka_admin::plan::{LeftOut, OffsetPlan, Presence, copy};
use milepost_kafka_admin::{GroupFacts, NameMap, Reason, TopicFilter, counted, shown_name};
use milepost_positions::{Activity, Effort, Known};
use milepost_systems::kafka::logs;

use super::check_new_name;
use crate::addresses::{check_one, is_kafka};
use crate::change::groups::GroupChange;
use crate::change::{Mapping, Options, Prepared};
use crate::log::Kind;
use crate::pipeline::{Pipeline, Poller, resolve_groups};
use crate::{Error, Session};

/// The offsets of a source, and the partitions for which it has none that can be copied.
type Offsets = (BTreeMap<TopicPartition, Committed>, BTreeMap<TopicPartition, Reason>);

pub(super) fn plan(
    session: &Session,
    mut names: [String; 2],
    mapping: &Mapping,
    options: &Options,
) -> Result<Prepared, Error> {
    let pipeline = Pipeline::of(session, &names)?.filter(|pipeline| !is_kafka(&pipeline.addresses[0]));
    let session = &resolve_groups(session, &mut names[usize::from(pipeline.is_some())..])?;
    let [from, to] = names;
    let (mut cluster, (mut committed, mut unknown)) = match pipeline {
        Some(pipeline) => {
            let offsets = of_reader(&pipeline)?;
            (session.connect()?, offsets)
        }
        None => {
            let mut cluster = session.connect()?;
            let offsets = of_group(&mut cluster, &from)?;
            (cluster, offsets)
        }
    };

    TopicFilter::check_used(&options.topics, &committed.keys().chain(unknown.keys()).collect())
        .map_err(Error::Usage)?;
    committed.retain(|one, _| options.takes(one));
    unknown.retain(|one, _| options.takes(one));
    if committed.is_empty() && unknown.is_empty() {
        return Err(Error::Failed(format!(
            "{}: the group has no committed offsets to copy",
            shown_name(&from)
        )));
    }
    let sources = gather::sources(&mut cluster, committed, mapping.places)?;
    let to = gather::group_to_write(&mut cluster, &to)?.map_err(Error::from)?;
    let map = mapping.map([&sources].into_iter())?;
    let mut plan = planned(session, &mut cluster, &to, (&sources, &map), mapping, Origin::SameCluster)?;
    if let Some(plan) = &mut plan {
        let unknown =
            unknown.iter().map(|(one, why)| LeftOut { partition: map.apply(one), why: why.clone() });
        plan.left_out.extend(unknown);
    }
    Ok(Prepared::new(
        session,
        options,
        Kind::Copy,
        GroupChange::new(session, cluster, plan.into_iter().collect())?,
    ))
}

fn of_group(cluster: &mut Cluster, name: &str) -> Result<Offsets, Error> {
    let from = gather::group(cluster, name)?;
    match from.unknown.clone().or_else(|| from.absence()) {
        Some(reason) => Err(reason.into()),
        None => Ok((gather::committed(&from), gather::unknown(&from, []))),
    }
}

/// The offsets of a reader in another system, whose lanes must be partitions of Kafka.
fn of_reader(pipeline: &Pipeline) -> Result<Offsets, Error> {
    let (session, address) = (&pipeline.session, &pipeline.addresses[0]);
    check_one(address)?;
    let mut alone = pipeline.clone();
    alone.keep(|other| other == address);
    let poll = Poller::new(&alone)?.poll(Effort::Routine)?;
    session.fail(poll.errors())?;
    let (mut committed, mut unknown) = Offsets::default();
    for (_, reader) in poll.readers() {
        if let Activity::Active(who) = &reader.activity {
            session.note(&format!("{address}: {who}, so the copy may be outdated at once"));
        }
        for lane in &reader.lanes {
            let Some(partition) =
                logs::partition_of(&lane.name).filter(|_| lane.start != Known::NotInThisSystem)
            else {
                return Err(Error::Usage(format!(
                    "{address} has no offsets of Kafka, so they cannot be copied into a group"
                )));
            };
            let is_new = !committed.contains_key(&partition) && !unknown.contains_key(&partition);
            match (logs::offset_of(&lane.position), &lane.position) {
                _ if !is_new => {
                    return Err(Error::Failed(format!(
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

/// The plan for a group. `None` if the group is skipped.
pub(super) fn planned(
    session: &Session,
    cluster: &mut Cluster,
    to: &GroupFacts,
    (sources, map): (&BTreeMap<TopicPartition, gather::Source>, &NameMap),
    mapping: &Mapping,
    origin: Origin,
) -> Result<Option<OffsetPlan>, Error> {
    let facts = gather::copy(cluster, to, sources, map, (mapping.places, origin))?;
    if facts.presence == Presence::Absent && facts.committed.is_empty() {
        check_new_name(&to.group)?;
    }
    if mapping.skip_non_empty
        && let Presence::Members { count, state } = &facts.presence
    {
        let (group, members) = (shown_name(&to.group), counted(*count, "member"));
        session.note(&format!("{group}: skipped, because it has {members} and is {state}"));
        return Ok(None);
    }
    Ok(Some(copy::plan(&facts)))
}

impl Mapping {
    /// The map of topics, checked against the topics of all groups.
    pub(super) fn map<'a>(
        &self,
        groups: impl Iterator<Item = &'a BTreeMap<TopicPartition, gather::Source>>,
    ) -> Result<NameMap, Error> {
        let map = NameMap::new(&self.topics).map_err(Error::Usage)?;
        let mut all = BTreeSet::new();
        for sources in groups {
            let topics: BTreeSet<&str> = sources.keys().map(|one| &*one.topic).collect();
            map.check_apart(&topics).map_err(Error::Usage)?;
            all.extend(topics);
        }
        map.check_used(&all).map_err(Error::Usage)?;
        Ok(map)
    }
}
