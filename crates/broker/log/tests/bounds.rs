//! The logs write nothing that the store of a cluster refuses.

use milepost_engine_shared::VolumeSettings;
use milepost_log::{AppendError, AppendOrigin, LogKind, LogSet, LogSettings, PartitionConfig};
use milepost_shared_store::StoreFaults;

use crate::support::store::FarStore;
use crate::support::*;

const OBJECT_BYTES: usize = 4_000;

fn small_store() -> FarStore {
    let settings =
        VolumeSettings { object_bytes_max: OBJECT_BYTES, part_bytes: 1_000, ..VolumeSettings::default() };
    FarStore::with_settings(1, StoreFaults::default(), settings)
}

fn open_on(store: &FarStore) -> LogSet {
    LogSet::open(store.open().unwrap(), LogSettings::default(), now(0)).unwrap().0
}

/// Drives the logs for ten seconds from this time on.
fn work(store: &FarStore, set: &mut LogSet, from_ms: i64) {
    for ms in (from_ms..from_ms + 10_000).step_by(10) {
        store.advance_to(ms);
        assert_eq!(set.poll(now(ms)).ended, None);
        set.begin_round(now(ms));
    }
}

#[test]
fn a_batch_that_no_round_can_hold_is_refused_and_the_largest_other_one_is_stored() {
    let store = small_store();
    let mut set = open_on(&store);
    let id = partition(1);
    set.create_partition(id, "t-0", LogKind::User, PartitionConfig::default()).unwrap();
    let max_bytes = set.log(id).unwrap().config().max_message_bytes;
    assert!((OBJECT_BYTES - 200..OBJECT_BYTES).contains(&max_bytes), "{max_bytes}");

    let value = vec![7; max_bytes + 1_000 - batch(&[&[7; 1_000]]).len()];
    let too_large = batch(&[&[&value[..], &[7]].concat()]);
    for origin in [AppendOrigin::Client, AppendOrigin::Coordinator] {
        let refused = set.append(id, &too_large, origin, now(0));
        assert!(matches!(refused, Err(AppendError::LargerThanRound { .. })), "{refused:?}");
    }
    append(&mut set, id, &batch(&[&value])).unwrap();
    work(&store, &mut set, 0);
    assert_eq!(read_all(&mut open_on(&store), id), [(0, value)]);
}

#[test]
fn many_small_entries_are_spread_over_rounds_that_the_store_takes() {
    let store = small_store();
    let mut set = open_on(&store);
    for number in 0..200 {
        let config = PartitionConfig::default();
        set.create_partition(partition(number), &format!("t-{number}"), LogKind::User, config).unwrap();
        append(&mut set, partition(number), &batch(&[&[number]])).unwrap();
    }
    work(&store, &mut set, 0);
    assert_eq!(store.store.oversized_objects(), 0);
    let mut successor = open_on(&store);
    for number in 0..200 {
        assert_eq!(read_all(&mut successor, partition(number)), [(0, vec![number])]);
    }
}
