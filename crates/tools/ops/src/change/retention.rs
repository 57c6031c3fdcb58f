//! The steps of a change to the retention of a group's offsets on a milepost server. A shorter one can delete
//! them.

use milepost_client::groups::{self, Retention};
use milepost_client::{ClientError, Cluster};
use milepost_kafka_admin::RecordTimes;
use milepost_kafka_admin::collect::{self, Needs};
use milepost_kafka_admin::history::offsets_log;
use milepost_kafka_admin::plan::Expiry;
use milepost_kafka_admin::snapshot::Header;
use milepost_kafka_admin::{Reason, gather, shown_name};

use super::kept;
use super::outlook::{self, Facts};
use super::steps::{Capture, Document, Notice, Report, Steps};
use crate::documents::group_retention::GroupRetention;
use crate::documents::plan::ClusterName;
use crate::log::{Kind, State, Subject};
use crate::recorded::reading;
use crate::{Error, Session};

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

    /// Plans to set the group's own retention. With `Some(None)` the server's applies again, and with `None`
    /// the plan only shows it.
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
        let within_log = offsets_log::retentions_within_log(&mut cluster, &[&group]).remove(&group);
        let longest = within_log.unwrap_or(old.effective());
        if longest > old.effective() {
            session.note(&format!(
                "{}: without a retention of its own, its offsets stay for {} while they lie within their logs",
                shown_name(&group),
                milepost_model::words::format_ms(kept::to_ms(longest))
            ));
        }
        let cluster_id = cluster.metadata(Some(&[]))?.cluster_id;
        let subject = own.map(|_| Subject {
            name: group.clone(),
            address: None,
            cluster_id,
            state: State::Started,
            lanes: Vec::new(),
        });
        let mut change = Self { subject, ..Self::shown(session, cluster, group, retention, None) };

        let is_shorter = retention != old && retention.effective() < longest;
        let promised = own.flatten().filter(|own| *own > old.default);
        if is_shorter || promised.is_some() {
            change.check(is_shorter, promised)?;
        }
        Ok(change)
    }

    /// Checks whether offsets expire at once, and whether a consumer that returns within the `promised` time
    /// gets all its records.
    fn check(&mut self, is_shorter: bool, promised: Option<Retention>) -> Result<(), Error> {
        let Self { session, cluster, .. } = self;
        let holds = groups::holds(cluster)?;
        let mut gathered = collect::gather(cluster, &Needs { groups: &[&self.group], ..Needs::default() })?;
        let mut groups = [gathered.group(&self.group).clone()];
        RecordTimes::new(true).add_to(cluster, &mut groups, session.clock.now())?;
        let readings = reading::find(session, cluster, &groups, true)?;
        for (mut group, reading) in groups.into_iter().zip(&readings) {
            let mut topics = reading.topics(&group);
            topics.extend(outlook::gather::quiet_topics(&group, reading));
            gathered.add_topics(cluster, topics.iter().map(String::as_str))?;
            gathered.add_partitions_to(&mut group, &topics);
            let record_retentions_ms;
            let mut facts = Facts::new(Kind::Retention, &group);
            facts.reading = reading;
            facts.hold = holds.get(&self.group);
            if is_shorter {
                let retention = self.retention.effective();
                facts.shortened = outlook::gather::shortened(session, cluster, &self.group, retention)?;
            }
            if let Some(promised) = promised {
                facts.promised_ms = Some(kept::to_ms(promised));
                record_retentions_ms =
                    outlook::gather::record_retentions_ms(session, cluster, &facts.topics)?;
                facts.record_retentions_ms = &record_retentions_ms;
            } else {
                // Without a promise, the change claims nothing about the records of any topic.
                facts.topics.clear();
            }

            let outlook = outlook::check(&facts);
            outlook.report(session);
            self.is_risky = outlook.may_expire_at_once;
        }
        Ok(())
    }
}

impl Steps for RetentionChange {
    fn document(&self, report: &Report) -> Document {
        Document::Retention(
            GroupRetention::new(&self.group, self.retention, report.unattended_undo())
                .with_expiry(self.expiry),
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
        super::capture::whole_group(&self.session, &mut self.cluster, header, &self.group).map(Some)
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

/// Returns how far a change of settings has come. An error code is a refusal. After any other failure, the
/// change may have been made.
pub(super) fn state_after(failure: Option<&ClientError>) -> State {
    match failure {
        None => State::Done,
        Some(error) if error.code().is_some() => State::Unchanged,
        Some(_) => State::Incomplete,
    }
}
