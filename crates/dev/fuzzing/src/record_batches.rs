//! Record batches with every codec, as they come from clients, segment files and Kafka's folders.

use milepost_batch::{
    AppendRules, BatchView, Codec, KeyRule, RecordsSummary, TimestampRange, TimestampType, recompress,
    set_max_timestamp, validate_client_batch_within,
};
use milepost_model::Timestamp;

use crate::{Memory, Target};

/// The most bytes that the records of one batch may decompress to here.
const BUDGET_BYTES: usize = 256 << 10;
/// The estimated time for a summary, which bounds its memory too.
const SUMMARY_BUDGET_NS: usize = 200_000;
const TIME: Timestamp = Timestamp(1_750_000_000_000);

pub(crate) const TARGET: Target = Target {
    name: "record_batches",
    parse,
    // Decompressed records are there twice while they grow, and zstd has windows and tables of its own.
    memory: Memory { fixed_bytes: 16 << 20, per_input_byte: 40 },
    mutations: 4000,
};

fn parse(input: &[u8]) {
    let mut rest = input;
    while let Ok((batch, after)) = BatchView::parse(rest) {
        rest = after;
        parse_batch(&batch);
        // A mutated batch has a wrong checksum, and a valid one gets further.
        let mut valid = batch.bytes().to_vec();
        set_max_timestamp(&mut valid, batch.max_timestamp());
        if let Ok((batch, _)) = BatchView::parse(&valid) {
            parse_batch(&batch);
        }
    }
}

fn parse_batch(batch: &BatchView<'_>) {
    let rules = AppendRules {
        max_message_bytes: 1 << 20,
        keys: KeyRule::Required,
        timestamp_type: TimestampType::CreateTime,
        timestamps: TimestampRange::default(),
        now: TIME,
    };
    let valid = validate_client_batch_within(batch, &rules, &mut { BUDGET_BYTES });
    let summary = RecordsSummary::within_budget(batch, &mut { SUMMARY_BUDGET_NS });
    if let Some(accepted) = summary.and_then(|summary| summary.validate(batch, &rules, BUDGET_BYTES)) {
        assert_eq!(valid, Ok(accepted), "a summary accepts only what the whole check accepts");
    }
    let Ok(records) = batch.records_within(&mut { BUDGET_BYTES }) else { return };
    let headers = records.iter().map_while(Result::ok).map(|record| record.headers.count()).sum::<usize>();
    assert!(headers <= records.size_bytes(), "each header has at least two bytes");
    // It reads the records again, which fit by now.
    let _ = batch.control_type();
    let again = recompress(batch, Codec::None.into()).expect("the records were just decompressed");
    assert_eq!(BatchView::parse(&again).map(|(batch, _)| batch.record_count()), Ok(batch.record_count()));
}
