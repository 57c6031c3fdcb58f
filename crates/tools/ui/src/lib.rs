//! The web page of milepost: HTTP, its guards, people and their roles, a cache that all open pages share, and
//! the templates. The same cache feeds metrics and notifications, and without a page it is the [`Exporter`].
//!
//! `backend` reads and changes positions through `ops`, as the commands do.

mod admission;
mod backend;
mod board;
mod change_request;
mod charts;
mod collector;
mod exporter;
mod findings;
mod guard;
mod line;
mod listing;
mod log;
mod marks;
mod metrics;
pub mod model;
mod notify;
mod operations;
mod packed_number;
mod patterns;
mod people;
mod plans;
mod query;
mod responses;
mod routes;
mod server;
mod shared;
mod site;
mod source;
mod stepped;
mod summary;
#[cfg(test)]
mod tests;
mod trouble;
mod views;

use milepost_ops::state::stable_hash;

pub use backend::{MECHANISMS, Recorded, Setup};
pub use change_request::ChangeRequest;
pub use exporter::{Exporter, ExporterOptions};
pub use guard::Proxy;
pub use log::Log;
pub use marks::{Marks, Silence};
pub use notify::{Notifications, Webhooks};
pub use people::{Access, LogIn, Network, Reach, RecordPermit, Roles, SignOn};
pub use rustls::sign::CertifiedKey;
pub use server::{Options, Page};
pub use source::{
    Apply, Backend, Cause, Change, Document, Excerpt, Grant, Polling, Problem, RecordPart, Search, Traced,
};
pub use stepped::SteppedPage;

/// Locks a mutex, also a poisoned one. That is safe because no holder leaves its value half changed.
fn lock<T>(mutex: &std::sync::Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}
