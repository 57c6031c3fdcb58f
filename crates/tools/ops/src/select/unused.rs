//! Groups that have not been used for a while. Only `__consumer_offsets` shows since when.

use std::collections::BTreeSet;

use milepost_client::Cluster;
use milepost_client::groups::Listed;
use milepost_kafka_admin::few;
use milepost_kafka_admin::offsets_topic::{OffsetsTopic, TOPIC};
use milepost_model::Timestamp;

use super::has_no_members;
use crate::{Error, Session, clock, ledger};

/// Keeps only groups that have been unused for this long.
pub(super) fn keep(
    session: &Session,
    cluster: &mut Cluster,
    span_ms: i64,
    listed: &mut Listed,
) -> Result<(), Error> {
    let latest = Timestamp(clock::now().0.saturating_sub(span_ms).max(0));
    listed.groups.retain(|_, group| has_no_members(group));
    if listed.groups.is_empty() {
        return Ok(());
    }
    let topic = OffsetsTopic::find(cluster)?;
    let homes: BTreeSet<_> = listed.groups.keys().map(|group| topic.partition_of(group)).collect();
    let history = ledger::read(session, cluster, &homes, None)?;
    for (what, reason) in &history.unseen {
        session.note(&format!("cannot read {what}: {reason}"));
    }
    let mut unseen = Vec::new();
    listed.groups.retain(|group, _| {
        let is_whole = history.whole.contains(&topic.partition_of(group));
        let last_use = history.ledger.last_use(group).filter(|_| is_whole);
        if last_use.is_none() {
            unseen.push(group.clone());
        }
        last_use.is_some_and(|at| at <= latest)
    });
    if !unseen.is_empty() {
        session.note(&omitted(&unseen));
    }
    Ok(())
}

fn omitted(groups: &[String]) -> String {
    let groups = few(groups.iter().map(String::as_str));
    format!("omitted, because {TOPIC} does not show when they were last used: {groups}")
}
