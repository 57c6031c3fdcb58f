//! When to refresh, and how the last refreshes went.

use std::time::Duration;

use milepost_kafka_admin::Reason;
use milepost_ops::monitor::Ended;

use crate::commands::group::words;
use crate::palette::Tone;
use crate::table::Cell;

/// How long an answer may take before the screen says that there is none.
const SILENCE: Duration = Duration::from_secs(3);

/// The refreshes. There is never more than one under way.
#[derive(Debug)]
pub(super) struct Refreshes {
    interval: Duration,
    /// When the current refresh began.
    began: Option<Duration>,
    /// When the next refresh is due.
    next: Duration,
    /// When the last successful refresh ended, and how long it took.
    last: Option<(Duration, Duration)>,
    /// The error of the last refresh.
    wrong: Option<Reason>,
    pub(super) paused: bool,
}

impl Refreshes {
    pub(super) fn every(interval: Duration) -> Self {
        Self { interval, began: None, next: Duration::ZERO, last: None, wrong: None, paused: false }
    }

    /// Whether a refresh has succeeded.
    pub(super) fn have_shown(&self) -> bool {
        self.last.is_some()
    }

    /// Begins a refresh if one is due.
    pub(super) fn is_due(&mut self, now: Duration) -> bool {
        !self.paused && now >= self.next && self.begin(now)
    }

    /// Begins a refresh. Returns false if one is under way.
    pub(super) fn begin(&mut self, now: Duration) -> bool {
        if self.began.is_some() {
            return false;
        }
        self.began = Some(now);
        self.next = now + self.interval;
        true
    }

    pub(super) fn end(&mut self, now: Duration, ended: Result<&Ended, &Reason>) {
        let began = self.began.take().unwrap_or(now);
        match ended {
            Ok(ended) => {
                self.last = Some((now, now.saturating_sub(began)));
                self.wrong = ended.errors.first().cloned();
            }
            Err(reason) => {
                self.wrong = Some(reason.clone());
                self.next = now + self.interval;
            }
        }
    }

    /// The line that shows the age of the values, and errors.
    pub(super) fn status(&self, now: Duration) -> Cell {
        let age = match self.last {
            Some((ended, _)) => format!("values are {} old", span(now.saturating_sub(ended))),
            None => "no values yet".to_owned(),
        };
        if let Some(reason) = &self.wrong {
            return Cell::toned(format!("{age}: {reason}"), Tone::Bad);
        }
        let silence = self.began.map(|began| now.saturating_sub(began)).filter(|silence| *silence >= SILENCE);
        if let Some(silence) = silence {
            return Cell::toned(format!("{age}: no answer for {}", span(silence)), Tone::Warning);
        }
        if self.paused {
            return Cell::toned(format!("paused; {age}"), Tone::Warning);
        }
        match self.last {
            Some((_, took)) => format!("refreshed in {}", span(took)).into(),
            None => "loading …".into(),
        }
    }

    /// The interval, for the title.
    pub(super) fn words(&self) -> String {
        if self.paused { "paused".to_owned() } else { format!("every {}", span(self.interval)) }
    }
}

fn span(span: Duration) -> String {
    words::duration(i64::try_from(span.as_millis()).unwrap_or(i64::MAX))
}
