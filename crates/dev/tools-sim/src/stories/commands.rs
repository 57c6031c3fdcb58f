//! The commands that move offsets beside a reset and an undo, and the consumers that make them hard.

use super::moves::aftermath;
use crate::application::Commits;
use crate::case::Case;
use crate::operator::{Machine, Risk};
use crate::oracle::Symptom;
use crate::oracle::alerts::Danger;
use crate::setup::{NEIGHBOUR_SUFFIX, pick};
use crate::time::{MINUTE, SECOND};

const WINDOW_RECORDS: i64 = 5;
/// How far the window begins before the group's offset.
const WINDOW_DISTANCE: i64 = 30;

/// Leaves the running group at the end of a log that has at least this many records.
async fn read_burst(case: &mut Case, records: usize) {
    case.app.behaviour.records_per_minute = 600.0;
    case.topic().write_burst(records);
    case.catch_up().await;
    case.wait(MINUTE).await;
    case.wait_for_commits().await;
    case.avoid_outages(8 * MINUTE).await;
}

/// The consumer reads all the way back to its position before it commits.
pub(super) async fn replay_window(case: &mut Case) {
    read_burst(case, 2 * WINDOW_DISTANCE as usize).await;
    case.trouble(&[], "the team replays a window");
    case.app.behaviour.commits = Commits::Timer { interval_ms: 30 * SECOND };
    let Some(position) = case.committed_offsets()[0] else { return };
    let window = position - WINDOW_DISTANCE..position - WINDOW_DISTANCE + WINDOW_RECORDS;
    let consent = pick(&mut case.rng, &["", " --accept repeats-records"]);

    let begin_ms = case.now_ms();
    let confirmation_ms = std::mem::take(&mut case.confirmation_ms);
    let command =
        format!("group replay GROUP --topic TOPIC:0 --from {} --until {}{consent}", window.start, window.end);
    let result = case.recipe(&command, Risk::MayWarn).await;
    case.confirmation_ms = confirmation_ms;
    let Some(result) = result else { return };

    let ledger = &mut case.topic().ledger;
    ledger.owe(begin_ms, |record| record.partition == 0 && window.contains(&record.offset));
    let repeated = ledger.records.iter().filter(|record| {
        let is_beyond_window = record.partition == 0 && (window.end..position).contains(&record.offset);
        is_beyond_window && record.deliveries.iter().any(|delivery| delivery.time_ms >= begin_ms)
    });
    let repeated_count = repeated.count() as i64;
    let stated_max = result["groups"][0]["replayed_beyond_max"].as_i64().unwrap_or(0);
    let allowed_count = if consent.is_empty() { stated_max.min(WINDOW_RECORDS) } else { stated_max };
    if repeated_count > allowed_count {
        case.fail(
            Symptom::Repeated,
            "replay",
            format!("{repeated_count} records after the window came again"),
        );
    }
}

/// A member commits its old batch during a live rewind, and is restarted right after the command.
pub(super) async fn late_commits(case: &mut Case) {
    read_burst(case, 10).await;
    case.trouble(&[Danger::Skip], "a member takes a long batch");
    case.app.behaviour.finishes_old_batch = true;
    case.app.behaviour.records_per_minute = 0.0;
    let batch_records = pick(&mut case.rng, &[6, 20, 40]);
    case.topic().write_burst(batch_records);
    case.wait_seconds(5..=15).await;

    case.recipe("group reset GROUP -5 --topic TOPIC:0 --live --watch 10s", Risk::MayNotHold).await;
    case.app.behaviour.finishes_old_batch = false;
    case.app.redeploy(case.now_ms());
}

/// Good records lie between two bad ones, and one command passes only the bad ones.
pub(super) async fn skip_several(case: &mut Case) {
    read_burst(case, 1).await;
    case.trouble(&[Danger::Hang, Danger::Skip], "two records are bad");
    case.app.behaviour.commits = Commits::EachPoll;
    let first = case.topic().write_bad_record(0, 2);
    let second = case.topic().write_bad_record(0, 2);
    case.wait(MINUTE).await;

    let command = format!("group skip GROUP --topic TOPIC:0 --offset {first},{second}");
    if case.recipe(&command, Risk::MayWarn).await.is_none() {
        case.topic().ledger.mend_consumer();
    }
    case.needs_acknowledgement = true;
}

pub(super) async fn undelete(case: &mut Case) {
    case.stop_with_lag().await;
    if !case.has_place() {
        return;
    }
    case.delete_with_other_tool();
    case.wait_minutes(1..=2).await;
    case.machine = Machine::Team;
    case.recipe("group undelete GROUP", Risk::MayRefuse).await;
}

/// A file or another group has offsets after unread records. The group's own may lie beyond the end.
pub(super) async fn move_from_elsewhere(case: &mut Case) {
    case.stop_with_lag().await;
    if case.committed_offsets().iter().all(Option::is_none) {
        return;
    }
    if case.rng.bool() {
        case.reset_with_other_tool(&[5_000]);
    }

    let topic = case.topic().name().to_owned();
    let offsets: Vec<i64> = case.topic().ends.iter().map(|end| (end - 1).max(0)).collect();
    let source = format!("s{}{NEIGHBOUR_SUFFIX}", case.number);
    case.admin.reset_offsets(&source, &topic, &offsets, false);
    let group = &case.app.group;
    let file = case.world.file(&format!("{group}.csv"));
    let rows =
        offsets.iter().enumerate().map(|(index, offset)| format!("{group},{topic},{index},{offset}\n"));
    std::fs::write(&file, rows.collect::<Vec<_>>().concat()).expect("the folder is writable");

    let commands = [
        format!("group import '{file}'"),
        format!("group copy {source} GROUP"),
        format!("group reset GROUP 'file:{file}'"),
        format!("group reset GROUP group:{source} --topic TOPIC"),
    ];
    let command = &commands[case.rng.usize(..commands.len())];
    case.draw_machine();
    case.trouble(&[], "the operator takes the offsets of another consumer");
    case.move_by_mistake(command, Risk::MayWarn).await;
    case.admin.delete_group(&source);
    aftermath(case).await;
}
