//! Records that are deleted while the commit that covers them waits for the end of its transaction.

use milepost_history::{EventKind, LogEnds};
use milepost_model::{Offset, PartitionIndex, TransactionEnd};

use crate::rig::{MINUTE_MS, Rig};

const PRODUCER: i64 = 1;

/// The group `g` is at 20 in `t:0`, and a transaction has this commit. Then the log starts at 30.
fn purged_during(group: &str, commit: (i32, i64)) -> Rig {
    let mut rig = Rig::new();
    rig.join("g");
    rig.commit("g", &[(0, 20)]);
    rig.commit_in(Some(PRODUCER), group, &[commit]);
    rig.follow();
    purge(&mut rig);
    rig
}

fn purge(rig: &mut Rig) {
    rig.recorder.note_log("t", PartitionIndex(0), LogEnds { start: Offset(30), end: Offset(40) }, rig.now);
    rig.wait(MINUTE_MS);
}

fn has_loss(rig: &mut Rig) -> bool {
    rig.wait(MINUTE_MS);
    rig.events().iter().any(|(kind, _)| *kind == EventKind::Overtaken)
}

#[test]
fn the_records_are_lost_only_if_the_transaction_aborts() {
    for (end, is_lost) in [(TransactionEnd::Commit, false), (TransactionEnd::Abort, true)] {
        let mut rig = purged_during("g", (0, 30));
        assert!(!has_loss(&mut rig));
        rig.restart();
        purge(&mut rig);
        assert!(!has_loss(&mut rig));

        rig.end_transaction(PRODUCER, end);
        assert_eq!(has_loss(&mut rig), is_lost, "{end:?}");
    }
}

#[test]
fn a_pending_commit_that_does_not_cover_the_records_delays_nothing() {
    for (group, commit) in [("g", (0, 29)), ("g", (1, 30)), ("other", (0, 30))] {
        assert!(has_loss(&mut purged_during(group, commit)), "{group} {commit:?}");
    }
}
