//! Sets up the clients of the stories, and the store that they share with the Rust tests. It leaves out what the tier does not
//! use, and what has no toolchain on this machine.

use std::panic;
use std::path::PathBuf;
use std::thread::{self, ScopedJoinHandle};
use std::time::Instant;

use crate::prerequisites::{GO, JAVA, LIBRDKAFKA_TOOLS, NODE};
use crate::process::TaskError;
use crate::tier::Tier;
use crate::workspace::Workspace;
use crate::{java, javascript, programs, python};

/// The clients that the tier uses and this machine can run.
pub(crate) struct Kit {
    /// Python with pytest and the Python clients.
    pub(crate) python: PathBuf,
    /// The options of pytest that name the other clients, with their values.
    pub(crate) options: Options,
}

type Options = Vec<(&'static str, PathBuf)>;
type SetUp = fn(&Workspace, Tier) -> Result<Options, TaskError>;

impl Kit {
    /// Downloads and builds whatever is missing or outdated. The languages run side by side, because each waits for downloads.
    pub(crate) fn set_up(workspace: &Workspace, tier: Tier) -> Result<Self, TaskError> {
        let is_slow = tier != Tier::Default;
        let languages: [(&str, bool, SetUp); 4] = [
            ("Java", JAVA.is_met(), set_up_java),
            ("JavaScript", is_slow && NODE.is_met(), set_up_javascript),
            ("Go", is_slow && GO.is_met(), set_up_go),
            ("Rust", is_slow && LIBRDKAFKA_TOOLS.is_met(), set_up_rust),
        ];
        thread::scope(|scope| {
            let threads: Vec<_> = (languages.into_iter().filter(|(_, is_wanted, _)| *is_wanted))
                .map(|(name, _, set_up)| scope.spawn(move || timed(name, || set_up(workspace, tier))))
                .collect();
            let python = timed("Python", || python::set_up(workspace))?;
            let options = threads.into_iter().map(joined).collect::<Result<Vec<_>, _>>()?.concat();
            Ok(Self { python, options })
        })
    }
}

/// Waits for a thread, and passes its panic on.
pub(crate) fn joined<T>(thread: ScopedJoinHandle<'_, T>) -> T {
    thread.join().unwrap_or_else(|panic| panic::resume_unwind(panic))
}

fn timed<T>(language: &str, set_up: impl FnOnce() -> Result<T, TaskError>) -> Result<T, TaskError> {
    println!("setting up the clients in {language}");
    let start = Instant::now();
    let made = set_up()?;
    println!("the clients in {language} are ready after {} s", start.elapsed().as_secs());
    Ok(made)
}

fn set_up_java(workspace: &Workspace, tier: Tier) -> Result<Options, TaskError> {
    let mut options = vec![
        ("--java-class-path", java::set_up_clients(workspace)?.into()),
        ("--tools-class-path", java::set_up_tools(workspace)?.into()),
    ];
    if tier != Tier::Default {
        options.push(("--old-java-class-path", java::set_up_old_client(workspace)?.into()));
        // A Kafka broker runs wherever Kafka's tools run.
        options.push(("--kafka-beside", workspace.this_program.clone()));
    }
    Ok(options)
}

fn set_up_javascript(workspace: &Workspace, _: Tier) -> Result<Options, TaskError> {
    Ok(vec![("--javascript", javascript::set_up(workspace)?)])
}

fn set_up_go(workspace: &Workspace, _: Tier) -> Result<Options, TaskError> {
    Ok(vec![
        ("--go", programs::build_go(workspace)?),
        ("--store-server", programs::build_versitygw(workspace)?),
    ])
}

fn set_up_rust(workspace: &Workspace, _: Tier) -> Result<Options, TaskError> {
    Ok(vec![("--rust", programs::build_rust(workspace)?)])
}
