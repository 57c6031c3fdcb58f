//! Chooses the partition of a skip.

use std::collections::BTreeMap;
use std::time::Duration;

use milepost_client::{Cluster, TopicPartition};
use milepost_kafka_admin::{GroupFacts, PartitionFacts, RecordTimes, few, gather, shown_name};
use milepost_model::Offset;

use crate::change::live::{POLL_INTERVAL, committed};
use crate::change::request::Options;
use crate::{Error, Session};

/// A healthy partition shows a commit within this time, with Kafka's default for `auto.commit.interval.ms`.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(6);

/// Returns the partition that the options name. If they name several or none, it watches the group for the
/// only partition in which the group has a record to read and does not commit.
pub(super) fn choose(
    session: &Session,
    cluster: &mut Cluster,
    facts: &GroupFacts,
    named_offset: Option<Offset>,
    options: &Options,
) -> Result<TopicPartition, Error> {
    let mut chosen = gather::scope(cluster, &options.topics)??;
    if chosen.len() == 1
        && let Some(partition) = chosen.pop_first()
    {
        return Ok(partition);
    }
    if options.is_unattended {
        return Err(Error::Usage(
            "--yes needs exactly one partition, as in --topic orders:3; --dry-run finds the stuck one"
                .to_owned(),
        ));
    }

    // Only the next record tells a lag of one from a marker, and a named offset needs no such check.
    let mut facts = facts.clone();
    if named_offset.is_none() {
        let is_asked = true;
        RecordTimes::new(is_asked).add_to(cluster, std::slice::from_mut(&mut facts), session.clock.now())?;
    }
    let group = &facts.group;
    let partitions = facts.partitions.iter();
    let mut standing: BTreeMap<TopicPartition, Option<Offset>> = partitions
        .filter(|facts| options.takes(&facts.partition) && has_record_ahead(facts, named_offset))
        .map(|facts| (facts.partition.clone(), facts.position.next()))
        .collect();
    // A healthy group has no offset where nothing was written since it began. So partitions with an offset
    // are the better candidates.
    if standing.values().any(Option::is_some) && named_offset.is_none() {
        standing.retain(|_, offset| offset.is_some());
    }

    // A named offset that only one partition has ahead identifies it. Without one, even the only partition
    // with a lag may be healthy.
    let needs_watch = standing.len() > 1 || (standing.len() == 1 && named_offset.is_none());
    if needs_watch {
        session.status(&format!("{}: looking for the partition that stands still", shown_name(group)));
        let begun = session.clock.instant();
        while !standing.is_empty() && session.clock.since(begun) < COMMIT_TIMEOUT {
            cluster.pause(POLL_INTERVAL)?;
            let now = committed(cluster, group)?;
            standing
                .retain(|partition, offset| now.get(partition).map(|committed| committed.offset) == *offset);
        }
    }

    let standing: Vec<TopicPartition> = standing.into_keys().collect();
    match &standing[..] {
        [only] => Ok(only.clone()),
        [first, ..] => {
            let names: Vec<String> = standing.iter().map(ToString::to_string).collect();
            Err(Error::Usage(format!(
                "{} stands still in {}; name the partition of the bad record, as in --topic {first}",
                shown_name(group),
                few(names.iter().map(String::as_str))
            )))
        }
        [] => Err(Error::Usage(format!(
            "{} stands still in no partition; to skip a record anyway, name its partition with --topic TOPIC:PARTITION",
            shown_name(group)
        ))),
    }
}

/// Whether the group still has to read the named offset in this partition, or any record if no offset is
/// named.
fn has_record_ahead(facts: &PartitionFacts, named_offset: Option<Offset>) -> bool {
    let Ok(log) = &facts.log else { return false };
    let ahead = facts.position.next().unwrap_or(log.start.offset)..log.end.offset;
    if let Some(offset) = named_offset {
        return ahead.contains(&offset);
    }
    if ahead.is_empty() {
        return false;
    }

    // A lag of one may be only the marker of a transaction. It counts if a fetch has found a record there.
    let is_lag_of_one = facts.position.next().is_some() && ahead.start.plus(1) >= ahead.end;
    let is_fetched = facts.next_record.is_some_and(|record| record.timestamp.is_some());
    !is_lag_of_one || is_fetched
}
