//! Why a command failed, and how it reports that.

use std::io::{self, Write as _};
use std::process::ExitCode;

use milepost_admin::{Cause, Reason};
use milepost_client::ClientError;
use milepost_doctor::Severity;
use milepost_positions::Problem;

use crate::exit_code;
use crate::visible::{visible, visible_lines};

/// A reason. Each kind has an exit code of its own.
#[derive(Debug)]
pub(crate) enum Failure {
    /// The flags are invalid or contradict each other.
    Usage(String),
    /// The command failed.
    Failed(String),
    /// The cluster is unreachable or does not answer.
    Unreachable(String),
    /// Nothing could be checked.
    NotChecked(String),
    /// The command succeeded and has findings; this is their highest severity.
    Found(Severity),
    /// A signal ended the command.
    Stopped,
    /// The reader of a stream closed standard output, which means that it has read enough.
    NobodyReads,
}

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Self {
        match error {
            ClientError::Stopped => Self::Stopped,
            ClientError::BadAddress { .. } | ClientError::Tls(_) => Self::Usage(error.to_string()),
            error if error.is_connection() => Self::Unreachable(error.to_string()),
            error => Self::Failed(error.to_string()),
        }
    }
}

impl From<Reason> for Failure {
    fn from(reason: Reason) -> Self {
        match reason.cause {
            Cause::Unreachable => Self::Unreachable(reason.words),
            Cause::Refused(_) | Cause::Other => Self::Failed(reason.words),
        }
    }
}

impl From<Problem> for Failure {
    fn from(problem: Problem) -> Self {
        use milepost_positions::Cause;
        match problem.cause {
            Cause::Invalid => Self::Usage(problem.words),
            Cause::Unreachable => Self::Unreachable(problem.words),
            Cause::Denied | Cause::NotFound | Cause::ReadOnly | Cause::Incomplete | Cause::Other => {
                Self::Failed(problem.words)
            }
        }
    }
}

impl Failure {
    /// As [`Failure::of_some`], for the problems of other systems.
    pub(crate) fn of_problems(mut problems: Vec<Problem>) -> Result<(), Self> {
        let last = problems.pop();
        problems.iter().for_each(|problem| say(&problem.words));
        last.map_or(Ok(()), |problem| Err(problem.into()))
    }

    /// The failure as one of several problems.
    pub(crate) fn into_problem(self) -> Problem {
        match self {
            Self::Usage(words) => Problem::invalid(words),
            Self::Unreachable(words) => Problem::unreachable(words),
            Self::Failed(words) | Self::NotChecked(words) => Problem::other(words),
            Self::Found(_) | Self::Stopped | Self::NobodyReads => {
                Problem::other("the command was interrupted")
            }
        }
    }

    /// Reports every error. The last one decides the exit code.
    pub(crate) fn of_some(refused: Vec<ClientError>) -> Result<(), Self> {
        let mut outcome = Ok(());
        for error in refused {
            let before = std::mem::replace(&mut outcome, Err(Self::from(error)));
            if let Err(Self::Failed(reason) | Self::Unreachable(reason)) = before {
                say(&reason);
            }
        }
        outcome
    }

    /// As [`Failure::of_some`], for reasons.
    pub(crate) fn of_reasons(reasons: Vec<Reason>) -> Result<(), Self> {
        let mut outcome = Ok(());
        for reason in reasons {
            if let Err(Self::Failed(words) | Self::Unreachable(words)) =
                std::mem::replace(&mut outcome, Err(Self::from(reason)))
            {
                say(&words);
            }
        }
        outcome
    }

    /// A signal interrupted a change. Reports what was not done, or may not have been.
    pub(crate) fn stopped_because(reasons: &[Reason]) -> Self {
        reasons.iter().for_each(|reason| say(&reason.words));
        Self::Stopped
    }

    /// A write to standard output that failed.
    pub(crate) fn output(error: &io::Error) -> Self {
        Self::Failed(format!("cannot write to standard output: {error}"))
    }

    /// The outcome of a stream, before it is combined with another one that a closed output must not hide.
    pub(crate) fn of_stream(outcome: Result<(), Self>) -> Result<(), Self> {
        if matches!(outcome, Err(Self::NobodyReads)) { Ok(()) } else { outcome }
    }
}

/// Reports the failure, if there is one, and returns the exit code.
pub(crate) fn exit(outcome: Result<(), Failure>) -> ExitCode {
    let (message, code) = match outcome {
        Ok(()) | Err(Failure::NobodyReads) => return exit_code::SUCCESS,
        Err(Failure::Stopped) => return exit_code::stopped(),
        Err(Failure::Found(worst)) => return exit_code::found(worst),
        Err(Failure::Usage(message)) => {
            // The message may have several lines, such as those of a configuration file.
            say_written(&visible_lines(&message));
            return exit_code::bad_configuration();
        }
        Err(Failure::Failed(message)) => (message, exit_code::failure()),
        Err(Failure::NotChecked(message)) => (message, exit_code::not_checked()),
        Err(Failure::Unreachable(message)) => (message, exit_code::unreachable()),
    };
    say(&message);
    code
}

/// Writes a progress line to standard error, which the next one overwrites.
pub(crate) fn say_over(message: &str) {
    let _ = write!(io::stderr(), "\rmilepost: {}", visible(message));
}

/// Ends a progress line.
pub(crate) fn end_line() {
    let _ = writeln!(io::stderr());
}

/// Writes a message to standard error.
pub(crate) fn say(message: &str) {
    if !crate::embedded::say(message) {
        say_written(&visible(message));
    }
}

/// Writes the first few of many similar messages to standard error, and the number of the others.
pub(crate) fn say_few(messages: &[String]) {
    const SAID_MAX: usize = 5;
    messages.iter().take(SAID_MAX).for_each(|message| say(message));
    if messages.len() > SAID_MAX {
        say(&format!("… and {} more like this", messages.len() - SAID_MAX));
    }
}

/// Writes a message to standard error, and a text of several lines below it.
pub(crate) fn say_above(message: &str, made: &str) {
    say_written(&format!("{}\n{made}", visible(message)));
}

/// If standard error is closed, nobody can be told.
fn say_written(text: &str) {
    let _ = writeln!(io::stderr(), "milepost: {text}");
}
