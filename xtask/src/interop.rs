//! Sets up the clients of the stories, and the store that they share with the Rust tests. It leaves out what
//! the suite does not use, and what has no toolchain on this machine.

use std::panic;
use std::path::PathBuf;
use std::thread::{self, ScopedJoinHandle};
use std::time::Instant;

use crate::prerequisites::{GO, JAVA, LIBRDKAFKA_TOOLS, NODE, Need};
use crate::process::{self, TaskError};
use crate::workspace::Workspace;
use crate::{java, javascript, programs, python};

/// The clients that the suite uses and this machine can run.
pub(crate) struct Kit {
    /// Python with pytest and the Python clients.
    pub(crate) python: PathBuf,
    /// The options of pytest that name the other clients, with their values.
    pub(crate) options: Options,
}

type Options = Vec<(&'static str, PathBuf)>;
type SetUp = fn(&Workspace, &[Need]) -> Result<Options, TaskError>;

impl Kit {
    /// Downloads and builds whatever is missing or outdated. The parts run side by side, because each waits
    /// for downloads.
    pub(crate) fn set_up(workspace: &Workspace, needs: &[Need]) -> Result<Self, TaskError> {
        let parts: [(&str, bool, SetUp); 7] = [
            ("the Java clients", JAVA.is_met(), set_up_java),
            ("the JavaScript clients", needs.contains(&Need::JsClients) && NODE.is_met(), set_up_javascript),
            ("the Go clients", needs.contains(&Need::GoClients) && GO.is_met(), set_up_go),
            (
                "the Rust clients",
                needs.contains(&Need::CompiledClients) && LIBRDKAFKA_TOOLS.is_met(),
                set_up_rust,
            ),
            ("the S3 server", needs.contains(&Need::S3) && GO.is_met(), set_up_s3),
            ("the program bench", needs.contains(&Need::Bench), set_up_bench),
            ("the previous release", needs.contains(&Need::PreviousRelease), set_up_previous_release),
        ];
        thread::scope(|scope| {
            let threads: Vec<_> = (parts.into_iter().filter(|(_, is_wanted, _)| *is_wanted))
                .map(|(name, _, set_up)| scope.spawn(move || timed(name, || set_up(workspace, needs))))
                .collect();
            let python = timed("the Python clients", || python::set_up(workspace))?;
            let options = threads.into_iter().map(joined).collect::<Result<Vec<_>, _>>()?.concat();
            Ok(Self { python, options })
        })
    }
}

/// Waits for a thread, and passes its panic on.
pub(crate) fn joined<T>(thread: ScopedJoinHandle<'_, T>) -> T {
    thread.join().unwrap_or_else(|panic| panic::resume_unwind(panic))
}

fn timed<T>(part: &str, set_up: impl FnOnce() -> Result<T, TaskError>) -> Result<T, TaskError> {
    println!("setting up {part}");
    let start = Instant::now();
    let made = set_up()?;
    println!("set up {part} in {} s", start.elapsed().as_secs());
    Ok(made)
}

fn set_up_java(workspace: &Workspace, needs: &[Need]) -> Result<Options, TaskError> {
    let mut options = vec![
        ("--java-class-path", java::set_up_clients(workspace)?.into()),
        ("--tools-class-path", java::set_up_tools(workspace)?.into()),
        // A Kafka broker runs wherever Kafka's tools run.
        ("--kafka-beside", workspace.this_program.clone()),
    ];
    if needs.contains(&Need::OldJavaClient) {
        options.push(("--old-java-class-path", java::set_up_old_client(workspace)?.into()));
    }
    Ok(options)
}

fn set_up_javascript(workspace: &Workspace, needs: &[Need]) -> Result<Options, TaskError> {
    let folder = javascript::set_up(workspace)?;
    if needs.contains(&Need::CompiledClients) {
        javascript::build_confluent_client(&folder)?;
    }
    Ok(vec![("--javascript", folder)])
}

fn set_up_go(workspace: &Workspace, needs: &[Need]) -> Result<Options, TaskError> {
    let mut packages = vec!["./franz-go", "./sarama", "./kafka-go", "./steady", "./busy"];
    if needs.contains(&Need::Containers) {
        packages.push("./testcontainers");
    }
    Ok(vec![("--go", programs::build_go(workspace, &packages)?)])
}

fn set_up_rust(workspace: &Workspace, _: &[Need]) -> Result<Options, TaskError> {
    Ok(vec![("--rust", programs::build_rust(workspace)?)])
}

fn set_up_bench(workspace: &Workspace, _: &[Need]) -> Result<Options, TaskError> {
    // Examples turn on the features of the tests, so cargo reuses the build of `cargo test`.
    process::run(workspace.cargo().args(["build", "--package", "bench", "--bins", "--examples"]))?;
    Ok(Vec::new())
}

fn set_up_s3(workspace: &Workspace, _: &[Need]) -> Result<Options, TaskError> {
    Ok(vec![("--store-server", programs::build_versitygw(workspace)?)])
}

fn set_up_previous_release(workspace: &Workspace, _: &[Need]) -> Result<Options, TaskError> {
    Ok(vec![("--previous-release", programs::build_previous_release(workspace)?)])
}
