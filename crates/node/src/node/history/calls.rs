//! What the node and its handlers do with the history.

use std::collections::BTreeMap;

use milepost_history::{Place, Tier};
use milepost_model::{Instant, Now, Offset, PartitionIndex, TopicId};
use milepost_wire::ErrorCode;
use milepost_wire::messages::fetch::FetchRequest;

use super::causes::Client;
use super::{History, HistoryPage, HistoryQuery, Known, NodeParts, lines, pages};
use crate::errors::Refusal;
use crate::history_logs::{self, Unread};
use crate::node::fetch_waits::WakeReason;
use crate::node::{Node, Phase, RequestKey};
use crate::topics;

impl Node {
    /// The history, and what it uses.
    fn history(&mut self) -> Option<(&mut History, NodeParts<'_>)> {
        let owned = self.ownership.as_mut()?;
        let known = Known {
            image: owned.metadata.image(),
            groups: &owned.coordinators,
            settings: &self.settings,
            audit: &self.audit,
            is_in_cluster: self.placement.me().is_some(),
        };
        Some((&mut owned.history, NodeParts { logs: &mut owned.logs, known }))
    }

    /// An ownership has begun, or its metadata has changed.
    pub(in crate::node) fn adjust_history(&mut self, now: Now) {
        if let Some((history, around)) = self.history() {
            history.adjust(around, now);
        }
    }

    /// Takes a step of the history, and wakes the readers that waited for it.
    pub(in crate::node) fn continue_history(&mut self, now: Now, clock: &dyn Fn() -> Instant) {
        // A hand-over waits until nothing is written any more. The next owner reads the rest.
        let is_paused = self.membership.is_paused && self.phase == Phase::Running;
        let Some((history, around)) = self.history() else { return };
        if is_paused {
            return history.postpone(now.monotonic);
        }
        let before = history.readable();
        history.step(around, now, clock);
        if history.readable() != before
            && let Some(fetches) = self.fetches_mut()
        {
            fetches.wake(&[history_logs::partition(Tier::Events)], WakeReason::Growth);
        }
    }

    /// A page of the history, with what the client may see.
    ///
    /// # Errors
    /// INVALID_RECORD if the history is damaged; a code that clients retry if it cannot be read now.
    pub(crate) fn read_history(
        &mut self,
        key: &RequestKey,
        query: &mut HistoryQuery,
        may_wait: bool,
    ) -> Result<HistoryPage, Refusal> {
        let now = self.called_at();
        let (history, around) = self.history().ok_or(ErrorCode::NotLeaderOrFollower)?;
        let page = history.read(around.logs, query, may_wait, now);
        match page.and_then(|mut page| pages::filter(&mut page, query, self.access(key)).map(|()| page)) {
            Ok(page) => Ok(page),
            Err(Unread::Downloading) => Err(ErrorCode::KafkaStorageError.into()),
            Err(Unread::Failed(why)) => Err(Refusal::with_message(ErrorCode::KafkaStorageError, why)),
            Err(Unread::Damaged(why)) => {
                let refusal = Refusal::with_message(ErrorCode::InvalidRecord, lines::of_damage(&why));
                if let Some((history, around)) = self.history() {
                    history.halt(around.logs, why);
                }
                Err(refusal)
            }
        }
    }

    /// A client is told that a group has no offsets in these partitions.
    pub(crate) fn note_missing_offsets<'a>(
        &mut self,
        key: &RequestKey,
        group: &str,
        partitions: impl Iterator<Item = (&'a str, PartitionIndex)>,
    ) {
        let Some((History { notes, .. }, around)) = self.history() else { return };
        let Some(group) = notes.recent.group(group) else { return };
        for (name, index) in
            partitions.filter(|(name, index)| notes.recent.lost(group, name, *index).is_some())
        {
            if let Some(id) =
                around.known.image.topic(name).and_then(|topic| topics::partition(topic, index.0))
            {
                notes.returns.note_told(key, group, id);
            }
        }
    }

    /// A client fetches. It may be a consumer that returns to a group which has lost its offsets.
    pub(crate) fn note_fetch_offsets(&mut self, key: &RequestKey, request: &FetchRequest<'_>) {
        if self.ownership.as_ref().is_none_or(|owned| owned.history.notes.returns.is_empty()) {
            return;
        }
        let mut returns: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for asked in &request.topics {
            let topic = match asked.topic_id {
                TopicId::ZERO => self.image().topic(asked.topic),
                id => self.image().topic_by_id(id),
            };
            let Some(topic) = topic.filter(|topic| self.access(key).sees_topic(&topic.name)).cloned() else {
                continue;
            };
            let Some((History { notes, .. }, _)) = self.history() else { return };
            for one in &asked.partitions {
                let Some(id) = topics::partition(&topic, one.partition) else { continue };
                let offset = Offset(one.fetch_offset);
                notes.returns.note_fetch(key, id, offset, |group| {
                    let lost = notes.recent.lost(group, &topic.name, id.partition);
                    let one = lost.map(|lost| (Place::new(&*topic.name, id.partition), lost, offset));
                    returns.entry(group.clone()).or_default().extend(one);
                });
            }
        }
        for (group, returns) in returns {
            lines::log_return(&group, Some(&Client::of(key).actor()), ("reads from", &returns), &self.audit);
        }
    }
}
