//! What the server knows beyond the records: the recorder asks for it when it writes an event.

use std::collections::BTreeMap;
use std::sync::Arc;

use milepost_groups::OffsetsRetention;
use milepost_history::{Actor, Advance, Cause, Context, Delivery, Event, EventKind, Place, RecordId};
use milepost_metadata::DELIVERIES_FROM_LEVEL;
use milepost_model::{Now, Offset, Timestamp, TopicId, TopicPartition};

use super::causes::Causes;
use super::deliveries::Deliveries;
use super::inputs::Known;
use super::lines;
use super::recent::Recent;
use super::returns::Returns;
use super::starts::Starts;
use super::unchecked::Unchecked;
use crate::topics;

/// Events that are older than the start by this much get no line, in milliseconds. A new history finds those of weeks.
const NEWS_MS: i64 = 600_000;

/// What is kept beside the recorder.
#[derive(Default)]
pub(super) struct Notes {
    pub(super) causes: Causes,
    pub(super) deliveries: Deliveries,
    pub(super) returns: Returns,
    pub(super) starts: Starts,
    pub(super) unchecked: Unchecked,
    pub(super) recent: Recent,
    pub(super) events: BTreeMap<EventKind, u64>,
    began: Timestamp,
}

impl Notes {
    pub(super) fn new(
        next_offsets: impl Iterator<Item = Offset>,
        recent_bytes: usize,
        now: Timestamp,
    ) -> Self {
        Self {
            causes: Causes::new(next_offsets),
            recent: Recent::new(recent_bytes),
            began: now,
            ..Self::default()
        }
    }

    pub(super) fn witness<'a>(&'a mut self, known: Known<'a>, now: Now) -> Witness<'a> {
        let Self { causes, deliveries, returns, starts, unchecked, recent, events, began } = self;
        let deliveries = known.has_level(DELIVERIES_FROM_LEVEL).then_some(&*deliveries);
        Witness {
            known,
            now,
            deliveries,
            last_topic: None,
            causes,
            returns,
            starts,
            unchecked,
            recent,
            events,
            news_from: began.plus_ms(-NEWS_MS),
        }
    }
}

pub(super) struct Witness<'a> {
    pub(super) known: Known<'a>,
    pub(super) now: Now,
    pub(super) causes: &'a mut Causes,
    deliveries: Option<&'a Deliveries>,
    /// Commits for one topic follow each other.
    last_topic: Option<(Arc<str>, Option<TopicId>)>,
    returns: &'a mut Returns,
    starts: &'a mut Starts,
    unchecked: &'a mut Unchecked,
    recent: &'a mut Recent,
    events: &'a mut BTreeMap<EventKind, u64>,
    news_from: Timestamp,
}

impl Witness<'_> {
    #[inline]
    fn topic_id(&mut self, name: &Arc<str>) -> Option<TopicId> {
        match &self.last_topic {
            Some((last, id)) if Arc::ptr_eq(last, name) => *id,
            _ => {
                self.last_topic
                    .insert((Arc::clone(name), self.known.image.topic(name).map(|topic| topic.id)))
                    .1
            }
        }
    }
}

impl Context for Witness<'_> {
    fn delivery(&mut self, advance: &Advance<'_>) -> (Delivery, Option<Offset>) {
        let (Some(deliveries), Some(topic)) =
            (self.deliveries, advance.topic_id.or_else(|| self.topic_id(advance.topic)))
        else {
            return Default::default();
        };
        let committer = || {
            self.causes
                .client(advance.record)
                .filter(|client| client.is_tracked())
                .map(|client| deliveries.name(client))
        };
        let partition = TopicPartition { topic, partition: advance.partition };
        let judgement = deliveries.judge(partition, advance, committer).unwrap_or_default();
        if let Some(doubt) = judgement.doubt {
            self.unchecked.note(advance.group, doubt, self.now.monotonic);
        }
        (judgement.delivery, judgement.began)
    }

    fn is_newer(&mut self, place: &Place, time: Timestamp) -> bool {
        let id =
            self.topic_id(&place.topic).map(|topic| TopicPartition { topic, partition: place.partition });
        self.deliveries.zip(id).is_some_and(|(deliveries, id)| deliveries.is_newer(id, time))
    }

    fn offsets_retention_ms(&mut self, group: &str) -> Option<i64> {
        Some(match self.known.groups.metadata().config_of(group).offsets_retention {
            None => self.known.settings.groups.offsets_retention_ms,
            Some(OffsetsRetention::Ms(ms)) => ms,
            Some(OffsetsRetention::Forever) => i64::MAX,
        })
    }

    fn cause(&mut self, _group: &str, place: &Place, record: RecordId) -> Option<Cause> {
        self.causes.of(record, &place.topic, self.known.image, self.now.monotonic)
    }

    fn is_by_tool(&mut self, record: RecordId) -> bool {
        self.causes.is_by_tool(record)
    }

    fn began_at(&mut self, group: &str, place: &Place, committer: Option<&Actor>) -> Option<Offset> {
        let partition = topics::partition(self.known.image.topic(&place.topic)?, place.partition.0)?;
        self.starts.forget(group, partition);
        self.returns.take(group, partition, committer, self.now.monotonic)
    }

    fn on_event(&mut self, event: &Event) {
        *self.events.entry(event.kind).or_default() += 1;
        if event.time >= self.news_from {
            lines::log_event(event, self.recent, self.known.audit);
        }
        self.recent.add(event);
    }
}
