//! The steps of a deletion of groups.

use std::collections::BTreeMap;

use milepost_client::groups::Committed;
use milepost_client::{ClientError, Cluster, TopicPartition};
use milepost_kafka_admin::collect::{self, Detail, GROUPS_AT_ONCE};
use milepost_kafka_admin::plan::delete::{self, DeletePlan};
use milepost_kafka_admin::snapshot::{Header, Scope};
use milepost_kafka_admin::{Reason, execute, gather};

use super::groups;
use crate::change::steps::{Capture, Document, Notice, Report, Steps};
use crate::documents::group_delete::GroupDelete;
use crate::documents::plan::ClusterName;
use crate::log::{LaneChange, State, Subject};
use crate::select::Selection;
use crate::{Code, Error, Remark, Session};

pub(super) struct GroupDeletion {
    session: Session,
    cluster: Cluster,
    cluster_id: Option<String>,
    plan: DeletePlan,
    /// What each group had committed at the time of the plan.
    offsets: BTreeMap<String, BTreeMap<TopicPartition, Committed>>,
    /// Why the plan may lack groups.
    unlisted: Vec<ClientError>,
    /// In the order of the plan; empty until the write.
    results: Vec<Result<(), Reason>>,
}

impl GroupDeletion {
    pub(super) fn plan(session: &Session, selection: &Selection) -> Result<Self, Error> {
        let mut cluster = session.connect()?;
        let (names, unlisted) = selection.names(session, &mut cluster)?;
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        let (mut plan, mut offsets) = (DeletePlan::default(), BTreeMap::new());
        for part in names.chunks(GROUPS_AT_ONCE) {
            let groups = collect::groups(&mut cluster, part, Detail::Members)?;
            offsets.extend(groups.iter().map(|group| (group.group.clone(), gather::committed(group))));
            let part = delete::plan(&groups);
            plan.groups.extend(part.groups);
            plan.refused.extend(part.refused);
        }
        for why in plan.groups.iter().filter_map(|one| one.not_kept.as_ref()) {
            session.warn(Remark::manual(
                Code::Irreversible,
                format!("{why}; its deletion cannot be undone"),
                "check that nobody needs it",
            ));
        }
        let holds = milepost_client::groups::holds(&mut cluster)?;
        let protected = holds.keys().filter(|name| offsets.contains_key(*name));
        let notes = protected.map(|name| format!("{}: its protection stays, and retention then keeps all records for it; end that with `milepost group protect --off`", milepost_kafka_admin::shown_name(name)));
        session.note_few(&notes.collect::<Vec<_>>());
        let cluster_id = cluster.metadata(Some(&[]))?.cluster_id;
        Ok(Self {
            session: session.clone(),
            cluster,
            cluster_id,
            plan,
            offsets,
            unlisted,
            results: Vec::new(),
        })
    }
}

/// The groups whose offsets a snapshot can have.
fn saved(plan: &DeletePlan) -> Vec<&str> {
    plan.groups.iter().filter(|one| one.not_kept.is_none()).map(|one| one.group.as_str()).collect()
}

impl Steps for GroupDeletion {
    fn document(&self, report: &Report) -> Document {
        Document::Deletions(GroupDelete::new(
            &self.plan,
            &self.results,
            report.snapshot.clone().zip(report.undo.clone()).as_ref(),
        ))
    }

    fn clusters(&self) -> Vec<ClusterName> {
        vec![ClusterName::of_kafka(&self.session, &self.cluster, self.cluster_id.as_deref())]
    }

    fn subjects(&self) -> Vec<Subject> {
        let subjects = self.plan.groups.iter().enumerate().map(|(index, one)| Subject {
            name: one.group.clone(),
            address: None,
            cluster_id: self.cluster_id.clone(),
            state: match self.results.get(index) {
                None => State::Started,
                Some(Ok(())) => State::Done,
                Some(Err(why)) if why.code().is_some() => State::Unchanged,
                Some(Err(_)) => State::Incomplete,
            },
            lanes: self.offsets[&one.group]
                .iter()
                .map(|(partition, old)| LaneChange::of_offsets(partition, Some(old), None))
                .collect(),
        });
        subjects.collect()
    }

    fn shortfalls(&self) -> Vec<Error> {
        let refused = self.plan.refused.iter().map(|(_, why)| why.clone());
        self.unlisted.iter().map(Reason::from).chain(refused).map(Error::from).collect()
    }

    /// A group that commits while a person thinks is not as unused as it looked. The plan itself rests on no offset.
    fn recheck(&mut self, is_unattended: bool) -> Result<(), Error> {
        for part in saved(&self.plan).chunks(GROUPS_AT_ONCE).filter(|_| !is_unattended) {
            for group in collect::groups(&mut self.cluster, part, Detail::Members)? {
                groups::refuse_outdated(
                    &group,
                    self.offsets[&group.group].iter().map(|(one, old)| (one, Some(old))),
                )?;
            }
        }
        Ok(())
    }

    fn capture(&mut self, header: Header) -> Result<Option<Capture>, Error> {
        let parts: Vec<_> = saved(&self.plan).into_iter().map(|group| (group, Scope::Everything)).collect();
        (!parts.is_empty())
            .then(|| groups::capture(&self.session, &mut self.cluster, header, &parts))
            .transpose()
    }

    fn write(&mut self, _: &mut dyn FnMut(Notice)) {
        let names: Vec<&str> = self.plan.groups.iter().map(|one| one.group.as_str()).collect();
        let mut deleted = execute::delete_groups(&mut self.cluster, &names);
        self.results = names.iter().filter_map(|group| deleted.remove(*group)).collect();
    }

    fn conclude(&mut self, state: State, report: &mut Report) {
        report.errors.extend(self.results.iter().filter_map(|result| result.clone().err()).map(Error::from));
        let is_stopped = self.session.stop.is_set() && state != State::Done;
        report.errors.extend(if is_stopped { vec![Error::Stopped] } else { self.shortfalls() });
    }
}
