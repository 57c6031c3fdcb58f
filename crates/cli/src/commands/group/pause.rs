//! `milepost group pause`.

use std::time::Duration;

use clap::Args;
use milepost_ops::change::{Options, Request};

use super::change::ChangeFlags;
use super::live::InterruptionFlags;
use crate::failure::Failure;

const EXAMPLE: &str = "Example: milepost group pause billing --for 10m";
const HELP: &str = "\
`group pause` takes all partitions away from the running consumers. They still finish the records that they \
have polled. Ctrl-C ends the pause. If the command is killed, the consumers resume after a session timeout: \
10 s in a classic group, and by default 45 s with group.protocol=consumer.";

/// The flags of `group pause`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLE, after_long_help = format!("{EXAMPLE}\n\n{HELP}"))]
pub(crate) struct Pause {
    /// Name of the group
    pub(super) group: String,
    /// How long to pause, at most 24h
    #[arg(long = "for", value_name = "DURATION", value_parser = super::live::duration)]
    duration: Duration,
    #[command(flatten)]
    interruption: InterruptionFlags,
    #[command(flatten)]
    pub(super) change: ChangeFlags,
}

pub(super) fn run(flags: &Pause) -> Result<(), Failure> {
    let request = Request::Pause { group: flags.group.clone(), duration: flags.duration };
    let options = Options {
        live: Some(flags.interruption.live(&flags.change, None)),
        begin: flags.interruption.begin.get(),
        ..Options::default()
    };
    flags.change.run_with(&flags.change.session()?, request, options)
}
