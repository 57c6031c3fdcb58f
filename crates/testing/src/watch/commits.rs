//! Follows `__consumer_offsets`. The log has what responses do not tell: commits whose client has gone, the end of each transaction,
//! and offsets that expire.

use std::collections::BTreeMap;

use milepost_batch::{BatchView, ControlType};
use milepost_model::{ProducerId, TopicPartition, TransactionEnd};
use milepost_node::OFFSETS_TOPIC;
use milepost_records::offsets::Record;

use super::topics::Topics;
use crate::Error;
use crate::broker::Broker;
use crate::inspect::{Isolation, batches, fetched};
use crate::verdict::account::{Commit, Way};
use crate::verdict::ledger::Ledger;

struct Written {
    group: String,
    at: TopicPartition,
    commit: Option<Commit>,
    written_at: i64,
}

#[derive(Default)]
pub(super) struct Commits {
    /// Each partition with the next offset to read.
    positions: Vec<(i32, i64)>,
    /// The offsets in open transactions, by partition of the log. The coordinator holds as many, until the transactions time out.
    pending: BTreeMap<(i32, ProducerId), Vec<Written>>,
}

impl Commits {
    /// Notes all durable commits in the ledger.
    pub(super) fn catch_up(
        &mut self,
        broker: &mut Broker,
        topics: &mut Topics,
        ledger: &mut Ledger,
    ) -> Result<(), Error> {
        if self.positions.is_empty() {
            self.positions = (0..broker.node.settings().offsets_partitions).map(|index| (index, 0)).collect();
        }
        loop {
            let answer = broker.fetch(OFFSETS_TOPIC, &self.positions, Isolation::Uncommitted)?;
            let (mut has_read, mut has_more) = (false, false);
            for data in fetched(&answer)? {
                let partition = data.partition_index;
                for batch in batches(&data) {
                    let written = offsets_in(&batch, broker, topics)?;
                    for one in self.in_effect(partition, &batch, written)? {
                        ledger.note_commit(&one.group, one.at, one.commit, one.written_at);
                    }
                    self.positions[partition.unsigned_abs() as usize].1 = batch.next_offset().0;
                    has_read = true;
                }
                has_more |= self.positions[partition.unsigned_abs() as usize].1 < data.high_watermark;
            }
            if !(has_read && has_more) {
                return Ok(());
            }
        }
    }

    /// The commits that take effect with a batch.
    fn in_effect(
        &mut self,
        partition: i32,
        batch: &BatchView<'_>,
        written: Vec<Written>,
    ) -> Result<Vec<Written>, Error> {
        let Some(producer) = batch.producer().filter(|_| batch.is_transactional()) else {
            // A tombstone also removes the offsets of open transactions.
            for gone in written.iter().filter(|one| one.commit.is_none()) {
                self.pending.values_mut().for_each(|pending| forget(pending, gone));
            }
            return Ok(written);
        };
        if let Some(ControlType::Marker(marker)) = batch.control_type().map_err(Error::failed)? {
            let ended = self.pending.remove(&(partition, producer.id));
            return Ok(ended.filter(|_| marker.end != TransactionEnd::Abort).unwrap_or_default());
        }
        let pending = self.pending.entry((partition, producer.id)).or_default();
        for one in written {
            forget(pending, &one);
            pending.push(one);
        }
        Ok(Vec::new())
    }
}

fn forget(pending: &mut Vec<Written>, newer: &Written) {
    pending.retain(|older| older.at != newer.at || older.group != newer.group);
}

fn offsets_in(
    batch: &BatchView<'_>,
    broker: &mut Broker,
    topics: &mut Topics,
) -> Result<Vec<Written>, Error> {
    let mut written = Vec::new();
    if batch.is_control() {
        return Ok(written);
    }
    let way = if batch.is_transactional() { Way::InTransaction } else { Way::Plain };
    for record in &batch.records().map_err(Error::failed)? {
        let record = record.map_err(Error::failed)?;
        if let Record::OffsetCommit { key, value } =
            Record::decode(record.key, record.value).map_err(Error::failed)?
            && let Some(topic) = topics.id(broker, key.topic)?
        {
            written.push(Written {
                group: key.group.to_owned(),
                at: TopicPartition { topic, partition: key.partition },
                commit: value.map(|value| Commit { offset: value.offset.0, way }),
                written_at: record.offset.0,
            });
        }
    }
    Ok(written)
}
