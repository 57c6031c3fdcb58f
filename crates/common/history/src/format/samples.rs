//! The bodies of samples. A sample is whole, or the difference from the one before it in the same tier.
//!
//! A body begins with its number in the chain, 0 for a whole one, and with its time, its record and the flags
//! of the membership. Each list follows as a name and bytes. In those bytes, a partition is one number: the
//! change of its offset, and two flags. One flag announces a jump to another partition than the next, and the
//! other a new *detail*: the leader epoch and the metadata.
//!
//! A difference counts each offset from the same partition's offset in the sample before, and leaves out the
//! partitions that have not changed. A whole sample counts each offset from that of the partition before it.
//!
//! A *chain* is a whole sample and the differences after it. A [`Series`] is the state that is sampled, a
//! [`List`] has a group's offsets in one topic, and a *slot* is one partition of a list.

use std::sync::Arc;

use milepost_model::{Offset, PartitionIndex, Timestamp};

use super::bytes::{Input, narrow, put_bytes, put_count, put_signed, put_unsigned, unzigzag, zigzag};
use super::events::{
    put_detail, put_flags, put_record, put_topic_id, read_detail, read_flags, read_record, read_topic_id,
};
use super::{ChunkHeader, FormatError, KAFKA_NOTATION, check_notation};
use crate::optional_time::OptionalTime;
use crate::position::RecordId;
use crate::series::{Chain, List, Membership, Series};
use crate::slots::insert_tightly;
use crate::tier::Rate;

/// The flags in the two lowest bits of a partition's number.
const JUMPS: u128 = 1;
const HAS_DETAIL: u128 = 2;
/// A list that is being read begins with room for at most this many partitions.
const RESERVED_SLOTS_MAX: usize = 1_024;

/// The fields of a body before its lists.
struct Head {
    /// The number of the sample in its chain; 0 for a whole sample.
    number: u32,
    time: Timestamp,
    record: Option<RecordId>,
    membership: Membership,
}

/// What a sample says about one partition.
struct SlotChange {
    partition: PartitionIndex,
    offset_change: i64,
    /// Whether a leader epoch and metadata follow in the input.
    has_detail: bool,
}

/// Writes a sample, and notes in the series that it is sampled. `now` is the time of its chunk.
pub(crate) fn encode(series: &mut Series, rate: Rate, now: Timestamp, out: &mut Vec<u8>) {
    let chain = &mut series.chains[rate as usize];
    let number = if is_old(chain, rate, now) { 0 } else { chain.length };
    let is_whole = number == 0;
    let begun = if is_whole { OptionalTime::some(now) } else { chain.begun };
    *chain = Chain { begun, length: number.wrapping_add(1), ..Chain::default() };

    put_unsigned(out, number);
    put_signed(out, series.time.0.wrapping_sub(now.0));
    put_record(out, series.record);
    let membership = &series.membership;
    put_flags(
        out,
        [
            membership.classic.is_some(),
            membership.classic == Some(true),
            membership.is_consumer_group,
            membership.is_self_assigned,
            membership.has_commit_since_empty,
            membership.has_own_expiry,
        ],
    );
    if is_whole {
        put_count(out, membership.consumers.len());
        out.extend(membership.consumers.iter().flat_map(|hash| hash.to_be_bytes()));
    }

    let mut bytes = Vec::new();
    for list in &mut series.lists {
        bytes.clear();
        encode_list(list, rate, is_whole, &mut bytes);
        // A difference leaves out the lists that have not changed.
        if !bytes.is_empty() {
            put_bytes(out, list.name.as_bytes());
            put_bytes(out, &bytes);
        }
    }
}

/// Whether the next sample must be whole because of the age of its chain. A clock that was set back counts
/// too.
pub(crate) fn is_old(chain: &Chain, rate: Rate, now: Timestamp) -> bool {
    chain.begun.get().is_none_or(|begun| now.0.abs_diff(begun.0) >= rate.chain_ms().unsigned_abs())
}

/// Writes the partitions of a list, and notes in each slot that it is sampled.
fn encode_list(list: &mut List, rate: Rate, is_whole: bool, out: &mut Vec<u8>) {
    if is_whole {
        out.push(KAFKA_NOTATION);
        put_topic_id(out, list.topic_id);
    }

    let slots = &mut list.slots;
    let mut expected_partition = 0;
    for slot in 0..slots.len() {
        let (sampled_offset, has_new_detail) = slots.note_sampled(slot, rate);
        let offset = slots.offset(slot);
        let detail = slots.detail(slot);
        if !is_whole && !has_new_detail && offset == sampled_offset {
            continue;
        }

        // The base is what the reader knows already: the sample before, or in a whole sample the partition
        // before.
        let (base_offset, has_detail) = if !is_whole {
            (sampled_offset, has_new_detail)
        } else if slot == 0 {
            (Offset::ZERO, detail != (None, None))
        } else {
            (slots.offset(slot - 1), detail != slots.detail(slot - 1))
        };
        let partition = i64::from(slots.partition(slot).0);
        let jump = partition - expected_partition;

        let mut number = u128::from(zigzag(offset.0.wrapping_sub(base_offset.0))) << 2;
        if jump != 0 {
            number |= JUMPS;
        }
        if has_detail {
            number |= HAS_DETAIL;
        }

        put_unsigned(out, number);
        if jump != 0 {
            put_signed(out, jump);
        }
        if has_detail {
            let (leader_epoch, metadata) = detail;
            put_detail(out, leader_epoch, metadata.map(|text| &**text));
        }
        expected_partition = partition + 1;
    }
    slots.forget_sampled();
}

/// Reads the fields before the lists. The time of a sample is stored as its distance from `chunk_time`.
fn read_head(input: &mut Input<'_>, chunk_time: Timestamp) -> Result<Head, FormatError> {
    let number = input.unsigned()?;
    let time = Timestamp(chunk_time.0.wrapping_add(input.signed()?));
    let record = read_record(input)?;
    let [
        is_classic,
        has_members,
        is_consumer_group,
        is_self_assigned,
        has_commit_since_empty,
        has_own_expiry,
    ] = read_flags(input)?;

    // Only a whole sample has the hashes of the members' ids.
    let count = if number == 0 { input.unsigned()? } else { 0_u32 };
    let consumers = (0..count).map(|_| input.array().map(u32::from_be_bytes)).collect::<Result<_, _>>()?;

    let membership = Membership {
        classic: is_classic.then_some(has_members),
        is_consumer_group,
        consumers,
        is_self_assigned,
        has_commit_since_empty,
        has_own_expiry,
        ..Membership::default()
    };
    Ok(Head { number, time, record, membership })
}

/// Applies a sample to a series. Returns false, and leaves the positions as they are, if the sample is a
/// difference that does not directly follow the last sample that was applied.
pub(crate) fn apply(series: &mut Series, chunk: &ChunkHeader, body: &[u8]) -> Result<bool, FormatError> {
    let rate = chunk.tier.rate().ok_or(FormatError::Damaged("a sample is among the events"))?;
    let input = &mut Input(body);
    let Head { number, time, record, mut membership } = read_head(input, chunk.written)?;
    let is_whole = number == 0;

    let chain = &mut series.chains[rate as usize];
    if is_whole {
        chain.begun = OptionalTime::some(chunk.written);
        chain.writer = chunk.writer;
        series.lists.clear();
    } else {
        // The difference belongs to another recorder's chain, or it has been applied before.
        if chain.writer != chunk.writer || number < chain.length {
            return Ok(false);
        }
        // A sample is missing, so no further difference is usable until the next whole sample.
        if number > chain.length {
            chain.length = 0;
            return Ok(false);
        }
        // A difference does not repeat the members.
        membership.consumers = std::mem::take(&mut series.membership.consumers);
    }
    chain.length = number.wrapping_add(1);
    series.time = time;
    series.record = record;
    series.membership = membership;

    while !input.is_empty() {
        let name = input.text()?;
        let bytes = Input(input.bytes()?);
        let found = series.find(name);
        if is_whole {
            let end = series.lists.len();
            if found != Err(end) {
                return Err(FormatError::Damaged("the topics of a sample are out of order"));
            }
            insert_tightly(&mut series.lists, end, read_whole_list(name.into(), time, bytes)?);
        } else {
            // A list is unknown if the reader got the right to its topic only after the whole sample.
            let Ok(index) = found else { continue };
            apply_difference(&mut series.lists[index], time, bytes)?;
        }
    }
    Ok(true)
}

/// Reads the number of a partition, and its jump if it has one. Advances `expected_partition` to the
/// partition after it.
fn read_slot_change(input: &mut Input<'_>, expected_partition: &mut i64) -> Result<SlotChange, FormatError> {
    let number: u128 = input.unsigned()?;
    let jump = if number & JUMPS == 0 { 0 } else { input.signed()? };
    let partition: i32 = narrow(expected_partition.saturating_add(jump))?;
    *expected_partition = i64::from(partition) + 1;
    Ok(SlotChange {
        partition: PartitionIndex(partition),
        offset_change: unzigzag(narrow(number >> 2)?),
        has_detail: number & HAS_DETAIL != 0,
    })
}

/// Reads one list of a whole sample.
fn read_whole_list(name: Arc<str>, time: Timestamp, mut input: Input<'_>) -> Result<List, FormatError> {
    check_notation(&mut input)?;
    let mut list = List { topic_id: read_topic_id(&mut input)?, ..List::new(name, time) };
    // A partition takes at least one byte.
    list.slots.reserve(input.0.len().min(RESERVED_SLOTS_MAX));

    // Each partition is stored as its change from the partition before it.
    let mut expected_partition = 0;
    let mut offset = Offset::ZERO;
    let mut leader_epoch = None;
    let mut metadata = None;
    while !input.is_empty() {
        let change = read_slot_change(&mut input, &mut expected_partition)?;
        let slot = list.slots.len();
        if list.slots.find(change.partition) != Err(slot) {
            return Err(FormatError::Damaged("the partitions of a sample are out of order"));
        }

        offset = Offset(offset.0.wrapping_add(change.offset_change));
        if change.has_detail {
            (leader_epoch, metadata) = read_detail(&mut input)?;
        }
        list.slots.insert(slot, change.partition, offset);
        list.slots.set_detail(slot, leader_epoch, metadata.clone());
    }
    list.slots.shrink_to_fit();
    Ok(list)
}

/// Applies the changes of one list. A new partition makes the recorder write a whole sample, so a difference
/// never adds one.
fn apply_difference(list: &mut List, time: Timestamp, mut input: Input<'_>) -> Result<(), FormatError> {
    list.time = time;
    let mut expected_partition = 0;
    while !input.is_empty() {
        let change = read_slot_change(&mut input, &mut expected_partition)?;
        let Ok(slot) = list.slots.find(change.partition) else {
            return Err(FormatError::Damaged("a sample has an unknown partition"));
        };

        let offset = Offset(list.slots.offset(slot).0.wrapping_add(change.offset_change));
        list.slots.set_sampled_offset(slot, offset);
        if change.has_detail {
            let (leader_epoch, metadata) = read_detail(&mut input)?;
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
    // The head is read only to learn its length.
    read_head(input, Timestamp::default())?;
    let head_bytes = body.len() - input.0.len();
    out.extend(&body[..head_bytes]);

    while !input.is_empty() {
        let name = input.text()?;
        let bytes = input.bytes()?;
        if keeps(name) {
            put_bytes(out, name.as_bytes());
            put_bytes(out, bytes);
        }
    }
    Ok(())
}
