//! The first round trips of every change of Kafka's groups.

use std::thread;

use milepost_client::{Cluster, topics};
use milepost_kafka_admin::collect::{self, Gathered, Needs};
use milepost_kafka_admin::offsets_topic::TOPIC;
use milepost_kafka_admin::reading::Reading;
use milepost_kafka_admin::{GroupFacts, NameMap};

use crate::recorded::tracks;
use crate::{Error, Session};

/// Says which partitions the groups of a change read.
#[derive(Default)]
pub(super) enum Reads {
    /// Each group reads what its members or its history show.
    #[default]
    Own,
    /// The plan has found that out for its single group.
    Known(Reading),
    /// A copy reads what its source in the same cluster does, under these names.
    Like(Box<GroupFacts>, NameMap),
}

/// Returns the topics with the past of groups. The check of a plan reads `__consumer_offsets` on any cluster.
pub(super) fn history_topics(session: &Session, cluster: &mut Cluster) -> Result<Vec<&'static str>, Error> {
    let topics = tracks::topics_to_locate(session, cluster)?;
    Ok(if topics.is_empty() { vec![TOPIC] } else { topics })
}

/// Connects, and finds the coordinators and leaders of what the request names.
pub(super) fn connect<'a>(
    session: &Session,
    groups: &[&str],
    topics: impl IntoIterator<Item = &'a str>,
) -> Result<Cluster, Error> {
    let mut cluster = session.connect()?;
    let mut located: Vec<&str> = topics.into_iter().collect();
    located.extend(history_topics(session, &mut cluster)?);
    cluster.locate(groups, &located)?;
    Ok(cluster)
}

/// Gathers the facts for the plans. The check that follows needs the broker's settings, so they come along.
pub(crate) fn gather(cluster: &mut Cluster, needs: &Needs<'_>) -> Result<Gathered, Error> {
    let brokers = cluster.metadata(Some(&[]))?.brokers;
    thread::scope(|scope| {
        let settings = cluster.spawn(scope, |cluster| topics::settings_of_a_broker(cluster, &brokers));
        let gathered = collect::gather(cluster, needs)?;
        // The cluster keeps the answer for this plan, and the step that needs it reports a refusal.
        drop(settings.join());
        Ok(gathered)
    })
}

/// Connects, and gathers one group with the logs of its own topics and of these.
pub(super) fn one_group(
    session: &Session,
    name: &str,
    topics: &[&str],
) -> Result<(Cluster, Gathered), Error> {
    let mut cluster = connect(session, &[name], topics.iter().copied())?;
    let topics = topics.iter().map(|topic| (*topic).to_owned()).collect();
    let gathered = gather(&mut cluster, &Needs { groups: &[name], topics, time: None })?;
    Ok((cluster, gathered))
}
