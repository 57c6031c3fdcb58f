//! The adapter for rdkafka.
//!
//! One thread polls (`poller`), and leaves all that waits for a broker to others (`call`). It meets the caller's threads in
//! `dispatch`, behind the lock of `shared`.

mod call;
mod committer;
mod consumer;
mod context;
mod dead_letters;
pub(crate) mod dispatch;
mod done;
mod error;
mod failure;
mod lists;
mod locate;
mod lookup;
mod options;
mod poller;
mod problem_log;
mod reader;
mod record;
pub(crate) mod running;
mod settings;
pub(crate) mod shared;
mod status;

pub use consumer::Consumer;
pub(crate) use context::Quiet;
pub use error::{Cause, Error};
pub use failure::Failure;
pub use options::{OnFailure, Options, Order, Start};
pub(crate) use problem_log::Subject;
pub use record::Record;
pub(crate) use settings::Home;
pub use status::{Problem, Status, Undone};
