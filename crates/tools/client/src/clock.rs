//! The time by which the tools judge, wait and give up.

use std::fmt;
use std::sync::{Arc, Mutex, PoisonError, mpsc};
use std::thread::JoinHandle;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use milepost_model::{Now, Timestamp};

use crate::stop::Stop;

/// The interval at which a real pause checks whether it must end.
const STOP_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// What a [`Clock`] reads. A simulation has its own, whose sleep advances the simulated world.
pub trait TimeSource: Send + Sync {
    /// Returns the time of day.
    fn now(&self) -> Timestamp;

    /// Returns a time that never goes back.
    fn instant(&self) -> Instant;

    /// Lets time pass. It may return early, and the clock then calls it again.
    fn sleep(&self, pause: Duration);

    /// Starts a thread that sleeps on this clock. A simulation must know it, to let no time pass while it
    /// works.
    fn spawn(&self, work: Box<dyn FnOnce() + Send>) -> JoinHandle<()> {
        std::thread::spawn(work)
    }

    /// Whether a simulation decides which thread runs.
    fn is_simulated(&self) -> bool {
        false
    }
}

struct RealTime;

impl TimeSource for RealTime {
    /// A clock before 1970 is taken for 1970.
    fn now(&self) -> Timestamp {
        let since_1970 = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Timestamp(i64::try_from(since_1970.as_millis()).unwrap_or(i64::MAX))
    }

    fn instant(&self) -> Instant {
        Instant::now()
    }

    fn sleep(&self, pause: Duration) {
        std::thread::sleep(pause.min(STOP_CHECK_INTERVAL));
    }
}

/// A time that stands still, except during pauses, which end at once.
struct PausedTime {
    start: Timestamp,
    origin: Instant,
    paused: Mutex<Duration>,
}

impl PausedTime {
    fn paused(&self) -> Duration {
        *self.paused.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl TimeSource for PausedTime {
    fn now(&self) -> Timestamp {
        self.start.plus_ms(i64::try_from(self.paused().as_millis()).unwrap_or(i64::MAX))
    }

    fn instant(&self) -> Instant {
        self.origin + self.paused()
    }

    fn sleep(&self, pause: Duration) {
        *self.paused.lock().unwrap_or_else(PoisonError::into_inner) += pause;
    }
}

/// Tells the time, and waits. The default is the clock of the system.
#[derive(Clone)]
pub struct Clock(Arc<dyn TimeSource>);

impl Default for Clock {
    fn default() -> Self {
        Self(Arc::new(RealTime))
    }
}

impl fmt::Debug for Clock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Clock")
    }
}

impl Clock {
    /// Makes a clock that reads this source.
    #[must_use]
    pub fn new(source: Arc<dyn TimeSource>) -> Self {
        Self(source)
    }

    /// Makes a clock for tests, which only its pauses advance. They take no real time.
    #[must_use]
    pub fn advanced_by_pauses(start: Timestamp) -> Self {
        Self::new(Arc::new(PausedTime { start, origin: Instant::now(), paused: Mutex::default() }))
    }

    /// Returns the time of day.
    #[must_use]
    pub fn now(&self) -> Timestamp {
        self.0.now()
    }

    /// Returns a time that never goes back. Measure from it with [`Clock::since`], and not with `elapsed`.
    #[must_use]
    pub fn instant(&self) -> Instant {
        self.0.instant()
    }

    /// Returns the time that has passed since an instant of this clock.
    #[must_use]
    pub fn since(&self, earlier: Instant) -> Duration {
        self.instant().saturating_duration_since(earlier)
    }

    /// Returns both times as a value for code without a clock. The monotonic one counts from `origin`.
    #[must_use]
    pub fn now_from(&self, origin: Instant) -> Now {
        let elapsed_us = u64::try_from(self.since(origin).as_micros()).unwrap_or(u64::MAX);
        Now { monotonic: milepost_model::Instant(elapsed_us), wall: self.now() }
    }

    /// Starts a thread that pauses on this clock.
    pub(crate) fn spawn(&self, work: impl FnOnce() + Send + 'static) -> JoinHandle<()> {
        self.0.spawn(Box::new(work))
    }

    /// Does work that nothing can interrupt on another thread. Returns `None` if it takes longer than
    /// `timeout`, and then leaves it running.
    pub fn run_within<T: Send + 'static>(
        &self,
        timeout: Duration,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        // Work takes no simulated time.
        if self.is_simulated() {
            return Some(work());
        }
        let (sender, receiver) = mpsc::channel();
        // Sending fails only if the caller has stopped waiting.
        std::thread::spawn(move || drop(sender.send(work())));
        receiver.recv_timeout(timeout).ok()
    }

    pub(crate) fn is_simulated(&self) -> bool {
        self.0.is_simulated()
    }

    /// Sleeps for this long. Returns false if the stop comes first.
    pub fn pause(&self, pause: Duration, stop: &Stop) -> bool {
        self.pause_until(self.instant() + pause, stop)
    }

    /// Sleeps until an instant. Returns false if the stop comes first.
    pub fn pause_until(&self, until: Instant, stop: &Stop) -> bool {
        while !stop.is_set() {
            let left = until.saturating_duration_since(self.instant());
            if left.is_zero() {
                return true;
            }
            self.0.sleep(left);
        }
        false
    }
}
