//! Records for one partition that are not acknowledged yet, as one batch.

use milepost_batch::{BatchBuilder, BatchOptions, BatchView, Codec, Header, sequence_plus};
use milepost_model::{Offset, ProducerIdentity, Timestamp};

/// The maximum size of a record in a batch besides its key, value and headers.
const RECORD_OVERHEAD_BYTES: usize = 64;
/// The maximum size of a header besides its name and value.
const HEADER_OVERHEAD_BYTES: usize = 20;

/// A record to be written.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OutgoingRecord {
    /// Its timestamp.
    pub timestamp: Timestamp,
    /// Its key. `None` and an empty key are different.
    pub key: Option<Vec<u8>>,
    /// Its value. `None` and an empty value are different.
    pub value: Option<Vec<u8>>,
    /// Its headers, in order.
    pub headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
}

impl OutgoingRecord {
    /// The maximum size of the record in a batch.
    pub(super) fn size_bytes(&self) -> usize {
        let length = |bytes: &Option<Vec<u8>>| bytes.as_ref().map_or(0, Vec::len);
        let headers =
            self.headers.iter().map(|(key, value)| key.len() + length(value) + HEADER_OVERHEAD_BYTES);
        length(&self.key) + length(&self.value) + headers.sum::<usize>() + RECORD_OVERHEAD_BYTES
    }
}

/// The numbers by which a leader recognises a record of an idempotent producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Numbering {
    pub(super) producer: ProducerIdentity,
    pub(super) sequence: i32,
}

impl Numbering {
    /// Returns the numbers of the record that comes this many records later.
    pub(super) fn plus(self, records: usize) -> Self {
        let records = i32::try_from(records).expect("the buffer holds far fewer records");
        Self { sequence: sequence_plus(self.sequence, records), ..self }
    }
}

/// How a producer builds its batches.
#[derive(Clone, Copy, Debug)]
pub(super) struct Packing {
    pub(super) codec: Codec,
    /// The maximum size of a batch with several records, before compression.
    pub(super) bytes_max: usize,
}

/// A batch that still takes records.
#[derive(Debug)]
pub(super) struct OpenBatch {
    builder: BatchBuilder,
    numbering: Option<Numbering>,
}

impl OpenBatch {
    pub(super) fn new(codec: Codec, numbering: Option<Numbering>) -> Self {
        let options = BatchOptions {
            codec,
            producer: numbering.map(|numbering| numbering.producer),
            base_sequence: numbering.map(|numbering| numbering.sequence),
            ..BatchOptions::default()
        };
        Self { builder: BatchBuilder::new(options), numbering }
    }

    pub(super) fn records(&self) -> usize {
        self.builder.len()
    }

    pub(super) fn size_bytes(&self) -> usize {
        self.builder.size_bytes()
    }

    /// Adds a record, and returns whether it fits. The first record always does.
    pub(super) fn add(&mut self, record: &OutgoingRecord, bytes_max: usize) -> bool {
        let headers: Vec<Header<'_>> =
            record.headers.iter().map(|(key, value)| Header { key, value: value.as_deref() }).collect();
        self.add_fields(record.timestamp, record.key.as_deref(), record.value.as_deref(), &headers, bytes_max)
    }

    fn add_fields(
        &mut self,
        timestamp: Timestamp,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: &[Header<'_>],
        bytes_max: usize,
    ) -> bool {
        if !self.builder.is_empty()
            && self.builder.size_bytes_with(timestamp, key, value, headers) > bytes_max
        {
            return false;
        }
        self.builder.append(timestamp, key, value, headers).expect("a builder holds the largest record");
        true
    }

    /// Compresses the records.
    pub(super) fn close(self) -> ClosedBatch {
        let records = self.records();
        let plain_bytes = self.size_bytes();
        let mut bytes = self.builder.build(Offset::ZERO);
        bytes.shrink_to_fit();
        ClosedBatch { bytes, records, plain_bytes, numbering: self.numbering, is_in_doubt: false }
    }
}

/// A batch as it is sent. It is kept until it is acknowledged, so that it can be sent again.
#[derive(Debug)]
pub(super) struct ClosedBatch {
    pub(super) bytes: Vec<u8>,
    pub(super) records: usize,
    /// Its size before compression.
    pub(super) plain_bytes: usize,
    /// The numbers of its first record.
    pub(super) numbering: Option<Numbering>,
    /// Whether an earlier attempt may have stored it, or may still do so. A leader recognises only a batch
    /// with the same first and last sequence number.
    pub(super) is_in_doubt: bool,
}

impl ClosedBatch {
    /// Builds the records anew with these numbers, as batches of the allowed size.
    pub(super) fn repack(&self, packing: Packing, mut numbering: Option<Numbering>) -> Vec<Self> {
        const OWN: &str = "this producer has built the batch";
        let (view, _) = BatchView::parse(&self.bytes).expect(OWN);
        let records = view.records().expect(OWN);

        let mut batches = Vec::new();
        let mut open = OpenBatch::new(packing.codec, numbering);
        for record in records.iter() {
            let record = record.expect(OWN);
            let headers: Vec<Header<'_>> = record.headers.into_iter().collect();
            while !open.add_fields(record.timestamp, record.key, record.value, &headers, packing.bytes_max) {
                numbering = numbering.map(|numbering| numbering.plus(open.records()));
                batches.push(open.close());
                open = OpenBatch::new(packing.codec, numbering);
            }
        }
        batches.push(open.close());
        batches
    }
}
