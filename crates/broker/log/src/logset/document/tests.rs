use super::*;
use crate::segment::SegmentId;
use crate::settings::LogKind;

fn id() -> TopicPartition {
    TopicPartition { topic: TopicId(*b"0123456789abcdef"), partition: PartitionIndex(3) }
}

fn extent() -> Extent {
    Extent {
        log_bytes: 300,
        index_entries: 2,
        time_entries: 1,
        abort_entries: 3,
        unindexed_bytes: 70,
        last_time_entry: Some(Timestamp(1000)),
        first_timestamp: None,
        max_timestamp: Some((Timestamp(1001), Offset(12))),
        appended_at: Some(Timestamp(1005)),
        timestamp_coverage: TimestampCoverage::PartialIndex,
    }
}

/// A partition whose offsets up to 20 are durable, with more accepted.
fn partition() -> PartitionLog {
    let mut at = image();
    at.epochs.push(EpochStart { epoch: LeaderEpoch(2), start_offset: Offset(20) });
    let not_durable = ProducerStep { last_offset: Offset(21), transaction_start: None, ..steps()[1] };
    let producers = vec![(ProducerId(77), [steps(), vec![not_durable]].concat())];
    let mut partition = PartitionLog::recovered(&at, producers, Timestamp(0));
    partition.add_segment(SegmentId { base_offset: Offset(20), generation: 0 }, Timestamp(0));
    partition
}

/// A numbered batch, and then a marker of a coordinator after which another transaction has begun.
fn steps() -> Vec<ProducerStep> {
    let batch = ProducerStep {
        epoch: ProducerEpoch(4),
        sequences: Some((6, 7)),
        base_offset: Offset(10),
        last_offset: Offset(11),
        timestamp: Timestamp(1001),
        appended_at: Timestamp(1006),
        coordinator_epoch: None,
        transaction_start: None,
    };
    let state = ProducerStep {
        sequences: None,
        base_offset: Offset(12),
        last_offset: Offset(12),
        timestamp: Timestamp(1002),
        coordinator_epoch: Some(3),
        transaction_start: Some(Offset(9)),
        ..batch
    };
    vec![batch, state]
}

fn image() -> PartitionImage {
    PartitionImage {
        id: id(),
        kind: LogKind::User,
        offline: Some("why".into()),
        directory: "t-3".into(),
        log_start: Offset(5),
        end_offset: Offset(20),
        segments: vec![(SegmentId { base_offset: Offset(10), generation: 1 }, extent())],
        epochs: vec![EpochStart { epoch: LeaderEpoch(1), start_offset: Offset(0) }],
        producers_at: 0..0,
    }
}

/// The time at which documents are opened here.
const OPENED_AT: Timestamp = Timestamp(5000);

/// The same image as versions without times of appends describe it.
fn without_append_times(mut image: PartitionImage) -> PartitionImage {
    let extent = &mut image.segments[0].1;
    extent.appended_at = Some(OPENED_AT);
    extent.timestamp_coverage = TimestampCoverage::Complete;
    image
}

/// The steps as versions without times of appends describe them.
fn steps_without_append_times() -> Vec<ProducerStep> {
    steps().into_iter().map(|step| ProducerStep { appended_at: OPENED_AT, ..step }).collect()
}

/// A document of one partition, and the steps of its only producer.
fn decoded(bytes: &[u8]) -> (Document, Vec<ProducerStep>) {
    let mut document = Document::decode(bytes, OPENED_AT).expect("decodes");
    let mut producers = read_producers(bytes, &document.partitions[0], OPENED_AT).expect("decodes");
    document.partitions[0].producers_at = 0..0;
    let (id, steps) = producers.pop().expect("has a producer");
    assert_eq!((id, producers.len()), (ProducerId(77), 0));
    (document, steps)
}

fn from_hex(hex: &str) -> Vec<u8> {
    let byte = |at: usize| u8::from_str_radix(&hex[at..at + 2], 16).expect("hexadecimal");
    (0..hex.len()).step_by(2).map(byte).collect()
}

fn document() -> Vec<u8> {
    let mut writer = DocumentWriter::new(RoundNumber(9));
    let mut description = Description::begin(&partition());
    assert!(description.add_producers(&partition(), &mut Budget::default()));
    writer.add(&description);
    writer.finish()
}

#[test]
fn a_document_describes_durable_data_only() {
    let expected =
        Document { covered: RoundNumber(9), partitions: vec![image()], may_miss_timestamps: false };
    assert_eq!(decoded(&document()), (expected, steps()));
}

/// These bytes are on users' disks. A change needs a new version number and a reader for this version.
#[test]
fn the_bytes_of_version_three_never_change() {
    let golden = concat!(
        "0003",
        "0000000000000009",
        "00000001",
        "30313233343536373839616263646566",
        "00000003",
        "01",
        "01",
        "0003776879",
        "0003742d33",
        "0000000000000005",
        "0000000000000014",
        "00000001",
        "000000000000000a",
        "00000001",
        "000000000000012c",
        "00000002",
        "00000001",
        "0000000000000046",
        "0100000000000003e8",
        "000000000000000000",
        "0100000000000003e9",
        "000000000000000c",
        "00000003",
        "0100000000000003ed",
        "01",
        "00000001",
        "00000001",
        "0000000000000000",
        "00000001",
        "000000000000004d",
        "0004",
        "000000000000000c",
        "00000000000003ea",
        "00000000000003ee",
        "0100000003",
        "010000000000000009",
        "00000001",
        "00000007",
        "000000000000000a",
        "000000000000000b",
        "00000000000003e9",
    );
    let hex: String = document().iter().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!(hex, golden);
}

/// The bytes of version 2, of the same partition without times of appends.
#[test]
fn version_two_is_still_read() {
    let golden = concat!(
        "0002",
        "0000000000000009",
        "00000001",
        "30313233343536373839616263646566",
        "00000003",
        "01",
        "01",
        "0003776879",
        "0003742d33",
        "0000000000000005",
        "0000000000000014",
        "00000001",
        "000000000000000a",
        "00000001",
        "000000000000012c",
        "00000002",
        "00000001",
        "0000000000000046",
        "0100000000000003e8",
        "000000000000000000",
        "0100000000000003e9",
        "000000000000000c",
        "00000003",
        "00000001",
        "00000001",
        "0000000000000000",
        "00000001",
        "000000000000004d",
        "0004",
        "000000000000000c",
        "00000000000003ea",
        "0100000003",
        "010000000000000009",
        "00000001",
        "00000007",
        "000000000000000a",
        "000000000000000b",
        "00000000000003e9",
    );
    let expected = Document {
        covered: RoundNumber(9),
        partitions: vec![without_append_times(image())],
        may_miss_timestamps: true,
    };
    assert_eq!(decoded(&from_hex(golden)), (expected, steps_without_append_times()));
}

/// The bytes of version 1, of the same partition without its transactions.
#[test]
fn version_one_is_still_read() {
    let golden = concat!(
        "0001",
        "0000000000000009",
        "00000001",
        "30313233343536373839616263646566",
        "00000003",
        "01",
        "01",
        "0003776879",
        "0003742d33",
        "0000000000000005",
        "0000000000000014",
        "00000001",
        "000000000000000a",
        "00000001",
        "000000000000012c",
        "00000002",
        "00000001",
        "0000000000000046",
        "0100000000000003e8",
        "000000000000000000",
        "0100000000000003e9",
        "000000000000000c",
        "00000001",
        "00000001",
        "0000000000000000",
        "00000001",
        "000000000000004d",
        "00000001",
        "0004",
        "00000007",
        "000000000000000a",
        "000000000000000b",
        "00000000000003e9",
    );
    let mut expected = without_append_times(image());
    expected.segments[0].1.abort_entries = 0;
    let expected =
        Document { covered: RoundNumber(9), partitions: vec![expected], may_miss_timestamps: true };
    assert_eq!(decoded(&from_hex(golden)), (expected, steps_without_append_times()[..1].to_vec()));
}

#[test]
fn an_unknown_later_version_is_refused_with_both_versions() {
    let refused = Document::decode(&[0, 4], OPENED_AT);
    assert!(matches!(refused, Err(OpenError::Version { found: 4, expected: 3 })), "{refused:?}");
}

#[test]
fn a_truncated_or_extended_document_is_refused() {
    let whole = document();
    for end in 0..whole.len() {
        assert!(Document::decode(&whole[..end], OPENED_AT).is_err(), "cut at {end}");
    }
    let mut longer = whole;
    longer.push(0);
    assert!(matches!(Document::decode(&longer, OPENED_AT), Err(OpenError::Checkpoint(_))));
}

#[test]
fn an_empty_document_has_no_partitions() {
    let bytes = DocumentWriter::new(RoundNumber(3)).finish();
    let expected = Document { covered: RoundNumber(3), partitions: Vec::new(), may_miss_timestamps: false };
    assert_eq!(Document::decode(&bytes, OPENED_AT).expect("decodes"), expected);
}
