//! Which offsets this ownership has given to which client.
//!
//! A Fetch names no group. A client is its principal, host and client id, and belongs to the groups whose offsets it has asked for. A client
//! without a group may read for any, and what is forgotten or older than the ownership may have gone to anybody. No doubt makes a
//! skip, but a [`Doubt`] that lasts is reported, so that nobody takes the group for checked.

use std::hash::BuildHasher as _;
use std::ops::Range;

use foldhash::fast::RandomState;
use hashbrown::HashMap;
use milepost_history::{Advance, Delivery};
use milepost_metadata::MetadataImage;
use milepost_model::{Instant, Offset, Timestamp, TopicPartition};

use super::causes::Client;

/// The most spans of one partition, and of all, 4 MB.
const PARTITION_SPANS_MAX: usize = 64;
const SPANS_MAX: usize = 131_072;
/// The most refusals of one partition. They count as spans.
const REFUSALS_MAX: usize = 16;
/// The most clients whose groups are known, about 2 MB.
const CLIENTS_MAX: usize = 16_384;
/// A client with more groups counts as one without any.
const CLIENT_GROUPS_MAX: usize = 8;

/// The hash of a client or of a group. Two with one hash share their deliveries.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Name(u64);

/// Why the server cannot tell whether a group was given the offsets that its commit passes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Doubt {
    /// They went to a client that reads for other groups too.
    SharedClient,
    /// They went to a client without a group.
    ReaderWithoutGroup,
}

/// What the server can say about the offsets that a commit passes.
#[derive(Default)]
pub(super) struct Judgement {
    /// For the history. It is no miss if there is a doubt.
    pub(super) delivery: Delivery,
    /// After a miss: from where the group has read on.
    pub(super) began: Option<Offset>,
    pub(super) doubt: Option<Doubt>,
}

/// Offsets that one client was given without a gap.
struct Span {
    client: Name,
    offsets: Range<Offset>,
    used: Instant,
}

/// A client has asked for an offset that the log does not have. So it needs that record, even if it was given it in an earlier run.
struct OutOfRange {
    client: Name,
    offset: Offset,
    /// Where it has read on.
    next: Option<Offset>,
}

#[derive(Default)]
struct Partition {
    /// Anybody may have been given the offsets before this one.
    known_from: Offset,
    end: Offset,
    /// When its first record became durable; `None` if that was before the tracking.
    filled: Option<Timestamp>,
    spans: Vec<Span>,
    refusals: Vec<OutOfRange>,
}

#[derive(Default)]
pub(super) struct Deliveries {
    hasher: RandomState,
    /// Those that have had a record.
    partitions: HashMap<TopicPartition, Partition, RandomState>,
    spans: usize,
    groups: HashMap<Name, Vec<Name>, RandomState>,
    has_deleted_topics: bool,
}

impl Deliveries {
    /// Begins to track logs with these ends.
    pub(super) fn new(ends: impl Iterator<Item = (TopicPartition, Offset)>) -> Self {
        let partitions = ends.filter(|(_, end)| *end > Offset::ZERO);
        let partitions =
            partitions.map(|(id, end)| (id, Partition { known_from: end, end, ..Partition::default() }));
        Self { partitions: partitions.collect(), ..Self::default() }
    }

    #[inline]
    pub(super) fn name(&self, client: &Client) -> Name {
        Name(self.hasher.hash_one(client))
    }

    pub(super) fn note_end(&mut self, id: TopicPartition, end: Offset, now: Timestamp) {
        if end > Offset::ZERO {
            let partition = self.partitions.entry(id).or_default();
            if std::mem::replace(&mut partition.end, end) == Offset::ZERO {
                partition.filled = Some(now);
            }
        }
    }

    pub(super) fn note_topic_deleted(&mut self) {
        self.has_deleted_topics = true;
    }

    pub(super) fn forget_deleted(&mut self, image: &MetadataImage) {
        if std::mem::take(&mut self.has_deleted_topics) {
            let gone = self.partitions.extract_if(|id, _| image.topic_by_id(id.topic).is_none());
            self.spans -=
                gone.map(|(_, partition)| partition.spans.len() + partition.refusals.len()).sum::<usize>();
        }
    }

    pub(super) fn note_group(&mut self, client: Name, group: &str) {
        if self.groups.len() >= CLIENTS_MAX {
            self.groups.clear();
        }
        let (group, groups) = (Name(self.hasher.hash_one(group)), self.groups.entry(client).or_default());
        if groups.len() <= CLIENT_GROUPS_MAX && !groups.contains(&group) {
            groups.push(group);
        }
    }

    pub(super) fn note(&mut self, client: Name, id: TopicPartition, offsets: Range<Offset>, now: Instant) {
        let Partition { known_from, spans, refusals, .. } = self.partitions.entry(id).or_default();
        refusals
            .iter_mut()
            .filter(|one| one.client == client)
            .for_each(|one| _ = one.next.get_or_insert(offsets.start));
        let touches = |span: &&mut Span| {
            span.client == client && span.offsets.start <= offsets.end && offsets.start <= span.offsets.end
        };
        if let Some(span) = spans.iter_mut().find(touches) {
            (span.offsets, span.used) =
                (span.offsets.start.min(offsets.start)..span.offsets.end.max(offsets.end), now);
            return;
        }
        let mut span = Span { client, offsets, used: now };
        if spans.len() < PARTITION_SPANS_MAX && self.spans < SPANS_MAX {
            self.spans += 1;
            spans.reserve_exact(1);
            return spans.push(span);
        }
        if let Some(oldest) = spans.iter_mut().min_by_key(|span| span.used) {
            std::mem::swap(oldest, &mut span);
        }
        *known_from = span.offsets.end.max(*known_from);
    }

    pub(super) fn note_out_of_range(&mut self, client: Name, id: TopicPartition, offset: Offset) {
        let Some(Partition { refusals, .. }) =
            self.partitions.get_mut(&id).filter(|_| self.spans < SPANS_MAX)
        else {
            return;
        };
        self.spans -= refusals.len();
        refusals.retain(|one| (one.client, one.offset) != (client, offset));
        refusals.drain(..(refusals.len() + 1).saturating_sub(REFUSALS_MAX));
        refusals.push(OutOfRange { client, offset, next: None });
        self.spans += refusals.len();
    }

    pub(super) fn is_newer(&self, id: TopicPartition, time: Timestamp) -> bool {
        self.partitions.get(&id).is_some_and(|partition| partition.filled > Some(time))
    }

    /// See [`milepost_history::Context::delivery`].
    #[inline]
    pub(super) fn judge(
        &self,
        id: TopicPartition,
        advance: &Advance<'_>,
        committer: impl FnOnce() -> Option<Name>,
    ) -> Option<Judgement> {
        let partition = self.partitions.get(&id)?;
        let passed = advance.offsets.start..advance.offsets.end.min(partition.end);
        if passed.is_empty() {
            return None;
        }
        let committer = committer()?;
        if let Some(refusal) =
            partition.refusals.iter().find(|one| (one.client, one.offset) == (committer, passed.start))
        {
            // The next fetch of a client with several groups may be that of another one.
            let is_alone = self.has_one_group(committer);
            let began =
                refusal.next.filter(|next| is_alone && passed.contains(next)).unwrap_or(advance.offsets.end);
            if began > passed.start {
                return Some(Judgement { delivery: Delivery::Part, began: Some(began), doubt: None });
            }
        }
        let covers = |span: &Span| {
            span.client == committer
                && span.offsets.start <= passed.start
                && advance.offsets.end <= span.offsets.end
        };
        if partition.spans.iter().any(covers) {
            let doubt = self.has_several_groups(committer).then_some(Doubt::SharedClient);
            return Some(Judgement { delivery: Delivery::All, began: None, doubt });
        }
        let (delivery, began) = self.find_miss(partition, advance, &passed, committer).unwrap_or_default();
        let doubt = if delivery.is_miss() {
            None
        } else {
            self.find_doubt(partition, advance.group, &passed, committer)
        };
        Some(Judgement { delivery, began, doubt })
    }

    pub(super) fn has_one_group(&self, client: Name) -> bool {
        self.groups.get(&client).is_some_and(|groups| groups.len() == 1)
    }

    #[inline]
    fn has_several_groups(&self, client: Name) -> bool {
        self.groups.get(&client).is_some_and(|groups| groups.len() > 1)
    }

    /// The groups of a client; `None` if it may read for any.
    fn groups_of(&self, client: Name) -> Option<&Vec<Name>> {
        self.groups.get(&client).filter(|groups| groups.len() <= CLIENT_GROUPS_MAX)
    }

    /// Whether no client that may read for the group was given any of these offsets.
    pub(super) fn has_missed_all(&self, id: TopicPartition, group: &str, offsets: &Range<Offset>) -> bool {
        let Some(partition) = self.partitions.get(&id) else { return false };
        let group = Name(self.hasher.hash_one(group));
        let may_be_own =
            |span: &Span| self.groups_of(span.client).is_none_or(|groups| groups.contains(&group));
        let is_known = partition.known_from <= offsets.start && offsets.end <= partition.end;
        is_known && partition.holes(offsets, may_be_own).next().as_ref() == Some(offsets)
    }

    /// Finds out whether the offsets count as delivered only because of a client that may read for somebody else.
    fn find_doubt(
        &self,
        partition: &Partition,
        group: &str,
        passed: &Range<Offset>,
        committer: Name,
    ) -> Option<Doubt> {
        let group = Name(self.hasher.hash_one(group));
        let known = passed.start.max(partition.known_from)..passed.end;
        let is_own = |span: &Span| {
            span.client == committer
                || self.groups_of(span.client).is_some_and(|groups| groups.contains(&group))
        };
        let is_only_own = |span: &Span| is_own(span) && !self.has_several_groups(span.client);
        let may_be_own = |span: &Span| is_own(span) || self.groups_of(span.client).is_none();

        if known.is_empty() || partition.holes(&known, is_only_own).next().is_none() {
            return None;
        }
        if partition.holes(&known, is_own).next().is_none() {
            return Some(Doubt::SharedClient);
        }
        // If nobody was given the offsets, the group reads elsewhere, and a mirror commits for it.
        partition.holes(&known, may_be_own).next().is_none().then_some(Doubt::ReaderWithoutGroup)
    }

    fn find_miss(
        &self,
        partition: &Partition,
        advance: &Advance<'_>,
        passed: &Range<Offset>,
        committer: Name,
    ) -> Option<(Delivery, Option<Offset>)> {
        let group = Name(self.hasher.hash_one(advance.group));
        let groups = |span: &Span| self.groups_of(span.client);
        let is_own =
            |span: &Span| span.client == committer || groups(span).is_some_and(|all| all.contains(&group));
        let may_be_own = |span: &Span| is_own(span) || groups(span).is_none();
        // Another client of the group may only have fetched ahead, before a tool moved it.
        let is_for_committer = |span: &Span| span.client == committer || groups(span).is_none();
        if partition.holes(&advance.offsets, is_for_committer).next().is_none() {
            return Some((Delivery::All, None));
        }
        let known = passed.start.max(partition.known_from)..passed.end;
        let last = partition.holes(&known, may_be_own).last()?;

        let own = || partition.spans.iter().filter(|span| is_own(span));
        let has_read_on = last.end < passed.end && own().any(|span| span.offsets.contains(&last.end));
        let has_read_before = own().any(|span| span.offsets.contains(&passed.start.plus(-1)));
        if !(advance.is_read_here || has_read_on || has_read_before) {
            return None;
        }
        let of_committer = || own().filter(|span| span.client == committer).map(|span| &span.offsets);
        let has_jumped = of_committer().any(|span| span.end <= last.start)
            && of_committer().any(|span| span.start == last.end);
        let began = if has_read_on { last.end } else { advance.offsets.end };
        let delivery = if has_jumped || partition.holes(&known, |_| true).next().is_some() {
            if last == (passed.start..began) { Delivery::Nothing } else { Delivery::Part }
        } else {
            // If the group has no client that fetches, the others may read for it.
            own().next().map(|_| Delivery::ToOthers)?
        };
        Some((delivery, Some(began)))
    }

    pub(super) fn size_bytes(&self) -> usize {
        self.partitions.allocation_size()
            + self.spans * size_of::<Span>()
            + self.groups.allocation_size()
            + self.groups.len() * size_of::<[Name; 4]>()
    }
}

impl Partition {
    /// The parts of these offsets that none of the chosen spans has, in order.
    fn holes(
        &self,
        offsets: &Range<Offset>,
        is_chosen: impl Fn(&Span) -> bool,
    ) -> impl Iterator<Item = Range<Offset>> {
        let Range { start: mut next, end } = *offsets;
        let overlaps = |span: &&Span| span.offsets.start < end && span.offsets.end > next && is_chosen(span);
        let mut chosen: Vec<_> =
            self.spans.iter().filter(overlaps).map(|span| span.offsets.clone()).collect();
        chosen.sort_unstable_by_key(|span| span.start);
        chosen.into_iter().chain(std::iter::once(end..end)).filter_map(move |span| {
            let hole = next..span.start;
            next = next.max(span.end);
            (!hole.is_empty()).then_some(hole)
        })
    }
}
