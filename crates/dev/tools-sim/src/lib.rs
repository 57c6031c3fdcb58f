//! Runs the real tools against the real node on one virtual clock, and judges them by the records that
//! consumers get. `contributing/tools-simulation.md` says how to use it.
//!
//! A seed draws a `setup` and some `stories`. Each story has the actions for one `case`: an `application`
//! with its own topics and group, what happens to it, and what the `operator` does about that. The `world`
//! runs all stories side by side, and the `oracle` judges each.

mod application;
mod case;
mod cluster;
mod operator;
mod oracle;
mod scheduler;
mod search;
mod setup;
mod stories;
mod summary;
mod time;
mod watcher;
mod webhook;
mod world;

#[cfg(test)]
mod tests;

pub use search::Search;
pub use summary::Summary;
