//! When to look at which group. Groups of both protocols share it.

use std::collections::BTreeSet;
use std::sync::Arc;

use hashbrown::HashMap;
use milepost_model::{Instant, KeyedHash};

/// One time for each group that has a deadline. It may be too early, which does no harm, but never too late.
#[derive(Debug)]
pub(crate) struct Schedule {
    order: BTreeSet<(Instant, Arc<str>)>,
    times: HashMap<Arc<str>, Instant, KeyedHash>,
}

impl Schedule {
    pub(crate) fn new(hash: KeyedHash) -> Self {
        Self { order: BTreeSet::new(), times: HashMap::with_hasher(hash) }
    }

    /// Lets a group come up at this time at the latest.
    pub(crate) fn add(&mut self, group_id: &Arc<str>, at: Instant) {
        let known = self.times.get(group_id).copied();
        if known.is_some_and(|known| known <= at) {
            return;
        }
        if let Some(known) = known {
            self.order.remove(&(known, Arc::clone(group_id)));
        }
        self.times.insert(Arc::clone(group_id), at);
        self.order.insert((at, Arc::clone(group_id)));
    }

    /// When the next group comes up.
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.order.first().map(|(at, _)| *at)
    }

    /// Removes the next group whose time has come.
    pub(crate) fn pop_due(&mut self, now: Instant) -> Option<Arc<str>> {
        if self.next_deadline()? > now {
            return None;
        }
        let (_, group_id) = self.order.pop_first()?;
        self.times.remove(&group_id);
        Some(group_id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_earliest_time_of_a_group_counts() {
        let mut schedule = Schedule::new(KeyedHash::new(1));
        let [first, other]: [Arc<str>; 2] = ["one".into(), "other".into()];
        for (group_id, at) in [(&first, 30), (&other, 20), (&first, 10), (&first, 40)] {
            schedule.add(group_id, Instant(at));
        }
        assert_eq!((schedule.next_deadline(), schedule.pop_due(Instant(9))), (Some(Instant(10)), None));
        assert_eq!(schedule.pop_due(Instant(50)), Some(first));
        assert_eq!(schedule.pop_due(Instant(50)), Some(other));
        assert_eq!((schedule.next_deadline(), schedule.pop_due(Instant(50))), (None, None));
    }
}
