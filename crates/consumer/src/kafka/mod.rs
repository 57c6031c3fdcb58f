//! The adapter for rdkafka.
//!
//! One thread polls (`poller`) and one commits (`committer`); neither runs the caller's work. They meet the caller's threads
//! in `dispatch`, which does no I/O, behind the lock of `shared`.

mod committer;
mod consumer;
mod context;
pub(crate) mod dispatch;
mod error;
mod locate;
mod options;
mod poller;
mod record;
pub(crate) mod running;
mod settings;
pub(crate) mod shared;
mod status;

pub use consumer::Consumer;
pub use error::{Cause, Error};
pub use options::{OnFailure, Options, Order, Start};
pub use record::Record;
pub(crate) use settings::Home;
pub use status::Status;
