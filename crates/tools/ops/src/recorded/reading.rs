//! Finds out for a plan which partitions its groups read.

use std::collections::{BTreeMap, BTreeSet};

use milepost_client::{ClientError, Cluster};
use milepost_history::History;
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
    let needs_history = |group: &&GroupFacts| {
        let lacks_offset = group.partitions.iter().any(|facts| facts.position == Position::Never);
        (takes_all_topics || lacks_offset) && !group.is_share() && Reading::of_members(group).is_none()
    };
    let names: BTreeSet<String> =
        groups.iter().filter(needs_history).map(|group| group.group.clone()).collect();

    let mut history = History::default();
    if !names.is_empty() {
        history = load_if_possible(session, cluster, &names)?;
    }
    let reading = |group| Reading::of_members(group).unwrap_or_else(|| Reading::of_stopped(&history, group));
    Ok(groups.iter().map(reading).collect())
}

/// Returns the topics to which each of these groups is last known to have subscribed. A stopped group shows
/// a topic without offsets in no other way.
pub(crate) fn last_subscriptions(
    session: &Session,
    cluster: &mut Cluster,
    names: &[String],
) -> Result<BTreeMap<String, BTreeSet<String>>, Error> {
    let mut subscriptions = BTreeMap::new();
    if names.is_empty() {
        return Ok(subscriptions);
    }
    // What deletes records or adds partitions cannot be undone, so it waits for the whole log.
    let session = Session { is_urgent: false, ..session.clone() };
    let history = load_if_possible(&session, cluster, &names.iter().cloned().collect())?;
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
    names: &BTreeSet<String>,
) -> Result<History, Error> {
    match load(&session.with_notes().0, cluster, names) {
        Ok(history) => Ok(history),
        Err(Error::Stopped) => Err(Error::Stopped),
        Err(_) => Ok(History::default()),
    }
}

/// Reads a recorded history, or else the summaries of `__consumer_offsets`, which the plan needs anyway.
fn load(session: &Session, cluster: &mut Cluster, names: &BTreeSet<String>) -> Result<History, Error> {
    let wanted = Wanted { groups: Some(names.clone()), ..Wanted::default() };
    let mut found = super::load_recorded(session, cluster, &wanted)?;
    // An urgent plan reads only the end of that topic.
    if found.is_being_recorded() || session.is_urgent {
        return Ok(found.history);
    }

    let read = OffsetsTopic::find(cluster).and_then(|topic| {
        ledger::read(session, cluster, &names.iter().map(|name| topic.partition_of(name)).collect())
    });
    match read {
        Ok(read) if !read.whole.is_empty() || found.sources.is_empty() => {
            found.take_events_of_log(session, cluster, &read, Some(names))?;
        }
        Err(ClientError::Stopped) => return Err(Error::Stopped),
        Ok(_) | Err(_) => {}
    }
    Ok(found.history)
}
