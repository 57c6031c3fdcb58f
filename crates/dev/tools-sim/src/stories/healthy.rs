//! What happens on ordinary days, and what nobody should hear of.

use crate::case::Case;
use crate::operator::{Fix, Risk};
use crate::oracle::alerts::Danger;
use crate::oracle::change::planned_moves;
use crate::oracle::ledger::Record;
use crate::oracle::{Symptom, list, text};
use crate::setup::NEIGHBOUR_SUFFIX;
use crate::time::{DAY, MINUTE, SECOND};

/// The traffic of a peak is at most twice what the slowest consumer can take.
const PEAK_FACTOR: usize = 12;

pub(super) async fn ask_doctor(case: &mut Case) {
    case.wait_minutes(0..=2).await;
    case.draw_machine();
    let mut fixes = case.fixes_from_doctor().await;
    if case.is_healthy() {
        // The team knows that its job has read what it "may have skipped".
        fixes.retain(|fix| fix.source != "skipped-records");
        case.follow_all(fixes.into_iter().map(Fix::without_move).collect()).await;
    }
}

pub(super) async fn deploy(case: &mut Case) {
    // An outage would make a deployment or a peak last longer than five minutes.
    case.avoid_outages(6 * MINUTE).await;
    case.stop();
    case.wait_seconds(5..=300).await;
    case.catch_up().await;
    case.wait_minutes(3..=6).await;
}

pub(super) async fn add_partition(case: &mut Case) {
    case.catch_up().await;
    case.topic().add_partition();
    // The producers learn of it after the consumers, or `latest` would really lose records.
    case.avoid_outages(3 * MINUTE).await;
    case.wait(MINUTE).await;
    case.topic().write_to_all_partitions();
    case.topic().write_burst(1);
    case.catch_up().await;
}

pub(super) async fn short_jobs(case: &mut Case) {
    if !case.is_healthy() && !case.has_place() {
        case.trouble(
            &[Danger::CrashLoop, Danger::NoFirstCommit],
            "with `latest`, a short run may never commit where it has no offset",
        );
    }
    for _ in 0..case.rng.u8(1..=4) {
        case.stop();
        case.wait_seconds(30..=120).await;
        case.run_job().await;
    }
    case.stop();
    ask_doctor(case).await;
    case.catch_up().await;
}

pub(super) async fn renew(case: &mut Case) {
    if case.has_place() {
        case.move_group("group reset GROUP +0 --all-topics --keep-metadata --renew", Risk::Harmless).await;
        case.catch_up().await;
    }
}

pub(super) async fn carry_on(case: &mut Case) {
    case.wait_minutes(8..=16).await;
}

/// The reader purges in any story. Here `doctor` looks often, so that it meets a pending commit.
pub(super) async fn purge(case: &mut Case) {
    for _ in 0..8 {
        ask_doctor(case).await;
    }
}

pub(super) async fn peak(case: &mut Case) {
    case.avoid_outages(6 * MINUTE).await;
    case.topic().records_per_write = PEAK_FACTOR;
    case.wait_minutes(1..=5).await;
    case.topic().records_per_write = 1;
    case.catch_up().await;
    case.wait_minutes(3..=6).await;
}

pub(super) async fn slow_record(case: &mut Case) {
    case.app.behaviour.hung = vec![0];
    case.wait_minutes(1..=4).await;
    case.app.behaviour.hung.clear();
    case.wait_minutes(3..=6).await;
}

pub(super) async fn scale_to_zero(case: &mut Case) {
    for _ in 0..case.rng.u8(2..=4) {
        case.stop();
        let stopped_ms = case.now_ms();
        // An autoscaler watches the lag of all topics, which also counts aborted records.
        let has_lag = |case: &mut Case| {
            case.app.listeners.iter().map(|listener| &listener.topic.ledger).any(|ledger| {
                let has_grown = ledger.records.last().is_some_and(|last| last.arrived_ms > stopped_ms);
                has_grown || ledger.oldest_waiting_ms().is_some()
            })
        };
        case.wait_until(DAY, has_lag).await;
        case.wait_seconds(15..=90).await;
        case.catch_up().await;
        case.wait_minutes(1..=3).await;
    }
}

pub(super) async fn backfill(case: &mut Case) {
    let records = case.rng.usize(100..=300);
    case.topic().backdating_ms = DAY;
    case.topic().write_burst(records);
    case.topic().backdating_ms = 0;
    ask_doctor(case).await;
    case.catch_up().await;
}

pub(super) async fn transactions(case: &mut Case) {
    // Without other producers, a marker or an aborted batch is the end of the log.
    case.topic().records_per_write = case.rng.usize(0..=1);
    for _ in 0..3 {
        case.topic().begin_transaction();
        case.wait_seconds(15..=300).await;
        let commits = case.rng.u8(..5) > 0;
        case.topic().end_transaction(commits);
    }
    if case.topic().records_per_write == 0 {
        case.note("the idle partitions get only aborted records");
        let all = case.topic().partitions();
        let busy = std::mem::replace(&mut case.topic().busy, all);
        case.topic().begin_transaction();
        case.topic().end_transaction(false);
        case.topic().busy = busy;
        case.wait_minutes(15..=17).await;
    }
    ask_doctor(case).await;
    case.topic().records_per_write = 1;
}

pub(super) async fn pause(case: &mut Case) {
    case.avoid_outages(4 * MINUTE).await;
    case.recipe("group pause GROUP --for 90s", Risk::Harmless).await;
    let paused_ms = case.now_ms() - 80 * SECOND..case.now_ms() - 20 * SECOND;
    let topic = case.topic();
    if topic.partitions().any(|partition| topic.ledger.was_read_during(partition, paused_ms.clone())) {
        case.fail(Symptom::FalseSuccess, "pause", "the consumer has read on");
    }
    case.catch_up().await;
}

pub(super) async fn replay(case: &mut Case) {
    case.avoid_outages(4 * MINUTE).await;
    if case.rng.bool() {
        case.stop();
    }
    let minutes = case.rng.i64(2..=30);
    let begin_ms = case.now_ms();
    let command = format!("group reset GROUP @-{minutes}m --topic TOPIC --only-back");
    let Some(result) = case.move_group(&command, Risk::Harmless).await else { return case.catch_up().await };
    let rows = planned_moves(&result, &case.app.group);
    let target_ms = case.now_ms() - minutes * MINUTE;
    // The consumers may have processed further records, but a reset repeats only committed ones for sure.
    let was_committed = |record: &Record| {
        rows.iter()
            .any(|row| row.partition == record.partition && row.old.is_some_and(|old| record.offset < old))
    };
    case.topic().ledger.owe(begin_ms, |record| record.timestamp_ms >= target_ms && was_committed(record));
    case.count_records().await;
}

/// The operator restores a deleted neighbour from a backup that also has this healthy group.
pub(super) async fn restore_neighbour(case: &mut Case) {
    let neighbour = format!("n{}{NEIGHBOUR_SUFFIX}", case.number);
    let topic = case.topic().name().to_owned();
    case.admin.reset_offsets(&neighbour, &topic, &[0], false);
    // The neighbour has an offset in only one partition.
    let import = case.back_up(&format!("GROUP {neighbour}")).await + " --begin-at earliest";
    case.wait_minutes(2..=3).await;
    case.admin.delete_group(&neighbour);

    let plan = case.run(&format!("{import} --dry-run --format json")).await;
    for refusal in list(&plan.document["refusals"]) {
        let advice = match text(&refusal["remedy"]) {
            "manual" | "command" => text(&refusal["remedy_value"]).to_owned(),
            flag => format!("{import} --{flag} {}", text(&refusal["remedy_value"])),
        };
        case.follow_all(Vec::from_iter(Fix::parse("refusal", &advice).map(Fix::without_move))).await;
    }
    if case.admin.committed(&neighbour, &topic, 0).is_some() {
        case.admin.delete_group(&neighbour);
    }
}

pub(super) async fn rename(case: &mut Case) {
    case.stop_with_lag().await;
    // A group with `assign()` counts as reading only the partitions in which it has offsets.
    if case.app.has_membership() {
        case.topic().write_to_all_partitions();
    }
    case.topic().write_burst(1);
    case.judge_alerts();
    let old_name = case.app.group.clone();
    case.app.group.insert_str(0, "new-");
    let copy = format!("group copy {old_name} GROUP");
    let create = format!("group create GROUP group:{old_name}");
    let command = if case.rng.u8(..3) == 0 && case.app.has_membership() { create } else { copy };
    case.recipe(&command, Risk::Harmless).await;
}
