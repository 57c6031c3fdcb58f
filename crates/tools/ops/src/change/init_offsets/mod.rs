//! Adds partitions to a topic, and gives the groups that read it an offset at the start of each new one.
//!
//! Kafka refuses a commit for a partition that does not exist, so the step without an undo has to come before
//! the commits:
//!
//! 1. **Log** the groups and their new partitions.
//! 2. **Pause** the running classic groups. If that fails for one of them, nothing is added.
//! 3. **Add** the partitions.
//! 4. **Commit** for the paused groups, and release them. Then commit for the stopped groups.
//! 5. **Rewind** the other running groups, a batch at a time. With KIP-848, the coordinator gives a new
//!    partition to a consumer even during a pause, so only a pause that begins after step 3 holds. Classic
//!    groups beyond the first batch come here too, so that no pause grows with the number of groups.
//! 6. **Follow** the commits of the rewound groups, as after any live move.
//!
//! A group is *confirmed* when the log says that its offsets were read back while no consumer had a
//! partition. Say that the command is killed after step 3, and `billing` starts at 40 in a new partition and
//! commits 90. That offset does not show whether it has read 0 to 39. So the same command rewinds every
//! unconfirmed group: `billing` gets the 40 records that it has missed, and repeats 50.
//!
//! There is no snapshot, because a return to the earlier offsets could only skip records.

mod batch;
mod start;
mod survey;
mod unconfirmed;

use std::collections::BTreeSet;

use milepost_client::{Cluster, TopicPartition, topics};
use milepost_kafka_admin::plan::add_partitions::{self, PartitionsPlan, Topic};
use milepost_kafka_admin::snapshot::Header;
use milepost_kafka_admin::{GroupFacts, shown_name};
use milepost_model::PartitionIndex;
use milepost_model::words::format_ms;

use super::live::GROUPS_MAX;
use super::request::{InitOffsets, Live};
use super::steps::{Capture, Document, Notice, Report, Steps};
use crate::documents::init_offsets::{Method, PartitionChange};
use crate::documents::plan::ClusterName;
use crate::log::{self, GrownTopic, Log, Operation, State, Subject};
use crate::recorded::acknowledge;
use crate::{Code, Error, Remark, Remedy, Session};

use batch::Batch;
use start::{GroupStart, reset_to_start};
use survey::{Scope, Survey};
use unconfirmed::Logged;

pub(super) struct TopicGrowth {
    session: Session,
    cluster: Cluster,
    cluster_id: Option<String>,
    topic_id: Option<String>,
    counts: PartitionsPlan,
    /// The total number of partitions that the user has asked for.
    requested: i32,
    scope: Scope,
    survey: Survey,
    /// The logged operation and its pauses, between the steps `pause` and `write`.
    begun: Option<(Operation, Batch)>,
    /// The live moves between the steps `write` and `follow`.
    rewinds: Vec<Batch>,
    /// Why the watch of the live moves has ended early.
    watch_error: Option<Error>,
    /// The result of adding the partitions; `None` if that was not tried.
    addition: Option<Result<(), Error>>,
}

impl TopicGrowth {
    pub(super) fn plan(session: &Session, request: InitOffsets, live: Option<Live>) -> Result<Self, Error> {
        let InitOffsets { topic: name, partitions: requested, excluded } = request;
        let mut cluster = session.connect()?;
        cluster.locate(&[], &[&name])?;
        let metadata = cluster.metadata(Some(&[name.as_str()]))?;
        let topic = metadata.existing_topic(&name)?;
        let topic_id = topic.id.map(|id| id.to_string());
        let cluster_id = metadata.cluster_id.clone();
        let existing: BTreeSet<TopicPartition> = metadata.partitions_of(&name)?.into_iter().collect();

        let log = Log::read(session, None, |operation| operation.topic.is_some())?;
        log.note_unreadable(session);
        let mut logged = Logged::find(&log, cluster_id.as_deref(), &name, topic_id.as_deref());
        logged.forget_settled(session, &mut cluster, &existing, &excluded)?;
        let unconfirmed = logged.choose(session, requested);

        // The same command must finish its operation even if somebody has added more partitions since.
        let new_count =
            if unconfirmed.is_empty() { usize::try_from(requested).unwrap_or(0) } else { existing.len() };
        let counts = add_partitions::plan(Topic::from(topic), new_count)?;
        if counts.added() > 0 {
            topics::check_partitions(&mut cluster, &name, requested)?;
        }

        let added = (0..requested)
            .skip(counts.old)
            .map(|index| TopicPartition::new(name.as_str(), PartitionIndex(index)))
            .collect();
        let mut subscribers = BTreeSet::new();
        if counts.added() > 0 {
            subscribers = survey::find_subscribers(session, &mut cluster, &name)?;
        }
        let scope = Scope {
            topic: name,
            subscribers,
            added,
            unconfirmed,
            unfinished_groups: logged.unfinished_groups(),
            is_added_by_others: counts.added() == 0 && !logged.counts.contains(&requested),
            excluded,
            live,
        };
        let survey = Survey::take(session, &mut cluster, &scope)?;
        cluster.stop_reusing_metadata();
        let growth = Self {
            session: session.clone(),
            cluster,
            cluster_id,
            topic_id,
            counts,
            requested,
            scope,
            survey,
            begun: None,
            rewinds: Vec::new(),
            watch_error: None,
            addition: None,
        };
        growth.announce();
        Ok(growth)
    }

    /// Says what the consumers will notice.
    fn announce(&self) {
        if self.scope.is_added_by_others {
            self.session.note(
                "this snapshot folder has no unfinished operation, so milepost moves nothing; it cannot tell whether a group has skipped records already",
            );
        }
        if self.counts.added() > 0 {
            self.session.detail("the plan cannot list groups that you may not describe");
            let message = format!(
                "about {}% of the keys move to another partition, so their records may be read out of order",
                self.counts.moved_keys_percent()
            );
            self.session.warn(Remark::note(Code::OutOfOrder, message));
        }
        if let Some(names) = self.survey.names(|start| !start.rewound.is_empty()) {
            self.session.note(&format!(
                "an earlier command did not finish for {names}; what they have read in its new partitions repeats"
            ));
        }
        if let Some(names) = self.survey.names(GroupStart::has_deleted_records) {
            let message = format!(
                "the first records of the new partitions are deleted already, and {names} may have skipped them"
            );
            self.session.warn(Remark::note(Code::Expiring, message));
        }
        if let Some(names) = self.survey.names(|start| start.method != Method::Commit) {
            self.session
                .note(&format!("milepost interrupts {names}; uncommitted work repeats in all partitions"));
        }
    }

    /// The plan's check of the addition may have used up the cluster's quota. No paused consumer must have to
    /// wait until that has recovered.
    fn wait_for_quota(&mut self) -> Result<(), Error> {
        if self.counts.added() == 0 {
            return Ok(());
        }
        let present_count = i32::try_from(self.counts.old).unwrap_or(i32::MAX);
        let Some(wait) = topics::time_until_quota(&mut self.cluster, &self.scope.topic, present_count)?
        else {
            return Ok(());
        };
        self.session.note(&format!(
            "waiting {} for the quota controller_mutation_rate, before any group is paused",
            format_ms(i64::try_from(wait.as_millis()).unwrap_or(i64::MAX))
        ));
        Ok(self.cluster.pause(wait)?)
    }

    /// Returns the indexes of the groups that still wait for this method.
    fn waiting_for(&self, method: Method) -> Vec<usize> {
        let starts = self.survey.starts.iter().enumerate();
        starts.filter(|(_, start)| start.waits_for(method)).map(|(index, _)| index).collect()
    }

    fn commit_stopped(&mut self, may_defer: bool) {
        let stopped = self.survey.starts.iter_mut().filter(|start| start.waits_for(Method::Commit));
        self.cluster.map_at_once(stopped, |cluster, start| start.commit_stopped(cluster, may_defer));
    }

    fn fail_all(&mut self, indexes: impl IntoIterator<Item = usize>, error: &Error) {
        for index in indexes {
            self.survey.starts[index].fail(error.clone());
        }
    }

    /// Rewinds the running groups that were not paused during the addition.
    fn rewind_running(&mut self, operation: &mut Operation) {
        let live = self.scope.live.unwrap_or_default().after_plan();
        for (number, indexes) in self.waiting_for(Method::LiveMove).chunks(GROUPS_MAX).enumerate() {
            self.log_progress(operation);
            let found = batch::find_running(&mut self.cluster, &mut self.survey.starts, indexes, live);
            let may_defer = false;
            self.commit_stopped(may_defer);

            let running: Vec<usize> = found.keys().copied().collect();
            // A pause names its saved ends after the operation, and must not replace those of another batch.
            let part = Operation { id: format!("{}.{}", operation.id, number + 1), ..operation.clone() };
            match Batch::pause(&self.session, &mut self.cluster, &self.survey.starts, found, live, &part) {
                Ok(mut batch) => {
                    batch.commit(&mut self.cluster, &mut self.survey.starts);
                    self.rewinds.push(batch);
                }
                Err(error) => self.fail_all(running, &error.after_write()),
            }
        }
    }

    /// Warns of the groups that have begun to read the topic since the last search, as during a long pause.
    fn warn_of_new_readers(&mut self) {
        let groups = match self.scope.groups(&self.session, &mut self.cluster) {
            Ok(groups) => groups,
            Err(error) => return self.session.note(&format!("cannot check for new groups: {error}")),
        };
        for group in groups.iter().filter(|group| self.is_new_reader(group)) {
            let message = format!(
                "{} has started during the change, and may skip records; to read them, run",
                shown_name(&group.group)
            );
            let remedy = reset_to_start(&self.session, &group.group, &self.scope.added, "");
            self.session.warn(Remark::new(Code::Uninitialised, message, remedy));
        }
    }

    fn is_new_reader(&self, group: &GroupFacts) -> bool {
        self.scope.is_reader(group)
            && !self.survey.has(&group.group)
            && !self.scope.excluded.contains(&group.group)
    }

    /// Logs the groups that are confirmed so far, so that a repeat after a kill leaves them alone.
    fn log_progress(&self, operation: &mut Operation) {
        operation.subjects = self.subjects();
        if let Err(error) = self.session.store().and_then(|store| Ok(log::update(&store, operation)?)) {
            self.session.note(&format!("cannot log the progress of {}: {error}", operation.id));
        }
    }
}

impl Steps for TopicGrowth {
    fn document(&self, _: &Report) -> Document {
        Document::Partitions(PartitionChange {
            name: self.scope.topic.clone(),
            old_partitions: self.counts.old,
            new_partitions: self.counts.new,
            moved_keys_percent: self.counts.moved_keys_percent(),
            written: matches!(self.addition, Some(Ok(()))),
            groups: self.survey.starts.iter().map(GroupStart::document).collect(),
            left_out: self.survey.left_out.clone(),
        })
    }

    fn subjects(&self) -> Vec<Subject> {
        self.survey.starts.iter().map(|start| start.subject(self.cluster_id.as_deref())).collect()
    }

    fn is_noop(&self) -> bool {
        self.counts.added() == 0 && self.survey.starts.is_empty()
    }

    fn state(&self) -> State {
        let has_partitions = !matches!(self.addition, Some(Err(_)));
        if has_partitions && self.survey.starts.iter().all(GroupStart::is_confirmed) {
            State::Done
        } else {
            State::Incomplete
        }
    }

    fn grown_topic(&self) -> Option<GrownTopic> {
        Some(GrownTopic {
            name: self.scope.topic.clone(),
            id: self.topic_id.clone(),
            old_partitions: self.counts.old,
            new_partitions: self.counts.new,
        })
    }

    fn clusters(&self) -> Vec<ClusterName> {
        vec![ClusterName::for_kafka(&self.session, &self.cluster, self.cluster_id.as_deref())]
    }

    fn refusals(&self) -> Vec<Remark> {
        let mut refusals = self.survey.refusals.clone();
        if self.scope.live.is_none()
            && let Some(names) = self.survey.names(|start| start.method != Method::Commit)
        {
            let message = format!("consumers run in {names} [NON_EMPTY_GROUP]");
            refusals.push(Remark::new(Code::Running, message, Remedy::Live));
        }
        refusals
    }

    fn recheck(&mut self, _: bool) -> Result<(), Error> {
        let outdated = |name: &str, verb: &str| {
            let name = shown_name(name);
            Err(Error::Failed(format!("{name} has {verb} since the plan; run the command again")))
        };
        // The topic may change during the wait. A change also fails the wait, and is the better explanation.
        let waited = self.wait_for_quota();
        let metadata = self.cluster.fresh_metadata(Some(&[self.scope.topic.as_str()]))?;
        let topic = metadata.existing_topic(&self.scope.topic)?;
        if topic.partitions.len() != self.counts.old || topic.id.map(|id| id.to_string()) != self.topic_id {
            return outdated(&topic.name, "changed");
        }
        waited?;

        let groups = self.scope.groups(&self.session, &mut self.cluster)?;
        for group in &groups {
            let is_new = self.is_new_reader(group);
            let has_members = group.has_members();
            let is_planned = self.survey.starts.iter().any(|start| start.name() == group.group);
            if is_new || (is_planned && has_members && self.scope.live.is_none()) {
                return outdated(&group.group, "started");
            }
        }
        // A commit would bring back a group that was deleted since the plan.
        self.survey.starts.retain(|start| groups.iter().any(|group| group.group == start.name()));
        Ok(())
    }

    /// Even without running groups, only the logged operation lets a repeat finish the change.
    fn interrupts(&self) -> bool {
        true
    }

    fn pause(&mut self, operation: &Operation) -> Result<(), Error> {
        let live = self.scope.live.unwrap_or_default().after_plan();
        let indexes = self.waiting_for(Method::Pause);
        let found = batch::find_running(&mut self.cluster, &mut self.survey.starts, &indexes, live);
        self.session.fail(self.survey.starts.iter().filter_map(GroupStart::error).collect::<Vec<_>>())?;

        let paused =
            Batch::pause(&self.session, &mut self.cluster, &self.survey.starts, found, live, operation)?;
        self.begun = Some((operation.clone(), paused));
        Ok(())
    }

    fn capture(&mut self, _: Header) -> Result<Option<Capture>, Error> {
        Ok(None)
    }

    fn write(&mut self, _: &mut dyn FnMut(Notice)) {
        let (mut operation, mut paused) = self.begun.take().expect("the pause comes before the write");
        operation.time_ms = self.session.clock.now().0;
        // From the addition until the commits, a stop would leave the groups without offsets.
        let stoppable = self.cluster.options().clone();
        self.cluster.finish_within(stoppable.timeout);
        if self.counts.added() > 0 {
            let added = topics::add_partitions(&mut self.cluster, &self.scope.topic, self.requested);
            self.addition = Some(added.map_err(Error::from));
        }

        if let Some(Err(error)) = self.addition.clone() {
            // The partitions may appear despite the error, so all groups stay unconfirmed.
            return self.fail_all(0..self.survey.starts.len(), &error);
        }
        paused.commit(&mut self.cluster, &mut self.survey.starts);
        paused.end();
        self.log_progress(&mut operation);
        let may_defer = self.scope.live.is_some();
        self.commit_stopped(may_defer);

        // A live move may wait minutes for a member, so the user can stop the command again.
        let running = self.waiting_for(Method::LiveMove);
        if !running.is_empty() {
            match self.cluster.reconnect(stoppable) {
                Ok(()) => self.rewind_running(&mut operation),
                Err(error) => self.fail_all(running, &error.into()),
            }
        }
    }

    fn follow(&mut self, _: &Operation) {
        if matches!(self.addition, Some(Ok(()))) {
            self.warn_of_new_readers();
        }
        for batch in std::mem::take(&mut self.rewinds) {
            if let Err(error) = batch.follow(&mut self.cluster, &mut self.survey.starts) {
                self.watch_error.get_or_insert(error);
            }
        }
    }

    fn share(&mut self, operation: &Operation) -> Result<(), Error> {
        let confirmed = self.survey.starts.iter().filter(|start| start.is_confirmed());
        let plans: Vec<_> = confirmed.map(|start| &start.plan).collect();
        acknowledge::acknowledge_own_moves(&self.session, &mut self.cluster, &plans, operation)
    }

    fn conclude(&mut self, _: State, report: &mut Report) {
        if let Some(names) = self.survey.names(|start| !start.is_confirmed()) {
            report
                .notes
                .push(format!("{names} may skip records; to finish the change, run the same command again"));
        }
        match &self.addition {
            Some(Err(error)) => report.errors.push(error.clone()),
            _ => report.errors.extend(self.survey.starts.iter().filter_map(GroupStart::error)),
        }
        report.errors.extend(self.watch_error.take());
        report.errors.dedup_by_key(|error| error.to_string());
    }
}
