//! Plans a copy of offsets into a group.

use std::collections::{BTreeMap, BTreeSet};

use milepost_client::groups::Committed;
use milepost_client::{Cluster, TopicPartition};
use milepost_kafka_admin::gather::{self, Origin, Places};
use milepost_kafka_admin::plan::{LeftOut, OffsetPlan, Presence, copy};
use milepost_kafka_admin::{GroupFacts, NameMap, Reason, TopicFilter, counted, shown_name};
use milepost_positions::{Activity, Effort, Known};
use milepost_systems::kafka::logs;

use super::{by_record, check_new_name, copy_reader};
use crate::addresses::{check_one, has_stored_offsets, is_address, is_kafka};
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
    from_profile: Option<String>,
    mapping: &Mapping,
    options: &Options,
) -> Result<Prepared, Error> {
    if let Some(to) = Pipeline::of(session, &names[1..])?
        && has_stored_offsets(&to.addresses[0])
    {
        return copy_reader::plan(session, &names[0], from_profile, &to, mapping, options);
    }

    options.check_for_groups()?;
    let pipeline = Pipeline::of(session, &names)?.filter(|pipeline| !is_kafka(&pipeline.addresses[0]));
    // The name would mean a group in the cluster of the address.
    if matches!(mapping.places, Places::ByRecord(_))
        && pipeline.is_none()
        && from_profile.is_none()
        && is_address(&names[0]) != is_address(&names[1])
    {
        return Err(Error::Usage(
            "only one group has an address; give both as kafka://HOST/GROUP, or use --from-profile"
                .to_owned(),
        ));
    }
    let (elsewhere, session) =
        &sessions(session, &mut names[usize::from(pipeline.is_some())..], from_profile)?;
    let [from, to] = names;
    let of_reader = pipeline.as_ref().map(of_reader).transpose()?;
    let mut cluster = session.connect()?;
    let mut other = elsewhere.as_ref().map(Session::connect).transpose()?;
    let origin = other.as_mut().map_or(Ok(Origin::SameCluster), |other| origin(other, &mut cluster))?;
    let source = other.as_mut().unwrap_or(&mut cluster);
    let (mut committed, mut unknown) = of_reader.map_or_else(|| of_group(source, &from), Ok)?;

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
    let mut groups = BTreeMap::from([(to.clone(), gather::sources(source, committed, mapping.places)?)]);
    let map = mapping.map(groups.values())?;
    if let Places::ByRecord(limits) = mapping.places {
        let mut source = other.map_or_else(|| cluster.another(session.stop.clone()), Ok)?;
        by_record::locate(session, (Some(&mut source), &mut cluster), &mut groups, &map, limits)?;
    }
    let group = gather::group_to_write(&mut cluster, &to)?.map_err(Error::from)?;
    let mut plan = planned(session, &mut cluster, &group, (&groups[&to], &map), mapping, origin)?;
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

/// The session of the source, if it has its own, and that of the target, which is the last name. Turns addresses into names of groups.
fn sessions(
    session: &Session,
    names: &mut [String],
    profile: Option<String>,
) -> Result<(Option<Session>, Session), Error> {
    let shares_profile = profile.is_none() && session.profile.is_some();
    let source = if profile.is_some() {
        Session { profile, bootstrap: None, client_config: None, ..session.clone() }
    } else if matches!(&*names, [from, to] if is_address(from) && is_address(to)) {
        session.clone()
    } else {
        return Ok((None, resolve_groups(session, names)?));
    };
    let (from, to) = names.split_at_mut(names.len() - 1);
    let (source, target) = (resolve_groups(&source, from)?, resolve_groups(session, to)?);
    if shares_profile && source.bootstrap != target.bootstrap {
        return Err(Error::Usage(
            "the login of --profile would go to both clusters; name that of the source with --from-profile"
                .to_owned(),
        ));
    }
    Ok(((source.cluster_flags() != target.cluster_flags()).then_some(source), target))
}

/// Two addresses can lead to one cluster. Its id alone does not show that, because people copy ids with their settings.
fn origin(source: &mut Cluster, target: &mut Cluster) -> Result<Origin, Error> {
    let (theirs, ours) = (source.metadata(Some(&[]))?, target.metadata(Some(&[]))?);
    let shares_broker =
        theirs.brokers.iter().any(|one| ours.brokers.iter().any(|other| one.address == other.address));
    Ok(if shares_broker && theirs.cluster_id == ours.cluster_id {
        Origin::SameCluster
    } else {
        Origin::Elsewhere
    })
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
