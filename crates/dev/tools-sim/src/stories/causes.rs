//! Incidents whose alert must name the cause. They take long, so only pinned stories have them.

use crate::case::Case;
use crate::operator::{Machine, Risk};
use crate::oracle::Symptom;
use crate::oracle::alerts::{self, Danger};
use crate::time::MINUTE;

/// Lets the consumers read this many times the regular traffic.
fn set_speed(case: &mut Case, factor: f64) {
    case.app.behaviour.records_per_minute = MINUTE as f64 / case.app.shape.record_gap_ms as f64 * factor;
}

/// The webhook and `doctor` must both state the cause.
async fn expect_cause(case: &mut Case, danger: Danger, minutes: i64, words: &str) {
    case.expect_alert_within(danger, minutes * MINUTE).await;
    case.machine = Machine::Team;
    let document = case.doctor().await;
    for view in [case.alerts(), alerts::from_doctor(&document, &case.app.group, case.now_ms())] {
        if !view.iter().any(|alert| alert.cost.contains(words)) {
            case.fail(Symptom::LateAlert, "the cause", format!("no {words:?} in {view:?}"));
        }
    }
}

async fn recover(case: &mut Case) {
    case.end_backlog();
    case.catch_up().await;
}

pub(super) async fn long_backlog(case: &mut Case) {
    case.keep_up().await;
    set_speed(case, 2.0);
    case.topic().write_burst(1_000);
    case.trouble(&[Danger::FarBehind], "a burst takes hours to work off");
    expect_cause(case, Danger::FarBehind, 20, "more records than usual").await;
    recover(case).await;
}

pub(super) async fn more_writes(case: &mut Case) {
    case.keep_up().await;
    set_speed(case, 2.0);
    case.topic().records_per_write = 10;
    case.trouble(&[Danger::Slowness], "the producers write ten times as much");
    expect_cause(case, Danger::Slowness, 20, "rose from").await;
    case.topic().records_per_write = 1;
    recover(case).await;
}

async fn stop_after_many_records(case: &mut Case) {
    case.topic().write_burst(400);
    recover(case).await;
    case.stop_with_lag().await;
    set_speed(case, 1.5);
}

pub(super) async fn foreign_rewind(case: &mut Case) {
    stop_after_many_records(case).await;
    let starts = vec![0; case.topic().ends.len()];
    case.reset_with_other_tool(&starts);
    case.wait(MINUTE / 2).await;
    case.start();
    expect_cause(case, Danger::MoveBack, 3, "went back by").await;
    recover(case).await;
}

pub(super) async fn long_replay(case: &mut Case) {
    stop_after_many_records(case).await;
    case.machine = Machine::Team;
    case.move_group("group reset GROUP earliest --topic TOPIC", Risk::Harmless).await;
    case.start();
    let begin_ms = case.now_ms();
    case.wait(65 * MINUTE).await;
    let is_accusation = |rule: &str| ["far-behind", "moved-back"].contains(&rule);
    for alert in
        case.alerts().into_iter().filter(|alert| alert.time_ms >= begin_ms && is_accusation(&alert.rule))
    {
        case.fail(Symptom::FalseAlarm, &alert.rule, alert.cost);
    }
    recover(case).await;
}
