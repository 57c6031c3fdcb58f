//! Format levels. Servers of different versions share the data of a cluster, so none writes anything above
//! the level in the metadata.
//!
//! | level | adds |
//! | --- | --- |
//! | 1 | all formats of the first version; data without a level has this one |
//! | 2 | the metadata records FormatLevel and Takeovers |
//! | 3 | version 2 of rounds and manifests in the store of a cluster (`milepost-volumes`) |
//! | 4 | the settings `offsets.retention.minutes` and `milepost.commit.guard.enable` of groups; the logs of the history of positions |
//! | 5 | jumps, deliveries and acknowledgements in the history of positions; protected groups |
//! | 6 | version 3 of manifests: pieces, and chains of changes; jumps without a commit in the history of positions |
//! | 7 | the requested replication factor of a topic |

/// The level of data without a record of its level.
pub const FORMAT_LEVEL_MIN: i16 = 1;
/// The first level that records takeovers.
pub const TAKEOVERS_FROM_LEVEL: i16 = 2;
/// The first level at which every server of a cluster knows that a group can have its own retention of
/// offsets.
pub const GROUP_RETENTION_FROM_LEVEL: i16 = 4;
/// The first level at which every server of a cluster knows that a group can have its own guard of commits.
pub const COMMIT_GUARD_FROM_LEVEL: i16 = 4;
/// The first level at which a cluster records the history of positions.
pub const HISTORY_FROM_LEVEL: i16 = 4;
/// The first level at which the history has deliveries and acknowledgements.
pub const DELIVERIES_FROM_LEVEL: i16 = 5;
/// The first level at which every server of a cluster keeps the records of protected groups.
pub const HOLDS_FROM_LEVEL: i16 = 5;
/// The first level at which the history has jumps without a commit. An older server would take their offsets
/// for committed ones.
pub const UNCOMMITTED_JUMPS_FROM_LEVEL: i16 = 6;
/// The first level at which a topic has a replication factor. An older server would drop the factor when it
/// changes the topic.
pub const REPLICATION_FACTOR_FROM_LEVEL: i16 = 7;
/// The newest level that this version understands.
pub const FORMAT_LEVEL_MAX: i16 = 7;
