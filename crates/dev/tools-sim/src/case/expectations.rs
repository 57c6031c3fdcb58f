//! What must follow a trouble: its alerts and findings, and after the repair all records and no alert.

use super::{CATCH_UP_MS, Case, Report};
use crate::operator::{Machine, Risk};
use crate::oracle::alerts::{self, ANNOUNCEMENT_MS, Alert, Claim, Danger, ENDING_MS, LIMIT_ANNOUNCEMENT_MS};
use crate::oracle::evidence::Evidence;
use crate::oracle::mishap;
use crate::oracle::{Symptom, records};
use crate::setup::CHECK_INTERVAL_MS;
use crate::time::{MINUTE, SECOND};

impl Case {
    pub(crate) fn alerts(&self) -> Vec<Alert> {
        self.world.alerts_about(&self.app.group)
    }

    fn is_announced(&self, danger: Danger) -> bool {
        let rules = danger.rules(self.app.has_membership());
        alerts::open(&self.alerts()).iter().any(|alert| rules.contains(&alert.rule.as_str()))
    }

    /// Waits for the alert about records that have just begun to wait. Returns the danger that it must name,
    /// which for a team with a lag limit is only that the limit is passed.
    pub(crate) async fn expect_waiting(&mut self, cause: Danger) -> Danger {
        let danger = if self.profile.lag_limit_ms.is_some() { Danger::BeyondLimit } else { cause };
        let limit_ms = self.profile.lag_limit_ms.unwrap_or_else(|| self.habit.limit_ms());
        self.wait_until(CATCH_UP_MS, |case| case.topic().ledger.oldest_waiting_ms().is_some()).await;
        let is_due = |case: &mut Self| {
            let oldest_ms = case.topic().ledger.oldest_waiting_ms().unwrap_or(case.now_ms());
            case.is_announced(danger) || case.watched_ms(oldest_ms) > limit_ms + LIMIT_ANNOUNCEMENT_MS
        };
        self.wait_until(2 * limit_ms + CATCH_UP_MS, is_due).await;
        self.expect_alert_within(danger, 0).await;
        danger
    }

    pub(crate) async fn expect_alert(&mut self, danger: Danger) {
        self.expect_alert_within(danger, ANNOUNCEMENT_MS).await;
    }

    /// Returns whether the alert has come in time. Otherwise its check must be hidden, and said to be.
    pub(crate) async fn expect_alert_within(&mut self, danger: Danger, limit_ms: i64) -> bool {
        if self.wait_until(limit_ms, |case| case.is_announced(danger)).await {
            self.announced = Some(danger);
            return true;
        }
        let setup = &self.world.setup;
        let is_explained = if let Some(rule) = danger.hidden_check(setup.cluster) {
            alerts::checks_off(&self.doctor().await).contains(&rule)
        } else if danger == Danger::ComingExpiry && setup.cluster.is_restricted() && !setup.states_retention {
            self.machine = Machine::Team;
            self.doctor().await["assumed_offsets_retention_ms"].is_number()
        } else {
            false
        };
        if !is_explained {
            self.fail(Symptom::LateAlert, &format!("{danger:?}"), "no alert has come in time");
        }
        false
    }

    /// Demands the findings about what the mishaps have done to the group so far.
    pub(crate) async fn expect_findings(&mut self) {
        let last = self.mishap.as_ref().map(|mishap| &self.changes[mishap.change]);
        let removal = last.filter(|change| matches!(change.subject.as_str(), "foreign deletion" | "expiry"));
        let first = &self.places()[0];
        let is_beyond_end = first.committed.is_some_and(|offset| offset > first.log.end);
        let removed = removal.and_then(|change| first.row(&change.moves)?.old);
        // Either the group has no offset, or it has begun a needless replay.
        let has_lost_place = removed.is_some_and(|old| {
            old < first.log.end
                && first.committed.is_none_or(|offset| offset + 3 < old && first.has_finished(offset..old))
        });
        if is_beyond_end && !self.app.is_running() {
            self.expect_alert(Danger::BeyondEnd).await;
        } else if has_lost_place && !self.app.is_running() {
            self.expect_alert(Danger::LostOffsets).await;
        }
        self.announced = None;
        self.expect_skips().await;
    }

    /// Asks `doctor` about the records that the group has newly passed without anybody's consent.
    async fn expect_skips(&mut self) {
        if !self.has_had_mishap {
            return;
        }
        let mut skipped = mishap::skipped_by_others(&self.places(), &self.changes);
        skipped.retain(|record| !self.known_skips.contains(record));
        if skipped.is_empty() {
            return;
        }
        self.known_skips.extend(skipped.iter().cloned());

        // The recorder needs a poll after the consumer's first commit.
        self.avoid_outages(MINUTE).await;
        self.plan_traces_of_skip(&skipped, self.now_ms() + 16 * SECOND);
        self.wait(20 * SECOND).await;
        self.machine = Machine::Team;
        let document = self.doctor().await;
        let findings = alerts::from_doctor(&document, &self.app.group, self.now_ms());

        let mut unrepairable = Vec::new();
        let mut is_reported = false;
        for record in skipped {
            let Some(finding) = findings.iter().find(|finding| record.is_named_by(finding)) else {
                let symptom = record.symptom_of_silence(&self.view(Machine::Team));
                self.fail(symptom, "doctor", record.partition_name());
                unrepairable.push(record);
                continue;
            };
            is_reported = true;
            if finding.is_about_one_record() {
                unrepairable.push(record);
            }
        }
        for listener in &mut self.app.listeners {
            mishap::write_off(&mut listener.topic.ledger, &unrepairable);
        }

        // The operator may also be quicker than the next check of the watcher.
        if is_reported && self.rng.bool() {
            self.expect_alert(Danger::Skip).await;
            self.announced = None;
        }
    }

    /// Ends all trouble: the team follows the remaining advice, the oracle counts, and all alerts must end.
    pub(crate) async fn settle(&mut self) {
        self.app.behaviour.recover(&self.profile.behaviour);
        if self.is_healthy() || self.has_harm() {
            return;
        }
        self.note("== the trouble ends");
        self.announced = None;
        self.catch_up().await;
        if self.has_had_mishap {
            self.wait_for_commits().await;
            self.expect_skips().await;
            self.follow_all_advice().await;
            self.plan_trace();
        }
        // The second run of a fix could bring back what the first has lost.
        self.count_records().await;
        if !self.fixes_to_repeat.is_empty() && !self.has_harm() {
            self.repeat_fixes().await;
            self.count_records().await;
        }
        if !self.has_harm() {
            self.expect_end_of_alerts().await;
        }

        let now_ms = self.now_ms();
        for trouble in &mut self.troubles {
            trouble.until_ms.get_or_insert(now_ms);
        }
        self.mishap = None;
        self.has_had_mishap = false;
        self.app.behaviour = self.profile.behaviour.clone();
    }

    /// Lets the consumers catch up, and judges what they have got.
    pub(crate) async fn count_records(&mut self) {
        let until_ms = self.now_ms();
        self.catch_up().await;
        if self.has_harm() {
            return;
        }
        let mut failures = Vec::new();
        let mut missed = 0;
        for listener in &mut self.app.listeners {
            let ledger = &mut listener.topic.ledger;
            failures.extend(records::judge(ledger, &self.changes, self.care, until_ms));
            missed += ledger.close(until_ms);
        }
        self.note(format!("caught up; {missed} records were never processed"));
        self.needs_acknowledgement |= missed > 0;
        self.fail_all(failures);
    }

    async fn expect_end_of_alerts(&mut self) {
        if !self.needs_acknowledgement {
            self.wait_for_end_of_alerts().await;
            // The team may hear of a doubt only from the webhook.
            let open = alerts::open(&self.alerts());
            self.needs_acknowledgement = open.iter().any(|alert| alert.claim() == Some(Claim::MayHave));
        }
        if std::mem::take(&mut self.needs_acknowledgement) {
            self.wait_for_commits().await;
            self.machine = Machine::Team;
            self.acknowledgements_ms.push(self.now_ms());
            self.recipe("group acknowledge GROUP --reason accepted", Risk::MayWarn).await;
            self.wait_for_end_of_alerts().await;
        }
        for alert in alerts::open(&self.alerts()) {
            self.fail(Symptom::AlertNeverEnded, &alert.rule, alert.cost);
        }
    }

    async fn wait_for_end_of_alerts(&mut self) {
        // The watcher's next check sees how the trouble has ended.
        self.wait(CHECK_INTERVAL_MS).await;
        let begin_ms = self.now_ms();
        let has_ended = |case: &mut Self| alerts::open(&case.alerts()).is_empty();
        self.wait_until(ENDING_MS - CHECK_INTERVAL_MS, has_ended).await;
        // An end needs five minutes of polls without the alert, and they begin again after an outage.
        if self.world.setup.blind_ms(begin_ms..self.now_ms()) > 0 {
            self.wait_until(5 * MINUTE, has_ended).await;
        }
    }

    pub(crate) fn evidence(&self) -> Evidence<'_> {
        Evidence {
            ledgers: self.app.listeners.iter().map(|listener| &listener.topic.ledger).collect(),
            changes: &self.changes,
            troubles: &self.troubles,
            lag_limit_ms: self.profile.lag_limit_ms,
            tolerated_ms: self.profile.tolerated_ms(),
            acknowledgements_ms: &self.acknowledgements_ms,
        }
    }

    /// Judges the alerts that have come since the last call.
    pub(crate) fn judge_alerts(&mut self) {
        let alerts = self.alerts();
        self.world.alerts.borrow_mut().retain(|alert| alert.reader != self.app.group);
        self.fail_all(self.evidence().false_warnings(&alerts));
        if !self.has_harm() {
            self.fail_all(self.evidence().early_ends(&alerts));
            self.fail_all(self.evidence().second_beginnings(&alerts));
        }
        self.judged_alerts.extend(alerts);
    }

    pub(crate) async fn finish(mut self) -> Report {
        self.settle().await;
        if !self.has_harm() {
            self.plan_trace();
            self.plan_trace();
            self.count_records().await;
        }
        self.judge_alerts();

        // The offsets go with their topics, so the watcher spends no more time on this group.
        self.traces.cancel();
        self.app.stop();
        for listener in &self.app.listeners {
            self.admin.delete_topic(listener.topic.name());
        }
        // A check from before the deletion may still send its alert, for which the evidence is the same.
        for listener in &mut self.app.listeners {
            listener.topic.records_per_write = 0;
        }
        self.wait(CHECK_INTERVAL_MS).await;
        self.judge_alerts();
        let report = Report::new(&self.world, self.events, &self.judged_alerts, self.failures);
        Report { group: Some(self.number), ..report }
    }
}
