//! What requests ask of the history, and what they tell it.
//!
//! A group *skips* records when it moves past them unread. A consumer *returns* when it reads again after its
//! group's offsets have expired or were deleted. The *restore* reads the stored history when this server
//! takes over the data; what happens before it has read the events is *early*.

use std::collections::BTreeMap;
use std::ops::Range;

use milepost_history::Acknowledgement;
use milepost_history_logs::Unread;
use milepost_log::LogSet;
use milepost_model::{Instant, Now, Offset, PartitionIndex, Timestamp, TopicId, TopicPartition, named};
use milepost_wire::ErrorCode;
use milepost_wire::messages::fetch::FetchRequest;

use super::causes::Client;
use super::follower::{History, State};
use super::inputs::Known;
use super::lines::{self, Return};
use super::pages::{self, HistoryPage, HistoryQuery};
use crate::errors::Refusal;
use crate::request::RequestKey;
use crate::topics;

/// What a returning client does at its new offsets, in the words of the server's log.
const READS_FROM: &str = "reads from";

impl History {
    /// One part of a page of the history, with what the client may see.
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
        let page = self.read(logs, query, may_wait, now).and_then(|mut page| {
            pages::filter(&mut page, query, known.access(key))?;
            Ok(page)
        });

        match page {
            Ok(page) => Ok(page),
            Err(Unread::Downloading) => Err(ErrorCode::KafkaStorageError.into()),
            Err(Unread::Failed(why)) => Err(Refusal::with_message(ErrorCode::KafkaStorageError, why)),
            Err(Unread::Damaged(why)) => {
                let refusal =
                    Refusal::with_message(ErrorCode::InvalidRecord, lines::unusable_history_message(&why));
                self.halt(logs, why);
                Err(refusal)
            }
        }
    }

    /// Adds an acknowledgement. It is durable once a page that is asked for afterwards is current.
    pub(crate) fn acknowledge(&mut self, acknowledgement: &Acknowledgement) -> Result<(), Refusal> {
        let refused = |why: String| Err(Refusal::with_message(ErrorCode::InvalidRequest, why));
        let recording = match &mut self.state {
            State::Recording(recording) => recording,
            State::Restoring(_) => return Err(ErrorCode::CoordinatorLoadInProgress.into()),
            _ => {
                return refused(
                    "the server records no history; check milepost.history.enable and its log".to_owned(),
                );
            }
        };

        // The recorder forgets a group whose offsets are gone, but the group's events remain.
        let group = &acknowledgement.group;
        let has_history = recording.recorder.knows_group(group) || self.notes.recent.group(group).is_some();
        let is_written = has_history && recording.recorder.acknowledge(acknowledgement);
        if !is_written {
            return refused(
                "the group has no history, or has used its share of it; check the name, or try again later"
                    .to_owned(),
            );
        }
        self.notes.recent.acknowledge(acknowledgement);
        Ok(())
    }

    /// Notes that a response tells a client that this offset is out of range.
    pub(crate) fn note_out_of_range(&mut self, key: &RequestKey, id: TopicPartition, offset: Offset) {
        let client = Client::from_request(key);
        if client.is_tracked() {
            let client_hash = self.notes.deliveries.hash_client(&client);
            self.notes.deliveries.note_out_of_range(client_hash, id, offset);
        }
    }

    /// Notes that a response gives these offsets to a client.
    pub(crate) fn note_delivered(
        &mut self,
        key: &RequestKey,
        delivered: impl Iterator<Item = (TopicPartition, Range<Offset>)>,
    ) {
        let client = Client::from_request(key);
        if !self.is_running() || !client.is_tracked() {
            return;
        }
        let client_hash = self.notes.deliveries.hash_client(&client);
        self.notes.deliveries.note_active(client_hash);
        for (id, offsets) in delivered {
            self.notes.deliveries.note_delivered(client_hash, id, offsets, key.admitted);
        }
    }

    /// Notes that a client acts as a member of a group. A consumer that outlives a restart of the server does
    /// not ask for its offsets again. If a transactional producer commits for it, it looks like a reader
    /// without a group until now.
    pub(crate) fn note_member(&mut self, known: Known<'_>, key: &RequestKey, group: &str) {
        let notes = &mut self.notes;
        let Some(reader) = notes.unchecked.reader_without_group(group) else { return };
        let client_hash = notes.deliveries.hash_client(&Client::from_request(key));
        let has_forgotten_clients = notes.deliveries.note_group(client_hash, group);
        if has_forgotten_clients {
            known.audit.log(lines::forgotten_clients_notice());
        }
        if notes.deliveries.reads_for(reader, group) {
            notes.unchecked.withdraw(group);
        }
    }

    /// Notes that a client has asked for offsets of a group, as a consumer does, and is told that these
    /// partitions have none. Its next Fetch of those partitions shows where it begins.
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
        let client = Client::from_request(key);
        let client_hash = notes.deliveries.hash_client(&client);
        let has_forgotten_clients = notes.deliveries.note_group(client_hash, group);
        if has_forgotten_clients {
            known.audit.log(lines::forgotten_clients_notice());
        }

        // The Fetch of a client with several groups may be for any of them.
        let is_only_for_group = client.is_tracked() && notes.deliveries.has_one_group(client_hash);
        // Only a group with recent events can have lost offsets. While the restore still reads the events,
        // that may be any group.
        let mut shared_name = notes.recent.group(group).cloned();
        if shared_name.is_none() && is_early {
            shared_name = Some(group.into());
        }

        for (topic_name, index) in partitions {
            let Some(topic) = known.image.topic(topic_name) else { continue };
            let Some(id) = topics::partition(topic, index.0) else { continue };
            if let Some(group) = &shared_name
                && is_early
            {
                notes.returns.note_told_early(key, group, id);
            } else if let Some(group) = &shared_name
                && notes.recent.lost(group, topic_name, index).is_some()
            {
                notes.returns.note_told(key, group, id);
            } else if is_only_for_group || client.is_own_command() {
                notes.starts.note_told(client_hash, group, id);
            }
        }
    }

    /// Notes the offsets of a Fetch. If its client was told that its group has no offset, they show where
    /// that consumer begins to read.
    pub(crate) fn note_fetch_offsets(
        &mut self,
        known: Known<'_>,
        key: &RequestKey,
        request: &FetchRequest<'_>,
        now: Now,
    ) {
        // The group may have lost its offsets, and this consumer returns to it.
        if !self.notes.returns.is_empty() {
            self.find_returns(known, key, request);
        }
        // The group may never have committed, and this consumer begins later than where it had waited before.
        if self.notes.starts.awaits_fetch() {
            self.find_jumps(known, key, request, now);
        }
    }

    /// Notes where a consumer begins that returns to a group which has lost its offsets, and warns of its
    /// first Fetch.
    fn find_returns(&mut self, known: Known<'_>, key: &RequestKey, request: &FetchRequest<'_>) {
        let mut by_group: BTreeMap<_, Vec<Return>> = BTreeMap::new();
        let notes = &mut self.notes;
        for Fetched { topic, id, offset } in fetched_partitions(known, key, request) {
            notes.returns.note_fetch(key, id, offset, |group| {
                if let Some(lost) = notes.recent.lost(group, topic, id.partition) {
                    let partition = named::TopicPartition::new(topic, id.partition);
                    by_group.entry(group.clone()).or_default().push(Return {
                        partition,
                        lost,
                        new_offset: offset,
                    });
                }
            });
        }

        // A later event may show that the offsets are back. `find_early_returns` warns when the restore has
        // read all events.
        if self.is_reading_events() {
            return;
        }
        for (group, returns) in by_group {
            let actor = Client::from_request(key).actor();
            lines::log_return(&group, Some(&actor), READS_FROM, &returns, known.audit);
        }
    }

    /// Writes the event of a consumer that starts later than where it had waited without a commit.
    fn find_jumps(&mut self, known: Known<'_>, key: &RequestKey, request: &FetchRequest<'_>, now: Now) {
        let client = Client::from_request(key);
        let notes = &mut self.notes;
        let client_hash = notes.deliveries.hash_client(&client);
        // `milepost consume` fetches right after it has asked for its offsets. The server does not note what
        // our commands are given, so their starts show no jump.
        if client.is_own_command() {
            for Fetched { id, offset, .. } in fetched_partitions(known, key, request) {
                notes.starts.note_fetch(client_hash, id, offset);
            }
            return;
        }
        // The Fetch of a client with several groups may be for any of them.
        if !notes.deliveries.has_one_group(client_hash) {
            return;
        }

        let mut by_group: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for Fetched { topic, id, offset } in fetched_partitions(known, key, request) {
            let Some((group, offsets)) = notes.starts.note_fetch(client_hash, id, offset) else { continue };
            // A consumer that was given records, and never commits, starts at the end by design.
            if notes.deliveries.has_missed_all(id, &group, &offsets) {
                by_group
                    .entry(group)
                    .or_default()
                    .push((named::TopicPartition::new(topic, id.partition), offsets));
            }
        }

        let State::Recording(recording) = &mut self.state else { return };
        if by_group.is_empty() {
            return;
        }
        for (group, jumps) in by_group {
            let mut context = notes.recorder_context(known, now);
            recording.recorder.note_jumps(&group, &jumps, client.actor(), now.wall, &mut context);
        }
        // The next step writes the new events.
        self.follow_at(now.monotonic, now.monotonic);
    }

    /// Returns a group's offset after the last commit that the history has checked for skips, or `None` if it
    /// knows no such offset. A later commit may still turn out to be a skip, so a hold keeps the records from
    /// this offset on for the undo.
    pub(crate) fn judged_offset(
        &mut self,
        group: &str,
        topic: &str,
        partition: PartitionIndex,
    ) -> Option<Offset> {
        match &mut self.state {
            State::Recording(recording) => recording.recorder.offset(group, topic, partition),
            // Until the restore ends, any commit may be unchecked, so all records must stay.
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
        self.notes.recent.first_skipped(group, &named::TopicPartition::new(topic, partition), now)
    }

    /// Whether the restore has yet to show which groups have lost offsets. Clients get answers meanwhile, and
    /// do not ask again.
    pub(super) fn is_reading_events(&self) -> bool {
        matches!(&self.state, State::Restoring(restoring) if restoring.is_reading_events())
    }

    /// Runs when the restore has read the events. Warns of the consumers that have meanwhile returned to a
    /// group with lost offsets, and forgets the clients of all other groups.
    pub(super) fn find_early_returns(&mut self, known: Known<'_>) {
        let mut by_client: BTreeMap<_, Vec<Return>> = BTreeMap::new();
        let recent = &self.notes.recent;
        self.notes.returns.retain(|group, id, client, lowest_fetched| {
            let Some(topic) = known.image.topic_by_id(id.topic) else { return false };
            let Some(lost) = recent.lost(group, &topic.name, id.partition) else { return false };
            if let Some(new_offset) = lowest_fetched {
                let partition = named::TopicPartition::new(&*topic.name, id.partition);
                by_client.entry((group.clone(), client.actor())).or_default().push(Return {
                    partition,
                    lost,
                    new_offset,
                });
            }
            true
        });

        for ((group, actor), returns) in by_client {
            lines::log_return(&group, Some(&actor), READS_FROM, &returns, known.audit);
        }
    }
}

/// A partition in a Fetch, and the offset from which the client reads it.
struct Fetched<'a> {
    topic: &'a str,
    id: TopicPartition,
    offset: Offset,
}

/// The partitions of a Fetch that exist, and that its client may see.
fn fetched_partitions<'a>(
    known: Known<'a>,
    key: &'a RequestKey,
    request: &'a FetchRequest<'_>,
) -> impl Iterator<Item = Fetched<'a>> {
    let visible_topics = request.topics.iter().filter_map(move |asked| {
        // Older versions of Fetch name a topic, and newer ones give its id.
        let topic = match asked.topic_id {
            TopicId::ZERO => known.image.topic(asked.topic)?,
            id => known.image.topic_by_id(id)?,
        };
        known.access(key).sees_topic(&topic.name).then_some((topic, &asked.partitions))
    });

    visible_topics.flat_map(|(topic, partitions)| {
        partitions.iter().filter_map(move |asked| {
            let id = topics::partition(topic, asked.partition)?;
            Some(Fetched { topic: &topic.name, id, offset: Offset(asked.fetch_offset) })
        })
    })
}
