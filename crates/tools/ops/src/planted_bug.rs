//! Bugs that the simulation of the tools plants, to prove that it would notice them.

/// A bug that the simulation must notice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlantedBug {
    /// A reset to a time passes unread records without consent.
    TimeNamesLoss,
    /// A live move keeps the offsets of its plan, although the group has read on since.
    LivePlanNotRebased,
    /// A live move goes on beside a member that still commits.
    CommitsInPauseIgnored,
    /// A script goes on after every warning.
    ConsentAssumed,
    /// A finding of a skip also names the record before it.
    SkipBeginsEarly,
}
