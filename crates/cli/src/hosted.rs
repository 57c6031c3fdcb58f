//! The entry for the simulation of the tools, which runs commands in its own process. It is no stable API.

use std::process::ExitCode;
use std::sync::Arc;

use clap::Parser as _;
pub use milepost_ops::PlantedBug;

pub use crate::commands::ui::SteppedUi;
use crate::failure::{self, Failure};
pub use crate::host::Host;
use crate::host::{self, Invocation};
use crate::{Arguments, Command};

/// Runs a client command, such as `milepost group undo billing --yes`, on the calling thread.
pub fn run(arguments: &[String], host: &Host) -> ExitCode {
    with_command(arguments, host, |command| match command {
        Ok(command) => crate::run(command),
        Err(failure) => failure::exit(Err(failure)),
    })
}

/// Starts `milepost ui` without its port and its threads.
///
/// # Errors
/// The message with which the command would end.
pub fn start(arguments: &[String], host: &Host) -> Result<SteppedUi, String> {
    let started = with_command(arguments, host, |command| match command? {
        Command::Ui(ui) => SteppedUi::start(&ui),
        _ => Err(Failure::Usage("only `milepost ui` runs in steps".to_owned())),
    });
    started.map_err(Failure::into_message)
}

fn with_command<T>(arguments: &[String], host: &Host, work: impl FnOnce(Result<Command, Failure>) -> T) -> T {
    let invocation = Invocation { arguments: arguments.to_vec(), host: host.clone() };
    host::within(Some(Arc::new(invocation)), || {
        let parsed = Arguments::try_parse_from(arguments).map_err(|error| Failure::Usage(error.to_string()));
        work(parsed.map(|arguments| arguments.command))
    })
}
