//! Finds out for a plan which partitions its groups read.

use std::collections::{BTreeMap, BTreeSet};

use milepost_client::{ClientError, Cluster};
use milepost_history::History;
use milepost_kafka_admin::log_reader::LedgerRead;
use milepost_kafka_admin::offsets_topic::OffsetsTopic;
use milepost_kafka_admin::reading::Reading;
use milepost_kafka_admin::{GroupFacts, Position};

use super::Wanted;
use crate::{Error, Session, ledger};

/// Returns the reading of each group. Without `takes_all_topics`, only a partition without an offset makes it
/// worth asking the history.
pub(crate) fn find(
    session: &Session,
    cluster: &mut Cluster,
    groups: &[GroupFacts],
    takes_all_topics: bool,
) -> Result<Vec<Reading>, Error> {
    Ok(find_with_log(session, cluster, groups, takes_all_topics, &[])?.readings)
}

/// What some groups read.
pub(crate) struct Readings {
    pub(crate) readings: Vec<Reading>,
    /// What was read of `__consumer_offsets` for that, if anything.
    pub(crate) log: Option<LedgerRead>,
}

/// As [`find`]. If it reads `__consumer_offsets`, it covers the groups `also_read` in the same pass.
pub(crate) fn find_with_log(
    session: &Session,
    cluster: &mut Cluster,
    groups: &[GroupFacts],
    takes_all_topics: bool,
    also_read: &[&str],
) -> Result<Readings, Error> {
    let needs_history = |group: &&GroupFacts| {
        let lacks_offset = group.partitions.iter().any(|facts| facts.position == Position::Never);
        (takes_all_topics || lacks_offset) && !group.is_share() && Reading::of_members(group).is_none()
    };
    let names: BTreeSet<String> =
        groups.iter().filter(needs_history).map(|group| group.group.clone()).collect();

    let permitted = groups.iter().filter(|group| group.unknown.is_none());
    let question =
        Question { names, permitted: permitted.map(|group| group.group.clone()).collect(), also_read };
    let (history, log) = load_if_possible(session, cluster, question)?;
    let reading = |group| Reading::of_members(group).unwrap_or_else(|| Reading::of_stopped(&history, group));
    Ok(Readings { readings: groups.iter().map(reading).collect(), log })
}

#[derive(Default)]
struct Question<'a> {
    /// The groups whose subscriptions are wanted.
    names: BTreeSet<String>,
    /// Groups whose offsets the cluster has just told this user.
    permitted: BTreeSet<String>,
    also_read: &'a [&'a str],
}

/// Returns the topics to which each of these groups is last known to have subscribed. A stopped group shows
/// a topic without offsets in no other way.
pub(crate) fn last_subscriptions(
    session: &Session,
    cluster: &mut Cluster,
    names: &[String],
) -> Result<BTreeMap<String, BTreeSet<String>>, Error> {
    let mut subscriptions = BTreeMap::new();
    // What deletes records or adds partitions cannot be undone, so it waits for the whole log.
    let session = Session { is_urgent: false, ..session.clone() };
    let question = Question { names: names.iter().cloned().collect(), ..Question::default() };
    let (history, _) = load_if_possible(&session, cluster, question)?;
    for name in names {
        if let Some(last) = history.subscriptions_of(name).last() {
            subscriptions.insert(name.clone(), last.topics.iter().map(ToString::to_string).collect());
        }
    }
    Ok(subscriptions)
}

/// A plan needs no history. It names the topics that it covers instead.
fn load_if_possible(
    session: &Session,
    cluster: &mut Cluster,
    question: Question<'_>,
) -> Result<(History, Option<LedgerRead>), Error> {
    if question.names.is_empty() {
        return Ok(Default::default());
    }
    match load(&session.with_notes().0, cluster, question) {
        Err(Error::Stopped) => Err(Error::Stopped),
        loaded => Ok(loaded.unwrap_or_default()),
    }
}

/// Reads a recorded history, or else the summaries of `__consumer_offsets`, which the plan needs anyway.
fn load(
    session: &Session,
    cluster: &mut Cluster,
    question: Question<'_>,
) -> Result<(History, Option<LedgerRead>), Error> {
    let Question { names, permitted, also_read } = question;
    let wanted = Wanted { groups: Some(names.clone()), ..Wanted::default() };
    let mut found = super::load_recorded(session, cluster, &wanted)?;
    // An urgent plan reads only the end of that topic.
    if found.is_being_recorded() || session.is_urgent {
        return Ok((found.history, None));
    }

    let all_names = names.iter().map(String::as_str).chain(also_read.iter().copied());
    let read = OffsetsTopic::find(cluster).and_then(|topic| {
        ledger::read(session, cluster, &all_names.map(|name| topic.partition_of(name)).collect())
    });
    match &read {
        Ok(read) if !read.whole.is_empty() || found.sources.is_empty() => {
            found.permitted_groups = permitted;
            found.merge_events_of_log(session, cluster, read, Some(&names))?;
        }
        Err(ClientError::Stopped) => return Err(Error::Stopped),
        Ok(_) | Err(_) => {}
    }
    Ok((found.history, read.ok()))
}
