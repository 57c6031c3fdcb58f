//! Bugs that the simulation plants, to prove that it would notice them.
//!
//! Only the feature `planted-bugs` makes it possible to plant one. In the server [`Planted::is`] is always false, and the compiler
//! removes the code behind it.

/// A bug that the simulation must notice.
#[cfg_attr(not(feature = "planted-bugs"), expect(unreachable_pub, reason = "only the feature exports it"))]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlantedBug {
    /// A classic group that becomes a consumer group forgets which partitions its members read.
    AssignmentsForgotten,
    /// The epochs of a classic group that becomes a consumer group begin at 1, not after its last generation.
    EpochsRepeated,
    /// The generations of a consumer group that becomes a classic group begin again at 1.
    GenerationsRepeated,
    /// The coordinator does not wait until a member of a consumer group has given up its partitions.
    RevocationNotAwaited,
}

/// The planted bug of a coordinator. By default there is none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Planted(#[cfg(feature = "planted-bugs")] pub Option<PlantedBug>);

impl Planted {
    /// Whether a test planted this bug.
    #[cfg(feature = "planted-bugs")]
    pub(crate) fn is(self, bug: PlantedBug) -> bool {
        self.0 == Some(bug)
    }

    /// Whether a test planted this bug: never without the feature.
    #[cfg(not(feature = "planted-bugs"))]
    pub(crate) const fn is(self, _: PlantedBug) -> bool {
        false
    }
}
