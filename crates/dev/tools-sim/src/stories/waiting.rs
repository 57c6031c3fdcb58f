//! Incidents in which records wait for a reader that used to keep up.

use super::{SEEDS_PER_ROUND, alternate};
use crate::application::{Commits, OnBadRecord, Protocol};
use crate::case::Case;
use crate::cluster::admin::LogEdge;
use crate::operator::{Fix, Machine, Risk};
use crate::oracle::Symptom;
use crate::oracle::alerts::{ANNOUNCEMENT_MS, Harm};
use crate::setup::{ClusterKind, LIMITED_SUFFIX, pick};
use crate::time::MINUTE;

const SHORT_RETENTION_MS: i64 = 15 * MINUTE;
/// The team must have a tenth of the retention left to act.
const NEAR_LOSS_MS: i64 = SHORT_RETENTION_MS / 10 * 9;

/// Lets the reader keep up for a while. Some teams have set a lag limit.
async fn keep_up(case: &mut Case) {
    if case.rng.u8(..4) == 0 {
        case.app.group += LIMITED_SUFFIX;
    }
    case.launch(15..=22).await;
}

/// The team must hear of the incident, and does what milepost says. Only the story can remove the cause.
async fn respond(case: &mut Case) {
    let was_announced = case.expect_alert(Harm::Waiting).await;
    case.machine = pick(&mut case.rng, &[Machine::Team, Machine::Laptop]);
    case.follow_advice().await;
    case.machine = Machine::Team;
    if !was_announced {
        return;
    }

    let advised_ms = case.now_ms();
    if case.has_deployments && case.app.is_running() {
        case.note("a deployment does not remove the cause");
        case.app.redeploy(advised_ms);
    }
    case.wait_minutes(0..=8).await;
    if !case.is_announced(Harm::Waiting) && !case.app.has_passed(advised_ms - 3 * MINUTE) {
        let subject = case.changes.last().map_or("waiting", |change| &change.subject).to_owned();
        case.fail(Symptom::EndedEarly, &subject, "the records still wait");
    }
}

fn restart(case: &mut Case) {
    case.stop();
    case.app.behaviour.hung.clear();
    case.app.behaviour.unassigned = None;
    case.start();
}

pub(super) async fn hang(case: &mut Case) {
    match case.rng.u8(..4) {
        0 => case.app.behaviour.protocol = Protocol::Assign,
        1 => case.app.behaviour.commits = Commits::Timer { interval_ms: MINUTE },
        _ => {}
    }
    keep_up(case).await;
    let hung = if case.rng.bool() { vec![0] } else { case.topic().partitions().collect() };
    case.trouble(format!("the handlers of the partitions {hung:?} hang, and heartbeats go on"));
    case.app.behaviour.hung = hung;
    respond(case).await;
    restart(case);
}

pub(super) async fn hang_before_commit(case: &mut Case) {
    // Without a member or a commit, the cluster would not know the group.
    case.app.behaviour.subscribe();
    case.app.group += LIMITED_SUFFIX;
    case.app.behaviour.commits_all = false;
    case.app.behaviour.offset_reset = LogEdge::Earliest;
    case.app.behaviour.hung = (0..case.app.shape.partitions).collect();
    case.wait_minutes(2..=15).await;
    case.launch(0..=0).await;
    case.trouble("the consumer hangs at its first record");
    respond(case).await;
    restart(case);
}

pub(super) async fn stop(case: &mut Case) {
    if case.rng.u8(..3) == 0 {
        case.app.behaviour.protocol = Protocol::Assign;
    }
    keep_up(case).await;
    case.trouble("the service is stopped by mistake");
    case.stop();
    respond(case).await;
}

pub(super) async fn dead_listener(case: &mut Case) {
    case.app.shape.listeners = 2;
    keep_up(case).await;
    case.trouble("one of two listeners dies");
    case.app.stop_listener(0);
    respond(case).await;
}

pub(super) async fn slowdown(case: &mut Case) {
    keep_up(case).await;
    case.trouble("the consumer takes only a fifth of the traffic");
    let usual_speed = case.app.behaviour.records_per_minute;
    case.app.behaviour.records_per_minute = MINUTE as f64 / case.app.shape.record_gap_ms as f64 / 5.0;
    respond(case).await;
    case.note("the consumer is fast again");
    case.app.behaviour.records_per_minute = usual_speed;
}

pub(super) async fn unassigned_partition(case: &mut Case) {
    case.app.behaviour.protocol = Protocol::Classic;
    case.app.shape.partitions = 3;
    keep_up(case).await;
    case.trouble("a rebalance leaves partition 1 without a member");
    case.app.stop();
    case.app.behaviour.unassigned = Some(1);
    case.app.start();
    respond(case).await;
    restart(case);
}

pub(super) async fn unassigned_new_partition(case: &mut Case) {
    case.app.behaviour.protocol = Protocol::Classic;
    case.app.behaviour.offset_reset = LogEdge::Earliest;
    keep_up(case).await;
    case.trouble("the topic gets another partition, which the assignor leaves out");
    case.app.behaviour.unassigned = Some(case.app.shape.partitions);
    case.topic().add_partition();
    case.topic().write_to_all_partitions();
    respond(case).await;
    restart(case);
}

pub(super) async fn open_transaction(case: &mut Case) {
    let tries_skip = alternate(case);
    if tries_skip {
        case.app.behaviour.subscribe();
    }
    keep_up(case).await;
    case.trouble("a transaction stays open, while other producers write");
    let offset = case.topic().ends[0];
    case.topic().begin_transaction();
    respond(case).await;
    if tries_skip {
        case.note("the operator takes the standstill for a bad record");
        case.recipe(&format!("group skip GROUP --topic TOPIC:0 --offset {offset}"), Risk::MayRefuse).await;
    }
    case.note("the transaction commits");
    case.topic().end_transaction(true);
}

pub(super) async fn bad_record(case: &mut Case) {
    keep_up(case).await;
    block_and_unblock(case, 0).await;
}

pub(super) async fn bad_record_on_quiet_topic(case: &mut Case) {
    case.app.shape.record_gap_ms = 2 * MINUTE;
    case.launch(26..=30).await;
    // An outage costs records, and it takes about a dozen commits to show that a reader keeps up.
    case.wait_until(10 * MINUTE, |case| case.topic().ends[0] >= 13).await;
    block_and_unblock(case, 0).await;
}

pub(super) async fn crash_loop(case: &mut Case) {
    case.app.behaviour.on_bad_record = OnBadRecord::Crash;
    keep_up(case).await;
    block_and_unblock(case, 0).await;
}

pub(super) async fn bad_batch(case: &mut Case) {
    case.app.behaviour.subscribe();
    case.app.behaviour.on_bad_record = OnBadRecord::RetryBatch;
    case.app.shape.partitions = 3;
    case.app.shape.is_compacted = alternate(case);
    // Old values can be sent again only while they exist, so the cleaner runs only in every third round.
    case.app.shape.is_cleaner_late = case.world.setup.seed / SEEDS_PER_ROUND % 3 < 2;
    keep_up(case).await;
    block_and_unblock(case, 4).await;
}

pub(super) async fn bad_record_in_backlog(case: &mut Case) {
    if alternate(case) {
        case.app.behaviour.protocol = Protocol::Assign;
        case.app.behaviour.commits_all = false;
    }
    case.app.shape.partitions = 3;
    case.app.shape.members_per_listener = 1;
    case.app.behaviour.records_per_minute = 12.0;
    keep_up(case).await;
    let offset = case.topic().write_bad_record(0, 0);
    case.topic().write_burst(260);
    case.trouble(format!("offset {offset} of partition 0 is bad, and the others have a long backlog"));
    respond(case).await;
    case.app.behaviour.records_per_minute = 600.0;
    unblock(case, 0, offset).await;
}

async fn block_and_unblock(case: &mut Case, good_on_each_side: usize) {
    let partition = case.rng.i32(0..case.app.shape.partitions);
    let offset = case.topic().write_bad_record(partition, good_on_each_side);
    case.trouble(format!("offset {offset} of partition {partition} is bad"));
    respond(case).await;
    unblock(case, partition, offset).await;
}

/// Follows the guide, with the offset from the consumer's log, unless a fix has passed the record already.
async fn unblock(case: &mut Case, partition: i32, offset: i64) {
    if case.committed_offsets()[partition as usize].is_some_and(|committed| committed > offset) {
        return;
    }
    case.recipe(&format!("group peek GROUP --topic TOPIC:{partition}"), Risk::MayWarn).await;
    // `group skip` is a live move, which cannot reach a consumer without membership.
    let skip = if case.app.behaviour.protocol == Protocol::Assign {
        format!("group reset GROUP {} --topic TOPIC:{partition}", offset + 1)
    } else {
        format!("group skip GROUP --topic TOPIC:{partition} --offset {offset}")
    };
    let Some(result) = case.recipe(&skip, Risk::MayWarn).await else { return };

    // The skip may pass the good records before the bad one, but the resend must bring them back.
    let can_resend = !case.app.shape.is_compacted && case.world.setup.cluster != ClusterKind::Consumer;
    for record in &mut case.topic().ledger.records {
        if can_resend || record.partition != partition || record.offset > offset {
            record.owed_since_ms = Some(0);
        }
    }
    let Some(resend) = result["resend"].as_str() else { return };

    // A sink reads only its own topic, so the records must go there.
    let line = case.fill_in(resend);
    if case.app.shape.is_compacted {
        case.recipe(&line, Risk::MayRefuse).await;
    } else {
        case.follow(&Fix::parse("skip", &line).expect("the resend is a command")).await;
    }
    case.topic().write_burst(1);
}

pub(super) async fn stop_until_loss(case: &mut Case) {
    lose_to_retention(case).await;
}

pub(super) async fn dead_listener_until_loss(case: &mut Case) {
    case.app.shape.listeners = 2;
    lose_to_retention(case).await;
}

async fn lose_to_retention(case: &mut Case) {
    case.app.shape.retention_ms = SHORT_RETENTION_MS;
    case.app.shape.is_compacted = false;
    case.launch(12..=18).await;
    case.trouble("the reader of a topic with a short retention stops");
    case.app.stop_listener(0);

    let name = case.topic().name().to_owned();
    // The oldest unread record may have arrived shortly before the stop.
    case.loss_since_ms = Some(case.now_ms() + SHORT_RETENTION_MS - MINUTE);
    case.wait_until(NEAR_LOSS_MS, |case| case.is_announced(Harm::ComingLoss)).await;
    case.require_alert(Harm::ComingLoss).await;
    case.wait_until(ANNOUNCEMENT_MS - NEAR_LOSS_MS, |case| case.is_announced(Harm::Waiting)).await;
    case.require_alert(Harm::Waiting).await;

    let unread = case.topic().ledger.first_waiting_offset(0).expect("records wait");
    // To milepost, a single offset could have been the marker of a transaction.
    let has_lost = |case: &mut Case| case.admin.log_edge(&name, 0, LogEdge::Earliest).offset > unread + 1;
    assert!(case.wait_until(2 * SHORT_RETENTION_MS, has_lost).await, "retention deletes nothing");
    case.note("retention has deleted unread records");

    case.expect_alert(Harm::Loss).await;
    case.follow_advice().await;

    // Retention goes on, so no command can promise where the consumer will find the start of the log.
    let partitions = case.topic().partitions();
    let log_starts: Vec<_> =
        partitions.map(|partition| case.admin.log_edge(&name, partition, LogEdge::Earliest).offset).collect();
    case.start();
    case.wait(MINUTE).await;
    case.topic().ledger.write_off_retention(&log_starts);
}
