//! The part of the table of broker settings that follows those of the history: milepost's own.

use super::kind::{COUNT, Kind};
use super::setting::{Setting, setting};

/// Sorted by name.
pub(super) const OWN_SETTINGS: &[Setting] = &[
    setting(
        "milepost.hold.bytes",
        Kind::Long { min: 0, max: i64::MAX },
        "10000000000",
        "How many bytes are kept past their retention for a group that is protected without a size. This setting does not exist in Kafka.",
    ),
    setting(
        "milepost.holds.max.bytes",
        Kind::Long { min: 0, max: i64::MAX },
        "100000000000",
        "How many bytes all holds together may keep past their retention. Above it, the largest holds give up records. This setting does not exist in Kafka.",
    ),
    setting(
        "milepost.init.offsets.enable",
        Kind::Boolean,
        "true",
        "Whether the groups that consume a topic get an offset at the beginning of each partition that is added to it. This setting does not exist in Kafka.",
    ),
    setting(
        "milepost.memory.max.bytes",
        Kind::Long { min: -1, max: i64::MAX },
        "-1",
        "Maximum memory in bytes of the whole server. Near it, the server refuses new groups, offsets, topics and producers. -1 means three quarters of the memory of the machine or container. This setting does not exist in Kafka.",
    ),
    setting(
        "milepost.metrics.listen",
        Kind::Text,
        "",
        "Port for monitoring systems, with /metrics, /livez and /readyz over HTTP, as HOST:PORT. Without a host, only this machine can reach it. By default there is no such port. This setting does not exist in Kafka.",
    ),
    setting(
        "milepost.metrics.series.max",
        COUNT,
        "100000",
        "Maximum number of time series about groups and topics in /metrics. Above it, the server first leaves out single partitions of groups. This setting does not exist in Kafka.",
    ),
    setting(
        "milepost.network.threads",
        Kind::Int { min: 0, max: 64 },
        "0",
        "Number of threads that read and write sockets, encrypt, and open compressed batches. With 0, the thread that handles all requests does that too. They need cores of their own. This setting does not exist in Kafka.",
    ),
    setting(
        "milepost.security.ignore",
        Kind::List(&["acls", "users"]),
        "",
        "What a single server may ignore in its data, separated by commas: acls if it has no authorizer, users if it has no authentication. Otherwise it serves such data only on loopback addresses. It has no effect in a cluster. This setting does not exist in Kafka.",
    ),
    setting(
        "milepost.store.cache.bytes",
        Kind::Long { min: 1_048_576, max: i64::MAX },
        "10737418240",
        "Size of the copies of segment files that a server of a cluster keeps in its data folder. This setting does not exist in Kafka.",
    ),
    setting(
        "milepost.store.garbage.ms",
        Kind::Long { min: 60_000, max: i64::MAX },
        "86400000",
        "Time within which a cluster removes from its store the records that retention or compaction has deleted, as far as its budget for copies allows. A shorter time copies more data. This setting does not exist in Kafka.",
    ),
    setting(
        "milepost.store.write.interval.ms",
        Kind::Int { min: 0, max: 1_000 },
        "50",
        "Shortest time between two writes of a cluster to its store, unless 4 MiB are waiting. A longer time costs less money and makes commits slower. With PostgreSQL the default is 0. This setting does not exist in Kafka.",
    ),
];
