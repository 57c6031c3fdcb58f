//! Reads the batches of `__consumer_offsets` from a cluster, in order within each partition.

use std::time::Duration;

use milepost_batch::BatchView;
use milepost_client::ClientError;
use milepost_client::start::{self, Start};
use milepost_kafka_admin::offsets_topic::{OffsetsTopic, TOPIC};
use milepost_model::{Offset, PartitionIndex};

use crate::{Error, Session, ledger};

/// The pause at the end of the log, before the next look for new records.
const FOLLOW_PAUSE: Duration = Duration::from_millis(200);

/// Receives the batches.
pub trait Sink {
    /// Why reading must end.
    type Error: From<ClientError>;

    /// Takes a complete batch with a valid checksum from the partition `log`. Records before `from` are not
    /// wanted.
    fn batch(
        &mut self,
        log: Option<PartitionIndex>,
        from: Offset,
        batch: &BatchView<'_>,
    ) -> Result<(), Self::Error>;

    /// Takes the reason why a damaged batch is skipped.
    fn damaged(&mut self, log: Option<PartitionIndex>, reason: &str) -> Result<(), Self::Error>;

    /// Tells the sink that there is nothing more to read for now.
    fn pause(&mut self) -> Result<(), Self::Error>;
}

/// When to stop reading.
#[derive(Clone, Copy, Debug)]
pub enum Until {
    /// At the current end of the log.
    End,
    /// When a signal stops the command.
    Stopped,
}

/// Which partitions to read.
#[derive(Clone, Copy, Debug)]
pub enum Part<'a> {
    /// All of them.
    All,
    /// This one.
    Partition(PartitionIndex),
    /// The one with the records of this group.
    Group(&'a str),
}

/// Gives the sink the batches of a cluster's log.
pub fn read_cluster<E: From<ClientError> + From<Error>>(
    session: &Session,
    part: Part<'_>,
    from: Start,
    until: Until,
    sink: &mut dyn Sink<Error = E>,
) -> Result<(), E> {
    let cluster = &mut session.connect()?;
    let only = match part {
        Part::All => None,
        Part::Partition(partition) => Some(partition),
        Part::Group(group) => Some(OffsetsTopic::find(cluster)?.partition_of(group)),
    };
    let partitions = start::partitions(cluster, &[TOPIC.to_owned()], only)?;
    let mut positions = start::positions(cluster, &partitions, from)?;
    let is_following = matches!(until, Until::Stopped);

    let log = ledger::shared(session, cluster).reader;
    let mut pass = log.plain_pass(cluster, positions.iter(), None);
    loop {
        let polled = match pass.fetch(cluster) {
            // A signal is the normal end of a read that follows the log.
            Err(ClientError::Stopped) if is_following => return Ok(()),
            polled => polled?,
        };
        let Some(polled) = polled else {
            if !is_following || !session.clock.pause(FOLLOW_PAUSE, &session.stop) {
                return Ok(());
            }
            pass = log.plain_pass(cluster, positions.iter(), None);
            continue;
        };

        for moved in polled.moved {
            session.note(&format!("{}: records from {} on no longer exist", moved.partition, moved.from));
            positions.insert(moved.partition, moved.to);
        }
        for fetched in &polled.fetched {
            let partition = fetched.partition();
            let from = positions.insert(partition.clone(), fetched.next_offset()).unwrap_or(Offset::ZERO);
            for batch in fetched.batches() {
                sink.batch(Some(partition.partition), from, &batch)?;
            }
        }
        sink.pause()?;
        pass.check()?;
    }
}
