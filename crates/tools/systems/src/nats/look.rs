//! The requests of one look. In a routine look, their number depends on the streams and pages, and not on the
//! consumers. Any other look also makes lookups for single consumers, so [`super::api::PAGES_MAX`] bounds
//! those too. The first lookup that fails ends those of its kind in its stream.

use std::collections::BTreeMap;
use std::time::Duration;

use milepost_positions::{Activity, Address, Cause, Effort, Listing, Native, Problem};

use super::answers::{Consumer, Message, Named, Retention, Stream};
use super::api::{Api, Listed};
use super::reader::{self, covers, is_filtered, lag, next_sequence, oldest_if_unread};
use super::rules::Streams;
use super::storage::Storage;
use super::{SYSTEM, blocked_producers, limits, passed, unread};
use crate::{Context, Workers};

/// The most messages of one stream whose age is looked up in a routine look.
pub(super) const ROUTINE_LOOKUPS_MAX: usize = 16;
/// The consumers of this many streams are listed in one round trip.
pub(super) const STREAMS_AT_ONCE: usize = 32;
/// A look ends when this many streams have not answered, because each round trip then costs a timeout.
const SILENT_STREAMS_MAX: usize = 3;
/// Between two batches a client leaves no sign, so a consumer must be quiet for this long before a move.
const QUIET_MS_MIN: u64 = 1000;

/// Reads the consumers at or below an address. In a listing of all streams, a stream that fails is reported
/// as missing.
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

    let mut silent_streams = 0;
    let mut streams = streams.into_iter().peekable();
    while let Some(next) = streams.peek() {
        if silent_streams >= SILENT_STREAMS_MAX {
            let name = next.name();
            let message =
                format!("{silent_streams} streams did not answer, so those from {name} on were not read");
            look.listing.missing.push(Problem::unreachable(message));
            break;
        }

        let batch: Vec<Stream> = streams.by_ref().take(STREAMS_AT_ONCE).collect();
        let lists = look.list_consumers(&batch);
        for (stream, consumers) in batch.into_iter().zip(lists) {
            let name = stream.name().to_owned();
            // The further requests for a stream would each cost a timeout of their own.
            let added = match consumers {
                Ok(_) if silent_streams >= SILENT_STREAMS_MAX => {
                    Err(Problem::unreachable("not read, because other streams did not answer"))
                }
                Ok(consumers) => look.add_stream(stream, consumers),
                Err(problem) => Err(problem),
            };
            let Err(problem) = added else { continue };
            // Nothing else can be read if the address names only this stream, or if the connection has ended.
            if !address.path.is_empty() || look.api.is_closed {
                return Err(problem);
            }
            // The stream was deleted after it was listed.
            if problem.cause == Cause::NotFound {
                continue;
            }
            if problem.cause == Cause::Unreachable {
                silent_streams += 1;
            }
            look.listing.missing.push(problem.about(format_args!("stream {name}")));
        }
    }

    let native = Native::from_facts(&look.streams);
    Ok(Listing { native, ..look.listing })
}

/// A listing that is being put together, stream by stream.
struct Look<'a> {
    api: &'a mut Api,
    context: &'a Context,
    effort: Effort,
    listing: Listing,
    /// This becomes false when a request for a message has gone unanswered.
    may_get_messages: bool,
    streams: Streams,
    /// The usage of the account and the server, which is read when the first stream needs it.
    storage: Option<Storage>,
}

impl Look<'_> {
    /// Reads the consumers of each stream, or the one that the address names.
    fn list_consumers(&mut self, streams: &[Stream]) -> Vec<Result<Listed<Consumer>, Problem>> {
        let answers = Workers::new(STREAMS_AT_ONCE).map(streams, |stream| {
            let mut api = self.api.clone();
            let consumers = match self.listing.address.part(1) {
                Some(name) => api.consumer(stream.name(), name).map(|consumer| (vec![consumer], Vec::new())),
                None => api.consumers(stream.name()),
            };
            (consumers, api.is_closed)
        });
        if answers.iter().any(|(_, is_closed)| *is_closed) {
            self.api.is_closed = true;
        }
        answers.into_iter().map(|(consumers, _)| consumers).collect()
    }

    /// Adds the consumers of a stream to the listing.
    ///
    /// The stream was read before its consumers. So a message that is deleted during the look never seems to
    /// be lost.
    fn add_stream(&mut self, mut stream: Stream, listed: Listed<Consumer>) -> Result<(), Problem> {
        let (consumers, missing) = listed;
        let has_all_consumers = missing.is_empty() && self.listing.address.part(1).is_none();
        self.listing.missing.extend(missing);
        if has_all_consumers && stream.config.retention == Retention::Interest {
            self.note_dropped_subjects(&stream, &consumers);
        }

        // With the retention `limits`, no consumer has a margin at the storage's limit, so only the findings
        // of a thorough look need it.
        let needs_storage = stream.config.retention != Retention::Limits || self.effort == Effort::Thorough;
        if needs_storage && stream.state.messages > 0 {
            let Self { api, context, listing, storage, .. } = self;
            let storage = storage
                .get_or_insert_with(|| Storage::read(api, &listing.address, context, &mut listing.unseen));
            stream.storage = storage.nearest_for(&stream);
        }

        if self.effort == Effort::Thorough {
            let all_consumers = if has_all_consumers { Some(consumers.as_slice()) } else { None };
            if let Err(problem) = self.note_stream_troubles(&stream, all_consumers) {
                self.listing.unseen.push(problem.about(format_args!("stream {}", stream.name())));
            }
            match passed::find_jobs(self.api, &stream, &consumers, self.context) {
                Ok(jobs) => self.streams.passed_jobs.extend(jobs),
                Err(problem) => {
                    self.listing.unseen.push(problem.about(format_args!("the jobs of {}", stream.name())));
                }
            }
        }

        // A consumer may have got messages that arrived after the stream was read. Only a fresh end tells
        // that from a position beyond it.
        if consumers.iter().any(|consumer| consumer.delivered.stream_seq > stream.state.last_seq) {
            let last_seq = self.api.stream(stream.name())?.state.last_seq;
            let arrived = last_seq.saturating_sub(stream.state.last_seq);
            stream.state.last_seq += arrived;
            stream.state.messages = stream.state.messages.saturating_add(arrived);
        }

        let first_unread = self.first_unread_messages(&stream, &consumers);
        for (consumer, unread) in consumers.iter().zip(first_unread) {
            let mut reader =
                reader::reader(&self.listing.address, &stream, consumer, unread, self.context.now());
            if self.effort == Effort::BeforeMove
                && reader.activity == Activity::SeemsIdle
                && self.is_still_read(&stream, consumer)?
            {
                reader.activity = Activity::Active("a client is reading it".to_owned());
            }
            self.listing.readers.push(reader);
        }
        Ok(())
    }

    /// Notes the troubles that no consumer's lag shows: a stopped mirror, a full stream, and jobs that no
    /// consumer takes.
    ///
    /// `consumers` is `None` unless all consumers of the stream are known.
    fn note_stream_troubles(
        &mut self,
        stream: &Stream,
        consumers: Option<&[Consumer]>,
    ) -> Result<(), Problem> {
        let name = stream.name().to_owned();
        if let Some(why) = unread::why_copy_is_stopped(self.api, stream, self.context.now())? {
            self.streams.stopped_copies.push((name.clone(), why));
        }

        let Some(consumers) = consumers else { return Ok(()) };
        if let Some(why) = blocked_producers::why_full_without_lag(stream, consumers) {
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

    /// Notes an interest stream with a subject that none of its consumers takes. The stream drops such
    /// messages at once.
    fn note_dropped_subjects(&mut self, stream: &Stream, consumers: &[Consumer]) {
        if consumers.is_empty() {
            self.streams.interest_without_consumers.push(stream.name().to_owned());
            return;
        }
        // After a transform, the stored subjects are not those of the configuration, so they cannot be
        // compared with the filters.
        if stream.config.subject_transform.is_some() {
            return;
        }

        let is_taken = |subject: &str| {
            consumers
                .iter()
                .flat_map(|consumer| consumer.config.filters())
                .any(|filter| covers(filter, subject))
        };
        if let Some(subject) = stream.config.subjects.iter().find(|subject| !is_taken(subject)) {
            self.streams.uncovered_subjects.push((stream.name().to_owned(), subject.clone()));
        }
    }

    /// Finds out whether a consumer that was active a moment ago is only between two batches, by waiting and
    /// reading it again.
    fn is_still_read(&mut self, stream: &Stream, consumer: &Consumer) -> Result<bool, Problem> {
        let Some(quiet_ms) = reader::quiet_ms(consumer, self.context.now()) else { return Ok(false) };
        if quiet_ms > QUIET_MS_MIN {
            return Ok(false);
        }

        std::thread::sleep(Duration::from_millis(QUIET_MS_MIN - quiet_ms));
        let later: Consumer = self.api.consumer(stream.name(), consumer.name())?;
        Ok(later.num_waiting > 0 || later.delivered.consumer_seq != consumer.delivered.consumer_seq)
    }

    /// Whether the look has a use for the consumer's first unread message, which costs a request.
    fn needs_first_unread(&self, stream: &Stream, consumer: &Consumer) -> bool {
        if lag(consumer) == 0 {
            return false;
        }
        // The message's time gives the margin of `max_age`.
        if stream.config.max_age > 0 {
            return true;
        }

        // With a filter, only that message tells what an undo must bring back, and whether deleted messages
        // were the consumer's.
        let is_behind_start =
            next_sequence(consumer) < stream.state.first_seq && limits::is_deleting_for_size(stream);
        is_filtered(&stream.config, &consumer.config)
            && (is_behind_start || self.effort == Effort::BeforeMove)
    }

    /// Returns the first unread message of each consumer, or `None` where it is not needed or could not be
    /// looked up.
    ///
    /// A routine look limits the number of requests, and the consumers that are furthest behind come first.
    fn first_unread_messages(&mut self, stream: &Stream, consumers: &[Consumer]) -> Vec<Option<Message>> {
        let mut messages: Vec<_> =
            consumers.iter().map(|consumer| oldest_if_unread(stream, consumer)).collect();

        // Consumers with the same next sequence and the same filters share a lookup. The values are their
        // indexes.
        let mut lookups: BTreeMap<(u64, Vec<&str>), Vec<usize>> = BTreeMap::new();
        for (index, consumer) in consumers.iter().enumerate() {
            if messages[index].is_none() && self.needs_first_unread(stream, consumer) {
                lookups.entry((next_sequence(consumer), consumer.config.filters())).or_default().push(index);
            }
        }

        let lookups_max = if self.effort == Effort::Routine { ROUTINE_LOOKUPS_MAX } else { consumers.len() };
        let unseen_part = format!("the margins in {}", stream.name());
        if !self.may_get_messages {
            return messages;
        }

        for ((next, filters), indexes) in lookups.into_iter().take(lookups_max) {
            match self.api.message(stream.name(), next, &filters) {
                Ok(message) => {
                    for index in indexes {
                        messages[index] = message;
                    }
                }
                Err(problem) => {
                    // After a denial the next stream is still tried, since a right may be missing for one
                    // stream only. After a timeout it is not, because each further timeout would delay the
                    // look.
                    self.may_get_messages = problem.cause != Cause::Unreachable;
                    self.listing.unseen.push(problem.about(&unseen_part));
                    break;
                }
            }
        }
        messages
    }
}
