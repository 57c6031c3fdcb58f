//! Rebalances and rosters are notes with notations of their own. The group is the name of the entry, and
//! the members reach to the end of the body.

use milepost_model::Timestamp;

use super::bytes::{Input, put_bytes, put_count, put_optional, put_signed, put_unsigned};
use super::events::{put_choice, put_flags, put_record, read_choice, read_flags, read_record};
use super::{Entry, FormatError};
use crate::rebalance::{MemberAction, MemberChange, MemberClient, MemberReason, Rebalance, Took, shortened};
use crate::roster::Roster;

const REBALANCE_NOTATION: u8 = 3;
const ROSTER_NOTATION: u8 = 4;
const ACTIONS: [MemberAction; 3] = [MemberAction::Left, MemberAction::Joined, MemberAction::Rejoined];
const UNKNOWN_VALUE: FormatError = FormatError::Damaged("a rebalance has an unknown value");

pub(super) fn is_rebalance(note: Entry<'_>) -> bool {
    note.body.first() == Some(&REBALANCE_NOTATION)
}

/// A rebalance, or a part of one: while it is unfinished, each change of the members is stored at once.
#[derive(Clone, Debug)]
pub(crate) struct Part {
    /// The offset of its record in `__consumer_offsets`; `None` for a poll.
    pub(crate) offset: Option<i64>,
    /// When the rebalance began, if it can have several parts. All of them have the same time here.
    pub(crate) began: Option<Timestamp>,
    pub(crate) rebalance: Rebalance,
}

pub(crate) fn encode_part(part: &Part, out: &mut Vec<u8>) {
    let rebalance = &part.rebalance;
    out.push(REBALANCE_NOTATION);
    put_optional(out, part.offset);
    put_optional(out, part.began.map(|time| time.0));
    put_signed(out, rebalance.time.0);
    put_flags(out, [rebalance.changes.is_some(), rebalance.follows_omitted]);
    put_count(out, rebalance.member_count);

    let (took, took_ms) = match rebalance.took {
        Took::Unknown => (0, 0),
        Took::Unfinished => (1, 0),
        Took::NoRebalance => (2, 0),
        Took::Exactly(ms) => (3, ms),
        Took::AtMost(ms) => (4, ms),
    };
    out.push(took);
    put_unsigned(out, took_ms);

    for change in rebalance.changes.iter().flatten() {
        put_change(out, change);
    }
}

/// Returns `None` if the note has another notation.
pub(crate) fn decode_part(note: Entry<'_>) -> Result<Option<Part>, FormatError> {
    let [REBALANCE_NOTATION, body @ ..] = note.body else { return Ok(None) };
    let input = &mut Input(body);
    let offset: Option<i64> = input.optional()?;
    let began = input.optional()?.map(Timestamp);
    let time = Timestamp(input.signed()?);
    let [has_changes, follows_omitted] = read_flags(input)?;
    let member_count = input.unsigned()?;
    let took = match (input.byte()?, input.unsigned()?) {
        (0, _) => Took::Unknown,
        (1, _) => Took::Unfinished,
        (2, _) => Took::NoRebalance,
        (3, ms) => Took::Exactly(ms),
        (4, ms) => Took::AtMost(ms),
        _ => return Err(UNKNOWN_VALUE),
    };

    let mut changes = Vec::new();
    while !input.is_empty() {
        changes.push(read_change(input)?);
    }
    let changes = has_changes.then_some(changes);
    let is_polled = offset.is_none();
    let rebalance = Rebalance { time, took, changes, member_count, follows_omitted, is_polled };
    Ok(Some(Part { offset, began, rebalance }))
}

fn put_change(out: &mut Vec<u8>, change: &MemberChange) {
    put_choice(out, &ACTIONS, &change.action);
    put_client(out, change.client.as_ref());
    match &change.reason {
        None => out.push(0),
        Some(MemberReason::SessionTimeout) => out.push(1),
        Some(MemberReason::NotRejoined) => out.push(2),
        Some(MemberReason::NotRevoked) => out.push(3),
        Some(MemberReason::Requested(text)) => {
            out.push(4);
            put_bytes(out, shortened(text).as_bytes());
        }
    }
}

fn read_change(input: &mut Input<'_>) -> Result<MemberChange, FormatError> {
    let action = read_choice(input, &ACTIONS)?;
    let client = read_client(input)?;
    let reason = match input.byte()? {
        0 => None,
        1 => Some(MemberReason::SessionTimeout),
        2 => Some(MemberReason::NotRejoined),
        3 => Some(MemberReason::NotRevoked),
        4 => Some(MemberReason::Requested(shortened(input.text()?).into())),
        _ => return Err(UNKNOWN_VALUE),
    };
    Ok(MemberChange { action, client, reason })
}

fn put_client(out: &mut Vec<u8>, client: Option<&MemberClient>) {
    put_flags(out, [client.is_some()]);
    if let Some(client) = client {
        put_bytes(out, client.id.as_bytes());
        put_bytes(out, client.host.as_bytes());
    }
}

fn read_client(input: &mut Input<'_>) -> Result<Option<MemberClient>, FormatError> {
    let [is_known] = read_flags(input)?;
    if is_known { Ok(Some(MemberClient::new(input.text()?, input.text()?))) } else { Ok(None) }
}

pub(crate) fn encode_roster(roster: &Roster, out: &mut Vec<u8>) {
    out.push(ROSTER_NOTATION);
    put_signed(out, roster.time.0);
    put_record(out, roster.record);
    put_optional(out, roster.epoch);
    put_optional(out, roster.began.map(|time| time.0));
    for (key, client) in roster.members() {
        out.extend(key.to_be_bytes());
        put_flags(out, [roster.settled.contains(key)]);
        put_client(out, client.as_ref());
    }
}

/// Returns `None` if the note has another notation.
pub(crate) fn decode_roster(note: Entry<'_>) -> Result<Option<Roster>, FormatError> {
    let [ROSTER_NOTATION, body @ ..] = note.body else { return Ok(None) };
    let input = &mut Input(body);
    let mut roster = Roster::default();
    roster.time = Timestamp(input.signed()?);
    roster.record = read_record(input)?;
    roster.epoch = input.optional()?;
    roster.began = input.optional()?.map(Timestamp);
    while !input.is_empty() {
        let key = u32::from_be_bytes(input.array()?);
        let [is_settled] = read_flags(input)?;
        if is_settled {
            roster.settled.insert(key);
        }
        roster.insert(key, read_client(input)?);
    }
    Ok(Some(roster))
}
