//! Stores in the history of a Kafka group what an acknowledgement on the page accepts, and nothing else.

use std::ops::Range;

use milepost_client::TopicPartition;
use milepost_doctor::over_time::UNCERTAIN_START;
use milepost_doctor::{LOST_OFFSETS, OVERWRITTEN_MOVE};
use milepost_kafka_admin::TopicFilter;
use milepost_model::Offset;
use milepost_ops::recorded::acknowledge::{Accepts, acknowledge};

use super::setup::Subject;
use crate::Problem;
use crate::model::{Acknowledged, Check, Finding, SKIPPED, Skip};

/// Accepts what the findings in `shown` are about, which all have this rule. Returns a sentence for each skip
/// or offset. The history keeps nothing about most rules.
pub(super) fn store_in_history(
    subject: &Subject,
    rule: &str,
    shown: &Check,
    by: &Acknowledged,
) -> Result<Vec<String>, Problem> {
    let user = by.user.as_deref().unwrap_or("the page");
    let accept = |accepts: Accepts<'_>, topics: &[TopicFilter]| {
        Ok(acknowledge(accepts, &subject.session, &subject.name, topics, user, &by.reason)?)
    };
    let mut lanes: Vec<TopicFilter> = shown.findings.iter().filter_map(lane_filter).collect();

    match rule {
        SKIPPED => {
            accept(Accepts::SkipsIn(&Vec::from_iter(shown.skips.iter().filter_map(skipped_range))), &[])
        }
        LOST_OFFSETS => accept(Accepts::LostOffsetsIn(&shown.lost_partitions), &[]),
        OVERWRITTEN_MOVE => accept(Accepts::OverwrittenMoves, &lanes),
        _ => {
            // A finding about new partitions names a topic. The other findings of its rule name one
            // partition.
            lanes.retain(|lane| lane.partitions.is_empty());
            if rule != UNCERTAIN_START.id || lanes.is_empty() {
                return Ok(Vec::new());
            }
            accept(Accepts::NewPartitions, &lanes)
        }
    }
}

fn lane_filter(finding: &Finding) -> Option<TopicFilter> {
    finding.lane.as_deref()?.parse().ok()
}

fn skipped_range(skip: &Skip) -> Option<(TopicPartition, Range<Offset>)> {
    let TopicFilter { topic, partitions } = skip.lane.parse().ok()?;
    let from = Offset(skip.from.try_into().ok()?);
    let until = Offset(skip.until.try_into().ok()?);
    Some((TopicPartition::new(topic.as_str(), *partitions.first()?), from..until))
}
