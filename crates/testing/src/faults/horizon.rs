//! Hides the later part of each log from a consumer, as if those records were not written yet.
//!
//! A test writes all its records at once, often in one batch. Its consumer could not otherwise catch up while records are still to come.

use std::collections::BTreeMap;

use milepost_model::{TopicId, TopicPartition};
use milepost_wire::RequestHeader;
use milepost_wire::messages::fetch::{FetchRequest, FetchResponse, PartitionData};

use super::frames;
use crate::Error;
use crate::inspect::{Answer, batches};

/// A horizon counts in quarters of each log.
const QUARTERS: i64 = 4;

/// The end of each log as the consumer sees it.
pub(crate) struct Horizon {
    visible_quarters: i64,
    logs: BTreeMap<TopicPartition, Log>,
}

struct Log {
    /// Where the consumer began.
    start: i64,
    /// The visible end. The first fetch after each move of the horizon decides it.
    end: Option<i64>,
    /// Whether the last answer had to leave records out.
    has_hidden_records: bool,
}

impl Horizon {
    pub(crate) fn new(visible_quarters: i64) -> Self {
        Self { visible_quarters, logs: BTreeMap::new() }
    }

    /// Shows the next quarter of each log, as if it had just been written.
    pub(crate) fn advance(&mut self) {
        self.visible_quarters += 1;
        for log in self.logs.values_mut() {
            log.end = None;
        }
    }

    /// Whether each log with new records has been fetched since the horizon last moved.
    pub(crate) fn is_fetched(&self) -> bool {
        self.logs.values().all(|log| log.end.is_some() || !log.has_hidden_records)
    }

    /// `select` gets each partition with records, by the name or id of its topic and its index. It returns those to shorten.
    pub(crate) fn change_answer(
        &mut self,
        header: &RequestHeader<'_>,
        request: &FetchRequest<'_>,
        answer: &mut Answer,
        mut select: impl FnMut((&str, TopicId, i32)) -> Result<Option<TopicPartition>, Error>,
    ) -> Result<(), Error> {
        let mut shortened = Vec::new();
        let mut response: FetchResponse<'_> = answer.decode()?;
        for (row, topic) in response.responses.iter_mut().enumerate() {
            let asked = request
                .topics
                .iter()
                .filter(|one| (one.topic, one.topic_id) == (topic.topic, topic.topic_id));
            for (column, data) in topic.partitions.iter_mut().enumerate() {
                let Some(first) = batches(data).next() else { continue };
                let Some(at) = select((topic.topic, topic.topic_id, data.partition_index))? else { continue };
                // A request in a session leaves out a partition that waits at the end of its log.
                let asked =
                    asked.clone().flat_map(|one| &one.partitions).find(|one| one.partition == at.partition.0);
                let from = asked.map_or(first.base_offset().0, |one| one.fetch_offset);
                let log =
                    self.logs.entry(at).or_insert(Log { start: from, end: None, has_hidden_records: true });
                let length = data.high_watermark - log.start;
                let visible = (length * self.visible_quarters + QUARTERS - 1) / QUARTERS;
                let end = log.end.get_or_insert(log.start + visible);
                shortened.push((
                    row,
                    column,
                    if from < *end { records_before(data, end)? } else { Vec::new() },
                ));
                log.has_hidden_records = *end < data.high_watermark;
                data.high_watermark = from.max(*end);
                data.last_stable_offset = data.last_stable_offset.min(data.high_watermark);
            }
        }
        for (row, column, records) in &shortened {
            response.responses[*row].partitions[*column].records = Some(records);
        }
        answer.frame = frames::encode(header, &response)?;
        Ok(())
    }
}

/// A batch in which compaction has left gaps stays whole, and moves the end.
fn records_before(data: &PartitionData<'_>, end: &mut i64) -> Result<Vec<u8>, Error> {
    let mut bytes = Vec::new();
    for batch in batches(data) {
        if batch.base_offset().0 >= *end {
            break;
        }
        if batch.next_offset().0 > *end && batch.record_count() - 1 == batch.last_offset_delta() {
            bytes.extend(frames::part_of_batch(&batch, batch.base_offset().0..*end)?);
        } else {
            bytes.extend(batch.bytes());
            *end = batch.next_offset().0.max(*end);
        }
    }
    Ok(bytes)
}
