//! About how much memory the parts of a group take, with their entries in tables and the overhead of the allocator.
//!
//! A size depends only on the value, so the code that adds it to a counter can subtract it later. The constants are measured: the tests of
//! the broker compare the sums with what the allocator counts.

use crate::{ClassicGroup, CommittedOffset, Member};

/// A group beside its id.
pub(crate) const GROUP_BYTES: usize = 200;
/// The list of a group's offsets in one topic.
pub(crate) const OFFSET_LIST_BYTES: usize = 72;
/// An entry in that list, which grows by an eighth.
pub(crate) const OFFSET_BYTES: usize = 43;
/// The metadata of an offset beside its text.
pub(crate) const DETAIL_BYTES: usize = 64;
/// The table of the pending offsets of one producer.
pub(crate) const PENDING_PRODUCER_BYTES: usize = 1_000;
/// The soft state of a classic group without its members.
pub(crate) const CLASSIC_SOFT_BYTES: usize = 1_900;
/// A session beside its protocols.
pub(crate) const SESSION_BYTES: usize = 100;
/// A member id that was promised with MEMBER_ID_REQUIRED.
pub(crate) const PENDING_JOIN_BYTES: usize = 150;

/// A shared name or byte string beside its content.
const SHARED_BYTES: usize = 24;

/// A shared name.
pub(crate) fn text(text: &str) -> usize {
    SHARED_BYTES + text.len()
}

/// A protocol of a member, with the member's bytes for it.
pub(crate) fn protocol(name: &str, metadata: &[u8]) -> usize {
    32 + text(name) + SHARED_BYTES + metadata.len()
}

/// An offset of an open transaction, which is in two tables.
pub(crate) fn pending_offset(committed: &CommittedOffset) -> usize {
    330 + committed.detail().map_or(0, |detail| DETAIL_BYTES + detail.metadata_bytes())
}

/// A classic group without the subscriptions of its members. Their sessions share them, and count them.
pub(crate) fn classic_group(group: &ClassicGroup) -> usize {
    let member = |member: &Member| {
        let texts = [&member.member_id, &member.client_id, &member.client_host];
        let texts = texts.into_iter().chain(&member.group_instance_id).map(|one| text(one));
        size_of::<Member>() + texts.sum::<usize>() + SHARED_BYTES + member.assignment.len()
    };
    let texts = group.protocol_type.iter().chain(&group.protocol).map(|one| text(one));
    SHARED_BYTES + size_of::<ClassicGroup>() + texts.chain(group.members.iter().map(member)).sum::<usize>()
}
