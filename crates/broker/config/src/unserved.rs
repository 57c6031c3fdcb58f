//! Settings of Kafka that this server does not use. It refuses those without which clients could do more
//! than they may. It accepts the others, and logs that they have no effect.

/// How the server treats such a setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unserved {
    /// The server does not start.
    Refused,
    /// It is accepted and does nothing.
    WithoutEffect,
}

/// One such setting.
#[derive(Debug)]
pub struct UnservedSetting {
    /// Its name in Kafka. A name that ends with a dot stands for all names with this prefix.
    pub name: &'static str,
    /// How the server treats it.
    pub treatment: Unserved,
    /// The reason, for people.
    pub why: &'static str,
}

/// Kafka's default of `principal.builder.class`. The server builds principals in the same way.
const DEFAULT_PRINCIPAL_BUILDER: &str =
    "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder";

impl UnservedSetting {
    /// Whether the server must not start with this value.
    pub(super) fn refuses(&self, value: &str) -> bool {
        let value = value.trim();
        let is_default = self.name == "principal.builder.class" && value == DEFAULT_PRINCIPAL_BUILDER;
        self.treatment == Unserved::Refused && !value.is_empty() && !is_default
    }
}

const fn refused(name: &'static str, why: &'static str) -> UnservedSetting {
    UnservedSetting { name, treatment: Unserved::Refused, why }
}

const fn without_effect(name: &'static str, why: &'static str) -> UnservedSetting {
    UnservedSetting { name, treatment: Unserved::WithoutEffect, why }
}

const BETWEEN_BROKERS: &str = "it applies to connections between Kafka's brokers";
const NO_CLASSES: &str = "the server does not load Java classes, so their rules do not apply";
const NO_CONTROLLERS: &str =
    "there are no controllers; the servers of a cluster find each other in the store";
const NO_POLICIES: &str = "the server does not load Java classes; restrict clients with ACLs";
const NO_TIERS: &str = "tiered storage is not supported";
const OWN_METRICS: &str = "the server has metrics for Prometheus; see --metrics";
const TUNING: &str = "it tunes Kafka's implementation";
pub(super) const NO_REPLICATION: &str = "servers do not replicate; in a cluster the store keeps the copies";
const SINGLE_THREAD: &str = "a single thread handles all requests";
const SYSTEM_DECIDES: &str = "the operating system decides";

/// All of them, sorted by name.
pub const UNSERVED_SETTINGS: &[UnservedSetting] = &[
    without_effect("add.partitions.to.txn.", TUNING),
    refused("alter.config.policy.class.name", NO_POLICIES),
    without_effect("alter.log.dirs.", NO_REPLICATION),
    without_effect("auto.leader.rebalance.enable", "the owner of the journal leads all partitions"),
    without_effect("background.threads", SINGLE_THREAD),
    without_effect("broker.heartbeat.interval.ms", NO_CONTROLLERS),
    without_effect("broker.session.timeout.ms", NO_CONTROLLERS),
    without_effect("client.quota.callback.class", NO_CLASSES),
    without_effect("compression.gzip.level", "a topic can have its own level"),
    without_effect("compression.lz4.level", "a topic can have its own level"),
    without_effect("compression.zstd.level", "a topic can have its own level"),
    without_effect("controlled.shutdown.", NO_CONTROLLERS),
    without_effect("controller.performance.", NO_CONTROLLERS),
    without_effect("controller.quorum.", NO_CONTROLLERS),
    without_effect("controller.quota.", NO_CONTROLLERS),
    without_effect("controller.socket.timeout.ms", NO_CONTROLLERS),
    without_effect("cordoned.log.dirs", NO_REPLICATION),
    refused("create.topic.policy.class.name", NO_POLICIES),
    without_effect("delegation.token.", "delegation tokens are not supported"),
    without_effect("delete.records.purgatory.purge.interval.requests", TUNING),
    without_effect("early.start.listeners", TUNING),
    without_effect("errors.deadletterqueue.", "share groups are not supported"),
    without_effect("fetch.purgatory.purge.interval.requests", TUNING),
    without_effect("follower.fetch.last.tiered.offset.enable", NO_TIERS),
    without_effect(
        "group.consumer.assignor.offload.enable",
        "the coordinator runs assignors itself, without extra threads",
    ),
    without_effect("group.coordinator.background.threads", "a single thread runs all coordinators"),
    without_effect(
        "group.coordinator.cached.buffer.max.bytes",
        "the coordinator caches no buffers; the max.message.bytes of __consumer_offsets limits a batch",
    ),
    without_effect("group.coordinator.threads", "a single thread runs all coordinators"),
    without_effect("group.share.", "share groups are not supported"),
    without_effect(
        "group.streams.",
        "streams groups (KIP-1071) are not supported; Kafka Streams uses classic groups",
    ),
    without_effect("initial.broker.registration.timeout.ms", NO_CONTROLLERS),
    without_effect("inter.broker.", BETWEEN_BROKERS),
    without_effect("internal.metadata.", NO_CONTROLLERS),
    without_effect("kafka.metrics.", OWN_METRICS),
    without_effect("leader.imbalance.", NO_REPLICATION),
    without_effect("log.cleaner.io.", TUNING),
    without_effect("log.cleaner.threads", TUNING),
    without_effect("log.dir.failure.timeout.ms", TUNING),
    without_effect("log.flush.", "the server syncs data before it acknowledges it; see --durability"),
    without_effect("log.initial.task.delay.ms", TUNING),
    without_effect("log.local.retention.", NO_TIERS),
    without_effect("log.preallocate", TUNING),
    without_effect("log.remote.", NO_TIERS),
    without_effect("log.roll.jitter.", TUNING),
    without_effect("log.segment.delete.delay.ms", TUNING),
    without_effect("max.decompressed.message.bytes", "decompression has fixed limits"),
    without_effect("max.request.partition.size.limit", TUNING),
    without_effect("metadata.log.", NO_CONTROLLERS),
    without_effect("metadata.max.", NO_CONTROLLERS),
    without_effect("metric.reporters", OWN_METRICS),
    without_effect("metrics.num.samples", OWN_METRICS),
    without_effect("metrics.recording.level", OWN_METRICS),
    without_effect("metrics.sample.window.ms", OWN_METRICS),
    without_effect("num.io.threads", SINGLE_THREAD),
    without_effect("num.network.threads", "milepost.network.threads sets the number of network threads"),
    without_effect("num.recovery.threads.per.data.dir", SINGLE_THREAD),
    without_effect("num.replica.", NO_REPLICATION),
    without_effect(
        "offsets.commit.required.acks",
        "removed in Kafka 4.0; a commit is acknowledged when it is durable",
    ),
    refused(
        "principal.builder.class",
        "the server does not load Java classes; a principal has its SASL name, or that from ssl.principal.mapping.rules",
    ),
    without_effect("producer.id.expiration.check.interval.ms", TUNING),
    without_effect("producer.purgatory.purge.interval.requests", TUNING),
    without_effect("queued.max.requests", "queued.max.request.bytes limits the requests that wait"),
    without_effect("quota.window.", TUNING),
    without_effect("remote.", NO_TIERS),
    without_effect("replica.", NO_REPLICATION),
    without_effect("replication.quota.", NO_REPLICATION),
    without_effect("request.timeout.ms", BETWEEN_BROKERS),
    without_effect("sasl.client.callback.handler.class", BETWEEN_BROKERS),
    without_effect(
        "sasl.kerberos.",
        "Kerberos is not supported; use SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER or PLAIN",
    ),
    without_effect("sasl.login.", BETWEEN_BROKERS),
    without_effect("sasl.mechanism.controller.protocol", NO_CONTROLLERS),
    without_effect("sasl.mechanism.inter.broker.protocol", BETWEEN_BROKERS),
    without_effect("sasl.oauthbearer.assertion.", BETWEEN_BROKERS),
    without_effect("sasl.oauthbearer.client.credentials.", BETWEEN_BROKERS),
    without_effect("sasl.oauthbearer.header.urlencode", BETWEEN_BROKERS),
    without_effect("sasl.oauthbearer.jwt.retriever.class", BETWEEN_BROKERS),
    without_effect("sasl.oauthbearer.scope", BETWEEN_BROKERS),
    without_effect("sasl.oauthbearer.scope.claim.name", "the scope of a token decides nothing, as in Kafka"),
    without_effect("sasl.oauthbearer.token.endpoint.url", BETWEEN_BROKERS),
    without_effect("security.inter.broker.protocol", BETWEEN_BROKERS),
    without_effect("security.providers", NO_CLASSES),
    without_effect("server.max.startup.time.ms", TUNING),
    without_effect("share.coordinator.", "share groups are not supported"),
    without_effect("share.fetch.", "share groups are not supported"),
    without_effect("socket.connection.setup.", BETWEEN_BROKERS),
    without_effect("socket.listen.backlog.size", SYSTEM_DECIDES),
    without_effect("socket.receive.buffer.bytes", SYSTEM_DECIDES),
    without_effect("socket.send.buffer.bytes", SYSTEM_DECIDES),
    without_effect("ssl.allow.dn.changes", "a renewed certificate may have other names"),
    without_effect("ssl.allow.san.changes", "a renewed certificate may have other names"),
    without_effect("ssl.endpoint.identification.algorithm", BETWEEN_BROKERS),
    refused("ssl.engine.factory.class", "the server does not load Java classes"),
    without_effect("ssl.keymanager.algorithm", "it applies to Java"),
    without_effect("ssl.protocol", "it applies to Java; ssl.enabled.protocols sets the versions"),
    without_effect("ssl.provider", "it applies to Java"),
    without_effect("ssl.secure.random.implementation", "it applies to Java"),
    without_effect("ssl.trustmanager.algorithm", "it applies to Java"),
    without_effect("telemetry.max.bytes", OWN_METRICS),
    without_effect("unclean.leader.election.interval.ms", NO_REPLICATION),
    without_effect("unstable.", TUNING),
    without_effect("zookeeper.", "the server needs no ZooKeeper"),
];

/// The entry for a name.
pub(super) fn unserved(name: &str) -> Option<&'static UnservedSetting> {
    UNSERVED_SETTINGS
        .iter()
        .find(|entry| entry.name == name || (entry.name.ends_with('.') && name.starts_with(entry.name)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{BROKER_SETTINGS, LISTENER_SETTINGS};

    #[test]
    fn the_table_is_sorted_and_names_nothing_that_is_served() {
        assert!(UNSERVED_SETTINGS.windows(2).all(|pair| pair[0].name < pair[1].name));
        for setting in BROKER_SETTINGS.iter().chain(LISTENER_SETTINGS) {
            assert!(unserved(setting.name).is_none(), "{}", setting.name);
        }
    }

    #[test]
    fn a_name_with_a_dot_at_its_end_stands_for_all_that_begin_so() {
        assert!(unserved("group.share.max.size").is_some());
        assert!(unserved("group.sharing").is_none());
        assert!(unserved("group.coordinator.threads").is_some());
        assert!(unserved("group.coordinator.threads.more").is_none());
    }
}
