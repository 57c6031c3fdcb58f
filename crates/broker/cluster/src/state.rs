//! The knowledge of one server about its cluster. No I/O.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use milepost_engine_shared::{JournalEnd, Progress};

use crate::member::{Member, Run};
use crate::messages::{Beat, Report, Role};
use crate::protection::Checks;

/// A server that is ready to take over from this one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Standby {
    /// The server.
    pub member: Member,
    /// Whether it has a copy of nearly everything.
    pub is_warm: bool,
    /// Whether it has written to the store since [`Cluster::begin_probe`](crate::Cluster::begin_probe).
    pub reaches_store: bool,
    /// Whether it found the disk of its cache nearly full then.
    pub lacks_space: bool,
}

/// How the journal came to this server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Cause {
    /// The store was new, or this process has not seen an owner.
    #[default]
    Start,
    /// The owner asked for it.
    HandOver,
    /// The owner ended or stopped answering.
    Failure,
}

/// The cluster as one server sees it.
#[derive(Clone, Debug, Default)]
pub struct View {
    /// The owner of the journal, if it is another server that answers.
    pub owner: Option<Member>,
    /// The other server that is taking over in a hand-over.
    pub successor: Option<Member>,
    /// The last owner that ended or became unreachable. It will answer no forwarded request.
    pub lost: Option<Run>,
    /// The servers that are ready to take over from this one, in the order in which they do.
    pub standbys: Vec<Standby>,
    /// The names of all servers that ever joined, by their ids.
    pub names: BTreeMap<i32, String>,
    /// Whether the store is a database whose commits wait for a standby; `None` for object storage.
    pub store_has_standby: Option<bool>,
    /// The cause of this server's last takeover.
    pub cause: Cause,
    /// The name of the server that it took over from.
    pub predecessor: Option<String>,
    /// Why this server must end, for people.
    pub expulsion: Option<String>,
}

impl View {
    /// The server to which this one opens channels for its clients.
    #[must_use]
    pub fn destination(&self) -> Option<&Member> {
        self.owner.as_ref().or(self.successor.as_ref())
    }
}

/// A time in which this server has heard of no owner for longer than a failover takes.
#[derive(Clone, Debug)]
pub struct Outage {
    /// How long it has lasted.
    pub duration: Duration,
    /// The last error of the store, if that fails.
    pub store_error: Option<String>,
}

#[derive(Default)]
pub(crate) struct State {
    pub(crate) role: Role,
    pub(crate) owner: Option<Member>,
    pub(crate) successor: Option<Member>,
    pub(crate) lost: Option<Run>,
    /// When this server last heard from an owner, or was the owner. At first it is the time of its start.
    pub(crate) owner_seen_at: Option<Instant>,
    /// The error of the store that delays the takeover of the watched server.
    pub(crate) successor_store_error: Option<String>,
    /// The links to this server, oldest first.
    pub(crate) links: BTreeMap<u64, (Member, Report)>,
    pub(crate) names: BTreeMap<i32, String>,
    pub(crate) cause: Cause,
    pub(crate) predecessor: Option<String>,
    /// The line at a hand-over, until a server takes over.
    pub(crate) successors: Option<Vec<Member>>,
    /// The same line, until this server takes over again.
    pub(crate) handed_to: Option<Vec<Member>>,
    /// The end of the journal at the last hand-over of this server.
    pub(crate) handed_at: Option<JournalEnd>,
    /// The progress of this server's last ownership.
    pub(crate) progress: Progress,
    pub(crate) format_level: Option<i16>,
    /// The checks of clients that a successor of this server must make.
    pub(crate) required: Checks,
    /// The number of tests of the store that this server has asked for.
    pub(crate) probes: u64,
    /// The size of the test that runs.
    pub(crate) probe_bytes: Option<usize>,
    pub(crate) store_has_standby: Option<bool>,
    pub(crate) is_leaving: bool,
    /// Whether the event loop hangs.
    pub(crate) is_stuck: bool,
    pub(crate) expulsion: Option<String>,
    /// The newest folder with copies that this process created.
    pub(crate) cache: Option<PathBuf>,
    /// Whether the copies in it are complete.
    pub(crate) is_warm: Arc<AtomicBool>,
}

impl State {
    pub(crate) fn lose_owner(&mut self) {
        self.successor = None;
        self.successor_store_error = None;
        self.lost = self.owner.take().map(|owner| owner.run).or(self.lost);
    }

    pub(crate) fn set_role(&mut self, role: Role, now: Instant) {
        if self.role == Role::Owner {
            self.owner_seen_at = Some(now);
        }
        self.role = role;
    }

    /// Notes a beat of the watched server.
    pub(crate) fn note_beat(&mut self, beat: &Beat, now: Instant) {
        if beat.role == Role::Owner {
            self.owner_seen_at = Some(now);
        }
        self.successor_store_error.clone_from(&beat.store_error);
    }

    /// The role that other servers are told. A server that answers no client claims nothing.
    pub(crate) fn claimed_role(&self) -> Role {
        if self.is_stuck { Role::Waiting } else { self.role }
    }

    /// Whether this server must leave the journal to others.
    pub(crate) fn stands_aside(&self) -> bool {
        self.is_leaving || self.is_stuck
    }

    pub(crate) fn note_report(&mut self, link: u64, member: &Member, report: Report) {
        self.names.insert(member.id, member.name.clone());
        self.links.insert(link, (member.clone(), report));
    }

    /// Warm servers come first, then the ids after that of the owner. Of two links with one name, the older
    /// one counts.
    pub(crate) fn standbys(&self, me: &Member) -> Vec<Standby> {
        let mut line: Vec<Standby> = Vec::new();
        for (member, report) in self.links.values().filter(|(_, report)| !report.is_leaving) {
            let is_new =
                member.name != me.name && line.iter().all(|standby| standby.member.name != member.name);
            let is_fit = self.required.objection(member.lacking).is_none();
            if is_new && is_fit && self.format_level.is_none_or(|level| level <= member.format_level_max) {
                let reaches_store = self.probe_bytes.is_some() && report.probed == self.probes;
                let lacks_space = reaches_store && report.lacks_space;
                line.push(Standby {
                    member: member.clone(),
                    is_warm: report.is_warm,
                    reaches_store,
                    lacks_space,
                });
            }
        }
        line.sort_by_key(|standby| (!standby.is_warm, standby.member.id < me.id, standby.member.id));
        line
    }

    pub(crate) fn line(&self, me: &Member) -> Vec<Member> {
        self.standbys(me).into_iter().map(|standby| standby.member).collect()
    }

    pub(crate) fn beat(&self, me: &Member) -> Beat {
        Beat {
            run: me.run,
            role: self.claimed_role(),
            line: self.successors.clone().unwrap_or_else(|| self.line(me)),
            is_handing_over: self.successors.is_some(),
            end: self.handed_to.as_ref().and(self.handed_at).map(|end| (end.volume, end.free)),
            format_level: self.format_level,
            required: self.required,
            probe: self.probe_bytes.is_some().then_some(self.probes),
            probe_bytes: self.probe_bytes,
            store_error: None,
        }
    }

    /// The beat for a link whose last beat had the role `told`. A slow link may ask only after the successor
    /// has taken over, and must not take the hand-over for a failure.
    pub(crate) fn beat_after(&self, told: Role, me: &Member) -> Beat {
        let beat = self.beat(me);
        match &self.handed_to {
            Some(line) if told != Role::Waiting => Beat { line: line.clone(), is_handing_over: true, ..beat },
            _ => beat,
        }
    }

    pub(crate) fn view(&self, me: &Member) -> View {
        View {
            owner: self.owner.clone(),
            successor: self.successor.clone(),
            lost: self.lost,
            standbys: self.standbys(me),
            names: self.names.clone(),
            store_has_standby: self.store_has_standby,
            cause: self.cause,
            predecessor: self.predecessor.clone(),
            expulsion: self.expulsion.clone(),
        }
    }
}
