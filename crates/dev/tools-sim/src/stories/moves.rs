//! Resets, copies and deletions, by milepost and by other tools, and the ways back.

use serde_json::Value;

use super::alternate;
use crate::case::Case;
use crate::cluster::admin::LogEdge;
use crate::operator::{Fix, Machine, Risk};
use crate::oracle::alerts::{ANNOUNCEMENT_MS, Harm};
use crate::oracle::{Symptom, list, text};
use crate::setup::{NEIGHBOUR_SUFFIX, pick};
use crate::time::{MINUTE, SECOND};

/// Brings a group back to its place, by the printed fix or by the guide.
pub(super) async fn repair(case: &mut Case, risk: Risk) {
    let follows_advice = case.is_announced(Harm::LostPlace) && case.rng.bool();
    if follows_advice && case.follow_advice().await {
        return;
    }
    if case.undo(risk).await.is_none() {
        case.write_off().await;
    }
}

/// Runs the command that a change has printed after `undo:`.
pub(super) async fn printed_undo(case: &mut Case, result: &Value) {
    let line = result["undo"].as_str().expect("a change prints its undo");
    if case.recipe(line, Risk::Harmless).await.is_none() {
        case.write_off().await;
    }
}

/// The consumers start although the offsets are gone, and the team repairs that afterwards.
pub(super) async fn return_without_offsets(case: &mut Case) {
    case.avoid_outages(5 * MINUTE).await;
    case.start();
    if case.app.behaviour.offset_reset == LogEdge::Latest {
        case.wait(4 * MINUTE).await;
        case.expect_alert(Harm::LostPlace).await;
        return repair(case, Risk::Harmless).await;
    }

    // The consumer has begun a needless replay, which the undo ends.
    let starts = vec![0; case.topic().ends.len()];
    case.stage_rewind(&starts);
    let usual_speed = std::mem::replace(&mut case.app.behaviour.records_per_minute, 3.0);
    case.wait(MINUTE).await;
    case.stop();
    case.app.behaviour.records_per_minute = usual_speed;
    let offsets = case.committed_offsets();
    let mut delivered = case.topic().ledger.records.iter().filter(|record| !record.deliveries.is_empty());
    // Compaction may have left so few records that the replay is over.
    if delivered.all(|record| offsets[record.partition as usize].is_some_and(|offset| record.offset < offset))
    {
        return;
    }
    case.wait(MINUTE).await;
    let has_heard_of_lost_place =
        |case: &mut Case| case.alerts().iter().any(|alert| Harm::LostPlace.is_announced_by(&alert.rule));
    if !case.wait_until(ANNOUNCEMENT_MS - 2 * MINUTE, has_heard_of_lost_place).await {
        case.fail(Symptom::Unannounced, "needless replay", "no alert has come in time");
    }
    if case.recipe("group undo GROUP", Risk::Harmless).await.is_none() {
        case.write_off().await;
    }
}

/// Leaves a stopped group with waiting records in partitions in which it has never committed.
pub(super) async fn stop_with_uncommitted_partitions(case: &mut Case) {
    case.app.shape.partitions = 1;
    case.app.shape.idle_partitions = 2;
    case.app.behaviour.commits_all = false;
    case.launch(3..=10).await;
    case.stop();
    case.trouble("the partitions without a commit get their first records");
    case.topic().write_to_all_partitions();
    case.wait_minutes(2..=4).await;
}

async fn stop_with_lag(case: &mut Case) {
    case.launch(4..=15).await;
    case.avoid_outages(6 * MINUTE).await;
    case.stop();
    case.wait_minutes(2..=3).await;
}

/// Lets the consumer work on a backlog at an even pace, so that a jump to the end cannot be reading.
async fn work_on_backlog(case: &mut Case) {
    case.avoid_outages(7 * MINUTE).await;
    case.note("each partition gets a backlog of 400 records");
    case.app.behaviour.records_per_minute = 12.0;
    case.topic().write_burst(400);
    case.wait_minutes(3..=4).await;
}

fn reset_to_end_with_other_tool(case: &mut Case) {
    let ends = case.topic().ends.clone();
    case.trouble(format!("another tool resets the group to the end, {ends:?}"));
    case.loss_since_ms = Some(case.now_ms());
    reset_with_other_tool(case, &ends);
}

fn reset_with_other_tool(case: &mut Case, offsets: &[i64]) {
    let topic = case.topic().name().to_owned();
    case.admin.reset_offsets(&case.app.group, &topic, offsets);
}

fn delete_with_other_tool(case: &mut Case) {
    case.trouble("another tool deletes the group");
    case.loss_since_ms = Some(case.now_ms());
    case.admin.delete_group(&case.app.group);
}

pub(super) async fn foreign_reset(case: &mut Case) {
    stop_with_lag(case).await;
    reset_to_end_with_other_tool(case);
    case.wait(30 * SECOND).await;
    if case.rng.bool() {
        case.start();
    }
    case.expect_alert(Harm::LostPlace).await;
    repair(case, Risk::Harmless).await;
}

/// The consumer is back a few seconds after the reset, so a poll rarely sees the reset itself.
pub(super) async fn quick_foreign_reset(case: &mut Case) {
    case.launch(4..=10).await;
    if alternate(case) {
        case.stop();
        case.wait(30 * SECOND).await;
        case.trouble("another tool rewinds the group to offset 2");
        let offsets = vec![2; case.topic().ends.len()];
        reset_with_other_tool(case, &offsets);
        case.stage_rewind(&offsets);
        case.wait(30 * SECOND).await;
        case.catch_up().await;
    }

    work_on_backlog(case).await;
    case.stop();
    case.wait_seconds(15..=40).await;
    reset_to_end_with_other_tool(case);
    case.wait_seconds(0..=2).await;
    case.start();
    case.expect_alert(Harm::LostPlace).await;

    case.app.behaviour.records_per_minute = 600.0;
    // Polls leave this event in doubt, so the undo may ask the operator to choose it.
    let risk = if case.world.setup.cluster.is_restricted() { Risk::MayRefuse } else { Risk::Harmless };
    repair(case, risk).await;
}

pub(super) async fn foreign_deletion(case: &mut Case) {
    stop_with_lag(case).await;
    delete_with_other_tool(case);
    case.wait_minutes(1..=2).await;
    case.expect_alert(Harm::LostPlace).await;
    repair(case, Risk::Harmless).await;
}

pub(super) async fn return_after_deletion(case: &mut Case) {
    stop_with_lag(case).await;
    delete_with_other_tool(case);
    case.wait_minutes(1..=2).await;
    return_without_offsets(case).await;
}

/// A reader that works off a replay is healthy.
pub(super) async fn replay(case: &mut Case) {
    case.app.shape.listeners = case.rng.usize(1..=2);
    case.launch(8..=25).await;
    case.avoid_outages(4 * MINUTE).await;
    if case.rng.bool() {
        case.stop();
    }
    let minutes = case.rng.i64(2..=30);
    let begin_ms = case.now_ms();
    case.move_group(&format!("group reset GROUP @-{minutes}m --topic TOPIC --only-back"), Risk::Harmless)
        .await;

    let target_ms = case.now_ms() - minutes * MINUTE;
    for record in &mut case.topic().ledger.records {
        record.owed_since_ms = Some(if record.arrived_ms >= target_ms { begin_ms } else { 0 });
    }
    case.catch_up().await;
    case.wait(5 * MINUTE).await;
}

/// The running group reads only the records that another tool has made it skip.
pub(super) async fn replay_skipped(case: &mut Case) {
    case.app.behaviour.subscribe();
    // The manual advises an undo for a consumer that keeps the last value of each key.
    case.app.shape.is_compacted = false;
    case.confirmation_ms = 0;
    stop_with_lag(case).await;
    reset_to_end_with_other_tool(case);
    case.wait(30 * SECOND).await;
    case.start();
    case.wait(MINUTE).await;
    case.expect_alert(Harm::LostPlace).await;
    if case.recipe("group replay GROUP", Risk::Harmless).await.is_none() {
        return case.write_off().await;
    }

    // The group returns to its old offsets, so it may repeat the records after the range, but need not.
    for row in case.changes.iter_mut().flat_map(|change| &mut change.moves) {
        row.old = None;
    }
}

/// A paused reader is healthy, processes nothing, and then goes on from where it was.
pub(super) async fn pause(case: &mut Case) {
    case.app.behaviour.subscribe();
    case.launch(3..=6).await;
    case.avoid_outages(4 * MINUTE).await;
    if case.recipe("group pause GROUP --for 90s", Risk::Harmless).await.is_none() {
        return;
    }

    let paused_ms = case.now_ms() - 80 * SECOND..case.now_ms() - 20 * SECOND;
    let topic = case.topic();
    if topic.partitions().any(|partition| topic.ledger.was_read_during(partition, paused_ms.clone())) {
        case.fail(Symptom::NotAsShown, "pause", "the consumer has read on");
    }
}

/// A skip interrupts a consumer that has not finished the first record of another partition.
pub(super) async fn skip_partly_committed(case: &mut Case) {
    case.app.behaviour.subscribe();
    case.app.behaviour.commits_all = false;
    case.app.shape.partitions = 1;
    case.app.shape.idle_partitions = 1;
    case.launch(3..=6).await;
    case.avoid_outages(5 * MINUTE).await;
    let offset = case.topic().write_bad_record(0, 0);
    case.trouble(format!("offset {offset} of partition 0 is bad, and partition 1 gets its first records"));
    case.app.behaviour.hung = vec![1];
    case.topic().write_to_all_partitions();
    case.wait(MINUTE).await;

    let skip = format!("group skip GROUP --topic TOPIC:0 --offset {offset} --begin-at earliest");
    case.recipe(&skip, Risk::MayWarn).await;
    case.app.behaviour.hung.clear();
    for record in &mut case.topic().ledger.records {
        record.owed_since_ms = Some(0);
    }
}

pub(super) async fn replay_partly_committed(case: &mut Case) {
    stop_with_uncommitted_partitions(case).await;
    case.recipe("group reset GROUP @-5m --topic TOPIC --only-back", Risk::MayWarn).await;
}

pub(super) async fn partly_committed(case: &mut Case) {
    stop_with_uncommitted_partitions(case).await;
    if !case.follow_advice().await {
        case.fail(Symptom::NoFix, "partly-committed", "records wait in partitions without an offset");
        case.write_off().await;
    }
}

pub(super) async fn reset_and_undo(case: &mut Case) {
    stop_with_lag(case).await;
    change_and_undo(case, "group reset GROUP latest --topic TOPIC").await;
}

pub(super) async fn live_reset_and_undo(case: &mut Case) {
    case.app.behaviour.subscribe();
    case.launch(4..=15).await;
    work_on_backlog(case).await;
    change_and_undo(case, "group reset GROUP latest --topic TOPIC").await;
    case.app.behaviour.records_per_minute = 600.0;
}

pub(super) async fn delete_and_undo(case: &mut Case) {
    stop_with_lag(case).await;
    // The result of a deletion has no rows from which the oracle could learn of it.
    case.loss_since_ms = Some(case.now_ms());
    change_and_undo(case, "group delete GROUP").await;
}

async fn change_and_undo(case: &mut Case, command: &str) {
    case.machine = pick(&mut case.rng, &[Machine::Team, Machine::Laptop]);
    case.trouble("the operator changes the wrong group");
    let Some(result) = case.move_group(command, Risk::MayWarn).await else { return };
    case.wait_seconds(5..=180).await;

    let uses_history = case.rng.u8(..4) > 0;
    if !uses_history || case.move_group("group undo GROUP", Risk::Harmless).await.is_none() {
        printed_undo(case, &result).await;
    }
    case.machine = Machine::Team;
}

/// The clean-up guide removes a topic from a group, but its listener comes back.
pub(super) async fn delete_waiting_offsets(case: &mut Case) {
    case.app.shape.listeners = 2;
    case.launch(4..=10).await;
    case.trouble("one of two listeners stops");
    case.app.stop_listener(0);
    case.wait_minutes(2..=4).await;
    case.recipe("group delete-offsets GROUP --topic TOPIC", Risk::MayWarn).await;

    // A replay of the whole log between two polls looks exactly like a start at its end.
    if case.world.setup.cluster.is_restricted() {
        let usual_speed = std::mem::replace(&mut case.app.behaviour.records_per_minute, 3.0);
        case.avoid_outages(2 * MINUTE).await;
        case.start();
        case.wait(MINUTE).await;
        case.app.behaviour.records_per_minute = usual_speed;
    }
}

pub(super) async fn rename(case: &mut Case) {
    stop_with_lag(case).await;
    copy_to_new_name(case, Risk::Harmless).await;
}

pub(super) async fn rename_partly_committed(case: &mut Case) {
    stop_with_uncommitted_partitions(case).await;
    copy_to_new_name(case, Risk::MayWarn).await;
}

async fn copy_to_new_name(case: &mut Case, risk: Risk) {
    let old_name = case.app.group.clone();
    case.app.group += ".new";
    if case.recipe(&format!("group copy {old_name} GROUP"), risk).await.is_none() {
        case.app.group = old_name;
    }
}

/// Exports these groups, and returns the command that imports them.
async fn back_up(case: &mut Case, groups: &str) -> String {
    let line = case.fill_in(&format!("milepost group export {groups}"));
    let export = case.run(&line).await;
    let file = case.world.file(&format!("{}.jsonl", case.story));
    std::fs::write(&file, export.output).expect("the folder is writable");
    format!("milepost group import '{file}'")
}

pub(super) async fn restore_backup(case: &mut Case) {
    case.launch(3..=10).await;
    let import = back_up(case, "GROUP").await;
    case.wait_minutes(1..=5).await;
    case.stop();
    delete_with_other_tool(case);
    case.wait_minutes(1..=3).await;
    if case.recipe(&import, Risk::Harmless).await.is_none() {
        case.write_off().await;
    }
}

/// The operator restores a deleted neighbour from a backup that also has this healthy group.
pub(super) async fn restore_neighbour(case: &mut Case) {
    case.app.behaviour.subscribe();
    case.launch(3..=10).await;
    let neighbour = format!("{}{NEIGHBOUR_SUFFIX}", case.app.group);
    let topic = case.topic().name().to_owned();
    let starts = vec![0; case.topic().ends.len()];
    case.admin.reset_offsets(&neighbour, &topic, &starts);
    let import = back_up(case, &format!("GROUP {neighbour}")).await;
    case.wait_minutes(2..=5).await;
    case.admin.delete_group(&neighbour);

    let plan = case.run(&format!("{import} --dry-run --format json")).await;
    let Some(refusal) = list(&plan.document["refusals"]).first() else {
        case.recipe(&import, Risk::MayRefuse).await;
        return;
    };
    let advice = match text(&refusal["remedy"]) {
        "manual" | "command" => text(&refusal["remedy_value"]).to_owned(),
        flag => format!("{import} --{flag} {}", text(&refusal["remedy_value"])),
    };
    if let Some(mut fix) = Fix::parse("refusal", &advice) {
        fix.must_stay = true;
        case.follow(&fix).await;
    }
}
