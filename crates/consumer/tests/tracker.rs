//! What the model does not play: threads, counters and invalid input.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, mpsc};
use std::thread;
use std::time::Instant;

use milepost_consumer::{Partition, Position, Refused, Token, Tracker};

#[test]
fn no_commit_passes_a_record_that_another_thread_has_not_finished() {
    const RECORDS: usize = 20_000;
    let orders = Partition::new("orders", 0);
    let mut tracker = Tracker::new(64);
    tracker.assign(&orders, Some(0));
    let done: Vec<_> = (0..RECORDS).map(|_| AtomicBool::new(false)).collect();
    let (sender, receiver) = mpsc::channel::<(usize, Token)>();
    let receiver = Mutex::new(receiver);
    let (report, reports) = mpsc::channel();
    let receive = || receiver.lock().unwrap().recv();
    thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| {
                while let Ok((offset, token)) = receive() {
                    done[offset].store(true, Ordering::Relaxed);
                    token.finish();
                    report.send(()).unwrap();
                }
            });
        }
        let sender = sender;
        let (mut delivered, mut committed) = (0, 0);
        while committed < RECORDS {
            while delivered < RECORDS && tracker.room(&orders) > 0 {
                let token = tracker.deliver(&orders, delivered as i64, None, Instant::now()).unwrap();
                sender.send((delivered, token)).unwrap();
                delivered += 1;
            }
            reports.recv().unwrap();
            if let Some(commit) = tracker.begin_commit() {
                let next = commit.positions().next().unwrap().next_offset() as usize;
                assert!(done[committed..next].iter().all(|done| done.load(Ordering::Relaxed)));
                committed = next;
                tracker.confirm(commit);
            }
        }
    });
}

#[test]
fn gaps_overlaps_rewinds_and_commits_are_counted() {
    let orders = Partition::new("orders", 0);
    let mut tracker = Tracker::new(10);
    tracker.assign(&orders, Some(5));
    for offset in [5, 8, 9] {
        tracker.deliver(&orders, offset, None, Instant::now()).unwrap().finish();
    }
    assert!(tracker.deliver(&orders, 9, None, Instant::now()).is_err());
    drop(tracker.begin_commit());
    tracker.rewind(&orders, 5).unwrap();
    // The failed commit may have reached the store, so the old offset is committed again.
    let commit = tracker.begin_commit().unwrap();
    assert_eq!(commit.positions().map(Position::next_offset).collect::<Vec<_>>(), [5]);
    tracker.confirm(commit);

    let counts = tracker.counts();
    assert_eq!((counts.delivered, counts.gaps, counts.overlaps, counts.rewinds), (3, 1, 1, 1));
    assert_eq!((counts.commits_begun, counts.commits_confirmed), (2, 1));
}

#[test]
fn numbers_that_are_no_offsets_never_become_a_position() {
    let orders = Partition::new("orders", 0);
    let mut tracker = Tracker::new(0);
    tracker.assign(&orders, Some(-1001));
    for offset in [-1, i64::MAX] {
        let refused = tracker.deliver(&orders, offset, None, Instant::now()).err();
        assert_eq!(refused, Some(Refused::InvalidOffset(offset)));
    }
    tracker.skip_to(&orders, -1001, None).unwrap();
    assert_eq!(tracker.rewind(&orders, -2), Err(Refused::InvalidOffset(-2)));
    assert!(tracker.begin_commit().is_none());
    assert_eq!(tracker.room(&orders), 1);
}

#[test]
fn a_commit_of_another_tracker_confirms_nothing() {
    let orders = Partition::new("orders", 0);
    let [mut one, mut other] = [Tracker::new(1), Tracker::new(1)];
    for tracker in [&mut one, &mut other] {
        tracker.assign(&orders, None);
        tracker.deliver(&orders, 0, None, Instant::now()).unwrap().finish();
    }
    other.confirm(one.begin_commit().unwrap());
    assert_eq!(other.status(&orders).unwrap().committed, None);
}
