//! Readers of many partitions on an empty cache. Times are those of the simulated store.

use milepost_engine::conformance::name;
use milepost_engine::{FileId, Reader};
use milepost_shared_store::Slots;

use super::standbys::{checkpoint, write_rounds};
use super::*;

/// A new owner of partitions that each have an index and a log, on a database.
struct Cold {
    storage: Clocked,
    owner: Engine,
    partitions: Vec<[FileId; 2]>,
    file_bytes: usize,
}

impl Cold {
    fn new(partitions: usize, extents: usize, extent_bytes: usize, cache_bytes_max: u64) -> Self {
        Self::with_parts(
            partitions,
            extents,
            extent_bytes,
            VolumeSettings { cache_bytes_max, ..VolumeSettings::default() },
        )
    }

    /// Only the first owner uses the size of parts in these settings.
    fn with_parts(partitions: usize, extents: usize, extent_bytes: usize, settings: VolumeSettings) -> Self {
        let settings = VolumeSettings { merged_bytes_max: 0, ..settings };
        let store = SimulatedStore::with_capacity(1, StoreFaults::default(), Slots::DATABASE);
        let mut storage = Clocked { store, ..Clocked::new(StoreFaults::default(), settings) };
        let names =
            (0..partitions).map(|index| ["0.index", "0.log"].map(|file| name(&format!("t-{index}"), file)));
        let mut first = storage.open().unwrap();
        let files: Vec<_> =
            names.clone().flatten().map(|name| first.segments.create(&name).unwrap()).collect();
        for extent in 0..extents {
            for (index, file) in files.iter().enumerate() {
                first
                    .segments
                    .write(*file, (extent * extent_bytes) as u64, &vec![(index / 2) as u8; extent_bytes])
                    .unwrap();
            }
            checkpoint(&mut storage, &mut first, &files);
        }

        storage.settings.part_bytes = VolumeSettings::default().part_bytes;
        let mut owner = storage.open().unwrap();
        let file_bytes = extents * extent_bytes;
        let partitions = names
            .map(|names| names.map(|name| owner.segments.open(&name, file_bytes as u64).unwrap()))
            .collect();
        Self { storage, owner, partitions, file_bytes }
    }

    /// Returns whether both files of the partition were local.
    fn read(&self, partition: usize) -> bool {
        let mut found = vec![0; self.file_bytes];
        for file in self.partitions[partition] {
            if self.owner.segments.read(file, 0, &mut found).is_err() {
                return false;
            }
            assert!(found == vec![partition as u8; self.file_bytes], "partition {partition}");
        }
        true
    }

    /// Reads these partitions as a fetch does. Returns the time that took.
    fn read_all(&mut self, mut unread: Vec<usize>) -> Duration {
        let began = self.storage.now;
        unread.retain(|partition| !self.read(*partition));
        while !unread.is_empty() {
            self.storage.pass_time();
            while !self.owner.segments.take_downloaded().is_empty() {
                unread.retain(|partition| !self.read(*partition));
            }
            assert!(self.storage.now - began < Duration::from_secs(60), "{} are unread", unread.len());
        }
        self.storage.now - began
    }
}

#[test]
fn rounds_do_not_wait_for_downloads_and_neighbours_share_requests() {
    let mut cold = Cold::new(1_000, 7, 400, 1 << 30);
    let requests = cold.storage.store.requests();
    assert!((0..1_000).all(|partition| !cold.read(partition)));
    let began = cold.storage.now;
    write_rounds(&mut cold.storage, &mut cold.owner, 1);
    assert_eq!(cold.storage.now - began, cold.storage.faults.request_time);

    cold.read_all((0..1_000).collect());
    let requests = cold.storage.store.requests() - requests;
    assert!(requests < 700, "{requests} requests for 14,000 extents");
}

#[test]
fn a_reader_does_not_wait_for_the_queue_of_another() {
    let mut cold = Cold::new(300, 1, 40_000, 1 << 20);
    cold.owner.segments.set_reader(Reader::Client(1));
    assert!((0..300).all(|partition| !cold.read(partition)));
    cold.owner.segments.set_reader(Reader::Client(2));
    let took = cold.read_all(vec![299]);
    assert!(took <= 6 * cold.storage.faults.request_time, "{took:?}");
}

#[test]
fn a_reader_gets_all_partitions_although_the_cache_cannot_hold_their_indexes() {
    Cold::new(200, 1, 10_000, 100_000).read_all((0..200).collect());
}

#[test]
fn a_reader_does_not_wait_for_thousands_of_extents_of_another() {
    // The download of the partition 50 runs already, and that of the partition 99 waits.
    for (reader, partition) in [(Reader::Client(2), 50), (Reader::Client(2), 99), (Reader::Server, 99)] {
        // Each extent fills a part. Much smaller parts would cut the manifests into millions of pieces.
        let settings = VolumeSettings { part_bytes: 500, ..VolumeSettings::default() };
        let mut cold = Cold::with_parts(100, 50, settings.part_bytes, settings);
        cold.owner.segments.set_reader(Reader::Client(1));
        assert!((0..100).all(|partition| !cold.read(partition)));
        cold.owner.segments.take_downloaded();
        cold.owner.segments.set_reader(reader);
        // Its 100 extents get two of the four slots.
        let took = cold.read_all(vec![partition]);
        assert!(took <= 60 * cold.storage.faults.request_time, "{took:?}");
    }
}
