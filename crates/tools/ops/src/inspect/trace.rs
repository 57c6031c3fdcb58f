//! What each group has done with one record, or with the records that a search finds.

use std::collections::{BTreeMap, BTreeSet};
use std::thread;

use milepost_client::ranges::{Flow, Visible};
use milepost_client::{Branch, Cluster, TopicPartition, start};
use milepost_kafka_admin::checkup::GROUPS_PER_PART;
use milepost_kafka_admin::collect;
use milepost_kafka_admin::peek::Window;
use milepost_kafka_admin::{GroupFacts, LogFacts, Position, Reason, TopicFilter};
use milepost_model::{Offset, PartitionIndex, Timestamp};

use super::record_search::{self, Match};
use super::trace_answers::Answering;
use super::trace_members::{self, Memberships};
use super::windows::read_windows;
use crate::documents::group_peek::Hidden;
use crate::documents::trace::{Record, Search, State, Trace};
use crate::log::events::Causes;
use crate::recorded::{Found, tracks};
use crate::select::Selection;
use crate::{Error, Session, quote};

pub use super::record_match::{Criteria, HeaderCriterion};
pub use super::record_search::{SEARCHED_MS, SEARCHED_RECORDS, SearchQuery};

/// Which records of a topic to trace.
#[derive(Clone, Debug)]
pub enum Sought {
    /// The record at this offset.
    Offset(Offset),
    /// The records with some content.
    Content(SearchQuery),
}

/// What to trace.
pub struct Query {
    /// The topic, or some of its partitions.
    pub topic: TopicFilter,
    /// The records.
    pub sought: Sought,
    /// The groups. Without names or filters, these are all that read the topic.
    pub selection: Selection,
}

type Logs = BTreeMap<TopicPartition, LogFacts>;

/// Finds the records and asks the history about them. Also returns what is missing from the answer.
pub fn trace(session: &Session, query: &Query) -> Result<(Trace, Vec<Reason>), Error> {
    let (session, selection) = query.selection.resolve_groups(session)?;
    let mut cluster = session.connect()?;
    let selection = Selection { all: !selection.is_by_name(), ..selection };
    let topic = query.topic.topic.as_str();
    let mut topics = tracks::topics_to_locate(&session, &mut cluster)?;
    topics.push(topic);
    cluster.locate(&selection.names.iter().map(String::as_str).collect::<Vec<_>>(), &topics)?;

    // The groups are listed while the records are read. The notes of the list wait until it is needed.
    let (listing_session, listing_notes) = session.with_notes();
    thread::scope(|scope| {
        let listing = cluster.spawn(scope, |cluster| selection.names(&listing_session, cluster));
        let logs = read_logs(&mut cluster, &query.topic)?;
        let Findings { mut records, search, mut errors } =
            find_records(&session, &mut cluster, &logs, &query.sought)?;

        if !records.is_empty() {
            let (names, refusals) = listing.join()?;
            for note in listing_notes.take() {
                session.note(&note);
            }
            errors.extend(refusals.iter().map(Reason::from));
            let groups = collect_groups(&mut cluster, &selection, &names, topic, &mut errors)?;
            errors.extend(add_answers(&session, &mut cluster, &logs, &groups, &mut records)?);
        }
        Ok((Trace::new(records, search, &errors), errors))
    })
}

/// The records to trace, still without the answers of groups.
struct Findings {
    records: Vec<Record>,
    search: Option<Search>,
    errors: Vec<Reason>,
}

fn find_records(
    session: &Session,
    cluster: &mut Cluster,
    logs: &Logs,
    sought: &Sought,
) -> Result<Findings, Error> {
    match sought {
        Sought::Offset(offset) => {
            let record = record_at(session, cluster, logs, *offset)?;
            Ok(Findings { records: vec![record], search: None, errors: Vec::new() })
        }
        Sought::Content(query) => {
            let (matches, search, errors) = record_search::search(session, cluster, logs, query)?;
            let records = with_states(session, cluster, logs, &matches)?;
            Ok(Findings { records, search: Some(search), errors })
        }
    }
}

fn read_logs(cluster: &mut Cluster, filter: &TopicFilter) -> Result<Logs, Error> {
    let metadata = cluster.metadata(Some(&[&filter.topic]))?;
    let mut partitions = match metadata.partitions_of(&filter.topic) {
        // A new topic may have no leaders yet.
        Err(error) if error.is_transient() => {
            start::partitions(cluster, std::slice::from_ref(&filter.topic), None)?
        }
        partitions => partitions?,
    };
    for index in &filter.partitions {
        if partitions.iter().all(|partition| partition.partition != *index) {
            metadata.leader(&filter.topic, *index)?;
        }
    }
    partitions.retain(|partition| filter.takes(partition));
    collect::logs(cluster, partitions)?.into_iter().map(|(partition, log)| Ok((partition, log?))).collect()
}

/// Looks up what the one selected log has at an offset.
fn record_at(session: &Session, cluster: &mut Cluster, logs: &Logs, offset: Offset) -> Result<Record, Error> {
    let [(partition, log)] = Vec::from_iter(logs)[..] else {
        return Err(Error::Usage(
            "an offset belongs to one partition; name it after the topic, as in orders:2".to_owned(),
        ));
    };
    if offset >= log.end.offset {
        return Err(Error::Failed(format!(
            "{partition} has no offset {offset}, because its log ends before {}; check the partition and the offset",
            log.end.offset
        )));
    }
    if offset < log.start.offset {
        return Ok(missing_record(partition, offset, State::Deleted));
    }

    // Only a reader of committed records learns which are aborted, and it gets nothing from the last stable
    // offset on.
    let visible = if is_stable(log, offset) { Visible::Stable } else { Visible::All };
    let mut traced = missing_record(partition, offset, State::Absent);
    read_windows(cluster, [(partition.clone(), only(offset))], visible, |visit| {
        let found = Match { partition: partition.clone(), offset, timestamp: visit.record.timestamp };
        traced = existing_record(session, log, &found, visit.is_aborted);
        Flow::EndRange
    })?;
    Ok(traced)
}

fn is_stable(log: &LogFacts, offset: Offset) -> bool {
    log.stable_end.is_some_and(|stable_end| offset < stable_end)
}

fn only(offset: Offset) -> Window {
    Window { from: offset, to: offset.plus(1) }
}

/// Reads the records of a search again as a reader of committed records does, to see which are aborted.
fn with_states(
    session: &Session,
    cluster: &mut Cluster,
    logs: &Logs,
    matches: &[Match],
) -> Result<Vec<Record>, Error> {
    let stable = matches.iter().filter(|found| is_stable(&logs[&found.partition], found.offset));
    let windows = stable.map(|found| (found.partition.clone(), only(found.offset)));
    let mut aborted = BTreeSet::new();
    read_windows(cluster, windows, Visible::Stable, |visit| {
        if visit.is_aborted {
            aborted.insert((visit.record.partition.clone(), visit.record.offset));
        }
        Flow::EndRange
    })?;

    let record = |found: &Match| {
        let is_aborted = aborted.contains(&(found.partition.clone(), found.offset));
        existing_record(session, &logs[&found.partition], found, is_aborted)
    };
    Ok(matches.iter().map(record).collect())
}

fn missing_record(partition: &TopicPartition, offset: Offset, state: State) -> Record {
    Record {
        topic: partition.topic.to_string(),
        partition: partition.partition.0,
        offset: offset.0,
        state,
        timestamp: None,
        print: None,
        groups: Vec::new(),
    }
}

fn existing_record(session: &Session, log: &LogFacts, found: &Match, is_aborted: bool) -> Record {
    let Match { partition, offset, timestamp } = found;
    let mut state = State::Present;
    if let Some(stable_end) = log.stable_end
        && (is_aborted || stable_end <= *offset)
    {
        state = match Hidden::at(*offset, stable_end) {
            Hidden::Aborted => State::Aborted,
            Hidden::Open => State::Open,
        };
    }

    let flags = format!(" --from {offset} --until {}{}", offset.plus(1), session.cluster_flags());
    Record {
        timestamp: timestamp.map(|time| time.0),
        print: Some(quote::command("consume", [partition.to_string().as_str()], &flags)),
        ..missing_record(partition, *offset, state)
    }
}

/// Returns the named groups, or else the selected ones that read the topic.
fn collect_groups(
    cluster: &mut Cluster,
    selection: &Selection,
    names: &[String],
    topic: &str,
    errors: &mut Vec<Reason>,
) -> Result<Vec<GroupFacts>, Error> {
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let mut groups = Vec::new();
    for part in names.chunks(GROUPS_PER_PART) {
        for group in collect::groups_in_topics(cluster, part, &[topic.to_owned()])? {
            if let Some(reason) = unreadable(&group) {
                errors.push(reason);
            } else if selection.is_by_name() || !group.partitions.is_empty() {
                groups.push(group);
            }
        }
    }
    Ok(groups)
}

/// Returns why the offsets of a group are unknown.
fn unreadable(group: &GroupFacts) -> Option<Reason> {
    let of_partition = group.partitions.iter().find_map(|facts| match &facts.position {
        Position::Unknown(reason) => Some(reason),
        _ => None,
    });
    group.unknown.as_ref().or(of_partition).cloned()
}

/// Adds the answer of each group to each record. Returns an error for each group that neither the cluster nor
/// the history knows.
fn add_answers(
    session: &Session,
    cluster: &mut Cluster,
    logs: &Logs,
    groups: &[GroupFacts],
    records: &mut [Record],
) -> Result<Vec<Reason>, Error> {
    if groups.is_empty() {
        return Ok(Vec::new());
    }
    let read_at = session.clock.now();
    // A group may have committed records that came after the first look at the logs.
    let mut logs = logs.clone();
    for facts in groups.iter().flat_map(|group| &group.partitions) {
        if let (Some(known), Ok(log)) = (logs.get_mut(&facts.partition), &facts.log) {
            *known = *log;
        }
    }

    let oldest = records.iter().map(|record| record.timestamp.map(Timestamp)).min().flatten();
    let with_history = groups.iter().filter(|group| !group.is_share());
    let (recorded, own_histories) = thread::scope(|scope| {
        // Only the history of a single group has its rebalances.
        let mut loads = Vec::new();
        if (2..=trace_members::GROUPS_MAX).contains(&groups.len()) {
            for group in with_history.clone() {
                let name = group.group.as_str();
                loads.push(cluster.spawn(scope, move |cluster| {
                    Ok((name, trace_members::load(session, cluster, name, oldest, read_at)?))
                }));
            }
        }
        let recorded = tracks::load(session, cluster, with_history, &logs, oldest, read_at)?;
        let own_histories: Result<BTreeMap<&str, Found>, Error> =
            loads.into_iter().map(Branch::join).collect();
        Ok::<_, Error>((recorded, own_histories?))
    })?;
    let recorded_groups: BTreeSet<_> = recorded.found.history.groups().collect();
    let causes = Causes::read(session, cluster, &recorded.found.history)?;

    let mut errors = Vec::new();
    for group in groups {
        if let Some(absence) = group.absence()
            && !recorded_groups.contains(group.group.as_str())
        {
            errors.push(absence);
            continue;
        }
        let tracks = recorded.tracks(group, &logs);
        let own_history =
            if groups.len() == 1 { Some(&recorded.found) } else { own_histories.get(group.group.as_str()) };
        let memberships = own_history.map(|found| Memberships::new(found, group, read_at));
        let answering = Answering { session, recorded: &recorded, causes: &causes, group, memberships };
        for record in &mut *records {
            let partition = TopicPartition::new(record.topic.as_str(), PartitionIndex(record.partition));
            let answer = answering.answer(&partition, &tracks[&partition], record);
            record.groups.push(answer);
        }
    }
    Ok(errors)
}
