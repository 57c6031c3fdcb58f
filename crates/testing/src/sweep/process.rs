//! A process that a sweep starts and ends.

use std::collections::VecDeque;
use std::io::{self, Read as _};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc::{Receiver, sync_channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use std::{fs, thread};

use rustix::process::{Pid, Signal, kill_process, kill_process_group};

use crate::{Error, Server};

/// How much of the output is kept, and how many of its lines a failure shows.
const TAIL_BYTES: usize = 4096;
const TAIL_LINES: usize = 15;
/// How long the rest of the output may take. A daemon that the process has started can keep the pipe open.
const OUTPUT_TIME: Duration = Duration::from_millis(500);
/// How long a process may take from SIGTERM to its end.
pub(crate) const STOP_TIME: Duration = Duration::from_secs(30);
/// The pause between two looks at a process.
pub(super) const PAUSE: Duration = Duration::from_millis(50);

/// Where the output of a process goes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Output {
    /// To standard error.
    Shown,
    /// Only its end is kept, for the case that it fails.
    Kept,
}

/// Dropping it kills the process, and its process group if it leads one.
pub(super) struct Process {
    child: Child,
    tail: Arc<Mutex<VecDeque<u8>>>,
    /// Closes at the end of the output.
    reading: Receiver<()>,
}

impl Process {
    pub(super) fn start(mut command: Command, server: &Server, output: Output) -> Result<Self, Error> {
        let program = command.get_program().to_string_lossy().into_owned();
        let failed = |error: io::Error| Error::Failed(format!("cannot run {program}: {error}"));
        let outer = format!("listen={} control={}", server.bootstrap_servers(), server.control_url());
        command.envs(server.variables()).env(super::SERVER_VARIABLE, outer).stdin(Stdio::null());
        let (tail, (is_reading, reading)) = (Arc::new(Mutex::new(VecDeque::new())), sync_channel(0));
        if output == Output::Shown {
            command.stdout(io::stderr());
        } else {
            let (mut reader, writer) = io::pipe().map_err(failed)?;
            command.stdout(writer.try_clone().map_err(failed)?).stderr(writer);
            let tail = Arc::clone(&tail);
            let read = move || {
                let mut chunk = [0; TAIL_BYTES];
                while let Ok(count @ 1..) = reader.read(&mut chunk) {
                    let mut tail = tail.lock().unwrap_or_else(PoisonError::into_inner);
                    tail.extend(&chunk[..count]);
                    let excess = tail.len().saturating_sub(TAIL_BYTES);
                    tail.drain(..excess);
                }
                drop(is_reading);
            };
            thread::Builder::new().spawn(read).map_err(failed)?;
        }
        Ok(Self { child: command.spawn().map_err(failed)?, tail, reading })
    }

    pub(super) fn status(&mut self) -> Result<Option<ExitStatus>, Error> {
        self.child.try_wait().map_err(|error| Error::Failed(format!("cannot wait for a process: {error}")))
    }

    pub(super) fn signal(&mut self, signal: Signal) {
        let id = Pid::from_child(&self.child);
        // An error means that there is no such group, or that the process has just ended.
        if kill_process_group(id, signal).is_err() && matches!(self.child.try_wait(), Ok(None)) {
            let _ = kill_process(id, signal);
        }
    }

    /// Sends SIGTERM, and gives the process and its children time for their last commits.
    pub(super) fn stop(&mut self) -> Result<(), Error> {
        self.signal(Signal::TERM);
        self.wait()
    }

    /// Waits at most [`STOP_TIME`] for the end of the process and its children.
    pub(super) fn wait(&mut self) -> Result<(), Error> {
        let (begun, id) = (Instant::now(), Pid::from_child(&self.child));
        while begun.elapsed() < STOP_TIME && (self.status()?.is_none() || is_running(id)) {
            thread::sleep(PAUSE);
        }
        Ok(())
    }

    /// A line about the end of the process, followed by its last output.
    pub(super) fn explain(&self, what: &str) -> String {
        // Nothing is ever sent, so this waits for the end of the output or of the time.
        let _ = self.reading.recv_timeout(OUTPUT_TIME);
        let mut tail = self.tail.lock().unwrap_or_else(PoisonError::into_inner);
        let text = String::from_utf8_lossy(tail.make_contiguous());
        let lines: Vec<_> = text.lines().collect();
        let shown = lines[lines.len().saturating_sub(TAIL_LINES)..].iter().map(|line| format!("\n| {line}"));
        shown.fold(what.to_owned(), |all, line| all + &line)
    }
}

/// Whether a process group has a member that is no zombie. In a container without an init, orphans stay zombies for ever.
fn is_running(group: Pid) -> bool {
    if rustix::process::test_kill_process_group(group).is_err() {
        return false;
    }
    let id = group.as_raw_nonzero().to_string();
    let is_zombie = |entry: fs::DirEntry| {
        let stat = fs::read_to_string(entry.path().join("stat")).ok()?;
        // The state, the parent and the group follow the name.
        let mut fields = stat.rsplit_once(')')?.1.split_whitespace();
        let state = fields.next()?;
        (fields.nth(1)? == id).then_some(state == "Z")
    };
    let zombies: Vec<_> =
        fs::read_dir("/proc").into_iter().flatten().flatten().filter_map(is_zombie).collect();
    // Without /proc, each member counts.
    zombies.is_empty() || zombies.contains(&false)
}

impl Drop for Process {
    fn drop(&mut self) {
        self.signal(Signal::KILL);
        // It fails only if somebody else has waited for the process.
        let _ = self.child.wait();
    }
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use std::os::unix::process::CommandExt as _;

    use rustix::process::{WaitId, WaitIdOptions, waitid};

    use super::*;

    #[test]
    fn a_group_of_zombies_has_ended() {
        let mut child = Command::new("cat").stdin(Stdio::piped()).process_group(0).spawn().unwrap();
        let id = Pid::from_child(&child);
        assert!(is_running(id));
        child.kill().unwrap();
        waitid(WaitId::Pid(id), WaitIdOptions::EXITED | WaitIdOptions::NOWAIT).unwrap();
        assert!(!is_running(id));
        child.wait().unwrap();
    }
}
