//! How much memory is left for the state that clients create. The node measures it, and the shards decide what to refuse.

/// The memory that is left. Nothing is refused that leaves the state as large as it is, or makes it smaller.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Room {
    /// There is room for everything.
    #[default]
    Plenty,
    /// The rest is reserved for groups that exist, so that their consumers can restart. Everything else that is new is refused.
    Reserve,
    /// The reserve is used too. New members and longer metadata of offsets are refused as well.
    Exhausted,
}
