//! Lets the threads of the tools take turns, so that a seed always plays the same way.
//!
//! Only one of these threads runs at a time, and the clock stands still meanwhile. Its turn ends when it
//! sleeps, ends, or waits for an answer that the node cannot give yet.

use std::io::{PipeReader, PipeWriter, Read, Write};
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::mpsc::{self, Receiver, Sender};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use milepost_client::{Clock, TimeSource};
use milepost_model::Timestamp;

use crate::time::Time;

/// A shorter sleep lasts this long, which saves most turns of the loops that wait for something.
const SLEEP_MS_MIN: i64 = 500;
/// The stack of a program's main thread. The parser of the command line needs much of it.
const STACK_BYTES: usize = 8 << 20;

struct Sleeper {
    due_ms: i64,
    wake: Sender<()>,
}

pub(crate) struct Scheduler {
    time: Time,
    start: Instant,
    /// The first to wake comes first.
    sleepers: Mutex<Vec<Sleeper>>,
    /// A thread ends its turn with a byte in this pipe, which the world can wait for along with its sockets.
    turn_reader: PipeReader,
    turn_writer: PipeWriter,
}

/// Ends the last turn of a thread, also if the thread panics.
struct LastTurn(Arc<Scheduler>);

impl Drop for LastTurn {
    fn drop(&mut self) {
        self.0.end_turn();
    }
}

impl Scheduler {
    pub(crate) fn new(time: Time) -> Arc<Self> {
        let (turn_reader, turn_writer) = std::io::pipe().expect("the system has a free pipe");
        Arc::new(Self { time, start: Instant::now(), sleepers: Mutex::default(), turn_reader, turn_writer })
    }

    /// The clock for one run of milepost. A live move waits for `confirmation_ms` between its plan and its
    /// pause, as it does while a person reads the plan.
    pub(crate) fn clock(self: &Arc<Self>, confirmation_ms: i64) -> Clock {
        Clock::new(Arc::new(VirtualClock { scheduler: Arc::clone(self), confirmation_ms }))
    }

    /// Starts a thread, whose first turn comes a millisecond later.
    pub(crate) fn spawn(self: &Arc<Self>, work: impl FnOnce() + Send + 'static) -> JoinHandle<()> {
        let turn = self.enqueue(self.time.now_ms() + 1);
        let last_turn = LastTurn(Arc::clone(self));
        let run = move || {
            wait_for(&turn);
            work();
            drop(last_turn);
        };
        thread::Builder::new().stack_size(STACK_BYTES).spawn(run).expect("the system has a free thread")
    }

    pub(crate) fn sleep_until(&self, due_ms: i64) {
        let turn = self.enqueue(due_ms);
        self.end_turn();
        wait_for(&turn);
    }

    /// Gives the turn to the next thread that is due before this time. Returns whether there is one.
    pub(crate) fn wake_next(&self, before_ms: i64) -> bool {
        let mut sleepers = self.sleepers();
        if sleepers.first().is_none_or(|next| next.due_ms >= before_ms) {
            return false;
        }
        let next = sleepers.remove(0);
        self.time.advance_to(next.due_ms);
        next.wake.send(()).expect("the thread waits for its turn");
        true
    }

    /// Becomes readable when the running thread has ended its turn.
    pub(crate) fn turn_signal(&self) -> BorrowedFd<'_> {
        self.turn_reader.as_fd()
    }

    pub(crate) fn clear_turn_signal(&self) {
        (&self.turn_reader).read_exact(&mut [0]).expect("the pipe is open");
    }

    /// Makes all sleeping threads unwind.
    pub(crate) fn end_threads(&self) {
        self.sleepers().clear();
    }

    fn enqueue(&self, due_ms: i64) -> Receiver<()> {
        let (wake, turn) = mpsc::channel();
        let mut sleepers = self.sleepers();
        let index = sleepers.partition_point(|sleeper| sleeper.due_ms <= due_ms);
        sleepers.insert(index, Sleeper { due_ms, wake });
        turn
    }

    fn end_turn(&self) {
        (&self.turn_writer).write_all(&[0]).expect("the pipe is open");
    }

    fn sleepers(&self) -> MutexGuard<'_, Vec<Sleeper>> {
        self.sleepers.lock().expect("no thread panics with this lock")
    }
}

fn wait_for(turn: &Receiver<()>) {
    if turn.recv().is_err() {
        // Unlike a panic, this prints nothing.
        std::panic::resume_unwind(Box::new("the seed has ended"));
    }
}

struct VirtualClock {
    scheduler: Arc<Scheduler>,
    confirmation_ms: i64,
}

impl TimeSource for VirtualClock {
    fn now(&self) -> Timestamp {
        self.scheduler.time.now().wall
    }

    fn instant(&self) -> Instant {
        self.scheduler.start + Duration::from_millis(self.scheduler.time.now_ms().unsigned_abs())
    }

    fn sleep(&self, pause: Duration) {
        let pause_ms = (pause.as_millis() as i64).max(SLEEP_MS_MIN);
        self.scheduler.sleep_until(self.scheduler.time.now_ms() + pause_ms);
    }

    fn spawn(&self, work: Box<dyn FnOnce() + Send>) -> JoinHandle<()> {
        // A command starts a thread only to pause a group, which is its first act after the confirmation.
        self.scheduler.sleep_until(self.scheduler.time.now_ms() + self.confirmation_ms);
        self.scheduler.spawn(work)
    }

    fn is_simulated(&self) -> bool {
        true
    }
}
