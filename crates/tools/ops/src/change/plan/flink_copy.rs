//! Warns before the reset of a group that may be only a copy of the positions of a Flink job.
//!
//! A cluster does not know who commits. Flink never joins its group, and at each checkpoint it commits
//! offsets with neither a leader epoch nor metadata. Most consumers and milepost commit an epoch. Other tools
//! may not, but they commit once, which only the log shows.
//!
//! Other programs that use `assign()` leave the same commits, and get the warning too, although they follow
//! the reset. A real Flink group gets no warning if milepost has just reset it, or if it has only one or two
//! commits per partition and the last is less than a day old.

use milepost_client::groups::GroupDescription;
use milepost_client::{ClientError, Cluster};
use milepost_kafka_admin::offsets_topic::OffsetsTopic;
use milepost_kafka_admin::{GroupFacts, shown_name};

use crate::{Code, Error, Remark, Session, ledger};

/// A tool commits less often than this.
const COMMITS_MIN: u32 = 3;
/// After a day, compaction may have left only the last of many commits.
const RECENT_MS: i64 = 86_400_000;

/// Whether the present state of a group is what Flink leaves.
pub(super) fn is_possible(group: &GroupFacts) -> bool {
    let commits = || group.partitions.iter().filter_map(|facts| facts.position.committed());
    group.known().is_some_and(GroupDescription::never_had_members)
        && commits().all(|commit| commit.metadata.is_empty())
        // The log has no epoch before its first record, so nobody commits one there.
        && commits().any(|commit| commit.leader_epoch.is_none() && commit.offset.0 > 0)
}

/// Warns about these groups, unless `__consumer_offsets` shows that a tool has just created them. Only a
/// signal to stop is an error.
pub(super) fn warn(session: &Session, cluster: &mut Cluster, groups: &[String]) -> Result<(), Error> {
    if groups.is_empty() {
        return Ok(());
    }
    let new = match just_created(session, cluster, groups) {
        Ok(new) => new,
        Err(ClientError::Stopped) => return Err(Error::Stopped),
        // The warning holds without the log, because its text names only the state of the group.
        Err(_) => Vec::new(),
    };
    for group in groups.iter().filter(|group| !new.contains(group)) {
        let message = format!(
            "{}: the group never had members; a plain consumer with assign() follows the reset, but a Flink job keeps the position of its checkpoint",
            shown_name(group)
        );
        session.warn(Remark::note(Code::MayKeepPosition, message));
    }
    Ok(())
}

/// Returns the groups that a tool has just created: they have only a few commits in each partition, and a
/// recent one among them.
fn just_created(
    session: &Session,
    cluster: &mut Cluster,
    groups: &[String],
) -> Result<Vec<String>, ClientError> {
    let topic = OffsetsTopic::find(cluster)?;
    let read =
        ledger::read(session, cluster, &groups.iter().map(|group| topic.partition_of(group)).collect())?;
    let now = session.clock.now();
    let is_new = |group: &&String| {
        let commits = || read.ledger.commits(group);
        read.whole.contains(&topic.partition_of(group))
            && commits().all(|facts| facts.commits < COMMITS_MIN)
            && commits().any(|facts| now.0.saturating_sub(facts.last.0) < RECENT_MS)
    };
    Ok(groups.iter().filter(is_new).cloned().collect())
}
