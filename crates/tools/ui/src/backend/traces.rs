//! What a group has done with its records, as `milepost trace` answers it.

use std::collections::BTreeMap;

use milepost_kafka_admin::{GroupFacts, TopicFilter};
use milepost_model::{Offset, Timestamp};
use milepost_ops::documents::trace::Outcome;
use milepost_ops::inspect::trace::{self, Criteria, Query, SEARCHED_RECORDS, SearchQuery, Sought};
use milepost_ops::monitor::lane_name;
use milepost_ops::recorded::tracks::Recorded;
use milepost_ops::select::Selection;

use super::records::permitted_lane;
use super::setup::Subject;
use crate::model::Passed;
use crate::query::parse_offset;
use crate::{Problem, RecordPart, RecordPermit, Search, Traced};

/// The most ranges of one partition that a story has.
const PASSED_RANGES_MAX: usize = 100;

/// Returns for each partition the ranges before the committed offset of which the history knows something.
pub(super) fn passed_ranges(recorded: &Recorded, group: &GroupFacts) -> BTreeMap<String, Vec<Passed>> {
    let readable =
        group.partitions.iter().filter_map(|facts| Some((facts.partition.clone(), facts.log.clone().ok()?)));
    let mut by_lane = BTreeMap::new();
    for (partition, track) in recorded.tracks(group, &readable.collect()) {
        let mut ranges: Vec<Passed> = Vec::new();
        for (offsets, answer) in track.answers_before_offset(PASSED_RANGES_MAX) {
            let offsets = offsets.start.0.unsigned_abs()..offsets.end.0.unsigned_abs();
            let outcome = Outcome::from(&answer);
            match ranges.last_mut() {
                Some(last) if last.outcome == outcome => last.offsets.end = offsets.end,
                _ => ranges.push(Passed { offsets, outcome }),
            }
        }
        ranges.retain(|range| range.outcome == Outcome::Committed || range.outcome.is_miss());
        by_lane.insert(lane_name(&partition), ranges);
    }
    by_lane
}

/// Traces the record with an offset in a partition, or the records with some content in a topic.
pub(super) fn trace(
    group: &GroupFacts,
    subject: &Subject,
    permit: &RecordPermit,
    search: Search<'_>,
) -> Result<Traced, Problem> {
    let topic = permitted_lane(subject, permit, search.lane)?;
    if !group.topics().contains(topic.topic.as_str()) {
        return Err(Problem::new(format!(
            "the group does not read {:?}; choose one of its topics",
            topic.topic
        )));
    }

    let sought = sought(&topic, search, subject.session.clock.now())?;
    let query = Query { topic, sought, selection: Selection::named(&subject.name) };
    let (document, _) = trace::trace(&subject.session, &query)?;
    Ok(Traced { document, notes: subject.notes.take() })
}

fn sought(topic: &TopicFilter, search: Search<'_>, now: Timestamp) -> Result<Sought, Problem> {
    if !topic.partitions.is_empty() {
        return Ok(Sought::Offset(Offset(parse_offset(search.text).map_err(Problem::invalid)?)));
    }
    let since = now.plus_ms(-search.span_ms);
    let mut criteria = Criteria::default();
    match search.part {
        RecordPart::Key => criteria.key = Some(search.text.to_owned()),
        RecordPart::Header => criteria.headers.push(search.text.parse().map_err(Problem::invalid)?),
        RecordPart::Value => criteria.value = Some(search.text.to_owned()),
    }
    Ok(Sought::Content(SearchQuery { criteria, since, until: None, limit: SEARCHED_RECORDS }))
}
