//! `milepost completion`: the script with which a shell completes command lines of this program.
//!
//! The script runs this program for each completion, with an environment variable that [`answer`] recognises.
//! Names of groups and topics come from the cluster that the command line selects.

mod bash;
mod line;
mod names;
mod typed;

use clap::{Arg, Args, Command};
use clap_complete::CompleteEnv;
use clap_complete::engine::ArgValueCompleter;
use clap_complete::env::{Elvish, Fish, Powershell, Shells, Zsh};

use crate::commands::group::GROUPS_AND_TARGET;
use crate::failure::Failure;
use crate::output;

/// Set by the script to the name of the shell.
const VARIABLE: &str = "_MILEPOST_COMPLETE";
const SHELLS: Shells<'static> = Shells(&[&bash::Bash, &Elvish, &Fish, &Powershell, &Zsh]);

const HELP: &str = "\
Setup:
  bash   add to ~/.bashrc:  eval \"$(milepost completion bash)\"
  zsh    add to ~/.zshrc:   source <(milepost completion zsh)
  fish   add to ~/.config/fish/completions/milepost.fish:
                            milepost completion fish | source";

const LONG_HELP: &str = "\n\n\
Tab completion looks up group and topic names in the cluster that you have typed on the command line. If \
you have typed none, it uses `MILEPOST_PROFILE` or `MILEPOST_BOOTSTRAP`.";

/// The flags of `completion`.
#[derive(Debug, Args)]
#[command(after_help = HELP, after_long_help = format!("{HELP}{LONG_HELP}"))]
pub(crate) struct Completion {
    /// Shell to print the script for
    #[arg(value_parser = clap::builder::PossibleValuesParser::new(SHELLS.names()))]
    shell: String,
}

/// Prints the script.
pub(crate) fn run(completion: &Completion) -> Result<(), Failure> {
    let unknown = || Failure::Usage(format!("unsupported shell {:?}", completion.shell));
    let shell = SHELLS.completer(&completion.shell).ok_or_else(unknown)?;
    let mut script = Vec::new();
    shell
        .write_registration(VARIABLE, "milepost", "milepost", "milepost", &mut script)
        .map_err(|error| Failure::Failed(format!("cannot generate the script: {error}")))?;
    output::print(&String::from_utf8_lossy(&script))
}

/// If the script of a shell runs the program, prints the completions and exits.
pub(crate) fn answer(program: fn() -> Command) {
    CompleteEnv::with_factory(|| with_names(program())).var(VARIABLE).shells(SHELLS).complete();
}

/// Adds a completer to each argument that names an existing group, topic, user, snapshot or profile. The name
/// of its value tells which.
fn with_names(command: Command) -> Command {
    command.mut_args(with_completer).mut_subcommands(with_names)
}

fn with_completer(argument: Arg) -> Arg {
    let Some([name]) = argument.get_value_names() else { return argument };
    let completer = match name.as_str() {
        "GROUP" | "GROUP|PATH" | "FROM" | "TO" => ArgValueCompleter::new(names::groups),
        "TOPIC" | "TOPIC[:P,P]" => ArgValueCompleter::new(names::topics),
        "TARGET" => ArgValueCompleter::new(names::targets),
        GROUPS_AND_TARGET => ArgValueCompleter::new(names::groups_and_targets),
        "SNAPSHOT" | "OLD" | "NEW" => ArgValueCompleter::new(names::snapshots),
        "USER" => ArgValueCompleter::new(names::users),
        "PROFILE" => ArgValueCompleter::new(names::profiles),
        _ => return argument,
    };
    argument.add(completer)
}
