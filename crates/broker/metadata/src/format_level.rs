//! Format levels. Servers of different versions share the data of a cluster, so none writes anything above
//! the level in the metadata. A single server raises its data to the newest level when it starts.
//!
//! | level | adds |
//! | --- | --- |
//! | 1 | the first formats; data without a level has this one |
//! | 2 | the metadata records FormatLevel and Takeovers |
//! | 3 | version 2 of rounds and manifests in the store of a cluster |
//! | 4 | the settings `offsets.retention.minutes` and `milepost.commit.guard.enable` of groups; the logs of the history of positions |
//! | 5 | jumps, deliveries and acknowledgements in the history of positions; protected groups |
//! | 6 | version 3 of manifests: pieces, and chains of changes; jumps without a commit in the history of positions |
//! | 7 | the requested replication factor of a topic |
//! | 8 | the stored settings of retention have no defaults, and a single server has them too; the metadata record DeletedUser |

/// The level of data without a record of its level.
pub(crate) const UNRECORDED_LEVEL: i16 = 1;
/// The oldest level that this version writes. It reads all lower ones, and raises a cluster to this one when
/// it takes over.
pub const FORMAT_LEVEL_MIN: i16 = 7;
/// The newest level that this version understands.
pub const FORMAT_LEVEL_MAX: i16 = 8;
/// The first level at which the data stores only the settings that somebody has set.
pub const GIVEN_SETTINGS_LEVEL: i16 = 8;
/// The first level at which the data remembers the names of deleted users.
pub const DELETED_USERS_LEVEL: i16 = 8;
