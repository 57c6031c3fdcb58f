//! The live view of readers with addresses: a table that a thread refreshes, or a JSON object for each refresh.

use std::collections::{BTreeMap, VecDeque};
use std::sync::mpsc::{self, TryRecvError};
use std::time::{Duration, Instant};

use crossterm::event::Event;
use milepost_kafka_admin::time::write_time;
use milepost_ops::pipeline::{Pipeline, Poll, Poller};
use milepost_ops::{Error, clock};
use milepost_positions::{Address, Effort, Measure, Reader, Unit};
use ratatui::text::Line;
use ratatui::widgets::Paragraph;

use super::keys::{Press, press};
use super::terminal::Screen;
use super::{Watch, lines};
use crate::cluster_flags::Format;
use crate::commands::group::readers::show::{self, Shown};
use crate::documents::positions::{self as documents, Readers};
use crate::failure::Failure;
use crate::palette::Palette;
use crate::table::Column;
use crate::visible::visible;
use crate::{output, report};

/// The time over which the trend of a lag is measured.
const TREND_MS: i64 = 30_000;
const KEY_TIMEOUT: Duration = Duration::from_millis(100);
/// The lines for errors below the table.
const ERRORS_SHOWN_MAX: usize = 3;

pub(super) fn run(watch: &Watch, pipeline: &Pipeline, shown: Shown<'_>) -> Result<(), Failure> {
    let poller = Poller::new(pipeline)?;
    match watch.format {
        Format::Json => print_lines(watch, pipeline, poller, shown),
        Format::Text => show_screen(watch, pipeline, poller, shown),
    }
}

fn print_lines(
    watch: &Watch,
    pipeline: &Pipeline,
    mut poller: Poller,
    shown: Shown<'_>,
) -> Result<(), Failure> {
    let mut done = 0;
    loop {
        let next = Instant::now() + watch.interval;
        let mut poll = match poller.poll(Effort::Routine) {
            Err(Error::Stopped) => return lines::stopped(watch),
            poll => poll?,
        };
        shown.select(&mut poll);
        let readers = poll.readers().map(|(system, reader)| documents::Reader::new(system, reader));
        output::print_line(&Readers::new(&poll, readers.collect()))?;
        done += 1;
        if watch.count.is_some_and(|count| done >= count) {
            return Failure::of_all(poll.errors());
        }
        if !lines::wait(next, &pipeline.session.stop)? {
            return lines::stopped(watch);
        }
    }
}

fn show_screen(
    watch: &Watch,
    pipeline: &Pipeline,
    mut poller: Poller,
    shown: Shown<'_>,
) -> Result<(), Failure> {
    let (sender, polls) = mpsc::sync_channel(1);
    let (interval, stop) = (watch.interval, pipeline.session.stop.clone());
    let refresh = move || loop {
        let next = Instant::now() + interval;
        if sender.send(poller.poll(Effort::Routine)).is_err() || !clock::pause_until(next, &stop) {
            return;
        }
    };
    std::thread::Builder::new()
        .name("refresher".to_owned())
        .spawn(refresh)
        .map_err(|error| Failure::Failed(format!("cannot start a thread: {error}")))?;
    let (mut screen, mut view, mut first) = (Screen::open()?, View::default(), 0_usize);
    while !pipeline.session.stop.is_set() {
        match polls.try_recv() {
            Ok(Err(Error::Stopped)) | Err(TryRecvError::Disconnected) => break,
            Ok(poll) => {
                let mut poll = poll?;
                shown.select(&mut poll);
                view.take(&poll);
            }
            Err(TryRecvError::Empty) => {}
        }
        let page = usize::from(screen.size()?.1).saturating_sub(2 + view.errors.len());
        first = first.min(view.rows.len().saturating_sub(page));
        screen.draw(|frame| frame.render_widget(Paragraph::new(view.lines(first, page)), frame.area()))?;
        let key = if let Some(Event::Key(key)) = Screen::event(KEY_TIMEOUT)? { press(key) } else { None };
        match key {
            Some(Press::Char('q') | Press::Interrupt | Press::Escape) => break,
            Some(Press::Suspend) => screen.suspend()?,
            Some(Press::Up | Press::Char('k')) => first = first.saturating_sub(1),
            Some(Press::Down | Press::Char('j')) => first += 1,
            Some(Press::PageUp) => first = first.saturating_sub(page),
            Some(Press::PageDown) => first += page,
            Some(Press::Home) => first = 0,
            Some(Press::End) => first = view.rows.len(),
            _ => {}
        }
    }
    Ok(())
}

/// What the screen shows.
#[derive(Default)]
struct View {
    heading: String,
    rows: Vec<String>,
    errors: Vec<String>,
    time: Option<String>,
    /// The recent lags of each reader, with their times in milliseconds.
    lags: BTreeMap<Address, VecDeque<(i64, Measure)>>,
}

impl View {
    fn take(&mut self, poll: &Poll) {
        let mut before = std::mem::take(&mut self.lags);
        let mut rows: Vec<(&Reader, String)> = Vec::new();
        for (_, reader) in poll.readers() {
            let mut lags = before.remove(&reader.address).unwrap_or_default();
            match reader.lag().first() {
                Some(lag) => lags.push_back((poll.time.0, *lag)),
                None => lags.clear(),
            }
            while lags.len() > 2 && lags[0].0 < poll.time.0 - TREND_MS {
                lags.pop_front();
            }
            rows.push((reader, catch_up(&lags)));
            self.lags.insert(reader.address.clone(), lags);
        }
        let columns: [Column<(&Reader, String)>; 6] = [
            Column::new("READER", |(reader, _)| reader.address.to_string().into()),
            Column::new("STATE", |(reader, _)| show::state(reader)),
            Column::new("LAG", |(reader, _)| show::lag(&reader.lag())),
            Column::new("CATCH-UP", |(_, words)| words.as_str().into()),
            Column::new("STATUS", |(reader, _)| show::worst_status(reader)),
            Column::new("POSITION", |(reader, _)| show::position(reader)),
        ];
        let table = report::table(&columns, &rows, Palette::Plain);
        let mut lines = table.lines().map(str::to_owned);
        (self.heading, self.rows) = (lines.next().unwrap_or_default(), lines.collect());
        self.errors = poll
            .errors()
            .iter()
            .take(ERRORS_SHOWN_MAX)
            .map(|problem| visible(&problem.message).into_owned())
            .collect();
        self.time = Some(write_time(poll.time));
    }

    fn lines(&self, first: usize, page: usize) -> Vec<Line<'_>> {
        use ratatui::style::Stylize as _;
        let rows = self.rows.iter().skip(first).map(String::as_str).chain(std::iter::repeat("")).take(page);
        let state = self.time.as_ref().map_or("reading".to_owned(), |time| {
            format!("{} at {time}", milepost_kafka_admin::counted(self.rows.len(), "reader"))
        });
        let below = rows.chain(self.errors.iter().map(String::as_str)).map(Line::from);
        [Line::from(self.heading.as_str()).bold()]
            .into_iter()
            .chain(below)
            .chain([Line::from(format!("{state}   ↑↓ scroll   q quit"))])
            .collect()
    }
}

/// When the lag will be 0, by its own trend in its own unit.
fn catch_up(lags: &VecDeque<(i64, Measure)>) -> String {
    match (lags.front(), lags.back()) {
        (_, Some((_, now))) if now.amount == 0 && now.quality == milepost_positions::Quality::Exact => {
            "caught up".to_owned()
        }
        (Some((then_ms, then)), Some((now_ms, now))) if now_ms > then_ms && then.unit == now.unit => {
            match now
                .amount
                .saturating_mul(now_ms.abs_diff(*then_ms))
                .checked_div(then.amount.saturating_sub(now.amount))
            {
                Some(ms) => Measure::exact(ms, Unit::Milliseconds).to_string(),
                None => "never at this rate".to_owned(),
            }
        }
        _ => "-".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_to_catch_up_follows_from_the_lag_alone() {
        let of = |lags: &[(i64, u64)]| {
            catch_up(&lags.iter().map(|(ms, lag)| (*ms, Measure::exact(*lag, Unit::Entries))).collect())
        };
        assert_eq!([of(&[]), of(&[(0, 5)]), of(&[(0, 0)])], ["-", "-", "caught up"]);
        assert_eq!(of(&[(0, 100), (10_000, 80)]), "40.0 s");
        assert_eq!(of(&[(0, 80), (10_000, 80)]), "never at this rate");
    }
}
