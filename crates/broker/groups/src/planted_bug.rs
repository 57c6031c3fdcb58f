//! Bugs that the simulation plants, to prove that it would notice them.

/// A bug that the simulation must notice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlantedBug {
    /// A classic group that becomes a consumer group forgets which partitions its members read.
    AssignmentsForgotten,
    /// An offset at the end of its log expires like one outside the log.
    EndOfLogExcluded,
    /// The epochs of a classic group that becomes a consumer group begin at 1, not after its last generation.
    EpochsRepeated,
    /// The guard of commits finds foreign offsets, and stores them.
    ForeignCommitsStored,
    /// The generations of a consumer group that becomes a classic group begin again at 1.
    GenerationsRepeated,
    /// The coordinator does not wait until a member of a consumer group has given up its partitions.
    RevocationNotAwaited,
}

/// The planted bug of a coordinator.
pub(crate) type Planted = milepost_model::Planted<PlantedBug>;
