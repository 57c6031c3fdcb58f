//! Writes the records that have failed for good to the dead-letter topic.
//!
//! A *letter* is the copy of such a record. The *dispatch*, which hands out the work, finishes the record
//! once its letter is stored.
//!
//! A letter larger than 1 MB is compressed with lz4, unless the caller sets `compression.type`.

use std::sync::Arc;

use rdkafka::error::KafkaResult;
use rdkafka::message::Header;
use rdkafka::producer::{BaseRecord, DeliveryResult, ProducerContext, ThreadedProducer};
use rdkafka::{ClientContext, Message};

use super::context::Context;
use super::dispatch::{Letter, size_bytes};
use super::settings::Settings;
use super::shared::Shared;

/// An error may quote the whole record, and the letter must still fit into its topic.
const MAX_CAUSE_CHARS: usize = 1000;

/// The settings of the producers. Each letter is a batch, so that the broker refuses none for the size of
/// others. The limits are the client's highest: the consumer bounds the letters in flight, and the broker
/// their size.
const PRODUCER: [(&str, &str); 6] = [
    ("acks", "all"),
    ("partitioner", "murmur2_random"),
    ("batch.num.messages", "1"),
    ("message.max.bytes", "1000000000"),
    ("queue.buffering.max.messages", "2147483647"),
    ("queue.buffering.max.kbytes", "2147483647"),
];

/// A larger record may fit into a topic with the default `max.message.bytes` only because its producer
/// compressed it.
const UNCOMPRESSED_BYTES_MAX: usize = 1_000_000;

/// The producers of the dead letters. Each producer starts when its first letter is sent.
pub(super) struct DeadLetters<C: ClientContext + 'static> {
    usual: Option<LetterProducer<C>>,
    /// Only large letters are compressed without a setting, because some readers lack the codec.
    compressing: Option<LetterProducer<C>>,
}

impl<C: ClientContext + 'static> DeadLetters<C> {
    pub(super) fn new() -> Self {
        Self { usual: None, compressing: None }
    }

    /// Hands a letter to the producer for its size. The dispatch learns the result later, from the delivery
    /// report.
    pub(super) fn send(
        &mut self,
        shared: &Arc<Shared>,
        settings: &Settings,
        context: &Context<C>,
        letter: Letter,
    ) -> KafkaResult<()> {
        let is_large = size_bytes(&*letter.record.message) > UNCOMPRESSED_BYTES_MAX;
        let slot = if is_large { &mut self.compressing } else { &mut self.usual };
        let producer = match slot {
            Some(producer) => producer,
            None => slot.insert(LetterProducer::new(settings, context.for_helper(), is_large)?),
        };
        producer.send(shared, &settings.group, letter);
        Ok(())
    }
}

struct LetterProducer<C: ClientContext + 'static>(ThreadedProducer<Context<C>>);

impl<C: ClientContext + 'static> LetterProducer<C> {
    /// Starts a producer with the caller's connection settings. It counts a letter as written only when all
    /// replicas in sync have it.
    fn new(settings: &Settings, context: Context<C>, must_compress: bool) -> KafkaResult<Self> {
        let mut config = settings.helper_config();
        for (name, value) in PRODUCER {
            config.set(name, value);
        }

        // A codec that the caller has chosen stays. Otherwise lz4 is used, because every build of the client
        // has it.
        let has_codec = config.get("compression.type").is_some() || config.get("compression.codec").is_some();
        if must_compress && !has_codec {
            config.set("compression.type", "lz4");
        }

        // These settings of the caller would override `acks`, demand a transaction, or suppress the reports
        // of success.
        config
            .remove("request.required.acks")
            .remove("transactional.id")
            .remove("delivery.report.only.error");
        config.create_with_context(context).map(Self)
    }

    /// Sends a copy of the failed record, with further headers that say where it came from and why it failed.
    fn send(&self, shared: &Arc<Shared>, group: &str, letter: Letter) {
        let mut message = (*letter.record.message).clone();
        let topic = Arc::clone(&letter.topic);
        let facts = [
            ("milepost.group", group.to_owned()),
            ("milepost.topic", message.topic().to_owned()),
            ("milepost.partition", message.partition().to_string()),
            ("milepost.offset", message.offset().to_string()),
            // The letter gets a new timestamp, or retention could delete it at once.
            ("milepost.timestamp", message.timestamp().to_millis().unwrap_or(-1).to_string()),
            ("milepost.attempts", letter.record.attempt.to_string()),
            ("milepost.error", letter.cause.chars().take(MAX_CAUSE_CHARS).collect()),
        ];
        let mut headers = message.detach_headers().unwrap_or_default();
        for (key, value) in &facts {
            headers = headers.insert(Header { key, value: Some(value) });
        }

        let sent = Box::new(SentLetter { shared: Arc::clone(shared), letter });
        let mut record = BaseRecord::with_opaque_to(&topic, sent).headers(headers);
        record.key = message.key();
        record.payload = message.payload();
        // A record that the producer refuses at once gets no delivery report.
        if let Err((error, record)) = self.0.send(record) {
            record.delivery_opaque.report(Err(error));
        }
    }
}

/// Travels with a letter through the producer, so that the delivery report can reach the dispatch.
pub(super) struct SentLetter {
    shared: Arc<Shared>,
    letter: Letter,
}

impl SentLetter {
    /// Tells the dispatch whether the broker has stored the letter.
    fn report(self, result: KafkaResult<()>) {
        let Self { shared, letter } = self;
        shared.report(|dispatch| dispatch.letter_written(letter, result));
    }
}

impl<C: ClientContext> ProducerContext for Context<C> {
    type DeliveryOpaque = Box<SentLetter>;

    fn delivery(&self, result: &DeliveryResult<'_>, sent: Self::DeliveryOpaque) {
        match result {
            Ok(_) => sent.report(Ok(())),
            Err((error, _)) => sent.report(Err(error.clone())),
        }
    }
}
