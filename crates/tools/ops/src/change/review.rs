//! Checks what the consumers get after a change of Kafka's groups.
//!
//! One wave asks for everything around the plans, for all groups together. The rest needs the cluster only in
//! rare cases, such as a subscribed topic in which no group has an offset. The remarks then follow from those
//! answers, without a cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::thread;

use milepost_client::groups::{Hold, Retention, holds};
use milepost_client::{Branch, ClientError, Cluster};
use milepost_kafka_admin::GroupFacts;
use milepost_kafka_admin::collect::LOOKUPS_BESIDE_MAX;
use milepost_kafka_admin::completion::{self, Completion};
use milepost_kafka_admin::history::offsets_log;
use milepost_kafka_admin::plan::{OffsetPlan, Unchanged};
use milepost_kafka_admin::reading::Reading;
use milepost_model::Timestamp;

use super::cover::{self, Cover, Gaps};
use super::gathering::Reads;
use super::groups::{GroupChange, changed};
use super::outlook::{self, Expiries, Facts, Outlook};
use super::steps::Intent;
use super::stopped::StoppedGroups;
use super::verdict::{Evidence, Judged, Named};
use super::{expiry, kept, outside};
use crate::log::Kind;
use crate::recorded::reading;
use crate::{Code, Error, Session};

/// What the cluster says beyond the groups and their logs.
struct Surroundings {
    /// For each plan.
    readings: Vec<Reading>,
    stopped: Stopped,
    holds: Result<BTreeMap<String, Hold>, ClientError>,
    completion: Completion,
    expiring_until: Option<BTreeMap<String, Timestamp>>,
    evidence: Evidence,
}

/// The changed groups that have no members, and the retention of their offsets.
struct Stopped {
    groups: StoppedGroups,
    retentions: BTreeMap<String, Retention>,
}

/// What the wave is about.
struct Question<'a> {
    session: &'a Session,
    intent: &'a Intent<'a>,
    plans: &'a [OffsetPlan],
    /// The group of each plan.
    groups: &'a [GroupFacts],
    reads: &'a Reads,
    /// Whether the planner has loaded the history of the groups.
    has_history: bool,
}

impl Question<'_> {
    fn ask(&self, cluster: &mut Cluster) -> Result<Surroundings, Error> {
        let Self { session, intent, plans, .. } = *self;
        let moved: BTreeSet<_> =
            plans.iter().flat_map(|plan| &plan.moves).map(|planned| &planned.partition).collect();
        thread::scope(|scope| {
            let holds = cluster.spawn(scope, holds);
            let expiring_until = (intent.kind == Kind::Reset).then(|| {
                cluster.spawn(scope, |cluster| outlook::gather::expiring_until(session, cluster, plans))
            });
            let records = (moved.len() <= LOOKUPS_BESIDE_MAX)
                .then(|| cluster.spawn(scope, |cluster| self.ask_about_records(cluster)));
            let (readings, stopped) = self.ask_about_past(cluster)?;
            let holds = holds.join();
            let expiring_until = expiring_until.map(Branch::join).transpose()?;
            let (completion, evidence) =
                records.map_or_else(|| self.ask_about_records(cluster), Branch::join)?;
            Ok(Surroundings { readings, stopped, holds, completion, expiring_until, evidence })
        })
    }

    /// Looks up the records at the ends of each move, and what has become of those that the plans pass.
    fn ask_about_records(&self, cluster: &mut Cluster) -> Result<(Completion, Evidence), Error> {
        let Self { session, intent, plans, groups, has_history, .. } = *self;
        thread::scope(|scope| {
            let completion = cluster.spawn(scope, |cluster| Completion::ask(cluster, &Vec::from_iter(plans)));
            let evidence = match intent.named {
                Some(named) => Evidence::ask(session, cluster, (plans, groups), named, has_history)?,
                None => Evidence::default(),
            };
            Ok((completion.join()?, evidence))
        })
    }

    /// Finds out what the groups read, and how those without members have committed lately.
    fn ask_about_past(&self, cluster: &mut Cluster) -> Result<(Vec<Reading>, Stopped), Error> {
        let Self { session, plans, groups, .. } = *self;
        let likely_changed = plans.iter().zip(groups).filter(|(plan, _)| is_likely_change(plan));
        let stopped = StoppedGroups::among(likely_changed.map(|(_, group)| group));
        let names: Vec<String> = stopped.descriptions.keys().cloned().collect();
        let names: Vec<&str> = names.iter().map(String::as_str).collect();

        thread::scope(|scope| {
            let retentions = cluster.spawn(scope, |cluster| retentions(cluster, &names));
            // An urgent plan reads only the end of `__consumer_offsets`. Any other reads it once for both.
            let (readings, groups) = if session.is_urgent {
                let readings = cluster.spawn(scope, |cluster| self.readings(cluster, &[]));
                let groups = stopped.with_commits(session, cluster, None)?;
                (readings.join()?.readings, groups)
            } else {
                let found = self.readings(cluster, &names)?;
                (found.readings, stopped.with_commits(session, cluster, found.log)?)
            };
            Ok((readings, Stopped { groups, retentions: retentions.join() }))
        })
    }

    fn readings(&self, cluster: &mut Cluster, also_read: &[&str]) -> Result<reading::Readings, Error> {
        let Self { session, intent, groups, .. } = *self;
        match self.reads {
            Reads::Own => {
                reading::find_with_log(session, cluster, groups, takes_all_topics(intent), also_read)
            }
            Reads::Known(reading) => {
                Ok(reading::Readings { readings: vec![reading.clone(); groups.len()], log: None })
            }
            Reads::Like(source, names) => {
                let source = std::slice::from_ref(&**source);
                let found = reading::find_with_log(session, cluster, source, true, also_read)?;
                let renamed = found.readings[0].clone().renamed(names);
                Ok(reading::Readings { readings: vec![renamed; groups.len()], log: found.log })
            }
        }
    }
}

fn retentions(cluster: &mut Cluster, names: &[&str]) -> BTreeMap<String, Retention> {
    if names.is_empty() { BTreeMap::new() } else { offsets_log::retentions_within_log(cluster, names) }
}

/// Whether a plan will write something, as far as that shows before it has its leader epochs.
fn is_likely_change(plan: &OffsetPlan) -> bool {
    let mut moves = plan.moves.iter();
    let moves_offset =
        moves.any(|planned| planned.old.as_ref().is_none_or(|old| old.offset != planned.new.offset));
    moves_offset || !plan.forgets.is_empty() || plan.unchanged == Unchanged::Renewed
}

/// Whether a change is meant for all that a group reads.
fn takes_all_topics(intent: &Intent<'_>) -> bool {
    use Kind::{Copy, Import, Reset, Restore, Retention, Undelete, Undo};
    intent.options.topics.is_empty()
        && matches!(intent.kind, Reset | Copy | Import | Restore | Undo | Undelete | Retention)
}

/// All that the remarks about some plans rest on. Each list has an entry for each plan.
struct Answers {
    groups: Vec<GroupFacts>,
    readings: Vec<Reading>,
    topics: Vec<BTreeSet<String>>,
    gaps: Vec<Gaps>,
    holds: BTreeMap<String, Hold>,
    expiries: BTreeMap<String, Expiries>,
    expiring_until: Option<BTreeMap<String, Timestamp>>,
    /// For how long the change promises to keep the place of each group.
    promises_ms: Vec<Option<i64>>,
    record_retentions_ms: BTreeMap<String, i64>,
    stateful_applications: BTreeSet<String>,
    producer: Option<String>,
    evidence: Evidence,
}

impl Answers {
    /// Returns the verdict of each move forward, and the other remarks about the plans.
    fn judge(mut self, plans: &mut [OffsetPlan], intent: &Intent<'_>) -> (Vec<Judged>, Outlook) {
        let mut moves = Vec::new();
        let mut all = Outlook::default();
        if !intent.options.is_like_kafka {
            all.refusals.extend(cover::missing_targets(plans, intent));
        }

        for (index, plan) in plans.iter_mut().enumerate() {
            let group = &self.groups[index];
            if let Some(named) = intent.named {
                plan.is_protected = self.holds.contains_key(&plan.group);
                moves.extend(self.evidence.judge(plan, group, named));
            }

            let mut topics = std::mem::take(&mut self.topics[index]);
            topics.extend(intent.options.topics.iter().map(|filter| filter.topic.clone()));
            let mut outlook = outlook::check(&Facts {
                plan: Some(plan),
                topics,
                is_undo: intent.undoes.is_some(),
                may_have_state: self.stateful_applications.contains(&plan.group),
                reading: &self.readings[index],
                hold: self.holds.get(&plan.group),
                expiries: self.expiries.remove(&plan.group).unwrap_or_default(),
                promised_ms: self.promises_ms[index],
                record_retentions_ms: &self.record_retentions_ms,
                expiring_until: self.expiring_until.as_ref(),
                producer: self.producer.take(),
                ..Facts::new(intent.kind, group)
            });
            if intent.begin.is_none() && !self.gaps[index].partitions().is_empty() {
                // The refusal has named these partitions.
                outlook
                    .warnings
                    .retain(|warning| !matches!(warning.code, Code::NoOffset | Code::UnsafeStart));
            }
            all.warnings.append(&mut outlook.warnings);
            all.refusals.append(&mut outlook.refusals);
        }
        (moves, all)
    }
}

impl GroupChange {
    /// Completes each plan, and reports the result of its check. Returns the verdict of each move forward.
    pub(super) fn check(&mut self, intent: &Intent<'_>) -> Result<Vec<Judged>, Error> {
        let answers = self.complete_plans(intent)?;
        let (moves, outlook) = answers.judge(&mut self.plans, intent);
        outlook.report(&self.session);
        self.refusals.extend(outlook.refusals);
        Ok(moves)
    }

    /// Asks the cluster about the plans, and gives them their epochs, missing offsets and retention times.
    fn complete_plans(&mut self, intent: &Intent<'_>) -> Result<Answers, Error> {
        let mut groups = self.groups_of_plans()?;
        let question = Question {
            session: &self.session,
            intent,
            plans: &self.plans,
            groups: &groups,
            reads: &self.reads,
            has_history: self.history.is_some(),
        };
        let Surroundings { readings, stopped, holds, completion, expiring_until, mut evidence } =
            question.ask(&mut self.cluster)?;
        let holds = holds.unwrap_or_else(|error| {
            self.session.note(&format!("cannot tell which groups are protected: {error}"));
            BTreeMap::new()
        });
        for plan in &mut self.plans {
            completion.apply(plan);
        }
        self.record_times.note_records(completion.stamps());
        evidence.history = self.history.take().or(evidence.history);

        let topics = self.add_partitions(intent, &mut groups, &readings)?;
        let gaps = self.cover(intent, &groups, &readings, &topics, &holds)?;
        let expiries = self.settle(&groups, stopped)?;
        let Self { session, cluster, plans, retention, .. } = self;
        super::unfinished::note(session, self.cluster_id.as_deref(), intent.kind, plans);

        let promise_ms = |plan: &OffsetPlan| match retention {
            Some(retention) => retention.own.map(kept::to_ms),
            None if plan.is_renewal() => expiries.get(&plan.group)?.retention_ms,
            None => None,
        };
        let promises_ms: Vec<_> = plans.iter().map(promise_ms).collect();
        let mut record_retentions_ms = BTreeMap::new();
        if promises_ms.iter().any(Option::is_some) {
            let all_topics = topics.iter().flatten().cloned().collect();
            record_retentions_ms = outlook::gather::record_retentions_ms(session, cluster, &all_topics)?;
        }
        let mut producer = None;
        if let (Kind::Skip, [plan]) = (intent.kind, &plans[..])
            && let [planned] = &plan.moves[..]
        {
            producer = outlook::gather::producer(cluster, planned);
        }
        let stateful_applications = outlook::gather::stateful_applications(cluster, plans, &groups)?;
        Ok(Answers {
            groups,
            readings,
            topics,
            gaps,
            holds,
            expiries,
            expiring_until,
            promises_ms,
            record_retentions_ms,
            stateful_applications,
            producer,
            evidence,
        })
    }

    /// Returns the group of each plan.
    fn groups_of_plans(&mut self) -> Result<Vec<GroupFacts>, Error> {
        let names: Vec<&str> = self.plans.iter().map(|plan| plan.group.as_str()).collect();
        self.gathered.add_groups(&mut self.cluster, &names)?;
        let mut groups: Vec<GroupFacts> =
            names.iter().map(|name| self.gathered.group(name).clone()).collect();

        // Only the next record shows how long it has waited, and whether a lag is just the marker of a
        // transaction.
        if self.plans.iter().any(|plan| plan.is_renewal() || !plan.forgets.is_empty()) {
            self.record_times.add_to(&mut self.cluster, &mut groups, self.session.clock.now())?;
        }
        Ok(groups)
    }

    /// Gives each group every partition that it reads in the topics of its change, and returns those topics.
    fn add_partitions(
        &mut self,
        intent: &Intent<'_>,
        groups: &mut [GroupFacts],
        readings: &[Reading],
    ) -> Result<Vec<BTreeSet<String>>, Error> {
        let mut topics_by_plan = Vec::new();
        for ((plan, group), reading) in self.plans.iter().zip(&*groups).zip(readings) {
            let mut topics = outlook::gather::topics_of(plan);
            if takes_all_topics(intent) {
                topics.extend(outlook::gather::quiet_topics(group, reading));
            }
            topics_by_plan.push(topics);
        }

        self.gathered.add_topics(&mut self.cluster, topics_by_plan.iter().flatten().map(String::as_str))?;
        for (group, topics) in groups.iter_mut().zip(&topics_by_plan) {
            self.gathered.add_partitions_to(group, topics);
        }
        Ok(topics_by_plan)
    }

    /// Gives the plans their missing offsets. Returns for each plan the partitions that need `--begin-at`.
    fn cover(
        &mut self,
        intent: &Intent<'_>,
        groups: &[GroupFacts],
        readings: &[Reading],
        topics_by_plan: &[BTreeSet<String>],
        holds: &BTreeMap<String, Hold>,
    ) -> Result<Vec<Gaps>, Error> {
        let begin = intent.begin;
        let names_loss = intent.named.is_none_or(Named::accepts_loss);
        let mut gaps_by_plan = Vec::new();
        let mut extended = Vec::new();
        for (index, plan) in self.plans.iter_mut().enumerate() {
            let group = &groups[index];
            let topics =
                cover::whole_topics(intent, plan, group, &topics_by_plan[index], holds.get(&plan.group));
            let moves_before = plan.moves.clone();
            let gaps = Cover { group, reading: &readings[index], topics, begin, names_loss }.apply(plan);
            gaps.report(&self.session, &plan.group, begin);
            plan.chosen_starts.extend(gaps.partitions().iter().cloned());
            gaps_by_plan.push(gaps);
            if plan.moves != moves_before {
                extended.push(plan);
            }
        }
        completion::complete(&mut self.cluster, &mut extended)?;
        Ok(gaps_by_plan)
    }

    /// Completes each plan: whether a consumer without membership commits, and which retention time the
    /// commit needs. Returns when the offsets of each group expire afterwards.
    fn settle(
        &mut self,
        groups: &[GroupFacts],
        mut stopped: Stopped,
    ) -> Result<BTreeMap<String, Expiries>, Error> {
        let Self { session, cluster, plans, .. } = self;
        for (plan, group) in plans.iter_mut().zip(groups) {
            expiry::spare_far_deadlines(session, cluster, plan, group)?;
        }

        let names: BTreeSet<&str> = changed(plans).map(|plan| plan.group.as_str()).collect();
        let final_groups =
            StoppedGroups::among(groups.iter().filter(|group| names.contains(group.group.as_str())));
        if final_groups.descriptions.keys().all(|name| stopped.groups.descriptions.contains_key(name)) {
            stopped.groups.descriptions = final_groups.descriptions;
        } else {
            // A plan has turned out to write something only with its epochs, or with its missing offsets.
            stopped.retentions = retentions(cluster, &Vec::from_iter(names));
            stopped.groups = final_groups.with_commits(session, cluster, None)?;
        }

        let committing = outside::warn(session, self.cluster_id.as_deref(), &stopped.groups);
        for plan in &mut *plans {
            plan.outside = committing.get(&plan.group).copied().unwrap_or_default();
        }
        let choice =
            if self.retention.is_some() { expiry::Choice::ByUser } else { expiry::Choice::Automatic };
        expiry::settle(session, cluster, &stopped.groups, &stopped.retentions, plans, groups, choice)
    }
}
