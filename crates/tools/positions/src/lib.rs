//! One model of the positions of readers in any system.
//!
//! An [`Address`] names a server, or a [`Reader`] on it: a slot, a consumer, a subscription, a group. A
//! reader has a [`Position`] in each of its [`Lane`]s. An [`Adapter`] knows one system: it reads a
//! [`Listing`], turns a [`Target`] into a [`Plan`], and applies that. The checks of plans, the [`rules`],
//! snapshots and the [`history`] are pure functions of these values.
//!
//! A *look* is one read of an address. A *keeper* is a reader that milepost creates so that a system keeps
//! the data for an undo.
//!
//! Shared code only compares places. Each number and unit comes from the system, and what the system does not
//! tell stays unknown.

mod adapter;
mod address;
mod hazard;
pub mod history;
pub mod keeper;
mod measure;
mod missed;
mod passwords;
mod place;
mod plan;
mod problem;
mod reader;
mod record;
pub mod rules;
mod saved;

pub use adapter::{Adapter, Effort};
pub use address::Address;
pub use hazard::{Hazard, HazardKind, LastCopy};
pub use measure::{Measure, Quality, Unit};
pub use missed::{Delivered, Missed};
pub use passwords::mask_passwords;
pub use place::{Place, Position, Side, Start};
pub use plan::{Consent, Effect, Obstacle, ObstacleKind, Plan, Room, Step, Target, Undo};
pub use problem::{Cause, Problem};
pub use reader::{
    Activity, Due, Holes, Known, Lane, Listing, Loss, Margin, Native, PositionStatus, Reader, Tally,
};
pub use record::{Excerpt, Progress, Record, Skip, SkipMethod, Window};
pub use saved::{Difference, Saved, SavedLane, differences};
