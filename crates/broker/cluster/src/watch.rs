//! The side of a link that watches the owner.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use milepost_engine::{FileSystem as _, RealFileSystem};
use milepost_engine_shared::JournalEnd;
use milepost_shared_store::OBJECT_BYTES_MAX;

use crate::channel::Channel;
use crate::claims::JoinError;
use crate::member::{Member, Run};
use crate::messages::{Beat, Hello, Report, Role};
use crate::{Shared, probe};

/// A server that has been taking over for this long, and for the failover time, is asked through the store,
/// because it may not reach the store.
const TAKEOVER_TIME: Duration = Duration::from_secs(2);
/// How often a closed link is opened again, and the pause in between. A process that ends closes its port a
/// moment after its links.
const ATTEMPTS: usize = 5;
const ATTEMPT_PAUSE: Duration = Duration::from_millis(5);
/// The free space that a successor needs for the journal that it replays, and for the records until its next
/// checkpoint.
const SPACE_BYTES_MIN: u64 = 64 << 20;

/// Why a server is not watched any more.
#[derive(Debug)]
pub(crate) enum End {
    /// It has given the journal up for the first in line, and may have told where it ends.
    HandedOver(Option<JournalEnd>),
    /// It says that it does not own the journal.
    Resigned,
    /// It closed the link, and then its port.
    Dead,
    /// It takes long to take over.
    Slow,
    /// The server or only the network has failed.
    Unreachable(io::Error),
}

/// The watch over one process.
pub(crate) struct Watch<'a> {
    shared: &'a Shared,
    member: &'a Member,
    /// Its last line of successors. `None`: it has neither owned the journal nor taken it over.
    pub(crate) line: Option<Vec<Member>>,
    /// A process with the name of this one that did not answer.
    namesake: Option<Run>,
    probed: Arc<AtomicU64>,
    lacks_space: Arc<AtomicBool>,
    probe: Option<JoinHandle<()>>,
}

impl<'a> Watch<'a> {
    pub(crate) fn new(shared: &'a Shared, member: &'a Member) -> Self {
        Self {
            shared,
            member,
            line: None,
            namesake: None,
            probed: Arc::default(),
            lacks_space: Arc::default(),
            probe: None,
        }
    }

    /// Keeps a link to the watched server as long as that server owns the journal. The server has the time
    /// `grace` to begin its takeover.
    pub(crate) fn run(&mut self, grace: Duration) -> End {
        let expected_until = Instant::now() + grace;
        let mut attempts = 0;
        loop {
            let followed = open(self.shared, self.member, &Hello::Watch(self.shared.me.clone()));
            let error = match followed.and_then(|(channel, beat)| self.follow(channel, beat, expected_until))
            {
                Ok(end) => return end,
                Err(error) => error,
            };
            attempts += 1;
            match error.kind() {
                // Without an earlier link, a firewall may have refused the connection.
                io::ErrorKind::ConnectionRefused if self.line.is_some() => return End::Dead,
                io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe
                    if attempts < ATTEMPTS =>
                {
                    thread::sleep(ATTEMPT_PAUSE);
                }
                _ => return End::Unreachable(error),
            }
        }
    }

    fn follow(&mut self, mut channel: Channel, mut beat: Beat, expected_until: Instant) -> io::Result<End> {
        let slow_from = Instant::now() + TAKEOVER_TIME.max(self.shared.failover_time);
        loop {
            if beat.role != Role::Waiting || beat.is_handing_over {
                self.note(&beat);
            }
            match beat.role {
                Role::Waiting if beat.is_handing_over => {
                    return Ok(End::HandedOver(beat.end.map(|(volume, free)| JournalEnd { volume, free })));
                }
                Role::Waiting if self.line.is_some() || expected_until <= Instant::now() => {
                    return Ok(End::Resigned);
                }
                Role::TakingOver if slow_from < Instant::now() => return Ok(End::Slow),
                _ => {}
            }
            if let Some(number) = beat.probe {
                self.begin_probe(number, beat.probe_bytes.unwrap_or(probe::PROBE_BYTES_MIN))?;
            }
            let (is_warm, probed) =
                (self.shared.state().is_warm.load(Ordering::Relaxed), self.probed.load(Ordering::Acquire));
            let is_leaving = self.shared.state().stands_aside();
            let lacks_space = self.lacks_space.load(Ordering::Relaxed);
            channel.send(&Report { is_warm, is_leaving, probed, lacks_space })?;
            beat = channel.receive()?;
        }
    }

    fn note(&mut self, beat: &Beat) {
        let shared = self.shared;
        let member = self.member;
        if let Err(error) = check_place(shared, member, beat, &mut self.namesake) {
            shared.change(|state| {
                state.expulsion = Some(error.to_string());
                state.is_leaving = true;
            });
        }
        if self.line.as_ref() != Some(&beat.line) {
            let names = beat.line.iter().chain([member]).map(|server| (server.id, server.name.clone()));
            shared.change(|state| state.names.extend(names));
            self.line = Some(beat.line.clone());
        }
        shared.state().note_beat(beat, Instant::now());
        if beat.role == Role::Owner && shared.state().owner.as_ref() != Some(member) {
            tracing::info!("the server {} owns the journal; ready to take over from it", member.name);
            shared.change(|state| {
                state.owner = Some(member.clone());
                state.successor = None;
                state.successors = None;
                state.lost.take_if(|lost| *lost == member.run);
            });
        }
    }

    /// Tests the store on another thread, because the owner expects its reports meanwhile.
    fn begin_probe(&mut self, number: u64, size_bytes: usize) -> io::Result<()> {
        let is_idle = self.probe.as_ref().is_none_or(JoinHandle::is_finished);
        if !is_idle || self.probed.load(Ordering::Relaxed) == number {
            return Ok(());
        }

        let mut store = (self.shared.connect)();
        let probed = Arc::clone(&self.probed);
        let litter = self.shared.litter.clone();
        let identity = Arc::clone(&self.shared.identity);
        let disk = RealFileSystem::new(&self.shared.cache_folder);
        let lacks_space = Arc::clone(&self.lacks_space);
        let probe = move || {
            // The probe also confirms the store's identity, because a successor that is told the end of the
            // journal does not look again.
            let result = identity
                .confirm(&mut *store)
                .and_then(|()| probe::probe_store(&mut *store, &litter, size_bytes.min(OBJECT_BYTES_MAX)));
            match result {
                Ok(()) => {
                    let is_disk_short = disk.free_bytes().is_ok_and(|free| free < SPACE_BYTES_MIN);
                    lacks_space.store(is_disk_short, Ordering::Relaxed);
                    probed.store(number, Ordering::Release);
                }
                Err(failure) => {
                    tracing::debug!("cannot write to the store: {failure}");
                    thread::sleep(probe::PROBE_PAUSE);
                }
            }
        };
        self.probe = Some(thread::Builder::new().name("milepost-probe".into()).spawn(probe)?);
        Ok(())
    }
}

/// Connects to a process, and returns its first beat.
pub(crate) fn open(shared: &Shared, member: &Member, hello: &Hello) -> io::Result<(Channel, Beat)> {
    let mut channel = Channel::connect(&shared.keys, &member.link, shared.silence())?;
    channel.send(hello)?;
    let beat: Beat = channel.receive()?;
    if beat.run != member.run {
        return Err(io::Error::new(io::ErrorKind::ConnectionRefused, "another process has its port"));
    }
    Ok((channel, beat))
}

/// Checks that this server understands and protects the data of the cluster, and that no other process has
/// its name. `silent` is a process with this name that did not answer: the owner lists it for a moment after
/// its end.
pub(crate) fn check_place(
    shared: &Shared,
    owner: &Member,
    beat: &Beat,
    silent: &mut Option<Run>,
) -> Result<(), JoinError> {
    let me = &shared.me;
    if let Some(level) = beat.format_level.filter(|level| *level > me.format_level_max) {
        return Err(JoinError::FormatLevel { level, max: me.format_level_max });
    }
    if let Some(why) = beat.required.objection(me.lacking) {
        return Err(JoinError::Unprotected(why));
    }
    let mut all = [owner].into_iter().chain(&beat.line);
    if let Some(other) = all.find(|other| other.name == me.name && other.run != me.run)
        && silent.replace(other.run) != Some(other.run)
        && open(shared, other, &Hello::Ask).is_ok()
    {
        return Err(JoinError::NameTaken { name: other.name.clone(), host: other.link.host.clone() });
    }
    Ok(())
}
