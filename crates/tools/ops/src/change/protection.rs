//! The steps of a change to a group's protection. A smaller one lets retention delete records and offsets.
//!
//! The *hold* of a protected group is the records that the server keeps past their retention, because the
//! group has not read them.

use std::collections::BTreeMap;

use milepost_client::groups::{self, HOLD_BYTES, Held, Hold, PROTECTED_TOPICS};
use milepost_client::settings::{self, Kind, Mode};
use milepost_client::{ClientError, Cluster, TopicPartition};
use milepost_doctor::size;
use milepost_kafka_admin::shown_name;
use milepost_kafka_admin::snapshot::Header;
use milepost_kafka_admin::{GroupFacts, Reason, collect, gather};
use milepost_model::words::counted;

use super::outlook::{self, Facts};
use super::request::Protect;
use super::retention;
use super::steps::{Capture, Document, Notice, Report, Steps};
use crate::documents::group_protect::{GroupProtect, Protection};
use crate::documents::plan::ClusterName;
use crate::log::{self, State, Subject};
use crate::pipeline::check_groups;
use crate::{Code, Error, Remark, Session};

pub(super) struct ProtectionChange {
    session: Session,
    cluster: Cluster,
    subject: Subject,
    /// The protection before the change. It has no topics if the group is not protected.
    old: Hold,
    new: Hold,
    /// An error for each topic that cannot be protected.
    left_out: Vec<Error>,
    /// Whether a person should confirm the change.
    is_risky: bool,
    /// Whether offsets may expire at once.
    may_expire: bool,
    failure: Option<ClientError>,
}

impl ProtectionChange {
    /// Plans to add topics to the protection of a group, or to remove some.
    pub(super) fn plan(session: &Session, request: &Protect) -> Result<Self, Error> {
        check_groups(session, &[&request.group])?;
        let name = request.group.clone();
        let mut cluster = session.connect()?;
        let old = read(&mut cluster, &name)?;
        let group = gather::group(&mut cluster, &name)?;
        let cluster_id = cluster.metadata(Some(&[]))?.cluster_id;
        let subject = Subject { name, address: None, cluster_id, state: State::Started, lanes: Vec::new() };
        let new = Hold { max_bytes: request.max_bytes.unwrap_or(old.max_bytes), ..old.clone() };
        let mut change = Self {
            session: session.clone(),
            cluster,
            subject,
            old,
            new,
            left_out: Vec::new(),
            is_risky: false,
            may_expire: false,
            failure: None,
        };
        if request.is_off {
            change.remove(&group, &request.topics)?;
        } else {
            change.add(&group, &request.topics)?;
        }
        // The server checks the new settings without storing them.
        change.alter(Mode::Check)?;
        Ok(change)
    }

    /// Adds the named topics to the new protection, or all topics of the group if none is named.
    fn add(&mut self, group: &GroupFacts, named: &[String]) -> Result<(), Error> {
        if let Some(reason) = group.unknown.clone().or(group.keeps_no_offsets()) {
            return Err(reason.into());
        }
        let mut topics =
            if named.is_empty() { group.topics() } else { named.iter().map(String::as_str).collect() };
        if topics.is_empty() && self.old.topics.is_empty() {
            return Err(Error::Failed(format!(
                "{}: the group has neither offsets nor subscriptions; check its name, or name its topics with --topic",
                shown_name(&group.group)
            )));
        }
        topics.retain(|topic| !self.old.topics.contains_key(*topic));

        let new_topics = topics.into_iter().map(str::to_owned).collect();
        let by_topic = collect::partitions_of(&mut self.cluster, &new_topics)?;
        // A change of nothing shows whether the user may alter the topic.
        let permissions = self.cluster.map_at_once(by_topic.keys(), |cluster, topic| {
            settings::alter(cluster, (Kind::Topic, topic), &[], Mode::Check).map_err(Reason::from)
        });
        let mut allowed = BTreeMap::new();
        for ((topic, partitions), permission) in by_topic.into_iter().zip(permissions) {
            match (partitions, permission) {
                (Ok(partitions), Ok(())) => _ = allowed.insert(topic, partitions),
                (Err(why), _) | (_, Err(why)) => {
                    self.left_out.push(Error::Failed(format!("not protected in {topic}: {why}")));
                }
            }
        }

        let counts = self.records_without_offset(group, allowed.values().flatten())?;
        for topic in allowed.into_keys() {
            let count = counts.get(&topic).copied().unwrap_or(0);
            if count > 0 {
                self.note(&format!(
                    "where it has no offset in {topic}, it starts at the beginning, and reads up to {} that exist now",
                    counted(count, "record")
                ));
            }
            self.new.topics.insert(topic, Held::default());
        }

        // If every topic was left out, the whole change fails.
        if self.new.topics.is_empty() {
            return self.session.fail(std::mem::take(&mut self.left_out));
        }
        let is_limit_lowered = self.new.max_bytes < self.old.max_bytes;
        if is_limit_lowered && self.new.max_bytes < self.old.unread_bytes {
            let unread = size(self.old.unread_bytes);
            let held = size(self.old.held().bytes);
            let effect = format!(
                "it has {unread} to read, of which {held} are past retention; retention deletes what exceeds the new limit"
            );
            self.warn(Code::Retention, &effect, "choose a higher limit");
        }
        Ok(())
    }

    /// Removes the named topics from the new protection, or all if none is named, and warns of what retention
    /// may then delete.
    fn remove(&mut self, group: &GroupFacts, named: &[String]) -> Result<(), Error> {
        if let Some(topic) = named.iter().find(|topic| !self.old.topics.contains_key(*topic)) {
            return Err(Error::Failed(format!(
                "{}: the group is not protected in {topic}; `milepost group protect` lists its topics",
                shown_name(&self.subject.name)
            )));
        }
        let removed: Vec<_> =
            self.new.topics.extract_if(.., |topic, _| named.is_empty() || named.contains(topic)).collect();
        let removed_topics = removed.iter().map(|(topic, _)| topic.clone()).collect();
        let by_topic = collect::partitions_of(&mut self.cluster, &removed_topics)?;
        // A topic that is gone has no records to skip.
        let counts = self.records_without_offset(group, by_topic.values().flatten().flatten())?;
        for (topic, held) in removed {
            let count = counts.get(&topic).copied().unwrap_or(0);
            if count > 0 {
                let effect = format!(
                    "where it has no offset in {topic}, auto.offset.reset=latest then skips up to {}",
                    counted(count, "record")
                );
                self.warn(Code::UnsafeStart, &effect, "give it offsets there first");
            }
            if held.offsets == 0 {
                self.note(&format!("retention no longer waits for it in {topic}"));
                continue;
            }
            let effect = format!(
                "retention deletes up to {} of {topic} ({}) at its next check, unless another group holds them",
                counted(held.offsets, "unread record"),
                size(held.bytes)
            );
            self.warn(Code::Retention, &effect, "let it read them first");
        }

        // The offsets of a protected group do not expire. With its last topic, that ends too. Each removed
        // topic has set `is_risky`, so a group that was not protected is left out.
        if self.new.topics.is_empty() && self.is_risky {
            self.check_earlier_retention(group)?;
        }
        Ok(())
    }

    /// Checks whether the group's offsets expire at once when their earlier retention applies again.
    fn check_earlier_retention(&mut self, group: &GroupFacts) -> Result<(), Error> {
        let Self { session, cluster, .. } = self;
        let present = retention::read(cluster, &group.group)?;
        let earlier = groups::GroupRetention { is_protected: false, ..present }.effective();

        let mut facts = Facts::new(log::Kind::Protect, group);
        // Each removed topic has had its own warning.
        facts.topics.clear();
        facts.shortened = outlook::gather::shortened(session, cluster, &group.group, earlier)?;
        let outlook = outlook::check(&facts);
        outlook.report(session);
        self.may_expire = outlook.may_expire_at_once;
        Ok(())
    }

    /// Counts for each topic the records in those of the partitions in which the group has no committed
    /// offset. Markers and gaps count too.
    fn records_without_offset<'a>(
        &mut self,
        group: &GroupFacts,
        partitions: impl Iterator<Item = &'a TopicPartition>,
    ) -> Result<BTreeMap<String, i64>, Error> {
        let committed = gather::committed(group);
        let without_offset = partitions.filter(|partition| !committed.contains_key(partition)).cloned();

        let mut counts = BTreeMap::new();
        for (partition, log) in collect::logs(&mut self.cluster, without_offset)? {
            let log = log?;
            *counts.entry(partition.topic.to_string()).or_default() += log.end.offset.0 - log.start.offset.0;
        }
        Ok(counts)
    }

    /// Warns of an effect that may cost records, and makes the change ask for approval.
    fn warn(&mut self, code: Code, effect: &str, remedy: &str) {
        self.session.warn(Remark::manual(
            code,
            format!("{}: {effect}", shown_name(&self.subject.name)),
            remedy,
        ));
        self.is_risky = true;
    }

    /// Notes an effect that costs no records. The change then asks for approval too.
    fn note(&mut self, effect: &str) {
        self.session.note(&format!("{}: {effect}", shown_name(&self.subject.name)));
        self.is_risky = true;
    }

    /// Writes or checks the group's two settings. Without topics, both are deleted.
    fn alter(&mut self, mode: Mode) -> Result<(), ClientError> {
        let (topics, bytes) = setting_values(&self.new).unzip();
        let changes = [(PROTECTED_TOPICS, topics.as_deref()), (HOLD_BYTES, bytes.as_deref())];
        settings::alter(&mut self.cluster, (Kind::Group, &self.subject.name), &changes, mode)
    }
}

impl Steps for ProtectionChange {
    fn document(&self, report: &Report) -> Document {
        Document::Protection(GroupProtect::new(
            vec![Protection::new(&self.subject.name, &self.new)],
            report.unattended_undo(),
        ))
    }

    fn clusters(&self) -> Vec<ClusterName> {
        vec![ClusterName::for_kafka(&self.session, &self.cluster, self.subject.cluster_id.as_deref())]
    }

    fn subjects(&self) -> Vec<Subject> {
        if setting_values(&self.old) == setting_values(&self.new) {
            return Vec::new();
        }
        vec![self.subject.clone()]
    }

    fn is_harmless(&self) -> bool {
        !self.is_risky
    }

    fn shortfalls(&self) -> Vec<Error> {
        self.left_out.clone()
    }

    /// Refuses the plan if somebody has changed the protection since, because the write replaces the whole
    /// list of topics.
    fn recheck(&mut self, _: bool) -> Result<(), Error> {
        let present = read(&mut self.cluster, &self.subject.name)?;
        if setting_values(&present) == setting_values(&self.old) {
            return Ok(());
        }
        Err(Error::Failed(
            "somebody else has changed the protection meanwhile; run the command again".to_owned(),
        ))
    }

    /// Saves the group's offsets only if the change may let them expire at once.
    fn capture(&mut self, header: Header) -> Result<Option<Capture>, Error> {
        if !self.may_expire {
            return Ok(None);
        }
        super::capture::whole_group(&self.session, &mut self.cluster, header, &self.subject.name).map(Some)
    }

    fn write(&mut self, _: &mut dyn FnMut(Notice)) {
        self.failure = self.alter(Mode::Write).err();
        self.subject.state = retention::state_after(self.failure.as_ref());
    }

    fn conclude(&mut self, state: State, report: &mut Report) {
        report.errors.extend(self.left_out.drain(..).chain(self.failure.take().map(Error::from)));
        if state != State::Done {
            return;
        }

        // Only the server knows how much the new protection holds.
        match read(&mut self.cluster, &self.subject.name) {
            Ok(hold) => self.new = hold,
            Err(error) => report.errors.push(error),
        }
        if self.new.unread_bytes > self.new.max_bytes && self.new.max_bytes > 0 {
            report.notes.push(format!(
                "the segments that the group has not finished have {}, more than the hold keeps; raise --max-bytes",
                size(self.new.unread_bytes)
            ));
        }
        if self.new.is_disk_low {
            let note = "the server is short of room for holds, on its disk or below milepost.holds.max.bytes";
            report.notes.push(note.to_owned());
        }
    }
}

/// Returns the values of the settings [`PROTECTED_TOPICS`] and [`HOLD_BYTES`], or `None` if the group is not
/// protected.
fn setting_values(hold: &Hold) -> Option<(String, String)> {
    if hold.topics.is_empty() {
        return None;
    }
    let topics: Vec<&str> = hold.topics.keys().map(String::as_str).collect();
    Some((topics.join(","), hold.max_bytes.to_string()))
}

/// Reads the protection of a group. The server's list of holds lacks the default size, and the topics that
/// the user may not describe, so this adds both from the group's settings.
fn read(cluster: &mut Cluster, group: &str) -> Result<Hold, Error> {
    let mut all = settings::describe(cluster, Kind::Group, group)?;
    let mut value = |name: &str| all.remove(name)?.value;
    let topics = value(PROTECTED_TOPICS);
    let max_bytes = value(HOLD_BYTES).and_then(|bytes| bytes.trim().parse().ok());
    let (Some(topics), Some(max_bytes)) = (topics, max_bytes) else {
        return Err(Error::Failed(
            "this cluster cannot protect groups; only a current milepost server can. Raise the offset retention and topic retention, and use \
             auto.offset.reset=earliest"
                .to_owned(),
        ));
    };

    let mut hold = Hold { max_bytes, ..groups::holds(cluster)?.remove(group).unwrap_or_default() };
    for topic in groups::protected_topics(&topics) {
        hold.topics.entry(topic.to_owned()).or_default();
    }
    Ok(hold)
}
