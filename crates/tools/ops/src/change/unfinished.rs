//! Tells a person who repeats a killed command that its first run may have changed some groups.

use std::collections::{BTreeMap, BTreeSet};

use milepost_kafka_admin::plan::OffsetPlan;

use crate::log::{self, Kind, Log, State, events};
use crate::{Session, quote};

/// How far back the log of operations is read.
const AGE_MS_MAX: i64 = 86_400_000;

/// Notes each operation of this kind that has no end, and is the last one of a planned group.
pub(super) fn note(session: &Session, cluster_id: Option<&str>, kind: Kind, plans: &[OffsetPlan]) {
    // The names of files would tell a person with a login of other people's groups.
    if session.identity.login.is_some() {
        return;
    }
    // The change itself reports a folder that it cannot use.
    let Ok(store) = session.store() else { return };
    let since = session.clock.now().plus_ms(-AGE_MS_MAX);
    let Ok(Some(oldest)) = log::oldest_unfinished(&store, since) else { return };

    let planned: BTreeSet<&str> = plans.iter().map(|plan| plan.group.as_str()).collect();
    let log = Log::read_or_note(&session.with_notes().0, Some(oldest), |operation| {
        operation.names(|name| planned.contains(name))
    });
    let last_by_group: BTreeMap<_, _> =
        events::changed(&log, cluster_id).map(|(operation, subject)| (&subject.name, operation)).collect();

    // Earlier versions logged no end, and their operations have no origin.
    let snapshots: BTreeSet<&str> = plans
        .iter()
        .filter_map(|plan| last_by_group.get(&plan.group))
        .filter(|last| last.kind == kind && last.state == State::Started && last.origin.is_some())
        .filter_map(|last| last.snapshot.as_deref())
        .collect();
    for snapshot in snapshots {
        let flags = session.snapshots_flag() + &session.cluster_flags();
        session.note(&format!(
            "an earlier change was killed or still runs, and this plan starts from what it has moved; \
             to go back to before it: {}",
            quote::command("group snapshot restore", [snapshot], &flags)
        ));
    }
}
