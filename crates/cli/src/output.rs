//! Standard output: buffered, and aware of a closed pipe. Pipes and files get exact bytes, a terminal no
//! control codes of others.
//!
//! If the reader closes the pipe, further output is dropped and the command goes on, so it makes its change
//! and has its exit code. Only a command whose work is a stream of output asks [`check_written`] or
//! [`check_open`], and ends.

use std::io::{self, BufWriter, Write};
use std::sync::atomic::{AtomicBool, Ordering};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use serde::Serialize;

use crate::failure::Failure;
use crate::host;
use crate::visible::{Notation, for_terminal};

/// Whether a write has found the pipe closed.
static IS_CLOSED: AtomicBool = AtomicBool::new(false);

/// Standard output of a command.
pub(crate) struct Output {
    buffer: Buffer,
    /// How hidden characters are escaped, or `None` if standard output is no terminal.
    notation: Option<Notation>,
}

/// What a command writes into. JSON is written in very small pieces, and a `dyn Write` would cost a call for
/// each.
pub(crate) struct Buffer {
    out: BufWriter<Box<dyn Write + Send>>,
    /// On a terminal, the bytes of the present write, which are escaped together.
    unescaped: Option<Vec<u8>>,
}

impl Write for Buffer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_all(bytes).map(|()| bytes.len())
    }

    #[inline]
    fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        match &mut self.unescaped {
            Some(unescaped) => unescaped.write_all(bytes),
            None => self.out.write_all(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

impl Output {
    pub(crate) fn new(notation: Notation) -> Self {
        let notation = host::is_terminal(&io::stdout()).then_some(notation);
        let out = BufWriter::with_capacity(64 << 10, host::stdout());
        Self { buffer: Buffer { out, unescaped: None }, notation }
    }

    /// Writes into the buffer.
    pub(crate) fn write(&mut self, write: impl FnOnce(&mut Buffer) -> io::Result<()>) -> Result<(), Failure> {
        let Some(notation) = self.notation else { return outcome(write(&mut self.buffer)) };
        self.buffer.unescaped = Some(Vec::new());
        let written = write(&mut self.buffer);
        let bytes = self.buffer.unescaped.take().unwrap_or_default();
        outcome(written.and_then(|()| self.buffer.write_all(for_terminal(&bytes, notation).as_bytes())))
    }

    /// Writes out the buffer.
    pub(crate) fn flush(&mut self) -> Result<(), Failure> {
        outcome(self.buffer.flush())
    }
}

/// Turns the result of a write into that of the command. A closed pipe is only noted, so that the command
/// goes on.
fn outcome(written: io::Result<()>) -> Result<(), Failure> {
    match written {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => {
            IS_CLOSED.store(true, Ordering::Relaxed);
            Ok(())
        }
        written => written.map_err(|error| Failure::output(&error)),
    }
}

/// Fails with [`Failure::BrokenPipe`] if a write has found the pipe closed, which ends a command that prints
/// a stream.
pub(crate) fn check_written() -> Result<(), Failure> {
    if IS_CLOSED.load(Ordering::Relaxed) { Err(Failure::BrokenPipe) } else { Ok(()) }
}

/// Like [`check_written`], but it also asks the system whether the pipe is closed. A write would notice that
/// only at the next record.
pub(crate) fn check_open() -> Result<(), Failure> {
    let stdout = io::stdout();
    // macOS watches only a file for which an event is requested.
    let mut watched = [PollFd::new(&stdout, PollFlags::OUT)];
    let at_once = Timespec { tv_sec: 0, tv_nsec: 0 };
    // A closed pipe is an error on Linux. On macOS it is a hang-up, as a closed socket is on both.
    let is_abandoned = poll(&mut watched, Some(&at_once)).is_ok_and(|ready| ready > 0)
        && watched[0].revents().intersects(PollFlags::ERR | PollFlags::HUP);
    if is_abandoned { Err(Failure::BrokenPipe) } else { check_written() }
}

/// Prints a whole answer for people.
pub(crate) fn print(text: &str) -> Result<(), Failure> {
    print_in(Notation::Coloured, text)
}

/// Prints a whole answer, in this notation if it goes to a terminal.
pub(crate) fn print_in(notation: Notation, text: &str) -> Result<(), Failure> {
    let mut output = Output::new(notation);
    output.write(|out| out.write_all(text.as_bytes()))?;
    output.flush()
}

/// Writes a JSON object on one line.
pub(crate) fn print_line(object: &impl Serialize) -> Result<(), Failure> {
    let mut output = Output::new(Notation::Json);
    output.write(|out| write_line(object, out))?;
    output.flush()
}

/// Writes a JSON object, its fields in the order of their declaration, and a line's end.
pub(crate) fn write_line(object: &impl Serialize, out: &mut impl Write) -> io::Result<()> {
    serde_json::to_writer(&mut *out, object)?;
    out.write_all(b"\n")
}

/// Writes a JSON document, its fields in the order of their names.
pub(crate) fn print_json(document: &impl Serialize) -> Result<(), Failure> {
    let document = serde_json::to_value(document)
        .map_err(|error| Failure::Failed(format!("cannot write the answer as JSON: {error}")))?;
    print_in(Notation::Json, &format!("{document:#}\n"))
}
