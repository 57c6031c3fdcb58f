//! Reads `__consumer_offsets` and the recorded history for a check.

use std::collections::BTreeSet;
use std::time::Duration;

use milepost_client::{Cluster, history};
use milepost_kafka_admin::Reason;
use milepost_kafka_admin::checkup::Checkup;
use milepost_kafka_admin::history::kept::DEFAULT_TOPIC;
use milepost_kafka_admin::log_reader::{LedgerRead, Turn};
use milepost_kafka_admin::offsets_topic::TOPIC;
use milepost_kafka_admin::recorded::uncommitted;
use milepost_model::{PartitionIndex, Timestamp};

use crate::recorded::{self, Found, OffsetsLog, Reach, Wanted, local};
use crate::{Error, Session, ledger};

/// After a signal during the reading of the history, a check takes this long to collect what was read.
const WRAP_UP_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a check may read `__consumer_offsets`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LogTime {
    /// The user has turned the reading off.
    Off,
    /// The check is incomplete if the reading takes longer.
    AtMost(Duration),
    /// The check reads to the end.
    #[default]
    ToEnd,
}

/// Returns the topics for which each check looks. Brokers log each denial, so it has no others.
pub(super) fn topics(session: &Session, cluster: &mut Cluster) -> Result<Vec<&'static str>, Error> {
    if session.named_history()?.is_some() || history::is_milepost(cluster)? {
        return Ok(vec![TOPIC]);
    }
    Ok(vec![TOPIC, DEFAULT_TOPIC])
}

/// What a check wants to read.
#[derive(Clone, Debug)]
pub(super) struct LogRequest {
    /// The named groups, or `None` for all.
    groups: Option<BTreeSet<String>>,
    /// The partitions with the commits of the checked groups.
    homes: BTreeSet<PartitionIndex>,
    all_partitions: BTreeSet<PartitionIndex>,
    /// Whether no later check will read `__consumer_offsets` either.
    lacks_log: bool,
}

/// What a check has read.
pub(super) struct Logs {
    pub(super) offsets_topic: LedgerRead,
    /// If nobody records a history, this has the events in `__consumer_offsets`.
    pub(super) recorded: Found,
    /// Whether a signal has ended the reading.
    pub(super) is_interrupted: bool,
    /// When the reading began. The finished partitions have every commit until then.
    pub(super) began: Timestamp,
    /// How long it has taken to read `__consumer_offsets`, and the history before it.
    pub(super) took: Duration,
}

impl LogRequest {
    pub(super) fn new(named_groups: &[String], checkup: &Checkup, lacks_log: bool) -> Self {
        Self {
            lacks_log,
            groups: if named_groups.is_empty() { None } else { Some(named_groups.iter().cloned().collect()) },
            homes: checkup.homes(),
            all_partitions: checkup
                .offsets_topic()
                .map(|topic| topic.partitions().collect())
                .unwrap_or_default(),
        }
    }

    /// As [`LogRequest::read`], but a signal ends only the reading, and the check goes on with what it has.
    pub(super) fn read_until_signal(
        &self,
        session: &Session,
        cluster: &mut Cluster,
        time: LogTime,
    ) -> Result<Logs, Error> {
        let result = self.read(session, cluster, time);
        if !session.stop.is_set() || time == LogTime::Off {
            return result;
        }
        session.stop.clear();
        session.note("interrupted; checking what was read, unless you press Ctrl-C again");
        let logs = match result {
            Err(Error::Stopped) => self.read(session, cluster, LogTime::AtMost(WRAP_UP_TIMEOUT))?,
            result => result?,
        };
        Ok(Logs { is_interrupted: true, ..logs })
    }

    pub(super) fn read(
        &self,
        session: &Session,
        cluster: &mut Cluster,
        time: LogTime,
    ) -> Result<Logs, Error> {
        let began = session.clock.now();
        let start = session.clock.instant();
        let limit = if let LogTime::AtMost(limit) = time { Some(limit) } else { None };
        let offsets_log = if time != LogTime::Off {
            OffsetsLog::AfterKept(limit)
        } else if self.lacks_log {
            OffsetsLog::Lacking
        } else {
            OffsetsLog::Never
        };
        let wanted = Wanted { groups: self.groups.clone(), offsets_log, ..Wanted::default() };
        let mut recorded = recorded::load(session, cluster, &wanted)?;
        if time == LogTime::Off {
            if self.lacks_log && recorded.sources.is_empty() {
                recorded.take_events_of_log(
                    session,
                    cluster,
                    &LedgerRead::default(),
                    self.groups.as_ref(),
                )?;
            }
            uncommitted::add_to(cluster, &mut recorded.history)?;
            return Ok(Logs {
                offsets_topic: LedgerRead::default(),
                recorded,
                is_interrupted: false,
                began,
                took: Duration::ZERO,
            });
        }

        // Without a recorded history, only the topic tells of the groups that are gone, and those may be in
        // any of its partitions.
        let is_unrecorded = recorded.sources.is_empty();
        let partitions =
            if is_unrecorded && self.groups.is_none() { &self.all_partitions } else { &self.homes };
        let log = ledger::shared(session, cluster).reader;
        let mut offsets_topic =
            log.read(cluster, partitions, limit, Turn::AfterRecorder, &session.reporter.log_progress())?;

        if is_unrecorded {
            recorded.take_events_of_log(session, cluster, &offsets_topic, self.groups.as_ref())?;
            if std::mem::take(&mut recorded.history.is_cut) {
                let reason = Reason::incomplete(format!(
                    "{TOPIC} has too many events; `milepost record` can keep them"
                ));
                offsets_topic.unseen.push((TOPIC.to_owned(), reason));
            }
        }
        uncommitted::add_to(cluster, &mut recorded.history)?;
        if !recorded.is_being_recorded() && !offsets_topic.is_stopped {
            local::remember(session, cluster, &offsets_topic, began)?;
        }
        Ok(Logs { offsets_topic, recorded, is_interrupted: false, began, took: session.clock.since(start) })
    }
}

impl Logs {
    /// Says what the time was too short for, if anything.
    pub(super) fn unread(&self) -> Option<String> {
        let LedgerRead { unfinished, whole, .. } = &self.offsets_topic;
        if *unfinished > 0 {
            return Some(format!(
                "{unfinished} of {} partitions of {TOPIC} were not read",
                unfinished + whole.len()
            ));
        }
        if self.recorded.ends(Reach::LogUnfinished) {
            return Some(format!("the newest events in {TOPIC} were not read"));
        }
        None
    }
}
