//! Bugs that the simulation plants, to prove that it would notice them.

/// A bug that the simulation must notice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlantedBug {
    /// A change of one setting of a topic resets the others.
    OtherSettingReset,
    /// A request does not hold its connection between two turns.
    TurnWithoutHold,
    /// The result of a job of an earlier ownership reaches a request of the present one.
    JobAfterTakeover,
    /// Producer ids continue at the last block that the data knows, also after a restore.
    ProducerIdsRepeated,
    /// Partitions are added although a coordinator has not committed their starts.
    RefusedStartsIgnored,
}

/// The planted bug of a node.
pub type Planted = milepost_model::Planted<PlantedBug>;
