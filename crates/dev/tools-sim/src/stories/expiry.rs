//! Offsets that expire, and the ways to keep them.

use super::healthy::renew;
use super::moves::aftermath;
use super::quiet::wake_quiet_partitions;
use crate::case::Case;
use crate::operator::{Machine, Risk};
use crate::oracle::Symptom;
use crate::oracle::alerts::Danger;
use crate::setup::{ClusterKind, OFFSETS_RETENTION_MS};
use crate::time::{DAY, MINUTE, SECOND};

/// After this time, the cluster has removed all offsets that nothing keeps.
const BEYOND_EXPIRY_MS: i64 = OFFSETS_RETENTION_MS + 2 * MINUTE;

/// The team hears of the expiry in time, and follows the fix, or moves the group and leaves it stopped.
pub(super) async fn near_expiry(case: &mut Case) {
    case.stop();
    case.trouble(&[Danger::Stop, Danger::ComingExpiry], "the service is turned off for long");
    let stopped_ms = case.now_ms();
    case.wait(OFFSETS_RETENTION_MS - 9 * MINUTE).await;
    if !case.expect_alert_within(Danger::ComingExpiry, 4 * MINUTE).await {
        return;
    }
    // A restart of the broker could delay the operator until the offsets are gone.
    if case.world.setup.blind_ms(case.now_ms()..stopped_ms + BEYOND_EXPIRY_MS) > 0 {
        return;
    }
    case.machine = Machine::Team;
    if case.rng.u8(..3) == 0 {
        case.trouble(&[Danger::LostOffsets, Danger::Skip], "the operator does not renew the offsets");
        case.recipe("group reset GROUP @-35m --all-topics", Risk::MayWarn).await;
    } else if !case.follow_doctor().await {
        case.fail(Symptom::NoFix, "near-expiry", "the offsets are about to expire");
    }
    case.wait(stopped_ms + BEYOND_EXPIRY_MS - case.now_ms()).await;
}

pub(super) async fn expire(case: &mut Case) {
    case.catch_up().await;
    case.topic().write_burst(1);
    // Partitions that have their last commits at different times may expire one after the other.
    let busy = std::mem::replace(&mut case.topic().busy, 0..1);
    case.wait_seconds(60..=150).await;
    case.stop_some_listeners();
    case.topic().busy = busy;
    case.trouble(&[Danger::Stop, Danger::ComingExpiry], "the service is turned off for long");
    wake_quiet_partitions(case, 2);
    case.wait_for_expiry().await;
    aftermath(case).await;
}

/// A busy group has a quiet partition, whose commit grows old.
pub(super) async fn old_commit(case: &mut Case) {
    case.app.behaviour.commits_all = false;
    case.trouble(&[Danger::ComingExpiry], "only partition 0 gets records");
    let busy = std::mem::replace(&mut case.topic().busy, 0..1);
    if case.rng.bool() {
        case.wait(MINUTE).await;
        case.stop();
        renew(case).await;
    }
    case.wait(BEYOND_EXPIRY_MS).await;
    case.follow_advice().await;
    renew(case).await;
    case.stop();
    case.topic().busy = busy;
    case.wait(90 * SECOND).await;
}

pub(super) async fn keep(case: &mut Case) {
    case.stop_with_lag().await;
    case.machine = Machine::Team;
    case.trouble(&[Danger::Stop], "the service is turned off for long");
    let cluster = case.world.setup.cluster;
    if case.app.shape.retention_ms < DAY {
        if cluster != ClusterKind::Consumer {
            case.expect_warning("group retention GROUP 90d", "expiring").await;
            case.catch_up().await;
            case.wait_until(DAY, |case| case.log_starts()[0] > 0).await;
            case.stop();
            case.expect_warning("group reset GROUP earliest --topic TOPIC", "retention").await;
        }
        return;
    }
    if !case.profile.is_kept {
        if case.recipe("group retention GROUP 90d", Risk::Harmless).await.is_none() {
            return;
        }
        if case.rng.u8(..3) == 0 {
            case.expect_warning("group delete GROUP", "expiring").await;
            case.change_by_mistake("group delete GROUP").await;
            case.printed_undo().await;
            // Such a cluster does not show the retention to another machine, whose snapshot so lacks it.
            if cluster.is_restricted() && case.machine == Machine::Laptop {
                return;
            }
        }
    }
    case.wait(BEYOND_EXPIRY_MS).await;
    if !cluster.is_restricted() && !case.profile.is_kept {
        if cluster == ClusterKind::Milepost {
            case.expect_warning("group retention GROUP 1m", "retention").await;
        }
        case.recipe("group delete --unused-for 10m --match '^GROUP$'", Risk::MayRefuse).await;
    }
    // A colleague's machine has no record of the retention.
    case.draw_machine();
    case.recipe("group reset GROUP -2 --topic TOPIC:0", Risk::Harmless).await;
    case.wait_minutes(1..=2).await;
}
