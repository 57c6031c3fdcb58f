//! Takes the journal over: seals the volume of the present owner, finds out what it wrote, and opens the next volume.
//!
//! Until the opening exists, the server owns nothing. It must acknowledge, answer and delete nothing.

use std::ops::Range;

use milepost_storage::{AcquireError, FoundRound, RecoveredRound, RoundNumber};
use milepost_store::Store;

use crate::keys::{self, ObjectRef};
use crate::object::{Body, Object};
use crate::requests::{Outcome, Requests};
use crate::{Contender, ROUNDS_IN_FLIGHT_MAX, VolumeSettings};

/// After this many rounds that a live owner wrote before the seal, the server seals a place further ahead, which the owner cannot pass.
const RACES_MAX: u64 = 4;
/// How far ahead that is.
const AHEAD: u64 = 64;

/// A closed volume with rounds that may be deleted one day.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ClosedVolume {
    pub(crate) volume: u64,
    /// The number of its first round.
    pub(crate) first_round: RoundNumber,
    /// How many rounds it has.
    pub(crate) rounds: u64,
}

/// What a server knows when it has taken the journal over.
pub(crate) struct Taken {
    /// Its first volume.
    pub(crate) volume: u64,
    pub(crate) epoch: u32,
    /// The number of the next round.
    pub(crate) next_round: RoundNumber,
    pub(crate) checkpoint: Option<ObjectRef>,
    pub(crate) trimmed_below: RoundNumber,
    /// The first round in `rounds`, or the next round if there is none.
    pub(crate) begins_at: RoundNumber,
    pub(crate) rounds: Vec<FoundRound>,
    /// The volumes of these rounds, oldest first.
    pub(crate) closed: Vec<ClosedVolume>,
}

/// Where a volume ends.
#[derive(Clone)]
pub(crate) enum End {
    /// Nobody has closed it. The number is the first free one.
    Open { free: u64 },
    /// The number of objects before the seal, and the server that created the seal.
    Closed { objects: u64, node: String, about: bytes::Bytes },
}

/// The end of the journal at some moment. It only says where a takeover begins to try.
#[derive(Clone)]
pub(crate) struct Head {
    /// The newest volume.
    pub(crate) volume: u64,
    pub(crate) end: End,
}

impl Head {
    /// The number of objects in the volume.
    pub(crate) fn written(&self) -> u64 {
        match self.end {
            End::Open { free } => free,
            End::Closed { objects, .. } => objects + 1,
        }
    }
}

/// The place of an owner's next round. All places before it have durable objects of that owner, so it is as good as a look at the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JournalEnd {
    /// The number of the volume.
    pub volume: u64,
    /// The number of the place in it.
    pub free: u64,
}

/// The last volume before the one that is opened, which may have no object but its seal.
pub(crate) struct Sealed {
    pub(crate) volume: u64,
    /// The number of its objects before the seal.
    pub(crate) objects: u64,
}

/// Takes the journal over. `head` is `None` in a new store.
pub(crate) fn take_over(
    store: &mut dyn Store,
    head: Option<Head>,
    contender: &Contender,
    settings: &VolumeSettings,
) -> Result<Taken, AcquireError> {
    let mut requests = Requests(store);
    let Some(head) = head else { return found_journal(&mut requests, contender) };
    let sealed = requests.seal(&head, contender, settings);
    let sealed = sealed.map_err(|error| requests.unless_late(head.volume, error))?;
    let taken = requests.load(&sealed).map_err(|error| requests.unless_late(sealed.volume, error))?;
    requests.open(contender, taken)
}

/// Explains why something is missing that the new owner of `volume` needs.
pub(crate) fn unless_late(store: &mut dyn Store, volume: u64, error: AcquireError) -> AcquireError {
    Requests(store).unless_late(volume, error)
}

/// Opens the first volume of a new store.
fn found_journal(requests: &mut Requests<'_>, contender: &Contender) -> Result<Taken, AcquireError> {
    let first = RoundNumber(1);
    let taken = Taken {
        volume: 1,
        epoch: 1,
        next_round: first,
        checkpoint: None,
        trimmed_below: first,
        begins_at: first,
        rounds: Vec::new(),
        closed: Vec::new(),
    };
    requests.open(contender, taken)
}

impl Requests<'_> {
    /// If this server slept since `volume` was the newest, others have opened later ones and deleted what it looks for. Then nothing is
    /// damaged.
    fn unless_late(&mut self, volume: u64, error: AcquireError) -> AcquireError {
        if !matches!(error, AcquireError::Corrupt { .. }) {
            return error;
        }
        match self.newest_volume() {
            Ok(Some(newest)) if newest > volume => {
                AcquireError::Owned { owner: "that was quicker".to_owned() }
            }
            Ok(_) => error,
            Err(unknown) => unknown,
        }
    }

    /// Finds the end of the journal with listings. `None` in a new store.
    pub(crate) fn find_head(&mut self) -> Result<Option<Head>, AcquireError> {
        loop {
            let Some(volume) = self.newest_volume()? else { return Ok(None) };
            match self.end(volume).map_err(|error| self.unless_late(volume, error)) {
                // There are newer volumes since.
                Err(AcquireError::Owned { .. }) => {}
                end => return Ok(Some(Head { volume, end: end? })),
            }
        }
    }

    /// The server that closed the newest volume, or else the one that opened it.
    pub(crate) fn owner(&mut self, head: Head) -> Result<Owner, AcquireError> {
        let (volume, written) = (head.volume, head.written());
        let first = keys::object(volume, 0);
        let (node, about) = match head.end {
            End::Closed { node, about, .. } => (node, about),
            End::Open { .. } => match self.get(&first)?.body {
                Body::Opening { node, about } | Body::Seal { node, about } => (node, about),
                Body::Round(_) => return Err(self.corrupt(&first, "a volume begins with a round")),
            },
        };
        Ok(Owner { node, about, volume, written })
    }

    /// Closes the newest volume, so that its owner can write no further round.
    fn seal(
        &mut self,
        head: &Head,
        contender: &Contender,
        _settings: &VolumeSettings,
    ) -> Result<Sealed, AcquireError> {
        let newest = head.volume;
        let (volume, mut number) = match head.end {
            End::Open { free } => (newest, free),
            // The server that closed it has not opened the next one.
            End::Closed { .. } => (newest + 1, 0),
        };
        #[cfg(test)]
        if _settings.has_bug(crate::Bug::SealedBehindLast) && volume == newest {
            number = self.last_number(newest)?.map_or(0, |last| last + 1);
        }
        let seal = seal_of(contender);
        let first = number;
        loop {
            if number - first == RACES_MAX {
                self.create(&keys::object(volume, number + AHEAD), &seal)?;
            }
            match self.create(&keys::object(volume, number), &seal)? {
                Outcome::Created => return Ok(Sealed { volume, objects: number }),
                Outcome::Taken(Object { body: Body::Round(_), .. }) => number += 1,
                // Another server was quicker, or has just opened its volume.
                Outcome::Taken(Object {
                    body: Body::Seal { node, .. } | Body::Opening { node, .. }, ..
                }) => {
                    return Err(AcquireError::Owned { owner: node });
                }
            }
        }
    }

    /// Reads everything that the next owner needs.
    pub(crate) fn load(&mut self, sealed: &Sealed) -> Result<Taken, AcquireError> {
        let &Sealed { mut volume, mut objects } = sealed;
        while objects == 0 {
            // Nobody has opened this volume. The one before is closed, and nobody has deleted anything in it.
            volume -= 1;
            objects = match self.end(volume)? {
                End::Closed { objects, .. } => objects,
                End::Open { .. } => return Err(self.corrupt(&keys::volume(volume), "the volume has no seal")),
            };
        }
        let last = self.get(&keys::object(volume, objects - 1))?;
        let next_round = last.next_round();
        let (mut closed, mut end) = (Vec::new(), next_round);
        loop {
            let opening = self.get(&keys::object(volume, 0))?;
            if matches!(opening.body, Body::Opening { .. }) {
                let first_round = opening.round;
                let rounds = end.0.checked_sub(first_round.0).ok_or_else(|| {
                    self.corrupt(&keys::object(volume, 0), "it begins behind the volume after it")
                })?;
                closed.push(ClosedVolume { volume, first_round, rounds });
                end = first_round;
            }
            if end <= last.trimmed_below || volume == 1 {
                break;
            }
            volume -= 1;
        }
        closed.reverse();
        let begins_at = last.trimmed_below.max(end).min(next_round);
        Ok(Taken {
            volume: sealed.volume + 1,
            epoch: last.epoch + 1,
            next_round,
            checkpoint: last.checkpoint,
            trimmed_below: last.trimmed_below,
            begins_at,
            rounds: self.read_rounds(&closed, begins_at..next_round)?,
            closed,
        })
    }

    /// Where a volume ends in which nothing was deleted. The lowest seal counts: rounds that were in flight may have arrived behind it.
    fn end(&mut self, volume: u64) -> Result<End, AcquireError> {
        let free = self.first_free(volume)?;
        let from = free.saturating_sub(ROUNDS_IN_FLIGHT_MAX as u64 + 1);
        let keys: Vec<_> = (from..free).map(|number| keys::object(volume, number)).collect();
        let last = self.get_all(&keys)?;
        let seal = (from..).zip(last).find_map(|(objects, object)| match object.body {
            Body::Seal { node, about } => Some(End::Closed { objects, node, about }),
            _ => None,
        });
        Ok(seal.unwrap_or(End::Open { free }))
    }

    fn read_rounds(
        &mut self,
        closed: &[ClosedVolume],
        wanted: Range<RoundNumber>,
    ) -> Result<Vec<FoundRound>, AcquireError> {
        let rounds = closed.iter().flat_map(|volume| {
            let numbers = (1..=volume.rounds).map(|number| (volume.first_round.0 + number - 1, number));
            numbers.map(|(round, number)| (RoundNumber(round), keys::object(volume.volume, number)))
        });
        let (numbers, keys): (Vec<_>, Vec<_>) = rounds.filter(|(round, _)| wanted.contains(round)).unzip();
        let objects = self.get_all(&keys)?;
        let found =
            numbers.into_iter().zip(keys).zip(objects).map(|((number, key), object)| match object.body {
                Body::Round(entries) if object.round == number => {
                    Ok(FoundRound::Intact(RecoveredRound { number, epoch: object.epoch, entries }))
                }
                _ => Err(self.corrupt(&key, "it is not the expected round")),
            });
        found.collect()
    }

    /// Opens the next volume, which makes the server the owner.
    fn open(&mut self, contender: &Contender, taken: Taken) -> Result<Taken, AcquireError> {
        let opening = opening_of(contender, &taken);
        match self.create(&keys::object(taken.volume, 0), &opening)? {
            Outcome::Created => Ok(taken),
            // This server slept since it sealed the volume before.
            Outcome::Taken(Object { body: Body::Seal { node, .. } | Body::Opening { node, .. }, .. }) => {
                Err(AcquireError::Owned { owner: node })
            }
            Outcome::Taken(_) => {
                Err(self.corrupt(&keys::object(taken.volume, 0), "a volume begins with a round"))
            }
        }
    }
}

fn opening_of(contender: &Contender, taken: &Taken) -> Object {
    Object {
        attempt: contender.attempt,
        epoch: taken.epoch,
        round: taken.next_round,
        trimmed_below: taken.trimmed_below,
        checkpoint: taken.checkpoint,
        body: Body::Opening { node: contender.node.clone(), about: contender.about.clone() },
    }
}

/// Nobody reads anything but its body.
fn seal_of(contender: &Contender) -> Object {
    Object {
        attempt: contender.attempt,
        epoch: 0,
        round: RoundNumber(0),
        trimmed_below: RoundNumber(0),
        checkpoint: None,
        body: Body::Seal { node: contender.node.clone(), about: contender.about.clone() },
    }
}

/// The server that owns the journal, or is taking it over.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Owner {
    /// Its name.
    pub node: String,
    /// What it said about itself; see [`Contender::about`].
    pub about: bytes::Bytes,
    /// The number of the newest volume.
    pub volume: u64,
    /// The number of objects in the volume. If this grows, the owner is alive.
    pub written: u64,
}

/// Finds out which server owns the journal or is taking it over: the one that opened or closed the newest volume. `None` in a new store.
///
/// # Errors
/// [`AcquireError::Io`] while the store does not answer, [`AcquireError::Corrupt`].
pub fn find_owner(store: &mut dyn Store) -> Result<Option<Owner>, AcquireError> {
    let mut requests = Requests(store);
    requests.find_head()?.map(|head| requests.owner(head)).transpose()
}

#[cfg(test)]
mod tests {
    use milepost_store::{SimulatedStore, StoreFaults};

    use super::*;

    #[test]
    fn a_server_that_still_reads_what_the_owner_wrote_counts_as_the_owner() {
        let store = SimulatedStore::new(1, StoreFaults::default());
        let user = &mut *store.connect();
        let settings = VolumeSettings::default();
        assert!(find_owner(user).unwrap().is_none());
        for (attempt, node) in (1..).zip(["a", "b", "c"]) {
            let contender =
                Contender { node: node.to_owned(), about: format!("host {node}").into(), attempt };
            if node == "a" {
                take_over(user, None, &contender, &settings).unwrap();
            } else {
                let head = Requests(user).find_head().unwrap().unwrap();
                Requests(user).seal(&head, &contender, &settings).unwrap();
            }
            let found = find_owner(user).unwrap().unwrap();
            assert_eq!((found.node, found.about), (contender.node, contender.about));
        }
    }
}
