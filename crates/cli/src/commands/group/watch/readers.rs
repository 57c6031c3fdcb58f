//! The live view of readers with addresses: a table that a thread refreshes, or a JSON object for each refresh.

use std::sync::Arc;
use std::sync::mpsc::{self, TryRecvError};
use std::time::{Duration, Instant};

use crossterm::event::Event;
use milepost_kafka_admin::time::write_time;
use milepost_ops::monitor::{CatchUp, Monitor, ReaderStatus};
use milepost_ops::pipeline::{Pipeline, Poll, Poller};
use milepost_ops::select::Lanes;
use milepost_ops::{Error, clock};
use milepost_positions::{Effort, Reader};
use ratatui::text::Line;
use ratatui::widgets::Paragraph;

use super::keys::{Press, press};
use super::terminal::Screen;
use super::{Watch, figures, lines};
use crate::cluster_flags::Format;
use crate::commands::group::readers::show::{self, Shown};
use crate::commands::group::words;
use crate::documents::positions::{self as documents, Readers};
use crate::failure::Failure;
use crate::table::{Cell, Column, Surface};
use crate::visible::visible;
use crate::{output, report};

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
    let (mut monitor, mut done) = (Monitor::default(), 0);
    loop {
        let next = Instant::now() + watch.interval;
        let mut poll = match poller.poll(Effort::Routine) {
            Err(Error::Stopped) => return lines::stopped(watch),
            poll => poll?,
        };
        shown.select(&mut poll);
        let poll = Arc::new(poll);
        let readers = poll.readers().zip(monitor.observe_addresses(pipeline, &poll, &watch.topics)).map(
            |((system, reader), status)| {
                let mut reader = documents::Reader::new(system, reader);
                reader.status.0 = Some((&status).into());
                reader
            },
        );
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
    let (own, filter, topics, only_with_lag) =
        (pipeline.clone(), shown.filter.clone(), watch.topics.clone(), shown.only_with_lag);
    let mut monitor = Monitor::default();
    let refresh = move || loop {
        let next = Instant::now() + interval;
        let observed = poller.poll(Effort::Routine).map(|mut poll| {
            Shown { filter: &filter, lanes: Lanes { names: &[], topics: &topics }, only_with_lag }
                .select(&mut poll);
            let poll = Arc::new(poll);
            (monitor.observe_addresses(&own, &poll, &topics), poll)
        });
        if sender.send(observed).is_err() || !clock::pause_until(next, &stop) {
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
            Ok(observed) => observed.map(|(statuses, poll)| view.take(&poll, statuses))?,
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
}

impl View {
    fn take(&mut self, poll: &Poll, statuses: Vec<ReaderStatus>) {
        let rows: Vec<_> = poll.readers().map(|(_, reader)| reader).zip(statuses).collect();
        let columns: [Column<(&Reader, ReaderStatus)>; 7] = [
            Column::new("READER", |(reader, _)| reader.address.to_string().into()),
            Column::new("STATE", |(reader, _)| show::state(reader)),
            Column::new("LAG", |(reader, _)| show::lag(&reader.lag())),
            Column::new("CATCH-UP", |(_, status)| catch_up(status.catch_up).into()),
            Column::if_any(
                "RETENTION",
                |(_, status)| status.near_loss_ms().is_some(),
                |(_, status)| Cell::or_dash(status.near_loss_ms().map(figures::loss)),
            ),
            Column::new("STATUS", |(reader, _)| show::worst_status(reader)),
            Column::new("POSITION", |(reader, _)| show::position(reader)),
        ];
        let table = report::table(&columns, &rows, Surface::PLAIN);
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

fn catch_up(catch_up: CatchUp) -> String {
    match catch_up {
        CatchUp::Unknown(_) => "-".to_owned(),
        CatchUp::Even => "caught up".to_owned(),
        CatchUp::KeepsUp => "keeps up".to_owned(),
        CatchUp::After(ms) => words::duration(ms.max(1000)),
        CatchUp::Never => "never at this rate".to_owned(),
    }
}
