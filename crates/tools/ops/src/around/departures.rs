//! Who has left a group. The summary of `__consumer_offsets` has only member ids, so the names come from the
//! history, as those of `group history` do.

use std::time::Duration;

use milepost_assess::{Answer, Consumer, Departure, Membership};
use milepost_client::{ClientError, Cluster};
use milepost_history::{MemberAction, MemberReason, Rebalance};
use milepost_model::Timestamp;
use milepost_records::consumer_protocol::is_guest;

use crate::recorded::{self, OffsetsLog, Wanted};
use crate::{Error, Session};

/// Earlier departures are no part of the present problem.
const SPAN_MS: i64 = 3_600_000;

/// Returns the departures, if the memberships have any. Without a whole history, nobody is named.
pub(super) fn read(
    session: &Session,
    cluster: &mut Cluster,
    group: &str,
    memberships: &[Membership],
    now: Timestamp,
    timeout: Duration,
) -> Result<Answer<Vec<Departure>>, ClientError> {
    let since = now.plus_ms(-SPAN_MS);
    let mut changes = memberships.array_windows();
    let has_anybody_left = changes.any(|[earlier, later]| {
        let mut consumers = earlier.member_ids.iter().filter(|id| !is_guest(id));
        later.time_ms >= since.0 && consumers.any(|id| !later.member_ids.contains(id))
    });
    if !has_anybody_left {
        return Ok(Ok(Vec::new()));
    }

    let wanted = Wanted {
        groups: Some([group.to_owned()].into()),
        coarse: Some(since..now),
        offsets_log: OffsetsLog::AtMost(timeout),
        ..Wanted::default()
    };
    match recorded::load_recorded(session, cluster, &wanted) {
        Ok(found) if found.is_current() => {
            let recent = found.history.rebalances.iter().filter(|rebalance| rebalance.time >= since);
            Ok(Ok(recent.flat_map(departures).collect()))
        }
        Ok(_) => Ok(Err("the history is not complete".to_owned())),
        Err(Error::Stopped) => Err(ClientError::Stopped),
        Err(error) => Ok(Err(error.to_string())),
    }
}

fn departures(rebalance: &Rebalance) -> Vec<Departure> {
    let mut departures = Vec::new();
    for change in rebalance.changes.iter().flatten().filter(|change| change.action == MemberAction::Left) {
        let Some(client) = change.client.as_ref().filter(|client| !is_guest(&client.id)) else { continue };
        departures.push(Departure {
            time_ms: rebalance.time.0,
            consumer: Consumer::new(&client.id, &client.host),
            has_held_up_rebalance: matches!(
                change.reason,
                Some(MemberReason::NotRejoined | MemberReason::NotRevoked)
            ),
        });
    }
    departures
}
