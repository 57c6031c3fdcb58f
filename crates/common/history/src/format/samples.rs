//! The bodies of samples. A sample is whole, or the difference from the one before it in the same tier.
//!
//! A body begins with its number in the chain, 0 for a whole one, and with its time, its record and the flags of the membership. Each
//! list follows as a name and bytes. In those, a partition is one number: the change of its offset, and two flags that announce a
//! jump to another partition and a new epoch and metadata. A whole sample counts each offset from that of the partition before it.

use std::sync::Arc;

use milepost_model::{Offset, PartitionIndex, Timestamp};

use super::bytes::{Input, narrow, put_bytes, put_count, put_signed, put_unsigned, unzigzag, zigzag};
use super::events::{detail, flags, put_detail, put_flags, put_record, put_topic_id, record, topic_id};
use super::{ChunkHeader, FormatError, KAFKA_NOTATION, check_notation};
use crate::RecordId;
use crate::optional_time::OptionalTime;
use crate::series::{Chain, List, Membership, Series};
use crate::slots::insert_tightly;
use crate::tier::Rate;

const JUMPS: u128 = 1;
const HAS_DETAIL: u128 = 2;
/// A list that is being read begins with room for at most this many partitions.
const RESERVED_SLOTS_MAX: usize = 1_024;

/// The fields of a body before its lists.
struct Head {
    number: u32,
    time: Timestamp,
    record: Option<RecordId>,
    membership: Membership,
}

/// Writes a sample, and notes in the series that it is sampled. `now` is the time of its chunk.
pub(crate) fn encode(series: &mut Series, rate: Rate, now: Timestamp, out: &mut Vec<u8>) {
    let chain = &mut series.chains[rate as usize];
    let number = if is_old(chain, rate, now) { 0 } else { chain.length };
    let begun = if number == 0 { OptionalTime::some(now) } else { chain.begun };
    *chain = Chain { begun, length: number.wrapping_add(1), ..Chain::default() };
    put_unsigned(out, number);
    put_signed(out, series.time.0.wrapping_sub(now.0));
    put_record(out, series.record);
    let Membership { classic, is_consumer_group, consumers, is_self_assigned, .. } = &series.membership;
    let Membership { has_commit_since_empty, has_own_expiry, .. } = series.membership;
    // Version 0.1.3 ignores the last two flags.
    put_flags(
        out,
        [
            classic.is_some(),
            *classic == Some(true),
            *is_consumer_group,
            *is_self_assigned,
            has_commit_since_empty,
            has_own_expiry,
        ],
    );
    if number == 0 {
        put_count(out, consumers.len());
        out.extend(consumers.iter().flat_map(|hash| hash.to_be_bytes()));
    }
    let mut bytes = Vec::new();
    for list in &mut series.lists {
        bytes.clear();
        encode_list(list, rate, number == 0, &mut bytes);
        if !bytes.is_empty() {
            put_bytes(out, list.name.as_bytes());
            put_bytes(out, &bytes);
        }
    }
}

/// Whether the next sample must be whole because of its age. A clock that was set back counts too.
pub(crate) fn is_old(chain: &Chain, rate: Rate, now: Timestamp) -> bool {
    chain.begun.get().is_none_or(|begun| now.0.abs_diff(begun.0) >= rate.chain_ms().unsigned_abs())
}

fn encode_list(list: &mut List, rate: Rate, is_whole: bool, out: &mut Vec<u8>) {
    if is_whole {
        out.push(KAFKA_NOTATION);
        put_topic_id(out, list.topic_id);
    }
    let (slots, mut expected) = (&mut list.slots, 0);
    for slot in 0..slots.len() {
        let (from, has_new_detail) = slots.note_sampled(slot, rate);
        let (offset, detail) = (slots.offset(slot), slots.detail(slot));
        let (from, has_detail) = match slot.checked_sub(1) {
            None if is_whole => (Offset::ZERO, detail != (None, None)),
            Some(last) if is_whole => (slots.offset(last), detail != slots.detail(last)),
            _ if has_new_detail || from != offset => (from, has_new_detail),
            _ => continue,
        };
        let partition = i64::from(slots.partition(slot).0);
        let jump = partition - expected;
        let flags = if jump == 0 { 0 } else { JUMPS } | if has_detail { HAS_DETAIL } else { 0 };
        put_unsigned(out, u128::from(zigzag(offset.0.wrapping_sub(from.0))) << 2 | flags);
        if jump != 0 {
            put_signed(out, jump);
        }
        if has_detail {
            put_detail(out, detail.0, detail.1.map(|text| &**text));
        }
        expected = partition + 1;
    }
    slots.forget_sampled();
}

fn head(input: &mut Input<'_>, base: Timestamp) -> Result<Head, FormatError> {
    let number = input.unsigned()?;
    let time = Timestamp(base.0.wrapping_add(input.signed()?));
    let record = record(input)?;
    let [
        is_classic,
        has_members,
        is_consumer_group,
        is_self_assigned,
        has_commit_since_empty,
        has_own_expiry,
    ] = flags(input)?;
    let count = if number == 0 { input.unsigned()? } else { 0_u32 };
    let consumers = (0..count).map(|_| input.array().map(u32::from_be_bytes)).collect::<Result<_, _>>()?;
    let classic = is_classic.then_some(has_members);
    let membership = Membership {
        classic,
        is_consumer_group,
        consumers,
        is_self_assigned,
        has_commit_since_empty,
        has_own_expiry,
        ..Membership::default()
    };
    Ok(Head { number, time, record, membership })
}

/// Applies a sample. Returns whether the series now has its state. It does not if the sample is a difference from one that the
/// reader has not seen, or one that it has seen before.
pub(crate) fn apply(series: &mut Series, chunk: &ChunkHeader, body: &[u8]) -> Result<bool, FormatError> {
    let rate = chunk.tier.rate().ok_or(FormatError::Damaged("a sample is among the events"))?;
    let (input, base) = (&mut Input(body), chunk.written);
    let Head { number, time, record, mut membership } = head(input, base)?;
    let chain = &mut series.chains[rate as usize];
    if number == 0 {
        (chain.begun, chain.writer) = (OptionalTime::some(base), chunk.writer);
        series.lists.clear();
    } else if chain.writer != chunk.writer {
        return Ok(false);
    } else if chain.length == number {
        membership.consumers = std::mem::take(&mut series.membership.consumers);
    } else {
        if number > chain.length {
            chain.length = 0;
        }
        return Ok(false);
    }
    chain.length = number.wrapping_add(1);
    (series.time, series.record, series.membership) = (time, record, membership);
    while !input.is_empty() {
        let (name, bytes) = (input.text()?, Input(input.bytes()?));
        match (series.find(name), number) {
            (Err(index), 0) if index == series.lists.len() => {
                insert_tightly(&mut series.lists, index, whole_list(name.into(), time, bytes)?);
            }
            (Ok(index), 1..) => apply_difference(&mut series.lists[index], time, bytes)?,
            // The reader got the right to this topic after the whole sample.
            (Err(_), 1..) => {}
            _ => return Err(FormatError::Damaged("the topics of a sample are out of order")),
        }
    }
    Ok(true)
}

/// Reads the number of a partition. Returns the partition, the change of its offset, and whether a detail follows.
fn change(input: &mut Input<'_>, expected: &mut i64) -> Result<(PartitionIndex, i64, bool), FormatError> {
    let number: u128 = input.unsigned()?;
    let jump = if number & JUMPS == 0 { 0 } else { input.signed()? };
    let partition: i32 = narrow(expected.saturating_add(jump))?;
    *expected = i64::from(partition) + 1;
    Ok((PartitionIndex(partition), unzigzag(narrow(number >> 2)?), number & HAS_DETAIL != 0))
}

fn whole_list(name: Arc<str>, time: Timestamp, mut input: Input<'_>) -> Result<List, FormatError> {
    check_notation(&mut input)?;
    let mut list = List { topic_id: topic_id(&mut input)?, ..List::new(name, time) };
    let (mut expected, mut offset, mut leader_epoch, mut metadata) = (0, Offset::ZERO, None, None);
    // A partition takes at least one byte.
    list.slots.reserve(input.0.len().min(RESERVED_SLOTS_MAX));
    while !input.is_empty() {
        let (partition, difference, has_detail) = change(&mut input, &mut expected)?;
        let slot = list.slots.len();
        if list.slots.find(partition) != Err(slot) {
            return Err(FormatError::Damaged("the partitions of a sample are out of order"));
        }
        offset = Offset(offset.0.wrapping_add(difference));
        if has_detail {
            (leader_epoch, metadata) = detail(&mut input)?;
        }
        list.slots.insert(slot, partition, offset);
        list.slots.set_detail(slot, leader_epoch, metadata.clone());
    }
    list.slots.shrink_to_fit();
    Ok(list)
}

fn apply_difference(list: &mut List, time: Timestamp, mut input: Input<'_>) -> Result<(), FormatError> {
    list.time = time;
    let mut expected = 0;
    while !input.is_empty() {
        let (partition, difference, has_detail) = change(&mut input, &mut expected)?;
        let slot = list
            .slots
            .find(partition)
            .map_err(|_| FormatError::Damaged("a sample has an unknown partition"))?;
        list.slots.set_sampled_offset(slot, Offset(list.slots.offset(slot).0.wrapping_add(difference)));
        if has_detail {
            let (leader_epoch, metadata) = detail(&mut input)?;
            list.slots.set_detail(slot, leader_epoch, metadata);
        }
    }
    Ok(())
}

/// Copies a body without the lists that `keeps` refuses.
pub(super) fn copy_lists(
    body: &[u8],
    mut keeps: impl FnMut(&str) -> bool,
    out: &mut Vec<u8>,
) -> Result<(), FormatError> {
    let input = &mut Input(body);
    head(input, Timestamp::default())?;
    out.extend(&body[..body.len() - input.0.len()]);
    while !input.is_empty() {
        let (name, bytes) = (input.text()?, input.bytes()?);
        if keeps(name) {
            put_bytes(out, name.as_bytes());
            put_bytes(out, bytes);
        }
    }
    Ok(())
}
