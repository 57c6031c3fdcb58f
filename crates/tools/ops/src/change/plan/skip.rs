//! Plans `group skip`, which moves a Kafka group past one bad record.
//!
//! A consumer commits after a batch, so the bad record may lie some way after the committed offset. The good
//! records between the two are passed too. The plan reads them, so that the change can save them.

use std::collections::BTreeSet;
use std::ops::{ControlFlow, Range};

use milepost_client::groups::Committed;
use milepost_client::{ClientError, Cluster, Isolation, TopicPartition, record_counts, topics};
use milepost_kafka_admin::collect::Gathered;
use milepost_kafka_admin::commit_metadata::{self, CommitMetadata};
use milepost_kafka_admin::plan::reset::Facts;
use milepost_kafka_admin::recorded::passage::{Fates, Passage};
use milepost_kafka_admin::{LogFacts, counted, gather, shown_name};
use milepost_model::Offset;

use super::skip_records::{describe, no_record, read};
use super::{skip_several, stuck_partition};
use crate::addresses::is_kafka;
use crate::change::gathering;
use crate::change::groups::GroupChange;
use crate::change::passed::PassedRecords;
use crate::change::prepared::Prepared;
use crate::change::request::Options;
use crate::change::skip_series::plan_skip;
use crate::change::verdict::{Named, verdict};
use crate::documents;
use crate::error::Error;
use crate::log::Kind;
use crate::pipeline::{Pipeline, check_groups};
use crate::session::Session;
use crate::{Code, Remark};

/// Plans the skip of the records at `offsets`, or else of the one at the position, for a Kafka group or a
/// reader in another system.
pub(super) fn plan(
    session: &Session,
    name: &str,
    offsets: &[String],
    options: &Options,
) -> Result<Prepared, Error> {
    // A script must name the record. Otherwise each of its runs would skip another one.
    if options.is_unattended && offsets.is_empty() {
        return Err(Error::Usage(
            "--yes needs --offset; --dry-run shows the record at the position".to_owned(),
        ));
    }

    let pipeline =
        Pipeline::resolve(session, &[name.to_owned()])?.filter(|pipeline| !is_kafka(&pipeline.addresses[0]));
    let Some(pipeline) = pipeline else { return plan_for_group(session, name, offsets, options) };
    if offsets.len() > 1 {
        return Err(Error::Usage("several offsets work only for a Kafka group; name one".to_owned()));
    }
    super::skip_message::plan(&pipeline, offsets.first().map(String::as_str), options)
}

/// Finds the partition of the skip, and plans the skip of one record or of several.
fn plan_for_group(
    session: &Session,
    name: &str,
    offsets: &[String],
    options: &Options,
) -> Result<Prepared, Error> {
    options.check_for_groups()?;
    if offsets.len() > skip_several::OFFSETS_MAX {
        return Err(Error::Usage(format!("name at most {} offsets", skip_several::OFFSETS_MAX)));
    }
    // `1,000` arrives as two offsets.
    if let Some(text) = offsets.iter().skip(1).find(|text| text.len() > 1 && text.starts_with('0')) {
        return Err(Error::Usage(format!(
            "invalid offset {text:?}: a comma separates offsets, so write no comma within one"
        )));
    }
    let named = offsets.iter().map(|text| parse_offset(text)).collect::<Result<BTreeSet<_>, _>>()?;
    check_groups(session, &[name])?;
    let topics: Vec<&str> = options.topics.iter().map(|filter| filter.topic.as_str()).collect();
    let (mut cluster, gathered) = gathering::one_group(session, name, &topics)?;
    let group = gathered.group(name);
    gather::check_writable(group)?;
    if let Some(absence) = group.absence() {
        return Err(absence.into());
    }

    let last_named = named.last().copied();
    let partition = stuck_partition::choose(session, &mut cluster, group, last_named, options)?;
    let facts = gather::reset(&gathered, group, [partition.clone()].into());
    if let Some(why) = facts.left_out.get(&partition) {
        return Err(why.clone().into());
    }

    let mut options = options.clone();
    options.live.get_or_insert_default().is_skip = true;
    if offsets.len() > 1 {
        return skip_several::plan(session, cluster, gathered, &facts, &partition, &named, &options);
    }
    plan_one(session, cluster, gathered, &facts, &partition, last_named, &options)
}

/// Finds the bad record, reads it and the records before it, and plans the move to the offset after it.
fn plan_one(
    session: &Session,
    mut cluster: Cluster,
    gathered: Gathered,
    facts: &Facts,
    partition: &TopicPartition,
    named: Option<Offset>,
    options: &Options,
) -> Result<Prepared, Error> {
    let name = &facts.group;
    let log = facts.logs[partition].clone()?;

    // The search for the bad record begins at the group's position, or at the start of the log if that is
    // later.
    let failed = |why: String| Error::Failed(format!("{} {partition}: {why}", shown_name(name)));
    let from = match (facts.committed.get(partition).map(|old| old.offset), named) {
        (Some(old), Some(named)) if old > named => {
            return Err(failed(format!("the group is at {old}, already past offset {named}")));
        }
        (Some(old), _) => old.max(log.start.offset),
        (None, Some(_)) => log.start.offset,
        (None, None) => {
            return Err(failed(
                "the group has no committed offset; name the record with --offset".to_owned(),
            ));
        }
    };

    let mut passed = PassedRecords::default();
    // An offset beyond the log has no record, so the search gets an empty range instead of reading to the
    // end.
    let is_beyond_log = named.is_some_and(|named| named >= log.end.offset);
    let end = if is_beyond_log { from } else { log.end.offset };
    let Some(bad) = find_bad(session, &mut cluster, partition, from..end, named, &mut passed)? else {
        return Err(failed(no_record(named.unwrap_or(from), &log)));
    };
    if passed.corrupt_batch.is_none() && is_hidden(&mut cluster, partition, bad.start, &log)? {
        session.note("consumers with isolation.level=read_committed do not get this record: a transaction was aborted, or is open");
    }
    let old = facts.committed.get(partition);
    collect_good(session, &mut cluster, partition, from..bad.start, old, &log, &mut passed)?;
    if old.is_none() && bad.end < log.end.offset {
        session.note(&format!(
            "{} has no offset in {partition}, so a consumer that has begun at the end goes back to offset {}",
            shown_name(name),
            bad.end
        ));
    }

    let change = GroupChange::new(session, cluster, gathered, vec![plan_skip(facts, bad.end)])?;
    let mut prepared = Prepared::new(session, options, Kind::Skip, change);
    prepared.passed = Some(passed);
    Ok(prepared)
}

/// Finds the bad record among `offsets`: the `named` one, or else the first. It adds all records up to there
/// to `passed`, and shows the bad one in a note.
///
/// Returns the offsets to skip: that of the record, or those of the corrupt batch that has it. Returns `None`
/// if there is no such record.
fn find_bad(
    session: &Session,
    cluster: &mut Cluster,
    partition: &TopicPartition,
    offsets: Range<Offset>,
    named: Option<Offset>,
    passed: &mut PassedRecords,
) -> Result<Option<Range<Offset>>, Error> {
    let mut found = None;
    let corrupt = read(cluster, partition, offsets.clone(), Isolation::ReadUncommitted, |record| {
        passed.push(&documents::record::Record::from(record))?;
        if named.is_some_and(|named| record.offset < named) {
            return Ok(ControlFlow::Continue(()));
        }
        found = Some((record.offset, describe(session, record)));
        Ok(ControlFlow::Break(()))
    })?;

    if let Some(batch) = corrupt {
        // The batch may begin before the group's position, or reach beyond the searched offsets.
        let bad = batch.offsets.start.max(offsets.start)..batch.offsets.end.min(offsets.end);
        let place =
            format!("the batch of offsets {} to {} in {partition}", batch.offsets.start, bad.end.plus(-1));
        if bad.is_empty() || named.is_some_and(|named| !bad.contains(&named)) {
            return Err(Error::Failed(format!(
                "{place} is corrupt, and comes first; skip it with --offset {}",
                bad.start
            )));
        }
        let message = format!("{place} is corrupt, so the skip passes all of it, and saves its bytes");
        session.warn(Remark::note(Code::CorruptBatch, message));
        passed.corrupt_batch = Some(batch.bytes);
        return Ok(Some(bad));
    }

    // The read has ended at the first record from the named offset on. That is a later one if the offset
    // itself has no record.
    let Some((offset, description)) = found else { return Ok(None) };
    if offset >= offsets.end || named.is_some_and(|named| named != offset) {
        return Ok(None);
    }
    session.note(&description);
    Ok(Some(offset..offset.plus(1)))
}

/// Keeps the records before the bad one that the consumer may still need, and warns of them. `old` is the
/// group's present commit.
fn collect_good(
    session: &Session,
    cluster: &mut Cluster,
    partition: &TopicPartition,
    offsets: Range<Offset>,
    old: Option<&Committed>,
    log: &LogFacts,
    passed: &mut PassedRecords,
) -> Result<(), Error> {
    // Some consumers list the records that they have finished out of order in the metadata of their commit.
    let finished = match old.and_then(commit_metadata::decode) {
        Some(CommitMetadata::Done(map)) => map.ranges,
        _ => Vec::new(),
    };
    // The stable end is where the first open transaction begins. If it lies before the bad record, that
    // transaction may have good ones.
    let stable_end = log.stable_end.unwrap_or(log.end.offset).min(offsets.end);
    passed.has_open_transaction = stable_end.max(offsets.start) < offsets.end;

    // With an open transaction, nobody knows yet which records count. Then the warning counts all of them.
    let (end, isolation) = if passed.has_open_transaction || log.stable_end.is_none() {
        (offsets.end, Isolation::ReadUncommitted)
    } else {
        (stable_end, Isolation::ReadCommitted)
    };
    read(cluster, partition, offsets.start..end, isolation, |record| {
        if record.offset >= end {
            return Ok(ControlFlow::Break(()));
        }
        if !finished.iter().any(|range| (range.first..=range.last).contains(&record.offset)) {
            passed.push_good(record.offset, &documents::record::Record::from(record))?;
        }
        Ok(ControlFlow::Continue(()))
    })?;
    if passed.good_count() == 0 {
        return Ok(());
    }

    let message = format!(
        "the skip also passes {} before it (offsets {} to {}), which the group has not committed and may not have processed",
        counted(passed.good_count(), "record"),
        offsets.start,
        offsets.end.plus(-1)
    );
    let remedy = if passed.has_open_transaction {
        "a transaction is open among them, so read them with `milepost consume` when it has ended"
    } else if is_compacted(session, cluster, &partition.topic)? {
        "milepost only saves them, because in this compacted topic old values would replace newer ones"
    } else {
        passed.resend_partition = Some(partition.partition);
        "the result has a command that sends them to a topic; run it only once"
    };
    // The arguments name only the bad record.
    let good = Fates { missed: passed.good_count() as u64, ..Fates::default() };
    if let Some(code) = verdict(&Passage::over(good), Named::Nothing) {
        session.warn(Remark::manual(code, message, remedy));
    }
    Ok(())
}

/// Whether a topic is known to be compacted. A user who may not read its settings is told to check.
fn is_compacted(session: &Session, cluster: &mut Cluster, topic: &str) -> Result<bool, Error> {
    let answer =
        topics::settings_of_topics(cluster, &[topic]).and_then(|mut found| found.remove(topic).transpose());
    match answer {
        Ok(settings) => Ok(settings
            .unwrap_or_default()
            .get("cleanup.policy")
            .is_some_and(|policy| policy.contains("compact"))),
        Err(ClientError::Stopped) => Err(Error::Stopped),
        Err(error) => {
            session.note(&format!(
                "{topic} may be compacted, so send skipped records only to another topic ({error})"
            ));
            Ok(false)
        }
    }
}

fn parse_offset(text: &str) -> Result<Offset, Error> {
    let offset = text.parse().ok().filter(|offset| *offset >= 0).map(Offset);
    offset.ok_or_else(|| Error::Usage(format!("invalid offset {text:?}: expected a number from 0 on")))
}

/// Whether a consumer with `isolation.level=read_committed` does not get the record at this offset.
fn is_hidden(
    cluster: &mut Cluster,
    partition: &TopicPartition,
    offset: Offset,
    log: &LogFacts,
) -> Result<bool, Error> {
    // Without a stable end, milepost cannot tell, and makes no claim.
    let Some(stable_end) = log.stable_end else { return Ok(false) };
    if offset >= stable_end {
        return Ok(true);
    }
    let record = [(partition.clone(), offset..offset.plus(1))];
    Ok(record_counts::in_ranges(cluster, &record, 0)? == [Some(0)])
}
