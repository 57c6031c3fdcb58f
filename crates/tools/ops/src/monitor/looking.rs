//! When a monitor looks around a group: once when a warning begins, and then at a slow, bounded rate.

use std::sync::Arc;
use std::time::{Duration, Instant};

use milepost_client::{ClientError, Cluster};
use milepost_kafka_admin::GroupFacts;
use milepost_kafka_admin::collect::{self, Detail};

use super::Monitor;
use crate::Session;
use crate::around::{Lookout, SharedAnswers, healthy_groups};
use milepost_assess::{Past, Surroundings};

/// The most groups that get a look in one round.
pub(crate) const LOOKS_PER_ROUND: usize = 8;
/// A round begins no further look after this time, so that a poll is not held up.
const ROUND_MAX: Duration = Duration::from_secs(3);
/// The least time between two rounds.
const ROUND_PAUSE: Duration = Duration::from_secs(30);
/// A group with a warning gets another look after this time.
const RENEWAL_MS: i64 = 120_000;
/// A look around a group begins with the facts of the last look at it, unless those are older than this.
const FACTS_AGE_MAX: Duration = Duration::from_secs(2);

/// What a monitor needs to look around groups by itself.
pub(super) struct Rounds {
    session: Session,
    /// How many looks the present round has taken.
    looks: usize,
    next: Instant,
    turns: Turns,
    /// What the looks of the present poll have learned about all groups.
    shared: SharedAnswers,
}

impl Rounds {
    pub(super) fn begin_poll(&mut self) {
        self.turns.begin_poll();
        self.shared = SharedAnswers::default();
    }
}

/// The time of a group that has had no look.
const NEVER_MS: i64 = i64::MIN;

/// Decides whose turn it is. A poll reads its groups in parts, so the groups that the last poll has left
/// waiting must keep those of an earlier part from using up each round.
#[derive(Default)]
struct Turns {
    /// The oldest last looks of the groups that this poll has left waiting, at most [`LOOKS_PER_ROUND`].
    waiting_ms: Vec<i64>,
    /// In this poll, a group with a later look than this must wait.
    latest_ms: Option<i64>,
}

impl Turns {
    fn begin_poll(&mut self) {
        let waiting_ms = std::mem::take(&mut self.waiting_ms);
        self.latest_ms = if waiting_ms.contains(&NEVER_MS) {
            Some(NEVER_MS)
        } else {
            waiting_ms.get(LOOKS_PER_ROUND - 1).copied()
        };
    }

    fn admits(&self, looked_ms: i64) -> bool {
        self.latest_ms.is_none_or(|latest_ms| looked_ms <= latest_ms)
    }

    fn leave_waiting(&mut self, looked_ms: i64) {
        self.waiting_ms.push(looked_ms);
        self.waiting_ms.sort_unstable();
        self.waiting_ms.truncate(LOOKS_PER_ROUND);
    }
}

impl Monitor {
    /// Makes the monitor look around each group that gets a warning, so that the warning names its causes.
    #[must_use]
    pub fn looking_around(self, session: &Session) -> Self {
        let rounds = Rounds {
            session: session.with_notes().0,
            looks: 0,
            next: self.clock.instant(),
            turns: Turns::default(),
            shared: SharedAnswers::default(),
        };
        Self { rounds: Some(rounds), ..self }
    }

    /// Keeps a look around a group, so that its next assessments can use it.
    pub fn add_surroundings(&mut self, group: &str, mut around: Surroundings) -> Arc<Surroundings> {
        for (topic, retention) in &mut around.retentions {
            if let Ok(retention) = retention {
                retention.lowered = self.retentions.note_limits(topic, retention.limits, around.time_ms);
            }
        }
        let around = Arc::new(around);
        self.memory.set_surroundings(group, Arc::clone(&around));
        around
    }

    /// Looks around the groups of a poll whose warnings are due for that, and assesses them again.
    pub(super) fn look_around_warnings(
        &mut self,
        cluster: &mut Cluster,
        groups: &[GroupFacts],
    ) -> Result<(), ClientError> {
        let begun = self.clock.instant();
        let Some(mut rounds) = self.rounds.take() else { return Ok(()) };

        let now_ms = self.clock.now().0;
        let looked_ms = |group: &GroupFacts| match self.memory.surroundings(&group.group) {
            Some(around) if !around.is_only_past => around.time_ms,
            _ => NEVER_MS,
        };
        let warned = groups.iter().filter(|group| self.memory.has_warning_to_explain(&group.group));
        let mut due: Vec<(i64, &GroupFacts)> = warned.map(|group| (looked_ms(group), group)).collect();
        due.retain(|(looked_ms, _)| *looked_ms <= now_ms - RENEWAL_MS);
        due.sort_by_key(|(looked_ms, _)| *looked_ms);

        let mut lookout = Lookout::new(&rounds.session);
        lookout.shared = std::mem::take(&mut rounds.shared);
        for (looked_ms, group) in due {
            if begun < rounds.next || !rounds.turns.admits(looked_ms) {
                rounds.turns.leave_waiting(looked_ms);
                continue;
            }
            // A stop ends the monitor too, so it needs its rounds no more.
            let around = lookout.look(cluster, group, &Past::default())?;
            self.add_surroundings(&group.group, around);
            self.assess_without_status(group);

            rounds.looks += 1;
            if rounds.looks >= LOOKS_PER_ROUND || self.clock.since(begun) >= ROUND_MAX {
                rounds.looks = 0;
                rounds.next = self.clock.instant() + ROUND_PAUSE;
            }
        }
        rounds.shared = lookout.shared;
        self.rounds = Some(rounds);
        Ok(())
    }

    /// Whether a group has a warning or a statement, which a whole look around it would explain.
    #[must_use]
    pub fn has_something_to_explain(&self, group: &str) -> bool {
        let has_statement = self.memory.last(group).is_some_and(|last| last.statement.is_some());
        has_statement || self.memory.has_warning_to_explain(group)
    }

    /// Looks around these groups at one time, and assesses them with the result.
    pub(crate) fn look_around(
        &mut self,
        cluster: &mut Cluster,
        lookout: &mut Lookout<'_>,
        names: &[&str],
    ) -> Result<(), ClientError> {
        let mut groups = self.present_facts(cluster, names)?;
        let collected = self.clock.instant();
        groups.retain(|group| group.unknown.is_none());

        let unwarned = groups.iter().filter(|group| !self.memory.has_warning_to_explain(&group.group));
        let healthy = healthy_groups(cluster, unwarned, self.clock.now())?;
        groups.retain(|group| !healthy.contains(&group.group));
        if groups.is_empty() {
            return Ok(());
        }

        let unmeasured = Past::default();
        let with_samples =
            groups.iter().map(|group| (group, self.samples.get(&group.group).unwrap_or(&unmeasured)));
        let looks = lookout.look_at_each(cluster, &Vec::from_iter(with_samples))?;
        for (group, around) in groups.iter().zip(looks) {
            self.add_surroundings(&group.group, around);
        }
        if self.clock.since(collected) > collect::STALE_AFTER {
            let names: Vec<&str> = groups.iter().map(|group| group.group.as_str()).collect();
            groups = collect::groups(cluster, &names, Detail::Members)?;
        }
        self.renew_lookups();
        self.times.multiply_lookups(groups.len());
        self.observe_groups(cluster, groups)?;
        Ok(())
    }

    /// Returns the facts of these groups in the same order. It reads those again that have not just had a
    /// look.
    fn present_facts(
        &mut self,
        cluster: &mut Cluster,
        names: &[&str],
    ) -> Result<Vec<GroupFacts>, ClientError> {
        let mut groups = Vec::new();
        let mut unread = Vec::new();
        for &name in names {
            // The same facts must not confirm their own finding.
            let needs_second_look = self.memory.last(name).is_some_and(|last| last.needs_second_look);
            match self.last_looks.remove(name) {
                Some((time, facts)) if self.clock.since(time) < FACTS_AGE_MAX && !needs_second_look => {
                    groups.push(facts);
                }
                _ => unread.push(name),
            }
        }

        if !unread.is_empty() {
            for group in collect::groups(cluster, &unread, Detail::Members)? {
                self.note_sample(&group);
                groups.push(group);
            }
        }
        groups.sort_by_key(|group| names.iter().position(|name| *name == group.group));
        Ok(groups)
    }

    /// Keeps the facts of the groups that a person has asked about, for the look around them.
    pub(super) fn keep_last_looks(&mut self, groups: &[GroupFacts]) {
        for group in groups.iter().filter(|group| self.samples.contains_key(&group.group)) {
            self.last_looks.insert(group.group.clone(), (self.clock.instant(), group.clone()));
        }
    }

    /// Keeps the offsets that each further look at this group shows, as a measurement.
    pub(crate) fn measure(&mut self, group: &str) {
        self.samples.entry(group.to_owned()).or_default();
    }

    pub(super) fn note_sample(&mut self, group: &GroupFacts) {
        if let Some(seen) = self.samples.get_mut(&group.group) {
            crate::around::note_sample(seen, group, self.clock.now().0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{NEVER_MS, Turns};

    #[test]
    fn groups_without_a_look_go_first_and_then_those_with_the_oldest() {
        let mut turns = Turns::default();
        for looked_ms in (1..=32).chain([NEVER_MS]) {
            turns.leave_waiting(looked_ms);
        }
        turns.begin_poll();
        assert!(turns.admits(NEVER_MS) && !turns.admits(1));

        for looked_ms in (1..=32).rev() {
            turns.leave_waiting(looked_ms);
        }
        turns.begin_poll();
        assert!(turns.admits(NEVER_MS) && turns.admits(8) && !turns.admits(9));

        turns.begin_poll();
        assert!(turns.admits(32));
    }
}
