//! The process as the surroundings of an operation: its environment, its user and its standard error.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use milepost_ops::{Remark, Reporter, Session};

use crate::failure::{LAST_CLUSTER, say, say_wrapped};
use crate::host::{self, Invocation};
use crate::progress::Progress;
use crate::{confirm, remarks};

#[derive(Default)]
struct Terminal {
    /// Whether the user has been told how to end a wait for members.
    has_offered: AtomicBool,
    /// A session can report from another thread, or after the call that has made it.
    invocation: Option<Arc<Invocation>>,
}

impl Reporter for Terminal {
    fn note(&self, message: &str) {
        host::within(self.invocation.clone(), || say_wrapped(message));
    }

    fn warn(&self, warning: Remark) {
        host::within(self.invocation.clone(), || say_warnings(&[warning]));
    }

    fn is_told_to_go_on(&self) -> bool {
        if !host::is_terminal(&std::io::stdin()) {
            return false;
        }
        if !self.has_offered.swap(true, Ordering::Relaxed) {
            say("if it is dead, as in a crash loop, type dead to go on; Ctrl-C leaves without a change");
        }
        confirm::has_typed("dead")
    }

    fn progress(&self, what: &'static str, units: usize) -> milepost_ops::Progress {
        let bar = Progress::new(what, units);
        Box::new(move |units| bar.advance(units))
    }

    fn log_progress(&self) -> milepost_ops::LogProgress {
        let line = Progress::for_log();
        Box::new(move |progress| line.show_log(progress))
    }
}

/// A session without flags, which no signal stops.
pub(crate) fn session() -> Session {
    let terminal = Terminal { invocation: host::current(), ..Terminal::default() };
    Session {
        clock: host::clock(),
        planted: host::planted(),
        last_cluster: LAST_CLUSTER.with(Clone::clone),
        #[cfg(feature = "kerberos")]
        kerberos: Some(crate::kerberos::KERBEROS.clone()),
        ..Session::new(host::environment(), Arc::new(terminal))
    }
}

/// The person who runs the program, as far as the system tells.
pub(crate) fn user(session: &Session) -> String {
    let named = ["SUDO_USER", "USER", "LOGNAME"].iter().find_map(|name| session.environment.text(name));
    named.unwrap_or_else(|| format!("uid {}", rustix::process::getuid().as_raw()))
}

/// Writes warnings to standard error. A note has no label.
pub(crate) fn say_warnings(warnings: &[Remark]) {
    for warning in Remark::fold(warnings) {
        let label = if warning.needs_consent() { "WARNING: " } else { "" };
        say(&format!("{label}{}", remarks::sentence(&warning)));
    }
}
