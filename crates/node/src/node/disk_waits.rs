//! What follows when something is durable: most often the response to a request.

use milepost_metadata::METADATA_PARTITION;
use milepost_model::{Instant, Now, Offset, TopicPartition};
use milepost_wire::ErrorCode;

use super::Node;
use super::durable_waits::Edge;
use super::request::{Context, RequestKey};
use crate::errors::Refusal;

/// A request with its results, until they are durable.
pub(crate) trait DurableWait {
    /// Refuses results that are not known to be durable. They may become so later.
    fn refuse(&mut self, scope: RefusalScope, why: GivenUp);

    /// Continues when all results are durable or refused.
    fn finish(self: Box<Self>, node: &mut Node, now: Now);
}

/// Why a request waits no longer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum GivenUp {
    TimedOut,
    TopicDeleted,
    Stopped,
    /// Another server owns the journal.
    Fenced,
}

impl GivenUp {
    /// The code for a request to the leader of a partition. `deleted` is the one if the topic is deleted.
    pub(crate) fn code_of_leader(self, deleted: ErrorCode) -> ErrorCode {
        match self {
            Self::TimedOut => ErrorCode::RequestTimedOut,
            Self::TopicDeleted => deleted,
            Self::Stopped => ErrorCode::KafkaStorageError,
            Self::Fenced => ErrorCode::NotLeaderOrFollower,
        }
    }

    /// The code for a request that changes metadata.
    fn code_of_controller(self) -> ErrorCode {
        match self {
            Self::TimedOut | Self::TopicDeleted => ErrorCode::RequestTimedOut,
            Self::Stopped => ErrorCode::KafkaStorageError,
            Self::Fenced => ErrorCode::NotController,
        }
    }
}

/// The results of a request that are refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RefusalScope {
    All,
    /// Those in one partition.
    In(TopicPartition),
}

impl RefusalScope {
    pub(crate) fn includes(self, partition: TopicPartition) -> bool {
        match self {
            Self::All => true,
            Self::In(one) => one == partition,
        }
    }
}

/// The result of one change of the metadata.
pub(crate) trait ChangeResult {
    /// Replaces a success. It is not known to be durable.
    fn refuse(&mut self, code: ErrorCode);
}

impl<T> ChangeResult for Result<T, Refusal> {
    fn refuse(&mut self, code: ErrorCode) {
        if self.is_ok() {
            *self = Err(code.into());
        }
    }
}

/// Responds to a request that changes metadata.
pub(crate) type FinishChanges<T> = fn(&mut Node, &RequestKey, &[T]);

/// A request that changes metadata.
struct Changes<T> {
    key: RequestKey,
    results: Vec<T>,
    finish: FinishChanges<T>,
}

impl<T: ChangeResult> DurableWait for Changes<T> {
    fn refuse(&mut self, scope: RefusalScope, why: GivenUp) {
        // A new partition that is deleted already did exist.
        if scope == RefusalScope::All {
            self.results.iter_mut().for_each(|result| result.refuse(why.code_of_controller()));
        }
    }

    fn finish(self: Box<Self>, node: &mut Node, _: Now) {
        (self.finish)(node, &self.key, &self.results);
    }
}

impl Node {
    /// Responds to a request that changes metadata once its last record is durable; at once if it has written none.
    pub(crate) fn finish_changes<T: ChangeResult + 'static>(
        &mut self,
        context: Context<'_>,
        last: Option<Offset>,
        deadline: Instant,
        results: Vec<T>,
        finish: FinishChanges<T>,
    ) {
        match last {
            Some(record) => {
                let changes = Changes { key: context.key.clone(), results, finish };
                self.wait_for_metadata(record, deadline, Box::new(changes));
            }
            None => finish(self, context.key, &results),
        }
    }

    /// As [`Node::finish_changes`], for new partitions, which also have logs then. `written` has the last partition of each changed
    /// topic, and the position of the record.
    pub(crate) fn finish_new_partitions<T: ChangeResult + 'static>(
        &mut self,
        context: Context<'_>,
        written: &[(TopicPartition, Offset)],
        deadline: Instant,
        results: Vec<T>,
        finish: FinishChanges<T>,
    ) {
        let Some(owned) = self.ownership.as_mut().filter(|_| !written.is_empty()) else {
            return finish(self, context.key, &results);
        };
        let records = written.iter().map(|(_, record)| (METADATA_PARTITION, Edge::End, *record));
        let logs = written.iter().map(|(last, _)| (*last, Edge::Log, Offset::ZERO));
        let changes = Changes { key: context.key.clone(), results, finish };
        owned.waits.disk.park_all(records.chain(logs), deadline, Box::new(changes));
    }

    /// Waits until the record at this position of the metadata log is durable.
    pub(super) fn wait_for_metadata(
        &mut self,
        record: Offset,
        deadline: Instant,
        then: Box<dyn DurableWait>,
    ) {
        let owned = self.ownership.as_mut().expect("only an owner writes to the metadata log");
        owned.waits.disk.park(Edge::End, &[(METADATA_PARTITION, record)], deadline, then);
    }

    /// Waits until each partition is durable up to and including its offset. Continues at once if all are.
    pub(crate) fn wait_for_disk(
        &mut self,
        now: Now,
        edge: Edge,
        mut needs: Vec<(TopicPartition, Offset)>,
        deadline: Instant,
        mut then: Box<dyn DurableWait>,
    ) {
        let Some(owned) = &mut self.ownership else {
            let written = needs.iter().map(|(id, _)| *id);
            written.for_each(|id| then.refuse(RefusalScope::In(id), GivenUp::Fenced));
            return then.finish(self, now);
        };
        needs.retain(|(id, last)| match owned.logs.log(*id) {
            Some(log) => {
                let end = if edge == Edge::End { log.high_watermark() } else { log.log_start_offset() };
                *last >= end
            }
            // Nothing would wake a request that waits for a deleted partition.
            None => {
                then.refuse(RefusalScope::In(*id), GivenUp::TopicDeleted);
                false
            }
        });
        if needs.is_empty() {
            then.finish(self, now);
        } else {
            owned.waits.disk.park(edge, &needs, deadline, then);
        }
    }

    /// Continues what waited for a partition below `end`.
    pub(super) fn finish_disk_waits(&mut self, now: Now, partition: TopicPartition, edge: Edge, end: Offset) {
        let Some(owned) = &mut self.ownership else { return };
        for wait in owned.waits.disk.advance(partition, edge, end) {
            wait.finish(self, now);
        }
    }
}
