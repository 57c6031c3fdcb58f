//! The loop of the screen: handles keys and answers, draws frames and requests refreshes.

use std::time::{Duration, Instant};

use crossterm::event::Event as Input;
use milepost_client::Stop;
use milepost_ops::watcher::Watcher;

use super::draw::draw;
use super::refresher::Refresher;
use super::state::{Effect, Event, LagFilter, State};
use super::terminal::Screen;
use super::{Watch, keys};
use crate::failure::Failure;
use crate::palette::Palette;

/// How long to wait for a key before handling other events.
const WAIT: Duration = Duration::from_millis(50);
/// The most keys that are handled before the screen is drawn again.
const INPUTS_AT_ONCE_MAX: usize = 256;
/// How often the screen is drawn without events, because it shows the age of its values.
const AGEING: Duration = Duration::from_secs(1);

/// Watches until the user quits.
pub(super) fn run(watch: &Watch, watcher: Watcher, brokers: String) -> Result<(), Failure> {
    let stop = watcher.session().stop.clone();
    let lag_filter = if watch.only_with_lag { LagFilter::Behind } else { LagFilter::All };
    let mut screen = Screen::open()?;
    let begin = Instant::now();
    let mut watching = Watching {
        state: State::new(brokers, lag_filter, watch.interval),
        refresher: Refresher::start(watcher),
        stop: stop.clone(),
        begin,
        is_changed: true,
        is_suspended: false,
        is_over: false,
    };
    let outcome = watching.run(&mut screen);
    // The thread may be in the middle of a refresh; do not wait for it.
    stop.set();
    outcome
}

struct Watching {
    state: State,
    refresher: Refresher,
    stop: Stop,
    begin: Instant,
    /// Whether the state has changed since the screen was drawn.
    is_changed: bool,
    is_suspended: bool,
    is_over: bool,
}

impl Watching {
    fn run(&mut self, screen: &mut Screen) -> Result<(), Failure> {
        let (width, height) = screen.size()?;
        self.on(Event::Resized { width, height });
        let palette = Palette::for_stdout();
        let mut drawn_at = Duration::ZERO;
        loop {
            while let Some(update) = self.refresher.update()? {
                self.on(Event::Update(update));
            }
            self.on(Event::Tick);
            // A signal is the normal end.
            if self.is_over || self.stop.is_set() {
                return Ok(());
            }
            if std::mem::take(&mut self.is_suspended) {
                screen.suspend()?;
                self.is_changed = true;
            }
            let now = self.begin.elapsed();
            if std::mem::take(&mut self.is_changed) || now.saturating_sub(drawn_at) >= AGEING {
                screen.draw(|frame| draw(frame, &self.state, palette))?;
                drawn_at = now;
            }

            // The loop waits only for the first input, and then takes those that have arrived already.
            let mut within = WAIT;
            for _ in 0..INPUTS_AT_ONCE_MAX {
                let Some(input) = Screen::event(within)? else { break };
                self.input(&input);
                within = Duration::ZERO;
            }
        }
    }

    fn input(&mut self, input: &Input) {
        match input {
            Input::Key(key) => {
                if let Some(press) = keys::press(*key) {
                    self.on(Event::Press(press));
                }
            }
            Input::Resize(width, height) => self.on(Event::Resized { width: *width, height: *height }),
            _ => {}
        }
    }

    fn on(&mut self, event: Event) {
        if !matches!(event, Event::Tick) {
            self.is_changed = true;
        }
        match self.state.on(self.begin.elapsed(), event) {
            Some(Effect::Refresh) => self.refresher.ask(),
            Some(Effect::Suspend) => self.is_suspended = true,
            Some(Effect::Quit) => self.is_over = true,
            None => {}
        }
    }
}
