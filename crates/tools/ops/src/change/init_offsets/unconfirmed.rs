//! Finds what a killed or failed `topic alter --init-offsets` has left to do, and nobody has done since.

use std::collections::{BTreeMap, BTreeSet};

use milepost_client::{Cluster, TopicPartition};
use milepost_history::{History, Timelines};
use milepost_kafka_admin::collect::{self, Detail};
use milepost_kafka_admin::shown_name;
use milepost_model::{Offset, Timestamp};
use milepost_systems::kafka::logs::partition_of;

use super::start::reset_to_start;
use crate::log::{Log, State, events};
use crate::recorded::rewinds::{Rewind, Rewinds};
use crate::recorded::{self, OffsetsLog, Wanted};
use crate::{Code, Error, Remark, Session};

/// After this time, a repeat rewinds nothing, because the next run of a script must not replay a week.
const REWIND_AGE_MS_MAX: i64 = 24 * 60 * 60_000;
/// For this long after an attempt, a move in the history may be the attempt's own, unconfirmed commit.
const OWN_COMMIT_MS_MAX: i64 = 10 * 60_000;

/// By group: the partitions that this command rewinds.
pub(super) type Unconfirmed = BTreeMap<String, BTreeSet<TopicPartition>>;

/// The operations that were to commit the start of one partition for one group.
struct Attempts {
    /// The number of partitions that their command has asked for.
    requested: i32,
    first: Timestamp,
    last: Timestamp,
}

/// What the operation log says about a topic.
#[derive(Default)]
pub(super) struct Logged {
    unfinished: BTreeMap<String, BTreeMap<TopicPartition, Attempts>>,
    /// The numbers of partitions that the operations have asked for.
    pub(super) counts: BTreeSet<i32>,
}

impl Logged {
    pub(super) fn find(log: &Log, cluster_id: Option<&str>, topic: &str, topic_id: Option<&str>) -> Self {
        let mut logged = Self::default();
        for (operation, subject) in events::changed(log, cluster_id) {
            let Some(grown) = &operation.topic else { continue };
            // A topic with another id was recreated, so the partitions of the operation are gone.
            if grown.name != topic || grown.id.as_deref() != topic_id {
                continue;
            }
            let partitions: BTreeSet<_> =
                subject.lanes.iter().filter_map(|lane| partition_of(&lane.lane)).collect();
            let Some(requested) = partitions.last().map(|last| last.partition.0 + 1) else { continue };
            logged.counts.insert(requested);

            let time = Timestamp(operation.time_ms);
            let is_repeat = grown.old_partitions == grown.new_partitions;
            let unfinished = logged.unfinished.entry(subject.name.clone()).or_default();
            for partition in partitions {
                let mut attempts = Attempts { requested, first: time, last: time };
                if let Some(earlier) = unfinished.remove(&partition)
                    && is_repeat
                {
                    attempts = Attempts { last: time, ..earlier };
                }
                if subject.state != State::Done {
                    unfinished.insert(partition, attempts);
                }
            }
        }
        logged
    }

    pub(super) fn unfinished_groups(&self) -> BTreeSet<String> {
        self.unfinished.keys().cloned().collect()
    }

    /// Forgets excluded and deleted groups, partitions that a killed command never added, and those that
    /// somebody has rewound or acknowledged since.
    pub(super) fn forget_settled(
        &mut self,
        session: &Session,
        cluster: &mut Cluster,
        existing: &BTreeSet<TopicPartition>,
        excluded: &[String],
    ) -> Result<(), Error> {
        self.unfinished.retain(|_, partitions| {
            partitions.retain(|partition, _| existing.contains(partition));
            !partitions.is_empty()
        });
        for group in excluded {
            if self.unfinished.remove(group).is_some() {
                session.note(&format!(
                    "an earlier command did not finish for {}, which may skip records; to finish it, do not exclude that group",
                    shown_name(group)
                ));
            }
        }
        let times = self.unfinished.values().flat_map(BTreeMap::values).map(|attempts| attempts.first);
        let Some(since) = times.min() else { return Ok(()) };

        let names: Vec<&str> = self.unfinished.keys().map(String::as_str).collect();
        let history = load_history(session, cluster, &names)?;
        for group in collect::groups(cluster, &names, Detail::Members)? {
            if group.absence().is_some() {
                self.unfinished.remove(&group.group);
            }
        }
        let rewinds = Rewinds::read(session, cluster, since, self.unfinished.keys())?;
        let logs = collect::logs(cluster, existing.iter().cloned())?;

        self.unfinished.retain(|group, partitions| {
            let timelines = history.timelines(group);
            partitions.retain(|partition, attempts| {
                let Some(Ok(log)) = logs.get(partition) else { return true };
                let is_rewound = |timelines: &Timelines<'_>, since| {
                    rewinds.find(group, timelines, partition, log.start.offset, since) == Rewind::Done
                };
                let is_logged = is_rewound(&Timelines::new(), attempts.last);
                let is_recorded = is_rewound(&timelines, attempts.last.plus_ms(OWN_COMMIT_MS_MAX));
                let mut accepted =
                    history.acknowledged_at(group, attempts.first).flat_map(|noted| &noted.ranges);
                let is_accepted =
                    accepted.any(|range| range.partition == *partition && range.from == Some(Offset::ZERO));
                !(is_logged || is_recorded || is_accepted)
            });
            !partitions.is_empty()
        });
        Ok(())
    }

    /// Returns what the same command has recently left unfinished, and warns of the rest.
    pub(super) fn choose(&self, session: &Session, requested: i32) -> Unconfirmed {
        let oldest = session.clock.now().plus_ms(-REWIND_AGE_MS_MAX);
        let mut chosen = Unconfirmed::new();
        for (group, partitions) in &self.unfinished {
            let name = shown_name(group);
            let mut outdated = BTreeSet::new();
            for (partition, attempts) in partitions {
                if attempts.first < oldest {
                    outdated.insert(partition.clone());
                } else if attempts.requested == requested {
                    chosen.entry(group.clone()).or_default().insert(partition.clone());
                } else {
                    let message =
                        format!("{name} may skip records, because an earlier command did not finish");
                    let remedy = format!("to rewind its partitions, use --partitions {}", attempts.requested);
                    session.warn(Remark::note(Code::NoOffset, format!("{message}; {remedy}")));
                }
            }
            if !outdated.is_empty() {
                let message = format!(
                    "{name} may have skipped records, because a command did not finish over a day ago; to replay its new partitions, run"
                );
                session.warn(Remark::new(
                    Code::Uninitialised,
                    message,
                    reset_to_start(session, group, &outdated, ""),
                ));
            }
        }
        chosen
    }
}

/// An unreadable history counts as empty, because a needless rewind loses nothing.
fn load_history(session: &Session, cluster: &mut Cluster, names: &[&str]) -> Result<History, Error> {
    let groups = Some(names.iter().map(|&name| name.to_owned()).collect());
    let wanted = Wanted { groups, offsets_log: OffsetsLog::IfNeeded, ..Wanted::default() };
    match recorded::load(session, cluster, &wanted) {
        Ok(found) => Ok(found.history),
        Err(Error::Failed(why)) => {
            session.note(&format!("cannot check whether somebody else has rewound the groups: {why}"));
            Ok(History::default())
        }
        Err(error) => Err(error),
    }
}
