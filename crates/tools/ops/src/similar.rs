//! Finds the groups that a mistyped name may mean.

use milepost_client::groups::{self, ListFilter};
use milepost_client::{ClientError, Cluster};
use milepost_kafka_admin::{Reason, few, shown_name};

use crate::Session;

/// The Jaro-Winkler similarity from which a name may be meant.
const SIMILAR_ENOUGH: f64 = 0.85;

/// Returns the error for a group that does not exist, with the names of similar groups.
pub(crate) fn no_group(session: &Session, cluster: &mut Cluster, group: &str) -> Result<Reason, ClientError> {
    let listed = groups::list(cluster, &ListFilter::default())?;
    // A person who may see less than the login does must not learn the names of other groups.
    let similar = if session.identity.is_confined {
        Vec::new()
    } else {
        similar(group, listed.groups.keys().map(String::as_str))
    };
    let similar = if similar.is_empty() { String::new() } else { format!("; similar: {}", few(similar)) };
    Ok(Reason::other(format!(
        "{}: the group does not exist{similar}; if its offsets have expired or were deleted, use group undo",
        shown_name(group)
    )))
}

/// Returns those of `names` that are similar to `name`, the most similar first.
pub(crate) fn similar<'a>(name: &str, names: impl Iterator<Item = &'a str>) -> Vec<&'a str> {
    let scored = names.map(|other| (strsim::jaro_winkler(name, other), other));
    let mut found: Vec<(f64, &str)> = scored.filter(|(score, _)| *score >= SIMILAR_ENOUGH).collect();
    found.sort_by(|left, right| right.0.total_cmp(&left.0));
    found.into_iter().map(|(_, name)| name).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_most_similar_name_comes_first() {
        let names = ["audit", "billing", "billing-eu", "shipping"];
        assert_eq!(similar("biling", names.into_iter()), ["billing", "billing-eu"]);
        assert!(similar("x", names.into_iter()).is_empty());
    }
}
