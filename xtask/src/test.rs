//! `cargo xtask test`: runs all tests. It sets up the clients and the stores, and runs the Rust tests and then the stories with real clients.

use clap::Args;

use crate::clients_table;
use crate::interop::{self, Kit};
use crate::process::{self, TaskError};
use crate::steps::Steps;
use crate::stories::{self, Request, Server, Tier};
use crate::workspace::Workspace;

/// The flags of `cargo xtask test`.
#[derive(Args)]
pub(crate) struct Options {
    /// `full` runs all cycles of the long stories, against the release binary; `ci` fewer, against the binary of the Rust tests
    #[arg(long, value_enum, default_value_t = Tier::Full)]
    tier: Tier,
}

/// Runs all tests. The stories also run if a Rust test fails, so that one run shows every failure.
pub(crate) fn run(options: &Options) -> Result<(), TaskError> {
    let workspace = Workspace::find()?;
    let mut steps = Steps::default();
    let kit = steps.run("set-up of the clients", || Kit::set_up(&workspace));
    // `steps` records the outcomes.
    let _ = steps.run("set-up of the stores", || interop::set_up_stores(&workspace));
    let _ = steps.run("Rust tests", || {
        let arguments = ["test", "--workspace", "--no-fail-fast"];
        process::run(workspace.cargo().args(arguments).env("TEST_TIER", options.tier.name()))
    });
    let binary = steps.run("binary for the stories", || match options.tier {
        // A release build would take a fifth of the time that continuous integration has.
        Tier::Ci => stories::tested_binary(&workspace),
        Tier::Full => stories::build_binary(&workspace, stories::Profile::Release),
    });
    let mut counts = None;
    if let (Ok(kit), Ok(binary)) = (&kit, binary) {
        let request =
            Request { tier: options.tier, binary: &binary, against: Server::Milepost, pytest_arguments: &[] };
        let _ = steps.run("stories with real clients", || {
            let told = stories::run(&workspace, kit, &request)?;
            let verdict = told.verdict();
            counts = Some(told);
            verdict
        });
        if kit.python.is_some() {
            let _ = steps.run("tables in docs/compatibility.md", || clients_table::check(&workspace));
        }
    }
    steps.print();
    if let Some(counts) = counts {
        println!("\nstories with real clients:\n{counts}");
    }
    steps.verdict()
}
