//! The steps of a change to the offsets of Kafka's groups.
//!
//! A *live* move changes a group while its consumers run. The `forgets` of a plan are the offsets that it
//! deletes.

use std::collections::BTreeMap;
use std::thread;

use milepost_client::groups::{self, Committed};
use milepost_client::guest::Committer;
use milepost_client::{ClientError, Cluster, TopicPartition};
use milepost_history::History;
use milepost_kafka_admin::collect::Gathered;
use milepost_kafka_admin::execute::{self, Outcome};
use milepost_kafka_admin::ledger::Replaced;
use milepost_kafka_admin::outside::Outside;
use milepost_kafka_admin::plan::{Deletion, OffsetPlan, Presence};
use milepost_kafka_admin::snapshot::{Header, Scope, StoreError};
use milepost_kafka_admin::{GroupFacts, RecordTimes, completion, counted, gather, shown_name};

use super::capture::{Earlier, Present};
use super::gathering::{Reads, history_topics};
use super::live::LiveMoves;
use super::request::Live;
use super::verdict::Judged;
use super::{group_warnings, renewal};
use crate::change::steps::{Capture, Document, Intent, Notice, Report, Steps};
use crate::documents::group_retention::GroupRetention;
use crate::documents::offset_change::{OffsetChange, Stage};
use crate::documents::plan::ClusterName;
use crate::forecast::{self, PlanForecast};
use crate::log::{Kind, LaneChange, Operation, State, Subject};
use crate::recorded::acknowledge;
use crate::recorded::is_server_recording;
use crate::{Code, Error, Remark, Remedy, Session, quote, snapshots};

/// The most renewals that are written together.
const RENEWALS_AT_ONCE: usize = 100;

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
    pub(super) retention: Option<groups::GroupRetention>,
    /// The facts on which the plans rest. The check adds what they lack.
    pub(super) gathered: Gathered,
    pub(super) reads: Reads,
    /// The records that the check has looked up, some of which the snapshot needs too.
    pub(super) record_times: RecordTimes,
    /// The history of the groups, if the planner has loaded it.
    pub(super) history: Option<History>,
    takes_snapshot: bool,
    /// What the second check has seen.
    present: Option<Present>,
    /// Whether the second check has found that the server records this change itself.
    is_recorded_by_server: bool,
    /// The kind of the request, which decides what a running group's refusal advises.
    kind: Kind,
    /// The refusals of the check.
    pub(super) refusals: Vec<Remark>,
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
            gathered: Gathered::default(),
            reads: Reads::Own,
            record_times: RecordTimes::new(true),
            history: None,
            takes_snapshot: true,
            present: None,
            is_recorded_by_server: false,
            kind: Kind::Reset,
            refusals: Vec::new(),
        })
    }

    /// Makes the change that applies these plans, which rest on the `gathered` facts. Its review completes
    /// them.
    pub(super) fn new(
        session: &Session,
        cluster: Cluster,
        gathered: Gathered,
        plans: Vec<OffsetPlan>,
    ) -> Result<Self, Error> {
        Ok(Self { plans, gathered, ..Self::empty(session, cluster)? })
    }

    /// Adds a plan that gets no review, with its leader epochs and times.
    pub(super) fn add(&mut self, mut plan: OffsetPlan) -> Result<(), ClientError> {
        completion::complete(&mut self.cluster, &mut [&mut plan])?;
        self.plans.push(plan);
        Ok(())
    }

    /// Asks for the changed groups as they are now.
    fn read_present(&mut self) -> Result<Present, Error> {
        let Self { session, cluster, plans, gathered, .. } = self;
        let parts =
            changed(plans).map(|plan| (plan.group.as_str(), Scope::Partitions(plan.touched()))).collect();
        let times = std::mem::replace(&mut self.record_times, RecordTimes::new(true));
        let topics = if gathered.groups.is_empty() { Vec::new() } else { history_topics(session, cluster)? };
        let earlier = Earlier {
            groups: &gathered.groups,
            times: self.takes_snapshot.then_some(times),
            topics: &topics,
        };

        let has_named_history = session.named_history()?.is_some();
        thread::scope(|scope| {
            let is_recording = cluster.spawn(scope, |cluster| {
                Ok::<_, ClientError>(!has_named_history && is_server_recording(cluster)?)
            });
            let present = Present::read(cluster, parts, earlier)?;
            // After a failure, the step that needs the answer asks again, and reports it.
            self.is_recorded_by_server = is_recording.join().unwrap_or(false);
            Ok(present)
        })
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

    /// Writes the plans of stopped groups together, and then those of running groups, each of which must be
    /// read back before its members return.
    fn write_plans(&mut self) -> Result<(), ClientError> {
        let outcomes = self.outcomes.insert(BTreeMap::new());
        let mut stopped = Vec::new();
        let mut alone = Vec::new();
        let mut running = Vec::new();
        for (index, plan) in self.plans.iter_mut().enumerate().filter(|(_, plan)| !plan.is_noop()) {
            match self.live.as_ref().map_or(Committer::Outside, |live| live.committer(index)) {
                // A deleted group gets its offsets back before the next is deleted.
                Committer::Outside if plan.deletion == Deletion::WithGroup => alone.push(plan),
                Committer::Outside if plan.share.is_some() => alone.push(plan),
                Committer::Outside => stopped.push(plan),
                committer => running.push((plan, committer)),
            }
        }

        // Another change can come between the last look of a renewal and its commit, so that time stays
        // short.
        let part_size =
            if stopped.iter().any(|plan| plan.is_renewal()) { RENEWALS_AT_ONCE } else { usize::MAX };
        // The cluster gets a new stop in order to finish a write, so only the session still knows the old
        // one.
        let check_stop = || if self.session.stop.is_set() { Err(ClientError::Stopped) } else { Ok(()) };
        for part in stopped.chunks_mut(part_size).chain(alone.chunks_mut(1)) {
            check_stop()?;
            for (group, written) in renewal::write(&self.session, &mut self.cluster, part)? {
                self.overwritten.insert(group.clone(), written.overwritten);
                outcomes.insert(group, written.outcomes);
            }
        }
        for (plan, committer) in running {
            check_stop()?;
            // If the plan has an expiry, a member has joined since the plan was made, so the offsets do not
            // expire.
            plan.expiry = None;
            outcomes.insert(plan.group.clone(), execute::write(&mut self.cluster, plan, committer)?);
        }
        Ok(())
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
                GroupRetention::new(&plan.group, retention, report.unattended_undo())
                    .with_expiry(plan.expiry),
            );
        }
        let (stage, outcomes) = match &self.outcomes {
            Some(outcomes) => (Stage::Written, outcomes),
            None => (Stage::Planned, &BTreeMap::new()),
        };
        let undo = report.unattended_undo();
        Document::Offsets(
            OffsetChange::new(stage, &self.plans, outcomes, report.snapshot.as_ref(), undo.as_ref())
                .with_records(report.records.as_deref(), report.resend.clone()),
        )
    }

    fn subjects(&self) -> Vec<Subject> {
        changed(&self.plans).map(|plan| self.subject(plan)).collect()
    }

    fn clusters(&self) -> Vec<ClusterName> {
        vec![ClusterName::for_kafka(&self.session, &self.cluster, self.cluster_id.as_deref())]
    }

    fn is_at_target(&self) -> bool {
        self.retention.is_none() && self.plans.iter().any(|plan| !plan.moves.is_empty())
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
        forecast::for_plans(
            &self.session,
            &mut self.cluster,
            &self.gathered,
            &changed(&self.plans).collect::<Vec<_>>(),
        )
    }

    fn review(&mut self, intent: &Intent<'_>) -> Result<Vec<Judged>, Error> {
        self.kind = intent.kind;
        self.takes_snapshot = !intent.options.no_snapshot;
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

    fn allow_live(&mut self, live: Live) -> Result<(), Error> {
        self.live = Some(LiveMoves::plan(&self.session, &mut self.cluster, &mut self.plans, live)?);
        Ok(())
    }

    fn recheck(&mut self, is_unattended: bool) -> Result<(), Error> {
        // The offsets of a running group keep changing, so a live move has its own check.
        if let Some(live) = &mut self.live {
            self.cluster.stop_reusing_metadata();
            return live.find_running(&mut self.cluster, &mut self.plans);
        }

        let present = self.read_present()?;
        for (group, plan) in present.groups.iter().zip(changed(&self.plans)) {
            // Offsets that a consumer without membership commits never stand still, so a script could never
            // pass this check. The plan has warned of that consumer.
            if is_unattended && plan.outside != Outside::NotSeen {
                continue;
            }
            let moved = plan.moves.iter().map(|planned| (&planned.partition, planned.old.as_ref()));
            let deleted = plan.forgets.iter().map(|(partition, old)| (partition, Some(old)));
            refuse_outdated(group, moved.chain(deleted))?;
        }
        self.present = Some(present);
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
        let present = match self.present.take() {
            Some(present) => present,
            None => self.read_present()?,
        };
        let mut saved = present.capture(&self.session, &mut self.cluster, header)?;

        // Any other move of a stopped group carries its retention over, so its undo still finds that.
        if self.retention.is_some() || self.plans.iter().any(|plan| !plan.forgets.is_empty()) {
            snapshots::add_deadlines(&self.session, &mut self.cluster, &mut saved.snapshot)?;
        }
        Ok(Some(saved))
    }

    fn write(&mut self, _: &mut dyn FnMut(Notice)) {
        if let Err(error) = self.write_plans() {
            self.interruption = Some(error.into());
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
        if self.is_recorded_by_server {
            return Ok(());
        }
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
        match (state, report.unattended_undo()) {
            (State::Unchanged, _) => {
                report.resend = None;
                report.notes.push(Error::UNCHANGED.to_owned());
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
    if let Some(reason) = group.unknown.clone() {
        return Err(reason.into());
    }
    let now = gather::committed(group);
    match shown.find(|(partition, old)| now.get(*partition) != *old) {
        Some((partition, _)) => Err(Error::Failed(format!(
            "{} {partition} has moved since the plan; make a new plan",
            shown_name(&group.group)
        ))),
        None => Ok(()),
    }
}

/// The plans that write something.
pub(super) fn changed(plans: &[OffsetPlan]) -> impl Iterator<Item = &OffsetPlan> {
    plans.iter().filter(|plan| !plan.is_noop())
}
