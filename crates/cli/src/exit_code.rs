//! The exit codes of the program. Invalid flags end with 2, as in clap.

use std::process::ExitCode;

use milepost_doctor::Severity;

/// The codes, for `milepost help exit-codes`. docs/operations.md has them too.
pub(crate) const HELP: &str = "\
Exit codes:
  0    success
  1    failure, complete or partial; the reason is on standard error
  2    invalid flags or configuration; nothing was done
       check: the data folder could not be checked
  3    serve: storage failed, and the server stopped accepting writes
  4    the cluster is unreachable, or did not answer in time
  5    test, control: the consumers failed the verdict
  6    a change of positions was written, but has not held or is incomplete; do not simply repeat it
  10   doctor: the most severe finding is a notice
  11   doctor: the most severe finding is a warning
  12   doctor: the most severe finding is critical
  130  interrupted by Ctrl-C or SIGTERM";

/// The command succeeded.
pub(crate) const SUCCESS: ExitCode = ExitCode::SUCCESS;

/// The command failed; the reason is on standard error.
pub(crate) fn failure() -> ExitCode {
    ExitCode::from(1)
}

/// The flags or the configuration are invalid; nothing was done.
pub(crate) fn bad_configuration() -> ExitCode {
    ExitCode::from(2)
}

/// There is something to check, but it cannot be read or is in use.
pub(crate) fn not_checked() -> ExitCode {
    ExitCode::from(2)
}

/// Storage failed, and the server stopped accepting writes.
pub(crate) fn storage_failed() -> ExitCode {
    ExitCode::from(3)
}

/// The cluster is unreachable, or did not answer in time.
pub(crate) fn unreachable() -> ExitCode {
    ExitCode::from(4)
}

/// The consumers of a test have failed.
pub(crate) fn verdict_failed() -> ExitCode {
    ExitCode::from(5)
}

/// A change was written, but has not held or is incomplete.
pub(crate) fn unsettled() -> ExitCode {
    ExitCode::from(6)
}

/// There are findings; this is the highest severity.
pub(crate) fn found(worst: Severity) -> ExitCode {
    ExitCode::from(match worst {
        Severity::Notice => 10,
        Severity::Warning => 11,
        Severity::Critical => 12,
    })
}

/// The exit code of a program that Ctrl-C ended.
pub(crate) const STOPPED: u8 = 130;

/// A signal ended the command before it was done.
pub(crate) fn stopped() -> ExitCode {
    ExitCode::from(STOPPED)
}

#[cfg(test)]
mod tests {
    use super::*;

    const OPERATIONS: &str = include_str!("../../../docs/operations.md");

    #[test]
    fn the_documentation_has_the_same_codes() {
        let of_help: Vec<&str> =
            HELP.lines().skip(1).filter_map(|line| line[..6].split_whitespace().next()).collect();
        let table = OPERATIONS.lines().skip_while(|line| *line != "| code | meaning |").skip(2);
        let documented: Vec<&str> = table
            .take_while(|line| line.starts_with('|'))
            .filter_map(|line| line.split('|').nth(1).map(str::trim))
            .collect();
        assert_eq!(documented, of_help);
    }
}
