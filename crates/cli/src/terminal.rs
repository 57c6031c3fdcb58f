//! The process as the surroundings of an operation: its environment, its user and its standard error.

use std::sync::Arc;

use milepost_ops::{Reporter, Session};

use crate::failure::say;
use crate::progress::Progress;

struct Terminal;

impl Reporter for Terminal {
    fn note(&self, message: &str) {
        say(message);
    }

    fn progress(&self, what: &'static str, units: usize) -> milepost_ops::Progress {
        let bar = Progress::new(what, units);
        Box::new(move |units| bar.advance(units))
    }
}

/// A session without flags, which no signal stops.
pub(crate) fn session() -> Session {
    Session::new(std::env::vars_os().collect(), Arc::new(Terminal))
}

/// The person who runs the program, as far as the system tells.
pub(crate) fn user(session: &Session) -> String {
    let named = ["SUDO_USER", "USER", "LOGNAME"].iter().find_map(|name| session.environment.text(name));
    named.unwrap_or_else(|| format!("uid {}", rustix::process::getuid().as_raw()))
}
