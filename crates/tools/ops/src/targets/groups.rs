//! The plan that moves one group to a target.
//!
//! A *source* is a target that has offsets of its own: another group, a file, a snapshot or the history.

use std::collections::{BTreeMap, BTreeSet};

use milepost_client::{Cluster, TopicPartition};
use milepost_kafka_admin::collect::{Gathered, Needs};
use milepost_kafka_admin::plan::reset::{self, Destination, Facts, Metadata};
use milepost_kafka_admin::plan::{OffsetPlan, Presence};
use milepost_kafka_admin::{GroupFacts, Reason, Target, TopicFilter, gather, shown_name};

use super::offsets::{Offsets, Source};
use crate::change::gathering;
use crate::{Error, Session, similar};

/// The target and the topics of a reset, which all its groups share.
#[derive(Clone, Copy)]
pub(crate) struct Wanted<'a> {
    pub(crate) session: &'a Session,
    pub(crate) target: &'a Target,
    pub(crate) source: Option<&'a Source>,
    pub(crate) topics: &'a [TopicFilter],
}

/// The target of one group, and the topics in which that group moves.
pub(crate) struct Scope<'a> {
    wanted: Wanted<'a>,
    pub(crate) topics: Vec<TopicFilter>,
    /// Whether a share group moves too. Its move forgets acknowledgements for good, so only the reset of a
    /// named group sets this.
    pub(crate) takes_share: bool,
}

impl<'a> Wanted<'a> {
    /// Gathers all that the plans for these groups need.
    pub(crate) fn gather(self, cluster: &mut Cluster, names: &[String]) -> Result<Gathered, Error> {
        let mut topics: BTreeSet<String> = self.topics.iter().map(|filter| filter.topic.clone()).collect();
        if let Some(source) = self.source
            && self.topics.is_empty()
        {
            topics = source.topics(names);
        }
        let time = if let Target::Since(time) = self.target { Some((*time, self.topics)) } else { None };
        let groups: Vec<&str> = names.iter().map(String::as_str).collect();
        gathering::gather(cluster, &Needs { groups: &groups, topics, time })
    }

    /// Returns the scope of a group that was named: all topics of `--topic`.
    pub(crate) fn named(self) -> Scope<'a> {
        Scope { wanted: self, topics: self.topics.to_vec(), takes_share: false }
    }

    /// Returns the scope of a group that a filter has selected: the topics of `--topic` that the group uses.
    pub(crate) fn known_to(self, group: &GroupFacts) -> Scope<'a> {
        let is_known = |filter: &&TopicFilter| {
            group.partitions.iter().any(|facts| *facts.partition.topic == *filter.topic)
        };
        Scope {
            wanted: self,
            topics: self.topics.iter().filter(is_known).cloned().collect(),
            takes_share: false,
        }
    }
}

impl Scope<'_> {
    /// Plans the reset of a group. The plan comes with a note if its time is after the last record. The inner
    /// error says why this group has nothing to move, and the outer one ends the command.
    pub(crate) fn plan(
        &self,
        cluster: &mut Cluster,
        gathered: &mut Gathered,
        group: &GroupFacts,
        metadata: Metadata,
    ) -> Result<Result<(OffsetPlan, Option<String>), Reason>, Error> {
        let no_offsets = || {
            let group = shown_name(&group.group);
            Reason::other(format!("{group}: the group has no committed offsets; specify topics with --topic"))
        };
        if self.uses_no_chosen_topic() {
            return Ok(Err(no_offsets()));
        }

        let (facts, destination) = match self.facts(cluster, gathered, group)? {
            Ok(found) => found,
            Err(why) => return Ok(Err(why)),
        };
        let mut plan = reset::plan(&facts, &destination, metadata);
        if group.is_share() {
            gather::as_share(cluster, group, &mut plan)?;
        }
        let is_empty = plan.all_partitions().is_empty();

        // For a target in the group's own past, the history knows the group. So its name is not mistyped,
        // even if the group is gone.
        if matches!(self.wanted.target, Target::Position(past) if past.group.is_none()) {
            if is_empty {
                return Ok(Err(had_no_offsets(&group.group)));
            }
            return Ok(Ok((plan, None)));
        }

        // Otherwise a group that does not exist is probably mistyped. But if every partition is left out, the
        // plan's reasons say more.
        let is_absent = facts.presence == Presence::Absent && facts.committed.is_empty();
        let is_all_left_out = plan.moves.is_empty() && !plan.left_out.is_empty();
        if is_absent && !is_all_left_out {
            return Ok(Err(similar::no_group(self.wanted.session, cluster, &group.group)?));
        }
        if is_empty {
            return Ok(Err(no_offsets()));
        }
        Ok(Ok((plan, too_late(&group.group, &destination))))
    }

    /// Whether the user has chosen topics, and the group uses none of them.
    fn uses_no_chosen_topic(&self) -> bool {
        self.topics.is_empty() && !self.wanted.topics.is_empty()
    }

    /// Says why a group that a filter has selected is skipped. The words lack its name, so that one note can
    /// list all such groups.
    pub(crate) fn left_alone(&self, group: &GroupFacts, why: Reason) -> String {
        let lacking = self.wanted.source.and_then(|source| source.lacking(&group.group));
        if group.is_share() {
            "a share group moves only if you name it".to_owned()
        } else if group.keeps_no_offsets().is_some() {
            "the groups of Kafka Connect workers commit no offsets".to_owned()
        } else if group.unknown.is_some() {
            why.message
        } else if self.uses_no_chosen_topic() {
            "they do not use these topics".to_owned()
        } else if let Some(name) = lacking {
            format!("no offsets in {name}")
        } else {
            "no committed offsets".to_owned()
        }
    }

    /// Looks up where a group goes, and gathers the facts about the partitions that move. The errors are as
    /// in [`Self::plan`].
    pub(crate) fn facts(
        &self,
        cluster: &mut Cluster,
        gathered: &mut Gathered,
        group: &GroupFacts,
    ) -> Result<Result<(Facts, Destination), Reason>, Error> {
        let unsuitable = if self.takes_share { group.keeps_no_positions() } else { group.keeps_no_offsets() };
        if let Some(why) = unsuitable.or_else(|| group.unknown.clone()) {
            return Ok(Err(why));
        }

        let mut source_offsets = None;
        if let Some(source) = self.wanted.source {
            match source.offsets(self.wanted.session, cluster, gathered, group, &self.topics)? {
                Ok(offsets) => source_offsets = Some(offsets),
                Err(why) => return Ok(Err(why)),
            }
        }
        let partitions = match self.partitions(gathered, group, source_offsets.as_ref()) {
            Ok(partitions) => partitions,
            Err(why) => return Ok(Err(why)),
        };

        let mut left_out = BTreeMap::new();
        let destination = match (source_offsets, self.wanted.target) {
            (Some(offsets), _) => {
                left_out = offsets.left_out;
                offsets.destination
            }
            (None, Target::Earliest) => Destination::Start,
            (None, Target::Latest) => Destination::End,
            (None, Target::At(offset)) => Destination::At(*offset),
            (None, Target::Shift(count)) => Destination::Shift(*count),
            (None, Target::Since(_)) => gather::since(gathered, &partitions),
            // Each of these targets has a source, so only a mistake of the caller leads here.
            (None, Target::Position(_) | Target::Group(_) | Target::File(_) | Target::Snapshot(_)) => {
                return Ok(Err(Reason::other("the target was not read")));
            }
        };

        // The events of a history may add a topic in which it has no position.
        gathered.add_topics(cluster, partitions.iter().map(|partition| &*partition.topic))?;
        let mut facts = gather::reset(gathered, group, partitions);
        facts.left_out.extend(left_out);
        Ok(Ok((facts, destination)))
    }

    /// Returns the partitions that move: those of the chosen topics, or else those of the source, or else
    /// those that the group uses.
    fn partitions(
        &self,
        gathered: &Gathered,
        group: &GroupFacts,
        source_offsets: Option<&Offsets>,
    ) -> Result<BTreeSet<TopicPartition>, Reason> {
        if self.topics.is_empty() {
            return Ok(match source_offsets {
                Some(offsets) => offsets.partitions.clone(),
                None => group.used_partitions().cloned().collect(),
            });
        }

        // The result includes partitions that only the cluster has, or only the source. The plan reports
        // them.
        let mut partitions = gather::scope_in(&gathered.metadata, &self.topics)?;
        if let Some(offsets) = source_offsets {
            let is_chosen =
                |partition: &&TopicPartition| self.topics.iter().any(|topic| topic.takes(partition));
            partitions.extend(offsets.partitions.iter().filter(is_chosen).cloned());
        }
        Ok(partitions)
    }
}

/// The error for a time at which there was nothing to go back to.
pub(crate) fn had_no_offsets(group: &str) -> Reason {
    Reason::other(format!(
        "{}: there were no committed offsets at that time; use a later one",
        shown_name(group)
    ))
}

/// Returns a note if the target is a time after the last record of some partitions, where it means the end of
/// the log.
pub(crate) fn too_late(group: &str, destination: &Destination) -> Option<String> {
    let Destination::Found(found) = destination else { return None };
    let mut late =
        found.iter().filter(|(_, found)| matches!(found, Ok(None))).map(|(partition, _)| partition);
    let first = late.next()?;
    let others = match late.count() {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    Some(format!("{} {first}{others}: no record at this time or later; using the end", shown_name(group)))
}
