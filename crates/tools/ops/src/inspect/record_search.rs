//! Finds records by their content within a span of time. Producers partition differently, so it reads all
//! partitions.

use std::collections::BTreeMap;

use milepost_client::ranges::{Flow, Visible, Visit};
use milepost_client::{ClientError, Cluster, Record, TopicPartition, offsets, topics};
use milepost_kafka_admin::peek::Window;
use milepost_kafka_admin::{LogFacts, Reason, counted, few};
use milepost_model::{Offset, Timestamp};

use super::record_match::{Criteria, Matcher};
use super::windows::read_windows;
use crate::documents::trace::Search;
use crate::{Error, Session};

/// How many records a search reads by default.
pub const SEARCHED_RECORDS: u64 = 1_000_000;
/// How far back a search reaches by default.
pub const SEARCHED_MS: i64 = 86_400_000;
/// The most records that a search returns.
const MATCHES_MAX: usize = 100;
/// The progress is shown in steps of this many records.
const PROGRESS_RECORDS: u16 = 1_000;

/// Which records to find.
#[derive(Clone, Debug)]
pub struct SearchQuery {
    /// What the records contain.
    pub criteria: Criteria,
    /// In each partition, the search begins at the first record with this time or a later one.
    pub since: Timestamp,
    /// It ends before the first record with this time or a later one.
    pub until: Option<Timestamp>,
    /// The most records to read.
    pub limit: u64,
}

/// A record that was found.
pub(super) struct Match {
    pub(super) partition: TopicPartition,
    pub(super) offset: Offset,
    pub(super) timestamp: Option<Timestamp>,
}

/// Returns the matching records in these logs, what the search has read, and why it is incomplete or empty.
pub(super) fn search(
    session: &Session,
    cluster: &mut Cluster,
    logs: &BTreeMap<TopicPartition, LogFacts>,
    query: &SearchQuery,
) -> Result<(Vec<Match>, Search, Vec<Reason>), Error> {
    let windows = windows(cluster, logs, query)?;
    note_deleted_records(session, logs, &windows);
    let offsets: u64 = windows.values().map(|window| window.to.0.abs_diff(window.from.0)).sum();
    let total = usize::try_from(offsets.min(query.limit)).unwrap_or(usize::MAX);
    let progress = session.reporter.progress("searching records", total);

    let mut matcher = Matcher::new(session, &query.criteria)?;
    let noun = query.criteria.noun();
    let mut matches = Vec::new();
    let mut read = 0;
    let mut errors = Vec::new();
    read_windows(cluster, windows, Visible::All, |Visit { record, .. }| {
        if read == query.limit {
            errors.push(Reason::incomplete(format!(
                "the search has stopped at its limit of {}, and its span has up to {offsets}; narrow the span, or raise --limit",
                counted(read, "record")
            )));
            return Flow::EndAll;
        }
        read += 1;
        if read % u64::from(PROGRESS_RECORDS) == 0 {
            progress(PROGRESS_RECORDS.into());
        }

        if !matcher.matches(record) {
            return Flow::Continue;
        }
        if matches.len() == MATCHES_MAX {
            let message = format!(
                "the search has stopped after {MATCHES_MAX} records with this {noun}; narrow the span"
            );
            errors.push(Reason::incomplete(message));
            return Flow::EndAll;
        }
        let Record { partition, offset, timestamp, .. } = *record;
        matches.push(Match { partition: partition.clone(), offset, timestamp });
        Flow::Continue
    })?;

    errors.extend(matcher.failures().into_iter().map(Reason::incomplete));
    let until_ms = query.until.map(|until| until.0);
    let search = Search { since_ms: query.since.0, until_ms, records: read, is_complete: errors.is_empty() };
    if search.is_complete && matches.is_empty() {
        let advice = advice_after_no_match(cluster, logs, &query.criteria)?;
        let message = format!("found no {} in {}; {advice}", query.criteria, search.extent());
        errors.push(Reason::other(message));
    }
    matches.sort_by(|left, right| (&left.partition, left.offset).cmp(&(&right.partition, right.offset)));
    Ok((matches, search, errors))
}

/// A compacted topic keeps no trace of a deleted key, so a wider span does not find it there.
fn advice_after_no_match(
    cluster: &mut Cluster,
    logs: &BTreeMap<TopicPartition, LogFacts>,
    criteria: &Criteria,
) -> Result<String, Error> {
    let advice = format!("check the {}, or widen the span", criteria.noun());
    let Some(partition) = logs.keys().next() else { return Ok(advice) };
    let topic = &*partition.topic;

    let answer =
        topics::settings_of_topics(cluster, &[topic]).and_then(|mut found| found.remove(topic).transpose());
    let policy = match answer {
        Ok(settings) => settings.and_then(|mut settings| settings.remove("cleanup.policy")),
        Err(ClientError::Stopped) => return Err(Error::Stopped),
        // A consumer's permissions do not show the settings.
        Err(_) => None,
    };
    let compacted = match policy {
        Some(policy) if !policy.contains("compact") => return Ok(advice),
        Some(_) => format!("{topic} is compacted, so"),
        None => format!("if {topic} is compacted,"),
    };
    let removed = if criteria.key.is_some() { "the key's records and its tombstone" } else { "the record" };
    Ok(format!("{compacted} {removed} may have been removed; otherwise {advice}"))
}

fn windows(
    cluster: &mut Cluster,
    logs: &BTreeMap<TopicPartition, LogFacts>,
    query: &SearchQuery,
) -> Result<BTreeMap<TopicPartition, Window>, Error> {
    // A search by time passes over the records without a timestamp.
    let since = if query.since.0 <= 0 { None } else { Some(query.since) };
    let times: Vec<Timestamp> = since.into_iter().chain(query.until).collect();
    let asked = logs.keys().map(|partition| (partition.clone(), times.clone())).collect();

    let mut windows = BTreeMap::new();
    for (partition, found) in offsets::look_up_times(cluster, &asked)? {
        let Some(log) = logs.get(&partition) else { continue };
        let mut found = found?.into_iter();
        let mut next_or_end = || found.next().flatten().map_or(log.end.offset, |first| first.offset);
        let from = if since.is_some() { next_or_end() } else { log.start.offset };
        let to = next_or_end().min(log.end.offset).max(from);
        windows.insert(partition, Window { from, to });
    }
    Ok(windows)
}

/// A missing record may be just one that retention has deleted.
fn note_deleted_records(
    session: &Session,
    logs: &BTreeMap<TopicPartition, LogFacts>,
    windows: &BTreeMap<TopicPartition, Window>,
) {
    let mut shortened = Vec::new();
    for (partition, log) in logs {
        let begins_at_start = windows.get(partition).is_some_and(|window| window.from <= log.start.offset);
        if begins_at_start && log.start.offset > Offset::ZERO {
            shortened.push(partition.to_string());
        }
    }
    if !shortened.is_empty() {
        let partitions = few(shortened.iter().map(String::as_str));
        session.note(&format!(
            "the span reaches the start of {partitions}; no search finds the deleted records before it"
        ));
    }
}
