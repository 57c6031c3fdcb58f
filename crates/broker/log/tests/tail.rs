//! The end of a log is read from memory, with the same results as from files.

use crate::support;

use crate::support::rng::Rng;
use crate::support::*;
use milepost_batch::Marker;
use milepost_engine::{MemoryDisk, Pace};
use milepost_log::{
    AppendOrigin, CleanupPolicy, FirstBatch, IsolationLevel, LogSet, LogSettings, MarkerEpoch,
    PartitionConfig,
};
use milepost_model::{Offset, ProducerEpoch, ProducerId, ProducerIdentity, Timestamp, TransactionEnd};

fn read(set: &mut LogSet, from: i64, max_bytes: usize) -> bytes::Bytes {
    let first = FirstBatch::AlwaysWhole;
    set.read(partition(1), Offset(from), max_bytes, first, IsolationLevel::ReadUncommitted).expect("reads")
}

#[test]
fn readers_at_the_end_of_a_log_do_not_use_its_files() {
    let disk = MemoryDisk::new();
    let (mut set, _) = open_with(&disk, LogSettings::default());
    let id = create(&mut set, 1, PartitionConfig::default());
    for (number, ms) in (0..10).zip((1..).step_by(300)) {
        append(&mut set, id, &batch(&[b"a", b"b"])).expect("appends");
        settle(&mut set, now(ms));
        let before = disk.file_accesses();
        let bytes = read(&mut set, 2 * number, 1000);
        assert_eq!(collect(&bytes, Offset(2 * number), &mut Vec::new()), Offset(2 * number + 2));
        assert_eq!(read(&mut set, 2 * number, 1000).as_ptr(), bytes.as_ptr(), "the readers share the bytes");
        set.offset_for_timestamp(id, Timestamp(START_MS + 1)).expect("reads");
        assert_eq!(disk.file_accesses(), before);
    }
    assert!(disk.file_accesses().writes < 10, "batches of about a second are written together");
}

#[test]
fn a_limited_number_of_bytes_stays_in_memory() {
    let disk = MemoryDisk::new();
    // Every run is written with its round.
    let settings = LogSettings { max_unwritten_bytes: 0, max_recent_bytes: 20_000, ..LogSettings::default() };
    let (mut set, _) = open_with(&disk, settings);
    let id = create(&mut set, 1, PartitionConfig::default());
    let other = create(&mut set, 2, PartitionConfig::default());
    let single_batch = batch(&[&[7; 4000]]);
    for end in 0..10 {
        // Both logs have a consumer that waits at their end.
        for id in [id, other] {
            let nothing =
                set.read(id, Offset(end), 1, FirstBatch::AlwaysWhole, IsolationLevel::ReadUncommitted);
            assert_eq!(nothing.expect("reads").len(), 0);
            append(&mut set, id, &single_batch).expect("appends");
        }
        settle(&mut set, now(1));
    }
    let is_in_memory = |set: &mut LogSet, from| {
        let before = disk.file_accesses();
        assert_eq!(read(set, from, 1).len(), single_batch.len());
        disk.file_accesses() == before
    };
    let in_memory: Vec<i64> = (0..10).filter(|from| is_in_memory(&mut set, *from)).collect();
    assert_eq!(in_memory, [8, 9], "the last 20,000 bytes of both logs together");
    set.delete_partition(other);
    settle(&mut set, now(1));
    append(&mut set, id, &single_batch).expect("appends");
    settle(&mut set, now(1));
    assert!(is_in_memory(&mut set, 8), "the deletion of a log frees its part");
}

#[test]
fn nothing_stays_in_memory_without_readers_at_the_end() {
    let disk = MemoryDisk::new();
    let (mut set, _) = open_with(&disk, LogSettings { max_unwritten_bytes: 0, ..LogSettings::default() });
    let id = create(&mut set, 1, PartitionConfig::default());
    let single_batch = batch(&[&[7; 4000]]);
    let mut reads_of_files = |from| {
        append(&mut set, id, &single_batch).expect("appends");
        settle(&mut set, now(1));
        let before = disk.file_accesses().reads;
        read(&mut set, from, 1);
        disk.file_accesses().reads - before
    };
    assert!(reads_of_files(0) > 0, "nobody has read before");
    assert_eq!(reads_of_files(1), 0, "a reader had come to the end before the append");
}

/// The same log twice: one keeps everything in memory, the other reads everything from files.
struct Twins {
    rng: Rng,
    disks: [MemoryDisk; 2],
    sets: [LogSet; 2],
    clock_ms: i64,
    sequences: [i32; 2],
}

impl Twins {
    fn new(seed: u64) -> Self {
        let mut rng = Rng::new(seed);
        let limits = [(1500, 200 * rng.below(40) as u64), (0, 0)];
        let disks = [MemoryDisk::new(), MemoryDisk::new()];
        let mut index = 0;
        let sets = disks.each_ref().map(|disk| {
            let (max_unwritten_bytes, max_recent_bytes) = limits[index];
            index += 1;
            let mut set = open_with(
                disk,
                LogSettings { max_unwritten_bytes, max_recent_bytes, ..support::cleaning::settings() },
            )
            .0;
            let config = PartitionConfig {
                segment_bytes: 1200,
                index_interval_bytes: 200,
                cleanup: CleanupPolicy::Compact,
                delete_retention_ms: 0,
                ..PartitionConfig::default()
            };
            create(&mut set, 1, config);
            set
        });
        for disk in &disks {
            disk.set_pace(Pace::Held);
        }
        Self { rng, disks, sets, clock_ms: 0, sequences: [0; 2] }
    }

    fn each(&mut self, mut act: impl FnMut(&mut LogSet)) {
        self.sets.iter_mut().for_each(&mut act);
    }

    fn step(&mut self) {
        let id = partition(1);
        self.clock_ms += i64::try_from(self.rng.below(200)).expect("small");
        let at = now(self.clock_ms);
        match self.rng.below(20) {
            0..5 => {
                let values = vec![vec![1; self.rng.below(150)]; 1 + self.rng.below(3)];
                let values: Vec<_> = values.iter().map(Vec::as_slice).collect();
                let batch = batch_at(START_MS + self.clock_ms, &values);
                self.each(|set| _ = set.append(id, &batch, AppendOrigin::Client, at).expect("appends"));
            }
            5..7 => {
                let producer = self.rng.below(2);
                let batch = transactional(producer as i64, 0, self.sequences[producer], &[b"value"]);
                self.sequences[producer] += 1;
                self.each(|set| _ = set.append(id, &batch, AppendOrigin::Client, at).expect("appends"));
            }
            7..10 => {
                let producer =
                    ProducerIdentity { id: ProducerId(self.rng.below(2) as i64), epoch: ProducerEpoch(0) };
                let end = if self.rng.chance(2) { TransactionEnd::Abort } else { TransactionEnd::Commit };
                let marker = Marker { end, coordinator_epoch: 1 };
                let rule = MarkerEpoch::AtLeastKnown;
                self.each(|set| _ = set.append_marker(id, producer, marker, rule, at).expect("a marker"));
            }
            10..16 => {
                self.each(|set| _ = set.begin_round(at));
                if !self.rng.chance(4) {
                    self.disks.iter().for_each(MemoryDisk::complete);
                }
                self.each(|set| _ = set.poll(at));
            }
            16 => self.each(LogSet::request_checkpoint),
            17 => self.each(|set| set.request_cleaning(id, at)),
            18 => {
                for _ in 0..20 {
                    self.each(|set| _ = set.clean(at, 400));
                }
            }
            _ => {
                let log = self.sets[0].log(id).expect("is there");
                let span = log.high_watermark().0 - log.log_start_offset().0;
                let start = log.log_start_offset().plus(span / 8);
                self.each(|set| set.advance_log_start(id, start).expect("the offset is in the log"));
            }
        }
    }

    /// Compares the results from memory and from files.
    fn compare(&mut self) {
        let id = partition(1);
        let log = self.sets[0].log(id).expect("is there");
        let (start, end) = (log.log_start_offset().0, log.log_end_offset().0);
        let stable_end = log.last_stable_offset();
        let from = start + self.rng.below(usize::try_from(end - start + 1).expect("small")) as i64;
        let max_bytes = self.rng.below(1500);
        let first = if self.rng.chance(2) { FirstBatch::AlwaysWhole } else { FirstBatch::OnlyIfFits };
        let isolation =
            if self.rng.chance(2) { IsolationLevel::ReadCommitted } else { IsolationLevel::ReadUncommitted };
        let time = Timestamp(START_MS + i64::try_from(self.rng.below(20_000)).expect("small"));
        let [memory, files] = self.sets.each_mut().map(|set| {
            let read = set.read(id, Offset(from), max_bytes, first, isolation).expect("reads");
            let aborted = set.aborted_transactions(id, Offset(from), stable_end).expect("reads");
            let found = set.offset_for_timestamp(id, time).expect("reads");
            (read, aborted, found, set.offset_of_max_timestamp(id).expect("reads"))
        });
        assert_eq!(memory, files, "from {from}, {max_bytes} bytes, {first:?}, {isolation:?}");
    }
}

#[test]
fn reads_from_memory_and_from_files_are_the_same() {
    for seed in 0..60 {
        let mut twins = Twins::new(seed);
        for _ in 0..300 {
            twins.step();
            twins.compare();
        }
        let [memory, files] = twins.disks.each_ref().map(|disk| disk.file_accesses().reads);
        assert!(memory < files, "seed {seed}: {memory} reads, and {files} without memory");
    }
}
