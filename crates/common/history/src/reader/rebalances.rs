//! Joins the stored parts of one group's rebalances.

use std::collections::VecDeque;

use crate::format::rebalances::Part;
use crate::rebalance::{Rebalance, Took};

/// The most parts that a reader keeps, each counted with its members. It drops the oldest.
const WEIGHT_MAX: usize = 500_000;

#[derive(Clone, Debug, Default)]
pub(super) struct Parts {
    parts: VecDeque<Part>,
    weight: usize,
}

fn weight(part: &Part) -> usize {
    1 + part.rebalance.changes.as_ref().map_or(0, Vec::len)
}

impl Parts {
    pub(super) fn take(&mut self, part: Part) {
        if !part.rebalance.is_polled {
            self.drop_polled_copies(&part);
        }

        self.weight += weight(&part);
        self.parts.push_back(part);
        while self.weight > WEIGHT_MAX
            && let Some(oldest) = self.parts.pop_front()
        {
            self.weight -= weight(&oldest);
            if let Some(next) = self.parts.front_mut() {
                next.rebalance.follows_omitted = true;
            }
        }
    }

    pub(super) fn append(&mut self, other: Self) {
        for part in other.parts {
            self.take(part);
        }
    }

    /// When `__consumer_offsets` continues a polled history, it shows the last rebalances again.
    fn drop_polled_copies(&mut self, logged: &Part) {
        // Polls see the new members of a classic group before its one record is written.
        let is_whole = logged.began.is_none();
        let is_copy = |last: &mut Part| {
            let is_later = last.rebalance.time >= logged.rebalance.time;
            last.rebalance.is_polled && (is_later || (is_whole && last.rebalance.took == Took::Unfinished))
        };
        while let Some(copy) = self.parts.pop_back_if(is_copy) {
            self.weight -= weight(&copy);
        }
    }

    pub(super) fn join(self) -> Vec<Rebalance> {
        // A restarted recorder writes its last parts again, without their reasons. The sort is stable, so the
        // original stays.
        let mut parts = Vec::from(self.parts);
        parts.sort_by_key(|part| (part.rebalance.time, part.offset));
        parts.dedup_by_key(|part| (part.rebalance.time, part.offset));

        let mut joined: Vec<Part> = Vec::new();
        for part in parts {
            match joined.last_mut() {
                Some(last) if is_continued_by(last, &part) => {
                    last.began = part.began;
                    last.offset = part.offset;
                    extend(&mut last.rebalance, part.rebalance);
                }
                _ => joined.push(part),
            }
        }
        joined.into_iter().map(|part| part.rebalance).collect()
    }
}

fn is_continued_by(last: &Part, next: &Part) -> bool {
    // The records may show the end of a rebalance whose beginning only polls have stored.
    let is_taken_over = last.offset.is_none()
        && next.offset.is_some()
        && next.began.is_some_and(|began| began <= last.rebalance.time);
    last.rebalance.took == Took::Unfinished && (last.began == next.began || is_taken_over)
}

fn extend(rebalance: &mut Rebalance, next: Rebalance) {
    rebalance.took = next.took;
    rebalance.member_count = next.member_count;
    rebalance.follows_omitted |= next.follows_omitted;
    if let Some(changes) = next.changes {
        rebalance.changes.get_or_insert_default().extend(changes);
    }
}
