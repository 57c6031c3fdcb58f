//! When a server tries to take the journal over.

use std::thread;
use std::time::{Duration, Instant};

use milepost_storage::{AcquireError, Engine};
use milepost_volumes::{Contender, Owner, find_owner};

use crate::claims::JoinError;
use crate::link::{Gone, answers, watch};
use crate::member::{Address, Member};
use crate::warm::{Warm, random};
use crate::{Role, Shared};

/// How much longer each server waits than the one before it in line.
const TURN: Duration = Duration::from_millis(300);
/// The pause before another look at the store, if somebody else was quicker.
const PAUSE: Duration = Duration::from_millis(100);
/// A server that was never reached may be alive behind a wrong name or a firewall, so it gets this time. It doubles after each such takeover,
/// because two servers that cannot reach each other would otherwise take the journal from each other for ever. If nobody listens at its port,
/// it has most likely ended, so the first takeover does not wait.
const UNREACHED_TIME: Duration = Duration::from_secs(10);
const UNREACHED_DOUBLINGS_MAX: u32 = 6;
/// How many servers wait one after the other at most.
const TURNS_MAX: i32 = 5;

pub(crate) fn open_engine(shared: &Shared) -> Result<Engine, AcquireError> {
    shared.state().role = Role::Waiting;
    let warm = Warm::start(shared)?;
    loop {
        let reached = wait_for_turn(shared, &warm)?;
        let contender = Contender {
            node: shared.me.name.clone(),
            about: shared.me.encode().into(),
            attempt: random()
                .map_err(|source| AcquireError::Io { action: "get random numbers".to_owned(), source })?,
        };
        // Others find the opening of the volume before this function returns, and must not take it for that of a dead server.
        shared.state().role = Role::TakingOver;
        let taken = warm.take_over(&contender);
        shared.state().role = if taken.is_ok() { Role::Owner } else { Role::Waiting };
        match taken {
            Ok(engine) => {
                if reached == Reached::No {
                    shared.state().blind_takeovers += 1;
                }
                tracing::info!("took the journal over, with epoch {}", engine.journal.epoch());
                return Ok(engine);
            }
            Err(AcquireError::Owned { owner }) => {
                tracing::info!("the server {owner} took the journal over");
                thread::sleep(PAUSE);
            }
            Err(error) => return Err(error),
        }
    }
}

/// Fails if the owner of the journal is another process with the name of this server. Both would take the journal from each other for ever.
pub(crate) fn refuse_second_process(shared: &Shared) -> Result<(), JoinError> {
    let Some(owner) = find_owner(&mut *(shared.connect)())? else { return Ok(()) };
    match Member::decode(&owner.about) {
        Some(member) if member.name == shared.me.name && answers(shared, &member) => {
            Err(JoinError::NameTaken { name: member.name, host: member.link.host })
        }
        _ => Ok(()),
    }
}

/// Whether this server has reached the owner, if there was one, before it takes over from it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reached {
    Yes,
    No,
}

/// Returns when no other server owns the journal, as far as this one can tell.
fn wait_for_turn(shared: &Shared, warm: &Warm) -> Result<Reached, AcquireError> {
    let mut unreached = None;
    loop {
        let Some(owner) = warm.find_owner()? else { return Ok(Reached::Yes) };
        // An earlier process with the name of this one is dead.
        let Some(member) = Member::decode(&owner.about).filter(|member| member.name != shared.me.name) else {
            return Ok(Reached::Yes);
        };
        let mut is_known = false;
        let gone = watch(shared, &member, || {
            if !std::mem::replace(&mut is_known, true) {
                tracing::info!("the server {} owns the journal; ready to take over from it", member.name);
                let mut state = shared.state();
                state.owner = Some(member.clone());
                state.blind_takeovers = 0;
            }
        });
        shared.state().owner = None;
        if is_known {
            tracing::warn!("the server {} does not answer any more", member.name);
        }
        thread::sleep(delay(shared.me.id, member.id));
        let reached = if is_known || gone == Gone::Certainly { Reached::Yes } else { Reached::No };
        let patience = patience(gone, shared.state().blind_takeovers);
        if reached == Reached::No && !patience.is_zero() {
            let (about, since) = unreached.get_or_insert_with(|| {
                let Address { host, port, .. } = &member.link;
                tracing::warn!(
                    "cannot reach the server {} at {host}, port {port}; check its advertised.listeners and the network",
                    member.name
                );
                (owner.about.clone(), Instant::now())
            });
            if *about != owner.about {
                unreached = None;
                continue;
            }
            if since.elapsed() < patience {
                thread::sleep(TURN);
                continue;
            }
        }
        if gone != Gone::Certainly && is_written_by(warm, &owner)? {
            // Only the line between the two servers is cut.
            continue;
        }
        // A new process with the name of the owner is alive, and has another port for links.
        if warm.find_owner()?.is_none_or(|present| present.about == owner.about) {
            return Ok(reached);
        }
    }
}

/// How long a server that was never reached counts as alive.
pub(crate) fn patience(gone: Gone, blind_takeovers: u32) -> Duration {
    if gone == Gone::Refused && blind_takeovers == 0 {
        return Duration::ZERO;
    }
    UNREACHED_TIME * 2_u32.pow(blind_takeovers.min(UNREACHED_DOUBLINGS_MAX))
}

/// The servers after the owner come one after the other, in the order of their ids.
fn delay(id: i32, owner: i32) -> Duration {
    let place = (id - owner - 1).rem_euclid(TURNS_MAX);
    TURN * place.unsigned_abs()
}

/// Whether the journal grows.
fn is_written_by(warm: &Warm, owner: &Owner) -> Result<bool, AcquireError> {
    let look = || warm.find_owner();
    let grows = |before: &Owner, after: &Owner| {
        after.about == before.about && (after.volume, after.written) > (before.volume, before.written)
    };
    let Some(now) = look()?.filter(|now| grows(owner, now)) else { return Ok(false) };
    thread::sleep(TURN);
    Ok(look()?.is_some_and(|later| grows(&now, &later)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_server_after_the_owner_comes_first() {
        assert_eq!([2, 3, 1].map(|id| delay(id, 1)), [Duration::ZERO, TURN, TURN * 4]);
        assert_eq!(delay(1, 5), Duration::ZERO);
    }
}
