//! Futures: no poll waits for the disk, and the flusher ends with the store.

use std::sync::Arc;
use std::task::Poll;

use milepost::{Error, Generation, OffsetStore, Options, PartitionIndex, Surroundings};
use milepost_engine::{MemoryDisk, MemoryEngine, Operation, Pace, SimulatedFileSystem};

use crate::store::sharing::{Woken, block_on, poll};
use crate::store::support::{at, commit, committed, open};

#[test]
fn no_poll_waits_for_a_disk_that_does_not_answer() {
    let disk = MemoryDisk::new();
    let options = Options { timeout_ms: 600_000, ..Options::default() };
    let store =
        OffsetStore::open_engine(MemoryEngine::open(&disk).unwrap(), &options, Surroundings::system())
            .unwrap();
    let generation = store.rebalance("g").unwrap();
    disk.set_pace(Pace::Held);
    let woken = Arc::new(Woken::default());
    let mut committing = store.commit_async("g", generation, [at(0, 7)]);
    let mut reading = store.committed_async("g", "orders", PartitionIndex(0));
    let mut listing = store.groups_async();
    for _ in 0..100 {
        assert!(poll(&mut committing, &woken).is_pending());
        assert!(poll(&mut reading, &woken).is_pending() && poll(&mut listing, &woken).is_pending());
    }
    assert_eq!(woken.count(), 0, "a waiting future does not keep its executor busy");
    disk.set_pace(Pace::AtOnce);
    disk.complete();
    assert_eq!(block_on(committing), Ok(()));
    assert_eq!(block_on(reading).unwrap().unwrap().offset().0, 7);
    assert_eq!(block_on(listing).unwrap(), ["g"]);
}

#[test]
fn futures_that_arrive_during_a_flush_share_the_next_one() {
    let system = SimulatedFileSystem::new(1);
    let gate = Arc::new(std::sync::Mutex::new(()));
    let (passed, clock) = (Arc::clone(&gate), Surroundings::system().now);
    // The flusher reads the clock before each flush, so the test can hold it there.
    let now = Box::new(move || passed.lock().map(|_| clock()).unwrap());
    let engine = milepost_engine::LocalEngine::open(Arc::new(system.clone()), Default::default()).unwrap();
    let store =
        OffsetStore::open_engine(engine, &Options::default(), Surroundings { now, ..Surroundings::system() })
            .unwrap();
    let generation = store.rebalance("g").unwrap();
    commit(&store, "g", generation, 1).unwrap();
    let before = system.count(Operation::Sync);
    let mut futures: Vec<_> =
        (0..64).map(|number| store.commit_async("g", generation, [at(number, 7)])).collect();
    assert_eq!(committed(&store, "g", 0), Some(1), "nothing happens before the first poll");
    let (held, woken) = (gate.lock().unwrap(), Arc::new(Woken::default()));
    assert!(futures.iter_mut().all(|future| poll(future, &woken).is_pending()));
    drop(held);
    assert!(futures.into_iter().all(|future| block_on(future).is_ok()));
    assert!(system.count(Operation::Sync) <= before + 2);
    assert_eq!(store.committed_all("g").unwrap().len(), 64);
}

#[test]
fn a_future_returns_the_errors_of_a_call_and_may_be_dropped() {
    let store = open(&SimulatedFileSystem::new(2));
    let zombie = store.rebalance("g").unwrap();
    let current = store.rebalance("g").unwrap();
    let woken = Arc::new(Woken::default());
    assert_eq!(
        block_on(store.commit_async("g", zombie, [at(0, 1)])),
        Err(Error::StaleGeneration { current })
    );
    let mut negative = store.commit_async("g", current, [at(0, -1)]);
    assert_eq!(poll(&mut negative, &woken), Poll::Ready(Err(Error::Negative { index: 0 })));
    let _ready_or_not = poll(&mut store.commit_async("g", current, [at(0, 1)]), &woken);
    // The dropped future does not block the next leader.
    commit(&store, "g", current, 2).unwrap();
    assert_eq!(committed(&store, "g", 0), Some(2));
}

#[test]
fn each_call_has_a_future_and_the_folder_is_free_right_after_a_close_or_a_drop() {
    let folder = tempfile::tempdir().unwrap();
    let mut closed = Vec::new();
    for round in 1..=6 {
        let store = OffsetStore::open(folder.path()).unwrap();
        block_on(async {
            let generation = store.rebalance_async("g").await?;
            assert_eq!(
                (generation, store.generation_async("g").await?),
                (Generation(round), Some(generation))
            );
            store.commit_async("g", generation, [at(0, 1), at(1, 2)]).await?;
            store.delete_offset_async("g", generation, "orders", PartitionIndex(0)).await?;
            assert_eq!(store.committed_all_async("g").await?.len(), 1);
            store.delete_async("g").await?;
            store.rebalance_async("other").await?;
            store.forget_group_async("other").await?;
            assert!(store.compact_async().await?.bytes_after > 0);
            assert_eq!(store.groups_async().await?, ["g"]);
            Ok::<_, Error>(())
        })
        .unwrap();
        if round % 2 == 0 {
            block_on(store.close_async()).unwrap();
            assert_eq!(block_on(store.groups_async()), Err(Error::Closed));
            closed.push(store);
        }
    }
}
