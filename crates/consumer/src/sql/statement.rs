//! The SQL, which PostgreSQL and SQLite both accept.
//!
//! SQLite numbers `$` parameters in the order of their first use, so each statement uses them in ascending
//! order.

use self::Parameter::{Integer, Text};
use crate::Partition;
use crate::kafka::dispatch::{Advance, Chunk, Fingerprint};

/// A macro, because `concat!` takes no constant.
macro_rules! create_last_records {
    () => {
        "CREATE TABLE IF NOT EXISTS milepost_last_records (
    group_id      TEXT NOT NULL,
    topic         TEXT NOT NULL,
    partition_id  BIGINT NOT NULL,
    next_offset   BIGINT NOT NULL,
    record_offset BIGINT NOT NULL,
    checksum      BIGINT NOT NULL,
    PRIMARY KEY (group_id, topic, partition_id)
)"
    };
}

/// Creates the table of positions and the table of their last records, unless they exist. These are two
/// statements, so use the driver's method for a batch.
pub const CREATE_TABLE: &str = concat!(
    "CREATE TABLE IF NOT EXISTS milepost_offsets (
    group_id     TEXT NOT NULL,
    topic        TEXT NOT NULL,
    partition_id BIGINT NOT NULL,
    next_offset  BIGINT CHECK (next_offset >= 0),
    claim        BIGINT NOT NULL DEFAULT 0,
    PRIMARY KEY (group_id, topic, partition_id)
);
",
    create_last_records!()
);

/// The second statement of [`CREATE_TABLE`], for a migration of a database that has only the positions.
pub const CREATE_LAST_RECORDS: &str = create_last_records!();

/// Makes the consumer the owner of a row, by raising the counter `claim`. The database then refuses the
/// writes of earlier owners.
const CLAIM: &str = "INSERT INTO milepost_offsets (group_id, topic, partition_id, claim) VALUES ($1, $2, $3, 1) \
    ON CONFLICT (group_id, topic, partition_id) DO UPDATE SET claim = milepost_offsets.claim + 1 \
    RETURNING claim, next_offset";

/// Writes a new offset if the row still has the expected claim and offset. The expected offset is NULL before
/// the first write.
const ADVANCE: &str = "UPDATE milepost_offsets SET next_offset = $1 \
    WHERE group_id = $2 AND topic = $3 AND partition_id = $4 AND claim = $5 AND next_offset IS NOT DISTINCT FROM $6 \
    RETURNING claim, next_offset";

/// A last record counts only for the position with which it was stored. An operator or an older consumer may
/// have moved that since.
const READ_LAST_RECORD: &str = "SELECT record_offset, checksum FROM milepost_last_records \
    WHERE group_id = $1 AND topic = $2 AND partition_id = $3 AND next_offset = $4";

const WRITE_LAST_RECORD: &str = "INSERT INTO milepost_last_records \
    (group_id, topic, partition_id, next_offset, record_offset, checksum) VALUES ($1, $2, $3, $4, $5, $6) \
    ON CONFLICT (group_id, topic, partition_id) DO UPDATE \
    SET next_offset = excluded.next_offset, record_offset = excluded.record_offset, checksum = excluded.checksum \
    RETURNING record_offset, checksum";

/// Keeps the last record for a position that has passed only the markers of transactions.
const KEEP_LAST_RECORD: &str = "UPDATE milepost_last_records SET next_offset = $1 \
    WHERE group_id = $2 AND topic = $3 AND partition_id = $4 AND next_offset = $5 \
    RETURNING record_offset, checksum";

/// The value of a parameter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Parameter<'a> {
    /// A `TEXT`.
    Text(&'a str),
    /// A `BIGINT`, or `NULL`.
    Integer(Option<i64>),
}

/// A statement for any driver. It returns at most one row, of a `BIGINT` and a `BIGINT` that may be `NULL`.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Statement<'a> {
    /// The text, with parameters from `$1` on.
    pub text: &'static str,
    /// The parameters in their order.
    pub parameters: Vec<Parameter<'a>>,
}

impl<'a> Statement<'a> {
    /// Builds the statement that reads or writes the last record before `next_offset`, which the chunk has
    /// found or written.
    pub(super) fn for_last_record(group: &'a str, chunk: &'a Chunk, next_offset: Option<i64>) -> Self {
        let group = Text(group);
        let topic = Text(chunk.lease.partition.topic());
        let index = Integer(Some(chunk.lease.partition.index().into()));
        let next_offset = Integer(next_offset);
        let Some(advance) = chunk.advance else {
            return Self { text: READ_LAST_RECORD, parameters: vec![group, topic, index, next_offset] };
        };
        let Some(last) = chunk.records.last() else {
            let old_offset = Integer(advance.expected.next_offset);
            return Self {
                text: KEEP_LAST_RECORD,
                parameters: vec![next_offset, group, topic, index, old_offset],
            };
        };

        let Fingerprint { offset, checksum } = Fingerprint::new(&*last.message);
        Self {
            text: WRITE_LAST_RECORD,
            parameters: vec![
                group,
                topic,
                index,
                next_offset,
                Integer(Some(offset)),
                Integer(Some(checksum)),
            ],
        }
    }

    /// Builds the statement that advances the row of a partition, or that claims the row if there is no
    /// `advance`.
    pub(super) fn new(group: &'a str, partition: &'a Partition, advance: Option<Advance>) -> Self {
        let group = Text(group);
        let topic = Text(partition.topic());
        let index = Integer(Some(partition.index().into()));
        let Some(advance) = advance else {
            return Self { text: CLAIM, parameters: vec![group, topic, index] };
        };

        let new_offset = Integer(Some(advance.next_offset));
        let expected_claim = Integer(Some(advance.expected.claim));
        let expected_offset = Integer(advance.expected.next_offset);
        Self {
            text: ADVANCE,
            parameters: vec![new_offset, group, topic, index, expected_claim, expected_offset],
        }
    }
}
