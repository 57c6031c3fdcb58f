//! The whole broker on a disk that loses power, and on a store far away that servers take over from each
//! other: many seeds, and the proof that bugs would be noticed.
//!
//! `SIM_SEEDS` sets the number of seeds, `TEST_LENGTH=long` runs all of them, and `SIM_SEED` replays one.

use std::collections::BTreeSet;
use std::env;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Instant;

use milepost_sim::{
    BrokerBug, CollectorBug, Counts, FarJournalBug, GroupBug, HistoryBug, LogBug, PlantedBug, Report,
    StoreBug, Violation, run, run_absences, run_restores,
};

/// Seeds of a long run, and of an ordinary one.
const LONG_SEEDS: u64 = 1000;
const ORDINARY_SEEDS: u64 = 150;
/// Within how many seeds each planted bug must be noticed.
const BUG_SEEDS: u64 = 200;

/// Seeds with restores, and with absences, in an ordinary run. A long run has [`LONG_SEEDS`].
const SMALL_MODEL_SEEDS: u64 = 30;

/// Seeds that are played twice.
const TRACED_SEEDS: std::ops::Range<u64> = 7..12;

/// Seeds that failed once, one in a line, with the reason after `#`.
const ONCE_FAILED: &str = include_str!("../seeds.txt");

fn seeds(ordinary: u64) -> Vec<u64> {
    let number = |name: &str| env::var(name).ok().map(|text| text.parse::<u64>().expect("a number"));
    if let Some(seed) = number("SIM_SEED") {
        return vec![seed];
    }
    let is_long = env::var("TEST_LENGTH").is_ok_and(|length| length == "long");
    let count = number("SIM_SEEDS").unwrap_or(if is_long { LONG_SEEDS } else { ordinary });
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
    let seeds = seeds(ORDINARY_SEEDS);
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
    // Runs in which hardly anything is acknowledged would prove nothing. A single one may have such a short
    // life.
    let count = seeds.len() as u64;
    let acknowledged = batches.min(commits);
    assert!(count == 1 || acknowledged > 10 * count, "{batches} batches, {commits} commits");
    assert!(count < ORDINARY_SEEDS || counts.missed().is_empty(), "never happened: {:?}", counts.missed());
}

/// Fails unless the bug breaks the promise whose violation has these words. A panic or another violation does
/// not count: it would not show that the model checks this promise.
fn assert_noticed(bug: PlantedBug, words: &str) {
    assert_noticed_by(run, bug, words);
}

fn assert_noticed_by<T>(
    run: fn(u64, Option<PlantedBug>) -> Result<T, Violation>,
    bug: PlantedBug,
    words: &str,
) {
    let mut others = Vec::new();
    for seed in 0..BUG_SEEDS {
        match catch_unwind(|| run(seed, Some(bug))) {
            Ok(Ok(_)) => {}
            Ok(Err(violation)) if violation.what.contains(words) => {
                return eprintln!("{bug:?}: seed {seed}: {}", violation.what);
            }
            Ok(Err(violation)) => others.push((seed, violation.what)),
            Err(_) => others.push((seed, "a panic".to_owned())),
        }
    }
    panic!("{bug:?} causes no \"{words}\" within {BUG_SEEDS} seeds; other failures: {others:#?}");
}

#[test]
fn an_answer_before_its_sync_is_noticed() {
    assert_noticed(PlantedBug::AnswerBeforeSync, "which was acknowledged or seen");
}

#[test]
fn a_sync_that_does_nothing_is_noticed() {
    assert_noticed(PlantedBug::NoSync, "acknowledged data is damaged");
}

#[test]
fn a_folder_sync_that_does_nothing_is_noticed() {
    assert_noticed(PlantedBug::NoDirectorySync, "was created and is gone");
}

#[test]
fn a_segment_trusted_above_its_checkpoint_is_noticed() {
    assert_noticed(PlantedBug::Log(LogBug::SegmentsTrusted), "cannot be read: CORRUPT_MESSAGE");
}

#[test]
fn a_wall_clock_trusted_after_a_jump_is_noticed() {
    assert_noticed(PlantedBug::Log(LogBug::ClockTrusted), "is out of range, and");
}

#[test]
fn a_wrong_clock_that_is_trusted_after_a_takeover_is_noticed() {
    assert_noticed(PlantedBug::Log(LogBug::StoredTimeIgnored), "OffsetFetch returns no offset");
}

#[test]
fn forgotten_aborted_transactions_are_noticed() {
    assert_noticed(
        PlantedBug::Log(LogBug::AbortedTransactionsForgotten),
        "its producer never asked for that",
    );
}

#[test]
fn committed_offsets_of_aborted_transactions_are_noticed() {
    assert_noticed(PlantedBug::Log(LogBug::OffsetsAlwaysCommitted), "its producer never asked for that");
}

#[test]
fn deleted_records_that_come_back_are_noticed() {
    assert_noticed(PlantedBug::Log(LogBug::DeletionsNotWritten), "and no client deleted records");
}

#[test]
fn compacted_segments_that_replace_others_too_early_are_noticed() {
    assert_noticed(PlantedBug::Log(LogBug::SegmentsReplacedEarly), "partitions are offline");
}

#[test]
fn an_answer_before_its_round_is_in_the_store_is_noticed() {
    assert_noticed(PlantedBug::FarJournal(FarJournalBug::RoundNotAwaited), "which was acknowledged or seen");
}

#[test]
fn a_refused_round_that_is_acknowledged_is_noticed() {
    // In most seeds this bug breaks another promise first. The search begins near one in which it does not.
    let run_later = |seed, bug| run(seed + 120, bug);
    assert_noticed_by(
        run_later,
        PlantedBug::FarJournal(FarJournalBug::ErrorIgnored),
        "was refused or lost, and is in",
    );
}

#[test]
fn a_replaced_owner_that_answers_from_its_memory_is_noticed() {
    assert_noticed(PlantedBug::FarJournal(FarJournalBug::ProofInvented), "got after the takeover");
}

#[test]
fn a_replaced_owner_that_acknowledges_writes_is_noticed() {
    assert_noticed(PlantedBug::FarJournal(FarJournalBug::TakeoverIgnored), "got after the takeover");
}

#[test]
fn wrong_answers_of_a_store_are_noticed() {
    for bug in [StoreBug::SilenceIsSuccess, StoreBug::ConditionIgnored, StoreBug::FailureIsMissing] {
        assert_noticed(PlantedBug::Store(bug), "acknowledged data is damaged");
    }
}

#[test]
fn a_store_that_goes_back_behind_a_trusted_connection_is_noticed() {
    assert_noticed(PlantedBug::Store(StoreBug::ConnectionsNotCounted), "acknowledged data is damaged");
}

#[test]
fn a_part_that_the_collector_deletes_too_early_is_noticed() {
    assert_noticed(PlantedBug::Collector(CollectorBug::PartDeletedEarly), "acknowledged data is damaged");
}

#[test]
fn a_live_extent_that_the_collector_leaves_out_is_noticed() {
    assert_noticed(PlantedBug::Collector(CollectorBug::LiveExtentLeftOut), "cannot be read");
}

#[test]
fn a_partition_assigned_before_it_is_revoked_is_noticed() {
    assert_noticed(PlantedBug::Groups(GroupBug::RevocationNotAwaited), "still owns it");
}

#[test]
fn partitions_that_an_upgrade_takes_from_their_consumers_are_noticed() {
    assert_noticed(PlantedBug::Groups(GroupBug::AssignmentsForgotten), "still owns it");
}

#[test]
fn a_foreign_commit_that_the_guard_stores_is_noticed() {
    assert_noticed(PlantedBug::Groups(GroupBug::ForeignCommitsStored), "a foreign commit by");
}

#[test]
fn epochs_that_return_after_an_upgrade_are_noticed() {
    assert_noticed(PlantedBug::Groups(GroupBug::EpochsRepeated), "joins with epoch");
}

#[test]
fn generations_that_return_after_a_downgrade_are_noticed() {
    assert_noticed(PlantedBug::Groups(GroupBug::GenerationsRepeated), "goes back from");
}

#[test]
fn a_change_of_settings_that_resets_others_is_noticed() {
    assert_noticed(PlantedBug::Broker(BrokerBug::OtherSettingReset), "after a start, and not one of");
}

#[test]
fn a_turn_without_a_hold_is_noticed() {
    assert_noticed(PlantedBug::Broker(BrokerBug::TurnWithoutHold), "on the same connection");
}

#[test]
fn a_result_of_a_job_from_before_a_takeover_is_noticed() {
    assert_noticed(PlantedBug::Broker(BrokerBug::JobAfterTakeover), "the answer does not fit its request");
}

#[test]
fn a_history_that_resumes_beyond_its_samples_is_noticed() {
    assert_noticed(PlantedBug::History(HistoryBug::ResumedAtLastEvent), "was deleted, and the history has 0");
}

#[test]
fn clients_live_on_through_restores_of_older_backups() {
    for seed in seeds(SMALL_MODEL_SEEDS) {
        if let Err(violation) = run_restores(seed, None) {
            panic!(
                "replay it with\n  SIM_SEED={seed} cargo test -p milepost-sim --test runs clients_live\n{violation}"
            );
        }
    }
}

#[test]
fn records_that_a_restored_server_takes_for_duplicates_are_noticed() {
    assert_noticed_by(run_restores, PlantedBug::Broker(BrokerBug::ProducerIdsRepeated), "and is not there");
}

#[test]
fn leader_epochs_that_a_second_restore_repeats_are_noticed() {
    assert_noticed_by(run_restores, PlantedBug::RestoreEpochsRepeated, "and clients have seen");
}

#[test]
fn absent_groups_miss_no_record_that_retention_has_kept() {
    for seed in seeds(SMALL_MODEL_SEEDS) {
        if let Err(violation) = run_absences(seed, None) {
            panic!(
                "replay it with\n  SIM_SEED={seed} cargo test -p milepost-sim --test runs absent_groups\n{violation}"
            );
        }
    }
}

#[test]
fn an_expired_offset_at_the_end_of_its_log_is_noticed() {
    assert_noticed_by(run_absences, PlantedBug::Groups(GroupBug::EndOfLogExcluded), "gets [] of partition");
}

#[test]
fn partitions_without_their_starts_are_noticed() {
    assert_noticed_by(
        run_absences,
        PlantedBug::Broker(BrokerBug::RefusedStartsIgnored),
        "gets [] of partition",
    );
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
