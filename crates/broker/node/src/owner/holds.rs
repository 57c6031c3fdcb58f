//! What handlers see of protected groups.
//!
//! A protected group's consumers need no changes. If the committed offset is missing or its record was
//! deleted, the server answers their OffsetFetch with the log start offset, so `auto.offset.reset` does not
//! apply. For example, if the group has committed 10 and the log starts at 50, the consumer gets 50. A tool
//! that lists all of the group's offsets still sees 10.

use milepost_groups::Hold;
use milepost_log::{LogSet, PartitionLog};
use milepost_metadata::MetadataLog;
use milepost_model::{Offset, Timestamp};
use milepost_wire::ErrorCode;
use milepost_wire::messages::describe_holds::{DescribeHoldsResponse, DescribedHold, HeldTopic};

use super::holding::{HeldBytes, shortage_bytes};
use super::shards::Shards;
use crate::access::{Access, GroupPermit};
use crate::errors::Refusal;
use crate::topics;

/// Retention looks at each hold for each log.
const HOLDS_MAX: usize = 1_000;
/// After so many topics and partitions, an answer ends with the present group.
const PAGE_ENTRIES_MAX: usize = 2_000;
const CAP: &str = "milepost.holds.max.bytes";

/// A view of the holds.
#[derive(Clone, Copy)]
pub(crate) struct HoldsView<'a> {
    pub(crate) metadata: &'a MetadataLog,
    pub(crate) logs: &'a LogSet,
    pub(crate) shards: &'a Shards,
    pub(crate) held: &'a HeldBytes,
    /// The most that all groups may hold together.
    pub(crate) cap_bytes: u64,
    pub(crate) is_on_disk: bool,
}

impl<'a> HoldsView<'a> {
    /// Where a group without a usable offset begins in each partition of a topic, if it is protected there.
    pub(crate) fn starts(
        self,
        group: &GroupPermit<'_>,
        topic: &str,
    ) -> Option<impl Fn(i32) -> Option<Offset> + use<'a>> {
        self.shards.groups().metadata().hold_of(group.id())?.topics.get(topic)?;
        let topic = self.metadata.image().topic(topic)?;
        Some(move |index| {
            let partition = topics::partition(topic, index)?;
            Some(self.logs.log(partition).map_or(Offset::ZERO, PartitionLog::log_start_offset))
        })
    }

    /// Checks a new or larger hold. It reserves nothing, because most holds are empty most of the time.
    pub(crate) fn admit(self, group: &GroupPermit<'_>, hold: &Hold) -> Result<(), Refusal> {
        // One request can protect many groups, whose holds become durable only afterwards.
        let others = self.metadata.proposed_protected_groups_besides(group.id());
        let why = if hold.max_bytes > self.cap_bytes {
            format!(
                "a hold of {} bytes exceeds the {} of {CAP}; choose a smaller one, or raise that setting",
                hold.max_bytes, self.cap_bytes
            )
        } else if others >= HOLDS_MAX {
            format!("{HOLDS_MAX} groups are protected, which is the limit; end the protection of one first")
        } else {
            return Ok(());
        };
        Err(Refusal::with_message(ErrorCode::InvalidConfig, why))
    }

    /// A page of the holds that the client may see.
    pub(crate) fn describe(
        self,
        access: Access<'_, '_>,
        after: &str,
        now: Timestamp,
    ) -> Result<DescribeHoldsResponse<'a>, ErrorCode> {
        let mut page = DescribeHoldsResponse::default();
        let mut entries = 0;
        let all = self.shards.groups().metadata().holds();
        for (group, hold) in all.filter(|(group, _)| ***group > *after && access.sees_group(group)) {
            if entries >= PAGE_ENTRIES_MAX {
                page.has_more = true;
                break;
            }
            let shard = self.shards.shard_for_group(group).ok_or(ErrorCode::CoordinatorLoadInProgress)?;
            let mut described = DescribedHold {
                group_id: group,
                max_bytes: hold.max_bytes.cast_signed(),
                given_up_offsets: self.held.given_up_offsets(group, hold),
                ..DescribedHold::default()
            };
            for name in &hold.topics {
                let mut held = HeldTopic { name, ..HeldTopic::default() };
                let partitions = self
                    .metadata
                    .image()
                    .topic(name)
                    .into_iter()
                    .flat_map(|topic| (0..).map_while(|index| topics::partition(topic, index)));
                for log in partitions.filter_map(|id| self.logs.log(id)) {
                    entries += 1;
                    let committed = shard.committed_offset(group, name, log.id().partition);
                    let skipped = self.held.skipped_from(group, log.id());
                    let held_from = committed.map(|committed| committed.min(skipped.unwrap_or(committed)));
                    measure(log, held_from, now, &mut described, &mut held);
                }
                entries += 1;
                described.topics.extend(access.sees_topic(name).then_some(held));
            }
            page.holds.push(described);
        }
        let is_disk_low = self.is_on_disk && shortage_bytes(&self.logs.device(), 2) > 0;
        let is_cap_near = self.held.wanted_bytes() > self.cap_bytes / 5 * 4;
        page.is_disk_low = !page.holds.is_empty() && (is_disk_low || is_cap_near);
        Ok(page)
    }
}

fn measure(
    log: &PartitionLog,
    held_from: Option<Offset>,
    now: Timestamp,
    hold: &mut DescribedHold<'_>,
    topic: &mut HeldTopic<'_>,
) {
    let Some(expired) = log.expired_before(now) else { return };
    let position = held_from.unwrap_or_default().max(log.log_start_offset());
    for (offsets, bytes) in log.extents().filter(|(offsets, _)| position < offsets.end) {
        hold.unread_bytes += bytes.cast_signed();
        hold.spanned_offsets += offsets.end.0 - offsets.start.0;
        if offsets.end <= expired {
            topic.held_bytes += bytes.cast_signed();
            topic.held_offsets += offsets.end.0 - offsets.start.max(position).0;
        }
    }
}
