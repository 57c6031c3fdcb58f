//! Hides the second half of each log from a consumer, as if those records were not written yet.
//!
//! A test writes all its records at once, often in one batch. Its consumer could not otherwise catch up while records are still to come.

use std::collections::BTreeMap;

use milepost_batch::{BatchBuilder, BatchOptions, BatchView, stamp};
use milepost_model::{TopicId, TopicPartition};
use milepost_wire::RequestHeader;
use milepost_wire::messages::fetch::{FetchRequest, FetchResponse, PartitionData};

use super::frames;
use crate::Error;
use crate::inspect::{Answer, batches};

/// The end of each log as the consumer sees it.
#[derive(Default)]
pub(crate) struct Horizon(BTreeMap<TopicPartition, i64>);

impl Horizon {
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
                let end = self.0.entry(at).or_insert_with(|| from.midpoint(data.high_watermark + 1));
                shortened.push((
                    row,
                    column,
                    if from < *end { records_before(data, end)? } else { Vec::new() },
                ));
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
            bytes.extend(cut(&batch, *end)?);
        } else {
            bytes.extend(batch.bytes());
            *end = batch.next_offset().0.max(*end);
        }
    }
    Ok(bytes)
}

fn cut(batch: &BatchView<'_>, end: i64) -> Result<Vec<u8>, Error> {
    let mut builder = BatchBuilder::new(BatchOptions {
        timestamp_type: batch.timestamp_type(),
        producer: batch.producer(),
        base_sequence: batch.base_sequence(),
        transactional: batch.is_transactional(),
        ..BatchOptions::default()
    });
    for record in &batch.records().map_err(Error::failed)? {
        let record = record.map_err(Error::failed)?;
        if record.offset.0 < end {
            let headers: Vec<_> = record.headers.collect();
            builder.append(record.timestamp, record.key, record.value, &headers).map_err(Error::failed)?;
        }
    }
    let mut bytes = builder.build(batch.base_offset());
    stamp(&mut bytes, batch.base_offset(), batch.leader_epoch());
    Ok(bytes)
}
