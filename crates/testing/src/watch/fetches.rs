//! Finds the records that a response to Fetch delivers. Its first batch may begin before the client's position, and a request in a
//! session names only the positions that have changed.

use std::collections::BTreeMap;
use std::ops::Range;

use milepost_model::{PartitionIndex, TopicId, TopicPartition};
use milepost_wire::ErrorCode;
use milepost_wire::messages::fetch::{FetchRequest, FetchResponse};

use crate::Error;
use crate::inspect::records;
use crate::ranges::Ranges;
use crate::verdict::ledger::Ledger;
use crate::verdict::members::Visit;

/// A topic by name or by id, as the version of the request has it, and a partition.
type Positions = BTreeMap<(String, TopicId, i32), i64>;

/// The most sessions whose positions are kept: several times as many as the node keeps by default.
const SESSIONS_MAX: usize = 4096;

#[derive(Default)]
pub(super) struct Fetches {
    /// By session id, each with the number of its last fetch.
    sessions: BTreeMap<i32, (u64, Positions)>,
    count: u64,
    /// By connection: the answers that came after their consumer had left its group. A client drops those, unless it gets the
    /// partition back at the same position; its next fetch tells.
    doubtful: BTreeMap<(u64, TopicPartition), (Range<i64>, Ranges)>,
}

impl Fetches {
    pub(super) fn note_closed(&mut self, connection: u64) {
        self.doubtful.retain(|(other, _), _| *other != connection);
    }

    pub(super) fn note(
        &mut self,
        (client_id, visit): (&str, Visit),
        request: &FetchRequest<'_>,
        response: &FetchResponse<'_>,
        id_of: &mut dyn FnMut(&str) -> Result<Option<TopicId>, Error>,
        ledger: &mut Ledger,
    ) -> Result<(), Error> {
        if response.error_code != ErrorCode::None {
            return Ok(());
        }
        let session = self.sessions.remove(&request.session_id).filter(|_| request.session_epoch > 0);
        let (_, mut positions) = session.unwrap_or_default();
        for topic in &request.topics {
            for one in &topic.partitions {
                positions.insert((topic.topic.to_owned(), topic.topic_id, one.partition), one.fetch_offset);
            }
        }
        for topic in &request.forgotten_topics_data {
            for partition in &topic.partitions {
                positions.remove(&(topic.topic.to_owned(), topic.topic_id, *partition));
            }
        }
        for ((name, id, index), from) in &positions {
            let Some(topic) = (if name.is_empty() { Some(*id) } else { id_of(name)? }) else { continue };
            let at = TopicPartition { topic, partition: PartitionIndex(*index) };
            let earlier = self.doubtful.remove(&(visit.connection, at));
            if let Some((covered, delivered)) = earlier.filter(|(covered, _)| covered.end == *from) {
                ledger.note_fetch(client_id, at, covered, delivered);
            }
            ledger.note_position(client_id, at, *from, visit);
        }
        for topic in &response.responses {
            for data in topic.partitions.iter().filter(|data| data.error_code == ErrorCode::None) {
                let id = if topic.topic.is_empty() { Some(topic.topic_id) } else { id_of(topic.topic)? };
                let Some(id) = id else { continue };
                let from = positions.get(&(topic.topic.to_owned(), topic.topic_id, data.partition_index));
                let from = *from.ok_or_else(|| {
                    Error::Failed(format!("clients have more than {SESSIONS_MAX} fetch sessions"))
                })?;
                let (delivered, next) = records(data, from)?;
                let at = TopicPartition { topic: id, partition: PartitionIndex(data.partition_index) };
                if ledger.is_abandoned(client_id, at, visit) {
                    self.doubtful.insert((visit.connection, at), (from..next, delivered));
                } else {
                    ledger.note_fetch(client_id, at, from..next, delivered);
                }
            }
        }
        if response.session_id != 0 {
            self.count += 1;
            self.sessions.insert(response.session_id, (self.count, positions));
        }
        if self.sessions.len() > SESSIONS_MAX {
            let oldest = self.sessions.values().map(|(used, _)| *used).min();
            self.sessions.retain(|_, (used, _)| Some(*used) != oldest);
        }
        Ok(())
    }
}
