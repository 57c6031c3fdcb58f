//! What a plan knows about those of its groups that have no members: their kinds, and their recent commits.

use std::collections::{BTreeMap, BTreeSet};

use milepost_client::groups::GroupDescription;
use milepost_client::offsets::Moment;
use milepost_client::{ClientError, Cluster};
use milepost_kafka_admin::ledger::Ledger;
use milepost_kafka_admin::log_reader::LedgerRead;
use milepost_kafka_admin::offsets_topic::OffsetsTopic;
use milepost_kafka_admin::outside::LOOKBACK_MS;
use milepost_kafka_admin::{GroupFacts, Reason};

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
    /// Takes those of these groups that have no members. A plan itself warns of a group whose members are not
    /// known.
    pub(super) fn among<'a>(groups: impl IntoIterator<Item = &'a GroupFacts>) -> Self {
        let mut stopped = Self::default();
        for group in groups {
            if let Some(description) = group.known()
                && description.members.is_empty()
            {
                stopped.descriptions.insert(group.group.clone(), description.clone());
            }
        }
        stopped
    }

    /// Reads the recent commits of the groups, unless `whole_log` has their partitions already. Only a signal
    /// to stop is an error.
    pub(super) fn with_commits(
        mut self,
        session: &Session,
        cluster: &mut Cluster,
        whole_log: Option<LedgerRead>,
    ) -> Result<Self, Error> {
        if self.descriptions.is_empty() {
            return Ok(self);
        }
        match self.read_recent(session, cluster, whole_log) {
            Ok(()) => {}
            Err(ClientError::Stopped) => return Err(Error::Stopped),
            Err(error) => self.unseen = Some(error.into()),
        }
        Ok(self)
    }

    /// Reads the partitions of these groups. An urgent plan reads only their ends, which are enough to see
    /// whether a consumer without membership commits. So does any plan if the whole partitions are too large.
    fn read_recent(
        &mut self,
        session: &Session,
        cluster: &mut Cluster,
        whole_log: Option<LedgerRead>,
    ) -> Result<(), ClientError> {
        let topic = OffsetsTopic::find(cluster)?;
        let partitions: BTreeSet<_> = self.descriptions.keys().map(|name| topic.partition_of(name)).collect();
        if !session.is_urgent {
            let read = match whole_log {
                Some(read) => read,
                None => ledger::read(session, cluster, &partitions)?,
            };
            self.has_all_records = read.problem().is_none();
            let has_failed = !partitions.is_subset(&read.whole);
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
