//! Saves the offsets of Kafka's groups before a change.

use std::collections::BTreeSet;

use milepost_client::Cluster;
use milepost_kafka_admin::snapshot::{self, Header, Scope, Snapshot};
use milepost_kafka_admin::{Reason, shown_name};

use super::steps::Capture;
use crate::{Error, Session};

/// Reads the given offsets of each group into one snapshot. It fails if any of them cannot be read.
pub(super) fn capture(
    session: &Session,
    cluster: &mut Cluster,
    header: Header,
    groups: &[(&str, Scope)],
) -> Result<Capture, Error> {
    let mut whole = Snapshot { header, ..Snapshot::default() };

    let mut notes = BTreeSet::new();
    for (group, scope) in groups {
        let part = snapshot::capture(cluster, whole.header.clone(), &[group], scope)?;
        notes.extend(part.notes.into_iter().map(|note| note.message));
        if let Some(Reason { message, cause }) = part.lacking.into_iter().next() {
            let group = shown_name(group);
            let message =
                format!("cannot save the committed offsets of {group}, so nothing was changed: {message}");
            return Err(Reason { message, cause }.into());
        }
        whole.header.cluster_id = part.snapshot.header.cluster_id;
        whole.rows.extend(part.snapshot.rows);
    }
    for note in &notes {
        session.note(note);
    }

    Ok(Capture {
        snapshot: whole,
        targets: Vec::new(),
        undo_flags: session.cluster_flags(),
        finish_flags: session.cluster_flags(),
        can_be_undone: true,
    })
}
