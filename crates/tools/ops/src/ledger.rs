//! Reads the log of committed offsets, to find out when and how often groups commit.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

use milepost_client::offsets::{self, Moment};
use milepost_client::{ClientError, Cluster, Login, TopicPartition};
use milepost_kafka_admin::checkup::{self, Checkup};
use milepost_kafka_admin::history::offsets_log::TOPIC;
use milepost_kafka_admin::log_reader::{Cache, LedgerRead, LogReader, Turn};
use milepost_model::{Offset, PartitionIndex};

use crate::Session;
use crate::log_readers::SharedLog;

/// How long an urgent plan waits for one reading. With the grace for an answer that is on its way, that makes
/// five seconds.
const URGENT_TIMEOUT: Duration = Duration::from_millis(4_500);

/// Returns the reader of this process for a connection's brokers and credentials.
pub(crate) fn shared(session: &Session, cluster: &Cluster) -> SharedLog {
    let is_visitor = session.identity.login.is_some();
    let owner = format!("{:?} {:?} {is_visitor}", cluster.bootstrap(), credentials(session, cluster));

    session.log_readers.find_or_add(&owner, session.clock.instant(), || {
        // What a person reads through the web UI does not belong on the disk of its server.
        let folder = if is_visitor { None } else { session.environment.cache_folder() };
        LogReader::new(folder.map(|folder| Cache { folder, owner: owner.clone() }), seed())
    })
}

/// Names the credentials of a connection, without any secret. The memory of 0.1.7 is found by this text,
/// so it must stay the same.
pub(crate) fn credentials(session: &Session, cluster: &Cluster) -> String {
    let login = cluster.options().security.login.as_ref();
    let mechanism = login.map(Login::mechanism).unwrap_or_default();
    let user = match login {
        Some(Login::Plain(user) | Login::Scram(_, user)) => user.name.as_str(),
        _ => "",
    };
    // The profile or the file stands for a certificate, a token or a ticket.
    let profile = session.named_profile().unwrap_or_default();
    // Links stay unresolved, because Kubernetes replaces their targets when it renews a secret.
    let file =
        session.client_config.as_ref().and_then(|path| std::path::absolute(path).ok()).unwrap_or_default();
    [&*profile, &*file.to_string_lossy(), mechanism, user].join("\0")
}

/// Returns a random number, with which a recorder is seeded.
pub fn seed() -> u128 {
    // The standard library gives each `RandomState` random keys.
    let state = RandomState::new();
    u128::from(state.hash_one(0)) << 64 | u128::from(state.hash_one(1))
}

/// Reads these partitions to their ends, or briefly in an urgent session.
///
/// # Errors
/// If the cluster is unreachable, or a signal stops the command.
pub(crate) fn read(
    session: &Session,
    cluster: &mut Cluster,
    partitions: &BTreeSet<PartitionIndex>,
) -> Result<LedgerRead, ClientError> {
    let limit = if session.is_urgent { Some(URGENT_TIMEOUT) } else { None };
    let log = shared(session, cluster).reader;
    let read = log.read(cluster, partitions, limit, Turn::Now, &session.reporter.log_progress())?;
    if read.is_stopped { Err(ClientError::Stopped) } else { Ok(read) }
}

/// As [`read`], for only the records from these offsets on.
pub(crate) fn read_from(
    session: &Session,
    cluster: &mut Cluster,
    starts: &BTreeMap<TopicPartition, Offset>,
) -> Result<LedgerRead, ClientError> {
    let limit = if session.is_urgent { Some(URGENT_TIMEOUT) } else { None };
    shared(session, cluster).reader.read_from(cluster, starts, limit)
}

/// Returns the offsets of these partitions of the log at a moment. A partition has none for a time after its
/// last record.
pub(crate) fn offsets_at(
    cluster: &mut Cluster,
    partitions: impl IntoIterator<Item = PartitionIndex>,
    moment: Moment,
) -> Result<BTreeMap<TopicPartition, Offset>, ClientError> {
    let asked = partitions.into_iter().map(|index| (TopicPartition::new(TOPIC, index), moment)).collect();
    let found = offsets::list(cluster, &asked)?;
    Ok(found.into_iter().filter_map(|(partition, offset)| Some((partition, offset?))).collect())
}

/// Gathers the facts about these groups, including their commits. Also returns what it has read of the log.
pub(crate) fn with_commits(
    session: &Session,
    cluster: &mut Cluster,
    groups: &[String],
) -> Result<(Checkup, LedgerRead), ClientError> {
    let mut checkup = checkup::gather(cluster, groups)?;
    let log = read(session, cluster, &checkup.homes())?;
    checkup.note(&log.ledger, &log.whole);
    for (what, reason) in &log.unseen {
        checkup.miss(what, reason.clone());
    }
    Ok((checkup, log))
}
