//! Readers that nobody should hear of, through deployments, traffic peaks and added partitions.

use super::alternate;
use crate::application::{Commits, Protocol};
use crate::case::Case;
use crate::cluster::admin::LogEdge;
use crate::operator::Machine;
use crate::setup::{LIMITED_SUFFIX, pick};
use crate::time::{DAY, MINUTE, SECOND};

const END_MS: i64 = 47 * MINUTE;
/// The traffic of a peak is at most twice what the slowest consumer can take.
const PEAK_FACTOR: usize = 12;

pub(super) async fn steady(case: &mut Case) {
    case.app.shape.listeners = case.rng.usize(1..=2);
    case.app.shape.is_compacted = case.rng.bool();
    case.app.shape.is_cleaner_late = alternate(case);
    case.app.shape.retention_ms = pick(&mut case.rng, &[30 * MINUTE, 7 * DAY]);
    case.app.shape.idle_partitions = case.rng.i32(0..=1);
    if case.rng.bool() {
        case.app.group += LIMITED_SUFFIX;
    }
    ordinary_hour(case).await;
}

pub(super) async fn assigned(case: &mut Case) {
    case.app.behaviour.protocol = Protocol::Assign;
    ordinary_hour(case).await;
}

pub(super) async fn timed_sink(case: &mut Case) {
    case.app.behaviour.commits = Commits::Timer { interval_ms: case.rng.i64(1..=15) * MINUTE };
    ordinary_hour(case).await;
}

pub(super) async fn sized_sink(case: &mut Case) {
    case.app.behaviour.commits = Commits::FullBatch { records: case.rng.usize(4..=30) };
    ordinary_hour(case).await;
}

pub(super) async fn retry_topic(case: &mut Case) {
    case.app.behaviour.delay_ms = case.rng.i64(1..=12) * MINUTE;
    // With `latest`, a deployment before the first commit would really lose records.
    case.app.behaviour.offset_reset = LogEdge::Earliest;
    ordinary_hour(case).await;
}

pub(super) async fn quiet_topic(case: &mut Case) {
    case.app.shape.record_gap_ms = case.rng.i64(3..=14) * MINUTE;
    ordinary_hour(case).await;
}

pub(super) async fn purging(case: &mut Case) {
    case.app.behaviour.commits = Commits::Timer { interval_ms: 30 * SECOND };
    case.app.behaviour.purges = true;
    ordinary_hour(case).await;
}

pub(super) async fn never_commits(case: &mut Case) {
    case.app.behaviour.commits = Commits::Never;
    case.app.behaviour.offset_reset = LogEdge::Earliest;
    case.launch(30..=45).await;
    ask_doctor(case).await;
}

pub(super) async fn scales_to_zero(case: &mut Case) {
    case.app.shape.record_gap_ms = case.rng.i64(3..=10) * MINUTE;
    case.launch(2..=5).await;
    while case.now_ms() < END_MS {
        case.stop();
        case.wait_until(END_MS, |case| case.topic().ledger.oldest_waiting_ms().is_some()).await;
        case.wait_seconds(15..=90).await;
        case.start();
        case.wait_minutes(2..=5).await;
    }
}

pub(super) async fn slow_records(case: &mut Case) {
    case.launch(5..=20).await;
    while case.now_ms() < END_MS {
        case.note("a record takes minutes");
        case.app.behaviour.hung = vec![0];
        case.wait_minutes(1..=4).await;
        case.app.behaviour.hung.clear();
        case.wait_minutes(8..=15).await;
    }
}

pub(super) async fn backfill(case: &mut Case) {
    case.app.behaviour.records_per_minute = 24.0;
    case.launch(10..=25).await;
    let records = case.rng.usize(100..=400);
    case.note(format!("each partition gets {records} records from yesterday"));
    case.topic().backdating_ms = DAY;
    case.topic().write_burst(records);
    case.topic().backdating_ms = 0;
    case.wait_minutes(2..=15).await;
    ask_doctor(case).await;
}

pub(super) async fn transactional(case: &mut Case) {
    case.launch(2..=2).await;
    // Without other producers, a marker or an aborted batch is the end of the log.
    case.topic().records_per_write = case.rng.usize(0..=1);
    let seconds = pick(&mut case.rng, &[30, 120, 300]);
    case.note(format!("transactions stay open for up to {seconds}s"));
    while case.now_ms() < END_MS - 20 * MINUTE {
        case.topic().begin_transaction();
        case.wait_seconds(seconds / 2..=seconds).await;
        let commits = case.rng.u8(..5) > 0;
        case.topic().end_transaction(commits);
    }
    if case.topic().records_per_write == 0 {
        case.note("an added partition gets only aborted records");
        case.topic().add_partition();
        case.wait(MINUTE).await;
        case.topic().write_to_all_partitions();
        case.topic().begin_transaction();
        case.topic().end_transaction(false);
    }
    case.note("the transactional producer rests");
    case.wait_minutes(15..=20).await;
    ask_doctor(case).await;
}

async fn ordinary_hour(case: &mut Case) {
    case.launch(3..=20).await;
    while case.now_ms() < END_MS - 10 * MINUTE {
        // An outage would make a deployment or a peak last longer than five minutes.
        case.avoid_outages(6 * MINUTE).await;
        match case.rng.u8(..6) {
            0 | 1 => deploy(case).await,
            2 | 3 => peak(case).await,
            4 => add_partition(case).await,
            _ => ask_doctor(case).await,
        }
        case.catch_up().await;
        case.wait_minutes(5..=12).await;
    }
}

async fn deploy(case: &mut Case) {
    case.stop();
    case.wait_seconds(5..=300).await;
    case.start();
}

async fn peak(case: &mut Case) {
    case.note("a traffic peak begins");
    case.topic().records_per_write = PEAK_FACTOR;
    case.wait_minutes(1..=5).await;
    case.topic().records_per_write = 1;
    case.note("the peak ends");
}

async fn add_partition(case: &mut Case) {
    case.note("the topic gets another partition");
    case.topic().add_partition();
    // The producers learn of it after the consumers, or `latest` would really lose records.
    case.wait(MINUTE).await;
    case.topic().write_to_all_partitions();
    case.topic().write_burst(1);
}

async fn ask_doctor(case: &mut Case) {
    case.machine = pick(&mut case.rng, &[Machine::Team, Machine::Laptop]);
    let mut fixes = case.fixes_from_doctor().await;
    for fix in &mut fixes {
        fix.must_stay = true;
    }
    case.follow_all(fixes).await;
}
