//! The steps of a change to the offsets of Kafka's groups.
//!
//! A *live* move changes a group while its consumers run. The `forgets` of a plan are the offsets that it
//! deletes.

use std::collections::{BTreeMap, BTreeSet};

use milepost_client::groups::{self, Committed, holds};
use milepost_client::guest::Committer;
use milepost_client::{ClientError, Cluster, TopicPartition};
use milepost_kafka_admin::collect::{self, Detail, GROUPS_AT_ONCE};
use milepost_kafka_admin::execute::{self, Outcome};
use milepost_kafka_admin::ledger::Replaced;
use milepost_kafka_admin::outside::Outside;
use milepost_kafka_admin::plan::{Deletion, OffsetPlan, Presence};
use milepost_kafka_admin::reading::Reading;
use milepost_kafka_admin::snapshot::{Header, Scope, StoreError};
use milepost_kafka_admin::{GroupFacts, Reason, counted, gather, shown_name};

use super::capture::capture;
use super::cover::{self, Cover};
use super::live::LiveMoves;
use super::outlook::{self, Expiries, Facts};
use super::request::Live;
use super::stopped::StoppedGroups;
use super::{expiry, group_warnings, kept, outside, read_before, renewal};
use crate::change::steps::{Capture, Document, Effort, Intent, Notice, Passed, Report, Steps};
use crate::documents::group_retention::GroupRetention;
use crate::documents::offset_change::{OffsetChange, Stage};
use crate::documents::plan::ClusterName;
use crate::forecast::{self, PlanForecast};
use crate::log::{Kind, LaneChange, Operation, State, Subject};
use crate::recorded::{acknowledge, reading};
use crate::{Code, Error, Remark, Remedy, Session, quote, snapshots};

/// The plans for groups of one cluster.
pub(super) struct GroupChange {
    pub(super) session: Session,
    pub(super) cluster: Cluster,
    pub(super) cluster_id: Option<String>,
    pub(super) plans: Vec<OffsetPlan>,
    /// The errors of brokers that did not list their groups, so that the plans may lack some.
    pub(super) unlisted: Vec<ClientError>,
    /// The result of each written partition, by group; `None` until the write begins.
    outcomes: Option<BTreeMap<String, Vec<Outcome>>>,
    /// The error or stop that has ended the write or the watch early.
    interruption: Option<Error>,
    live: Option<LiveMoves>,
    /// By group: the changes of others that a renewal has overwritten.
    overwritten: BTreeMap<String, BTreeMap<TopicPartition, Replaced>>,
    /// Only for `group retention`: the retention that its single plan sets.
    retention: Option<groups::GroupRetention>,
    /// Only for `group copy`: what its source reads.
    pub(super) source_reading: Option<Reading>,
    /// The kind of the request, which decides what a running group's refusal advises.
    kind: Kind,
    /// The refusals of the check.
    refusals: Vec<Remark>,
}

impl GroupChange {
    /// Makes a change without plans. It requests the metadata of no topics, only to learn the id of the
    /// cluster.
    pub(super) fn empty(session: &Session, mut cluster: Cluster) -> Result<Self, Error> {
        let cluster_id = cluster.metadata(Some(&[]))?.cluster_id;
        Ok(Self {
            session: session.clone(),
            cluster,
            cluster_id,
            plans: Vec::new(),
            unlisted: Vec::new(),
            outcomes: None,
            interruption: None,
            live: None,
            overwritten: BTreeMap::new(),
            retention: None,
            source_reading: None,
            kind: Kind::Reset,
            refusals: Vec::new(),
        })
    }

    /// Makes the change that applies these plans.
    pub(super) fn new(session: &Session, cluster: Cluster, plans: Vec<OffsetPlan>) -> Result<Self, Error> {
        let mut change = Self::empty(session, cluster)?;
        for plan in plans {
            change.add(plan)?;
        }
        Ok(change)
    }

    /// Makes the change that gives a group on Kafka a retention of its own, or ends that retention.
    pub(super) fn for_retention(
        session: &Session,
        cluster: Cluster,
        plan: OffsetPlan,
        retention: groups::GroupRetention,
    ) -> Result<Self, Error> {
        let mut change = Self { retention: Some(retention), ..Self::empty(session, cluster)? };
        change.add(plan)?;
        Ok(change)
    }

    /// Adds a plan, with its leader epochs and times. Returns its index.
    pub(super) fn add(&mut self, mut plan: OffsetPlan) -> Result<usize, ClientError> {
        execute::complete(&mut self.cluster, &mut plan)?;
        self.plans.push(plan);
        Ok(self.plans.len() - 1)
    }

    /// Gathers the facts for the check of each plan, and reports its result.
    fn check(&mut self, intent: &Intent<'_>) -> Result<(), Error> {
        let mut groups = outlook::gather::groups(&self.session, &mut self.cluster, &self.plans)?;
        let takes_all_topics = intent.options.topics.is_empty() && is_for_all_topics(intent.kind);
        let readings = match &self.source_reading {
            Some(reading) => vec![reading.clone(); groups.len()],
            None => reading::find(&self.session, &mut self.cluster, &groups, takes_all_topics)?,
        };

        let holds = holds(&mut self.cluster).unwrap_or_else(|error| {
            self.session.note(&format!("cannot tell which groups are protected: {error}"));
            BTreeMap::new()
        });

        let mut topics_by_plan = Vec::new();
        for ((plan, group), reading) in self.plans.iter_mut().zip(&mut groups).zip(&readings) {
            // Other changes give first offsets in order to bring positions back.
            if intent.kind == Kind::Reset && plan.share.is_none() {
                plan.read_topics = reading.topics(group);
            }
            let mut topics = outlook::gather::topics_of(plan);
            outlook::gather::add_partitions(
                &mut self.cluster,
                group,
                reading,
                &mut topics,
                takes_all_topics,
            )?;
            topics_by_plan.push(topics);
        }

        let mut undecided = BTreeSet::new();
        for (index, group) in groups.iter().enumerate() {
            let plan = &self.plans[index];
            let topics =
                cover::whole_topics(intent, plan, group, &topics_by_plan[index], holds.get(&plan.group));
            let Intent { begin, names_loss, .. } = *intent;
            if !self.cover(index, &Cover { group, reading: &readings[index], topics, begin, names_loss })? {
                undecided.insert(index);
            }
        }
        if !intent.options.is_like_kafka {
            self.refusals.extend(cover::missing_targets(&self.plans, intent));
        }

        let mut expiries = self.settle(&groups)?;

        let mut expiring_until = None;
        if intent.kind == Kind::Reset {
            expiring_until =
                Some(outlook::gather::expiring_until(&self.session, &mut self.cluster, &self.plans)?);
        }
        super::unfinished::note(&self.session, self.cluster_id.as_deref(), intent.kind, &self.plans);

        let mut notes = Vec::new();
        for (index, (plan, topics)) in self.plans.iter().zip(topics_by_plan).enumerate() {
            let mut facts = Facts::new(intent.kind, &groups[index], self.session.cluster_flags());
            facts.plan = Some(plan);
            facts.reading = &readings[index];
            facts.takes_all_topics = takes_all_topics;
            facts.names_loss = intent.names_loss;
            facts.topics = topics;
            facts.topics.extend(intent.options.topics.iter().map(|filter| filter.topic.clone()));
            facts.expiring_until = expiring_until.as_ref();
            facts.hold = holds.get(&plan.group);
            facts.expiries = expiries.remove(&plan.group).unwrap_or_default();

            if let Some(retention) = self.retention {
                facts.promised_ms = retention.own.map(kept::to_ms);
            } else if plan.is_renewal() {
                facts.promised_ms = facts.expiries.retention_ms;
            }
            if facts.promised_ms.is_some() {
                facts.record_retentions_ms =
                    outlook::gather::record_retentions_ms(&self.session, &mut self.cluster, &facts.topics)?;
            }
            if let (Kind::Skip, [planned]) = (intent.kind, &plan.moves[..]) {
                facts.producer = outlook::gather::producer(&mut self.cluster, planned);
            }

            let mut outlook = outlook::check(&facts);
            if undecided.contains(&index) {
                // The refusal has named these partitions.
                outlook.warnings.retain(|warning| warning.code != Code::NoOffset);
            }
            notes.append(&mut outlook.notes);
            outlook.report(&self.session);
            self.refusals.extend(outlook.refusals);
        }
        self.session.note_few(&notes);
        Ok(())
    }

    /// Gives the plan with this index its missing offsets. Returns false if the user must choose some.
    fn cover(&mut self, index: usize, cover: &Cover<'_>) -> Result<bool, Error> {
        let plan = &mut self.plans[index];
        let moves_before = plan.moves.clone();
        let gaps = cover.apply(plan);
        if plan.moves != moves_before {
            execute::complete(&mut self.cluster, plan)?;
        }
        gaps.report(&self.session, &plan.group, cover.begin);
        Ok(cover.begin.is_some() || gaps.is_empty())
    }

    /// Gives the groups the retention that they had before an operation. The event of another tool has no
    /// snapshot.
    fn keep_as_before(&mut self, operation_id: &str) {
        let Ok(store) = self.session.store() else { return };
        let deadlines = match store.load(operation_id) {
            Ok(snapshot) => snapshot.kept_until(),
            Err(StoreError::Missing(_)) => return,
            Err(error) => return self.session.note(&format!("cannot read the earlier retention: {error}")),
        };
        for plan in &mut self.plans {
            plan.kept_until = deadlines.get(&plan.group).copied();
        }
    }

    fn remedy_for_members(&self, plan: &OffsetPlan) -> Remedy {
        // A live move can neither rebuild a group nor move a share group.
        if plan.deletion == Deletion::WithGroup || plan.share.is_some() {
            return Remedy::Manual("stop all members first".to_owned());
        }
        // A backup also has healthy groups, which a live move would rewind.
        match self.kind {
            Kind::Import => Remedy::SkipNonEmpty,
            Kind::Restore if self.plans.len() > 1 => {
                Remedy::Manual("name the groups that must move after the snapshot".to_owned())
            }
            _ => Remedy::Live,
        }
    }

    /// Completes each plan: whether a consumer without membership commits, and which retention time the
    /// commit needs. Returns when the offsets of each group expire afterwards.
    fn settle(&mut self, groups: &[GroupFacts]) -> Result<BTreeMap<String, Expiries>, Error> {
        for (plan, group) in self.plans.iter_mut().zip(groups) {
            expiry::spare_far_deadlines(&self.session, &mut self.cluster, plan, group)?;
        }
        let names: Vec<&str> = changed(&self.plans).map(|plan| plan.group.as_str()).collect();
        let stopped = StoppedGroups::read(&self.session, &mut self.cluster, &names)?;
        let committing = outside::warn(&self.session, self.cluster_id.as_deref(), &stopped);
        for plan in &mut self.plans {
            plan.outside = committing.get(&plan.group).copied().unwrap_or_default();
        }

        let choice =
            if self.retention.is_some() { expiry::Choice::ByUser } else { expiry::Choice::Automatic };
        expiry::settle(&self.session, &mut self.cluster, &stopped, &mut self.plans, groups, choice)
    }

    /// Writes one plan, and reads it back.
    fn write_plan(&mut self, index: usize) -> Result<&[Outcome], ClientError> {
        let committer = self.live.as_ref().map_or(Committer::Outside, |live| live.committer(index));
        let plan = &mut self.plans[index];
        // A commit that keeps offsets from expiring is also checked in `__consumer_offsets`, which alone
        // shows the stored expiry.
        let outcomes = if plan.expiry.is_some() && matches!(committer, Committer::Outside) {
            let written = renewal::write(&self.session, &mut self.cluster, plan)?;
            self.overwritten.insert(plan.group.clone(), written.overwritten);
            written.outcomes
        } else {
            // If the plan has an expiry, a member has joined since the plan was made, so the offsets do not
            // expire.
            plan.expiry = None;
            execute::write(&mut self.cluster, plan, committer)?
        };

        let by_group = self.outcomes.get_or_insert_default();
        by_group.insert(plan.group.clone(), outcomes);
        Ok(&by_group[&plan.group])
    }

    /// Whether a member that a live move has removed may still be working.
    pub(super) fn lacks_member(&self) -> bool {
        self.live.as_ref().is_some_and(LiveMoves::lacks_member)
    }

    /// Ends the pauses of running groups.
    fn resume(&mut self) {
        if let Some(live) = &mut self.live {
            live.resume(&mut self.cluster, &self.plans, self.outcomes.get_or_insert_default());
        }
    }

    /// Returns the result of each partition of a plan, or nothing if the plan was not written.
    pub(super) fn outcomes(&self, plan: &OffsetPlan) -> &[Outcome] {
        self.outcomes.as_ref().and_then(|by_group| by_group.get(&plan.group)).map_or(&[], Vec::as_slice)
    }

    /// An undo deletes the offsets that a group did not have before, which a consumer's rights do not allow.
    fn ways_without_deletion(&self, plan: &OffsetPlan) -> Option<String> {
        let is_forbidden = |outcome: &Outcome| {
            outcome.result.as_ref().is_err_and(|why| why.code() == Some("GROUP_AUTHORIZATION_FAILED"))
        };
        let is_undo = matches!(self.kind, Kind::Undo | Kind::Restore);
        if !is_undo || plan.forgets.is_empty() || !self.outcomes(plan).iter().any(is_forbidden) {
            return None;
        }
        let topics = plan.forgets.iter().map(|(partition, _)| quote::flag("--topic", &partition.to_string()));
        let flags = topics.collect::<String>() + &self.session.cluster_flags();
        Some(format!(
            "{}: removing an offset needs Delete on the group; to read those partitions from their start instead, run once: {}",
            shown_name(&plan.group),
            quote::command("group reset", [plan.group.as_str(), "earliest"], &flags)
        ))
    }

    /// Describes a plan and its state for the log of operations.
    fn subject(&self, plan: &OffsetPlan) -> Subject {
        let state = if self.outcomes.is_some() {
            State::combine(self.outcomes(plan).iter().map(partition_state))
        } else {
            State::Started
        };

        let states: BTreeMap<_, _> = self
            .outcomes(plan)
            .iter()
            .map(|outcome| (&outcome.partition, partition_state(outcome)))
            .collect();
        let overwritten = self.overwritten.get(&plan.group);
        let mut lanes = Vec::new();
        for planned in plan.written() {
            let mut lane =
                LaneChange::from_offsets(&planned.partition, planned.old.as_ref(), Some(&planned.new));
            let replaced = overwritten.and_then(|by_partition| by_partition.get(&planned.partition));
            lane.overwrote = replaced.copied().map(Into::into);
            if plan.retention_ms.is_some() {
                lane.expires_ms = plan.expiry.map(|expiry| expiry.time.0);
            }
            lane.has_known_result = state == State::Incomplete
                && matches!(states.get(&planned.partition), Some(State::Done | State::Unchanged));
            lanes.push(lane);
        }
        for (partition, old) in &plan.forgets {
            lanes.push(LaneChange::from_offsets(partition, Some(old), None));
        }

        Subject { name: plan.group.clone(), address: None, cluster_id: self.cluster_id.clone(), state, lanes }
    }
}

impl Steps for GroupChange {
    fn document(&self, report: &Report) -> Document {
        if let (Some(retention), [plan]) = (self.retention, &self.plans[..]) {
            return Document::Retention(
                GroupRetention::new(&plan.group, retention, report.undo.clone()).with_expiry(plan.expiry),
            );
        }
        let (stage, outcomes) = match &self.outcomes {
            Some(outcomes) => (Stage::Written, outcomes),
            None => (Stage::Planned, &BTreeMap::new()),
        };
        Document::Offsets(
            OffsetChange::new(stage, &self.plans, outcomes, report.snapshot.as_ref(), report.undo.as_ref())
                .with_records(report.records.as_deref(), report.resend.clone()),
        )
    }

    fn subjects(&self) -> Vec<Subject> {
        changed(&self.plans).map(|plan| self.subject(plan)).collect()
    }

    fn clusters(&self) -> Vec<ClusterName> {
        vec![ClusterName::for_kafka(&self.session, &self.cluster, self.cluster_id.as_deref())]
    }

    /// Refuses groups with members, unless the move is live. The cluster would refuse them too, but only
    /// during the write.
    fn refusals(&self) -> Vec<Remark> {
        let mut refusals = self.refusals.clone();
        if self.live.is_some() {
            return refusals;
        }

        for plan in changed(&self.plans) {
            let Presence::Members { count, state } = &plan.presence else { continue };
            let members = counted(*count, "member");
            let message = format!(
                "{}: the group has {members} and is {state} [NON_EMPTY_GROUP]",
                shown_name(&plan.group)
            );
            refusals.push(Remark::new(Code::Running, message, self.remedy_for_members(plan)));
        }
        refusals
    }

    fn shortfalls(&self) -> Vec<Error> {
        let left_out =
            self.plans.iter().flat_map(|plan| &plan.left_out).map(|left_out| left_out.why.clone().into());
        self.unlisted.iter().cloned().map(Error::from).chain(left_out).collect()
    }

    fn forecasts(&mut self) -> Result<Vec<PlanForecast>, Error> {
        forecast::for_plans(&self.session, &mut self.cluster, &changed(&self.plans).collect::<Vec<_>>())
    }

    fn review(&mut self, intent: &Intent<'_>) -> Result<(), Error> {
        self.kind = intent.kind;
        if self.retention.is_none() {
            for plan in &self.plans {
                group_warnings::report(&self.session, plan, intent.kind);
            }
        }
        if let (Kind::Undo, Some(id)) = (intent.kind, intent.undoes) {
            self.keep_as_before(id);
        }
        self.check(intent)
    }

    fn count_passed(&mut self, effort: Effort) -> Result<Option<Passed>, Error> {
        read_before::count_passed(&self.session, &mut self.cluster, &self.plans, effort).map(Some)
    }

    fn allow_live(&mut self, live: Live) -> Result<(), Error> {
        self.live = Some(LiveMoves::plan(&self.session, &mut self.cluster, &mut self.plans, live)?);
        Ok(())
    }

    fn recheck(&mut self, is_unattended: bool) -> Result<(), Error> {
        // The plan is over. The write and its checks must see the cluster as it is now.
        self.cluster.stop_reusing_metadata();

        // The offsets of a running group keep changing, so a live move has its own check.
        if let Some(live) = &mut self.live {
            return live.find_running(&mut self.cluster, &mut self.plans);
        }

        // Offsets that a consumer without membership commits never stand still, so a script could never pass
        // this check. The plan has warned of that consumer.
        let plans: Vec<&OffsetPlan> =
            changed(&self.plans).filter(|plan| !is_unattended || plan.outside == Outside::NotSeen).collect();
        for chunk in plans.chunks(GROUPS_AT_ONCE) {
            let names: Vec<&str> = chunk.iter().map(|plan| plan.group.as_str()).collect();
            let groups = collect::groups(&mut self.cluster, &names, Detail::Members)?;
            for (group, plan) in groups.iter().zip(chunk) {
                let moved = plan.moves.iter().map(|planned| (&planned.partition, planned.old.as_ref()));
                let deleted = plan.forgets.iter().map(|(partition, old)| (partition, Some(old)));
                refuse_outdated(group, moved.chain(deleted))?;
            }
        }
        Ok(())
    }

    fn interrupts(&self) -> bool {
        self.live.as_ref().is_some_and(LiveMoves::has_groups)
    }

    fn pause(&mut self, operation: &Operation) -> Result<(), Error> {
        match &mut self.live {
            Some(live) => live.pause(&mut self.cluster, &mut self.plans, operation),
            None => Ok(()),
        }
    }

    fn capture(&mut self, header: Header) -> Result<Option<Capture>, Error> {
        let parts: Vec<_> = changed(&self.plans)
            .map(|plan| (plan.group.as_str(), Scope::Partitions(plan.touched())))
            .collect();
        let mut saved = capture(&self.session, &mut self.cluster, header, &parts)?;

        // Any other move of a stopped group carries its retention over, so its undo still finds that.
        if self.retention.is_some() || self.plans.iter().any(|plan| !plan.forgets.is_empty()) {
            snapshots::add_deadlines(&self.session, &mut self.cluster, &mut saved.snapshot)?;
        }
        Ok(Some(saved))
    }

    /// Writes one group after the other. An error or a stop ends the write before the next group.
    fn write(&mut self, _: &mut dyn FnMut(Notice)) {
        self.outcomes = Some(BTreeMap::new());
        for index in 0..self.plans.len() {
            if self.interruption.is_some() || self.plans[index].is_noop() {
                continue;
            }
            if self.session.stop.is_set() {
                self.interruption = Some(Error::Stopped);
            } else if let Err(error) = self.write_plan(index) {
                self.interruption = Some(error.into());
            }
        }
        self.resume();
    }

    fn follow(&mut self, _: &Operation) {
        let Some(live) = &mut self.live else { return };
        let outcomes = self.outcomes.get_or_insert_default();
        if let Err(error) = live.follow(&mut self.cluster, &mut self.plans, outcomes) {
            // An error of the write came first, and stays.
            self.interruption.get_or_insert(error);
        }
    }

    /// Tells the cluster's history of the completed moves, so that other users do not take them for skips.
    fn share(&mut self, operation: &Operation) -> Result<(), Error> {
        let done: Vec<_> =
            changed(&self.plans).filter(|plan| self.subject(plan).state == State::Done).collect();
        acknowledge::acknowledge_own_moves(&self.session, &mut self.cluster, &done, operation)
    }

    fn conclude(&mut self, state: State, report: &mut Report) {
        let outcomes = self.outcomes.iter().flat_map(BTreeMap::values).flatten();
        report.errors.extend(outcomes.filter_map(|outcome| outcome.result.clone().err()).map(Error::from));
        report.notes.extend(self.plans.iter().flat_map(|plan| self.ways_without_deletion(plan)));
        report.has_unverified_expiry =
            self.plans.iter().filter_map(|plan| plan.expiry).any(|expiry| !expiry.is_verified);

        if self.retention.is_some_and(|retention| retention.own.is_some()) {
            // A restore of the snapshot is no undo here, because it would carry the new retention time over.
            // `group retention default` ends that time.
            report.undo = None;
        }
        // A renewal has moved nothing, so a late restore of its snapshot could only repeat records.
        if self.plans.iter().all(|plan| plan.is_renewal() && plan.is_in_place && plan.records() == (0, 0)) {
            report.undo = None;
        }
        match (state, &report.undo) {
            (State::Unchanged, _) => {
                report.resend = None;
                report.notes.push("nothing was changed".to_owned());
            }
            // A brief output has the undo in the line before.
            (State::Incomplete, _) if self.session.is_brief => {
                report.notes.push("the change is incomplete".to_owned());
            }
            (State::Incomplete, Some(undo)) => {
                report.notes.push(format!("the change is incomplete; to undo it: {undo}"));
            }
            _ => {}
        }

        // The report ends with one explanation: a stop, or else the error that has ended the change, or else
        // what the plan has left out.
        if self.session.stop.is_set() && state != State::Done {
            self.interruption = Some(Error::Stopped);
        }
        match self.interruption.take() {
            Some(error) => report.errors.push(error),
            None => report.errors.extend(self.shortfalls()),
        }
    }
}

/// Whether a change of this kind, without `--topic`, is meant for all that a group reads.
const fn is_for_all_topics(kind: Kind) -> bool {
    matches!(
        kind,
        Kind::Reset
            | Kind::Copy
            | Kind::Import
            | Kind::Restore
            | Kind::Undo
            | Kind::Undelete
            | Kind::Retention
    )
}

fn partition_state(outcome: &Outcome) -> State {
    if outcome.result.is_ok() {
        State::Done
    } else if outcome.is_refused {
        State::Unchanged
    } else {
        // Without a refusal, the commit may have taken effect.
        State::Incomplete
    }
}

/// Refuses a plan if a committed offset of the group is no longer the one that the plan has `shown`.
pub(super) fn refuse_outdated<'a>(
    group: &GroupFacts,
    mut shown: impl Iterator<Item = (&'a TopicPartition, Option<&'a Committed>)>,
) -> Result<(), Error> {
    if let Some(Reason { message, cause }) = group.unknown.clone() {
        return Err(Reason { message: format!("nothing was changed: {message}"), cause }.into());
    }
    let now = gather::committed(group);
    match shown.find(|(partition, old)| now.get(*partition) != *old) {
        Some((partition, _)) => Err(Error::Failed(format!(
            "nothing was changed: {} {partition} has moved since the plan; make a new plan",
            shown_name(&group.group)
        ))),
        None => Ok(()),
    }
}

/// The plans that write something.
fn changed(plans: &[OffsetPlan]) -> impl Iterator<Item = &OffsetPlan> {
    plans.iter().filter(|plan| !plan.is_noop())
}
