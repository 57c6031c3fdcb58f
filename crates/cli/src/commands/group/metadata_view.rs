//! The metadata that known programs commit with an offset, in a few words.

use milepost_kafka_admin::target::write_time;
use milepost_model::Timestamp;

use crate::documents::group_describe::Decoded;

/// Summarizes decoded metadata for the column METADATA-DECODED.
pub(super) fn summary(decoded: &Decoded) -> String {
    match decoded {
        Decoded::ParallelConsumer { done, map_end, remaining, beyond_log_end, .. } => {
            let done = format!("parallel consumer: {done} processed after the offset");
            match (remaining, beyond_log_end) {
                (Some(remaining), _) => format!("{done}, {remaining} not processed"),
                (None, Some(true)) => format!("{done}, in a log that reached offset {map_end}"),
                (None, _) => done,
            }
        }
        Decoded::Streams { partition_time, processors, .. } => {
            let time =
                partition_time.map_or_else(|| "none yet".to_owned(), |time| write_time(Timestamp(time)));
            let processors = match processors.len() {
                0 => String::new(),
                count => format!(", {count} processors"),
            };
            format!("Kafka Streams: partition time {time}{processors}")
        }
        Decoded::CopyOfTable { table } => format!("copy of the position in the table {table}"),
    }
}
