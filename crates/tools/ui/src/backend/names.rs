//! The names of clusters, which are the clusters and servers that a page shows.
//! They do not depend on the order of addresses, so links and roles stay valid.

use milepost_ops::Error;

use crate::model::WatchedCluster;

const NAME_CHARS_MAX: usize = 64;

/// Splits an operand `NAME=ADDRESS` into its two parts. An operand can also be an address alone.
pub(super) fn split_operand(operand: &str) -> Result<(Option<&str>, &str), Error> {
    let Some((name, address)) = operand.split_once('=') else { return Ok((None, operand)) };

    // A `=` after the scheme is a part of the address.
    if name.contains("://") {
        return Ok((None, operand));
    }
    if !is_valid(name) {
        return Err(Error::Usage(format!(
            "invalid name {name:?} for a cluster: use up to {NAME_CHARS_MAX} letters, digits, '.', '_' and '-'"
        )));
    }
    Ok((Some(name), address))
}

fn is_valid(name: &str) -> bool {
    (1..=NAME_CHARS_MAX).contains(&name.chars().count())
        && name.chars().all(|letter| letter.is_alphanumeric() || "._-".contains(letter))
}

/// Names the clusters of one profile. If `has_brokers` is set, the first cluster is the profile's own Kafka
/// cluster.
///
/// The Kafka cluster, or a profile's only address, gets the name of the profile. The only server of another
/// system gets `PROFILE-SYSTEM`. All other clusters keep their address as their name.
pub(super) fn name_after_profile(profile: &str, clusters: &mut [WatchedCluster], has_brokers: bool) {
    let systems: Vec<&str> = clusters.iter().map(|cluster| cluster.system).collect();
    for (index, cluster) in clusters.iter_mut().enumerate() {
        let is_own_cluster = index == 0 && has_brokers;
        let clusters_of_system = systems.iter().filter(|system| **system == cluster.system).count();
        if systems.len() == 1 || is_own_cluster {
            profile.clone_into(&mut cluster.name);
        } else if clusters_of_system == 1 {
            cluster.name = format!("{profile}-{}", cluster.system);
        }
    }
}

/// Replaces the characters that the label of a metric would have to escape, and refuses a name that two
/// clusters then have.
pub(super) fn sanitize_and_check(clusters: &mut [WatchedCluster]) -> Result<(), Error> {
    let needs_escape = |letter: char| letter.is_control() || "\"\\".contains(letter);
    for index in 0..clusters.len() {
        let name = clusters[index].name.replace(needs_escape, "_");
        if clusters[..index].iter().any(|earlier| earlier.name == name) {
            return Err(Error::Usage(format!(
                "two clusters have the name {name:?}; name each once, or write NAME=ADDRESS"
            )));
        }
        clusters[index].name = name;
    }
    Ok(())
}
