//! Divides the lanes of a reader into those that stand still and those that advance.

use milepost_model::words::format_ms;

use super::scene::{Lane, STANDSTILL_MIN_MS, Scene};
use crate::SECOND_MS;

/// The lanes that have stood for the later half of one lane's standstill, and those that have advanced in
/// that time. Lanes without records are in neither list.
pub(super) struct Split<'a> {
    pub(super) standing: Vec<Lane<'a>>,
    pub(super) moving: Vec<Lane<'a>>,
}

impl<'a> Split<'a> {
    pub(super) fn new(scene: &Scene<'a>, lane: Lane<'_>) -> Self {
        let stood_ms = scene.stood_ms(lane);
        // Half of a short measurement may lie between two commits.
        let half_ms = (stood_ms / 2).max(STANDSTILL_MIN_MS.min(stood_ms - SECOND_MS)).max(1);
        let stands = |other: &Lane<'_>| std::ptr::eq(*other, lane) || scene.stood_ms(other) >= half_ms;
        let has_moved = |other: &Lane<'_>| {
            let is_recent = scene.moved_ms(other).is_some_and(|moved_ms| scene.now_ms - moved_ms < half_ms);
            is_recent && !stands(other) && !scene.is_at_target_of_move(other)
        };
        Self {
            standing: scene.lanes().filter(stands).collect(),
            moving: scene.lanes().filter(has_moved).collect(),
        }
    }

    /// Returns for how long all the standing lanes are known to have stood. If no lane moves, it is a time in
    /// which none at all has advanced.
    pub(super) fn span(&self, scene: &Scene<'_>) -> String {
        let mut span_ms = self.standing.iter().map(|lane| scene.stood_ms(lane)).min().unwrap_or(0);
        if self.moving.is_empty()
            && let Some(moved_ms) = scene.lanes().filter_map(|lane| scene.moved_ms(lane)).max()
        {
            span_ms = span_ms.min(scene.now_ms - moved_ms);
        }
        format_ms(span_ms)
    }

    /// Whether nothing advances in this topic.
    pub(super) fn stands_in_all_of(&self, topic: &str) -> bool {
        self.moving.iter().all(|lane| lane.source != topic)
    }
}
