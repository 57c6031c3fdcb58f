use milepost_batch::{BatchBuilder, BatchOptions};
use milepost_engine::{MemoryDisk, MemoryEngine};
use milepost_model::{
    Instant, Now, Offset, PartitionIndex, ProducerEpoch, ProducerId, ProducerIdentity, Timestamp, TopicId,
    TopicPartition,
};

use super::*;
use crate::logset::document::{Document, read_producers};
use crate::{AppendOrigin, LogKind, LogSettings, PartitionConfig};

const NOW: Now = Now { monotonic: Instant(0), wall: Timestamp(1_700_000_000_000) };
const ID: TopicPartition = TopicPartition { topic: TopicId([1; 16]), partition: PartitionIndex(0) };
const PRODUCERS: i64 = 500;
/// The budget of a step.
const ENTRIES: usize = 100;

/// Each producer writes a record with this sequence number.
fn write(set: &mut LogSet, sequence: i32) {
    for id in 0..PRODUCERS {
        let producer = ProducerIdentity { id: ProducerId(id), epoch: ProducerEpoch(0) };
        let (producer, base_sequence) = (Some(producer), Some(sequence));
        let options = BatchOptions { producer, base_sequence, ..BatchOptions::default() };
        let mut builder = BatchBuilder::new(options);
        builder.append(NOW.wall, None, None, &[]).expect("there is room");
        set.append(ID, &builder.build(Offset::ZERO), AppendOrigin::Client, NOW).expect("appends");
    }
    set.begin_round(NOW);
    assert_eq!(set.poll_within(NOW, &mut Budget::new(0)).advanced, [ID]);
}

/// The producers in the checkpoint that is being prepared.
fn described(set: &LogSet) -> usize {
    let content = set.upkeep.checkpointing.content.as_ref();
    content.into_iter().flat_map(|content| content.unfinished.values()).map(Description::producer_count).sum()
}

#[test]
fn many_producers_are_described_in_bounded_steps_as_of_one_round() {
    let disk = MemoryDisk::new();
    let engine = MemoryEngine::open(&disk).expect("nobody else has it open");
    let (mut set, _) = LogSet::open(engine, LogSettings::default(), NOW).expect("opens");
    set.create_partition(ID, "t-0", LogKind::User, PartitionConfig::default()).expect("creates");
    write(&mut set, 0);
    set.request_checkpoint();
    let mut steps = 0;
    while steps == 0 || set.upkeep.checkpointing.content.is_some() {
        let before = described(&set);
        set.poll_within(NOW, &mut Budget::new(ENTRIES));
        let after = described(&set);
        assert!(after <= before + ENTRIES + PRODUCERS_AT_ONCE, "{before} producers, then {after}");
        // More batches than a producer's state keeps.
        if (1..20).contains(&steps) && set.upkeep.checkpointing.content.is_some() {
            write(&mut set, steps);
        }
        steps += 1;
    }
    assert!(steps > 4, "only {steps} steps");
    while set.is_checkpointing() {
        set.poll_within(NOW, &mut Budget::default());
    }
    drop(set);
    disk.crash();
    let document =
        MemoryEngine::open(&disk).expect("nobody else has it open").checkpoint.expect("is written");
    let partitions = Document::decode(&document, NOW.wall).expect("decodes").partitions;
    let producers = read_producers(&document, &partitions[0], NOW.wall).expect("decodes");
    assert_eq!(producers.len(), 500);
    assert!(producers.iter().all(|(_, steps)| steps.len() == 1 && steps[0].sequences == Some((0, 0))));
}
