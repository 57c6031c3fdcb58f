//! The two rules that find a position in a mirrored log: by marks, and by unread records. The comment of the
//! parent module explains both with an example. The rules read only through the trait [`Log`].
//!
//! The *source* is the original log, and the *target* its mirror. A *mark* is the fingerprints of a few
//! consecutive records before the group's position in the source.

use std::collections::HashSet;
use std::ops::{ControlFlow, Range};

use milepost_client::Isolation;
use milepost_model::Offset;

use super::answer::{Located, Precision, Proof, Refusal};
use super::log::{Fingerprint, Log};
use super::marks::Marks;

/// How far the clock of a target with LogAppendTime may be behind the timestamps of the source.
pub(super) const SKEW_MS: i64 = 5 * 60_000;

/// What the target's topic does to records.
#[derive(Clone, Debug, Default)]
pub(super) struct Policy {
    /// Why the target may lack records in its middle, for example because it is compacted. `None` if it lacks
    /// none.
    pub(super) gaps: Option<String>,
    /// Whether the target replaces the timestamps of records with its own (LogAppendTime).
    pub(super) has_append_time: bool,
}

impl Policy {
    /// Returns the part of a fingerprint that is equal in source and target: all of it, or only the hash if
    /// the target sets timestamps.
    fn comparable(&self, record: Fingerprint) -> Fingerprint {
        if self.has_append_time { Fingerprint { time_ms: 0, ..record } } else { record }
    }
}

/// Finds the offset in the target that corresponds to the position of the marks. The caller must open the
/// source after the target, so that the source has every record that was mirrored.
pub(super) async fn locate(
    marks: &Marks,
    target: &mut impl Log,
    policy: &Policy,
    source: Option<&mut impl Log>,
) -> Result<Located, Refusal> {
    if policy.has_append_time && policy.gaps.is_some() {
        return Err(Refusal::HashAlone("is compacted"));
    }

    let by_marks = locate_by_marks(marks, target, policy).await;
    let Some(source) = source else { return by_marks };

    // An exact match of a mark is preferred: equal records do not stop that search early, and it need not
    // read the group's whole lag.
    let has_exact_match = !marks.marks.is_empty()
        && by_marks.as_ref().is_ok_and(|located| located.precision == Precision::Found);
    if has_exact_match {
        return by_marks;
    }

    match locate_by_unread(marks, target, policy, source).await {
        // These refusals only say that the second rule has found nothing. They do not contradict an answer of
        // the first.
        Err(Refusal::NotMirrored | Refusal::EmptySource | Refusal::TooLong(_)) if by_marks.is_ok() => {
            by_marks
        }
        answer => answer,
    }
}

/// Returns the offset after the newest mark that the target has. A complete target has each mark before the
/// first unread record, so the first match cannot lie after that record. Refuses a target that may not be
/// complete.
async fn locate_by_marks(marks: &Marks, target: &mut impl Log, policy: &Policy) -> Result<Located, Refusal> {
    let needs_source = |why: &str| Err(Refusal::NeedsSource(why.to_owned()));
    let start = target.start();
    let first_record = target.first(start).await?;

    // Without marks, the group is before the first record of the source. The start of the target is the same
    // place if both logs begin at 0. If the source has deleted records, that is certain only for an empty
    // target.
    let Some(newest_mark) = marks.marks.first() else {
        let is_at_start =
            if marks.position() == Offset::ZERO { start == Offset::ZERO } else { first_record.is_none() };
        if !is_at_start {
            return needs_source("no record precedes the position");
        }
        return Ok(Located { offset: start, precision: Precision::Found, proof: Proof::Start });
    };

    // In these cases the target may lack the original of a mark, and the mark could match equal records after
    // unread ones.
    if let Some(why) = &policy.gaps {
        return needs_source(why);
    }
    if policy.has_append_time {
        return needs_source("the target has LogAppendTime");
    }
    if first_record.is_some_and(|(_, first)| first.time_ms >= oldest_ms(newest_mark)) {
        return needs_source(
            "the first record of the target is not older than those just before the position",
        );
    }

    for (index, mark) in marks.marks.iter().enumerate() {
        if let Some(offset) = after_mark(mark, target).await? {
            // Only the newest mark ends at the position. If only an older one matches, the mirror lags.
            let precision = if index == 0 { Precision::Found } else { Precision::Behind };
            return Ok(Located { offset, precision, proof: Proof::Mark });
        }
    }
    Err(Refusal::NotMirrored)
}

/// Returns the offset after the first occurrence of a mark in the target. The records of the mark must occur
/// in order, but others may lie between them, such as aborted records that the mirror copied.
pub(super) async fn after_mark(
    mark: &[Fingerprint],
    target: &mut impl Log,
) -> Result<Option<Offset>, Refusal> {
    let mut unmatched = mark;
    let mut found = None;
    let from = target.since(oldest_ms(mark)).await?;
    target
        .read_from(from, &mut |offset, record| {
            if let Some(rest) = unmatched.strip_prefix(&[record]) {
                unmatched = rest;
            }
            if !unmatched.is_empty() {
                return ControlFlow::Continue(());
            }
            found = Some(after(offset));
            ControlFlow::Break(())
        })
        .await?;
    Ok(found)
}

/// The records of the source around the group's position, in the form that [`Policy::comparable`] gives them.
struct SourceRecords {
    /// All records from the position to the end of the source.
    unread: HashSet<Fingerprint>,
    /// The records before the position, from the time `since_ms` on.
    read: HashSet<Fingerprint>,
    /// The last committed record before the position.
    last_read: Option<Fingerprint>,
    /// The oldest timestamp among the unread records and the newest mark.
    since_ms: i64,
}

/// What a pass over the target has met, up to the first record that equals an unread one.
#[derive(Default)]
struct TargetScan {
    /// The offset after the last record that the group has read.
    after_read: Option<Offset>,
    /// The record that equals an unread one, and so ended the pass. `None` if the pass reached the end of the
    /// target.
    first_unread: Option<Fingerprint>,
    /// Whether the pass met [`SourceRecords::last_read`].
    has_last_read: bool,
    /// Whether the last record that was passed equals neither a read nor an unread record.
    ends_with_unknown: bool,
}

/// Goes through the target up to the first record that equals an unread one, and returns the offset after the
/// last read record before that. Unknown records between the two stay unread, because they may be unread
/// records that the mirror has changed.
async fn locate_by_unread(
    marks: &Marks,
    target: &mut impl Log,
    policy: &Policy,
    source: &mut impl Log,
) -> Result<Located, Refusal> {
    let position = marks.position();
    let records = read_source(marks, policy, source).await?;

    // A target that sets its own timestamps may date a record earlier than the source does, because its clock
    // may be behind.
    let skew_ms = if policy.has_append_time { SKEW_MS } else { 0 };
    let scan_start = target.since(records.since_ms.saturating_sub(skew_ms)).await?;
    let scan = scan_target(target, scan_start, &records, policy).await?;

    // If no read record precedes the first unread one, the target may begin too late, and lack records that
    // the group has yet to read. Any of these shows that it begins early enough:
    // - the record also equals one that the group has read;
    // - both logs are at 0, so only compaction can have removed records;
    // - the target has records before the start of the scan;
    // - the record is the very next one of the group.
    if scan.after_read.is_none() {
        let first_unread = scan.first_unread.ok_or(Refusal::NotMirrored)?;
        let start = target.start();
        let begins_early_enough = records.read.contains(&first_unread)
            || (policy.gaps.is_some() && start == Offset::ZERO && position == Offset::ZERO)
            || target.first(start).await?.is_some_and(|(first_offset, _)| first_offset < scan_start)
            || source.first(position).await?.is_some_and(|(_, next)| policy.comparable(next) == first_unread);
        if !begins_early_enough {
            return Err(Refusal::BeginsLater);
        }
    }

    // Without timestamps, a record of another producer can look like one that the group has read. So the
    // proof assumes that only the mirror wrote to the target, and an unknown last record speaks against that.
    if policy.has_append_time
        && let Some(last) = target.last(target.end(Isolation::ReadCommitted), 1).await?.pop()
    {
        let last = policy.comparable(last);
        if !records.read.contains(&last) && !records.unread.contains(&last) {
            return Err(Refusal::HashAlone("ends with a record that another producer may have written"));
        }
    }

    Ok(Located {
        offset: scan.after_read.unwrap_or(scan_start),
        precision: scan_precision(&scan, &records, policy),
        proof: if policy.has_append_time { Proof::UnreadByHash } else { Proof::Unread },
    })
}

/// Reads the records that the group has not read, and the records that it has read since the oldest of their
/// timestamps.
async fn read_source(
    marks: &Marks,
    policy: &Policy,
    source: &mut impl Log,
) -> Result<SourceRecords, Refusal> {
    let position = marks.position();
    let newest_mark = marks.marks.first().map_or(&[][..], Vec::as_slice);

    // Timestamps may be out of order, so an unread record can be older than the mark.
    let mut since_ms = oldest_ms(newest_mark);
    let lag = position..source.end(Isolation::ReadUncommitted);
    let unread = collect_fingerprints(source, lag, |record| {
        since_ms = since_ms.min(record.time_ms);
        policy.comparable(record)
    })
    .await?;
    if unread.is_empty() && newest_mark.is_empty() {
        return Err(Refusal::EmptySource);
    }

    let recent = source.since(since_ms).await?..position;
    let read = collect_fingerprints(source, recent, |record| policy.comparable(record)).await?;
    let last_read = newest_mark.last().map(|record| policy.comparable(*record));
    Ok(SourceRecords { unread, read, last_read, since_ms })
}

/// Reads the target from the offset `from` up to the first record that equals an unread one.
async fn scan_target(
    target: &mut impl Log,
    from: Offset,
    records: &SourceRecords,
    policy: &Policy,
) -> Result<TargetScan, Refusal> {
    let mut scan = TargetScan::default();
    target
        .read_from(from, &mut |offset, record| {
            let record = policy.comparable(record);
            if records.unread.contains(&record) {
                scan.first_unread = Some(record);
                return ControlFlow::Break(());
            }

            let is_read = records.read.contains(&record);
            if is_read {
                scan.after_read = Some(after(offset));
            }
            if records.last_read == Some(record) {
                scan.has_last_read = true;
            }
            scan.ends_with_unknown = !is_read;
            ControlFlow::Continue(())
        })
        .await?;
    Ok(scan)
}

/// Judges how near the answer of a scan is to the group's position.
fn scan_precision(scan: &TargetScan, records: &SourceRecords, policy: &Policy) -> Precision {
    // The target has no unread record yet. If it also lacks the last read one, the mirror has not reached the
    // position.
    let Some(first_unread) = scan.first_unread else {
        return if scan.has_last_read { Precision::Found } else { Precision::Behind };
    };

    // The record that ended the scan may be the copy of an equal record that the group has read.
    if records.read.contains(&first_unread) {
        return Precision::Ambiguous;
    }
    if scan.has_last_read {
        return Precision::Found;
    }
    // The unknown records at the end may be read ones that the mirror has changed.
    if scan.ends_with_unknown {
        return Precision::Ambiguous;
    }
    // To allow for the target's clock, the scan began before the records that are known as read. It may have
    // stopped among those.
    if policy.has_append_time && records.last_read.is_some() {
        return Precision::Ambiguous;
    }
    Precision::Found
}

/// Collects the fingerprints of a range, each passed through `convert`. The result includes the records of
/// open and aborted transactions, because MirrorMaker copies them by default.
async fn collect_fingerprints(
    log: &mut impl Log,
    range: Range<Offset>,
    mut convert: impl FnMut(Fingerprint) -> Fingerprint,
) -> Result<HashSet<Fingerprint>, Refusal> {
    let mut fingerprints = HashSet::new();
    log.read(range, Isolation::ReadUncommitted, &mut |_, record| {
        fingerprints.insert(convert(record));
        ControlFlow::Continue(())
    })
    .await?;
    Ok(fingerprints)
}

/// Returns the oldest timestamp in a mark. An empty mark gives `i64::MAX`, so that any record counts as
/// older.
fn oldest_ms(mark: &[Fingerprint]) -> i64 {
    mark.iter().map(|record| record.time_ms).min().unwrap_or(i64::MAX)
}

fn after(offset: Offset) -> Offset {
    Offset(offset.0.saturating_add(1))
}
