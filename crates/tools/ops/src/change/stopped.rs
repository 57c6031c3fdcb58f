//! What a plan knows about those of its groups that have no members: their kinds, and their recent commits.

use std::collections::BTreeMap;

use milepost_client::groups::{self, GroupDescription};
use milepost_client::offsets::Moment;
use milepost_client::{ClientError, Cluster};
use milepost_kafka_admin::Reason;
use milepost_kafka_admin::ledger::Ledger;
use milepost_kafka_admin::offsets_topic::OffsetsTopic;
use milepost_kafka_admin::outside::LOOKBACK_MS;

use crate::{Error, Session, ledger};

#[derive(Default)]
pub(super) struct StoppedGroups {
    /// The groups without members, by name. A group that does not exist is among them.
    pub(super) descriptions: BTreeMap<String, GroupDescription>,
    /// The records of these groups in `__consumer_offsets`: all, or at least the recent ones.
    pub(super) recent: Ledger,
    /// Whether the older records are there too.
    pub(super) has_all_records: bool,
    /// Why some or all of the recent commits are not known.
    pub(super) unseen: Option<Reason>,
}

impl StoppedGroups {
    /// Finds the named groups that have no members, and reads their recent commits. Only a signal to stop is
    /// an error.
    pub(super) fn read(session: &Session, cluster: &mut Cluster, names: &[&str]) -> Result<Self, Error> {
        let described = match groups::describe(cluster, names) {
            Ok(described) => described,
            Err(ClientError::Stopped) => return Err(Error::Stopped),
            // The plan itself warns that the members are not known.
            Err(_) => BTreeMap::new(),
        };
        let mut stopped = Self::default();
        for (name, description) in described {
            if let Ok(description) = description
                && description.members.is_empty()
            {
                stopped.descriptions.insert(name, description);
            }
        }
        if stopped.descriptions.is_empty() {
            return Ok(stopped);
        }

        match stopped.read_recent(session, cluster) {
            Ok(()) => {}
            Err(ClientError::Stopped) => return Err(Error::Stopped),
            Err(error) => stopped.unseen = Some(error.into()),
        }
        Ok(stopped)
    }

    /// Reads the partitions of these groups. An urgent plan reads only their ends, which are enough to see
    /// whether a consumer without membership commits. So does any plan if the whole partitions are too large.
    fn read_recent(&mut self, session: &Session, cluster: &mut Cluster) -> Result<(), ClientError> {
        let topic = OffsetsTopic::find(cluster)?;
        let partitions = self.descriptions.keys().map(|name| topic.partition_of(name)).collect();
        if !session.is_urgent {
            let read = ledger::read(session, cluster, &partitions)?;
            self.has_all_records = read.problem().is_none();
            let has_failed = read.whole.len() < partitions.len();
            if self.has_all_records || has_failed {
                self.unseen = read.problem();
                self.recent = read.ledger;
                return Ok(());
            }
        }

        let since = session.clock.now().plus_ms(-LOOKBACK_MS);
        let starts = ledger::offsets_at(cluster, partitions, Moment::Time(since))?;
        let read = ledger::read_from(session, cluster, &starts)?;
        self.unseen = read.problem();
        self.recent = read.ledger;
        Ok(())
    }
}
