//! Plans of changes. A pure function makes a plan from facts, so it can be printed and compared before
//! anything is written.

pub mod acls;
pub mod add_partitions;
pub mod copy;
pub mod create;
pub mod delete;
pub mod delete_offsets;
pub mod live;
mod offsets;
pub mod removal;
pub mod reset;
pub mod restore;
pub mod settings;
pub mod share;
pub mod watch;

pub use offsets::{
    Clamped, Deletion, Doubt, EpochSource, Expiry, LeftOut, Move, OffsetPlan, Presence, Progress, Shift,
    Span, SpanEnd, Unchanged,
};
