//! Opens the connections of a load in the background. Each has a thread meanwhile, so a server gets all
//! handshakes at once, as from real clients.

use std::sync::{Arc, mpsc};
use std::thread;

use mio::{Poll, Token, Waker};

use super::Socket;
use crate::error::BenchError;

/// Finds the server and connects to it. An error ends the run, so the function repeats its own attempts.
pub(crate) type Dial = Arc<dyn Fn() -> Result<Socket, BenchError> + Send + Sync>;

/// The index of a connection, and its socket.
type Dialed = (usize, Result<Socket, BenchError>);

pub(super) struct Dialer {
    dial: Dial,
    waker: Arc<Waker>,
    /// The channel holds at most one entry for each connection.
    sender: mpsc::Sender<Dialed>,
    dialed: mpsc::Receiver<Dialed>,
}

impl Dialer {
    /// The token of the event that announces opened connections.
    pub(super) const TOKEN: Token = Token(usize::MAX);

    pub(super) fn new(poll: &Poll, dial: Dial) -> Result<Self, BenchError> {
        let waker = Waker::new(poll.registry(), Self::TOKEN).map_err(BenchError::Poll)?;
        let (sender, dialed) = mpsc::channel();
        Ok(Self { dial, waker: Arc::new(waker), sender, dialed })
    }

    pub(super) fn start(&self, index: usize) -> Result<(), BenchError> {
        let dial = Arc::clone(&self.dial);
        let waker = Arc::clone(&self.waker);
        let sender = self.sender.clone();
        let open = move || {
            // Sending fails only after the load has ended.
            if sender.send((index, dial())).is_ok() {
                waker.wake().expect("the load still polls");
            }
        };
        let started = thread::Builder::new().spawn(open);
        started.map(drop).map_err(|source| BenchError::Run { program: "a thread".to_owned(), source })
    }

    pub(super) fn take_dialed(&self) -> Option<Dialed> {
        self.dialed.try_recv().ok()
    }
}
