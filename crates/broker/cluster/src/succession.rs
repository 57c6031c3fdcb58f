//! When a server tries to take the journal over.
//!
//! When the owner is gone, each server watches those before it in the owner's last line, one after the other.
//! It takes over if none of them does, and if the store still names a process that is gone.

use std::thread;
use std::time::Duration;

use milepost_engine::{AcquireError, Engine};
use milepost_engine_shared::{Contender, JournalEnd, find_owner};

use crate::claims::JoinError;
use crate::member::{Address, Member, Run};
use crate::messages::{Hello, Role};
use crate::state::{Cause, State};
use crate::warm::{Warm, random};
use crate::watch::{self, End, Watch};
use crate::{Shared, identity, probe};

/// The pause before another attempt to reach the store, or an owner that lives.
const PAUSE: Duration = Duration::from_millis(200);

pub(crate) fn open_engine(shared: &Shared) -> Result<Engine, AcquireError> {
    shared.set_role(Role::Waiting);
    let ahead = shared.state().successors.clone().unwrap_or_default();
    let mut turn = Turn {
        shared,
        ahead,
        gone: Vec::new(),
        cause: Cause::Start,
        unreachable: None,
        told: None,
        tried: None,
    };
    if shared.state().is_leaving {
        // A server that leaves needs no copies, and their download would slow the store while clients wait
        // for the successor.
        turn.watch_those_ahead();
    }
    let warm = Warm::start(shared)?;
    loop {
        let taken = turn.wait(&warm).and_then(|told| warm.take_over(&contender(shared)?, told));
        shared.set_role(if taken.is_ok() { Role::Owner } else { Role::Waiting });
        match taken {
            Ok((engine, progress)) => {
                shared.state().progress = progress;
                shared.identity.note_takeover(engine.journal.epoch());
                tracing::info!("took the journal over, with epoch {}", engine.journal.epoch());
                return Ok(engine);
            }
            Err(AcquireError::Owned { owner }) => tracing::info!("the server {owner} took the journal over"),
            Err(error) => return Err(error),
        }
        turn.gone.clear();
    }
}

fn contender(shared: &Shared) -> Result<Contender, AcquireError> {
    let failed = |source| AcquireError::Io { action: "get random numbers".to_owned(), source };
    let attempt = random().map_err(failed)?;
    Ok(Contender { node: shared.me.name.clone(), about: shared.me.encode().into(), attempt })
}

/// Asks the owner, if one answers, whether this server may join.
pub(crate) fn check_place(shared: &Shared) -> Result<(), JoinError> {
    let owner = find_owner(&mut *(shared.connect)())?;
    let Some(owner) = owner.and_then(|owner| Member::decode(&owner.about)) else { return Ok(()) };
    // Each later beat is checked too.
    let Ok((_, beat)) = watch::open(shared, &owner, &Hello::Ask) else { return Ok(()) };
    watch::check_place(shared, &owner, &beat, &mut None)
}

/// Why a server is watched.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Claim {
    /// The store names it as the owner.
    Named,
    /// It should take over before this one.
    Ahead,
}

/// The wait of this server for its turn.
struct Turn<'s> {
    shared: &'s Shared,
    /// The servers that should take over before this one.
    ahead: Vec<Member>,
    /// The processes that have turned out not to own the journal, since the last one that did.
    gone: Vec<Run>,
    cause: Cause,
    /// The owner that lives although the last link to it failed.
    unreachable: Option<Run>,
    /// The name of the owner that has just handed over to this server, and the end of its journal.
    told: Option<(String, JournalEnd)>,
    /// The last such end that this server has tried. After a failure there, it asks the store.
    tried: Option<JournalEnd>,
}

impl Turn<'_> {
    /// Returns when no other server owns the journal, as far as this one can tell. Returns its end if the
    /// owner has told it.
    fn wait(&mut self, warm: &Warm) -> Result<Option<JournalEnd>, AcquireError> {
        let shared = self.shared;
        loop {
            self.watch_those_ahead();
            let stands_aside = shared.state().stands_aside();
            if let Some((predecessor, end)) = self.told.take()
                && !stands_aside
                && self.tried.replace(end) != Some(end)
            {
                self.begin_takeover(Some(predecessor));
                return Ok(Some(end));
            }
            if !self.gone.is_empty() && !stands_aside {
                // The servers behind this one wait for it from now on.
                shared.set_role(Role::TakingOver);
            }
            let owner = match identity::find_owner(shared, || warm.find_owner()) {
                Err(error @ AcquireError::Io { .. }) => {
                    tracing::warn!("cannot find the owner of the journal: {error}");
                    thread::sleep(PAUSE);
                    continue;
                }
                owner => owner?,
            };
            let member = owner.as_ref().and_then(|owner| Member::decode(&owner.about));
            match member.filter(|owner| owner.run != shared.me.run && !self.gone.contains(&owner.run)) {
                Some(member) => {
                    shared.set_role(Role::Waiting);
                    self.watch(&member, Claim::Named);
                }
                None if stands_aside => thread::sleep(PAUSE),
                None => {
                    self.begin_takeover(owner.map(|owner| owner.node));
                    return Ok(None);
                }
            }
        }
    }

    fn begin_takeover(&self, predecessor: Option<String>) {
        self.shared.change(|state| {
            state.cause = self.cause;
            state.predecessor = predecessor;
        });
        self.shared.set_role(Role::TakingOver);
    }

    fn watch_those_ahead(&mut self) {
        while !self.ahead.is_empty() {
            let next = self.ahead.remove(0);
            self.watch(&next, Claim::Ahead);
        }
    }

    /// Watches a server until it is gone, or until the store must say who the owner is.
    fn watch(&mut self, member: &Member, claim: Claim) {
        let shared = self.shared;
        let mut watch = Watch::new(shared, member);
        let grace = if claim == Claim::Ahead { shared.failover_time } else { Duration::ZERO };
        let end = loop {
            let end = watch.run(grace);
            let may_own = claim == Claim::Named || watch.line.is_some();
            if !may_own || !matches!(end, End::Slow | End::Unreachable(_)) {
                break end;
            }
            let timeout = shared.failover_time - shared.silence();
            match probe::is_answered(&shared.connect, &shared.litter, member.run, timeout) {
                Ok(false) => break end,
                Ok(true) => return self.note_alive(member, &watch, &end),
                // Nobody can take over without the store, and the link may work again.
                Err(failure) => tracing::debug!("cannot ask whether {} lives: {failure}", member.name),
            }
        };

        let is_planned = matches!(end, End::HandedOver(_));
        if let End::HandedOver(journal_end) = end {
            let first_in_line = watch.line.as_ref().and_then(|line| line.first());
            let other_successor = first_in_line.filter(|first| first.run != shared.me.run);
            // The end of the journal that the owner has named is of use only to the server that takes over
            // next.
            self.told = match other_successor {
                Some(_) => None,
                None => journal_end.map(|end| (member.name.clone(), end)),
            };
            shared.change(|state| {
                state.owner = None;
                state.successor = other_successor.cloned();
            });
        } else {
            shared.change(State::lose_owner);
        }
        if let Some(line) = watch.line {
            if !is_planned {
                tracing::warn!("the server {} does not answer as the owner any more", member.name);
            }
            self.cause = if is_planned { Cause::HandOver } else { Cause::Failure };
            self.ahead = line.into_iter().take_while(|standby| standby.run != shared.me.run).collect();
            self.gone.clear();
        }
        self.gone.push(member.run);
    }

    /// A server has answered through the store.
    fn note_alive(&mut self, member: &Member, watch: &Watch<'_>, end: &End) {
        self.ahead.clear();
        self.gone.clear();
        self.cause = Cause::Failure;
        // After one late beat, forwarded connections stay.
        let (End::Unreachable(why), None) = (end, &watch.line) else { return self.unreachable = None };
        self.shared.change(State::lose_owner);
        if self.unreachable.replace(member.run) != Some(member.run) {
            let Address { host, port, .. } = &member.link;
            tracing::warn!(
                "the server {} owns the journal, but this one cannot reach it at {host}, port {port}: {why}; check its \
                 advertised.listeners and the network",
                member.name
            );
        }
        thread::sleep(PAUSE);
    }
}
