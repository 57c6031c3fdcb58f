//! The web page of milepost: HTTP, its guards, a cache that all open pages share, and the templates.
//!
//! `backend` reads and changes positions through `ops`, as the commands do.

mod backend;
mod collector;
mod guard;
mod listing;
pub mod model;
mod query;
mod routes;
mod server;
mod sessions;
mod shared;
mod source;
#[cfg(test)]
mod tests;
mod views;

pub use backend::{MECHANISMS, Setup};
pub use guard::Proxy;
pub use server::{Options, Page};
pub use source::{Access, Apply, Change, ChangeRequest, Document, LogIn, Problem, Source};

/// The time in milliseconds since 1970.
fn now_ms() -> i64 {
    let since = std::time::SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}

/// Locks a mutex. No holder leaves its value half changed.
fn lock<T>(mutex: &std::sync::Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}
