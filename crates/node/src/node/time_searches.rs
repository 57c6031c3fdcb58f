//! The searches by time of one ListOffsets. The node opens small batches itself, and leaves the others to its driver (`batch_checks`).

use std::collections::BTreeMap;

use milepost_log::{ReadError, Searched, TimeSearch, TimeTarget};
use milepost_model::{LeaderEpoch, Offset, Timestamp, TopicPartition};
use milepost_wire::{ErrorCode, RequestBody};

use super::Node;
use super::request::{Context, Handled, RequestKey};
use crate::access::PermittedPartition;
use crate::errors;

/// A request reads batches for other threads until they have this size, or fill the memory for answers. It reads the next ones when
/// those are searched.
const PENDING_BYTES_MAX: usize = 4 << 20;

/// The position of a record, its timestamp and leader epoch.
type StampedOffset = (Offset, Timestamp, LeaderEpoch);

/// How far the searches of a request have come. It names each partition once.
#[derive(Debug, Default)]
pub(crate) struct TimeSearches {
    results: BTreeMap<TopicPartition, Result<Searched, ErrorCode>>,
    /// Batches for other threads, and their size.
    pending: Vec<(TopicPartition, TimeSearch)>,
    pending_bytes: usize,
    /// The code for unfinished searches, if the request may not wait any longer.
    refusal: Option<ErrorCode>,
    /// How often this turn has looked into a log.
    lookups: usize,
}

impl TimeSearches {
    /// Whether all searches so far have their results.
    pub(crate) fn are_complete(&self) -> bool {
        self.pending.is_empty()
    }

    /// How often this turn has looked into a log. Each time may read files.
    pub(crate) fn lookups(&self) -> usize {
        self.lookups
    }

    /// The state for the next turn.
    pub(crate) fn for_next_turn(self) -> Self {
        Self { lookups: 0, ..self }
    }

    /// About the memory of the results.
    pub(crate) fn size_bytes(&self) -> usize {
        self.results.len() * size_of::<(TopicPartition, Result<Searched, ErrorCode>)>()
    }

    fn note(&mut self, id: TopicPartition, result: Result<Searched, ReadError>) {
        self.results.insert(id, result.map_err(|error| errors::of_read(&error)));
    }
}

impl Node {
    /// Continues the search for a record. The result counts only if [`TimeSearches::are_complete`] afterwards; otherwise repeat the call
    /// after [`Node::search_large_batches`].
    ///
    /// # Errors
    /// What keeps the log from being read.
    pub(crate) fn search_by_time(
        &mut self,
        key: &RequestKey,
        partition: &PermittedPartition<'_>,
        target: TimeTarget,
        searches: &mut TimeSearches,
    ) -> Result<Option<StampedOffset>, ErrorCode> {
        // Every request may have one batch.
        let pending_bytes_max = self.answer_room(key).clamp(1, PENDING_BYTES_MAX);
        let owned = self.ownership.as_mut().ok_or(ErrorCode::NotLeaderOrFollower)?;
        let id = partition.id();
        loop {
            let from = match searches.results.get(&id).copied().transpose()? {
                Some(Searched::Done(found)) => return Ok(found),
                Some(Searched::ContinuesAt(next)) => next,
                None => Offset::ZERO,
            };
            if let Some(code) = searches.refusal {
                return Err(code);
            }
            if searches.pending_bytes >= pending_bytes_max {
                return Ok(None);
            }
            searches.lookups += 1;
            let result = match owned.logs.search_by_time(id, target, from) {
                Ok(Some(search)) => {
                    let Some(result) = owned.waits.checks.search_if_short(&search) else {
                        searches.pending_bytes += search.held_bytes();
                        searches.pending.push((id, search));
                        return Ok(None);
                    };
                    result
                }
                Ok(None) => Ok(Searched::Done(None)),
                Err(error) => Err(error),
            };
            searches.note(id, result);
        }
    }

    /// Holds a request until other threads have searched its large batches, and continues it with `resume`.
    pub(crate) fn search_large_batches(
        &mut self,
        context: Context<'_>,
        TimeSearches { results, pending, .. }: TimeSearches,
        resume: impl FnOnce(&mut Self, Context<'_>, RequestBody<'_>, TimeSearches) -> Handled + 'static,
    ) {
        self.hold_for_searches(context, pending, move |node, context, body, done| {
            let mut searches = TimeSearches { results, ..TimeSearches::default() };
            match done {
                Ok(done) => done.searched.into_iter().for_each(|(id, result)| searches.note(id, result)),
                Err(code) => searches.refusal = Some(code),
            }
            resume(node, context, body, searches)
        });
    }
}
