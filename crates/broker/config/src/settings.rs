//! The table of broker settings. Names, defaults and bounds are Kafka's unless the text says otherwise.

use super::history::HISTORY_SETTINGS;
use super::kind::{COUNT, INT_MAX, Kind, MS_INT, MS_LONG};
use super::own_settings::OWN_SETTINGS;
use super::setting::{Setting, joined, setting};
use super::transaction_settings::TRANSACTION_SETTINGS;

/// The only authorizer, under the name of Kafka's.
pub(super) const STANDARD_AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";

/// Every broker setting, sorted by name.
pub const BROKER_SETTINGS: &[Setting] =
    &joined::<ROWS>(&[FIRST, HISTORY_SETTINGS, OWN_SETTINGS, LATER, TRANSACTION_SETTINGS]);
const ROWS: usize =
    FIRST.len() + HISTORY_SETTINGS.len() + OWN_SETTINGS.len() + LATER.len() + TRANSACTION_SETTINGS.len();

/// The settings that are listed before the settings of the history.
const FIRST: &[Setting] = &[
    setting(
        "advertised.listeners",
        Kind::Text,
        "",
        "Addresses that clients connect to: NAME://HOST:PORT for each of the listeners, or HOST:PORT for a single one. Required when the server listens on 0.0.0.0 or [::]. Clients of a listener without an address here are not told of any broker.",
    ),
    setting(
        "allow.everyone.if.no.acl.found",
        Kind::Boolean,
        "false",
        "With an authorizer: allow everything on resources to which no ACL applies.",
    ),
    setting(
        "authorizer.class.name",
        Kind::OneOf(&["", STANDARD_AUTHORIZER]),
        "",
        "Set to org.apache.kafka.metadata.authorizer.StandardAuthorizer to check the permissions of clients by ACLs.",
    ),
    setting(
        "auto.create.topics.enable",
        Kind::Boolean,
        "true",
        "Create a topic when a client requests the metadata of one that does not exist.",
    ),
    setting(
        "config.providers",
        Kind::Text,
        "",
        "Names of the providers of placeholders in other settings, separated by commas: env, file, directory, or any name with one of Kafka's three classes in config.providers.NAME.class.",
    ),
    setting(
        "connections.max.idle.ms",
        Kind::Long { min: 1, max: i64::MAX },
        "600000",
        "How long a connection can be idle before the server closes it.",
    ),
    setting(
        "controller.listener.names",
        Kind::Text,
        "",
        "Names of listeners that Kafka's controllers use among themselves. The server does not open them.",
    ),
    setting(
        "default.replication.factor",
        Kind::Int { min: 1, max: 1 },
        "1",
        "Replicas of a new topic. Always 1: a single server has one copy, and in a cluster the store keeps the copies.",
    ),
    setting("delete.topic.enable", Kind::Boolean, "true", "Allow clients to delete topics."),
    setting(
        "fetch.max.bytes",
        Kind::Int { min: 1024, max: INT_MAX },
        "57671680",
        "Maximum bytes of records in a Fetch response. The first batch is returned even if it is larger.",
    ),
    setting(
        "group.consumer.assignment.interval.ms",
        Kind::Int { min: 0, max: INT_MAX },
        "1000",
        "Minimum time between two assignments of a consumer group; at least 1 ms for each 100 members.",
    ),
    setting(
        "group.consumer.assignors",
        Kind::List(&["uniform", "range"]),
        "uniform,range",
        "Assignors that members of consumer groups can choose. The first is the default.",
    ),
    setting(
        "group.consumer.heartbeat.interval.ms",
        Kind::Int { min: 1, max: INT_MAX },
        "5000",
        "Heartbeat interval for members of consumer groups.",
    ),
    setting(
        "group.consumer.max.assignment.interval.ms",
        Kind::Int { min: 0, max: INT_MAX },
        "15000",
        "Maximum value of group.consumer.assignment.interval.ms.",
    ),
    setting(
        "group.consumer.max.heartbeat.interval.ms",
        Kind::Int { min: 1, max: INT_MAX },
        "15000",
        "Maximum value of group.consumer.heartbeat.interval.ms.",
    ),
    setting(
        "group.consumer.max.session.timeout.ms",
        Kind::Int { min: 1, max: INT_MAX },
        "60000",
        "Maximum value of group.consumer.session.timeout.ms.",
    ),
    setting("group.consumer.max.size", COUNT, "2147483647", "Maximum number of members in a consumer group."),
    setting(
        "group.consumer.migration.policy",
        Kind::OneOf(&["bidirectional", "upgrade", "downgrade", "disabled"]),
        "bidirectional",
        "Which protocol changes are allowed for a group with members: classic to consumer (upgrade), consumer to classic (downgrade), both (bidirectional), or none (disabled).",
    ),
    setting(
        "group.consumer.min.assignment.interval.ms",
        Kind::Int { min: 0, max: INT_MAX },
        "0",
        "Minimum value of group.consumer.assignment.interval.ms.",
    ),
    setting(
        "group.consumer.min.heartbeat.interval.ms",
        Kind::Int { min: 1, max: INT_MAX },
        "5000",
        "Minimum value of group.consumer.heartbeat.interval.ms.",
    ),
    setting(
        "group.consumer.min.session.timeout.ms",
        Kind::Int { min: 1, max: INT_MAX },
        "45000",
        "Minimum value of group.consumer.session.timeout.ms.",
    ),
    setting(
        "group.consumer.regex.refresh.interval.ms",
        Kind::Int { min: 10_000, max: INT_MAX },
        "600000",
        "How often the coordinator evaluates regular expressions in subscriptions again when no topic was created.",
    ),
    setting(
        "group.consumer.session.timeout.ms",
        Kind::Int { min: 1, max: INT_MAX },
        "45000",
        "How long a member of a consumer group can go without a heartbeat before it is removed.",
    ),
    setting(
        "group.coordinator.append.linger.ms",
        Kind::Int { min: -1, max: 0 },
        "-1",
        "How long the coordinator waits to batch records. A value above 0 counts as 0: it waits only while the disk is busy.",
    ),
    setting(
        "group.coordinator.rebalance.protocols",
        Kind::List(&["classic", "consumer"]),
        "classic,consumer",
        "Group protocols that the server supports. The list must contain classic.",
    ),
    setting(
        "group.initial.rebalance.delay.ms",
        MS_INT,
        "3000",
        "How long the first rebalance of an empty group waits for more members.",
    ),
    setting(
        "group.max.session.timeout.ms",
        COUNT,
        "1800000",
        "Maximum session timeout that a member of a classic group can request.",
    ),
    setting("group.max.size", COUNT, "2147483647", "Maximum number of members in a classic group."),
    setting(
        "group.min.session.timeout.ms",
        COUNT,
        "6000",
        "Minimum session timeout that a member of a classic group can request.",
    ),
    setting(
        "java.security.auth.login.config",
        Kind::Text,
        "",
        "Path of a JAAS file with the users of PLAIN, for listeners without sasl.jaas.config. In Kafka this is an option of the JVM.",
    ),
    setting(
        "listener.security.protocol.map",
        Kind::Text,
        "PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL",
        "Security protocol of each listener, as NAME:PROTOCOL: PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL.",
    ),
    setting(
        "listeners",
        Kind::Text,
        "PLAINTEXT://127.0.0.1:9092",
        "Addresses to listen on, as NAME://HOST:PORT, separated by commas. Without a host, the server listens on all addresses, and tells clients the name of the machine unless advertised.listeners is set. Port 0 picks a free port. The flag --listen sets a single address.",
    ),
    setting(
        "log.cleaner.backoff.ms",
        Kind::Long { min: 0, max: i64::MAX },
        "15000",
        "How often to look for logs that need compaction.",
    ),
    setting(
        "log.cleaner.dedupe.buffer.size",
        Kind::Long { min: 1_048_576, max: 17_179_869_184 },
        "134217728",
        "Memory in bytes for the keys of one compaction pass. A log with more keys takes several passes.",
    ),
    setting(
        "log.cleaner.delete.retention.ms",
        MS_LONG,
        "86400000",
        "How long compaction keeps a tombstone after it first processed it.",
    ),
    setting(
        "log.cleaner.max.compaction.lag.ms",
        Kind::Long { min: 1, max: i64::MAX },
        "9223372036854775807",
        "Maximum time that a record of a compacted topic remains uncompacted.",
    ),
    setting(
        "log.cleaner.min.cleanable.ratio",
        Kind::Ratio,
        "0.5",
        "Ratio of uncompacted bytes to total bytes above which a log is compacted.",
    ),
    setting(
        "log.cleaner.min.compaction.lag.ms",
        MS_LONG,
        "0",
        "Minimum time that a record of a compacted topic remains uncompacted.",
    ),
    setting(
        "log.cleanup.policy",
        Kind::List(&["compact", "delete"]),
        "delete",
        "Whether to delete old segments, compact them, or both.",
    ),
    setting(
        "log.index.interval.bytes",
        MS_INT,
        "4096",
        "Bytes of records between two entries of the offset index.",
    ),
    setting(
        "log.index.size.max.bytes",
        Kind::Int { min: 4, max: INT_MAX },
        "10485760",
        "Maximum size of an index. A segment is rolled when its index is full.",
    ),
    setting(
        "log.message.timestamp.after.max.ms",
        MS_LONG,
        "3600000",
        "How far the timestamp of a record can be ahead of the broker's clock.",
    ),
    setting(
        "log.message.timestamp.before.max.ms",
        MS_LONG,
        "9223372036854775807",
        "How far the timestamp of a record can be behind the broker's clock.",
    ),
    setting(
        "log.message.timestamp.type",
        Kind::OneOf(&["CreateTime", "LogAppendTime"]),
        "CreateTime",
        "Whether records keep the producer's timestamp (CreateTime) or get the broker's (LogAppendTime).",
    ),
    setting(
        "log.retention.bytes",
        Kind::Long { min: i64::MIN, max: i64::MAX },
        "-1",
        "Maximum size of a partition before its oldest segments are deleted. -1 means no limit.",
    ),
    setting(
        "log.retention.check.interval.ms",
        Kind::Long { min: 1, max: i64::MAX },
        "300000",
        "How often to look for segments to delete.",
    ),
    setting(
        "log.retention.ms",
        Kind::Long { min: -1, max: i64::MAX },
        "604800000",
        "How long a segment is kept before it is deleted. -1 means no limit.",
    ),
    setting(
        "log.roll.ms",
        Kind::Long { min: 1, max: i64::MAX },
        "604800000",
        "Time after which a new segment is rolled, even if the current one is not full.",
    ),
    setting(
        "log.segment.bytes",
        Kind::Int { min: 1_048_576, max: INT_MAX },
        "1073741824",
        "Maximum size of a segment.",
    ),
    setting(
        "max.connection.creation.rate",
        COUNT,
        "2147483647",
        "Maximum number of new connections per second. Further ones wait.",
    ),
    setting(
        "max.connections",
        COUNT,
        "2147483647",
        "Maximum number of open connections. The server closes further ones immediately.",
    ),
    setting(
        "max.connections.per.ip",
        Kind::Int { min: 0, max: INT_MAX },
        "2147483647",
        "Maximum number of open connections from one address. The server closes further ones immediately.",
    ),
    setting(
        "max.connections.per.ip.overrides",
        Kind::Text,
        "",
        "Exceptions from max.connections.per.ip, as ADDRESS:NUMBER, separated by commas. At the start, the server also looks up names of hosts.",
    ),
    setting(
        "max.incremental.fetch.session.cache.slots",
        MS_INT,
        "1000",
        "Maximum number of incremental fetch sessions. Clients without a session get full responses.",
    ),
    setting("message.max.bytes", MS_INT, "1048588", "Maximum size of a record batch, after compression."),
    setting(
        "milepost.audit.file",
        Kind::Text,
        "",
        "File to which the server appends who changed what: offsets committed by hand, topics, groups, settings, users and permissions, and also authentications, denied requests, starts and stops. A hyphen means standard output. By default there is no audit log. This setting does not exist in Kafka.",
    ),
    setting(
        "milepost.audit.format",
        Kind::OneOf(&["text", "json"]),
        "text",
        "Format of the audit log: lines for people (text), or one JSON object in each line (json). This setting does not exist in Kafka.",
    ),
    setting(
        "milepost.checkpoint.journal.bytes",
        Kind::Long { min: 1_048_576, max: 17_179_869_184 },
        "67108864",
        "Bytes of journal between two checkpoints; with a large state, the server waits longer. A smaller value makes recovery faster. In a cluster the default is 16777216. This setting does not exist in Kafka.",
    ),
    setting(
        "milepost.cluster.id",
        Kind::Text,
        "",
        "ID of the cluster that this server belongs to. The server refuses a store or data folder that is empty or has another cluster, so set this after the first start. This setting does not exist in Kafka.",
    ),
    setting(
        "milepost.commit.guard.enable",
        Kind::Boolean,
        "false",
        "Whether to refuse an offset that a member commits for a partition that another member owns. This setting does not exist in Kafka.",
    ),
    setting(
        "milepost.fetch.crowd.size",
        Kind::Int { min: 0, max: INT_MAX },
        "1000",
        "Number of waiting fetches from which those of idle consumers wait up to 1.5 seconds longer than they asked, which saves processor time. A record still ends the wait at once. 0 turns this off. This setting does not exist in Kafka.",
    ),
    setting(
        "milepost.group.commits.per.second",
        COUNT,
        "2147483647",
        "Maximum number of commits per second of each group. Above it, the server tells the group's members to wait. This setting does not exist in Kafka.",
    ),
];

/// The settings that are listed between milepost's own settings and the settings of transactions.
const LATER: &[Setting] = &[
    setting("node.id", Kind::Int { min: 0, max: INT_MAX }, "1", "ID of this broker."),
    setting(
        "num.partitions",
        COUNT,
        "1",
        "Partitions of a new topic when the client does not specify a number.",
    ),
    setting(
        "offset.metadata.max.bytes",
        MS_INT,
        "4096",
        "Maximum length of the metadata of a committed offset, in UTF-16 code units.",
    ),
    setting(
        "offsets.commit.timeout.ms",
        COUNT,
        "5000",
        "How long a commit can wait for the disk before the client gets a retriable error.",
    ),
    setting(
        "offsets.load.buffer.size",
        COUNT,
        "1048576",
        "Approximate number of bytes of a coordinator's log to load before pending requests are served. Kafka's default is 5242880.",
    ),
    setting(
        "offsets.retention.check.interval.ms",
        Kind::Long { min: 1, max: i64::MAX },
        "600000",
        "How often to look for expired offsets.",
    ),
    setting(
        "offsets.retention.minutes",
        COUNT,
        "10080",
        "How long to keep committed offsets after the last member has left the group or, for a consumer that does not join a group, after its last commit. Unless you set it, offsets that lie within their logs stay for 400 days.",
    ),
    setting(
        "offsets.topic.compression.codec",
        Kind::Int { min: 0, max: 4 },
        "0",
        "Compression of new batches in __consumer_offsets: 0 none, 1 gzip, 2 snappy, 3 lz4, 4 zstd. With a codec, very large batches, and some on a busy server, stay uncompressed unless they exceed max.message.bytes. Unless you set it, a cluster uses lz4 for batches from 2 KiB to half of max.message.bytes, which raises no limit.",
    ),
    setting(
        "offsets.topic.num.partitions",
        COUNT,
        "50",
        "Partitions of __consumer_offsets. Cannot be changed in an existing data folder, because it determines the coordinator of each group.",
    ),
    setting(
        "offsets.topic.replication.factor",
        Kind::Int { min: 1, max: 1 },
        "1",
        "Replicas of __consumer_offsets. Always 1: a single server has one copy, and in a cluster the store keeps the copies.",
    ),
    setting(
        "offsets.topic.segment.bytes",
        Kind::Int { min: 1_048_576, max: INT_MAX },
        "104857600",
        "Maximum size of a segment of __consumer_offsets.",
    ),
    setting(
        "producer.id.expiration.ms",
        COUNT,
        "86400000",
        "How long to remember an idle producer for duplicate detection.",
    ),
    setting(
        "queued.max.request.bytes",
        Kind::Long { min: 1_048_576, max: i64::MAX },
        "536870912",
        "Maximum memory in bytes for requests, answers and records that are not in segment files yet, of all clients together. Above it, the server reads no further requests until memory is free. Kafka has no limit by default.",
    ),
    setting(
        "socket.request.max.bytes",
        COUNT,
        "104857600",
        "Maximum size of a request. The server closes a connection that announces a larger one.",
    ),
    setting(
        "super.users",
        Kind::Text,
        "",
        "Principals that can do everything, separated by semicolons, such as User:admin;User:ops. This needs an authorizer.",
    ),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_is_sorted_and_every_default_is_allowed() {
        assert!(BROKER_SETTINGS.windows(2).all(|pair| pair[0].name < pair[1].name));
        for setting in BROKER_SETTINGS {
            assert_eq!(setting.kind.check(setting.default), Ok(()), "{}", setting.name);
        }
    }
}
