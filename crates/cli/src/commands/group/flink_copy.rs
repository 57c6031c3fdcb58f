//! Warns before the reset of a group that may be only a copy of the positions of a Flink job.
//!
//! A cluster does not know who commits. Flink never joins its group, and at each checkpoint it commits offsets with neither a leader epoch
//! nor metadata. Most consumers and milepost commit an epoch. Other tools may not, but they commit once, which only the log shows.

use std::time::Duration;

use milepost_admin::collect::{self, Detail};
use milepost_admin::{GroupFacts, checkup, shown_name};
use milepost_client::groups::GroupDescription;
use milepost_client::{ClientError, Cluster};

use crate::clock;
use crate::commands::offsets::ledger;
use crate::failure::{Failure, say_few};
use crate::pipeline::{Pipeline, is_kafka};

/// How long a plan waits for `__consumer_offsets`.
const LOG_TIMEOUT: Duration = Duration::from_secs(2);
/// A tool commits less often than this.
const COMMITS_MIN: u32 = 3;
/// After a day, compaction may have left only the last of many commits.
const RECENT_MS: i64 = 86_400_000;

/// Whether the present state of a group is what Flink leaves.
pub(super) fn is_possible(group: &GroupFacts) -> bool {
    let commits = || group.partitions.iter().filter_map(|one| one.position.committed());
    group.known().is_some_and(GroupDescription::never_had_members)
        && commits().all(|commit| commit.metadata.is_empty())
        // The log has no epoch before its first record, so nobody commits one there.
        && commits().any(|commit| commit.leader_epoch.is_none() && commit.offset.0 > 0)
}

/// Warns about these groups, unless the log shows that a tool has just created them. The check never fails a plan.
pub(super) fn warn(cluster: &mut Cluster, groups: &[String]) -> Result<(), Failure> {
    if groups.is_empty() {
        return Ok(());
    }
    let new = match just_created(cluster, groups) {
        Ok(new) => new,
        Err(ClientError::Stopped) => return Err(Failure::Stopped),
        // The warning names only the evidence that does not come from the log.
        Err(_) => Vec::new(),
    };
    let warning = |group: &String| {
        format!(
            "{}: the group never had members, and its commits look like Flink's; a reset has no effect on a job that is restored from a checkpoint or savepoint",
            shown_name(group)
        )
    };
    say_few(&groups.iter().filter(|group| !new.contains(group)).map(warning).collect::<Vec<_>>());
    Ok(())
}

/// The same for the groups that `kafka://` addresses name.
pub(super) fn warn_about_addresses(pipeline: &Pipeline) -> Result<(), Failure> {
    for address in pipeline.addresses.iter().filter(|address| is_kafka(address)) {
        let Some(name) = address.part(0) else { continue };
        let mut cluster = pipeline.kafka_flags(address).connect()?;
        if collect::groups(&mut cluster, &[name], Detail::Members)?.iter().any(is_possible) {
            warn(&mut cluster, &[name.to_owned()])?;
        }
    }
    Ok(())
}

fn just_created(cluster: &mut Cluster, groups: &[String]) -> Result<Vec<String>, ClientError> {
    let mut checkup = checkup::gather(cluster, groups)?;
    let history = ledger::read(cluster, &checkup.homes(), Some(LOG_TIMEOUT))?;
    checkup.note(&history.ledger, &history.whole);
    let now = clock::now();
    let is_new = |group: &milepost_doctor::GroupFacts| {
        let commits = || group.partitions.iter().filter_map(|one| one.commits);
        commits().all(|one| one.commits < COMMITS_MIN)
            && commits().any(|one| now.0.saturating_sub(one.last.0) < RECENT_MS)
    };
    Ok(checkup.facts.groups.into_iter().filter(is_new).map(|group| group.group).collect())
}
