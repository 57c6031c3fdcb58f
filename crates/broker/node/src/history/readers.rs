//! What requests ask of the history, and what they tell it.

use std::collections::BTreeMap;
use std::ops::Range;

use milepost_history::{Acknowledgement, Place};
use milepost_history_logs::Unread;
use milepost_log::LogSet;
use milepost_metadata::{DELIVERIES_FROM_LEVEL, UNCOMMITTED_JUMPS_FROM_LEVEL};
use milepost_model::{Instant, Now, Offset, PartitionIndex, Timestamp, TopicId, TopicPartition};
use milepost_wire::ErrorCode;
use milepost_wire::messages::fetch::FetchRequest;

use super::causes::Client;
use super::follower::State;
use super::{lines, pages};
use crate::errors::Refusal;
use crate::history::follower::History;
use crate::history::inputs::Known;
use crate::history::pages::{HistoryPage, HistoryQuery};
use crate::request::RequestKey;
use crate::topics;

const READS_FROM: &str = "reads from";

impl History {
    /// A page of the history, with what the client may see.
    ///
    /// # Errors
    /// INVALID_RECORD if a whole log is unusable; a code that clients retry if it cannot be read now.
    pub(crate) fn read_page(
        &mut self,
        (logs, known): (&mut LogSet, Known<'_>),
        now: Instant,
        key: &RequestKey,
        query: &mut HistoryQuery,
        may_wait: bool,
    ) -> Result<HistoryPage, Refusal> {
        let page = self.read(logs, query, may_wait, now);
        match page.and_then(|mut page| pages::filter(&mut page, query, known.access(key)).map(|()| page)) {
            Ok(page) => Ok(page),
            Err(Unread::Downloading) => Err(ErrorCode::KafkaStorageError.into()),
            Err(Unread::Failed(why)) => Err(Refusal::with_message(ErrorCode::KafkaStorageError, why)),
            Err(Unread::Damaged(why)) => {
                let refusal = Refusal::with_message(ErrorCode::InvalidRecord, lines::of_damage(&why));
                self.halt(logs, why);
                Err(refusal)
            }
        }
    }

    /// Adds an acknowledgement. It is durable when a page that is asked for afterwards is current.
    pub(crate) fn acknowledge(&mut self, known: Known<'_>, one: &Acknowledgement) -> Result<(), Refusal> {
        let refused = |why: String| Err(Refusal::with_message(ErrorCode::InvalidRequest, why));
        if !known.has_level(DELIVERIES_FROM_LEVEL) {
            let level = known.image.format_level();
            return refused(format!(
                "an acknowledgement needs format level {DELIVERIES_FROM_LEVEL}, and the cluster has level {level}; run `milepost cluster upgrade`"
            ));
        }
        let recording = match &mut self.state {
            State::Recording(recording) => recording,
            State::Restoring(_) => return Err(ErrorCode::CoordinatorLoadInProgress.into()),
            _ => {
                return refused(
                    "the server records no history; check milepost.history.enable and its log".to_owned(),
                );
            }
        };
        // The recorder forgets a group whose offsets are gone, but its events remain.
        let has_history =
            recording.recorder.knows_group(&one.group) || self.notes.recent.group(&one.group).is_some();
        if !has_history || !recording.recorder.acknowledge(one) {
            return refused(
                "the group has no history, or has used its share of it; check the name, or try again later"
                    .to_owned(),
            );
        }
        self.notes.recent.acknowledge(one);
        Ok(())
    }

    /// A response tells a client that this offset is out of range.
    pub(crate) fn note_out_of_range(&mut self, key: &RequestKey, id: TopicPartition, offset: Offset) {
        let client = Client::of(key);
        if client.is_tracked() {
            self.notes.deliveries.note_out_of_range(self.notes.deliveries.name(&client), id, offset);
        }
    }

    /// A response gives these offsets to a client.
    pub(crate) fn note_delivered(
        &mut self,
        key: &RequestKey,
        delivered: impl Iterator<Item = (TopicPartition, Range<Offset>)>,
    ) {
        let client = Client::of(key);
        if self.is_running() && client.is_tracked() {
            let name = self.notes.deliveries.name(&client);
            delivered.for_each(|(id, offsets)| self.notes.deliveries.note(name, id, offsets, key.admitted));
        }
    }

    /// A client asks for offsets of a group, as a consumer does, and is told that these partitions have none.
    pub(crate) fn note_missing_offsets<'a>(
        &mut self,
        known: Known<'_>,
        key: &RequestKey,
        group: &str,
        partitions: impl Iterator<Item = (&'a str, PartitionIndex)>,
    ) {
        if !self.is_running() {
            return;
        }
        let is_early = self.is_reading_events();
        let notes = &mut self.notes;
        let client = Client::of(key);
        let client_name = notes.deliveries.name(&client);
        notes.deliveries.note_group(client_name, group);
        // The Fetch of a client with several groups may be for any of them.
        let has_own_id = client.is_tracked() && notes.deliveries.has_one_group(client_name);
        let shared_name = notes.recent.group(group).cloned().or_else(|| is_early.then(|| group.into()));

        for (name, index) in partitions {
            let Some(id) = known.image.topic(name).and_then(|topic| topics::partition(topic, index.0)) else {
                continue;
            };
            match &shared_name {
                Some(group) if is_early => notes.returns.note_told_early(key, group, id),
                Some(group) if notes.recent.lost(group, name, index).is_some() => {
                    notes.returns.note_told(key, group, id);
                }
                _ if has_own_id => notes.starts.note_told(client_name, group, id),
                _ => {}
            }
        }
    }

    /// A client fetches. It may be a consumer that starts where its group has no offset.
    pub(crate) fn note_fetch_offsets(
        &mut self,
        known: Known<'_>,
        key: &RequestKey,
        request: &FetchRequest<'_>,
        now: Now,
    ) {
        if !self.notes.returns.is_empty() {
            self.find_returns(known, key, request);
        }
        if self.notes.starts.awaits_fetch() {
            self.find_jumps(known, key, request, now);
        }
    }

    /// Warns of a consumer that returns to a group which has lost its offsets.
    fn find_returns(&mut self, known: Known<'_>, key: &RequestKey, request: &FetchRequest<'_>) {
        let mut returns: BTreeMap<_, Vec<_>> = BTreeMap::new();
        let notes = &mut self.notes;
        for (topic, id, offset) in fetched(known, key, request) {
            notes.returns.note_fetch(key, id, offset, |group| {
                let lost = notes.recent.lost(group, topic, id.partition);
                let one = lost.map(|lost| (Place::new(topic, id.partition), lost, offset));
                returns.entry(group.clone()).or_default().extend(one);
            });
        }
        for (group, returns) in returns.into_iter().filter(|_| !self.is_reading_events()) {
            lines::log_return(&group, Some(&Client::of(key).actor()), (READS_FROM, &returns), known.audit);
        }
    }

    /// Writes the event of a consumer that starts later than where it had waited without a commit.
    fn find_jumps(&mut self, known: Known<'_>, key: &RequestKey, request: &FetchRequest<'_>, now: Now) {
        let client = Client::of(key);
        let notes = &mut self.notes;
        let client_name = notes.deliveries.name(&client);
        if !notes.deliveries.has_one_group(client_name) {
            return;
        }
        let mut jumps: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (topic, id, offset) in fetched(known, key, request) {
            let Some((group, offsets)) = notes.starts.note_fetch(client_name, id, offset) else { continue };
            // A consumer that was given records, and never commits, starts at the end by design.
            if notes.deliveries.has_missed_all(id, &group, &offsets) {
                jumps.entry(group).or_default().push((Place::new(topic, id.partition), offsets));
            }
        }

        let State::Recording(recording) = &mut self.state else { return };
        if jumps.is_empty() || !known.has_level(UNCOMMITTED_JUMPS_FROM_LEVEL) {
            return;
        }
        for (group, jumps) in jumps {
            recording.recorder.note_jumps(
                &group,
                &jumps,
                client.actor(),
                now.wall,
                &mut notes.witness(known, now),
            );
        }
        self.follow_at(now.monotonic, now.monotonic);
    }

    /// The offset of a group before the commits that the history has yet to judge. While it loads, that may be any.
    pub(crate) fn judged_offset(
        &mut self,
        group: &str,
        topic: &str,
        partition: PartitionIndex,
    ) -> Option<Offset> {
        match &mut self.state {
            State::Recording(recording) => recording.recorder.offset(group, topic, partition),
            State::Restoring(_) => Some(Offset::ZERO),
            State::Waiting | State::Off | State::Damaged(_) => None,
        }
    }

    /// The first offset that a group has skipped in a partition, while that skip is open.
    pub(crate) fn first_skipped(
        &mut self,
        group: &str,
        topic: &str,
        partition: PartitionIndex,
        now: Timestamp,
    ) -> Option<Offset> {
        self.notes.recent.first_skipped(group, &Place::new(topic, partition), now)
    }

    /// Whether the restore has yet to show which groups have lost offsets. Clients get answers meanwhile, and do not ask again.
    pub(super) fn is_reading_events(&self) -> bool {
        matches!(&self.state, State::Restoring(restoring) if restoring.is_reading_events())
    }

    /// The restore has read the events. Warns of the consumers that have returned meanwhile, and forgets the other clients.
    pub(super) fn find_early_returns(&mut self, known: Known<'_>) {
        let mut returns: BTreeMap<_, Vec<_>> = BTreeMap::new();
        let recent = &self.notes.recent;
        self.notes.returns.retain(|group, id, client, fetched| {
            let Some(topic) = known.image.topic_by_id(id.topic) else { return false };
            let Some(lost) = recent.lost(group, &topic.name, id.partition) else { return false };
            let one = fetched.map(|offset| (Place::new(&*topic.name, id.partition), lost, offset));
            returns.entry((group.clone(), client.actor())).or_default().extend(one);
            true
        });
        for ((group, actor), returns) in returns {
            lines::log_return(&group, Some(&actor), (READS_FROM, &returns), known.audit);
        }
    }
}

/// The partitions of a Fetch that its client may see, each with the name of its topic and the offset.
fn fetched<'a>(
    known: Known<'a>,
    key: &'a RequestKey,
    request: &'a FetchRequest<'_>,
) -> impl Iterator<Item = (&'a str, TopicPartition, Offset)> {
    let visible = request.topics.iter().filter_map(move |asked| {
        let topic = match asked.topic_id {
            TopicId::ZERO => known.image.topic(asked.topic)?,
            id => known.image.topic_by_id(id)?,
        };
        known.access(key).sees_topic(&topic.name).then_some((topic, &asked.partitions))
    });
    visible.flat_map(|(topic, partitions)| {
        partitions.iter().filter_map(move |asked| {
            Some((&*topic.name, topics::partition(topic, asked.partition)?, Offset(asked.fetch_offset)))
        })
    })
}
