//! A recorder that is killed at random moments has each event once, or a gap, and never knows a position that
//! is too late.

use std::collections::BTreeMap;

use milepost_history::{EventKind, History, PastPosition, Tier};
use milepost_model::{Timestamp, TransactionEnd};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use crate::rig::{DAY_MS, HOUR_MS, MINUTE_MS, Rig, topic_partition};

const GROUPS: [&str; 3] = ["a", "b", "c"];

#[derive(Clone, Debug)]
enum Step {
    /// A member adds `by` to an offset, perhaps in the open transaction.
    Commit {
        group: usize,
        partition: i32,
        by: i64,
        is_transactional: bool,
    },
    EndTransaction(TransactionEnd),
    Reset {
        group: usize,
        to: i64,
    },
    Delete {
        group: usize,
    },
    Wait(i64),
    Read(usize),
    Sample(usize),
    Store,
    /// The recorder crashes after this number of chunks of its current write have become durable.
    Crash(usize),
    Compact,
}

fn step() -> impl Strategy<Value = Step> {
    let group = || 0..GROUPS.len();
    let waits = prop::sample::select(vec![5_000, MINUTE_MS, MINUTE_MS, HOUR_MS, DAY_MS, 3 * DAY_MS]);
    prop_oneof![
        12 => (group(), 0..2, -3..20_i64, prop::bool::weighted(0.2))
            .prop_map(|(group, partition, by, is_transactional)| Step::Commit { group, partition, by, is_transactional }),
        2 => prop::sample::select(vec![TransactionEnd::Commit, TransactionEnd::Abort]).prop_map(Step::EndTransaction),
        1 => (group(), 0..200_i64).prop_map(|(group, to)| Step::Reset { group, to }),
        1 => group().prop_map(|group| Step::Delete { group }),
        5 => waits.prop_map(Step::Wait),
        6 => (1..30_usize).prop_map(Step::Read),
        6 => (1..12_usize).prop_map(Step::Sample),
        8 => Just(Step::Store),
        2 => (0..3_usize).prop_map(Step::Crash),
        1 => Just(Step::Compact),
    ]
}

type Offsets = BTreeMap<(usize, i32), i64>;

/// The true offsets, and the transaction's.
#[derive(Default)]
struct Truth {
    offsets: Offsets,
    pending: Offsets,
    past: Vec<(Timestamp, Offsets)>,
}

fn write(rig: &mut Rig, truth: &mut Truth, step: &Step) {
    let set = |truth: &mut Truth, key, offset: Option<i64>| {
        truth.pending.remove(&key);
        offset.map(|offset| truth.offsets.insert(key, offset)).unwrap_or_else(|| truth.offsets.remove(&key));
    };
    match *step {
        Step::Commit { group, partition, by, is_transactional } => {
            let offset = truth.offsets.get(&(group, partition)).unwrap_or(&50) + by;
            rig.metadata = (offset % 3).to_string();
            rig.join(GROUPS[group]);
            rig.commit_in(is_transactional.then_some(1), GROUPS[group], &[(partition, offset)]);
            if is_transactional {
                truth.pending.insert((group, partition), offset);
            } else {
                set(truth, (group, partition), Some(offset));
            }
        }
        Step::EndTransaction(end) => {
            rig.end_transaction(1, end);
            let pending = std::mem::take(&mut truth.pending);
            truth.offsets.extend(pending.into_iter().filter(|_| end == TransactionEnd::Commit));
        }
        Step::Reset { group, to } => {
            rig.join(GROUPS[group]);
            rig.leave(GROUPS[group]);
            rig.commit(GROUPS[group], &[(0, to), (1, to)]);
            (0..2).for_each(|partition| set(truth, (group, partition), Some(to)));
        }
        Step::Delete { group } => {
            rig.delete(GROUPS[group], &[0, 1]);
            (0..2).for_each(|partition| set(truth, (group, partition), None));
        }
        Step::Wait(ms) => rig.now = rig.now.plus_ms(ms),
        _ => return,
    }
    truth.past.push((rig.now, truth.offsets.clone()));
}

/// Plays the steps. Returns the rig with the faults, one whose recorder had none, and the truth.
fn play(steps: &[Step], compacts: bool) -> (Rig, Rig, Truth) {
    let (mut faulty, mut steady, mut truth, mut same) =
        (Rig::new(), Rig::new(), Truth::default(), Truth::default());
    for step in steps {
        write(&mut faulty, &mut truth, step);
        write(&mut steady, &mut same, step);
        steady.follow();
        match *step {
            Step::Read(count) => faulty.read(count),
            Step::Sample(entries) => faulty.sample(entries),
            Step::Store => faulty.stored.extend(faulty.recorder.take_chunks()),
            Step::Crash(durable) => {
                faulty.stored.extend(faulty.recorder.take_chunks().into_iter().take(durable));
                faulty
                    .stored
                    .retain(|chunk| chunk.tier != Tier::Fine || faulty.now < chunk.written.plus_ms(DAY_MS));
                faulty.restart();
            }
            Step::Compact if compacts => faulty.compact(),
            _ => {}
        }
    }
    (faulty, steady, truth)
}

fn check_positions(history: &History, truth: &Truth) -> Result<(), TestCaseError> {
    for (time, offsets) in &truth.past {
        for (group, name) in GROUPS.iter().enumerate() {
            let known = history.positions_at(name, *time);
            for partition in 0..2 {
                let true_offset = offsets.get(&(group, partition)).copied();
                match known.get(&topic_partition(partition)) {
                    Some(PastPosition::At { position, at_most, may_miss_rewind: false, .. }) => {
                        let range = position.offset.0..=at_most.map_or(i64::MAX, |offset| offset.0);
                        let is_right = true_offset.is_some_and(|offset| range.contains(&offset));
                        prop_assert!(
                            is_right,
                            "{name}-{partition} at {time:?}: {true_offset:?}, not {range:?}"
                        );
                    }
                    Some(PastPosition::NoOffset) => {
                        prop_assert_eq!(true_offset, None, "{}-{} at {:?}", name, partition, time);
                    }
                    _ => prop_assert!(true_offset.is_none() || !history.gaps.is_empty()),
                }
            }
        }
    }
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn crashes_neither_lose_nor_repeat_an_event(steps in prop::collection::vec(step(), 1..150)) {
        let (mut faulty, mut steady, truth) = play(&steps, false);
        // A restart forgets when a group became empty, which only tells an expiry from a deletion.
        let events = |rig: &mut Rig| {
            let mut events = rig.history().events;
            events.iter_mut().filter(|event| event.kind.is_removal()).for_each(|event| event.kind = EventKind::Removal);
            events.into_iter().map(|event| (event.id(), event.kind, event.is_exact, event.moves)).collect::<Vec<_>>()
        };
        prop_assert_eq!(events(&mut faulty), events(&mut steady));
        prop_assert_eq!(faulty.entries(Tier::Events), steady.entries(Tier::Events));
        prop_assert_eq!(&faulty.history().gaps, &[]);
        check_positions(&faulty.history(), &truth)?;
    }

    #[test]
    fn compaction_hides_an_event_only_in_a_marked_gap(steps in prop::collection::vec(step(), 1..150)) {
        let (mut faulty, mut steady, truth) = play(&steps, true);
        let (found, all) = (faulty.history(), steady.history());
        for event in all.events.iter().filter(|event| event.kind != EventKind::Start) {
            let is_found = found.events.iter().any(|other| other.group == event.group && other.time.0.abs_diff(event.time.0) < 2_000);
            let is_marked = found.gaps_of(&event.group).any(|gap| gap.overlaps(event.time, event.time));
            prop_assert!(is_found || is_marked, "{event:?} is missing beside {:?}", found.gaps);
        }
        check_positions(&found, &truth)?;
    }
}
