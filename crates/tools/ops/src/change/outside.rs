//! Warns before a move while a consumer without membership commits for the group. The cluster accepts such a move, and the next
//! commit overwrites it.

use std::collections::BTreeMap;
use std::time::Duration;

use milepost_client::groups::{self, GroupDescription, GroupKind};
use milepost_client::{ClientError, Cluster};
use milepost_kafka_admin::history::offsets_log::TOPIC;
use milepost_kafka_admin::ledger::Ledger;
use milepost_kafka_admin::outside::{LOOKBACK_MS, Outside};
use milepost_kafka_admin::{Reason, checkup, few, shown_name};
use milepost_model::partition_for;

use crate::{Code, Error, Remark, Session, clock, ledger};

/// How long a plan waits for the end of `__consumer_offsets`.
const LOG_TIMEOUT: Duration = Duration::from_secs(5);

/// Warns about these groups, and returns those that it has warned about. Only a signal fails the check.
pub(super) fn warn(
    session: &Session,
    cluster: &mut Cluster,
    names: &[&str],
) -> Result<BTreeMap<String, Outside>, Error> {
    let described = match groups::describe(cluster, names) {
        Ok(described) => described,
        Err(ClientError::Stopped) => return Err(Error::Stopped),
        // The plan says that the members are not known.
        Err(_) => BTreeMap::new(),
    };
    // The log does not show when the members of other kinds of groups have left.
    let is_idle = |group: &GroupDescription| {
        !group.exists()
            || group.members.is_empty() && matches!(group.kind, GroupKind::Classic | GroupKind::Consumer)
    };
    let idle: BTreeMap<String, GroupDescription> =
        described.into_iter().filter_map(|(name, group)| Some((name, group.ok().filter(is_idle)?))).collect();
    if idle.is_empty() {
        return Ok(BTreeMap::new());
    }
    let (ledger, unseen) = match recent(session, cluster, idle.keys()) {
        Err(ClientError::Stopped) => return Err(Error::Stopped),
        found => found.unwrap_or_else(|error| (Ledger::default(), Some(error.into()))),
    };
    let now = clock::now();
    let mut found = BTreeMap::new();
    let mut unknown = Vec::new();
    for (name, group) in &idle {
        if let Some(last) = ledger.outside_commit(name, now) {
            let message = format!(
                "{}: a consumer without membership seems to be committing, last {} s ago; its next commit overwrites this change",
                shown_name(name),
                now.0.saturating_sub(last.0).max(0) / 1000
            );
            session.warn(Remark::manual(Code::MayBeOverwritten, message, "stop it first"));
            found.insert(name.clone(), Outside::Committing(last));
        } else if unseen.is_some() && group.exists() {
            unknown.push(name.as_str());
            found.insert(name.clone(), Outside::Unknown);
        }
    }
    if let Some(why) = unseen.filter(|_| !unknown.is_empty()) {
        let message = format!(
            "{}: cannot check whether a consumer without membership is committing ({why})",
            few(unknown)
        );
        session.warn(Remark::manual(
            Code::MayBeOverwritten,
            message,
            "if one is, stop it, or it overwrites the change",
        ));
    }
    Ok(found)
}

/// The recent commits of these groups, and why some or all of them are not known.
fn recent<'a>(
    session: &Session,
    cluster: &mut Cluster,
    names: impl Iterator<Item = &'a String>,
) -> Result<(Ledger, Option<Reason>), ClientError> {
    let metadata = cluster.metadata(Some(&[TOPIC]))?;
    let count = u32::try_from(metadata.partitions_of(TOPIC)?.len()).unwrap_or(u32::MAX);
    if count == 0 || metadata.cluster_id.is_some_and(|id| id.starts_with(checkup::REDPANDA_PREFIX)) {
        return Ok((Ledger::default(), Some(Reason::other(format!("{TOPIC} is not like Kafka's")))));
    }
    let homes = names.map(|name| partition_for(name, count)).collect();
    ledger::read_since(session, cluster, &homes, clock::now().plus_ms(-LOOKBACK_MS), LOG_TIMEOUT)
}
