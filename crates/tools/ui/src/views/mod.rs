//! The templates. They escape all text, and use neither inline scripts nor inline styles, which the content security policy forbids.

mod band;
mod chart;
pub(crate) mod findings;
pub(crate) mod lanes;
pub(crate) mod list;
pub(crate) mod overview;
pub(crate) mod plan;
pub(crate) mod reader;
mod records;
pub(crate) mod silence;
pub(crate) mod words;

use std::time::Duration;

use maud::{DOCTYPE, Markup, html};

use crate::collector::Board;
use crate::model::Place;
use crate::people::{Act, Rights};
use crate::shared::Seen;

/// The longest pause of the script between two requests.
const REFRESH_MAX: Duration = Duration::from_secs(5);
/// Values count as live for at most this long after they are due, however slow polls are.
const LIVE_MAX: Duration = Duration::from_secs(30);

/// What every view needs to know.
#[derive(Clone)]
pub(crate) struct Frame<'a> {
    pub(crate) user: Option<&'a str>,
    pub(crate) rights: Rights<'a>,
    /// Whether the page itself keeps the login, and so can end it.
    pub(crate) has_session: bool,
    pub(crate) allows_changes: bool,
    pub(crate) interval: Duration,
    pub(crate) now_ms: i64,
}

/// Whether the script keeps a view up to date.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Motion {
    /// With this time between two polls.
    Live(Duration),
    Still,
}

impl Frame<'_> {
    fn around(&self, title: &str, motion: Motion, content: &Markup) -> Markup {
        // Asking twice in an interval finds each result soon, and causes no further poll.
        let refresh_ms = if let Motion::Live(period) = motion {
            Some((period / 2).min(REFRESH_MAX).as_millis())
        } else {
            None
        };
        html! {
            (DOCTYPE)
            html lang="en" {
                head {
                    meta charset="utf-8";
                    meta name="viewport" content="width=device-width, initial-scale=1";
                    title { (title) " · milepost" }
                    link rel="icon" href="icon.svg";
                    link rel="stylesheet" href="page.css";
                    script src="page.js" {}
                }
                body {
                    a.skip href="#main" { "Skip to the content" }
                    header.bar {
                        a.brand href="./" { img src="icon.svg" alt="" width="20" height="20"; "milepost" }
                        span.mode { @if self.allows_changes && self.rights.may_move_any() { "changes allowed" } @else { "read-only" } }
                        span.gap {}
                        @if motion != Motion::Still { button #pause .quiet type="button" { "Pause" } }
                        button #theme .quiet type="button" { "Theme" }
                        @match self.user {
                            Some(user) if self.has_session => form method="post" action="logout" { button.quiet { "Log out " span.user { (user) } } },
                            Some(user) => span.person.user title=[self.rights.names().map(|names| format!("roles: {names}"))] { (user) },
                            None => {}
                        }
                    }
                    p #offline .notice.bad role="status" hidden {}
                    main #main data-refresh-ms=[refresh_ms] { (content) }
                }
            }
        }
    }

    /// Why readers of a place are missing. The reasons may name them, so they are only for those who may see all.
    pub(crate) fn partial<'b>(&self, board: &'b Board) -> Vec<&'b str> {
        let all = board.poll.value.iter().flat_map(|poll| &poll.problems).map(String::as_str);
        if self.rights.allows(Act::Look, &board.place.name, None) {
            return all.collect();
        }
        all.take(1).map(|_| "some readers could not be read").collect()
    }

    /// Whether the person may acknowledge findings about a reader, or else about the cluster.
    fn may_acknowledge(&self, cluster: &str, reader: Option<&str>) -> bool {
        self.allows_changes && self.rights.allows(Act::Move, cluster, reader)
    }

    /// How old values are, and whether that is more than polls explain.
    fn age(&self, read_ms: i64, period: Duration) -> Markup {
        let (age_ms, usual) = (self.now_ms - read_ms, (period * 2).min(self.interval * 2 + LIVE_MAX));
        let is_stale = u128::try_from(age_ms).is_ok_and(|ms| ms > usual.as_millis() + 5000);
        html! {
            @if is_stale { span.age.stale { "values are " (words::span(age_ms)) " old" } }
            @else { span.age { "live" } }
        }
    }
}

pub(crate) fn login(frame: &Frame<'_>, next: &str, error: Option<&str>) -> Markup {
    let content = html! {
        form.card.login method="post" action="login" {
            h1 { "Log in" }
            @if let Some(error) = error { p.notice.bad role="alert" { (words::sentence(error)) } }
            input type="hidden" name="next" value=(next);
            label { "User name" input name="user" autocomplete="username" autocapitalize="none" required autofocus; }
            label { "Password" input name="password" type="password" autocomplete="current-password" required; }
            button.primary { "Log in" }
        }
    };
    frame.around("Log in", Motion::Still, &content)
}

pub(crate) fn refusal(frame: &Frame<'_>, why: &str) -> Markup {
    let content = html! {
        div.card.login { h1 { "That did not work" } p { (words::sentence(why)) } a.button href="./" { "Back to the list" } }
    };
    frame.around("Error", Motion::Still, &content)
}

/// A command that people can copy.
fn command(text: &str) -> Markup {
    html! { div.command { code { @for word in text.split_inclusive(' ') { span { (word) } } } button.quiet.copy type="button" { "Copy" } } }
}

/// The way back from a view.
fn crumbs(more: &Markup) -> Markup {
    html! { nav.crumbs aria-label="Breadcrumb" { a #up href="./" { "All readers" } (more) } }
}

/// One of the figures at the top of a view.
fn figure(label: &str, value: &Markup, below: &Markup) -> Markup {
    html! { div { dt { (label) } dd.value { (value) } dd.below { (below) } } }
}

/// What to show instead of a value that is missing, or above one that is old.
fn lacking<T>(seen: &Seen<T>) -> Markup {
    html! {
        @match (&seen.problem, &seen.value) {
            (Some(problem), None) => p.empty { (problem.message) },
            (Some(problem), Some(_)) => p.empty { "From " (words::time(seen.time_ms)) ": " (problem.message) },
            (None, None) => p.empty { "Reading…" },
            (None, Some(_)) => {}
        }
    }
}

/// The buttons that turn the pages of a table. `page` counts from 1.
fn pager(page: usize, per_page: usize, count: usize, thing: &str, link: impl Fn(usize) -> String) -> Markup {
    let before = (page - 1) * per_page;
    html! {
        div.pages {
            @if count > per_page {
                span { (before + 1) "–" (count.min(before + per_page)) " of " (words::number(count as u64)) }
                @if page > 1 { a.button href=(link(page - 1)) { "Previous" } }
                @if before + per_page < count { a.button href=(link(page + 1)) { "Next" } }
            } @else { span { (words::counted(count, thing)) } }
        }
    }
}

/// The name of a cluster, and its address if that differs.
fn place(place: &Place) -> Markup {
    html! { @if place.name != place.address { span.tag { (place.name) } " " } code { (place.address) } }
}
