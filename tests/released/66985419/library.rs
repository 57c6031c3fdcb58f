//! A program that uses what 66985419 added to the public API of the crate `milepost`. It must compile and pass unchanged.

use std::pin::pin;
use std::task::{Context, Poll, Waker};

use milepost::{
    Commit, CommittedOffset, CommittedPartition, Compaction, Error, FormerNames, Generation, NextOffset,
    Offset, OffsetStore, Partition, PartitionIndex, PartitionStatus, Position, Refused, StoreFuture, Token,
    Tracker, Unfinished,
};

fn is_sent<T: Send>() {}

fn wait<T>(future: impl Future<Output = Result<T, Error>>) -> T {
    let mut future = pin!(future);
    loop {
        match future.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(result) => return result.unwrap(),
            Poll::Pending => std::thread::sleep(std::time::Duration::from_millis(1)),
        }
    }
}

#[test]
fn every_call_has_a_future() {
    is_sent::<(StoreFuture<()>, FormerNames)>();
    is_sent::<(Commit, Partition, PartitionStatus, Position, Refused, Token, Tracker, Unfinished)>();
    let folder = tempfile::tempdir().unwrap();
    let store = OffsetStore::open(folder.path()).unwrap();
    let (first, second) = (PartitionIndex(0), PartitionIndex(1));
    let generation: Generation = wait(store.rebalance_async("g"));
    assert_eq!(wait(store.generation_async("g")), Some(generation));
    wait(store.commit_async("g", generation, [first, second].map(|at| NextOffset::new("t", at, Offset(5)))));
    let committed: Option<CommittedOffset> = wait(store.committed_async("g", "t", first));
    assert_eq!(committed.unwrap().offset(), Offset(5));
    assert_eq!(wait(store.groups_async()), store.groups().unwrap());
    store.delete_offset("g", generation, "t", first).unwrap();
    wait(store.delete_offset_async("g", generation, "t", second));
    let all: Vec<CommittedPartition> = wait(store.committed_all_async("g"));
    assert_eq!(all, []);
    let _: fn(&OffsetStore, &str) -> StoreFuture<()> = OffsetStore::delete_async;
    let _: fn(&OffsetStore, &str) -> StoreFuture<()> = OffsetStore::forget_group_async;
    let _: fn(&OffsetStore) -> StoreFuture<Compaction> = OffsetStore::compact_async;
    wait(store.close_async());
}
