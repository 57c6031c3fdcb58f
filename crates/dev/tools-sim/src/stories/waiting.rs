//! Incidents in which records wait for a reader that used to keep up.

use super::growth::acknowledge_new_partition;
use crate::application::{Commits, OnBadRecord};
use crate::case::Case;
use crate::cluster::admin::LogEdge;
use crate::operator::Risk;
use crate::oracle::alerts::Danger;
use crate::setup::{OFFSETS_RETENTION_MS, pick};
use crate::time::MINUTE;

/// The team must hear of the incident, and does what milepost says. Only the story can remove the cause.
async fn respond(case: &mut Case, danger: Danger, event: &str) {
    case.trouble(&[danger], event);
    let danger = case.expect_waiting(danger).await;
    case.draw_machine();
    case.follow_advice().await;
    if case.rng.u8(..4) == 0 {
        case.note("a deployment does not remove the cause");
        case.app.redeploy(case.now_ms());
    }
    case.wait_minutes(0..=7).await;
    case.expect_alert_within(danger, 0).await;
}

pub(super) async fn hang(case: &mut Case) {
    case.keep_up().await;
    let busy = case.topic().busy.clone();
    case.app.behaviour.hung = if case.rng.bool() { vec![case.rng.i32(busy)] } else { busy.collect() };
    let event = format!("the handlers of the partitions {:?} hang", case.app.behaviour.hung);
    respond(case, Danger::Hang, &event).await;
}

pub(super) async fn hang_before_commit(case: &mut Case) {
    case.app.behaviour.commits_all = false;
    case.app.behaviour.offset_reset = LogEdge::Earliest;
    case.app.behaviour.hung = (0..case.app.shape.partitions).collect();
    case.launch(0..=0).await;
    respond(case, Danger::BeyondLimit, "the consumer hangs at its first record").await;
}

pub(super) async fn stop(case: &mut Case) {
    case.keep_up().await;
    case.stop_some_listeners();
    respond(case, Danger::Stop, "nobody notices the stop").await;
}

pub(super) async fn slow_down(case: &mut Case) {
    case.keep_up().await;
    case.app.behaviour.records_per_minute = MINUTE as f64 / case.app.shape.record_gap_ms as f64 / 5.0;
    respond(case, Danger::Slowness, "the consumer takes only a fifth of the traffic").await;
}

pub(super) async fn leave_partition_out(case: &mut Case) {
    case.keep_up().await;
    case.stop();
    let is_new = case.topic().busy.len() == 1 || case.rng.bool();
    if is_new {
        case.trouble(&[Danger::NewPartition], "the topic gets a new partition");
        case.app.behaviour.offset_reset = LogEdge::Earliest;
        case.topic().add_partition();
        case.topic().write_to_all_partitions();
    }
    case.app.behaviour.unassigned = Some(case.topic().busy.end - 1);
    case.start();
    respond(case, Danger::Stop, "a rebalance leaves the last partition without a member").await;
    case.stop();
    case.app.behaviour.unassigned = None;
    case.catch_up().await;
    if is_new {
        acknowledge_new_partition(case).await;
    }
}

pub(super) async fn open_transaction(case: &mut Case) {
    case.keep_up().await;
    let offset = case.topic().ends[0];
    case.topic().begin_transaction();
    respond(case, Danger::OpenTransaction, "a transaction stays open, while other producers write").await;
    if case.app.has_membership() {
        case.note("the operator takes the standstill for a bad record");
        case.recipe(&format!("group skip GROUP --topic TOPIC:0 --offset {offset}"), Risk::MayRefuse).await;
    }
    case.topic().end_transaction(true);
}

pub(super) async fn bad_record(case: &mut Case) {
    case.keep_up().await;
    let reactions = [
        (OnBadRecord::Retry, Danger::Hang),
        (OnBadRecord::RetryBatch, Danger::Hang),
        (OnBadRecord::GiveUp, Danger::CrashLoop),
        (OnBadRecord::Crash, Danger::QuickCrashes),
    ];
    let (reaction, danger) = pick(&mut case.rng, &reactions);
    case.app.behaviour.on_bad_record = reaction;
    let partition = case.rng.i32(0..case.app.shape.partitions);
    let is_in_batch = reaction == OnBadRecord::RetryBatch && case.app.has_membership();
    let offset = case.topic().write_bad_record(partition, if is_in_batch { 4 } else { 0 });
    let commits_each_poll = case.app.behaviour.commits == Commits::EachPoll;
    if danger == Danger::Hang
        && commits_each_poll
        && case.topic().busy.len() >= 3
        && case.app.shape.members_per_listener == 1
    {
        case.begin_backlog();
    } else if commits_each_poll && case.rng.u8(..3) == 0 {
        case.note("the producers rest after one more record");
        case.topic().write_burst(1);
        case.topic().records_per_write = 0;
    }
    respond(case, danger, &format!("offset {offset} of partition {partition} is bad: {reaction:?}")).await;
    case.topic().records_per_write = 1;
    case.end_backlog();
    case.unblock(partition, offset).await;
}

pub(super) async fn lose_to_retention(case: &mut Case) {
    case.keep_up().await;
    case.stop_some_listeners();
    let stopped_ms = case.now_ms();
    case.trouble(&[Danger::Stop, Danger::ComingLoss], "the topic has a short retention");
    // The team must have a tenth of the retention left to act.
    case.expect_alert_within(Danger::ComingLoss, case.app.shape.retention_ms / 10 * 9).await;
    case.wait_for_loss().await;
    case.expect_alert(Danger::Loss).await;
    // A restart of the broker delays the loss, so the offsets may come near their expiry too.
    case.permit(Danger::ComingExpiry, stopped_ms + OFFSETS_RETENTION_MS * 3 / 4..=case.now_ms() + 5 * MINUTE);
    case.follow_advice().await;
    case.accept_loss_to_retention().await;
}
