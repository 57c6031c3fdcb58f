//! The whole broker on a disk that loses power, and on a store far away that servers take over from each other: many seeds, and
//! the proof that bugs would be noticed.
//!
//! `SIM_SEEDS` sets the number of seeds, `TEST_TIER=full` runs all of them, and `SIM_SEED` replays one.

use std::collections::BTreeSet;
use std::env;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Instant;

use milepost_sim::{Counts, FarJournalBug, GroupBug, LogBug, PlantedBug, Report, StoreBug, run};

/// Seeds of a full run, and of an ordinary one.
const FULL_SEEDS: u64 = 1000;
const ORDINARY_SEEDS: u64 = 150;
/// Within how many seeds each planted bug must be noticed.
const BUG_SEEDS: u64 = 60;

/// Seeds that are played twice.
const TRACED_SEEDS: std::ops::Range<u64> = 7..12;

/// Seeds that failed once, one in a line, with the reason after `#`.
const ONCE_FAILED: &str = include_str!("../seeds.txt");

fn seeds() -> Vec<u64> {
    let number = |name: &str| env::var(name).ok().map(|text| text.parse::<u64>().expect("a number"));
    if let Some(seed) = number("SIM_SEED") {
        return vec![seed];
    }
    let is_full = env::var("TEST_TIER").is_ok_and(|tier| tier == "full");
    let count = number("SIM_SEEDS").unwrap_or(if is_full { FULL_SEEDS } else { ORDINARY_SEEDS });
    once_failed().into_iter().chain(0..count).collect()
}

fn once_failed() -> Vec<u64> {
    let numbers = ONCE_FAILED.lines().map(|line| line.split('#').next().unwrap_or_default().trim());
    numbers.filter(|text| !text.is_empty()).map(|text| text.parse().expect("a seed a line")).collect()
}

/// Plays a seed; a panic of the node is a failure like any other.
fn play(seed: u64, bug: Option<PlantedBug>) -> Result<Report, String> {
    match catch_unwind(AssertUnwindSafe(|| run(seed, bug))) {
        Ok(result) => result.map_err(|violation| violation.to_string()),
        Err(panic) => {
            let words = panic.downcast_ref::<String>().cloned();
            let words = words.or_else(|| panic.downcast_ref::<&str>().map(|words| (*words).to_owned()));
            Err(format!("panic: {}", words.unwrap_or_default()))
        }
    }
}

#[test]
fn nothing_acknowledged_is_lost_and_nothing_half_is_there() {
    let seeds = seeds();
    let began = Instant::now();
    let mut simulated_ms = 0;
    let mut batches = 0;
    let mut commits = 0;
    let mut counts = Counts::default();
    let mut failed = Vec::new();
    for seed in &seeds {
        match play(*seed, None) {
            Ok(report) => {
                simulated_ms += report.simulated_ms;
                batches += report.batches;
                commits += report.commits;
                counts.add(&report.counts);
            }
            Err(why) => {
                println!("seed {seed}: {}", why.lines().last().unwrap_or_default());
                failed.push((seed, why));
            }
        }
    }
    if let Some((seed, why)) = failed.first() {
        let all: Vec<_> = failed.iter().map(|(seed, _)| *seed).collect();
        panic!(
            "seeds {all:?} fail; replay the first with\n  \
             SIM_SEED={seed} cargo test -p milepost-sim --test runs nothing_acknowledged\n{why}"
        );
    }
    let (hours, seconds) = (simulated_ms as f64 / 3_600_000.0, began.elapsed().as_secs_f64());
    println!("{hours:.1} simulated hours in {seconds:.0} s: {:.0} hours an hour", hours * 3600.0 / seconds);
    println!("{} seeds: {batches} batches and {commits} commits were acknowledged; {counts:?}", seeds.len());
    // Runs in which hardly anything is acknowledged would prove nothing. A single one may have such a short life.
    let count = seeds.len() as u64;
    let acknowledged = batches.min(commits);
    assert!(count == 1 || acknowledged > 10 * count, "{batches} batches, {commits} commits");
    assert!(count < ORDINARY_SEEDS || counts.all_happened(), "{counts:?}");
}

/// The first seed that notices the bug, and the broken promise.
fn first_notice(bug: PlantedBug) -> Option<(u64, String)> {
    (0..BUG_SEEDS).find_map(|seed| {
        let why = play(seed, Some(bug)).err()?;
        Some((seed, why.lines().last().unwrap_or_default().to_owned()))
    })
}

fn assert_noticed(bug: PlantedBug) {
    let notice = first_notice(bug);
    eprintln!("{bug:?}: {notice:?}");
    assert!(notice.is_some(), "{bug:?} is not noticed within {BUG_SEEDS} seeds");
}

#[test]
fn an_answer_before_its_sync_is_noticed() {
    assert_noticed(PlantedBug::AnswerBeforeSync);
}

#[test]
fn a_sync_that_does_nothing_is_noticed() {
    assert_noticed(PlantedBug::NoSync);
}

#[test]
fn a_folder_sync_that_does_nothing_is_noticed() {
    assert_noticed(PlantedBug::NoDirectorySync);
}

#[test]
fn a_segment_trusted_above_its_checkpoint_is_noticed() {
    assert_noticed(PlantedBug::Log(LogBug::SegmentsTrusted));
}

#[test]
fn a_wall_clock_trusted_after_a_jump_is_noticed() {
    assert_noticed(PlantedBug::Log(LogBug::ClockTrusted));
}

#[test]
fn a_wrong_clock_that_is_trusted_after_a_takeover_is_noticed() {
    assert_noticed(PlantedBug::Log(LogBug::StoredTimeIgnored));
}

#[test]
fn forgotten_aborted_transactions_are_noticed() {
    assert_noticed(PlantedBug::Log(LogBug::AbortedTransactionsForgotten));
}

#[test]
fn committed_offsets_of_aborted_transactions_are_noticed() {
    assert_noticed(PlantedBug::Log(LogBug::OffsetsAlwaysCommitted));
}

#[test]
fn deleted_records_that_come_back_are_noticed() {
    assert_noticed(PlantedBug::Log(LogBug::DeletionsNotWritten));
}

#[test]
fn compacted_segments_that_replace_others_too_early_are_noticed() {
    assert_noticed(PlantedBug::Log(LogBug::SegmentsReplacedEarly));
}

#[test]
fn an_answer_before_its_round_is_in_the_store_is_noticed() {
    assert_noticed(PlantedBug::FarJournal(FarJournalBug::RoundNotAwaited));
}

#[test]
fn a_refused_round_that_is_acknowledged_is_noticed() {
    assert_noticed(PlantedBug::FarJournal(FarJournalBug::ErrorIgnored));
}

#[test]
fn a_replaced_owner_that_answers_from_its_memory_is_noticed() {
    assert_noticed(PlantedBug::FarJournal(FarJournalBug::ProofInvented));
}

#[test]
fn a_replaced_owner_that_acknowledges_writes_is_noticed() {
    assert_noticed(PlantedBug::FarJournal(FarJournalBug::TakeoverIgnored));
}

#[test]
fn wrong_answers_of_a_store_are_noticed() {
    for bug in [StoreBug::SilenceIsSuccess, StoreBug::ConditionIgnored, StoreBug::FailureIsMissing] {
        assert_noticed(PlantedBug::Store(bug));
    }
}

#[test]
fn a_partition_assigned_before_it_is_revoked_is_noticed() {
    assert_noticed(PlantedBug::RevocationNotAwaited);
}

#[test]
fn partitions_that_an_upgrade_takes_from_their_consumers_are_noticed() {
    assert_noticed(PlantedBug::Groups(GroupBug::AssignmentsForgotten));
}

#[test]
fn epochs_that_return_after_an_upgrade_are_noticed() {
    assert_noticed(PlantedBug::Groups(GroupBug::EpochsRepeated));
}

#[test]
fn generations_that_return_after_a_downgrade_are_noticed() {
    assert_noticed(PlantedBug::Groups(GroupBug::GenerationsRepeated));
}

#[test]
fn a_change_of_settings_that_resets_others_is_noticed() {
    assert_noticed(PlantedBug::OtherSettingReset);
}

#[test]
fn one_seed_gives_one_trace() {
    let mut traces = BTreeSet::new();
    for seed in TRACED_SEEDS {
        let first = play(seed, None).expect("the seed holds");
        let second = play(seed, None).expect("the seed holds");
        assert_eq!(first, second, "seed {seed} gave two runs");
        traces.insert(first.trace);
    }
    assert_eq!(traces.len(), TRACED_SEEDS.count(), "two seeds gave one run");
}
