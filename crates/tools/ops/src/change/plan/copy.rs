//! Plans a copy of offsets into a group.
//!
//! A *pipeline* is the addresses that a command names, with the settings that reach them.

use std::collections::{BTreeMap, BTreeSet};

use milepost_client::groups::Committed;
use milepost_client::{Cluster, TopicPartition};
use milepost_kafka_admin::by_time::Translator;
use milepost_kafka_admin::collect::{Gathered, Needs};
use milepost_kafka_admin::gather::{self, Origin, Places};
use milepost_kafka_admin::plan::{LeftOut, OffsetPlan, Presence, copy};
use milepost_kafka_admin::snapshot::{NO_TOPIC, may_hide_topics};
use milepost_kafka_admin::{GroupFacts, NameMap, Reason, TopicFilter, counted, shown_name};
use milepost_model::Timestamp;
use milepost_positions::{Activity, Effort, Known};
use milepost_systems::kafka::{self, logs};

use super::{by_record, check_new_name, copy_reader};
use crate::addresses::{check_one, has_stored_offsets, is_address, is_kafka};
use crate::change::gathering;
use crate::change::gathering::Reads;
use crate::change::groups::GroupChange;
use crate::change::{Mapping, Options, Prepared, condition, kept};
use crate::log::Kind;
use crate::pipeline::{Pipeline, Poller, check_groups, kafka_groups};
use crate::recorded::reading;
use crate::{Code, Error, Remark, Session, select};

/// The offsets of the source of a copy.
#[derive(Default)]
struct SourceOffsets {
    committed: BTreeMap<TopicPartition, Committed>,
    /// The partitions in which the source has a position that cannot be copied, each with the reason.
    unknown: BTreeMap<TopicPartition, Reason>,
    /// Until when a retention of its own keeps the source.
    kept_until: Option<Timestamp>,
    /// The source, if it is a Kafka group.
    group: Option<GroupFacts>,
}

/// Plans `group copy`. `names` has the source and then the target.
pub(super) fn plan(
    session: &Session,
    mut names: [String; 2],
    from_profile: Option<String>,
    mapping: &Mapping,
    options: &Options,
) -> Result<Prepared, Error> {
    // A target that stores offsets itself, such as a connector, is no Kafka group.
    if let Some(to) = Pipeline::resolve(session, &names[1..])?
        && has_stored_offsets(&to.addresses[0])
    {
        select::refuse(&[("--if-at", !options.if_at.is_empty())])?;
        return copy_reader::plan(session, &names[0], from_profile, &to, mapping, options);
    }

    options.check_for_groups()?;
    let source_reader =
        Pipeline::resolve(session, &names)?.filter(|pipeline| !is_kafka(&pipeline.addresses[0]));
    // Beside an address, a plain name means a group in the same cluster. That is probably a mistake in a copy
    // by record, and if the settings name another cluster.
    if source_reader.is_none()
        && from_profile.is_none()
        && is_address(&names[0]) != is_address(&names[1])
        && (matches!(mapping.places, Places::ByRecord(_)) || has_two_clusters(session, &names)?)
    {
        return Err(Error::Usage(
            "only one group has an address; give both as kafka://HOST/GROUP, or use --from-profile"
                .to_owned(),
        ));
    }

    // If the source is a reader in another system, only the target is a group.
    let group_names = if source_reader.is_some() { &mut names[1..] } else { &mut names[..] };
    let (source_session, session) = &sessions(session, group_names, from_profile)?;
    let [from, to] = names;
    let reader_offsets = source_reader.as_ref().map(read_reader_offsets).transpose()?;

    let takes_all_topics = reader_offsets.is_none() && options.topics.is_empty();
    let is_source_here = reader_offsets.is_none() && source_session.is_none();
    let groups_here: &[&str] = if is_source_here { &[&from, &to] } else { &[&to] };
    let probe = (takes_all_topics && is_source_here).then_some(NO_TOPIC);
    let mut cluster = gathering::connect(session, groups_here, probe)?;
    let mut other_cluster = match source_session {
        Some(source_session) => {
            Some(gathering::connect(source_session, &[&from], takes_all_topics.then_some(NO_TOPIC))?)
        }
        None => None,
    };
    let origin = match &mut other_cluster {
        Some(other) => origin(other, &mut cluster)?,
        None => Origin::SameCluster,
    };

    // The logs of the target are asked for after the offsets of the source, which would otherwise pass their
    // ends.
    let mut gathered = Gathered::default();
    if is_source_here {
        gathered = gathering::gather(&mut cluster, &Needs { groups: groups_here, ..Needs::default() })?;
    }
    let source_session = source_session.as_ref().unwrap_or(session);
    let source_cluster = other_cluster.as_mut().unwrap_or(&mut cluster);
    if takes_all_topics && may_hide_topics(source_cluster)? {
        session.note("only the offsets of topics that this user may describe are copied");
    }
    let SourceOffsets { mut committed, mut unknown, kept_until, group: source_group } = match reader_offsets {
        Some(offsets) => offsets,
        None if is_source_here => group_offsets(session, source_cluster, gathered.group(&from).clone())?,
        None => {
            let group = gather::group(source_cluster, &from)?;
            group_offsets(source_session, source_cluster, group)?
        }
    };

    TopicFilter::check_used(&options.topics, &committed.keys().chain(unknown.keys()).collect())
        .map_err(Error::Usage)?;
    committed.retain(|partition, _| options.takes(partition));
    unknown.retain(|partition, _| options.takes(partition));
    if committed.is_empty() && unknown.is_empty() {
        return Err(Error::Failed(format!(
            "{}: the group has no committed offsets to copy",
            shown_name(&from)
        )));
    }

    let sources = gather::sources(source_cluster, committed, mapping.places)?;
    let mut groups = BTreeMap::from([(to.clone(), sources)]);
    let map = mapping.topic_map(groups.values())?;
    let reads = match source_group {
        None => Reads::Own,
        Some(group) if is_source_here => Reads::Like(Box::new(group), map.clone()),
        Some(group) => {
            let readings = reading::find(source_session, source_cluster, &[group], true)?;
            Reads::Known(readings[0].clone().renamed(&map))
        }
    };
    if let Places::ByRecord(limits) = mapping.places {
        // The search reads the source and the target together, so it needs two instances even within one
        // cluster.
        let mut source_cluster = match other_cluster {
            Some(other) => other,
            None => cluster.share(session.stop.clone()),
        };
        by_record::locate(session, Some(&mut source_cluster), &mut cluster, &mut groups, &map, limits)?;
        // The search may have taken minutes, and found records beyond the earlier ends.
        gathered = Gathered::default();
    }

    gathered.add_groups(&mut cluster, &[&to])?;
    gathered.add_topics(&mut cluster, target_topics(groups.values(), &map).iter().map(String::as_str))?;
    let translator = &gather::translator(&mut cluster, groups.values(), &map, mapping.places)?;
    let target = Target { session, gathered: &gathered, translator, map: &map, mapping, origin };
    let mut plan = target.plan(&to, &groups[&to])?;
    if let Some(plan) = &mut plan {
        let unmet = condition::apply(session, &options.if_at, plan);
        condition::note_possible_skips(session, &unmet);
        plan.kept_until = kept_until;
        for (partition, why) in unknown {
            plan.left_out.push(LeftOut { partition: map.apply(&partition), why });
        }
    }
    let mut change = GroupChange::new(session, cluster, gathered, plan.into_iter().collect())?;
    change.reads = reads;
    Ok(Prepared::new(session, options, Kind::Copy, change))
}

/// Whether the session names a cluster, and an address among the names is in another.
fn has_two_clusters(session: &Session, names: &[String]) -> Result<bool, Error> {
    let Some(pipeline) = Pipeline::resolve(session, names)? else { return Ok(false) };
    let are_all_kafka = pipeline.addresses.iter().all(is_kafka);
    Ok(are_all_kafka && session.named_brokers()?.is_some() && kafka_groups(session, names)?.is_none())
}

/// Returns the session of the source, if it needs one of its own, and the session of the target.
///
/// `names` ends with the target. Each address in it is replaced by the name of its group. `from_profile` is
/// the flag `--from-profile`.
fn sessions(
    session: &Session,
    names: &mut [String],
    from_profile: Option<String>,
) -> Result<(Option<Session>, Session), Error> {
    let are_both_addresses = matches!(&*names, [from, to] if is_address(from) && is_address(to));
    if from_profile.is_none() && !are_both_addresses {
        // Both groups are in one cluster.
        return Ok((None, resolve_address(session, names)?));
    }

    let shares_profile = from_profile.is_none() && session.profile.is_some();
    let source = if from_profile.is_some() {
        // `--bootstrap` and `--client-config` are meant for the target, so the source takes neither.
        Session { profile: from_profile, bootstrap: None, client_config: None, ..session.clone() }
    } else {
        session.clone()
    };
    let (from, to) = names.split_at_mut(names.len() - 1);
    let source = resolve_address(&source, from)?;
    let target = resolve_address(session, to)?;
    if shares_profile && source.bootstrap != target.bootstrap {
        return Err(Error::Usage(
            "the credentials of --profile would go to both clusters; name those of the source with --from-profile"
                .to_owned(),
        ));
    }

    // With the same brokers and the same login, the session of the target serves the source too.
    if source.cluster_flags() == target.cluster_flags() {
        return Ok((None, target));
    }
    Ok((Some(source), target))
}

/// Replaces the only address among the names by the name of its group, and returns the session of its
/// cluster.
fn resolve_address(session: &Session, names: &mut [String]) -> Result<Session, Error> {
    if let Some(name) = names.iter_mut().find(|name| is_address(name))
        && let Some(mut groups) = kafka_groups(session, std::slice::from_ref(name))?
    {
        *name = groups.names.remove(0);
        return Ok(groups.session);
    }
    check_groups(session, names)?;
    Ok(session.clone())
}

/// Finds out whether two connections lead to one cluster. They must have the same id and share a broker: the
/// id alone is not enough, because people copy ids with their settings.
fn origin(source: &mut Cluster, target: &mut Cluster) -> Result<Origin, Error> {
    let theirs = source.metadata(Some(&[]))?;
    let ours = target.metadata(Some(&[]))?;
    let shares_broker =
        theirs.brokers.iter().any(|broker| ours.brokers.iter().any(|other| broker.address == other.address));
    Ok(if shares_broker && theirs.cluster_id == ours.cluster_id {
        Origin::SameCluster
    } else {
        Origin::Elsewhere
    })
}

fn group_offsets(
    session: &Session,
    cluster: &mut Cluster,
    group: GroupFacts,
) -> Result<SourceOffsets, Error> {
    if let Some(reason) = group.unknown.clone().or_else(|| group.absence()) {
        return Err(reason.into());
    }
    Ok(SourceOffsets {
        committed: gather::committed(&group),
        unknown: gather::unknown(&group, []),
        kept_until: kept::until(session, cluster, &group)?,
        group: Some(group),
    })
}

/// Reads the offsets of the pipeline's first reader, which is in another system. Its lanes must be partitions
/// of Kafka.
fn read_reader_offsets(pipeline: &Pipeline) -> Result<SourceOffsets, Error> {
    let session = &pipeline.session;
    let address = &pipeline.addresses[0];
    check_one(address)?;

    // The pipeline may also have the address of the target.
    let mut source_only = pipeline.clone();
    source_only.keep(|other| other == address);
    let poll = Poller::new(&source_only)?.poll(Effort::Routine)?;
    session.fail(poll.errors())?;

    let mut offsets = SourceOffsets::default();
    for (_, reader) in poll.readers() {
        if let Activity::Active(who) = &reader.activity {
            session.note(&format!("{address}: {who}, so the copy may be outdated at once"));
        }
        if kafka::has_in_flight_data(reader) {
            let message = format!(
                "{address} has in-flight records, which the job has read but not processed, so the group skips them"
            );
            session.warn(Remark::manual(
                Code::InFlightData,
                message,
                "copy a savepoint or an aligned checkpoint",
            ));
        }
        for lane in &reader.lanes {
            let partition = match logs::partition_of(&lane.name) {
                Some(partition) if lane.start != Known::NotInThisSystem => partition,
                _ => {
                    return Err(Error::Usage(format!(
                        "{address} has no offsets of Kafka, so they cannot be copied into a group"
                    )));
                }
            };
            if offsets.committed.contains_key(&partition) || offsets.unknown.contains_key(&partition) {
                return Err(Error::Failed(format!(
                    "{address} has several positions for {partition}; name one reader"
                )));
            }

            let position = &lane.position;
            if let Some(offset) = logs::offset_of(position) {
                let committed = Committed { offset, leader_epoch: None, metadata: String::new() };
                offsets.committed.insert(partition, committed);
            } else {
                let why = Reason::other(format!(
                    "{partition}: the position is {position}, not an offset; set one with group reset"
                ));
                offsets.unknown.insert(partition, why);
            }
        }
    }
    Ok(offsets)
}

/// Returns the topics that get the copied offsets.
pub(super) fn target_topics<'a>(
    groups: impl Iterator<Item = &'a BTreeMap<TopicPartition, gather::Source>>,
    map: &NameMap,
) -> BTreeSet<String> {
    let topics: BTreeSet<&str> = groups.flat_map(BTreeMap::keys).map(|partition| &*partition.topic).collect();
    topics.into_iter().map(|topic| map.name(topic).into_owned()).collect()
}

/// Where the offsets of a copy or an import go.
pub(super) struct Target<'a> {
    pub(super) session: &'a Session,
    /// The groups that get offsets, and the logs of the [`target_topics`].
    pub(super) gathered: &'a Gathered,
    pub(super) translator: &'a Translator,
    pub(super) map: &'a NameMap,
    pub(super) mapping: &'a Mapping,
    pub(super) origin: Origin,
}

impl Target<'_> {
    /// Plans the copy of these offsets into a group. Returns `None` if the group has members, and the user
    /// skips such groups.
    pub(super) fn plan(
        &self,
        name: &str,
        sources: &BTreeMap<TopicPartition, gather::Source>,
    ) -> Result<Option<OffsetPlan>, Error> {
        let Self { session, gathered, translator, map, mapping, origin } = *self;
        let group = gathered.group(name);
        gather::check_writable(group)?;
        let facts = gather::copy(translator, gathered, group, sources, map, (mapping.places, origin));
        if facts.presence == Presence::Absent && facts.committed.is_empty() {
            check_new_name(name)?;
        }
        if mapping.skip_non_empty
            && let Presence::Members { count, state } = &facts.presence
        {
            let members = counted(*count, "member");
            session.note(&format!("{}: skipped, because it has {members} and is {state}", shown_name(name)));
            return Ok(None);
        }
        Ok(Some(copy::plan(&facts)))
    }
}

impl Mapping {
    /// Returns the map from old to new names of topics. It fails if two topics of a group get one name, or if
    /// no group uses an entry.
    pub(super) fn topic_map<'a>(
        &self,
        groups: impl Iterator<Item = &'a BTreeMap<TopicPartition, gather::Source>>,
    ) -> Result<NameMap, Error> {
        let map = NameMap::new(&self.topics).map_err(Error::Usage)?;
        let mut all = BTreeSet::new();
        for sources in groups {
            let topics: BTreeSet<&str> = sources.keys().map(|partition| &*partition.topic).collect();
            map.check_apart(&topics).map_err(Error::Usage)?;
            all.extend(topics);
        }
        map.check_used(&all).map_err(Error::Usage)?;
        Ok(map)
    }
}
