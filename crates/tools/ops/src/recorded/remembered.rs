//! Keeps the events of `__consumer_offsets` on this machine, so that their findings and undos outlast
//! compaction.

use std::collections::BTreeSet;
use std::sync::Arc;

use milepost_client::{Cluster, Metadata};
use milepost_history::Reader;
use milepost_kafka_admin::log_reader::{EventStore, LedgerRead};
use milepost_model::PartitionIndex;

use crate::{Session, ledger};

/// Returns the store for this log and the session's credentials. `metadata` is that of `__consumer_offsets`.
fn store(session: &Session, cluster: &Cluster, metadata: &Metadata) -> Option<EventStore> {
    // What a person reads through the web UI does not belong on the disk of its server.
    if session.identity.login.is_some() {
        return None;
    }
    let root = session.environment.data_folder("events")?;
    Some(EventStore::new(&root, &ledger::credentials(session, cluster), metadata))
}

/// Stores the events of the partitions that were read to their ends. A failure costs only that memory.
pub(crate) fn remember(session: &Session, cluster: &Cluster, read: &LedgerRead) {
    let Some(store) = store(session, cluster, &read.metadata) else { return };
    let now = session.clock.now();
    let errors: Vec<_> = read.events.iter().filter_map(|events| store.update(events, now).err()).collect();
    if let Some(error) = errors.first() {
        session.note(&format!("cannot keep the events beyond Kafka's next compaction: {error}"));
    }
}

/// Gives a reader the events that compaction has removed from these partitions, which the session has just
/// read. Returns their groups.
pub(super) fn recall(
    session: &Session,
    cluster: &Cluster,
    metadata: &Metadata,
    partitions: impl IntoIterator<Item = PartitionIndex>,
    reader: &mut Reader,
) -> BTreeSet<Arc<str>> {
    let mut groups = BTreeSet::new();
    let Some(store) = store(session, cluster, metadata) else { return groups };
    let mut first_error = None;
    for partition in partitions {
        match store.read(partition) {
            Ok(Some(remembered)) => groups.extend(reader.add_remembered(&remembered)),
            Ok(None) => {}
            Err(error) => first_error = first_error.or(Some(error)),
        }
    }
    if let Some(error) = first_error {
        session.note(&format!("cannot read the events that this machine has kept: {error}"));
    }
    groups
}
