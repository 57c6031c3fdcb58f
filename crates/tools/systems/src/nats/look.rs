//! The requests of one look. Their number depends on the streams and pages, and not on the consumers.

use std::collections::BTreeMap;
use std::time::Duration;

use milepost_positions::{Activity, Address, Cause, Effort, Listing, Native, Problem};

use super::answers::{Consumer, Message, Named, Retention, Stream};
use super::api::Api;
use super::capacity::{self, Storage};
use super::reader::{self, covers, is_filtered, lag, next, oldest_if_unread};
use super::rules::Streams;
use super::{SYSTEM, limits, unread};
use crate::Context;

/// The most messages of one stream whose age is looked up, in a routine look and in any other.
pub(super) const ROUTINE_LOOKUPS_MAX: usize = 16;
const THOROUGH_LOOKUPS_MAX: usize = 1024;
/// A look ends when this many streams have not answered, because each costs a timeout.
const SILENT_STREAMS_MAX: usize = 3;
/// Between two batches a client leaves no sign, so a consumer must be quiet for this long before a move.
const QUIET_MS_MIN: u64 = 1000;

pub(super) fn read(
    api: &mut Api,
    address: &Address,
    context: &Context,
    effort: Effort,
) -> Result<Listing, Problem> {
    let (streams, missing) = match address.part(0) {
        Some(name) => (vec![api.stream(name)?], Vec::new()),
        None => api.streams()?,
    };
    let listing = Listing { missing, ..Listing::new(SYSTEM.name, address, Vec::new()) };
    let mut look = Look {
        api,
        context,
        effort,
        listing,
        may_get_messages: true,
        streams: Streams::default(),
        storage: None,
    };
    let mut silent = 0;
    for stream in streams {
        let name = stream.name().to_owned();
        if silent == SILENT_STREAMS_MAX {
            let words = format!("{silent} streams did not answer, so those from {name} on were not read");
            look.listing.missing.push(Problem::unreachable(words));
            break;
        }
        match look.add(stream) {
            Ok(()) => {}
            Err(problem) if !address.path.is_empty() || look.api.is_closed => return Err(problem),
            // It was deleted meanwhile.
            Err(problem) if problem.cause == Cause::NotFound => {}
            Err(problem) => {
                silent += usize::from(problem.cause == Cause::Unreachable);
                look.listing.missing.push(problem.about(format_args!("stream {name}")));
            }
        }
    }
    let native = Native::from_facts(&look.streams);
    Ok(Listing { native, ..look.listing })
}

struct Look<'a> {
    api: &'a mut Api,
    context: &'a Context,
    effort: Effort,
    listing: Listing,
    may_get_messages: bool,
    streams: Streams,
    /// It is read for the first stream that needs it.
    storage: Option<Storage>,
}

impl Look<'_> {
    /// A start that was read before the positions, and an end that was read after them, never show a loss that is none.
    fn add(&mut self, mut stream: Stream) -> Result<(), Problem> {
        let (consumers, missing) = match self.listing.address.part(1) {
            Some(name) => (vec![self.api.consumer(stream.name(), name)?], Vec::new()),
            None => self.api.consumers(stream.name())?,
        };
        let has_all = missing.is_empty() && self.listing.address.part(1).is_none();
        if has_all && stream.config.retention == Retention::Interest {
            self.note_dropped(&stream, &consumers);
        }
        self.listing.missing.extend(missing);
        // With the retention `limits`, no consumer has a margin at the storage's limit, so only the findings of a thorough look need it.
        let needs_storage = stream.config.retention != Retention::Limits || self.effort == Effort::Thorough;
        if needs_storage && stream.state.messages > 0 {
            let Self { api, context, listing, storage, .. } = self;
            let storage = storage
                .get_or_insert_with(|| Storage::read(api, &listing.address, context, &mut listing.unseen));
            stream.storage = storage.nearest_for(&stream);
        }
        if self.effort == Effort::Thorough
            && let Err(problem) = self.note_unread(&stream, has_all.then_some(&consumers))
        {
            self.listing.unseen.push(problem.about(format_args!("stream {}", stream.name())));
        }
        if consumers.iter().any(|one| one.delivered.stream_seq > stream.state.last_seq) {
            let arrived =
                self.api.stream(stream.name())?.state.last_seq.saturating_sub(stream.state.last_seq);
            stream.state.last_seq += arrived;
            stream.state.messages = stream.state.messages.saturating_add(arrived);
        }
        for (consumer, unread) in consumers.iter().zip(self.first_unread(&stream, &consumers)) {
            let mut reader =
                reader::reader(&self.listing.address, &stream, consumer, unread, self.context.now());
            if self.effort == Effort::BeforeMove
                && reader.activity == Activity::SeemsIdle
                && self.goes_on(&stream, consumer)?
            {
                reader.activity = Activity::Active("a client is reading it".to_owned());
            }
            self.listing.readers.push(reader);
        }
        Ok(())
    }

    /// `consumers` are all of the stream, if they are known.
    fn note_unread(&mut self, stream: &Stream, consumers: Option<&[Consumer]>) -> Result<(), Problem> {
        let name = stream.name().to_owned();
        if let Some(why) = unread::why_copy_stands(self.api, stream, self.context.now())? {
            self.streams.stopped_copies.push((name.clone(), why));
        }

        let Some(consumers) = consumers else { return Ok(()) };
        if let Some(why) = capacity::why_full_without_lag(stream, consumers) {
            self.streams.full.push((name.clone(), why));
        }
        if stream.config.retention != Retention::Workqueue {
            return Ok(());
        }
        let Some(jobs) = unread::untaken_jobs(self.api, stream, consumers)? else { return Ok(()) };
        if consumers.is_empty() {
            self.streams.jobs_without_consumers.push((name, jobs));
        } else {
            self.streams.untaken_jobs.push((name, jobs));
        }
        Ok(())
    }

    /// An interest stream drops what none of its consumers takes.
    fn note_dropped(&mut self, stream: &Stream, consumers: &[Consumer]) {
        let is_taken = |subject: &str| {
            consumers.iter().flat_map(|one| one.config.filters()).any(|filter| covers(filter, subject))
        };
        if consumers.is_empty() {
            self.streams.interest_without_consumers.push(stream.name().to_owned());
        } else if stream.config.subject_transform.is_none()
            && let Some(subject) = stream.config.subjects.iter().find(|subject| !is_taken(subject))
        {
            self.streams.uncovered_subjects.push((stream.name().to_owned(), subject.clone()));
        }
    }

    fn goes_on(&mut self, stream: &Stream, consumer: &Consumer) -> Result<bool, Problem> {
        let quiet_ms = reader::quiet_ms(consumer, self.context.now());
        let Some(wait_ms) = quiet_ms.and_then(|ms| QUIET_MS_MIN.checked_sub(ms)) else { return Ok(false) };
        std::thread::sleep(Duration::from_millis(wait_ms));
        let later: Consumer = self.api.consumer(stream.name(), consumer.name())?;
        Ok(later.num_waiting > 0 || later.delivered.consumer_seq != consumer.delivered.consumer_seq)
    }

    /// The first unread message of each consumer. Those who are furthest behind get the requests.
    fn first_unread(&mut self, stream: &Stream, consumers: &[Consumer]) -> Vec<Option<Message>> {
        let mut found: Vec<_> = consumers.iter().map(|one| oldest_if_unread(stream, one)).collect();
        let mut wanted: BTreeMap<(u64, Vec<&str>), Vec<usize>> = BTreeMap::new();
        for (index, one) in consumers.iter().enumerate() {
            // With a filter, only that message tells what an undo must bring back, and whether a gap matters.
            let has_gap = next(one) < stream.state.first_seq && limits::is_full(stream);
            let is_hidden =
                (has_gap || self.effort == Effort::BeforeMove) && is_filtered(&stream.config, &one.config);
            if (stream.config.max_age > 0 || is_hidden) && lag(one) > 0 && found[index].is_none() {
                wanted.entry((next(one), one.config.filters())).or_default().push(index);
            }
        }
        let most = if self.effort == Effort::Routine { ROUTINE_LOOKUPS_MAX } else { THOROUGH_LOOKUPS_MAX };
        let subject = format!("the margins in {}", stream.name());
        if wanted.len() > most && self.effort != Effort::Routine {
            let words =
                format!("only the {most} oldest positions were looked up; name a consumer for its own");
            self.listing.unseen.push(Problem::other(words).about(&subject));
        }
        for ((next, filters), indexes) in
            wanted.into_iter().take(if self.may_get_messages { most } else { 0 })
        {
            match self.api.message(stream.name(), next, &filters) {
                Ok(message) => indexes.into_iter().for_each(|index| found[index] = message),
                Err(problem) => {
                    // A right may be missing for one stream only, but each further timeout would delay the look.
                    self.may_get_messages = problem.cause != Cause::Unreachable;
                    self.listing.unseen.push(problem.about(&subject));
                    break;
                }
            }
        }
        found
    }
}
