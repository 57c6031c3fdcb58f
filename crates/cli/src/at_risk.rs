//! Shows who may lose unread records or state, before a command deletes any records.

use std::collections::BTreeSet;

use milepost_client::{ClientError, Cluster, topics};
use milepost_kafka_admin::plan::removal::Removal;
use milepost_kafka_admin::{Reason, few, shown_name};
use milepost_model::Timestamp;
use milepost_ops::inspect::at_risk::{self, AtRisk, Doomed, GroupAtRisk};
use milepost_ops::{Error, Session};

use crate::failure::{Failure, say, say_above};
use crate::report;
use crate::table::{Cell, Column, Surface};

const COLUMNS: &[Column<GroupAtRisk>] = &[
    Column::new("GROUP", |row| shown_name(&row.group).into_owned().into()),
    Column::new("TOPIC", |row| row.topic.as_str().into()),
    Column::new("MEMBERS", |row| Cell::or_dash(row.members.as_ref())),
    Column::new("LAG", |row| Cell::or_dash(row.lag.as_ref())),
    Column::new("LOSES-UP-TO", |row| {
        row.loses.map_or("unknown".to_owned(), |count| count.to_string()).into()
    }),
];

/// Prints the possible losses on standard error, and returns sentences about them that can precede a
/// question. The result is empty if there are none.
pub(crate) fn show(
    session: &Session,
    cluster: &mut Cluster,
    topics: &[String],
    removal: Removal,
) -> Result<String, Failure> {
    let AtRisk { groups, gap } = find(session, cluster, topics, removal)?;
    let mut sentences = String::new();

    if !groups.is_empty() {
        let table = report::table(COLUMNS, &groups, Surface::for_stderr());
        say_above(heading(removal), table.trim_end());
        let names: BTreeSet<&str> = groups.iter().map(|row| row.group.as_str()).collect();
        sentences += &format!("{} may lose unread records. ", few(names));
    }

    let compacted =
        if removal == Removal::Compaction { BTreeSet::new() } else { known_as_compacted(cluster, topics)? };
    let mut has_state = false;
    for topic in topics {
        let loss = match loss_of_state(topic) {
            Some(loss) => loss,
            None if compacted.contains(topic) => {
                "is compacted, so it may hold state that its readers load from the start, whatever they have committed"
            }
            None => continue,
        };
        has_state = true;
        if removal == Removal::Compaction {
            say(&format!(
                "{topic} holds state; compaction keeps the last value of each key, but removes earlier values and tombstones"
            ));
        } else {
            say(&format!("WARNING: {topic} {loss}"));
            sentences += &format!("The state in {topic} may be lost. ");
        }
    }

    if let Some(gap) = gap {
        say(&format!("WARNING: cannot check every group for unread records: {gap}"));
    } else if groups.is_empty() && !has_state {
        say(
            "no group that you may describe loses unread records now; readers without a group were not checked",
        );
    }
    Ok(sentences)
}

fn find(
    session: &Session,
    cluster: &mut Cluster,
    topics: &[String],
    removal: Removal,
) -> Result<AtRisk, Failure> {
    let doomed = match removal {
        Removal::OlderThan(age_ms) => {
            Doomed::Before(Timestamp(cluster.clock().now().0.saturating_sub(age_ms).max(0)))
        }
        Removal::BySize(kept_count) => Doomed::AllButLast(kept_count),
        Removal::Compaction | Removal::Any => Doomed::AllButLast(0),
    };
    cluster.reuse_metadata();
    let found = at_risk::find(session, cluster, topics, doomed);
    cluster.stop_reusing_metadata();
    match found {
        Ok(found) => Ok(found),
        Err(error @ Error::Stopped) => Err(error.into()),
        // The change needs no permission on groups, and must also work while their coordinators are down.
        Err(error) => Ok(AtRisk { groups: Vec::new(), gap: Some(Reason::other(error.to_string())) }),
    }
}

fn known_as_compacted(cluster: &mut Cluster, names: &[String]) -> Result<BTreeSet<String>, Failure> {
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    // A deletion needs no permission on the settings, and the all-clear is only about groups.
    let by_topic = match topics::settings_of_topics(cluster, &names) {
        Ok(by_topic) => by_topic,
        Err(error @ ClientError::Stopped) => return Err(error.into()),
        Err(_) => return Ok(BTreeSet::new()),
    };

    let mut compacted = BTreeSet::new();
    for (topic, settings) in by_topic {
        let Ok(settings) = settings else { continue };
        if settings.get("cleanup.policy").is_some_and(|policies| policies.contains("compact")) {
            compacted.insert(topic);
        }
    }
    Ok(compacted)
}

const fn heading(removal: Removal) -> &'static str {
    match removal {
        Removal::Compaction => {
            "WARNING: these groups may lose unread records: tombstones, those without a key, and those whose key has a later one:"
        }
        Removal::BySize(_) => "WARNING: these groups may lose unread records, if those are large enough:",
        Removal::OlderThan(_) | Removal::Any => {
            "WARNING: these groups may lose records that they have not read:"
        }
    }
}

/// Says what is lost with the records of a topic that holds state. No group reads such a topic, so no lag
/// shows the loss. The words follow the topic's name.
fn loss_of_state(topic: &str) -> Option<&'static str> {
    match topic {
        "__consumer_offsets" => Some("holds the committed offsets; every group may lose its offsets"),
        "__transaction_state" => {
            Some("holds the transactions; open ones may never end, and then block read_committed consumers")
        }
        "__share_group_state" => {
            Some("holds the progress of share groups; every share group may lose its acknowledgements")
        }
        "__remote_log_metadata" => {
            Some("holds the list of segments in tiered storage; their records may become unreadable")
        }
        name if name.ends_with("-changelog") => Some(
            "is named like a changelog of Kafka Streams; its application may lose the only durable copy of a state store",
        ),
        _ => None,
    }
}
