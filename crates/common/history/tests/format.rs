//! The stored format: what version 1 wrote stays readable, and other bytes get a clear error.

use milepost_history::{
    Actor, Cause, Chunk, ChunkHeader, Context, EventKind, Filter, FormatError, GapReason, HEADER_BYTES,
    LogEnds, Query, Reader, RecordId, Restore, Settings, TopicPartition, extract,
};
use milepost_model::{Offset, PartitionIndex};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use crate::rig::{HOUR_MS, MINUTE_MS, Rig, START, read, settings, stored_lines, told, topic_partition};

struct Ann;

impl Context for Ann {
    fn cause(&mut self, _: &str, _: &TopicPartition, _: RecordId) -> Option<Cause> {
        let principal = Some("User:ann".to_owned());
        Some(Cause::Client(Actor { principal, client_id: "tool".to_owned(), host: "10.0.0.1".to_owned() }))
    }
}

/// A history with each kind of entry.
fn example() -> Vec<Chunk> {
    let mut rig = Rig::new();
    rig.context = Box::new(Ann);
    rig.metadata = "m".to_owned();
    rig.consume("other", &[(0, 1)]);
    rig.consume("g", &[(0, 10), (4, 10)]);
    rig.compact();
    for offset in [20, 30] {
        rig.wait(MINUTE_MS);
        rig.recorder.note_log(
            "t",
            PartitionIndex(0),
            LogEnds { start: Offset(2), end: Offset(offset + 5) },
            rig.now,
        );
        rig.consume("g", &[(0, offset)]);
    }
    rig.wait(HOUR_MS);
    rig.commit("g", &[(0, 99)]);
    rig.delete("g", &[0, 4]);
    rig.follow();
    rig.stored
}

#[test]
fn a_history_of_version_1_is_read_whole() {
    let mut reader = Reader::new(Query { groups: Some(["g".to_owned()].into()), ..Query::default() });
    for chunk in stored_lines(include_str!("fixtures/version-1.txt")) {
        reader.take(&chunk).unwrap();
    }
    let history = reader.finish();
    let expected = [
        (EventKind::Start, vec![(0, None, Some(10)), (4, None, Some(10))]),
        (EventKind::Reset, vec![(0, Some(30), Some(99))]),
        (EventKind::Deletion, vec![(0, Some(99), None), (4, Some(10), None)]),
    ];
    assert_eq!(told(&history), expected);
    let reset = &history.events[1];
    assert_eq!(reset.actor.as_ref().unwrap().principal.as_deref(), Some("User:ann"));
    assert_eq!(reset.moves[0].before.as_ref().unwrap().metadata.as_deref(), Some("m"));
    let (_, points) = history.points_of("g").next().unwrap();
    assert!(points.iter().any(|point| point.position.as_ref().is_some_and(|at| at.offset == Offset(20))));
    assert_eq!(
        history.log_at(&topic_partition(0), START.plus_ms(HOUR_MS)).unwrap().ends,
        LogEnds { start: Offset(2), end: Offset(35) }
    );
    assert_eq!((history.gaps[0].reason, history.through.is_some()), (GapReason::Compacted, true));
}

#[test]
fn each_changed_or_missing_byte_is_an_error() {
    let chunk = example().remove(0).bytes;
    let take = |bytes: &[u8]| Reader::new(Query::default()).take(bytes);
    for index in 0..chunk.len() {
        let mut changed = chunk.clone();
        changed[index] ^= 2;
        let expected = matches!(
            (take(&changed).unwrap_err(), index),
            (FormatError::Foreign, 0..3) | (FormatError::Newer(3), 3) | (FormatError::Damaged(_), 4..)
        );
        assert!(expected && take(&chunk[..index]).is_err(), "{index}");
    }
}

#[test]
fn the_history_of_another_cluster_is_refused() {
    let chunk = example().remove(0).bytes;
    let expected = Err(FormatError::OtherCluster { found: "cluster".to_owned(), expected: "new".to_owned() });
    assert_eq!(Restore::new(Settings::new("new", 0), None).take(&chunk), expected);
    assert_eq!(
        Reader::new(Query { cluster_id: Some("new".to_owned()), ..Query::default() }).take(&chunk),
        expected
    );
}

struct Rights {
    has_topic: bool,
}

impl Filter for Rights {
    fn keeps_group(&mut self, group: &str) -> bool {
        group == "g"
    }

    fn keeps_positions_in(&mut self, _: &str) -> bool {
        self.has_topic
    }

    fn keeps_logs_of(&mut self, _: &str) -> bool {
        self.has_topic
    }
}

#[test]
fn an_extract_has_all_that_the_filter_keeps_and_nothing_else() {
    let chunks = example();
    let extracted = |has_topic| {
        let kept =
            chunks.iter().filter_map(|chunk| extract(&chunk.bytes, &mut Rights { has_topic }).unwrap());
        read(&kept.collect::<Vec<_>>())
    };
    let (whole, of_group, without_topic) = (read(&chunks), extracted(true), extracted(false));
    assert_eq!(of_group.groups().collect::<Vec<_>>(), ["g"]);
    assert!(
        of_group.events.iter().eq(whole.events_of("g")) && of_group.points_of("g").eq(whole.points_of("g"))
    );
    assert_eq!(of_group.log_points(&topic_partition(0)), whole.log_points(&topic_partition(0)));
    assert!(without_topic.events.is_empty() && without_topic.log_points(&topic_partition(0)).is_empty());
    assert_eq!((without_topic.points_of("g").count(), without_topic.through), (0, whole.through));
}

#[test]
fn two_recorders_in_one_log_do_not_spoil_each_other() {
    let (mut one, mut other) = (Rig::new(), Rig::with(settings(1)));
    let mut chunks = Vec::new();
    for offset in 0..100 {
        for (rig, phase) in [(&mut one, 0), (&mut other, 1)] {
            rig.consume("g", &[(0, offset * offset)]);
            rig.now = rig.now.plus_ms(MINUTE_MS);
            if offset % 2 == phase {
                rig.follow();
                chunks.append(&mut rig.stored);
            }
        }
    }
    let history = read(&chunks);
    let (_, points) = history.points_of("g").next().unwrap();
    assert!(points.len() > 40 && history.events.len() == 1);
    for point in points {
        let minute = (point.time.0 - START.0) / MINUTE_MS;
        assert!(
            point.position.as_ref().is_none_or(|position| position.offset.0 == minute * minute),
            "{point:?}"
        );
    }
}

/// A chunk with other entries, and the right checksum.
fn resealed(chunk: &[u8], change: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let (_, cluster_id) = ChunkHeader::verify(chunk).unwrap();
    let (header, block) = chunk.split_at(HEADER_BYTES + 1 + cluster_id.len());
    let mut entries = lz4_flex::block::decompress(block, 1 << 16).unwrap();
    change(&mut entries);
    let mut chunk = [header, &lz4_flex::block::compress(&entries)].concat();
    let length = chunk.len() as u32;
    chunk[4..8].copy_from_slice(&length.to_be_bytes());
    let checksum = crc32c::crc32c(&chunk[12..]);
    chunk[8..12].copy_from_slice(&checksum.to_be_bytes());
    chunk
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, cases: 1_000, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    /// Anybody who may write to a shared topic can make such chunks.
    #[test]
    fn wrong_entries_with_the_right_checksum_cause_no_panic(changes in prop::collection::vec(any::<(usize, usize, u8)>(), 1..6)) {
        let mut chunks: Vec<Vec<u8>> = example().into_iter().map(|chunk| chunk.bytes).collect();
        for (chunk, at, byte) in changes {
            let index = chunk % chunks.len();
            chunks[index] = resealed(&chunks[index], |entries| {
                if let Some(at) = at.checked_rem(entries.len()) {
                    entries[at] = byte;
                }
            });
        }
        let (mut reader, mut restore) = (Reader::new(Query::default()), Restore::new(settings(1), None));
        for chunk in &chunks {
            let errors = [reader.take(chunk).err(), restore.take(chunk).err(), extract(chunk, &mut Rights { has_topic: true }).err()];
            prop_assert!(errors.iter().flatten().all(|error| matches!(error, FormatError::Damaged(_))));
        }
        let history = reader.finish();
        prop_assert!(history.skips(START).len() <= 4 && history.positions_at("g", START).len() <= 20);
        prop_assert!(restore.finish(&mut milepost_model::Budget::new(usize::MAX)).is_some());
    }
}
