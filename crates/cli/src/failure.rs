//! Why a command failed, and how it reports that.

use std::collections::BTreeSet;
use std::io::{self, Write as _};
use std::process::ExitCode;

use milepost_client::ClientError;
use milepost_doctor::Severity;
use milepost_kafka_admin::Reason;
use milepost_kafka_admin::history::kept::HistoryError;
use milepost_kafka_admin::snapshot::StoreError;
use milepost_ops::{ClusterError, Error, LastCluster};
use milepost_positions::Problem;

use crate::visible::{visible, visible_lines};
use crate::{exit_code, host, remarks, typed};

thread_local! {
    /// The sessions of a command share this, so that [`exit`] can name a store that fails.
    pub(crate) static LAST_CLUSTER: LastCluster = LastCluster::default();
}

/// Why a command did not succeed. Each kind has an exit code of its own.
#[derive(Clone, Debug)]
pub(crate) enum Failure {
    /// The flags are invalid or contradict each other.
    Usage(String),
    /// The command failed.
    Failed(String),
    /// The cluster is unreachable or does not answer.
    Unreachable(String),
    /// A change was written, but has not held or is incomplete.
    Unsettled(String),
    /// Nothing could be checked.
    NotChecked(String),
    /// The command succeeded and has findings; this is their highest severity.
    Found(Severity),
    /// A signal ended the command.
    Stopped,
    /// The reader of a stream closed standard output, which means that it has read enough.
    BrokenPipe,
}

/// These errors mean the same here as in `ops`.
macro_rules! from_errors_of_ops {
    ($($error:ty),*) => {$(
        impl From<$error> for Failure {
            fn from(error: $error) -> Self {
                Error::from(error).into()
            }
        }
    )*};
}

from_errors_of_ops!(ClientError, ClusterError, HistoryError, Problem, Reason, StoreError);

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        match error {
            Error::Usage(message) => Self::Usage(message),
            Error::Target(error) => Self::Usage(typed::corrected_target(&error)),
            Error::Failed(message) => Self::Failed(message),
            Error::Refused(refusal) => {
                Self::Failed(format!("{}: {}", Error::UNCHANGED, remarks::sentence(&refusal)))
            }
            Error::Unreachable(message) => Self::Unreachable(message),
            Error::Stopped => Self::Stopped,
        }
    }
}

impl Failure {
    /// The reason as text, for a command that reports it and goes on.
    pub(crate) fn into_message(self) -> String {
        match self {
            Self::Usage(message)
            | Self::Failed(message)
            | Self::Unreachable(message)
            | Self::Unsettled(message)
            | Self::NotChecked(message) => message,
            Self::Found(_) | Self::Stopped | Self::BrokenPipe => Error::Stopped.to_string(),
        }
    }

    /// Prints all errors but the last, and returns the last one, which thus decides the exit code. No errors
    /// mean success.
    pub(crate) fn report_all(mut errors: Vec<impl Into<Error>>) -> Result<(), Self> {
        let Some(last) = errors.pop() else { return Ok(()) };
        let last = Self::from(last.into());
        // A broker that does not answer gives each of its partitions the same error.
        let mut known = BTreeSet::from([last.clone().into_message()]);
        for error in errors {
            let message = Self::from(error.into()).into_message();
            if known.insert(message.clone()) {
                say(&message);
            }
        }
        Err(last)
    }

    /// Marks the failure of a change that has written positions.
    pub(crate) fn unsettled(self) -> Self {
        match self {
            Self::Failed(message) | Self::Unreachable(message) => Self::Unsettled(message),
            other => other,
        }
    }

    /// A write to standard output that failed.
    pub(crate) fn output(error: &io::Error) -> Self {
        Self::Failed(format!("cannot write to standard output: {error}"))
    }

    /// Treats a closed standard output as the normal end of a stream, so that it cannot hide a later failure
    /// of the command.
    pub(crate) fn ignore_broken_pipe(outcome: Result<(), Self>) -> Result<(), Self> {
        if matches!(outcome, Err(Self::BrokenPipe)) { Ok(()) } else { outcome }
    }
}

/// Reports the failure, if there is one, and returns the exit code.
pub(crate) fn exit(outcome: Result<(), Failure>) -> ExitCode {
    let (message, code) = match outcome {
        Ok(()) | Err(Failure::BrokenPipe) => return exit_code::SUCCESS,
        Err(Failure::Stopped) => return exit_code::stopped(),
        Err(Failure::Found(worst)) => return exit_code::found(worst),
        Err(Failure::Usage(message)) => {
            // The message may have several lines, such as those of a configuration file.
            say_written(&visible_lines(&message));
            return exit_code::bad_configuration();
        }
        Err(Failure::Failed(message)) => (message, exit_code::failure()),
        Err(Failure::Unsettled(message)) => (message, exit_code::unsettled()),
        Err(Failure::NotChecked(message)) => (message, exit_code::not_checked()),
        Err(Failure::Unreachable(message)) => (message, exit_code::unreachable()),
    };
    say(&message);
    if let Some(store_failure) = LAST_CLUSTER.with(LastCluster::take_store_failure) {
        say(&store_failure);
    }
    code
}

/// Writes a progress line to standard error, which the next one overwrites.
pub(crate) fn say_over(message: &str) {
    let _ = write!(host::stderr(), "\rmilepost: {}", visible(message));
}

/// Ends a progress line.
pub(crate) fn end_line() {
    let _ = writeln!(host::stderr());
}

/// Writes a message to standard error.
pub(crate) fn say(message: &str) {
    say_written(&visible(message));
}

/// Writes a message like [`say`], and on a terminal breaks its lines between words.
pub(crate) fn say_wrapped(message: &str) {
    let surface = crate::table::Surface::for_stderr();
    // A command with flags must stay on one line, so that it can be copied.
    let has_command = message.contains("milepost ") && message.contains(" --");
    if !surface.is_terminal() || has_command {
        say(message);
        return;
    }
    let _ = write!(host::stderr(), "{}", surface.paragraph(0, None, &format!("milepost: {message}").into()));
}

/// Writes a message like [`say_wrapped`], and breaks its lines also in a file or a pipe.
pub(crate) fn say_prose(message: &str) {
    let surface = crate::table::Surface::for_stderr();
    if surface.is_terminal() {
        say_wrapped(message);
        return;
    }
    let _ = write!(host::stderr(), "{}", surface.prose(0, None, &format!("milepost: {message}")));
}

/// Writes each message to standard error.
pub(crate) fn say_all(messages: impl IntoIterator<Item: AsRef<str>>) {
    for message in messages {
        say(message.as_ref());
    }
}

/// Writes a message to standard error, and a text of several lines below it. That text is not escaped, so it
/// may have colours.
pub(crate) fn say_above(message: &str, below: &str) {
    say_written(&format!("{}\n{below}", visible(message)));
}

/// Writes text to standard error as it is. An error is ignored, because there is no other place to report it.
fn say_written(text: &str) {
    let _ = writeln!(host::stderr(), "milepost: {text}");
}
