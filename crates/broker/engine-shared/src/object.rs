//! The objects of a volume as bytes.
//!
//! ```text
//! magic "MPob" · version u8 · kind u8 (1 opening, 2 round, 3 seal) · attempt u128 · epoch u32 · round u64 ·
//! trimmed below u64 · checkpoint (volume u64, count u64; 0 for none) · in version 2: settled below u64 ·
//! body · CRC u32 body of an opening: node, about          (each a length u32 and bytes) body of a round:
//! entries u32 × (stream 20 · tag u8 · length u32) · payloads body of a seal: the same as of an opening
//! ```

use bytes::{Buf, BufMut, Bytes};
use milepost_engine::{ENTRY_OVERHEAD_BYTES, Entry, RoundNumber, StreamId};

use crate::codec::{self, Invalid, Version, get_bytes, get_round, get_text, get_u64, put_bytes};
use crate::keys::ObjectRef;

const MAGIC: u32 = u32::from_le_bytes(*b"MPob");
/// No owner that wrote rounds in version 1 had more of them in flight.
const VERSION_1_ROUNDS_IN_FLIGHT: usize = 6;
/// How far ahead of the first free place a contender seals if the owner keeps winning.
pub(crate) const SEAL_AHEAD: u64 = 64;
/// The round in a seal that may have free places before it.
pub(crate) const UNSETTLED: RoundNumber = RoundNumber(0);
/// The round in any other seal of a contender, which has not read the journal yet.
pub(crate) const NOT_READ: RoundNumber = RoundNumber(u64::MAX);
/// How many bytes at the start of an object tell its kind.
pub(crate) const KIND_END: u64 = 6;
/// How many bytes at the start of an object tell who wrote it.
pub(crate) const ATTEMPT_END: u64 = KIND_END + 16;
/// The size of an entry without its payload.
pub(crate) const ENTRY_BYTES: usize = ENTRY_OVERHEAD_BYTES as usize;

/// More than the size of a round without entries.
pub(crate) const ROUND_HEADER_BYTES_MAX: usize = 128;

/// An object of a volume.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Object {
    /// The attempt of the server that wrote it; see [`crate::Contender::attempt`].
    pub(crate) attempt: u128,
    /// The epoch of the ownership.
    pub(crate) epoch: u32,
    /// The number of the round. In an opening and a seal: the number that the next round gets, [`NOT_READ`]
    /// or [`UNSETTLED`].
    pub(crate) round: RoundNumber,
    /// Rounds below this one may be deleted.
    pub(crate) trimmed_below: RoundNumber,
    /// The newest checkpoint.
    pub(crate) checkpoint: Option<ObjectRef>,
    /// All places of the volume below this one were durable when the object was made. `None` in version 1,
    /// in which a contender writes its seal and its opening.
    pub(crate) settled_below: Option<u64>,
    pub(crate) body: Body,
}

/// What kind of object it is, and its content.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Body {
    Opening {
        node: String,
        about: Bytes,
    },
    Round(Vec<Entry>),
    /// Tells who will open the next volume, so that others can see whether that server is alive.
    Seal {
        node: String,
        about: Bytes,
    },
}

impl Object {
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = Vec::with_capacity(ROUND_HEADER_BYTES_MAX + self.body.size_bytes());
        out.put_u32_le(MAGIC);
        out.put_u8(self.settled_below.map_or(Version::One, |_| Version::Two) as u8);
        out.put_u8(match &self.body {
            Body::Opening { .. } => 1,
            Body::Round(_) => 2,
            Body::Seal { .. } => 3,
        });
        out.put_u128_le(self.attempt);
        out.put_u32_le(self.epoch);
        out.put_u64_le(self.round.0);
        out.put_u64_le(self.trimmed_below.0);
        let checkpoint = self.checkpoint.unwrap_or(ObjectRef { volume: 0, count: 0 });
        out.put_u64_le(checkpoint.volume);
        out.put_u64_le(checkpoint.count);
        if let Some(place) = self.settled_below {
            out.put_u64_le(place);
        }
        match &self.body {
            Body::Opening { node, about } | Body::Seal { node, about } => {
                put_bytes(&mut out, node.as_bytes());
                put_bytes(&mut out, about);
            }
            Body::Round(entries) => put_entries(&mut out, entries),
        }
        codec::finish(out)
    }

    pub(crate) fn decode(bytes: Bytes) -> Result<Self, Invalid> {
        let (version, mut rest) = codec::begin(bytes, MAGIC)?;
        if version > Version::Two {
            return Err(Invalid::Version(version as u8));
        }
        let kind = rest.try_get_u8().map_err(|_| Invalid::Damaged)?;
        let attempt = rest.try_get_u128_le().map_err(|_| Invalid::Damaged)?;
        let epoch = rest.try_get_u32_le().map_err(|_| Invalid::Damaged)?;
        let round = get_round(&mut rest)?;
        let trimmed_below = get_round(&mut rest)?;
        let checkpoint = ObjectRef { volume: get_u64(&mut rest)?, count: get_u64(&mut rest)? };
        let settled_below = (version == Version::Two).then(|| get_u64(&mut rest)).transpose()?;
        let body = match kind {
            1 => Body::Opening { node: get_text(&mut rest)?, about: get_bytes(&mut rest)? },
            2 => Body::Round(get_entries(&mut rest)?),
            3 => Body::Seal { node: get_text(&mut rest)?, about: get_bytes(&mut rest)? },
            _ => return Err(Invalid::Damaged),
        };
        let checkpoint = Some(checkpoint).filter(|checkpoint| checkpoint.volume > 0);
        Ok(Self { attempt, epoch, round, trimmed_below, checkpoint, settled_below, body })
    }

    /// What this object at the place `number` proves: all places below the result were taken. If one of them
    /// is free now, the store has lost an object. A free place from the result on may be that of a round in
    /// flight.
    pub(crate) fn proves_taken_below(&self, number: u64) -> u64 {
        let implied = match self.body {
            Body::Round(_) => number.saturating_sub(VERSION_1_ROUNDS_IN_FLIGHT as u64 - 1),
            Body::Seal { .. } if self.round == UNSETTLED => number.saturating_sub(SEAL_AHEAD),
            Body::Seal { .. } | Body::Opening { .. } => number,
        };
        // Nothing is written before the opening is durable.
        self.settled_below.unwrap_or(implied).max(1).min(number)
    }

    /// The number of the next round after this object.
    pub(crate) fn next_round(&self) -> RoundNumber {
        if matches!(self.body, Body::Round(_)) { self.round.next() } else { self.round }
    }
}

impl Body {
    fn size_bytes(&self) -> usize {
        match self {
            Self::Opening { about, .. } | Self::Seal { about, .. } => about.len(),
            Self::Round(entries) => entries.iter().map(|entry| ENTRY_BYTES + entry.payload.len()).sum(),
        }
    }
}

/// Whether these first [`KIND_END`] bytes are those of a round.
pub(crate) fn begins_round(start: &[u8]) -> bool {
    matches!(start.strip_prefix(&MAGIC.to_le_bytes()), Some([1 | 2, 2]))
}

/// Whether these first [`ATTEMPT_END`] bytes are those of an object of this attempt.
pub(crate) fn is_of_attempt(start: &[u8], attempt: u128) -> bool {
    start.get(KIND_END as usize..ATTEMPT_END as usize) == Some(&attempt.to_le_bytes())
}

fn put_entries(out: &mut Vec<u8>, entries: &[Entry]) {
    out.put_u32_le(u32::try_from(entries.len()).expect("a round has less than 4 billion entries"));
    for entry in entries {
        out.put_slice(&entry.stream.0);
        out.put_u8(entry.tag);
        out.put_u32_le(u32::try_from(entry.payload.len()).expect("an entry has less than 4 GiB"));
    }
    for entry in entries {
        out.put_slice(&entry.payload);
    }
}

fn get_entries(rest: &mut Bytes) -> Result<Vec<Entry>, Invalid> {
    let count = rest.try_get_u32_le().map_err(|_| Invalid::Damaged)? as usize;
    let table_bytes = count.checked_mul(ENTRY_BYTES).filter(|bytes| *bytes <= rest.len());
    let mut table = rest.split_to(table_bytes.ok_or(Invalid::Damaged)?);
    let mut entries = Vec::with_capacity(count);
    for _ in 0..count {
        let mut stream = [0; 20];
        table.copy_to_slice(&mut stream);
        let tag = table.get_u8();
        let length = table.get_u32_le() as usize;
        if rest.len() < length {
            return Err(Invalid::Damaged);
        }
        entries.push(Entry { stream: StreamId(stream), tag, payload: rest.split_to(length) });
    }
    Ok(entries)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn object(body: Body) -> Object {
        Object {
            attempt: 7,
            epoch: 3,
            round: RoundNumber(12),
            trimmed_below: RoundNumber(5),
            checkpoint: Some(ObjectRef { volume: 2, count: 9 }),
            settled_below: None,
            body,
        }
    }

    #[test]
    fn every_kind_comes_back_and_damage_is_found() {
        let entry = |tag, payload: &'static [u8]| Entry {
            stream: StreamId([tag; 20]),
            tag,
            payload: Bytes::from_static(payload),
        };
        let bodies = [
            Body::Opening { node: "a".into(), about: Bytes::from_static(b"a:9092") },
            Body::Round(vec![entry(1, b"one"), entry(2, b""), entry(1, b"three")]),
            Body::Round(Vec::new()),
            Body::Seal { node: "b".into(), about: "host".into() },
        ];
        let versions = |old: Object| [Object { settled_below: Some(4), ..old.clone() }, old];
        for object in bodies.map(object).into_iter().flat_map(versions) {
            let bytes = object.encode();
            assert!(is_of_attempt(&bytes, 7) && !is_of_attempt(&bytes, 8));
            assert_eq!(Object::decode(bytes.clone()), Ok(object));
            for at in 0..bytes.len() {
                let mut damaged = bytes.to_vec();
                damaged[at] ^= 1;
                assert_eq!(Object::decode(damaged.into()), Err(Invalid::Damaged));
                assert_eq!(Object::decode(bytes.slice(..at)), Err(Invalid::Damaged));
            }
        }
    }

    #[test]
    fn an_object_of_a_newer_version_is_named() {
        let bytes = object(Body::Round(Vec::new())).encode();
        let mut newer = bytes[..bytes.len() - 4].to_vec();
        newer[4] = 3;
        assert_eq!(Object::decode(codec::finish(newer)), Err(Invalid::Version(3)));
    }
}
