//! The steps of changes to the members of a group: a pause, and a removal.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use milepost_client::groups::{GroupKind, MemberDescription, describe_one, remove_members};
use milepost_client::guest::{Purpose, STAY_MAX};
use milepost_client::{Cluster, Metadata, Options};
use milepost_kafka_admin::snapshot::Header;
use milepost_kafka_admin::time::write_time;
use milepost_kafka_admin::{Reason, gather, shown_name};

use super::live::{Pause, Running, SavedEnds, in_words, missing_members};
use super::request::Live;
use super::steps::{Capture, Document, Notice, Report, Steps};
use crate::clock;
use crate::documents::member_change::MemberChange;
use crate::documents::plan::ClusterName;
use crate::error::Error;
use crate::log::{Operation, State, Subject};
use crate::pipeline::resolve_group;
use crate::session::Session;

const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// With that interval, this is less than the session timeout of a guest, after which the consumers read again.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);
/// The time for the last requests after a stop.
const FINISH_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct MembersChange {
    session: Session,
    cluster: Cluster,
    subject: Subject,
    members: Vec<MemberDescription>,
    /// `None` for a removal.
    pause: Option<Duration>,
    live: Live,
    /// `None` for a removal, and until the change begins.
    ends: Option<SavedEnds>,
    error: Option<Error>,
}

impl MembersChange {
    fn new(session: &Session, name: &str, pause: Option<Duration>) -> Result<Self, Error> {
        let (session, name) = resolve_group(session, name)?;
        let mut cluster = session.connect()?;
        let cluster_id = cluster.metadata(Some(&[]))?.cluster_id;
        let description = describe_one(&mut cluster, &name)?;
        if !description.exists() {
            return Err(Reason::no_such_group(&name).into());
        }
        if !matches!(description.kind, GroupKind::Classic | GroupKind::Consumer) {
            let (name, kind) = (shown_name(&name), description.kind);
            return Err(Error::Failed(format!(
                "{name}: milepost cannot remove the members of a {kind} group; stop them"
            )));
        }
        let subject = Subject { name, address: None, cluster_id, state: State::Started, lanes: Vec::new() };
        Ok(Self {
            session,
            cluster,
            subject,
            members: description.members,
            pause,
            live: Live::default(),
            ends: None,
            error: None,
        })
    }

    pub(super) fn plan_pause(session: &Session, name: &str, duration: Duration) -> Result<Self, Error> {
        if duration.is_zero() || duration > STAY_MAX {
            return Err(Error::Usage(format!(
                "cannot pause for {}; use more than 0 s, and at most a day",
                in_words(duration)
            )));
        }
        Self::new(session, name, Some(duration))
    }

    pub(super) fn plan_removal(session: &Session, name: &str, ids: &[String]) -> Result<Self, Error> {
        let mut change = Self::new(session, name, None)?;
        let has = |member: &MemberDescription, id: &String| {
            member.member_id == *id || member.instance_id.as_ref() == Some(id)
        };
        if let Some(id) = ids.iter().find(|id| !change.members.iter().any(|member| has(member, id))) {
            return Err(change
                .failed(&format!("the group has no member {id:?}; `milepost group members` lists them")));
        }
        change.members.retain(|member| {
            if ids.is_empty() { member.instance_id.is_some() } else { ids.iter().any(|id| has(member, id)) }
        });
        if change.members.is_empty() {
            return Err(change.failed("the group has no static members; name the ids of others"));
        }
        remove_members(&mut change.cluster, &change.subject.name, &[])?;
        session.note("milepost cannot see whether a member is gone; one that still runs joins again, and its work since the last commit repeats");
        Ok(change)
    }

    fn failed(&self, why: &str) -> Error {
        Error::Failed(format!("{}: {why}", shown_name(&self.subject.name)))
    }

    fn running(&mut self) -> Result<Running, Error> {
        let facts = gather::group(&mut self.cluster, &self.subject.name)?;
        match Running::find(&mut self.cluster, &facts, &BTreeSet::new(), self.live.begin)? {
            None => Err(self.failed("the group has no members to pause; a consumer without membership can only be stopped")),
            Some(Running { protocol: None, .. }) => Err(self.failed("a pause would kill the threads of Kafka Streams; call KafkaStreams.pause(), or stop the application")),
            Some(running) => Ok(running),
        }
    }

    fn keep_paused(&mut self, duration: Duration, mut ends: SavedEnds) -> Result<(), Error> {
        self.pause = Some(Duration::ZERO);
        let before = self.cluster.metadata(None)?;
        let mut running = self.running()?;
        let options = self.cluster.options();
        let quick_options = Options { timeout: CHECK_TIMEOUT.min(options.timeout), ..options.clone() };
        let quick_cluster = Cluster::connect(self.cluster.bootstrap().to_vec(), quick_options)?;
        ends.save([&running].into_iter());

        let pause = Pause::begin(&self.session, &self.cluster, &running, Purpose::Pause)?
            .expect("the group can have a guest");
        self.subject.state = State::Incomplete;
        let mut result = Ok(());
        match pause.settle(&mut self.cluster, &mut running, self.live.missing_members) {
            Err(error) => result = Err(error),
            Ok(missing) => {
                let began = Instant::now();
                let stay = Stay {
                    session: &self.session,
                    cluster: quick_cluster,
                    silence_timeout: self.cluster.options().timeout,
                    pause: &pause,
                    running: &mut running,
                    before: &before,
                    ends: &mut ends,
                };
                match stay.run(duration, missing) {
                    Ok(()) | Err(Error::Stopped) => {}
                    Err(error) => result = Err(error),
                }
                self.pause = Some(began.elapsed());
            }
        }

        self.cluster.finish_within(FINISH_TIMEOUT);
        let result = result.and(pause.pin_new(&mut self.cluster, &mut running, &before));
        drop(pause);
        ends.warn_of_arrivals([&running].into_iter(), Some(&mut self.cluster));
        result
    }

    fn remove(&mut self) -> Result<(), Error> {
        self.subject.state = State::Incomplete;
        let group = &self.subject.name;
        self.session
            .fail(remove_members(&mut self.cluster, group, &self.members)?.into_values().collect())?;
        let now = describe_one(&mut self.cluster, group)?.members;
        match self.members.iter().find(|old| now.iter().any(|one| one.member_id == old.member_id)) {
            Some(member) => {
                Err(self
                    .failed(&format!("{} is a member again, so it still runs; stop it", member.member_id)))
            }
            None => Ok(()),
        }
    }
}

/// The time for which a pause lasts.
struct Stay<'a> {
    session: &'a Session,
    /// It has a short timeout, so that a lost connection shows before the consumers read again.
    cluster: Cluster,
    /// The pause fails after this time without an answer.
    silence_timeout: Duration,
    pause: &'a Pause,
    running: &'a mut Running,
    /// The partitions that existed before the pause.
    before: &'a Metadata,
    ends: &'a mut SavedEnds,
}

impl Stay<'_> {
    /// `missing` names the members that have not come back.
    fn run(mut self, duration: Duration, mut missing: Option<String>) -> Result<(), Error> {
        let end = Instant::now() + duration;
        match &missing {
            None => self.say_paused(duration),
            Some(missing) => self.status(&format!(
                "milepost keeps the partitions for {}, but {missing} has not come back, and may still be working",
                in_words(duration)
            )),
        }

        let mut confirmed = (Instant::now(), clock::now());
        let mut outage = None;
        while let Some(left) = end.checked_duration_since(Instant::now()) {
            self.cluster.pause(left.min(CHECK_INTERVAL))?;
            let since = write_time(confirmed.1);
            match self.check() {
                Ok(are_all_back) => {
                    if outage.take().is_some() {
                        self.status("the cluster answers again, and the pause has held");
                    }
                    if are_all_back && missing.take().is_some() {
                        self.say_paused(end.saturating_duration_since(Instant::now()));
                    }
                    confirmed = (Instant::now(), clock::now());
                }
                Err(Error::Stopped) => return Err(Error::Stopped),
                Err(error) => {
                    if outage.is_none() {
                        self.status(&format!(
                            "cannot confirm the pause; the consumers may be reading since {since}"
                        ));
                    }
                    if !matches!(error, Error::Unreachable(_))
                        || confirmed.0.elapsed() >= self.silence_timeout
                    {
                        return Err(error);
                    }
                    outage = Some(error);
                }
            }
        }
        outage.map_or(Ok(()), Err)
    }

    /// Returns whether all members are back.
    fn check(&mut self) -> Result<bool, Error> {
        let description = self.pause.check(&mut self.cluster)?;
        // Not only at the end, because the command may be killed.
        self.pause.pin_new(&mut self.cluster, self.running, self.before)?;
        self.ends.save([&*self.running].into_iter());
        Ok(missing_members(self.running, &description).is_none())
    }

    fn say_paused(&self, duration: Duration) {
        self.status(&format!(
            "paused for {}; the members still finish the records that they have polled; Ctrl-C ends the pause",
            in_words(duration)
        ));
    }

    fn status(&self, message: &str) {
        self.session.status(&format!("{}: {message}", shown_name(&self.running.group)));
    }
}

impl Steps for MembersChange {
    fn document(&self, _: &Report) -> Document {
        let pause_ms = self.pause.and_then(|pause| pause.as_millis().try_into().ok());
        Document::Members(MemberChange::new(&self.subject.name, self.subject.state, pause_ms, &self.members))
    }

    fn clusters(&self) -> Vec<ClusterName> {
        vec![ClusterName::of_kafka(&self.session, &self.cluster, self.subject.cluster_id.as_deref())]
    }

    fn subjects(&self) -> Vec<Subject> {
        vec![self.subject.clone()]
    }

    fn allow_live(&mut self, live: Live) -> Result<(), Error> {
        self.live = live;
        self.running()?.announce(&self.session, &BTreeSet::new());
        Ok(())
    }

    /// The members stay until `write`, which is the pause itself.
    fn pause(&mut self, operation: &Operation) -> Result<(), Error> {
        if self.pause.is_some() {
            self.ends = Some(SavedEnds::new(&self.session, &mut self.cluster, operation)?);
        }
        Ok(())
    }

    /// A pause looks at the members again, and the coordinator keeps a static member that was replaced since the plan.
    fn recheck(&mut self, _: bool) -> Result<(), Error> {
        Ok(())
    }

    fn capture(&mut self, _: Header) -> Result<Option<Capture>, Error> {
        Ok(None)
    }

    fn write(&mut self, _: &mut dyn FnMut(Notice)) {
        self.subject.state = State::Unchanged;
        let result = match self.pause.zip(self.ends.take()) {
            Some((duration, ends)) => self.keep_paused(duration, ends),
            None => self.remove(),
        };
        match result {
            Ok(()) => self.subject.state = State::Done,
            Err(error) => self.error = Some(error),
        }
    }

    fn conclude(&mut self, _: State, report: &mut Report) {
        report.errors.extend(self.error.take());
    }
}
