//! Standard output: buffered, and aware of a closed pipe. Pipes and files get exact bytes, a terminal no control codes of others.

use std::io::{self, BufWriter, IsTerminal as _, Stdout, Write};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use serde::Serialize;

use crate::failure::Failure;
use crate::visible::{Notation, for_terminal};

/// Standard output of a command.
pub(crate) struct Output {
    out: BufWriter<Stdout>,
    /// `None` unless it is a terminal.
    notation: Option<Notation>,
}

impl Output {
    pub(crate) fn new(notation: Notation) -> Self {
        let stdout = io::stdout();
        let notation = stdout.is_terminal().then_some(notation);
        Self { out: BufWriter::with_capacity(64 << 10, stdout), notation }
    }

    /// Writes into the buffer.
    pub(crate) fn write(
        &mut self,
        write: impl FnOnce(&mut dyn Write) -> io::Result<()>,
    ) -> Result<(), Failure> {
        if crate::embedded::is_active() {
            let mut bytes = Vec::new();
            write(&mut bytes).map_err(|error| Failure::output(&error))?;
            return crate::embedded::write(&bytes);
        }
        let written = match self.notation {
            None => write(&mut self.out),
            Some(notation) => {
                let mut bytes = Vec::new();
                write(&mut bytes).and_then(|()| self.out.write_all(for_terminal(&bytes, notation).as_bytes()))
            }
        };
        written.map_err(|error| Failure::output(&error))
    }

    /// Writes out the buffer.
    pub(crate) fn flush(&mut self) -> Result<(), Failure> {
        self.out.flush().map_err(|error| Failure::output(&error))
    }

    /// Whether the reader has closed the pipe. A write would notice that only at the next record.
    pub(crate) fn is_abandoned(&self) -> bool {
        let stdout = io::stdout();
        let mut watched = [PollFd::new(&stdout, PollFlags::empty())];
        let at_once = Timespec { tv_sec: 0, tv_nsec: 0 };
        poll(&mut watched, Some(&at_once)).is_ok_and(|ready| ready > 0)
            && watched[0].revents().intersects(PollFlags::ERR | PollFlags::NVAL)
    }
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
pub(crate) fn write_line(object: &impl Serialize, out: &mut dyn Write) -> io::Result<()> {
    serde_json::to_writer(&mut *out, object)?;
    out.write_all(b"\n")
}

/// Writes a JSON document, its fields in the order of their names.
pub(crate) fn print_json(document: &impl Serialize) -> Result<(), Failure> {
    let document = serde_json::to_value(document)
        .map_err(|error| Failure::Failed(format!("cannot write the answer as JSON: {error}")))?;
    print_in(Notation::Json, &format!("{document:#}\n"))
}
