//! A seeded simulation that knows which records each group has processed, and judges the skips that three
//! views report.
//!
//! `SKIP_SEEDS=10000` plays more seeds.

mod consumer;
mod findings;
mod topic;
mod watcher;
mod world;

use std::collections::BTreeMap;

use milepost_history::{Certainty, Delivery, EventKind, History, Skip};
use milepost_model::{Offset, Timestamp};

use consumer::{Cause, Consumer, Miss, Style};
use world::{STEP_MS, World};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum View {
    Server,
    Following,
    Polling,
}

/// The missed records that were reported.
type Noticed = BTreeMap<(View, Cause), usize>;

/// The table "Skips that milepost does not notice" of docs/history.md.
fn is_invisible(
    world: &World,
    view: View,
    consumer: &Consumer,
    (partition, offset): (usize, i64),
    miss: Miss,
) -> bool {
    // A restart after the jump and its commit hides nothing.
    let restart = world.restarts.iter().rfind(|restart| restart.time_ms <= miss.time_ms);
    let end_at_restart = restart.and_then(|restart| restart.ends.get(partition)).copied().unwrap_or(0);
    let may_be_for_it = |candidate: &&Consumer| {
        candidate.group == consumer.group
            || candidate.habits.style == Style::Split
            || consumer.habits.style == Style::Split
    };
    let may_be_delivered = offset < end_at_restart
        || world
            .consumers
            .iter()
            .filter(may_be_for_it)
            .any(|candidate| candidate.lanes[partition].fetched.contains(&offset));
    let is_member = consumer.habits.style == Style::Member;
    // Without members, only its fetches beside the gap show that the group reads from this cluster.
    let lane = &consumer.lanes[partition];
    let before = (0..offset).rfind(|offset| !lane.missed.contains_key(offset));
    let reads_here = before.is_some_and(|before| {
        before >= end_at_restart
            && lane.fetched.contains(&before)
            && !lane
                .missed
                .range(before..offset)
                .any(|(_, other)| (other.time_ms, other.cause) != (miss.time_ms, miss.cause))
    }) && consumer.habits.style != Style::Split;
    let is_alone = world.consumers.len() == 1;
    if view == View::Server
        && !may_be_delivered
        && (reads_here || (is_member && is_alone))
        && miss.cause != Cause::NewPartition
    {
        return false;
    }
    let was_away = if view == View::Server {
        restart.is_some_and(|restart| restart.time_ms >= miss.caused_ms)
    } else {
        // A recorder looks once in each step.
        !world.outage.is_empty()
            && world.outage.start <= miss.time_ms + STEP_MS
            && miss.caused_ms < world.outage.end
    };
    match miss.cause {
        Cause::Seek => true,
        Cause::Retention => view == View::Server || was_away,
        Cause::NewPartition => was_away || (view == View::Server && may_be_delivered),
        Cause::Reset => !is_member && !consumer.habits.has_epochs,
        Cause::InvalidOffset | Cause::Deletion => false,
    }
}

/// Whether a view cannot know of a miss, or says that it has a gap at that time.
fn is_excused(
    world: &World,
    view: View,
    history: &History,
    consumer: &Consumer,
    place: (usize, i64),
    miss: Miss,
) -> bool {
    let again = miss.again.map(|(cause, time_ms)| Miss { cause, time_ms, ..miss });
    again.into_iter().chain([miss]).any(|miss| {
        let mut gaps = history.gaps_of(&consumer.group);
        let is_in_gap = gaps.any(|gap| gap.overlaps(Timestamp(miss.caused_ms), Timestamp(miss.time_ms)));
        is_in_gap || is_invisible(world, view, consumer, place, miss)
    })
}

fn judge(world: &World, view: View, history: &History, noticed: &mut Noticed) -> Result<(), String> {
    let skips = history.unconfirmed_skips(Timestamp(0));
    for consumer in &world.consumers {
        for (partition, (lane, log)) in consumer.lanes.iter().zip(&world.logs).enumerate() {
            let is_its = |skip: &&Skip<'_>| {
                *skip.event.group == consumer.group && skip.partition.partition.0 as usize == partition
            };
            let skips: Vec<_> = skips.iter().filter(is_its).collect();
            let failed = |what: String| {
                let said: Vec<_> = skips
                    .iter()
                    .map(|skip| (skip.event.kind, skip.offsets.start.0..skip.offsets.end.0, skip.evidence))
                    .collect();
                Err(format!(
                    "{what}; {view:?} of {} in t:{partition} says {said:?}; {:?}",
                    consumer.group, consumer.habits
                ))
            };
            for skip in skips.iter().filter(|skip| skip.evidence == Certainty::Certain) {
                let processed = lane.processed.range(skip.offsets.start.0..skip.offsets.end.0).count() as u64;
                if processed == skip.count() || (processed > 0 && !skip.is_bound) {
                    return failed(format!(
                        "false claim: {processed} offsets from {} were processed",
                        skip.offsets.start
                    ));
                }
            }
            if let Some(why) = skips.iter().find_map(|skip| findings::untruth(skip, lane, log)) {
                return failed(why);
            }
            for (offset, miss) in lane.missed.iter().filter(|(offset, _)| log.records.contains(offset)) {
                if skips.iter().any(|skip| skip.offsets.contains(&Offset(*offset))) {
                    *noticed.entry((view, miss.cause)).or_default() += 1;
                } else if !is_excused(world, view, history, consumer, (partition, *offset), *miss) {
                    return failed(format!("not noticed: {:?} at {offset}", miss.cause));
                }
            }
        }
    }
    Ok(())
}

#[test]
fn each_reported_skip_is_true_and_each_visible_one_is_reported() {
    let seeds = std::env::var("SKIP_SEEDS").map_or(200, |text| text.parse().expect("a number"));
    let (mut noticed, mut failures, mut has_gaps) = (Noticed::new(), Vec::new(), false);
    for seed in 0..seeds {
        let mut world = World::play(seed);
        has_gaps |= world.consumers.iter().any(|consumer| consumer.has_passed_a_gap);
        let [following, polling] = world.watchers.each_ref().map(watcher::Watcher::history);
        for (view, history) in [
            (View::Server, super::history(&mut world.broker)),
            (View::Following, following),
            (View::Polling, polling),
        ] {
            failures.extend(
                judge(&world, view, &history, &mut noticed)
                    .err()
                    .map(|why| format!("seed {seed}: {why}\n  {}", world.trace.join("; "))),
            );
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    assert!(has_gaps, "compaction never left a gap before a consumer");
    // Only the server sees a seek.
    assert!(noticed.len() >= 16 && noticed.contains_key(&(View::Server, Cause::Seek)), "{noticed:?}");
}

#[test]
fn the_judge_finds_planted_errors() {
    let is_found = |expected: &str, plant: fn(&mut History)| {
        (0..200).any(|seed| {
            let mut world = World::play(seed);
            let mut history = super::history(&mut world.broker);
            plant(&mut history);
            judge(&world, View::Server, &history, &mut Noticed::new())
                .is_err_and(|why| why.starts_with(expected))
        })
    };
    assert!(is_found("not noticed", |history| history.events.retain(|event| event.kind != EventKind::Jump)));
    assert!(is_found("false claim", |history| {
        for moved in history.events.iter_mut().flat_map(|event| &mut event.moves) {
            moved.began = moved.after.as_ref().map(|after| after.offset);
        }
    }));
    assert!(is_found("false claim", |history| {
        for moved in history.events.iter_mut().flat_map(|event| &mut event.moves) {
            moved.delivery = Delivery::Nothing;
            moved.began = moved.after.as_ref().map(|after| after.offset);
        }
    }));
}
