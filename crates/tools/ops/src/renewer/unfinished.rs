//! Checks afterwards whether a renewal has overwritten somebody's change, if a kill or an outage has kept it
//! from checking that itself.
//!
//! An *operation* is an entry in the log of milepost's own changes, and its *subjects* are the groups or
//! readers that it changes. A *ledger* is a summary of the records that were read from `__consumer_offsets`.

use std::collections::BTreeMap;

use milepost_client::Cluster;
use milepost_history::SKIP_LASTS_MS;
use milepost_kafka_admin::ledger::{Ledger, Replaced};
use milepost_model::Timestamp;

use super::REASON;
use crate::log::{self, LaneChange, Log, Origin, State, events};
use crate::{Error, Session, ledger};

/// The commit of a renewal comes within this time after its operation has begun.
const COMMIT_WITHIN_MS: i64 = 60_000;

/// Looks in `__consumer_offsets` for what the renewer's killed or unverified operations have overwritten, and
/// adds that to their entries in the log of operations. `unverified` has each group whose last write could
/// not be checked, and when that write began.
pub(super) fn check(
    session: &Session,
    cluster: &mut Cluster,
    unverified: &BTreeMap<String, Timestamp>,
) -> Result<(), Error> {
    let cluster_id = cluster.metadata(Some(&[]))?.cluster_id;
    let log = Log::read(session, Some(session.clock.now().plus_ms(-SKIP_LASTS_MS)), |operation| {
        operation.origin == Some(Origin::Page)
    })?;
    for mut operation in log.operations {
        let is_ours = operation.origin == Some(Origin::Page) && operation.reason.as_deref() == Some(REASON);
        let [subject] = &mut operation.subjects[..] else { continue };
        let began = Timestamp(operation.time_ms);
        let was_killed = operation.state == State::Started;
        let is_unverified = unverified.get(&subject.name).is_some_and(|since| began >= *since);
        if !is_ours || subject.cluster_id != cluster_id || !(was_killed || is_unverified) {
            continue;
        }

        let groups = [subject.name.clone()];
        let (_, history) = ledger::with_commits(session, cluster, &groups)?;
        session.fail(history.unseen.into_iter().map(|(_, reason)| reason).collect())?;
        for lane in &mut subject.lanes {
            lane.overwrote = overwritten(&history.ledger, &subject.name, lane, began).map(Into::into);
        }

        // A killed operation gets an end too, so that it is not checked again.
        if was_killed || subject.lanes.iter().any(|lane| lane.overwrote.is_some()) {
            subject.state = State::Incomplete;
            operation.state = State::Incomplete;
            log::update(&session.store()?, &operation)?;
        }
    }
    Ok(())
}

/// Returns the change that a renewal has overwritten in one partition, if any.
///
/// The renewal had read its offset before it `began`. If the partition has reached that offset anew just
/// afterwards, somebody had moved it away in between, and the renewal has moved it back.
fn overwritten(ledger: &Ledger, group: &str, lane: &LaneChange, began: Timestamp) -> Option<Replaced> {
    let (partition, [seen, renewed]) = events::offsets(lane)?;
    let commit = ledger.commit(group, &partition)?;
    let renewal_window = began..began.plus_ms(COMMIT_WITHIN_MS);
    let is_reached_again = Some(commit.offset) == renewed && renewal_window.contains(&commit.reached);
    if !is_reached_again {
        return None;
    }

    // A renewal is meant to replace the offset that it has read. Anything else that it has replaced is a
    // change by somebody else.
    let expected = seen.map_or(Replaced::Removal, Replaced::Offset);
    ledger.replaced(group, &partition).filter(|replaced| *replaced != expected)
}
