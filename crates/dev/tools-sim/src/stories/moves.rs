//! Resets and deletions, by milepost and by other tools.

use super::healthy::ask_doctor;
use super::quiet::wake_quiet_partitions;
use crate::case::Case;
use crate::cluster::admin::LogEdge;
use crate::operator::{Fix, Machine, Risk};
use crate::oracle::Symptom;
use crate::oracle::alerts::Danger;
use crate::oracle::ledger::Author;
use crate::setup::{ClusterKind, pick};
use crate::time::{MINUTE, SECOND};

/// After a mishap the group stays stopped, reads a little, or catches up.
pub(super) async fn aftermath(case: &mut Case) {
    case.wait_seconds(20..=60).await;
    match case.rng.u8(..3) {
        0 => case.consider_change().await,
        1 => case.read_a_little().await,
        _ => case.catch_up().await,
    }
    case.expect_findings().await;
    case.read_advice_of_undelete().await;
}

pub(super) async fn foreign_reset(case: &mut Case) {
    case.stop_with_lag().await;
    let is_partial = case.rng.u8(..4) == 0;
    if !is_partial {
        wake_quiet_partitions(case, 1);
    }
    let mut offsets = case.topic().ends.clone();
    if is_partial {
        offsets.truncate(1);
    }
    if case.rng.bool() {
        for (offset, start) in offsets.iter_mut().zip(case.log_starts()) {
            *offset = start.max(*offset - pick(&mut case.rng, &[1, 2, 10, 25]));
        }
    }
    case.reset_with_other_tool(&offsets);
    aftermath(case).await;
}

/// The consumer is back a few seconds after the reset, so a poll rarely sees the reset itself.
pub(super) async fn quick_foreign_reset(case: &mut Case) {
    case.catch_up().await;
    case.avoid_outages(7 * MINUTE).await;
    case.begin_backlog();
    case.wait_minutes(3..=4).await;
    case.stop();
    case.wait_seconds(15..=40).await;
    let ends = case.topic().ends.clone();
    case.reset_with_other_tool(&ends);
    case.wait_seconds(0..=2).await;
    case.catch_up().await;
    case.expect_findings().await;
    case.end_backlog();
}

pub(super) async fn offset_outside_log(case: &mut Case) {
    case.stop_with_lag().await;
    let offset = pick(&mut case.rng, &[-1, 5_000, 5_000]);
    case.reset_with_other_tool(&[offset]);
    aftermath(case).await;
}

pub(super) async fn foreign_deletion(case: &mut Case) {
    case.stop_with_lag().await;
    if case.committed_offsets().iter().any(Option::is_some) {
        wake_quiet_partitions(case, 2);
    }
    case.delete_with_other_tool();
    aftermath(case).await;
}

pub(super) async fn own_reset(case: &mut Case) {
    if case.app.is_running() && case.rng.u8(..3) == 0 {
        case.avoid_outages(7 * MINUTE).await;
        case.begin_backlog();
        case.wait_minutes(1..=2).await;
    } else {
        case.stop_with_lag().await;
    }
    // A reset refuses a group that does not exist.
    if case.committed_offsets().iter().all(Option::is_none) {
        return case.end_backlog();
    }
    let targets = ["latest", "latest", "earliest", "@-1m", "@-10m", "+2", "-5"];
    // A shift needs an offset to start from.
    let has_offsets = case.committed_offsets().iter().all(Option::is_some);
    let target = pick(&mut case.rng, if has_offsets { &targets } else { &targets[..5] });
    let scope = pick(&mut case.rng, &["TOPIC", "TOPIC", "TOPIC:0"]);
    if target == "latest" && scope == "TOPIC" {
        wake_quiet_partitions(case, 1);
    }
    case.change_by_mistake(&format!("group reset GROUP {target} --topic {scope}")).await;
    case.end_backlog();
    aftermath(case).await;
}

pub(super) async fn own_deletion(case: &mut Case) {
    case.stop_with_lag().await;
    if case.has_place() {
        let commands = ["group delete GROUP", "group delete-offsets GROUP --topic TOPIC"];
        let command = pick(&mut case.rng, &commands);
        // A consumer's rights allow no deletion.
        if case.world.setup.cluster != ClusterKind::Consumer {
            wake_quiet_partitions(case, 1);
        }
        case.change_by_mistake(command).await;
        aftermath(case).await;
    }
}

/// The team deletes the group, so that a sink reads everything again. No advice may end that.
pub(super) async fn delete_on_purpose(case: &mut Case) {
    case.stop_with_lag().await;
    case.machine = Machine::Team;
    let begin_ms = case.now_ms();
    if case.recipe("group delete GROUP", Risk::MayWarn).await.is_none() {
        return case.catch_up().await;
    }
    case.topic().ledger.owe(begin_ms, |_| true);
    case.wait(30 * SECOND).await;
    case.app.behaviour.offset_reset = LogEdge::Earliest;
    case.app.behaviour.hung = case.topic().partitions().collect();
    case.start();
    case.wait_seconds(20..=120).await;
    let fixes = case.fixes_from_doctor().await;
    case.follow_all(fixes.into_iter().map(Fix::without_move).collect()).await;
    if case.app.has_membership() {
        case.expect_warning("group undo GROUP --live", "ends-replay").await;
    }
    case.app.behaviour.hung.clear();
    case.count_records().await;
}

pub(super) async fn restore_backup(case: &mut Case) {
    let import = case.back_up("GROUP").await;
    case.stop_with_lag().await;
    case.delete_with_other_tool();
    case.wait_minutes(1..=2).await;
    case.recipe(&import, Risk::Harmless).await;
}

/// Records wait in a partition in which the group has never committed.
pub(super) async fn partly_committed(case: &mut Case) {
    // A group with `assign()` counts as reading only the partitions in which it has offsets.
    if !case.app.has_membership() {
        return;
    }
    case.stop_with_lag().await;
    case.trouble(&[Danger::NoFirstCommit, Danger::NewPartition], "a new partition gets records");
    case.topic().add_partition();
    if case.rng.u8(..3) == 0 {
        case.app.behaviour.commits_all = false;
        case.catch_up().await;
        case.app.behaviour.hung = vec![case.topic().partitions().end - 1];
        case.topic().write_to_all_partitions();
        let offset = case.topic().write_bad_record(0, 0);
        case.wait(90 * SECOND).await;
        case.consider_change().await;
        return case.unblock(0, offset).await;
    }
    case.topic().write_to_all_partitions();
    case.topic().write_burst(3);
    case.consider_change().await;
    case.expect_warning("group retention GROUP 90d", "no-offset").await;
    // The open alerts may all be about something else.
    let is_fixed = case.follow_advice().await || case.follow_doctor().await;
    if !is_fixed {
        case.fail(Symptom::NoFix, "partly-committed", "records wait in partitions without an offset");
    }
}

/// A reset to a time meets a partition without an offset, in which older records wait.
pub(super) async fn first_offset_by_time(case: &mut Case) {
    case.stop_with_lag().await;
    case.trouble(&[Danger::NoFirstCommit, Danger::NewPartition], "a new partition gets records");
    let partition = case.topic().partitions().end;
    case.topic().add_partition();
    case.topic().write_to_all_partitions();
    case.topic().write_burst(3);
    case.wait(90 * SECOND).await;
    case.recipe(&format!("group reset GROUP @-1m --topic TOPIC:{partition}"), Risk::MayWarn).await;
    // After the refusal, the partition still needs an offset.
    case.recipe("group reset GROUP earliest --topic TOPIC --if-at invalid", Risk::MayWarn).await;
}

/// The old offsets mean nothing in the new topic, which may be shorter or longer. Nothing may restore them.
pub(super) async fn recreate_topic(case: &mut Case) {
    case.stop_with_lag().await;
    if case.rng.bool() {
        case.delete_with_other_tool();
        case.wait(30 * SECOND).await;
    }
    let old_end = case.topic().ends[0];
    case.recreate_topic().await;
    let records = pick(&mut case.rng, &[3, old_end as usize + 3]);
    case.topic().write_burst(records);
    case.wait(30 * SECOND).await;
    case.dry_run(&format!("milepost group undo {}", case.app.group)).await;
    case.dry_run(&format!("milepost group undelete {}", case.app.group)).await;
    if case.rng.bool() {
        case.trouble(&[Danger::BeyondEnd], "a mirror commits an offset of the old topic");
        let topic = case.topic().name().to_owned();
        case.admin.reset_offsets(&case.app.group, &topic, &[old_end + 1_000], false);
        case.note_commits(Author::OtherTool, case.now_ms());
        case.expect_alert(Danger::BeyondEnd).await;
    }
    case.follow_all_advice().await;
    case.app.behaviour.offset_reset = LogEdge::Earliest;
    // The slowest consumers would need hours for a log that is as long as the old one.
    case.app.behaviour.records_per_minute = case.app.behaviour.records_per_minute.max(120.0);
    case.count_records().await;
    ask_doctor(case).await;
}

/// The start of the log passes the group's offset, or the offset from before a reset.
pub(super) async fn delete_unread_records(case: &mut Case) {
    case.stop_with_lag().await;
    case.topic().write_burst(8);
    let end = case.topic().ends[0];
    if case.rng.bool() {
        case.change_by_mistake("group reset GROUP latest --topic TOPIC").await;
        case.delete_records(end - 4);
        case.expect_warning("group undo GROUP", "expiring").await;
        return case.undo().await;
    }
    case.delete_records(end - 4);
    case.expect_alert(Danger::Loss).await;
    let other_partition = case.fill_in("milepost group reset GROUP earliest --topic TOPIC:1");
    case.dry_run(&other_partition).await;
    case.consider_change().await;
    case.follow_advice().await;
}
