//! Finds the Kafka Streams applications that a rewind, or more partitions of their input, would break.
//!
//! Kafka Streams gives its repartition and changelog topics as many partitions as their input has. If the two
//! numbers differ later, the application stops at each start.

use std::collections::{BTreeMap, BTreeSet};

use milepost_client::{ClientError, Cluster, topics};
use milepost_history::is_repartition_topic;
use milepost_kafka_admin::collect;
use milepost_kafka_admin::shown_name;
use milepost_kafka_admin::snapshot::may_hide_topics;

use crate::select::Selection;

const CHANGELOG_SUFFIX: &str = "-changelog";
const INTERNAL_SUFFIXES: [&str; 2] = ["-repartition", CHANGELOG_SUFFIX];

/// Returns those of these applications that have a changelog topic, or may have one that this user cannot
/// see.
pub(crate) fn may_have_state(
    cluster: &mut Cluster,
    mut applications: BTreeSet<String>,
) -> Result<BTreeSet<String>, ClientError> {
    if applications.is_empty() || may_hide_topics(cluster)? {
        return Ok(applications);
    }
    let topics = topics::list(cluster)?;
    let changelogs = topics.iter().filter(|topic| topic.name.ends_with(CHANGELOG_SUFFIX));
    let owners: BTreeSet<&str> = changelogs.flat_map(|topic| possible_owners(&topic.name)).collect();
    applications.retain(|application| owners.contains(application.as_str()));
    Ok(applications)
}

/// Returns the applications with internal topics that read a topic, each with a sentence about its failure.
///
/// # Errors
/// If the cluster does not answer.
pub fn broken_by_growth(cluster: &mut Cluster, topic: &str) -> Result<BTreeMap<String, String>, ClientError> {
    let mut internal_topics: Vec<String> =
        topics::list(cluster)?.into_iter().map(|topic| topic.name).collect();
    internal_topics.retain(|name| INTERNAL_SUFFIXES.iter().any(|suffix| name.ends_with(suffix)));
    if internal_topics.is_empty() {
        return Ok(BTreeMap::new());
    }

    // The callers list the groups too, and report a broker that does not answer.
    let (groups, _) = Selection::default().names_or_all(cluster)?;
    let possible: BTreeSet<&str> = internal_topics.iter().flat_map(|name| possible_owners(name)).collect();
    let names: Vec<&str> = groups.iter().map(String::as_str).filter(|name| possible.contains(name)).collect();

    let mut applications = BTreeSet::new();
    let mut readers = BTreeSet::new();
    collect::in_parts(
        cluster,
        &names,
        |error| error,
        |_, part| {
            for group in part.groups {
                let read_topics = group.topics();
                if read_topics.contains(topic) {
                    readers.insert(group.group.clone());
                }
                // A reset by another tool removes the metadata by which a stopped application is recognised.
                if group.is_streams()
                    || read_topics.iter().any(|read| is_repartition_topic(&group.group, read))
                {
                    applications.insert(group.group.clone());
                }
            }
            Ok(())
        },
    )?;

    let mut broken = BTreeMap::new();
    for internal_topic in &internal_topics {
        if let Some(application) = owner(internal_topic, &applications)
            && readers.contains(application)
        {
            let sentence = format!(
                "{} is a Kafka Streams application with internal topics, such as {internal_topic}; if {topic} feeds one, \
                 it will fail until it is reset with kafka-streams-application-reset",
                shown_name(application)
            );
            broken.insert(application.to_owned(), sentence);
        }
    }
    Ok(broken)
}

/// Returns the application ids after which an internal topic may be named, the longest first.
fn possible_owners(internal_topic: &str) -> impl Iterator<Item = &str> {
    internal_topic.rmatch_indices('-').map(|(index, _)| &internal_topic[..index]).skip(1)
}

/// The longest name counts: `shop-eu-totals-changelog` belongs to `shop-eu`, and not to `shop`.
fn owner<'a>(internal_topic: &'a str, applications: &BTreeSet<String>) -> Option<&'a str> {
    possible_owners(internal_topic).find(|name| applications.contains(*name))
}
