//! Groups that have not been used for a while. Only `__consumer_offsets` shows since when.

use std::collections::BTreeSet;

use milepost_client::Cluster;
use milepost_client::groups::Listed;
use milepost_kafka_admin::few;
use milepost_kafka_admin::offsets_topic::{OffsetsTopic, TOPIC};
use milepost_model::Timestamp;

use super::has_no_members;
use crate::{Error, Session, ledger};

/// Keeps only the listed groups that have had neither members nor commits for this long.
pub(super) fn keep(
    session: &Session,
    cluster: &mut Cluster,
    span_ms: i64,
    listed: &mut Listed,
) -> Result<(), Error> {
    let cutoff = Timestamp(session.clock.now().0.saturating_sub(span_ms).max(0));
    listed.groups.retain(|_, group| has_no_members(group));
    if listed.groups.is_empty() {
        return Ok(());
    }

    let topic = OffsetsTopic::find(cluster)?;
    let partitions: BTreeSet<_> = listed.groups.keys().map(|group| topic.partition_of(group)).collect();
    // The log decides which groups are meant, so even a reset waits for it.
    let history = ledger::read(&Session { is_urgent: false, ..session.clone() }, cluster, &partitions)?;
    for (what, reason) in &history.unseen {
        session.note(&format!("cannot read {what}: {reason}"));
    }

    let mut unseen = Vec::new();
    listed.groups.retain(|group, _| {
        // If the group's partition was not read to its end, a later use may be missing.
        let is_whole = history.whole.contains(&topic.partition_of(group)) && !history.ledger.is_full();
        match history.ledger.last_use(group) {
            Some(last_use) if is_whole => last_use <= cutoff,
            _ => {
                unseen.push(group.clone());
                false
            }
        }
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
