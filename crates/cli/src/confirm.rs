//! Asks for confirmation before a change.

use std::io::{self, BufRead, Write as _};

use milepost_client::{Cluster, Stop};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;

use crate::failure::Failure;
use crate::host;
use crate::visible::visible;

/// How long to wait for an answer before checking whether a signal arrived.
const POLL_INTERVAL: Timespec = Timespec { tv_sec: 0, tv_nsec: 50_000_000 };

/// Asks on the terminal. Only `yes` confirms.
///
/// # Errors
/// A usage error without a terminal, and a failure with the message `otherwise` for any other answer.
pub(crate) fn ask(question: &str, otherwise: &str, stop: &Stop) -> Result<(), Failure> {
    if !host::is_terminal(&io::stdin()) {
        return Err(Failure::Usage(format!("{question} There is no terminal to confirm on; use --yes")));
    }
    let mut prompt = format!("{question} Type yes to confirm:");
    loop {
        match answer(&prompt, stop)?.as_str() {
            "yes" => return Ok(()),
            almost @ ("y" | "Y" | "Yes" | "YES") => prompt = format!("{almost} does not confirm. Type yes:"),
            _ => return Err(Failure::Failed(otherwise.to_owned())),
        }
    }
}

/// Shows a prompt on the terminal, and returns the line that the person types.
pub(crate) fn answer(prompt: &str, stop: &Stop) -> Result<String, Failure> {
    let unasked = |error: io::Error| unreadable(&error);
    let mut stderr = io::stderr();
    write!(stderr, "{} ", visible(prompt)).map_err(unasked)?;
    stderr.flush().map_err(unasked)?;
    wait_for_input(stop)?;
    let mut line = String::new();
    io::stdin().lock().read_line(&mut line).map_err(unasked)?;
    Ok(line.trim().to_owned())
}

/// Names a cluster in a question, by its brokers as the user has named them.
pub(crate) fn brokers(cluster: &Cluster) -> String {
    let brokers: Vec<String> = cluster.bootstrap().iter().map(ToString::to_string).collect();
    brokers.join(",")
}

/// Waits until standard input has something to read, because a caught signal does not interrupt a read.
pub(crate) fn wait_for_input(stop: &Stop) -> Result<(), Failure> {
    while events(&io::stdin()).map_err(|error| unreadable(&error.into()))?.is_empty() {
        if stop.is_set() {
            writeln!(io::stderr()).map_err(|error| unreadable(&error))?;
            return Err(Failure::Stopped);
        }
    }
    Ok(())
}

/// Whether the person has typed this word as a line. A terminal that cannot be read has not.
pub(crate) fn has_typed(word: &str) -> bool {
    let stdin = io::stdin();
    let mut line = String::new();
    // macOS cannot poll `/dev/tty`, and says so with another event. A read would then block.
    let has_input = events(&stdin).is_ok_and(|events| events.contains(PollFlags::IN));
    has_input && stdin.read_line(&mut line).is_ok() && line.trim() == word
}

fn unreadable(error: &io::Error) -> Failure {
    Failure::Failed(format!("cannot read from the terminal: {error}"))
}

/// Waits a moment for a line or the end of the input. The result is empty if neither has come.
fn events(stdin: &io::Stdin) -> Result<PollFlags, Errno> {
    let mut watched = [PollFd::new(stdin, PollFlags::IN)];
    match poll(&mut watched, Some(&POLL_INTERVAL)) {
        Ok(_) => Ok(watched[0].revents()),
        // The caller checks which signal it was.
        Err(Errno::INTR) => Ok(PollFlags::empty()),
        Err(error) => Err(error),
    }
}
