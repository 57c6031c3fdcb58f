//! Plays seeded faults on real clusters, and checks what their clients saw. `interop/faults` does the work.

use std::num::NonZeroU32;
use std::path::PathBuf;
use std::process::Command;

use clap::Args;

use crate::process::{self, TaskError};
use crate::stories::Profile;
use crate::workspace::Workspace;
use crate::{prerequisites, programs};

/// The flags of `cargo xtask faults`.
#[derive(Args)]
pub(crate) struct Options {
    /// Number of faults; each seed plays 50
    #[arg(long, default_value = "1000")]
    faults: NonZeroU32,
    /// First seed; odd ones use object storage, even ones PostgreSQL
    #[arg(long, default_value_t = 1)]
    seed: u32,
    /// Number of clusters that run side by side
    #[arg(long, default_value = "4")]
    clusters: NonZeroU32,
    /// Play only this kind of fault, such as vanish, and always on the owner
    #[arg(long, value_name = "KIND")]
    only: Option<String>,
    /// Binary of milepost to test, instead of a new release build
    #[arg(long)]
    program: Option<PathBuf>,
}

/// `cargo xtask faults`.
pub(crate) fn run(options: &Options) -> Result<(), TaskError> {
    let workspace = Workspace::find()?;
    prerequisites::check_stores()?;
    let store_server = programs::build_versitygw(&workspace)?;
    let program = options.program.clone().map_or_else(|| Profile::Release.build(&workspace), Ok)?;
    process::run(
        Command::new("python3")
            .env("PYTHONPATH", workspace.root.join("interop"))
            .args(["-m", "faults", "--milepost"])
            .arg(program)
            .arg("--store-server")
            .arg(store_server)
            .arg(format!("--faults={}", options.faults))
            .args(options.only.iter().map(|kind| format!("--only={kind}")))
            .arg(format!("--seed={}", options.seed))
            .arg(format!("--clusters={}", options.clusters)),
    )
}
