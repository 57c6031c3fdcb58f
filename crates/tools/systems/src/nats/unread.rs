//! Messages that are in no consumer's lag, although they wait: those of a mirror's origin, and jobs that no
//! filter takes.
//!
//! For a source, or a mirror of a stream in another domain, the check detects only a reported error or a loss
//! of contact with the origin. If a mirror is at sequence 100 and its origin is created again, the mirror
//! skips the first 100 new messages. milepost can report that only until the new stream has reached that
//! number.

use milepost_model::Timestamp;
use milepost_positions::rules::{Rule, RuleInfo, Severity};
use milepost_positions::{Measure, Problem, Unit};

use super::answers::{Consumer, Named as _, Origin, Stream, Time, limit_ms};
use super::api::{Api, if_found};
use super::passed;
use super::reader::{covers, lag};
use super::rules::{Streams, stream_hits};

/// A copy counts as stopped after this silence. An origin sends a heartbeat every second, and a copy tries
/// again within about ten.
const SILENT_MS_MAX: u64 = 60_000;
/// The most subjects of a work queue whose jobs are counted. The answer lists each one.
const SUBJECTS_MAX: u64 = 10_000;

/// Returns why a mirror, or a stream with sources, gets no messages from one of its origins.
pub(super) fn why_copy_is_stopped(
    api: &mut Api,
    stream: &Stream,
    now: Timestamp,
) -> Result<Option<String>, Problem> {
    let age_ms = Time::try_from(stream.created.clone()).map_or(0, |created| created.age_ms(now));
    for origin in stream.mirror.iter().chain(&stream.sources) {
        if let Some(why) = why_silent(origin, age_ms) {
            return Ok(Some(why));
        }
    }

    // A mirror keeps the sequences of its origin. If the origin begins again at 1, the mirror waits without
    // an error. milepost can check that only for an origin in the same account and domain.
    let Some(Origin { name, external: None, .. }) = &stream.mirror else { return Ok(None) };
    let Some(origin) = if_found(api.stream(name))? else {
        return Ok(Some(format!("its origin {name} does not exist")));
    };
    let copied = stream.state.last_seq;
    let end = origin.state.last_seq;

    // A mirror may also be configured to start beyond the end, so only an origin that is younger than the
    // mirror counts.
    let is_origin_younger = Time::try_from(origin.created).is_ok_and(|created| created.age_ms(now) < age_ms);
    if end >= copied || !is_origin_younger {
        return Ok(None);
    }
    Ok(Some(format!(
        "it waits for the message after {copied}, but its origin {name} was recreated and ends at {end}"
    )))
}

/// Describes an origin that the copy cannot read, or has not heard of for too long.
fn why_silent(origin: &Origin, stream_age_ms: u64) -> Option<String> {
    let name = &origin.name;
    if let Some(error) = &origin.error {
        return Some(format!("it cannot read its origin {name}: {}", error.description));
    }

    // A negative time means that the copy has not heard of its origin since it was created.
    let silent_ms = if origin.active < 0 { stream_age_ms } else { limit_ms(origin.active)? };
    if silent_ms <= SILENT_MS_MAX {
        return None;
    }
    let span = Measure::exact(silent_ms, Unit::Milliseconds);
    Some(format!("it has not heard of its origin {name} for {span}"))
}

/// Describes the jobs of a work queue that the filter of none of its consumers takes.
pub(super) fn untaken_jobs(
    api: &mut Api,
    stream: &Stream,
    consumers: &[Consumer],
) -> Result<Option<String>, Problem> {
    let is_taken = |subject: &str| {
        consumers.iter().flat_map(|consumer| consumer.config.filters()).any(|filter| covers(filter, subject))
    };

    // The request for the subjects is needless if each job is in some lag, or if a consumer takes all
    // subjects.
    let has_jobs_outside_lag = stream.state.messages > consumers.iter().map(lag).sum();
    if !has_jobs_outside_lag || is_taken(">") {
        return Ok(None);
    }

    let has_schedules = stream.config.allow_msg_schedules;
    if consumers.is_empty() && !has_schedules {
        let jobs = Measure::exact(stream.state.messages, Unit::Messages);
        return Ok(Some(format!("the work queue has {jobs}, and no consumer")));
    }
    if stream.state.num_subjects > SUBJECTS_MAX {
        // Sources and transforms bring subjects that the configuration does not list.
        let has_only_own_subjects =
            stream.mirror.is_none() && stream.sources.is_empty() && stream.config.subject_transform.is_none();
        if has_only_own_subjects && stream.config.subjects.iter().all(|subject| is_taken(subject)) {
            return Ok(None);
        }
        return Err(Problem::cut_short(format!(
            "whether each job has a consumer, because the work queue has more than {SUBJECTS_MAX} subjects"
        )));
    }

    let mut subjects = api.subjects(stream.name())?;
    subjects.retain(|subject, _| !is_taken(subject));
    // A schedule waits alone on a subject of its own. A consumer for that subject would delete it, and its
    // job would never run.
    if has_schedules {
        subjects.retain(|_, messages| *messages > 1);
    }
    let Some(example) = subjects.keys().next() else { return Ok(None) };
    let jobs = Measure::exact(subjects.values().sum(), Unit::Messages);
    Ok(Some(format!("no consumer's filter takes {jobs} of the work queue, such as those of {example}")))
}

pub(super) const MIRROR_STOPPED: Rule = Rule {
    info: RuleInfo {
        id: "mirror-stopped",
        severity: Severity::Warning,
        exceptions: &[],
        needs: None,
        finds: "a mirror, or a stream with sources, cannot read an origin or has not heard of it for a minute; or a mirror is beyond the end of its origin",
        why: "the copy gets no new messages, while its consumers have no lag",
        fix: "check the origin and the connection to it. If the origin was deleted, this stream may have the last copy of its messages: keep it, and copy the new origin to a stream with another name",
    },
    is_loss: false,
    check: |listing, _| {
        let streams: Streams = listing.native.get().unwrap_or_default();
        stream_hits(listing, streams.stopped_copies, Severity::Warning, MIRROR_STOPPED.info.fix)
    },
};

pub(super) const JOBS_UNTAKEN: Rule = Rule {
    info: RuleInfo {
        id: "jobs-untaken",
        severity: Severity::Warning,
        exceptions: &[(Severity::Notice, "if the queue has no consumer at all")],
        needs: None,
        finds: "a work queue has jobs that the filter of no consumer takes, or that their consumer has passed",
        why: "these jobs are in no consumer's lag, and wait until a limit deletes them or stops the producers",
        fix: "create a consumer for these subjects; if one has passed the jobs, run `milepost group reset` to `earliest`",
    },
    is_loss: false,
    check: |listing, _| {
        let streams: Streams = listing.native.get().unwrap_or_default();
        let fix = "create a consumer for these subjects";
        let mut hits = stream_hits(listing, streams.untaken_jobs, Severity::Warning, fix);
        hits.extend(stream_hits(listing, streams.jobs_without_consumers, Severity::Notice, fix));
        hits.extend(passed::job_hits(listing));
        hits
    },
};
