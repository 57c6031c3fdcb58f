//! `cargo xtask test`: runs the tests of the gate, or named suites. It checks the machine, and sets up the
//! clients while Rust compiles.

use std::thread;

use clap::Args;

use crate::counts::{Counts, Skips};
use crate::interop::{self, Kit};
use crate::process::TaskError;
use crate::rust_tests::{Length, Packages};
use crate::steps::Steps;
use crate::stories::{self, Request, Server};
use crate::suites::{GATE, Suite, Suites};
use crate::workspace::Workspace;
use crate::{clients_table, prerequisites, rust_tests};

/// The flags of `cargo xtask test`.
#[derive(Args)]
pub(crate) struct Options {
    /// The suites to run; `gate` is all Rust tests and the gate's stories
    #[arg(value_name = "SUITE", default_value = GATE)]
    suites: Vec<String>,
    /// List the suites, and run nothing
    #[arg(long, exclusive = true)]
    list: bool,
    /// How many cycles and seeds the tests play
    #[arg(long, value_enum, default_value_t)]
    length: Length,
    /// Leave out the Rust tests of plain `cargo test`, which has run before
    #[arg(long)]
    after_cargo_test: bool,
    /// Pass although tests are skipped because this machine lacks something
    #[arg(long)]
    allow_skips: bool,
}

/// Runs the tests. All of them run even if one fails, so that one run shows every failure.
pub(crate) fn run(options: &Options) -> Result<(), TaskError> {
    let workspace = Workspace::find()?;
    let suites = Suites::read(&workspace.root)?;
    if options.list {
        for suite in suites.beyond_gate() {
            println!("{:16}{:3} min  {}", suite.name, suite.minutes, suite.about);
        }
        return Ok(());
    }

    let chosen = options.suites.iter().map(|name| suites.find(name)).collect::<Result<Vec<_>, _>>()?;
    let needs: Vec<_> = chosen.iter().flat_map(|suite| suite.needs.iter().copied()).collect();
    let skips = if options.allow_skips { Skips::Allowed } else { Skips::Refused };
    prerequisites::check(&needs, skips)?;

    let mut run =
        Run { workspace: &workspace, options, skips, steps: Steps::default(), total: Counts::default() };
    for suite in chosen {
        run.suite(suite);
    }
    run.steps.print();
    println!("\nRust tests and stories:\n{}", run.total);
    run.steps.verdict()
}

/// One run of the command, with its results so far.
struct Run<'a> {
    workspace: &'a Workspace,
    options: &'a Options,
    skips: Skips,
    steps: Steps,
    total: Counts,
}

impl Run<'_> {
    fn suite(&mut self, suite: &Suite) {
        let workspace = self.workspace;
        let name = &suite.name;
        let Ok(kit) = self.steps.run(&format!("{name}: build and set-up"), || prepare(workspace, suite))
        else {
            self.total.note_failure();
            return;
        };

        if let Some(program) = &suite.rust_test {
            self.count(&format!("{name}: Rust tests"), || {
                rust_tests::run_program(workspace, program)?.report()
            });
        }

        let request = Request {
            suite: Some(suite),
            length: self.options.length,
            profile: suite.profile,
            against: Server::Milepost,
            pytest_arguments: &[],
        };
        let run_stories = || stories::run(workspace, &kit, &request);
        if name == GATE {
            self.beside_rust_tests(run_stories);
        } else if suite.has_stories() {
            self.count(&format!("{name}: stories"), run_stories);
        }

        // The table shows all clients, so it differs from a run with skips.
        if name == clients_table::SUITE && !self.total.has_unexpected_skips() {
            self.steps.attempt("the table in docs/compatibility.md", || clients_table::check(workspace));
        }
    }

    /// Stories often wait, so the Rust tests use the processors meanwhile.
    fn beside_rust_tests(&mut self, run_stories: impl FnOnce() -> Result<Counts, TaskError>) {
        let workspace = self.workspace;
        let length = self.options.length;
        let packages = if self.options.after_cargo_test { Packages::NonDefault } else { Packages::All };
        thread::scope(|scope| {
            let rust = scope.spawn(|| rust_tests::run(workspace, length, packages));
            self.count("gate: stories", run_stories);
            self.count("gate: rest of the Rust tests", || interop::joined(rust)?.report());
        });
    }

    /// Runs tests as one step, and adds their results to the total.
    fn count(&mut self, step: &str, tests: impl FnOnce() -> Result<Counts, TaskError>) {
        self.steps.attempt(step, || {
            let counts = tests().inspect_err(|_| self.total.note_failure())?;
            self.total += counts;
            counts.verdict(self.skips)
        });
    }
}

fn prepare(workspace: &Workspace, suite: &Suite) -> Result<Kit, TaskError> {
    thread::scope(|scope| {
        let kit = scope.spawn(|| Kit::set_up(workspace, &suite.needs));
        if suite.name == GATE {
            rust_tests::build(workspace)?;
        }
        suite.profile.build(workspace)?;
        interop::joined(kit)
    })
}
