//! What the server knows beyond the records: the recorder asks for it when it writes an event.

use std::collections::BTreeMap;

use milepost_groups::OffsetsRetention;
use milepost_history::{Actor, Cause, Context, Event, EventKind, Place, RecordId};
use milepost_model::{Now, Offset, Timestamp};

use super::causes::Causes;
use super::inputs::Known;
use super::lines;
use super::recent::Recent;
use super::returns::Returns;
use crate::topics;

/// Events that are older than the start by this much get no line, in milliseconds. A new history finds those of weeks.
const NEWS_MS: i64 = 600_000;

/// What is kept beside the recorder.
#[derive(Default)]
pub(super) struct Notes {
    pub(super) causes: Causes,
    pub(super) returns: Returns,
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
        let Self { causes, returns, recent, events, began } = self;
        Witness { known, now, causes, returns, recent, events, news_from: began.plus_ms(-NEWS_MS) }
    }
}

pub(super) struct Witness<'a> {
    pub(super) known: Known<'a>,
    pub(super) now: Now,
    pub(super) causes: &'a mut Causes,
    returns: &'a mut Returns,
    recent: &'a mut Recent,
    events: &'a mut BTreeMap<EventKind, u64>,
    news_from: Timestamp,
}

impl Context for Witness<'_> {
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
