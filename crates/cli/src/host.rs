//! What a command gets from outside: arguments, environment, streams and time. They are those of the process,
//! unless a simulation runs the command on its thread.

use std::cell::RefCell;
use std::ffi::OsString;
use std::io::{self, IsTerminal, Read, Write};
use std::sync::{Arc, Mutex, PoisonError};

use milepost_client::Clock;
use milepost_model::{Planted, Timestamp};
use milepost_ops::PlantedBug;
use milepost_ops::environment::Environment;

/// The surroundings that replace those of the process. They have no terminal and no signals.
#[derive(Clone, Default)]
pub struct Host {
    /// The environment variables.
    pub environment: Environment,
    /// Standard input.
    pub input: Vec<u8>,
    /// Standard output.
    pub output: Arc<Mutex<Vec<u8>>>,
    /// Standard error.
    pub errors: Arc<Mutex<Vec<u8>>>,
    /// The clock of all judgements and waits.
    pub clock: Clock,
    /// The bug that the simulation has planted.
    pub planted: Planted<PlantedBug>,
}

/// A command line that runs in a [`Host`].
pub(crate) struct Invocation {
    pub(crate) arguments: Vec<String>,
    pub(crate) host: Host,
}

thread_local! {
    static CURRENT: RefCell<Option<Arc<Invocation>>> = const { RefCell::new(None) };
}

/// Runs `work` as a part of this invocation. Calls can nest, because a sleep advances a whole simulation.
pub(crate) fn within<T>(invocation: Option<Arc<Invocation>>, work: impl FnOnce() -> T) -> T {
    let outer = CURRENT.replace(invocation);
    let result = work();
    CURRENT.set(outer);
    result
}

pub(crate) fn current() -> Option<Arc<Invocation>> {
    CURRENT.with_borrow(Clone::clone)
}

pub(crate) fn arguments() -> Vec<OsString> {
    match current() {
        Some(invocation) => invocation.arguments.iter().map(OsString::from).collect(),
        None => std::env::args_os().collect(),
    }
}

pub(crate) fn environment() -> Environment {
    match current() {
        Some(invocation) => invocation.host.environment.clone(),
        None => std::env::vars_os().collect(),
    }
}

pub(crate) fn clock() -> Clock {
    current().map(|invocation| invocation.host.clock.clone()).unwrap_or_default()
}

pub(crate) fn planted() -> Planted<PlantedBug> {
    current().map(|invocation| invocation.host.planted).unwrap_or_default()
}

pub(crate) fn now() -> Timestamp {
    clock().now()
}

pub(crate) fn is_terminal(stream: &impl IsTerminal) -> bool {
    current().is_none() && stream.is_terminal()
}

pub(crate) fn stdin() -> Box<dyn Read + Send> {
    match current() {
        Some(invocation) => Box::new(io::Cursor::new(invocation.host.input.clone())),
        None => Box::new(io::stdin()),
    }
}

pub(crate) fn stdout() -> Box<dyn Write + Send> {
    match current() {
        Some(invocation) => Box::new(Captured(Arc::clone(&invocation.host.output))),
        None => Box::new(io::stdout()),
    }
}

pub(crate) fn stderr() -> Box<dyn Write + Send> {
    match current() {
        Some(invocation) => Box::new(Captured(Arc::clone(&invocation.host.errors))),
        None => Box::new(io::stderr()),
    }
}

struct Captured(Arc<Mutex<Vec<u8>>>);

impl Write for Captured {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
