//! Replaces the connections of a load. All that are missing share one search for the server, and then open
//! together, so the server gets all handshakes at once, as from real clients.

use std::net::SocketAddr;
use std::sync::{Arc, mpsc};
use std::thread;

use mio::{Poll, Token, Waker};

use crate::error::BenchError;
use crate::scram::ScramUser;

/// Finds the server. An error ends the run, so the function repeats its own attempts.
pub(crate) type Locate = Box<dyn Fn() -> Result<SocketAddr, BenchError> + Send>;

pub(super) struct Dialer {
    /// With a user, connections use TLS and SCRAM.
    pub(super) user: Option<Arc<ScramUser>>,
    /// The connections that wait for the search. One is under way unless this is empty.
    missing: Vec<usize>,
    /// Each channel holds at most one entry.
    searches: mpsc::Sender<()>,
    found: mpsc::Receiver<Result<SocketAddr, BenchError>>,
}

impl Dialer {
    /// The token of the event that announces the end of a search.
    pub(super) const TOKEN: Token = Token(usize::MAX);

    pub(super) fn new(poll: &Poll, locate: Locate, user: Option<ScramUser>) -> Result<Self, BenchError> {
        let waker = Waker::new(poll.registry(), Self::TOKEN).map_err(BenchError::Poll)?;
        let (searches, wanted) = mpsc::channel();
        let (report, found) = mpsc::channel();
        let search = move || {
            // Both channels close when the load has ended.
            while wanted.recv().is_ok() && report.send(locate()).is_ok() {
                waker.wake().expect("the load still polls");
            }
        };
        let started = thread::Builder::new().spawn(search);
        started.map_err(|source| BenchError::Run { program: "a thread".to_owned(), source })?;
        Ok(Self { user: user.map(Arc::new), missing: Vec::new(), searches, found })
    }

    pub(super) fn add_missing(&mut self, index: usize) {
        if self.missing.is_empty() {
            self.searches.send(()).expect("the thread runs as long as the dialer exists");
        }
        self.missing.push(index);
    }

    /// The server, and the connections to open. `None` while the search is under way.
    pub(super) fn take_found(&mut self) -> Result<Option<(SocketAddr, Vec<usize>)>, BenchError> {
        let Ok(found) = self.found.try_recv() else { return Ok(None) };
        Ok(Some((found?, std::mem::take(&mut self.missing))))
    }
}
