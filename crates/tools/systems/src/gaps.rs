//! What a check must remember for the next one: the sources from which a reader has missed changes.

use std::collections::BTreeMap;

use milepost_model::Timestamp;
use milepost_positions::Listing;
use milepost_positions::rules::Finding;
use serde::{Deserialize, Serialize};

/// A gap is reported for this long after its end, as a recorded loss is.
const AGE_MS_MAX: i64 = 7 * 86_400_000;
/// The most gaps that are remembered. A subscription lists at most as many tables.
const GAPS_MAX: usize = 20_000;

/// The gaps that checks have seen, by reader and source.
pub type SeenGaps = BTreeMap<String, Gap>;

/// A time in which a reader got no changes from one source, such as a table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gap {
    /// When a check last saw that changes were missed.
    pub seen_ms: i64,
    /// The position of the reader's last copy of the source. A later copy ends the gap.
    pub copied_at: Option<String>,
}

/// Updates `seen` with a thorough look, and reports the gaps that have ended without a new copy.
#[cfg_attr(not(feature = "postgres"), allow(unused_variables, reason = "only PostgreSQL has such gaps"))]
pub fn follow_gaps(seen: &mut SeenGaps, listings: &[Listing], now: Timestamp) -> Vec<Finding> {
    seen.retain(|_, gap| now.0.saturating_sub(gap.seen_ms) < AGE_MS_MAX);

    #[cfg(feature = "postgres")]
    let findings = crate::postgres::missed_rows::follow(seen, listings, now);
    #[cfg(not(feature = "postgres"))]
    let findings = Vec::new();

    if seen.len() > GAPS_MAX {
        let mut newest_first = Vec::from_iter(std::mem::take(seen));
        newest_first.sort_by_key(|(_, gap)| std::cmp::Reverse(gap.seen_ms));
        seen.extend(newest_first.into_iter().take(GAPS_MAX));
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_gaps_are_forgotten() {
        let gap = |seen_ms: i64| (seen_ms.to_string(), Gap { seen_ms, copied_at: None });
        let mut seen: SeenGaps = (0..=20_000).map(gap).collect();
        follow_gaps(&mut seen, &[], Timestamp(20_000));
        assert!(seen.len() == GAPS_MAX && !seen.contains_key("0"));
        follow_gaps(&mut seen, &[], Timestamp(AGE_MS_MAX + 19_999));
        assert_eq!(seen, [gap(20_000)].into());
    }
}
