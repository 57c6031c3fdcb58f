//! A topic gets a new partition, which the producers find before the consumers.

use crate::application::Protocol;
use crate::case::Case;
use crate::cluster::admin::LogEdge;
use crate::operator::{Fix, Machine, Risk};
use crate::oracle::alerts::{self, Danger, NEW_PARTITIONS};
use crate::oracle::change::{Change, Origin, planned_moves};
use crate::oracle::{Symptom, list, text};
use crate::setup::ClusterKind;
use crate::time::MINUTE;

/// The default of `metadata.max.age.ms`, after which a classic member finds a new partition.
const METADATA_AGE_MS: i64 = 5 * MINUTE;

async fn prepare(case: &mut Case) {
    case.catch_up().await;
    // All partitions will get records, and a restart would skip those of an idle one without a commit.
    case.avoid_outages(3 * MINUTE).await;
    case.topic().write_to_all_partitions();
    case.topic().write_burst(1);
    case.wait_for_commits().await;
    case.avoid_outages(12 * MINUTE).await;
    if case.rng.u8(..3) == 0 {
        case.stop();
    }
    case.app.behaviour.metadata_refresh_ms = case.now_ms() + METADATA_AGE_MS;
}

/// Another tool adds the partition. The team rewinds a group with `latest`, and acknowledges for any other.
pub(super) async fn foreign_growth(case: &mut Case) {
    // The rewind would also cover an earlier partition that polls have left in doubt.
    let first_added = case.app.shape.partitions + case.app.shape.idle_partitions;
    for partition in first_added..case.topic().partitions().end {
        case.machine = Machine::Team;
        case.recipe(
            &format!("group acknowledge GROUP --topic TOPIC:{partition} --reason read"),
            Risk::Harmless,
        )
        .await;
    }
    prepare(case).await;
    let mut dangers = vec![Danger::NewPartition, Danger::NoFirstCommit];
    if case.world.setup.cluster == ClusterKind::Milepost {
        dangers.push(Danger::Skip);
    }
    case.trouble(&dangers, "another tool adds a partition, which gets records at once");
    case.topic().add_partition();
    case.topic().write_to_all_partitions();
    case.topic().write_burst(3);

    // With KIP-848, a member has the partition within seconds, so the polls may not see what came first.
    if case.app.is_running() && case.app.behaviour.protocol == Protocol::Consumer {
        case.wait(MINUTE).await;
    } else {
        case.expect_alert_within(Danger::NewPartition, METADATA_AGE_MS).await;
        case.announced = None;
    }
    if case.rng.bool() {
        case.catch_up().await;
        case.wait_for_commits().await;
    }
    if case.app.behaviour.offset_reset == LogEdge::Earliest {
        return acknowledge_new_partition(case).await;
    }

    case.machine = Machine::Team;
    let Some(mut fix) = rewind_from_doctor(case).await else {
        return case.fail(Symptom::NoFix, NEW_PARTITIONS, "doctor offers no rewind");
    };
    if let Some(alert) = alerts::open(&case.alerts()).into_iter().find(|alert| alert.rule == NEW_PARTITIONS) {
        fix = alert.fix;
    }
    case.follow_all(Vec::from_iter(Fix::parse("chosen rewind", &fix))).await;
    case.catch_up().await;
    expect_no_doubt(case).await;
}

/// Returns the fix of the finding about the new partition. Our server reports a skip once it is sure of it.
async fn rewind_from_doctor(case: &mut Case) -> Option<String> {
    let document = case.doctor().await;
    let name = newest_partition(case);
    let finding = list(&document["findings"]).iter().find(|finding| {
        matches!(text(&finding["rule"]), "uncertain-start" | "skipped-records")
            && text(&finding["says"]).contains(&name)
    })?;
    Some(text(&finding["fix"]).to_owned())
}

fn newest_partition(case: &mut Case) -> String {
    let topic = case.topic();
    format!("{}:{}", topic.name(), topic.partitions().end - 1)
}

async fn expect_no_doubt(case: &mut Case) {
    if let Some(fix) = rewind_from_doctor(case).await {
        case.fail(Symptom::FalseAlarm, NEW_PARTITIONS, fix);
    }
}

/// The team knows that its consumer has `earliest`.
pub(super) async fn acknowledge_new_partition(case: &mut Case) {
    case.machine = Machine::Team;
    let command = format!("group acknowledge GROUP --topic {} --reason earliest", newest_partition(case));
    case.recipe(&command, Risk::Harmless).await;
}

/// `topic alter` adds the partition. That is no trouble, so no rule may warn.
pub(super) async fn own_growth(case: &mut Case) {
    prepare(case).await;
    case.draw_machine();
    let count = case.topic().ends.len() + 1;
    let line = format!(
        "milepost topic alter TOPIC --partitions {count} --live --begin-at earliest --yes --format json"
    );
    let line = case.fill_in(&line);

    let begin_ms = case.now_ms();
    case.topic().awaits_partition = true;
    // The operator confirms before the addition, so the live move follows at once.
    let confirmation_ms = std::mem::take(&mut case.confirmation_ms);
    let ran = case.run(&line).await;
    case.confirmation_ms = confirmation_ms;
    case.topic().awaits_partition = false;
    // A consumer's permissions do not allow new partitions.
    let may_add = case.world.setup.cluster != ClusterKind::Consumer;
    if (ran.exit_code == 0) != may_add || (case.topic().ends.len() == count) != may_add {
        return case.fail(Symptom::RecipeFailed, "topic alter", ran.errors);
    }
    if !may_add {
        case.app.behaviour.metadata_refresh_ms = 0;
        return case.catch_up().await;
    }

    case.changes.push(Change {
        origin: Origin::Recipe,
        subject: "topic alter".to_owned(),
        begin_ms,
        end_ms: case.now_ms(),
        must_stay: false,
        is_undone: false,
        names_loss: false,
        moves: planned_moves(&ran.document, &case.app.group),
        starts: Vec::new(),
        warnings: Vec::new(),
    });
    case.count_records().await;
    case.app.behaviour.metadata_refresh_ms = 0;
    case.wait_minutes(1..=4).await;
    // Polls do not show the commit of another machine, so a notice may remain.
    if !case.world.setup.cluster.is_restricted() {
        case.machine = Machine::Team;
    }
    expect_no_doubt(case).await;
}
