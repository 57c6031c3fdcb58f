//! Finds the records that a response to Fetch delivers. Its first batch may begin before the client's position, and a request in a
//! session names only the positions that have changed.

use std::collections::BTreeMap;

use milepost_model::{PartitionIndex, TopicId, TopicPartition};
use milepost_wire::ErrorCode;
use milepost_wire::messages::fetch::{FetchRequest, FetchResponse};

use crate::Error;
use crate::inspect::records;
use crate::verdict::ledger::Ledger;

/// A topic by name or by id, as the version of the request has it, and a partition.
type Positions = BTreeMap<(String, TopicId, i32), i64>;

/// The most sessions whose positions are kept: several times as many as the node keeps by default.
const SESSIONS_MAX: usize = 4096;

#[derive(Default)]
pub(super) struct Fetches {
    /// By session id, each with the number of its last fetch.
    sessions: BTreeMap<i32, (u64, Positions)>,
    count: u64,
}

impl Fetches {
    pub(super) fn note(
        &mut self,
        client_id: &str,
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
                ledger.note_fetch(client_id, at, from..next, delivered);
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
