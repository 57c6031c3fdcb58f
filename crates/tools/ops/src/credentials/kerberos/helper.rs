//! Starts a helper process, and asks it.

use std::ffi::OsStr;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Child, Command};

use milepost_client::{Clock, Deadline};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::channel::{Channel, HELPER_FLAG, Holder, TOO_SLOW, Task};

/// How to run the programs that use the system's Kerberos.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Programs {
    pub(super) helper: PathBuf,
    /// A file in place of the system's `krb5.conf`.
    pub(super) krb5_conf: Option<String>,
}

impl Programs {
    /// Returns a command that uses this ticket cache, or else the default one.
    pub(super) fn command(&self, program: impl AsRef<OsStr>, cache: Option<&str>) -> Command {
        let mut command = Command::new(program);
        if let Some(cache) = cache {
            command.env("KRB5CCNAME", cache);
        }
        if let Some(krb5_conf) = &self.krb5_conf {
            command.env("KRB5_CONFIG", krb5_conf);
        }
        // A trace of the library must not get into the output of the user's command.
        command.stdout(std::io::stderr());
        command
    }
}

/// A running helper. It ends when it is dropped.
pub(super) struct Helper {
    process: Child,
    channel: Channel,
    deadline: Deadline,
}

impl Helper {
    /// Starts a helper that has no task yet.
    pub(super) fn spawn(
        programs: &Programs,
        cache: Option<&str>,
        deadline: Deadline,
    ) -> Result<Self, String> {
        let failed = |error| format!("cannot run {}: {error}", programs.helper.display());
        let (own_end, helpers_end) = UnixStream::pair().map_err(failed)?;
        let mut command = programs.command(&programs.helper, cache);
        // In a group of its own, it does not get the terminal's Ctrl-C, after which a command may still need
        // its login.
        command.arg(HELPER_FLAG).stdin(OwnedFd::from(helpers_end)).process_group(0);
        let process = command.spawn().map_err(failed)?;
        Ok(Self { process, channel: Channel::new(own_end), deadline })
    }

    /// Starts a helper for a login, which finds the ticket of the principal in the cache. Without a
    /// principal, any ticket will do.
    pub(super) fn start(
        programs: &Programs,
        cache: Option<&str>,
        principal: Option<&str>,
        deadline: Deadline,
    ) -> Result<(Self, Holder), String> {
        let mut helper = Self::spawn(programs, cache, deadline)?;
        let holder: Holder = helper.ask(&Task::LogIn(principal.map(str::to_owned)))?;
        if holder.lasts.is_zero() {
            return Err(format!("the ticket of {} has expired", holder.principal));
        }
        Ok((helper, holder))
    }

    /// Sends a value, and returns the helper's reply.
    pub(super) fn ask<T: DeserializeOwned>(&mut self, value: &impl Serialize) -> Result<T, String> {
        self.channel.set_timeout(self.deadline.left(&Clock::default()).ok_or(TOO_SLOW)?)?;
        self.channel.send(value)?;
        let reply: Result<T, String> = self.channel.receive()?;
        reply.map_err(|why| without_preamble(&why).to_owned())
    }
}

impl Drop for Helper {
    fn drop(&mut self) {
        // These calls fail if the helper has ended by itself, which does no harm.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// The library reports an error as `GENERAL WORDS (REASON)`. Returns the reason, unless there is none.
fn without_preamble(error: &str) -> &str {
    match error.strip_suffix(')').and_then(|error| error.split_once(" (")) {
        // The code of the reason is 0.
        Some((general, "Success" | "Unknown error")) => general,
        Some((_, reason)) => reason,
        None => error,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_of_the_library_is_cut_to_its_reason() {
        for (error, reason) in [
            (
                "No credentials were supplied (No Kerberos credentials available (default cache: FILE:/a))",
                "No Kerberos credentials available (default cache: FILE:/a)",
            ),
            ("The referenced credential has expired (Success)", "The referenced credential has expired"),
            ("it belongs to bob@A.TEST", "it belongs to bob@A.TEST"),
        ] {
            assert_eq!(without_preamble(error), reason);
        }
    }
}
