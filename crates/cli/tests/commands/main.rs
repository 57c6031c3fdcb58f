//! The program as users run it: real processes, and a real server on a free port.

#![allow(clippy::unwrap_used, reason = "a failed step fails the test")]

mod audited;
mod backed_up;
mod checked;
mod completing;
mod consuming;
mod demo;
mod doctored;
mod doctored_history;
mod exporting;
mod files_of_others;
mod grouped;
mod groups;
mod groups_changed;
mod groups_kept;
mod groups_moved;
mod habits;
mod held_offline;
mod importing;
mod logging_in;
mod meant;
mod odd_text;
mod offsets_dumped;
mod offsets_kept;
mod peeked;
mod placeholders;
mod producing;
mod proxy;
mod reaching;
mod scale;
mod serving;
mod support;
mod tested;
mod topics;
mod unanswered;
mod unanswered_writes;
mod uncommitted;
mod watching;
