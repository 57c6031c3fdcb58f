//! Reads and describes the records that a skip passes in a Kafka partition.

use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};
use std::time::Duration;

use milepost_client::{ClientError, Cluster, Isolation, Reader, Record, TopicPartition};
use milepost_kafka_admin::LogFacts;
use milepost_kafka_admin::time::write_time;
use milepost_model::Offset;

use crate::decoding::{Decoder, Side};
use crate::documents::content::Content;
use crate::documents::record::Header;
use crate::{Error, Session};

/// How long one fetch waits for records.
const WAIT: Duration = Duration::from_millis(500);
/// How much of a key, a value or a header a plan shows, and how many headers.
const SHOWN_CHARS: usize = 400;
const SHOWN_HEADERS: usize = 20;

pub(super) fn no_record(offset: Offset, log: &LogFacts) -> String {
    format!(
        "there is no record at offset {offset} (the log is {} to {}); `milepost group peek` shows the next ones",
        log.start.offset, log.end.offset
    )
}

/// Describes a record in one line, with its key and value decoded and shortened.
pub(super) fn describe(session: &Session, record: &Record<'_>) -> String {
    let time = record.timestamp.map(|time| format!(" of {}", write_time(time))).unwrap_or_default();
    let mut decoder = Decoder::new(session);
    let mut show = |side: Side, bytes: Option<&[u8]>| {
        let decoded = decoder.decode(&record.partition.topic, side, bytes);
        bytes.map_or_else(
            || "null".to_owned(),
            |bytes| Content::new(bytes).with_decoded(&decoded).line(SHOWN_CHARS),
        )
    };
    let key = show(Side::Key, record.key);
    let value = show(Side::Value, record.value);
    let headers: Vec<String> = record
        .headers
        .take(SHOWN_HEADERS)
        .map(|header| format!(", header {}", Header::from(header).line(SHOWN_CHARS)))
        .collect();
    let headers = headers.concat();
    format!(
        "the record at offset {} in {}{time}: key {key}, value {value}{headers}",
        record.offset, record.partition
    )
}

/// A batch that no consumer can read.
pub(super) struct CorruptBatch {
    pub(super) offsets: Range<Offset>,
    pub(super) bytes: Vec<u8>,
}

/// Calls `take` for each record from the first offset on, until it breaks or the batch with the last offset
/// has ended. So `take` may get records beyond the range. If a corrupt batch comes first, the read ends there
/// and returns that batch.
pub(super) fn read(
    cluster: &mut Cluster,
    partition: &TopicPartition,
    offsets: Range<Offset>,
    isolation: Isolation,
    mut take: impl FnMut(&Record<'_>) -> Result<ControlFlow<()>, Error>,
) -> Result<Option<CorruptBatch>, Error> {
    let ends = BTreeMap::from([(partition.clone(), offsets.end)]);
    let mut reader = Reader::new(cluster.options(), isolation);
    reader.assign([(partition.clone(), offsets.start)]);
    while !reader.has_reached(&ends) {
        reader.check_progress(&ends)?;
        let polled = match reader.poll(cluster, WAIT) {
            Err(ClientError::Damaged { offset, end, bytes, .. }) => {
                return Ok(Some(CorruptBatch {
                    offsets: Offset(offset)..Offset(end),
                    bytes: bytes.to_vec(),
                }));
            }
            polled => polled?,
        };
        if let Some(moved) = polled.moved.first() {
            return Err(Error::Failed(format!(
                "{partition}: retention has just deleted the records before {}; make a new plan",
                moved.to
            )));
        }
        for fetched in polled.fetched {
            // The callback of `each` can return only the client's errors, so an error of `take` is kept here.
            let mut failure = None;
            let taken = fetched.each(|record| {
                Ok(take(record).unwrap_or_else(|error| {
                    failure = Some(error);
                    ControlFlow::Break(())
                }))
            });
            match taken {
                Ok(ControlFlow::Continue(())) => {}
                Ok(ControlFlow::Break(())) => return failure.map_or(Ok(None), Err),
                // The batch's checksum is right, but its producer has written records that cannot be decoded.
                Err(ClientError::Records { offset, .. }) => {
                    let batch = fetched.batches().find(|batch| batch.base_offset().0 == offset);
                    return Ok(batch.map(|batch| CorruptBatch {
                        offsets: batch.base_offset()..batch.next_offset(),
                        bytes: batch.bytes().to_vec(),
                    }));
                }
                Err(error) => return Err(error.into()),
            }
        }
    }
    Ok(None)
}
