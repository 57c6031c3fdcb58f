//! The steps of a deletion of groups.

use std::collections::{BTreeMap, BTreeSet};
use std::thread;

use milepost_client::groups::Committed;
use milepost_client::{Branch, ClientError, Cluster, TopicPartition};
use milepost_kafka_admin::collect::{self, Detail};
use milepost_kafka_admin::offsets_topic::TOPIC;
use milepost_kafka_admin::plan::delete::{self, DeletePlan};
use milepost_kafka_admin::snapshot::{Header, NO_TOPIC, Scope, may_hide_topics};
use milepost_kafka_admin::{GroupFacts, Reason, RecordTimes, execute, few, gather, shown_name};

use super::capture::{Earlier, Present};
use super::outlook::{self, Facts};
use super::stopped::StoppedGroups;
use super::{groups, kept, outside};
use crate::change::steps::{Capture, Document, Notice, Report, Steps};
use crate::documents::group_delete::GroupDelete;
use crate::documents::plan::ClusterName;
use crate::log::{Kind, LaneChange, State, Subject};
use crate::select::Selection;
use crate::snapshots;
use crate::{Code, Error, Remark, Session};

pub(super) struct GroupDeletion {
    session: Session,
    cluster: Cluster,
    cluster_id: Option<String>,
    plan: DeletePlan,
    /// What each group had committed at the time of the plan.
    offsets: BTreeMap<String, BTreeMap<TopicPartition, Committed>>,
    /// The groups at the time of the plan.
    groups: BTreeMap<String, GroupFacts>,
    /// What the second check has seen.
    present: Option<Present>,
    /// The errors of brokers that did not list their groups, so that the plan may lack some.
    unlisted: Vec<ClientError>,
    /// The result of each deletion, in the order of the plan; empty until the write.
    results: Vec<Result<(), Reason>>,
}

impl GroupDeletion {
    /// Plans to delete the selected groups. It warns of those that no snapshot can bring back, and notes
    /// protections that stay.
    pub(super) fn plan(session: &Session, selection: &Selection) -> Result<Self, Error> {
        let mut cluster = session.connect()?;
        cluster.locate(&Vec::from_iter(selection.names.iter().map(String::as_str)), &[NO_TOPIC, TOPIC])?;
        let (names, unlisted) = selection.names_to_change(session, &mut cluster)?;
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        let mut groups = collect::groups(&mut cluster, &names, Detail::Members)?;

        let is_clean_up = selection.unused_for_ms.is_some();
        let (holds, kept, recent) = thread::scope(|scope| {
            let holds = cluster.spawn(scope, milepost_client::groups::holds);
            // A clean-up has seen no recent commit, and the end of the log is enough to see one.
            let recent = (!is_clean_up)
                .then(|| cluster.spawn(scope, |cluster| recent_commits(session, cluster, &groups)));
            let kept = kept::find(session, &mut cluster, &groups, is_clean_up)?;
            Ok::<_, Error>((holds.join()?, kept, recent.map(Branch::join).transpose()?))
        })?;
        if is_clean_up {
            let spared = groups
                .extract_if(.., |group| kept.contains(&group.group) || holds.contains_key(&group.group));
            let spared: Vec<String> = spared.map(|group| group.group).collect();
            if !spared.is_empty() {
                let names = few(spared.iter().map(String::as_str));
                session.note(&format!(
                    "left out, because a retention, a renewal or a protection keeps them: {names}; to delete one, name it"
                ));
            }
        }

        let plan = delete::plan(&groups);
        if plan.refused.iter().any(|(name, _)| name.contains('*')) {
            session.note("a name is not a pattern; to select groups by a regular expression, use --match");
        }
        let offsets: BTreeMap<_, _> =
            groups.iter().map(|group| (group.group.clone(), gather::committed(group))).collect();
        let deleted: BTreeSet<&String> = plan.groups.iter().map(|planned| &planned.group).collect();
        let mut lags = Vec::new();
        for group in groups.iter().filter(|group| deleted.contains(&group.group)) {
            let mut facts = Facts::new(Kind::Delete, group);
            facts.is_kept = kept.contains(&group.group);
            let mut outlook = outlook::check(&facts);
            lags.append(&mut outlook.notes);
            outlook.report(session);
        }
        session.note_few(&lags);

        for why in plan.groups.iter().filter_map(|planned| planned.not_kept.as_ref()) {
            session.warn(Remark::note(Code::NoUndo, format!("{why}; its deletion cannot be undone")));
        }

        let deleted_groups: Vec<_> = groups.iter().filter(|group| deleted.contains(&group.group)).collect();
        warn_of_hidden_offsets(session, &mut cluster, &deleted_groups)?;

        let cluster_id = cluster.metadata(Some(&[]))?.cluster_id;
        if let Some(stopped) = recent
            && stopped.unseen.is_none()
        {
            outside::warn(session, cluster_id.as_deref(), &stopped);
        }

        let mut notes = Vec::new();
        for name in holds.keys().filter(|name| offsets.contains_key(*name)) {
            notes.push(format!(
                "{}: its protection stays, and retention then keeps all records for it; end that with `milepost group protect --off`",
                shown_name(name)
            ));
        }
        session.note_few(&notes);

        Ok(Self {
            session: session.clone(),
            cluster,
            cluster_id,
            plan,
            offsets,
            groups: groups.into_iter().map(|group| (group.group.clone(), group)).collect(),
            present: None,
            unlisted,
            results: Vec::new(),
        })
    }

    /// Asks for the groups whose offsets a snapshot can save, as they are now.
    fn read_present(&mut self) -> Result<Present, Error> {
        let parts =
            restorable_groups(&self.plan).into_iter().map(|group| (group, Scope::Everything)).collect();
        let earlier = Earlier { groups: &self.groups, times: Some(RecordTimes::new(true)), topics: &[] };
        Present::read(&mut self.cluster, parts, earlier)
    }
}

/// Reads the recent commits of those of these groups that can be deleted.
fn recent_commits(
    session: &Session,
    cluster: &mut Cluster,
    groups: &[GroupFacts],
) -> Result<StoppedGroups, Error> {
    let deleted: BTreeSet<String> =
        delete::plan(groups).groups.into_iter().map(|planned| planned.group).collect();
    let urgent = Session { is_urgent: true, ..session.clone() };
    StoppedGroups::among(groups.iter().filter(|group| deleted.contains(&group.group)))
        .with_commits(&urgent, cluster, None)
}

/// Warns before the deletion of whole groups, if the brokers may have left some of their offsets out of their
/// answers.
pub(super) fn warn_of_hidden_offsets(
    session: &Session,
    cluster: &mut Cluster,
    groups: &[&GroupFacts],
) -> Result<(), Error> {
    if groups.is_empty() || !may_hide_topics(cluster)? {
        return Ok(());
    }

    // Only the log of offsets can show that a group has no others.
    let stopped = StoppedGroups::among(groups.iter().copied()).with_commits(session, cluster, None)?;
    let shows_all = |group: &GroupFacts| {
        stopped.has_all_records
            && stopped.recent.commits(&group.group).count() == gather::committed(group).len()
    };
    let names: Vec<&str> =
        groups.iter().filter(|group| !shows_all(group)).map(|group| group.group.as_str()).collect();
    if !names.is_empty() {
        let message = format!(
            "{}: the deletion also takes any offsets in topics that you may not describe, and no undo brings those back",
            few(names)
        );
        session.warn(Remark::manual(Code::HiddenOffsets, message, "check that nobody needs them"));
    }
    Ok(())
}

/// Returns the groups of the plan whose offsets a snapshot can save.
fn restorable_groups(plan: &DeletePlan) -> Vec<&str> {
    plan.groups
        .iter()
        .filter(|planned| planned.not_kept.is_none())
        .map(|planned| planned.group.as_str())
        .collect()
}

impl Steps for GroupDeletion {
    fn document(&self, report: &Report) -> Document {
        let snapshot_and_undo = report.snapshot.clone().zip(report.unattended_undo());
        Document::Deletions(GroupDelete::new(&self.plan, &self.results, snapshot_and_undo.as_ref()))
    }

    fn clusters(&self) -> Vec<ClusterName> {
        vec![ClusterName::for_kafka(&self.session, &self.cluster, self.cluster_id.as_deref())]
    }

    fn subjects(&self) -> Vec<Subject> {
        let mut subjects = Vec::new();
        for (index, planned) in self.plan.groups.iter().enumerate() {
            let state = match self.results.get(index) {
                None => State::Started,
                Some(Ok(())) => State::Done,
                // An error code is a refusal. After any other failure, the group may be gone.
                Some(Err(why)) if why.code().is_some() => State::Unchanged,
                Some(Err(_)) => State::Incomplete,
            };
            let lanes = self.offsets[&planned.group]
                .iter()
                .map(|(partition, old)| LaneChange::from_offsets(partition, Some(old), None))
                .collect();
            subjects.push(Subject {
                name: planned.group.clone(),
                address: None,
                cluster_id: self.cluster_id.clone(),
                state,
                lanes,
            });
        }
        subjects
    }

    fn shortfalls(&self) -> Vec<Error> {
        let refused = self.plan.refused.iter().map(|(_, why)| why.clone());
        self.unlisted.iter().map(Reason::from).chain(refused).map(Error::from).collect()
    }

    /// Refuses the deletion if a group has committed while a person read the plan, because it is then not as
    /// unused as it looked.
    fn recheck(&mut self, is_unattended: bool) -> Result<(), Error> {
        // The plan itself rests on no offset, so without a person there is nothing to check.
        if is_unattended {
            return Ok(());
        }
        let now = self.read_present()?;
        for group in &now.groups {
            // The deletion also takes the offsets of partitions that the plan has not shown.
            let planned = &self.offsets[&group.group];
            let present = gather::committed(group);
            let partitions = planned.keys().chain(present.keys());
            let shown = partitions.map(|partition| (partition, planned.get(partition)));
            groups::refuse_outdated(group, shown)?;
        }
        self.present = Some(now);
        Ok(())
    }

    fn capture(&mut self, header: Header) -> Result<Option<Capture>, Error> {
        if restorable_groups(&self.plan).is_empty() {
            return Ok(None);
        }
        let present = match self.present.take() {
            Some(present) => present,
            None => self.read_present()?,
        };
        let mut saved = present.capture(&self.session, &mut self.cluster, header)?;
        snapshots::add_deadlines(&self.session, &mut self.cluster, &mut saved.snapshot)?;
        Ok(Some(saved))
    }

    fn write(&mut self, _: &mut dyn FnMut(Notice)) {
        let names: Vec<&str> = self.plan.groups.iter().map(|planned| planned.group.as_str()).collect();
        let mut deleted = execute::delete_groups(&mut self.cluster, &names);
        self.results = names.iter().filter_map(|group| deleted.remove(*group)).collect();
    }

    fn conclude(&mut self, state: State, report: &mut Report) {
        report.errors.extend(self.results.iter().filter_map(|result| result.clone().err()).map(Error::from));
        if self.session.stop.is_set() && state != State::Done {
            report.errors.push(Error::Stopped);
        } else {
            report.errors.extend(self.shortfalls());
        }
    }
}
