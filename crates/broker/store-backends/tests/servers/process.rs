//! Programs that run for the time of the tests.

use std::env;
use std::fmt;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::{Duration, Instant};

use milepost_shared_store::{Key, Request, ask};
use milepost_store_backends::RemoteStore;

/// Every wait for a server ends after this time.
const TIMEOUT: Duration = Duration::from_secs(120);

/// A program that this machine does not have.
#[derive(Clone, Copy)]
pub(crate) struct Missing(pub(crate) &'static str);

impl fmt::Display for Missing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} not found: see cargo xtask test clusters", self.0)
    }
}

/// Ends with this value.
pub(crate) struct Running(Child);

impl Running {
    pub(crate) fn start(command: &mut Command) -> Self {
        Self(command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap())
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // It may have ended by itself.
        let _ = self.0.kill();
        self.0.wait().unwrap();
    }
}

/// The program in one of these folders, or in those of `PATH`.
pub(crate) fn find(program: &str, folders: Vec<PathBuf>) -> Option<PathBuf> {
    let path = env::var_os("PATH").unwrap_or_default();
    folders
        .into_iter()
        .chain(env::split_paths(&path))
        .map(|folder| folder.join(program))
        .find(|path| path.is_file())
}

/// A port that nobody uses. Linux gives those from 32,768 on to clients.
pub(crate) fn free_port() -> u16 {
    static TAKEN: AtomicU16 = AtomicU16::new(0);
    let first = 20_000 + (std::process::id() % 10_000) as u16;
    loop {
        let port = first + TAKEN.fetch_add(1, Ordering::Relaxed);
        if TcpListener::bind(SocketAddr::from((Ipv4Addr::LOCALHOST, port))).is_ok() {
            return port;
        }
    }
}

/// Waits until a server that just started answers.
pub(crate) fn wait_until_ready(store: &RemoteStore) {
    let begin = Instant::now();
    let mut user = store.connect();
    let request = Request::Get { key: Key::new("ready").unwrap(), part: None };
    while let Err(failure) = ask(&mut *user, request.clone()) {
        assert!(begin.elapsed() < TIMEOUT, "the server does not start: {failure}");
        user.wait(Duration::from_millis(50));
    }
}
