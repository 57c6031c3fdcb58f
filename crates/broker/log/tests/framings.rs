//! Compressed batches that some consumers cannot read are refused, or stored in the usual framing.

use milepost_batch::{BatchView, Codec, HEADER_BYTES, InvalidBatch, RecordsSummary, set_max_timestamp};
use milepost_engine::MemoryDisk;
use milepost_log::{AppendError, FirstBatch, IsolationLevel, PartitionConfig};
use milepost_model::{Offset, Timestamp};

use crate::support::*;

const SKIPPABLE_FRAME: [u8; 9] = [0x50, 0x2a, 0x4d, 0x18, 1, 0, 0, 0, 7];

fn plain() -> Vec<u8> {
    batch(&[b"first", b"second"])
}

/// The batch with these bytes as its compressed records.
fn with_payload(codec: Codec, payload: &[u8]) -> Vec<u8> {
    let mut bytes = [&plain()[..HEADER_BYTES], payload].concat();
    let length = u32::try_from(bytes.len() - 12).unwrap();
    bytes[8..12].copy_from_slice(&length.to_be_bytes());
    bytes[22] |= codec.number();
    // This also renews the checksum.
    set_max_timestamp(&mut bytes, Timestamp(START_MS + 1));
    bytes
}

fn odd_framings() -> Vec<(Codec, Vec<u8>)> {
    let records = &plain()[HEADER_BYTES..];
    let (first, second) = records.split_at(records.len() / 2);
    let two = |codec: Codec, first, second| (codec, [codec.compress(first), codec.compress(second)].concat());
    let (lz4, zstd) = (Codec::Lz4.compress(records), Codec::Zstd.compress(records));
    let mut snappy_of_version_2 = Codec::Snappy.compress(records);
    snappy_of_version_2[11] = 2;
    vec![
        two(Codec::Gzip, first, second),
        two(Codec::Gzip, &[], records),
        two(Codec::Gzip, records, &[]),
        two(Codec::Lz4, records, records),
        (Codec::Lz4, [&lz4[..], b"more"].concat()),
        (Codec::Lz4, [&lz4[..lz4.len() - 4], &[0, 0, 0, 0x80]].concat()),
        two(Codec::Zstd, first, second),
        (Codec::Zstd, [&SKIPPABLE_FRAME[..], &zstd].concat()),
        (Codec::Zstd, [&zstd[..], &SKIPPABLE_FRAME].concat()),
        (Codec::Snappy, snappy_of_version_2),
        (Codec::Snappy, [&Codec::Snappy.compress(records)[..], &[0, 0, 0, 1, 0]].concat()),
    ]
}

#[test]
fn an_odd_framing_is_stored_as_one_frame() {
    for (codec, payload) in odd_framings() {
        let (mut set, _) = open(&MemoryDisk::new());
        let id = create(&mut set, 1, PartitionConfig::default());
        append(&mut set, id, &with_payload(codec, &payload)).unwrap();
        settle(&mut set, now(1));
        let stored = set.read(id, Offset::ZERO, 1, FirstBatch::AlwaysWhole, IsolationLevel::ReadUncommitted);
        assert_eq!(stored.unwrap()[HEADER_BYTES..], codec.compress(&plain()[HEADER_BYTES..]), "{payload:x?}");
        assert_eq!(read_all(&mut set, id), [(0, b"first".to_vec()), (1, b"second".to_vec())]);
    }
}

#[test]
fn only_the_usual_framing_takes_the_short_ways() {
    let (mut set, _) = open(&MemoryDisk::new());
    let id = create(&mut set, 1, PartitionConfig::default());
    let rules = set.log(id).unwrap().batch_rules(Timestamp(START_MS));
    let short_ways = |codec, payload: &[u8]| {
        let bytes = with_payload(codec, payload);
        let (batch, _) = BatchView::parse(&bytes).unwrap();
        let summary = RecordsSummary::within_budget(&batch, &mut 1_000_000);
        (summary.is_some(), rules.check_if_short(&batch, &mut 1_000_000).map(|check| check.held_bytes()))
    };
    for (codec, payload) in odd_framings() {
        assert_eq!(short_ways(codec, &payload), (false, None), "{payload:x?}");
        assert_eq!(short_ways(codec, &codec.compress(&plain()[HEADER_BYTES..])), (true, Some(0)), "{codec}");
    }
}

#[test]
fn a_zstd_window_above_128_mib_is_refused() {
    let (mut set, _) = open(&MemoryDisk::new());
    let id = create(&mut set, 1, PartitionConfig::default());
    let records = &plain()[HEADER_BYTES..];
    let with_window = |descriptor: u8| {
        let last_raw_block = u32::try_from(records.len() << 3 | 1).unwrap().to_le_bytes();
        let frame = [&[0x28, 0xb5, 0x2f, 0xfd, 0, descriptor][..], &last_raw_block[..3], records].concat();
        with_payload(Codec::Zstd, &frame)
    };
    let (mib_128, mib_144, gib_1) = (17 << 3, 17 << 3 | 1, 20 << 3);
    for descriptor in [mib_144, gib_1] {
        let batch = with_window(descriptor);
        let refused = append(&mut set, id, &batch);
        assert!(
            matches!(refused, Err(AppendError::Invalid(InvalidBatch::Undecodable { .. }))),
            "{refused:?}"
        );
        assert_eq!(RecordsSummary::within_budget(&BatchView::parse(&batch).unwrap().0, &mut 1_000_000), None);
    }
    // The decoder of builds without libzstd has a lower limit of its own.
    let accepted = append(&mut set, id, &with_window(mib_128 - (1 << 3)));
    assert_eq!(accepted.unwrap().base_offset, Offset::ZERO);
}
