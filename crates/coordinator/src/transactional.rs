//! The writes of producers' transactions, and the markers that end them.
//!
//! Each is a batch of its own, after the open batch. It is appended before it is replayed, because the log may refuse the producer,
//! and a refused write must not change anything (KAFKA-15784).

use milepost_batch::Marker;
use milepost_log::{AppendError, AppendOrigin, LogSet, MarkerEpoch};
use milepost_model::{Atomicity, Now, Offset, Origin, ProducerIdentity, Shard};

use crate::Refusal;
use crate::batch::transactional_batch;
use crate::buffers::Buffers;
use crate::output::Output;
use crate::runtime::{ShardRuntime, State};
use crate::write::Unwritten;

impl<S: Shard> ShardRuntime<S> {
    /// Appends the records of one outcome as a batch of a producer's transaction, then replays each. Returns the offset of the last
    /// one.
    pub(crate) fn write_transactional(
        &mut self,
        buffers: &mut Buffers,
        logs: &mut LogSet,
        now: Now,
        records: Vec<S::Record>,
        producer: ProducerIdentity,
    ) -> Result<Offset, Unwritten> {
        self.encode(buffers, logs, now, &records, Atomicity::OneBatch)?;
        let State::Active(active) = &mut self.state else {
            return Err(Unwritten::Refused(Refusal::NotCoordinator));
        };
        active.append(logs, self.id, now)?;
        active.check_base(logs, self.id)?;
        let base = active.batch.base();
        let batch = transactional_batch(self.settings.codec, producer, base, now.wall, buffers.encoded())
            .map_err(|full| Unwritten::Broken(full.to_string()))?;
        let appended = logs.append(self.id, &batch, AppendOrigin::Coordinator, now).map_err(refused)?;
        if appended.base_offset != base {
            let found = appended.base_offset;
            return Err(Unwritten::Broken(format!("a batch for {base} was appended at {found}")));
        }
        let mut position = base;
        for record in records {
            active.shard.replay(position, Origin::Transactional(producer), record);
            position = position.plus(1);
        }
        active.batch.begin_at(position);
        buffers.release();
        Ok(position.plus(-1))
    }

    /// Appends the marker that ends a producer's transaction, and replays it. A shard that is not loaded finds it in the log later.
    /// Returns its offset; it counts when that is durable.
    ///
    /// # Errors
    /// Those of the log. Then nothing has changed.
    pub(crate) fn append_marker(
        &mut self,
        out: &mut Output<S>,
        logs: &mut LogSet,
        now: Now,
        producer: ProducerIdentity,
        marker: Marker,
        rule: MarkerEpoch,
    ) -> Result<Offset, AppendError> {
        self.flush(out, logs, now);
        let position = logs.append_marker(self.id, producer, marker, rule, now)?.base_offset;
        if let State::Active(active) = &mut self.state {
            let base = active.batch.base();
            if base == position {
                active.shard.replay_marker(position, producer, marker.end);
                active.batch.begin_at(position.plus(1));
            } else {
                let reason = format!("a marker was appended at {position}, the open batch begins at {base}");
                self.discard_and_reload(out, &reason);
            }
        }
        Ok(position)
    }
}

/// Why the log did not accept the batch of a transaction.
fn refused(error: AppendError) -> Unwritten {
    match error {
        AppendError::StaleProducerEpoch { .. } => Unwritten::Refused(Refusal::FencedProducer),
        AppendError::Overloaded => Unwritten::Refused(Refusal::Busy),
        AppendError::DiskFull => Unwritten::Refused(Refusal::NoSpace),
        other => Unwritten::Broken(format!("cannot append the batch of a transaction: {other}")),
    }
}
