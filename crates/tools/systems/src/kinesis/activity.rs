//! Whether workers run. A lease keeps its owner after a shutdown, so only its counter tells: a worker raises
//! the counter three times in each failover time.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::{Duration, Instant};

use milepost_positions::Activity;

use super::table::Lease;

const OWNERS_SHOWN_MAX: usize = 3;

/// The counters of the leases that have owners.
#[derive(Clone, Debug)]
pub(super) struct LeaseCounters {
    values: BTreeMap<String, i64>,
    /// The end of the scan that first had these values.
    since: Instant,
    /// Whether an earlier scan had other values.
    have_moved: bool,
}

/// Judges from a scan whether workers run, and updates `known`, which has the counters of the earlier scans.
/// The scan ran during `scan_time`.
pub(super) fn judge(
    known: &mut Option<LeaseCounters>,
    leases: &[Lease],
    scan_time: Range<Instant>,
    failover: Duration,
) -> Activity {
    let mut values = BTreeMap::new();
    let mut owners = BTreeSet::new();
    for lease in leases {
        if let Some(owner) = &lease.owner {
            values.insert(lease.key.clone(), lease.counter);
            owners.insert(owner.as_str());
        }
    }

    // A new or changed counter shows a worker. A lease that has lost its owner does not.
    let counters = match known.take() {
        None => LeaseCounters { values, since: scan_time.end, have_moved: false },
        Some(earlier) if values.iter().all(|(key, value)| earlier.values.get(key) == Some(value)) => earlier,
        Some(_) => LeaseCounters { values, since: scan_time.end, have_moved: true },
    };
    let counters = known.insert(counters);

    // The counters are known to have stood still only from the end of one scan to the start of a later scan.
    let unchanged_for = scan_time.start.saturating_duration_since(counters.since);
    if owners.is_empty() || unchanged_for >= failover {
        return Activity::SeemsIdle;
    }

    let names = list_owners(&owners);
    if counters.have_moved {
        Activity::Active(format!("the application renews its leases ({names})"))
    } else {
        Activity::Unknown(format!(
            "leases have an owner ({names}), which stays after a shutdown; group watch shows whether it runs"
        ))
    }
}

fn list_owners(owners: &BTreeSet<&str>) -> String {
    let shown: Vec<&str> = owners.iter().copied().take(OWNERS_SHOWN_MAX).collect();
    let mut names = shown.join(", ");
    if owners.len() > OWNERS_SHOWN_MAX {
        names += &format!(" and {} more", owners.len() - OWNERS_SHOWN_MAX);
    }
    names
}

#[cfg(test)]
mod tests {
    use milepost_positions::Position;

    use super::*;

    #[test]
    fn only_time_shows_whether_an_owner_runs() {
        let (start, mut last) = (Instant::now(), None);
        let mut at = |seconds, counter, owner: Option<&str>| {
            let owner = owner.map(str::to_owned);
            let lease = Lease {
                key: "a".to_owned(),
                position: Position::Never,
                counter,
                owner,
                pending: None,
                hash_keys: None,
            };
            let time = start + Duration::from_secs(seconds);
            judge(&mut last, &[lease], time..time, Duration::from_secs(10)).name()
        };
        let seen = [(0, 1), (9, 1), (10, 1), (11, 2), (20, 2), (21, 2)]
            .map(|(time, counter)| at(time, counter, Some("w")));
        assert_eq!(seen, ["unknown", "unknown", "seems-idle", "active", "active", "seems-idle"]);
        assert_eq!([at(22, 3, None), at(23, 4, Some("w"))], ["seems-idle", "active"]);
    }
}
