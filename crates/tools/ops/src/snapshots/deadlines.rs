//! Finds the deadlines of offsets that were committed with a retention time, as by `group retention` on
//! Kafka.

use std::collections::BTreeSet;

use milepost_client::{ClientError, Cluster};
use milepost_kafka_admin::Reason;
use milepost_kafka_admin::ledger::Ledger;
use milepost_kafka_admin::offsets_topic::OffsetsTopic;
use milepost_kafka_admin::snapshot::{Row, Snapshot};

use crate::log::OwnCommits;
use crate::{Error, Session, ledger};

/// Reads the whole partitions of `__consumer_offsets` that have these groups. The outer error is only a
/// signal to stop, and the inner one says why the log cannot be read.
pub(crate) fn read_commits(
    session: &Session,
    cluster: &mut Cluster,
    groups: &BTreeSet<String>,
) -> Result<Result<Ledger, Reason>, Error> {
    if groups.is_empty() {
        return Ok(Ok(Ledger::default()));
    }
    let mut read = || {
        let topic = OffsetsTopic::find(cluster)?;
        let partitions = groups.iter().map(|group| topic.partition_of(group)).collect();
        ledger::read(session, cluster, &partitions)
    };
    match read() {
        Ok(read) => Ok(read.problem().map_or(Ok(read.ledger), Err)),
        Err(ClientError::Stopped) => Err(Error::Stopped),
        Err(error) => Ok(Err(error.into())),
    }
}

/// Adds the deadlines of stopped groups to a snapshot, so that a restore keeps their offsets as long.
pub(crate) fn add_deadlines(
    session: &Session,
    cluster: &mut Cluster,
    snapshot: &mut Snapshot,
) -> Result<(), Error> {
    let commits = read_commits(session, cluster, &groups_with_deadlines(snapshot))?;
    set_deadlines(session, cluster, snapshot, commits)
}

/// Returns the groups of a snapshot whose offsets may have a deadline.
pub(super) fn groups_with_deadlines(snapshot: &Snapshot) -> BTreeSet<String> {
    snapshot.rows.iter().filter(|row| may_have_deadline(row)).map(|row| row.group.clone()).collect()
}

/// Takes the deadlines from the `commits` of those groups, or else from this machine's operations.
pub(super) fn set_deadlines(
    session: &Session,
    cluster: &mut Cluster,
    snapshot: &mut Snapshot,
    commits: Result<Ledger, Reason>,
) -> Result<(), Error> {
    let groups = groups_with_deadlines(snapshot);
    let rows = snapshot.rows.iter_mut().filter(|row| may_have_deadline(row));
    let ledger = match commits {
        Ok(ledger) => ledger,
        Err(reason) => {
            let own_commits = OwnCommits::read(session, cluster, &groups)?;
            let mut knows_all = true;
            for row in rows {
                let Some(place) = &mut row.place else { continue };
                let Some(committed) = &place.committed else { continue };
                place.expire_time = own_commits.deadline(&row.group, &place.partition, committed);
                knows_all &= place.expire_time.is_some();
            }
            if !knows_all {
                session.note_unchecked(
                    "if `milepost group retention` has set a retention on another machine, it is not saved",
                    &reason,
                );
            }
            return Ok(());
        }
    };

    for row in rows {
        let Some(place) = &mut row.place else { continue };
        place.expire_time = ledger.commit(&row.group, &place.partition).and_then(|commit| commit.expires);
    }
    Ok(())
}

/// No commit has both a leader epoch and a retention time.
fn may_have_deadline(row: &Row) -> bool {
    let Some(committed) = row.place.as_ref().and_then(|place| place.committed.as_ref()) else { return false };
    committed.leader_epoch.is_none() && row.state.as_deref() == Some("Empty") && !row.is_share()
}
