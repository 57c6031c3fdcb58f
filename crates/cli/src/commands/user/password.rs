//! Reads a new password from a file, a pipe or the terminal. No message contains it.

use std::io::{self, BufRead as _, IsTerminal as _, Read, Write as _};
use std::path::Path;

use milepost_client::Stop;
use milepost_model::Secret;
use milepost_properties::input;
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};

use crate::confirm;
use crate::failure::Failure;

/// Far more than any password, so that a wrong file is noticed.
const PASSWORD_BYTES_MAX: u64 = 4096;

/// Reads the file. Without one, or with `-`, reads standard input.
pub(super) fn read(file: Option<&Path>, stop: &Stop) -> Result<Secret, Failure> {
    let text = match file.filter(|file| *file != Path::new("-")) {
        Some(file) => read_file(file)?,
        None => read_standard_input(stop)?,
    };
    checked(&text).map_err(|why| Failure::Usage(format!("the password {why}")))
}

fn read_file(file: &Path) -> Result<String, Failure> {
    input::read_text(file, PASSWORD_BYTES_MAX).map_err(|error| match error.kind() {
        io::ErrorKind::InvalidData => Failure::Usage(format!("{}: {error}", file.display())),
        // The name is not repeated: it may be the password itself, given by mistake.
        _ => Failure::Usage(format!("cannot read the file of --password-file: {error}")),
    })
}

fn read_standard_input(stop: &Stop) -> Result<String, Failure> {
    let bytes = if io::stdin().is_terminal() { typed_twice(stop)? } else { line(stop, Read::read_to_end)? };
    if bytes.len() as u64 > PASSWORD_BYTES_MAX {
        let why = "the password is too long; check that the input has only the password";
        return Err(Failure::Usage(why.to_owned()));
    }
    input::decode(&bytes).map_err(|error| Failure::Usage(format!("standard input: {error}")))
}

fn checked(text: &str) -> Result<Secret, &'static str> {
    // Editors add a line break.
    match text.trim_end_matches(['\r', '\n']) {
        "" => Err("is empty; pass it on standard input, or with --password-file"),
        text if text.contains(['\r', '\n']) => {
            Err("has several lines; check that the input has only the password")
        }
        text => Ok(Secret::new(text)),
    }
}

fn typed_twice(stop: &Stop) -> Result<Vec<u8>, Failure> {
    let stdin = io::stdin();
    let before = tcgetattr(&stdin).map_err(|error| unreadable(&error.into()))?;
    let mut hidden = before.clone();
    hidden.local_modes.remove(LocalModes::ECHO);
    hidden.local_modes.insert(LocalModes::ECHONL);
    tcsetattr(&stdin, OptionalActions::Now, &hidden).map_err(|error| unreadable(&error.into()))?;
    let ask = |prompt: &str| {
        write!(io::stderr(), "{prompt}: ").map_err(|error| unreadable(&error))?;
        line(stop, |input, bytes| input.read_until(b'\n', bytes))
    };
    // The terminal gets its echo back before an error of the questions is returned.
    let typed = ask("New password").and_then(|first| Ok((first, ask("Repeat it")?)));
    tcsetattr(&stdin, OptionalActions::Now, &before).map_err(|error| unreadable(&error.into()))?;
    match typed? {
        (first, second) if first == second => Ok(first),
        _ => Err(Failure::Failed("the two passwords differ; nothing was changed".to_owned())),
    }
}

/// Waits for standard input, and reads a bounded part of it.
fn line(
    stop: &Stop,
    read: impl FnOnce(&mut io::Take<io::StdinLock<'static>>, &mut Vec<u8>) -> io::Result<usize>,
) -> Result<Vec<u8>, Failure> {
    confirm::wait_for_input(stop)?;
    let mut bytes = Vec::new();
    read(&mut io::stdin().lock().take(PASSWORD_BYTES_MAX + 1), &mut bytes)
        .map_err(|error| unreadable(&error))?;
    Ok(bytes)
}

fn unreadable(error: &io::Error) -> Failure {
    Failure::Failed(format!("cannot read the password: {error}"))
}
