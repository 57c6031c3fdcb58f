//! Offsets that expire, and the ways to keep them and to bring them back.

use super::moves::{printed_undo, repair, return_without_offsets, stop_with_uncommitted_partitions};
use crate::application::Protocol;
use crate::case::Case;
use crate::operator::{Machine, Risk};
use crate::oracle::Symptom;
use crate::oracle::alerts::Harm;
use crate::setup::{KEPT_SUFFIX, OFFSETS_RETENTION_MS, pick};
use crate::time::{MINUTE, SECOND};

const RENEW: &str = "group reset GROUP +0 --all-topics --keep-metadata --renew";
const KEEP: &str = "group retention GROUP 90d";
/// After this time, the cluster has removed all offsets that nothing keeps.
const BEYOND_EXPIRY_MS: i64 = OFFSETS_RETENTION_MS + 2 * MINUTE;

fn draw_protocol(case: &mut Case) {
    let protocols = [Protocol::Classic, Protocol::Classic, Protocol::Consumer, Protocol::Assign];
    case.app.behaviour.protocol = pick(&mut case.rng, &protocols);
}

async fn run_and_stop(case: &mut Case) {
    case.launch(3..=6).await;
    case.trouble("the service is turned off for long");
    case.stop();
    case.wait_minutes(2..=3).await;
}

async fn wait_for_expiry(case: &mut Case) {
    let has_expired = |case: &mut Case| {
        let offsets = case.committed_offsets();
        if offsets.iter().all(Option::is_some) {
            case.loss_since_ms = Some(case.now_ms());
        }
        offsets.iter().all(Option::is_none)
    };
    assert!(case.wait_until(2 * OFFSETS_RETENTION_MS, has_expired).await, "the offsets do not expire");
    case.note("the offsets have expired");
}

/// The team hears of the expiry in time, and follows the fix.
pub(super) async fn near_expiry(case: &mut Case) {
    draw_protocol(case);
    run_and_stop(case).await;
    let nearly_expired_ms = case.now_ms() + OFFSETS_RETENTION_MS - 4 * MINUTE;
    let is_over =
        |case: &mut Case| case.is_announced(Harm::ComingExpiry) || case.now_ms() >= nearly_expired_ms;
    case.wait_until(OFFSETS_RETENTION_MS, is_over).await;

    if case.require_alert(Harm::ComingExpiry).await {
        let fixes = case.fixes_from_doctor().await;
        if case.follow_all(fixes).await {
            return case.wait(OFFSETS_RETENTION_MS / 3).await;
        }
        // A restart of the broker can delay the operator until the offsets are gone.
        if case.committed_offsets().iter().all(Option::is_some) {
            case.fail(Symptom::NoFix, "near-expiry", "the offsets are about to expire");
        }
    }
    case.write_off().await;
}

pub(super) async fn plain_expiry(case: &mut Case) {
    draw_protocol(case);
    run_and_stop(case).await;
    wait_for_expiry(case).await;
    case.expect_alert(Harm::LostPlace).await;
    repair(case, Risk::Harmless).await;
}

/// The partitions have their last commits at different times, so they expire one after the other.
pub(super) async fn staggered_expiry(case: &mut Case) {
    case.app.behaviour.protocol = Protocol::Consumer;
    case.app.behaviour.commits_all = false;
    case.app.shape.partitions = 3;
    case.launch(2..=3).await;
    for busy_partitions in [2, 1] {
        case.topic().busy = 0..busy_partitions;
        case.wait_seconds(50..=90).await;
    }
    case.trouble("the service is turned off for long");
    case.stop();
    case.topic().write_to_all_partitions();
    wait_for_expiry(case).await;
    case.expect_alert(Harm::LostPlace).await;
    case.wait(MINUTE).await;
    repair(case, Risk::Harmless).await;
}

pub(super) async fn return_after_expiry(case: &mut Case) {
    run_and_stop(case).await;
    wait_for_expiry(case).await;
    // No poll can show an expiry that a commit follows within seconds.
    if case.world.setup.cluster.is_restricted() {
        case.wait(15 * SECOND).await;
    }
    return_without_offsets(case).await;
}

/// The offsets of one listener expire while the other keeps the group alive.
pub(super) async fn listener_expiry(case: &mut Case) {
    case.app.shape.listeners = 2;
    case.launch(11..=12).await;
    case.trouble("one of two listeners dies");
    case.app.stop_listener(0);
    case.expect_alert(Harm::Waiting).await;
    wait_for_expiry(case).await;
    case.wait(8 * MINUTE).await;
    if !case.is_announced(Harm::LostPlace) {
        case.require_alert(Harm::Waiting).await;
    }
    case.stop();
    if case.recipe("group undo GROUP", Risk::Harmless).await.is_none() {
        case.write_off().await;
    }
}

/// Outlasts the retention of offsets. As in a busy group, some records always wait.
async fn run_with_lag(case: &mut Case) {
    case.confirmation_ms = MINUTE;
    case.app.behaviour.delay_ms = 2 * case.app.shape.record_gap_ms;
    case.wait(BEYOND_EXPIRY_MS).await;
}

/// A busy group has one quiet partition, whose commit grows old.
pub(super) async fn old_commit(case: &mut Case) {
    case.app.behaviour.protocol = Protocol::Consumer;
    case.app.behaviour.commits_all = false;
    case.app.shape.partitions = 2;
    case.launch(2..=3).await;
    case.trouble("partition 1 gets no more records");
    case.topic().busy = 0..1;
    run_with_lag(case).await;
    case.follow_advice().await;
    case.move_group(RENEW, Risk::Harmless).await;
    case.topic().write_to_all_partitions();
    case.wait(MINUTE).await;
}

/// Without the renewal, the short stop at the end would cost a classic group nothing.
pub(super) async fn renew_and_run(case: &mut Case) {
    case.app.behaviour.protocol = Protocol::Classic;
    case.app.behaviour.commits_all = false;
    case.app.shape.partitions = 2;
    case.launch(2..=3).await;
    case.trouble("partition 1 gets no more records");
    case.topic().busy = 0..1;
    case.wait(MINUTE).await;
    case.stop();
    case.recipe(RENEW, Risk::Harmless).await;
    case.start();
    run_with_lag(case).await;
    if case.rng.bool() {
        case.follow_advice().await;
    }
    case.stop();
    case.topic().write_to_all_partitions();
    case.wait(90 * SECOND).await;
}

pub(super) async fn keep(case: &mut Case) {
    draw_protocol(case);
    run_and_stop(case).await;
    keep_and_wait(case, Risk::Harmless).await;
}

async fn keep_and_wait(case: &mut Case, risk: Risk) {
    if case.recipe(KEEP, risk).await.is_some() {
        case.wait(BEYOND_EXPIRY_MS).await;
    }
}

pub(super) async fn keep_automatically(case: &mut Case) {
    draw_protocol(case);
    case.app.group += KEPT_SUFFIX;
    run_and_stop(case).await;
    case.wait(BEYOND_EXPIRY_MS).await;
}

/// As with Kafka's defaults, the records expire as soon as the offsets would.
pub(super) async fn keep_beyond_records(case: &mut Case) {
    case.app.shape.retention_ms = OFFSETS_RETENTION_MS;
    case.app.shape.is_compacted = false;
    run_and_stop(case).await;
    keep_and_wait(case, Risk::MayWarn).await;
}

pub(super) async fn keep_partly_committed(case: &mut Case) {
    stop_with_uncommitted_partitions(case).await;
    case.recipe(KEEP, Risk::MayWarn).await;
}

pub(super) async fn keep_and_move(case: &mut Case) {
    case.app.behaviour.protocol = Protocol::Classic;
    run_and_stop(case).await;
    keep_and_wait(case, Risk::Harmless).await;
    // A colleague's machine has no record of the retention.
    case.machine = pick(&mut case.rng, &[Machine::Team, Machine::Laptop]);
    case.recipe("group reset GROUP 2 --topic TOPIC", Risk::Harmless).await;
    case.machine = Machine::Team;
    case.wait_minutes(1..=3).await;
}

/// The clean-up guide meets a group that somebody keeps on purpose.
pub(super) async fn keep_and_clean_up(case: &mut Case) {
    run_and_stop(case).await;
    case.recipe(KEEP, Risk::Harmless).await;
    case.wait(12 * MINUTE).await;
    case.recipe("group delete --unused-for 10m --match '^GROUP$'", Risk::MayRefuse).await;
}

pub(super) async fn keep_delete_and_restore(case: &mut Case) {
    run_and_stop(case).await;
    case.recipe(KEEP, Risk::Harmless).await;
    let Some(deletion) = case.recipe("group delete GROUP", Risk::MayWarn).await else { return };
    printed_undo(case, &deletion).await;
    case.wait(BEYOND_EXPIRY_MS).await;
}
