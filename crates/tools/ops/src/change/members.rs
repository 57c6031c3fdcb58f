//! The steps of changes to the members of a group: a pause, and a removal.
//!
//! For a pause, milepost joins the group as a *guest*: a member that keeps all partitions from the consumers.
//! The *ends* are a snapshot of where the logs ended in which the group has no usable offset. Its restore
//! brings back what a pause skips.

use std::collections::BTreeSet;
use std::time::Duration;

use milepost_client::groups::{GroupKind, MemberDescription, describe_one, remove_members};
use milepost_client::guest::{Purpose, STAY_MAX};
use milepost_client::{Cluster, Metadata, Options};
use milepost_kafka_admin::snapshot::Header;
use milepost_kafka_admin::time::write_time;
use milepost_kafka_admin::{Reason, gather, shown_name};
use milepost_model::words::format_duration;

use super::live::{Pause, RunningGroup, SavedEnds};
use super::request::Live;
use super::steps::{Capture, Document, Notice, Report, Steps};
use crate::documents::member_change::MemberChange;
use crate::documents::plan::ClusterName;
use crate::error::Error;
use crate::log::{Operation, State, Subject};
use crate::pipeline::check_groups;
use crate::session::Session;

/// The time between two checks that a pause still holds.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// The timeout of one check. Together with the interval, it is less than the guest's session timeout, after
/// which the consumers read again.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);
/// The time for the last requests after a stop.
const FINISH_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct MembersChange {
    session: Session,
    cluster: Cluster,
    subject: Subject,
    members: Vec<MemberDescription>,
    /// The planned length of the pause, and afterwards its real length; `None` for a removal.
    pause: Option<Duration>,
    live: Live,
    /// The saved ends of the logs without an offset; `None` for a removal, and until the change begins.
    ends: Option<SavedEnds>,
    error: Option<Error>,
}

impl MembersChange {
    /// Reads the group, and refuses one that does not exist or whose members cannot be removed. `pause` is
    /// `None` for a removal.
    fn new(session: &Session, name: &str, pause: Option<Duration>) -> Result<Self, Error> {
        check_groups(session, &[name])?;
        let mut cluster = session.connect()?;
        let cluster_id = cluster.metadata(Some(&[]))?.cluster_id;
        let description = describe_one(&mut cluster, name)?;
        if !description.exists() {
            return Err(Reason::no_such_group(name).into());
        }
        if !matches!(description.kind, GroupKind::Classic | GroupKind::Consumer) {
            let name = shown_name(name);
            let kind = description.kind;
            return Err(Error::Failed(format!(
                "{name}: milepost cannot remove the members of a {kind} group; stop them"
            )));
        }
        let subject = Subject {
            name: name.to_owned(),
            address: None,
            cluster_id,
            state: State::Started,
            lanes: Vec::new(),
        };
        Ok(Self {
            session: session.clone(),
            cluster,
            subject,
            members: description.members,
            pause,
            live: Live::default(),
            ends: None,
            error: None,
        })
    }

    /// Plans to keep the partitions from the consumers of a group for this long.
    pub(super) fn plan_pause(session: &Session, name: &str, duration: Duration) -> Result<Self, Error> {
        if duration.is_zero() || duration > STAY_MAX {
            return Err(Error::Usage(format!(
                "cannot pause for {}; use more than 0s, and at most a day",
                format_duration(duration)
            )));
        }
        Self::new(session, name, Some(duration))
    }

    /// Plans to remove the members with these member ids or instance ids. Without ids, it chooses all static
    /// members.
    pub(super) fn plan_removal(session: &Session, name: &str, ids: &[String]) -> Result<Self, Error> {
        let mut change = Self::new(session, name, None)?;
        let has_id = |member: &MemberDescription, id: &String| {
            member.member_id == *id || member.instance_id.as_ref() == Some(id)
        };
        for id in ids {
            if !change.members.iter().any(|member| has_id(member, id)) {
                let why = format!("the group has no member {id:?}; `milepost group members` lists them");
                return Err(change.failed(&why));
            }
        }

        if ids.is_empty() {
            change.members.retain(|member| member.instance_id.is_some());
        } else {
            change.members.retain(|member| ids.iter().any(|id| has_id(member, id)));
        }
        if change.members.is_empty() {
            return Err(change.failed("the group has no static members; name the ids of others"));
        }

        // The removal of nobody shows whether the cluster would accept the request.
        remove_members(&mut change.cluster, &change.subject.name, &[])?;
        session.note("milepost cannot see whether a member is gone; one that still runs joins again, and its work since the last commit repeats");
        Ok(change)
    }

    fn failed(&self, why: &str) -> Error {
        Error::Failed(format!("{}: {why}", shown_name(&self.subject.name)))
    }

    /// Reads the group as it is now, and refuses it if it cannot be paused.
    fn running(&mut self) -> Result<RunningGroup, Error> {
        let facts = gather::group(&mut self.cluster, &self.subject.name)?;
        let Some(running) = RunningGroup::find(&mut self.cluster, &facts, &BTreeSet::new(), self.live.begin)?
        else {
            let why = "the group has no members to pause; a consumer without membership can only be stopped";
            return Err(self.failed(why));
        };
        if running.protocol.is_none() {
            let why = "a pause would kill the threads of Kafka Streams; call KafkaStreams.pause(), or stop the application";
            return Err(self.failed(why));
        }
        Ok(running)
    }

    /// Pauses the group for this long, or until a signal. `self.pause` gets the time for which the pause has
    /// really lasted.
    fn keep_paused(&mut self, duration: Duration, mut ends: SavedEnds) -> Result<(), Error> {
        self.pause = Some(Duration::ZERO);
        self.running()?.wait_until_stable(&self.session, &mut self.cluster)?;
        let before = self.cluster.metadata(None)?;
        let mut running = self.running()?;
        let options = self.cluster.options();
        let quick_options = Options { timeout: CHECK_TIMEOUT.min(options.timeout), ..options.clone() };
        let quick_cluster = Cluster::connect(self.cluster.bootstrap().to_vec(), quick_options)?;
        ends.save([&running].into_iter());

        let pause = Pause::begin(&self.session, &self.cluster, &running, Purpose::Pause)?
            .expect("the group can have a guest");
        // The guest has begun to remove the members, so a failure from here on has had an effect.
        self.subject.state = State::Incomplete;
        let pause_result = match Pause::settle(
            &mut self.cluster,
            &mut [(&pause, &mut running)],
            self.live.missing_members,
        ) {
            Err(error) => Err(error),
            Ok(()) => {
                let began = self.session.clock.instant();
                let monitor = PauseMonitor {
                    session: &self.session,
                    cluster: quick_cluster,
                    silence_timeout: self.cluster.options().timeout,
                    pause: &pause,
                    running: &mut running,
                    before: &before,
                    ends: &mut ends,
                };
                let result = monitor.run(duration);
                self.pause = Some(self.session.clock.since(began));
                match result {
                    // Ctrl-C is a normal way to end a pause.
                    Err(Error::Stopped) => Ok(()),
                    result => result,
                }
            }
        };

        // The new partitions get their offsets before the guest leaves, even after an error or a signal.
        self.cluster.finish_within(FINISH_TIMEOUT);
        let pin_result = pause.pin_new(&mut self.cluster, &mut running, &before);
        drop(pause);
        ends.warn_of_arrivals([&running].into_iter(), Some(&mut self.cluster));
        pause_result.and(pin_result)
    }

    /// Removes the chosen members, and fails if one of them is back at once.
    fn remove(&mut self) -> Result<(), Error> {
        // Even a request that fails may have removed some members.
        self.subject.state = State::Incomplete;
        let group = &self.subject.name;
        let errors = remove_members(&mut self.cluster, group, &self.members)?;
        self.session.fail(errors.into_values().collect())?;

        let present = describe_one(&mut self.cluster, group)?.members;
        for removed in &self.members {
            if present.iter().any(|member| member.member_id == removed.member_id) {
                let why = format!("{} is a member again, so it still runs; stop it", removed.member_id);
                return Err(self.failed(&why));
            }
        }
        Ok(())
    }
}

/// Checks regularly that a pause holds, and tells the user when that changes.
struct PauseMonitor<'a> {
    session: &'a Session,
    /// A connection with a short timeout, so that its loss shows before the consumers read again.
    cluster: Cluster,
    /// The pause fails after this time without an answer.
    silence_timeout: Duration,
    pause: &'a Pause,
    running: &'a mut RunningGroup,
    /// The partitions that existed before the pause.
    before: &'a Metadata,
    ends: &'a mut SavedEnds,
}

impl PauseMonitor<'_> {
    /// Checks the pause until `duration` is over.
    ///
    /// It outlasts a cluster that does not answer for a while, but fails if the pause ends during such an
    /// outage.
    fn run(mut self, duration: Duration) -> Result<(), Error> {
        let end = self.session.clock.instant() + duration;
        self.status(&format!(
            "paused for {}; the members still finish the records that they have polled; Ctrl-C ends the pause",
            format_duration(duration)
        ));

        // The last good check is kept on two clocks: one for the timeout, and one for the message.
        let mut confirmed_instant = self.session.clock.instant();
        let mut confirmed_time = self.session.clock.now();
        let mut outage = None;
        while self.session.clock.instant() < end {
            let left = end.saturating_duration_since(self.session.clock.instant());
            self.cluster.pause(left.min(CHECK_INTERVAL))?;
            match self.check() {
                Ok(()) => {
                    if outage.is_some() {
                        outage = None;
                        self.status("the cluster answers again, and the pause has held");
                    }
                    confirmed_instant = self.session.clock.instant();
                    confirmed_time = self.session.clock.now();
                }
                Err(Error::Stopped) => return Err(Error::Stopped),
                Err(error) => {
                    if outage.is_none() {
                        let since = write_time(confirmed_time);
                        self.status(&format!(
                            "cannot confirm the pause; the consumers may be reading since {since}"
                        ));
                    }
                    let may_recover = matches!(error, Error::Unreachable(_))
                        && self.session.clock.since(confirmed_instant) < self.silence_timeout;
                    if !may_recover {
                        return Err(error);
                    }
                    outage = Some(error);
                }
            }
        }

        match outage {
            Some(error) => Err(error),
            None => Ok(()),
        }
    }

    /// Checks that the pause holds, and protects partitions that the group has gained.
    fn check(&mut self) -> Result<(), Error> {
        self.pause.check(&mut self.cluster)?;
        // This happens at each check and not only at the end, because the command may be killed.
        self.pause.pin_new(&mut self.cluster, self.running, self.before)?;
        self.ends.save([&*self.running].into_iter());
        Ok(())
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
        vec![ClusterName::for_kafka(&self.session, &self.cluster, self.subject.cluster_id.as_deref())]
    }

    fn subjects(&self) -> Vec<Subject> {
        vec![self.subject.clone()]
    }

    fn allow_live(&mut self, live: Live) -> Result<(), Error> {
        self.live = live;
        self.running()?.announce(&self.session);
        self.live = live.after_plan();
        Ok(())
    }

    /// Only prepares the snapshot of the ends. The members stay until `write`, because here the pause is the
    /// change itself.
    fn pause(&mut self, operation: &Operation) -> Result<(), Error> {
        if self.pause.is_some() {
            self.ends = Some(SavedEnds::new(&self.session, &mut self.cluster, operation)?);
        }
        Ok(())
    }

    /// There is nothing to check again. A pause reads the members anew, and the coordinator does not remove a
    /// static member that was replaced since the plan.
    fn recheck(&mut self, _: bool) -> Result<(), Error> {
        Ok(())
    }

    fn capture(&mut self, _: Header) -> Result<Option<Capture>, Error> {
        Ok(None)
    }

    fn write(&mut self, _: &mut dyn FnMut(Notice)) {
        self.subject.state = State::Unchanged;
        let result = match (self.pause, self.ends.take()) {
            (Some(duration), Some(ends)) => self.keep_paused(duration, ends),
            _ => self.remove(),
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
