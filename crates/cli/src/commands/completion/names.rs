//! Names that complete a word. After an error there are none, because a completion has no place to report it.

use std::ffi::OsStr;

use clap_complete::CompletionCandidate;
use milepost_client::{Cluster, groups as client_groups, topics as client_topics};

use super::line;
use crate::interrupt;
use crate::terminal;
use crate::visible::is_hidden;

/// The most names that a shell receives.
const NAMES_MAX: usize = 10_000;
/// Targets without a name; see `group reset --help`.
const PLACES: [&str; 2] = ["earliest", "latest"];

/// Groups of the cluster.
pub(super) fn groups(current: &OsStr) -> Vec<CompletionCandidate> {
    offered(current, group_names())
}

/// Topics of the cluster; internal ones only after an underscore.
pub(super) fn topics(current: &OsStr) -> Vec<CompletionCandidate> {
    let listed = connect().and_then(|mut cluster| client_topics::list(&mut cluster).ok()).unwrap_or_default();
    let internal = current.to_string_lossy().starts_with('_');
    let names = listed.into_iter().filter(|topic| internal || !topic.is_internal).map(|topic| topic.name);
    offered(current, names)
}

/// Users of SCRAM.
pub(super) fn users(current: &OsStr) -> Vec<CompletionCandidate> {
    let listed = connect().and_then(|mut cluster| milepost_client::users::list(&mut cluster).ok());
    offered(current, listed.unwrap_or_default().into_keys())
}

/// Saved snapshots.
pub(super) fn snapshots(current: &OsStr) -> Vec<CompletionCandidate> {
    offered(current, snapshot_names())
}

/// Profiles of the configuration file.
pub(super) fn profiles(current: &OsStr) -> Vec<CompletionCandidate> {
    let names = terminal::session().profiles().ok();
    offered(current, names.unwrap_or_default())
}

/// Targets of a reset. Groups and snapshots are listed only after their prefix.
pub(super) fn targets(current: &OsStr) -> Vec<CompletionCandidate> {
    let typed = current.to_string_lossy();
    let prefixed = |prefix: &str, names: Vec<String>| {
        offered(current, names.into_iter().map(|name| format!("{prefix}{name}")))
    };
    if typed.starts_with("group:") {
        return prefixed("group:", group_names());
    }
    if typed.starts_with("snapshot:") {
        return prefixed("snapshot:", snapshot_names());
    }
    let places = PLACES.into_iter().chain(["position@", "group:", "snapshot:", "file:"]);
    offered(current, places.map(str::to_owned))
}

/// Groups and targets, since any word may be the last.
pub(super) fn groups_and_targets(current: &OsStr) -> Vec<CompletionCandidate> {
    groups(current).into_iter().chain(targets(current)).collect()
}

fn group_names() -> Vec<String> {
    let filter = client_groups::ListFilter::default();
    let listed = connect().and_then(|mut cluster| client_groups::list(&mut cluster, &filter).ok());
    listed.map(|listed| listed.groups.into_keys().collect()).unwrap_or_default()
}

fn snapshot_names() -> Vec<String> {
    line::read().and_then(|line| line.store.store().ok()?.names().ok()).unwrap_or_default()
}

fn connect() -> Option<Cluster> {
    // A note about the settings would appear within the line that the user types.
    let (quiet_session, _) = line::read()?.cluster.session_until(interrupt::catch().ok()?).with_notes();
    quiet_session.connect().ok()
}

fn offered(current: &OsStr, names: impl IntoIterator<Item = String>) -> Vec<CompletionCandidate> {
    let typed = current.to_string_lossy();
    // Shells print the names as they are, and take a line for a name.
    let fitting = names.into_iter().filter(|name| name.starts_with(&*typed) && !name.contains(is_hidden));
    fitting.take(NAMES_MAX).map(CompletionCandidate::new).collect()
}
