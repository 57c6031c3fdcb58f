//! What requests ask of the history, and what they tell it.

use std::collections::BTreeMap;

use milepost_history::Place;
use milepost_history_logs::Unread;
use milepost_log::LogSet;
use milepost_model::{Instant, Offset, PartitionIndex, TopicId};
use milepost_wire::ErrorCode;
use milepost_wire::messages::fetch::FetchRequest;

use super::causes::Client;
use super::{lines, pages};
use crate::errors::Refusal;
use crate::history::follower::History;
use crate::history::inputs::Known;
use crate::history::pages::{HistoryPage, HistoryQuery};
use crate::request::RequestKey;
use crate::topics;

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

    /// A client is told that a group has no offsets in these partitions.
    pub(crate) fn note_missing_offsets<'a>(
        &mut self,
        known: Known<'_>,
        key: &RequestKey,
        group: &str,
        partitions: impl Iterator<Item = (&'a str, PartitionIndex)>,
    ) {
        let notes = &mut self.notes;
        let Some(group) = notes.recent.group(group) else { return };
        for (name, index) in
            partitions.filter(|(name, index)| notes.recent.lost(group, name, *index).is_some())
        {
            if let Some(id) = known.image.topic(name).and_then(|topic| topics::partition(topic, index.0)) {
                notes.returns.note_told(key, group, id);
            }
        }
    }

    /// A client fetches. It may be a consumer that returns to a group which has lost its offsets.
    pub(crate) fn note_fetch_offsets(
        &mut self,
        known: Known<'_>,
        key: &RequestKey,
        request: &FetchRequest<'_>,
    ) {
        if self.notes.returns.is_empty() {
            return;
        }
        let mut returns: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for asked in &request.topics {
            let topic = match asked.topic_id {
                TopicId::ZERO => known.image.topic(asked.topic),
                id => known.image.topic_by_id(id),
            };
            let Some(topic) = topic.filter(|topic| known.access(key).sees_topic(&topic.name)) else {
                continue;
            };
            let notes = &mut self.notes;
            for one in &asked.partitions {
                let Some(id) = topics::partition(topic, one.partition) else { continue };
                let offset = Offset(one.fetch_offset);
                notes.returns.note_fetch(key, id, offset, |group| {
                    let lost = notes.recent.lost(group, &topic.name, id.partition);
                    let one = lost.map(|lost| (Place::new(&*topic.name, id.partition), lost, offset));
                    returns.entry(group.clone()).or_default().extend(one);
                });
            }
        }
        for (group, returns) in returns {
            lines::log_return(&group, Some(&Client::of(key).actor()), ("reads from", &returns), known.audit);
        }
    }
}
