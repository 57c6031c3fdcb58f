//! Writes the records that have failed for good to the dead-letter topic.

use std::sync::Arc;

use rdkafka::error::{KafkaError, KafkaResult};
use rdkafka::message::{Header, OwnedHeaders};
use rdkafka::producer::{BaseRecord, DeliveryResult, ProducerContext, ThreadedProducer};
use rdkafka::{ClientContext, Message};

use super::context::Context;
use super::dispatch::{Letter, size_bytes};
use super::settings::Settings;
use super::shared::Shared;

/// An error may quote the whole record, and the letter must still fit into its topic.
const MAX_CAUSE_CHARS: usize = 1000;

/// Each letter is a batch, so that the broker refuses none for the size of others.
/// The limits are the client's highest: the consumer bounds the letters in flight, and the broker their size.
const PRODUCER: [(&str, &str); 6] = [
    ("acks", "all"),
    ("partitioner", "murmur2_random"),
    ("batch.num.messages", "1"),
    ("message.max.bytes", "1000000000"),
    ("queue.buffering.max.messages", "2147483647"),
    ("queue.buffering.max.kbytes", "2147483647"),
];

/// A larger record may fit into a topic with the default `max.message.bytes` only because its producer compressed it.
const UNCOMPRESSED_BYTES_MAX: usize = 1_000_000;

/// The producers of the letters. Each starts with its first one.
pub(super) struct DeadLetters<C: ClientContext + 'static> {
    usual: Option<LetterProducer<C>>,
    /// Only large letters are compressed without a setting, because some readers lack the codec.
    compressing: Option<LetterProducer<C>>,
}

impl<C: ClientContext + 'static> DeadLetters<C> {
    pub(super) fn new() -> Self {
        Self { usual: None, compressing: None }
    }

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
            none => none.insert(LetterProducer::new(settings, context.for_helper(), is_large)?),
        };
        producer.send(shared, &settings.group, letter);
        Ok(())
    }
}

struct LetterProducer<C: ClientContext + 'static>(ThreadedProducer<Context<C>>);

impl<C: ClientContext + 'static> LetterProducer<C> {
    fn new(settings: &Settings, context: Context<C>, must_compress: bool) -> KafkaResult<Self> {
        let mut config = settings.helper_config();
        for (name, value) in PRODUCER {
            config.set(name, value);
        }
        // Every build of the client has this codec.
        if must_compress && config.get("compression.type").or(config.get("compression.codec")).is_none() {
            config.set("compression.type", "lz4");
        }
        config
            .remove("request.required.acks")
            .remove("transactional.id")
            .remove("delivery.report.only.error");
        config.create_with_context(context).map(Self)
    }

    fn send(&self, shared: &Arc<Shared>, group: &str, letter: Letter) {
        let (mut message, topic) = ((*letter.record.message).clone(), Arc::clone(&letter.topic));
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
        let headers = facts.iter().map(|(key, value)| Header { key, value: Some(value) });
        let headers = headers.fold(message.detach_headers().unwrap_or_default(), OwnedHeaders::insert);
        let mut record =
            BaseRecord::with_opaque_to(&topic, Box::new((Arc::clone(shared), letter))).headers(headers);
        (record.key, record.payload) = (message.key(), message.payload());
        if let Err((error, record)) = self.0.send(record) {
            report(*record.delivery_opaque, Some(error));
        }
    }
}

fn report((shared, letter): (Arc<Shared>, Letter), error: Option<KafkaError>) {
    shared.report(|dispatch| dispatch.letter_written(letter, error.map_or(Ok(()), Err)));
}

impl<C: ClientContext> ProducerContext for Context<C> {
    type DeliveryOpaque = Box<(Arc<Shared>, Letter)>;

    fn delivery(&self, result: &DeliveryResult<'_>, sent: Self::DeliveryOpaque) {
        report(*sent, result.as_ref().err().map(|(error, _)| error.clone()));
    }
}
