//! The steps of a change to the retention of a group's offsets on a milepost server. A shorter one can delete them.

use milepost_client::groups::{self, Retention};
use milepost_client::{ClientError, Cluster};
use milepost_doctor::{Position, expires};
use milepost_kafka_admin::collect::{self, Detail};
use milepost_kafka_admin::plan::Expiry;
use milepost_kafka_admin::snapshot::{Header, Scope};
use milepost_kafka_admin::{Reason, checkup, counted, gather, shown_name};

use super::kept;
use super::outlook::{self, Facts};
use super::steps::{Capture, Document, Notice, Report, Steps};
use crate::documents::group_retention::GroupRetention;
use crate::documents::plan::ClusterName;
use crate::log::{Kind, State, Subject};
use crate::{Code, Error, Remark, Session, ledger};

/// An expiry within this time counts as immediate: by default the server looks for expired offsets that often.
const AT_ONCE_MS: i64 = 10 * 60_000;

pub(super) struct RetentionChange {
    session: Session,
    cluster: Cluster,
    /// `None` if the retention is only shown.
    subject: Option<Subject>,
    group: String,
    /// The retention after the change.
    retention: groups::GroupRetention,
    /// When the first offset expires. It is shown only on Kafka.
    expiry: Option<Expiry>,
    /// Whether offsets may expire at once.
    is_risky: bool,
    failure: Option<ClientError>,
}

impl RetentionChange {
    /// A change that only shows a retention.
    pub(super) fn shown(
        session: &Session,
        cluster: Cluster,
        group: String,
        retention: groups::GroupRetention,
        expiry: Option<Expiry>,
    ) -> Self {
        Self {
            session: session.clone(),
            cluster,
            subject: None,
            group,
            retention,
            expiry,
            is_risky: false,
            failure: None,
        }
    }

    /// Plans to set the group's own retention. With `Some(None)` the server's applies again, and with `None` the plan only shows it.
    pub(super) fn plan(
        session: &Session,
        mut cluster: Cluster,
        group: String,
        own: Option<Option<Retention>>,
    ) -> Result<Self, Error> {
        let old = read(&mut cluster, &group)?;
        if gather::group(&mut cluster, &group)?.absence().is_some() {
            session.note(&format!(
                "{}: the group does not exist; the retention applies once it does",
                shown_name(&group)
            ));
        }
        if old.is_protected {
            session.note(&format!(
                "{}: its offsets do not expire while it is protected; a retention applies afterwards",
                shown_name(&group)
            ));
        }
        let retention = groups::GroupRetention { own: own.unwrap_or(old.own), ..old };
        let cluster_id = cluster.metadata(Some(&[]))?.cluster_id;
        let subject = own.map(|_| Subject {
            name: group.clone(),
            address: None,
            cluster_id,
            state: State::Started,
            lanes: Vec::new(),
        });
        let mut change = Self { subject, ..Self::shown(session, cluster, group, retention, None) };

        let is_shorter = retention.effective() < old.effective();
        if is_shorter
            && let Some(danger) =
                expiry_danger(&change.session, &mut change.cluster, &change.group, retention.effective())?
        {
            let message = format!("{}: {danger}", shown_name(&change.group));
            change.session.warn(Remark::manual(
                Code::Retention,
                message,
                "choose a longer retention if it needs them",
            ));
            change.is_risky = true;
        }
        if let Some(Some(own)) = own
            && own > old.default
        {
            change.check_promise(own)?;
        }
        Ok(change)
    }

    /// Checks whether a consumer that returns within this retention gets all its records.
    fn check_promise(&mut self, retention: Retention) -> Result<(), Error> {
        let Self { session, cluster, .. } = self;
        let holds = groups::holds(cluster)?;
        for group in collect::groups(cluster, &[&self.group], Detail::Times(session.clock.now()))? {
            let mut facts = Facts::new(Kind::Retention, &group, session.cluster_flags());
            facts.hold = holds.get(&self.group);
            facts.promised_ms = Some(kept::to_ms(retention));
            facts.record_retentions_ms =
                outlook::gather::record_retentions_ms(session, cluster, &facts.topics)?;
            outlook::check(&facts).report(session);
        }
        Ok(())
    }
}

impl Steps for RetentionChange {
    fn document(&self, report: &Report) -> Document {
        Document::Retention(
            GroupRetention::new(&self.group, self.retention, report.undo.clone()).with_expiry(self.expiry),
        )
    }

    fn clusters(&self) -> Vec<ClusterName> {
        vec![ClusterName::for_kafka(
            &self.session,
            &self.cluster,
            self.subject.as_ref().and_then(|subject| subject.cluster_id.as_deref()),
        )]
    }

    fn subjects(&self) -> Vec<Subject> {
        Vec::from_iter(self.subject.clone())
    }

    fn is_harmless(&self) -> bool {
        !self.is_risky
    }

    /// There is nothing to check again, because a commit since the plan only delays the expiry.
    fn recheck(&mut self, _: bool) -> Result<(), Error> {
        Ok(())
    }

    fn capture(&mut self, header: Header) -> Result<Option<Capture>, Error> {
        // A snapshot is needed only if offsets may expire at once.
        if !self.is_risky {
            return Ok(None);
        }
        let parts = [(self.group.as_str(), Scope::Everything)];
        super::groups::capture(&self.session, &mut self.cluster, header, &parts).map(Some)
    }

    fn write(&mut self, _: &mut dyn FnMut(Notice)) {
        self.failure = groups::set_retention(&mut self.cluster, &self.group, self.retention.own).err();
        if let Some(subject) = &mut self.subject {
            subject.state = state_after(self.failure.as_ref());
        }
    }

    fn conclude(&mut self, _: State, report: &mut Report) {
        report.errors.extend(self.failure.take().map(Error::from));
    }
}

pub(super) fn read(cluster: &mut Cluster, group: &str) -> Result<groups::GroupRetention, Error> {
    let found = groups::retention(cluster, &[group])?.remove(group).transpose()?.flatten();
    found.ok_or_else(|| {
        Error::from(Reason::other(
            "this cluster has no retention for single groups; only a current milepost server has. Set offsets.retention.minutes on \
             its brokers, or save the offsets with `milepost group snapshot create`",
        ))
    })
}

/// Returns a warning if a shorter retention lets offsets of a group expire at once, or if that cannot be told.
pub(super) fn expiry_danger(
    session: &Session,
    cluster: &mut Cluster,
    name: &str,
    shorter: Retention,
) -> Result<Option<String>, Error> {
    let mut found = ledger::with_commits(session, cluster, &[name.to_owned()])?;
    let Some(mut group) = found.facts.groups.pop() else { return Ok(None) };
    group.retention = checkup::retention(Some(shorter));

    let soon = session.clock.now().plus_ms(AT_ONCE_MS);
    let expiring_count = group
        .partitions
        .iter()
        .filter(|partition| expires(&found.facts, &group, partition).is_some_and(|end| end <= soon))
        .count();
    if expiring_count > 0 {
        return Ok(Some(format!(
            "this retention lets {} expire at once",
            counted(expiring_count, "committed offset")
        )));
    }

    // The expiry of an offset depends on the kind of its group, and on the time of its commit.
    let lacks_commit_time = group
        .partitions
        .iter()
        .any(|partition| partition.position != Position::Never && partition.commits.is_none());
    if group.kind.is_some() && !lacks_commit_time {
        return Ok(None);
    }
    let why = found.unseen().into_iter().next().map(|reason| format!(" ({reason})")).unwrap_or_default();
    Ok(Some(format!("cannot tell whether this retention lets offsets expire at once{why}")))
}

/// Returns how far a change of settings has come. An error code is a refusal. After any other failure, the change may have been made.
pub(super) fn state_after(failure: Option<&ClientError>) -> State {
    match failure {
        None => State::Done,
        Some(error) if error.code().is_some() => State::Unchanged,
        Some(_) => State::Incomplete,
    }
}
