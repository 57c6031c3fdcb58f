//! The templates. They escape all text, and use neither inline scripts nor inline styles, which the content security policy forbids.

mod band;
mod chart;
pub(crate) mod list;
pub(crate) mod plan;
pub(crate) mod reader;
mod records;
mod words;

use std::time::Duration;

use maud::{DOCTYPE, Markup, html};

/// What every view needs to know.
#[derive(Clone, Copy)]
pub(crate) struct Frame<'a> {
    pub(crate) user: Option<&'a str>,
    pub(crate) allows_changes: bool,
    pub(crate) interval: Duration,
    pub(crate) now_ms: i64,
}

/// Whether the script keeps a view up to date.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Motion {
    Live,
    Still,
}

impl Frame<'_> {
    fn around(&self, title: &str, motion: Motion, content: &Markup) -> Markup {
        // Asking twice in an interval finds each result soon, and causes no further poll.
        let refresh_ms = (motion == Motion::Live).then_some(self.interval.as_millis() / 2);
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
                        span.mode { @if self.allows_changes { "changes allowed" } @else { "read-only" } }
                        span.gap {}
                        @if motion == Motion::Live { button #pause .quiet type="button" { "Pause" } }
                        button #theme .quiet type="button" { "Theme" }
                        @if let Some(user) = self.user {
                            form method="post" action="logout" { button.quiet { "Log out " span.user { (user) } } }
                        }
                    }
                    p #offline .notice.bad role="status" hidden {}
                    main #main data-refresh-ms=[refresh_ms] { (content) }
                }
            }
        }
    }

    /// How old values are, and whether that is more than polls explain.
    fn age(&self, read_ms: i64) -> Markup {
        let age_ms = self.now_ms - read_ms;
        let is_stale = u128::try_from(age_ms).is_ok_and(|ms| ms > self.interval.as_millis() * 2 + 5000);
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
