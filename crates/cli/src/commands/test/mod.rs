//! `milepost test`: runs a command with a server of its own. The server runs in this process and has its data
//! in memory, so nothing remains however the process ends.

mod each_fault;

use std::ffi::OsString;
use std::io::{self, Write as _};
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitCode, ExitStatus};
use std::thread;
use std::time::Duration;

use clap::Args;
use milepost_testing::{Options, Question, Server};
use rustix::process::{Pid, Signal, kill_process};
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::iterator::Signals;

use super::ui::{PageFlags, UiProcess};
use crate::cluster_flags::SWEEP_SERVER_VARIABLE;
use crate::failure::{self, Failure};
use crate::{exit_code, output};

/// As in shells: the code of a command that cannot be run, and the base for one that a signal ended.
const CANNOT_RUN: u8 = 127;
const SIGNAL_BASE: i32 = 128;

/// The flags of `test`.
#[derive(Debug, Args)]
pub(crate) struct Test {
    /// Set a server setting: num.partitions=3; repeatable
    ///
    /// On the test server, a new group's first rebalance starts without waiting for more members. To add a
    /// delay, set group.initial.rebalance.delay.ms. As in Kafka, offsets expire after seven days, and added
    /// partitions get none.
    #[arg(long = "set", value_name = "NAME=VALUE")]
    settings: Vec<String>,
    /// Port of the server; 0 picks a free one
    #[arg(long, default_value_t = 0)]
    port: u16,
    /// Port for faults and the verdict; 0 picks a free one
    #[arg(long, value_name = "PORT", default_value_t = 0)]
    control_port: u16,
    /// Write the data to a temporary folder, and keep it
    #[arg(long)]
    keep: bool,
    /// Judge the consumers at the end; exit with 5 if they fail
    #[arg(long)]
    verdict: bool,
    /// Run the command once per fault, and name the consumer's mistakes
    ///
    /// With --each-fault, milepost runs your command several times, each time with a new server that injects
    /// a different fault, such as a rebalance. It then prints a table of common consumer mistakes, and exits
    /// with 5 if your command or the server's checks failed in any run.
    ///
    /// Your test must produce a few dozen records, and keep the consumer running until it has processed them
    /// all; `milepost control verdict --wait 10m` waits for that. Your handler must report each record to the
    /// test server, and fail if the report fails. Without reports, the sweep fails and shows how to add them.
    #[arg(long, conflicts_with_all = ["keep", "verdict", "ui"])]
    each_fault: bool,
    /// Serve until standard input ends, without a command
    #[arg(long, conflicts_with = "command")]
    until_eof: bool,
    /// Become the command, and end with the process that has this id.
    #[arg(long, hide = true, requires = "command")]
    child_of: Option<i32>,
    /// The command with its arguments
    ///
    /// Your command also gets the server's address in the environment variables BOOTSTRAP_SERVERS,
    /// KAFKA_BROKERS, KAFKA_BROKER, SPRING_KAFKA_BOOTSTRAP_SERVERS and MILEPOST_BOOTSTRAP, and the address
    /// for `milepost control` in MILEPOST_CONTROL. Without a command, milepost prints both addresses and
    /// serves until Ctrl-C or SIGTERM.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true, value_name = "COMMAND")]
    command: Vec<OsString>,
    #[command(flatten)]
    sweep: each_fault::Flags,
    #[command(flatten)]
    page: PageFlags,
}

impl Test {
    fn options(&self) -> Options {
        Options {
            settings: self.settings.clone(),
            port: self.port,
            control_port: self.control_port,
            folder: None,
        }
    }
}

/// Runs the command, and returns its exit code.
pub(crate) fn run(test: &Test) -> ExitCode {
    if let Some(parent) = test.child_of {
        return become_command(parent, &test.command);
    }
    // The warnings of a sweep's servers would be about its own faults.
    if !test.each_fault {
        super::serve::log_warnings();
    }
    let result = if test.each_fault {
        own_program().and_then(|program| each_fault::run(test, &program))
    } else if test.until_eof
        && let Ok(addresses) = std::env::var(SWEEP_SERVER_VARIABLE)
    {
        announce_server_of_sweep(test, &addresses)
    } else {
        run_with_server(test)
    };
    result.unwrap_or_else(|error| failure::exit(Err(error)))
}

fn own_program() -> Result<PathBuf, Failure> {
    std::env::current_exe().map_err(|error| Failure::Failed(format!("cannot find this program: {error}")))
}

/// Prints the addresses of the sweep's server instead of starting a server, and waits for the end of the
/// input.
///
/// So a test that starts its server through a package gets the server of the sweep in which it runs.
fn announce_server_of_sweep(test: &Test, addresses: &str) -> Result<ExitCode, Failure> {
    for setting in &test.settings {
        failure::say(&format!(
            "this test uses the server of the sweep; give --set {setting} to the sweep too"
        ));
    }
    output::print(&format!("milepost ready {addresses}\n"))?;
    // An error ends the input too.
    let _ = io::copy(&mut io::stdin(), &mut io::sink());
    Ok(exit_code::SUCCESS)
}

impl From<milepost_testing::Error> for Failure {
    fn from(error: milepost_testing::Error) -> Self {
        match error {
            milepost_testing::Error::Invalid(why) => Self::Usage(why),
            other => Self::Failed(other.to_string()),
        }
    }
}

fn run_with_server(test: &Test) -> Result<ExitCode, Failure> {
    // The signals are caught, because the command may still need the server after one.
    let signals = Signals::new([SIGINT, SIGTERM, SIGHUP])
        .map_err(|error| Failure::Failed(format!("cannot handle signals: {error}")))?;
    let folder = test.keep.then(|| tempfile::Builder::new().prefix("milepost-test-").tempdir()).transpose();
    let no_folder = |error| Failure::Failed(format!("cannot create a temporary folder: {error}"));
    let folder = folder.map_err(no_folder)?;
    let server = Server::start_with(Options {
        folder: folder.as_ref().map(|folder| folder.path().join("data")),
        ..test.options()
    })?;
    if let Some(folder) = folder {
        failure::say(&format!("the folder is {}", folder.keep().display()));
    }
    let snapshots = test.page.is_wanted().then(tempfile::tempdir).transpose().map_err(no_folder)?;
    let page = match &snapshots {
        Some(folder) => test.page.start(&server.bootstrap_servers(), folder.path())?,
        None => None,
    };

    let code = if test.command.is_empty() {
        announce(&server, page.as_ref())?;
        serve(test, signals);
        exit_code::SUCCESS
    } else {
        if let Some(page) = &page {
            failure::say(&format!("the web UI is at {}", page.url));
        }
        let child = as_child(&own_program()?, &test.command).envs(server.variables()).spawn();
        let child = child.map_err(|error| Failure::Failed(format!("cannot start a process: {error}")))?;
        let code = code_of(wait(child, signals)?);
        // A server that has stopped has logged why, and the command's exit code still counts.
        if code != ExitCode::from(CANNOT_RUN) && matches!(server.has_had_client(), Ok(false)) {
            failure::say(
                "no client has connected to the server; let your tests use the address in KAFKA_BOOTSTRAP_SERVERS",
            );
        }
        code
    };
    if !test.verdict {
        return Ok(code);
    }
    // A question that has waited gives the consumers no more time to commit.
    let verdict = server.verdict(Question::default().wait(Duration::from_millis(1)))?;
    // Standard output belongs to the command. An error means that nobody reads standard error.
    let _ = writeln!(io::stderr(), "{}", crate::visible::visible_lines(&verdict.to_string()));
    Ok(if code == exit_code::SUCCESS && !verdict.passed { exit_code::verdict_failed() } else { code })
}

fn announce(server: &Server, page: Option<&UiProcess>) -> Result<(), Failure> {
    output::print(&format!(
        "milepost ready listen={} control={}{}\n",
        server.bootstrap_servers(),
        server.control_url(),
        UiProcess::words(page)
    ))
}

/// Waits for a signal or, with `--until-eof`, for the end of standard input.
fn serve(test: &Test, mut signals: Signals) {
    if test.until_eof {
        let handle = signals.handle();
        thread::spawn(move || {
            // An error ends the input too.
            let _ = io::copy(&mut io::stdin(), &mut io::sink());
            handle.close();
        });
    }
    signals.forever().next();
}

/// Prepares a child process that runs `command` and ends with this process.
///
/// Only a process itself can ask to end with its parent. So the child begins as this program, and calls
/// `become_command`.
fn as_child(program: &Path, command: &[OsString]) -> Command {
    let mut child = Command::new(program);
    child.args(["test", "--child-of", &std::process::id().to_string(), "--"]).args(command);
    child
}

/// Replaces this process with the command, and returns only if that fails. The command gets SIGTERM if the
/// parent is killed.
fn become_command(parent: i32, command: &[OsString]) -> ExitCode {
    if let Err(error) = end_with_parent(parent) {
        failure::say(&format!("the command will go on if milepost is killed: {error}"));
    }
    // The parent may have ended before that request was made.
    if Pid::as_raw(rustix::process::getppid()) != parent {
        return exit_code::stopped();
    }
    let (program, arguments) = command.split_first().expect("clap requires a command");
    let error = Command::new(program).args(arguments).exec();
    failure::say(&format!("cannot run {}: {error}", program.to_string_lossy()));
    ExitCode::from(CANNOT_RUN)
}

/// Arranges that this process gets SIGTERM when its parent ends.
#[cfg(target_os = "linux")]
fn end_with_parent(_parent: i32) -> io::Result<()> {
    Ok(rustix::process::set_parent_process_death_signal(Some(Signal::TERM))?)
}

/// Other kernels have no such signal, so a shell watches. It cannot replace the signal on Linux, where
/// containers often lack `ps`.
#[cfg(not(target_os = "linux"))]
fn end_with_parent(parent: i32) -> io::Result<()> {
    use std::process::Stdio;

    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", include_str!("end_with_parent.sh"), "sh"]);
    shell.arg(std::process::id().to_string()).arg(parent.to_string());
    shell.env_clear().env("PATH", "/usr/bin:/bin");
    // The shell must outlive signals to the command's group, and must not keep the command's pipes or folder
    // in use.
    shell.process_group(0).current_dir("/");
    shell.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());

    let status = shell.status()?;
    if !status.success() {
        return Err(io::Error::other(format!("/bin/sh has ended with {status}")));
    }
    Ok(())
}

/// Waits for the end of the command, and passes signals on. Ctrl-C reaches it without help, because it is in
/// the same process group.
fn wait(mut child: Child, mut signals: Signals) -> Result<ExitStatus, Failure> {
    let handle = signals.handle();
    let id = Pid::from_child(&child);
    let status = thread::scope(|scope| {
        scope.spawn(move || {
            for signal in signals.forever() {
                let passed_on = match signal {
                    SIGTERM => Signal::TERM,
                    SIGHUP => Signal::HUP,
                    _ => continue,
                };
                // An error means that the command has just ended.
                let _ = kill_process(id, passed_on);
            }
        });
        let status = child.wait();
        handle.close();
        status
    });
    status.map_err(|error| Failure::Failed(format!("cannot wait for the command: {error}")))
}

fn code_of(status: ExitStatus) -> ExitCode {
    let code = status.code().unwrap_or_else(|| SIGNAL_BASE + status.signal().unwrap_or_default());
    ExitCode::from(u8::try_from(code).unwrap_or(u8::MAX))
}
