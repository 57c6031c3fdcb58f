//! The templates. They escape all text, and use neither inline scripts nor inline styles, which the content
//! security policy forbids.

mod band;
mod charts;
pub(crate) mod detail;
mod facts;
pub(crate) mod findings;
mod headline;
mod lanes;
pub(crate) mod list;
pub(crate) mod operation;
pub(crate) mod overview;
pub(crate) mod plan;
pub(crate) mod reader;
pub(crate) mod record;
mod records;
pub(crate) mod silence;
mod spark;
mod summary;
mod terms;
pub(crate) mod trace;
pub(crate) mod words;

use std::time::Duration;

use maud::{DOCTYPE, Markup, html};
use milepost_model::words::{counted, format_ms};

use crate::board::Board;
use crate::model::{Key, Member, SKIPPED, WatchedCluster};
use crate::patterns::Patterns;
use crate::people::{Act, Lack, Rights};
use crate::query::Query;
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
    /// Whether the page can decide who may acknowledge and silence findings. With `--login` and without roles
    /// it cannot, because the cluster never hears of these marks.
    pub(crate) may_mark: bool,
    /// The shortest time between two polls.
    pub(crate) interval: Duration,
    pub(crate) now_ms: i64,
}

/// A button that leads on from a refusal.
pub(crate) struct Link {
    pub(crate) label: String,
    pub(crate) url: String,
}

/// Whether the script keeps a view up to date.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Motion {
    /// The view follows polls that are this far apart.
    Live(Duration),
    /// The same for a view with charts.
    Charted(Duration),
    Still,
}

impl Frame<'_> {
    /// Returns a whole HTML document: the head, the bar at the top, and this content.
    fn around(&self, title: &str, motion: Motion, content: &Markup) -> Markup {
        let refresh_ms = match motion {
            // Asking twice in a period finds each result soon, and causes no further poll.
            Motion::Live(period) | Motion::Charted(period) => Some((period / 2).min(REFRESH_MAX).as_millis()),
            Motion::Still => None,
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
                    @if let Motion::Charted(_) = motion { script type="module" src="charts.js" {} }
                }
                body {
                    a.skip href="#main" { "Skip to the content" }
                    header.bar {
                        a.brand href="./" { img src="icon.svg" alt="" width="20" height="20"; "milepost" }
                        span.mode { @if self.may_change_any() { "changes allowed" } @else { "read-only" } }
                        span.gap {}
                        @if motion != Motion::Still { button #pause .quiet type="button" { "Pause" } }
                        button #theme .quiet type="button" { "Theme" }
                        (self.person())
                    }
                    p #offline .notice.bad role="status" hidden {}
                    main #main data-refresh-ms=[refresh_ms] { (content) }
                }
            }
        }
    }

    /// Shows the person's name, on a button that logs them out if the page itself keeps their session.
    fn person(&self) -> Markup {
        let Some(user) = self.user else { return html! {} };
        if self.has_session {
            return html! { form method="post" action="logout" { button.quiet { "Log out " span.user { (user) } } } };
        }
        let roles = self.rights.role_names().map(|names| format!("roles: {names}"));
        html! { span.person.user title=[roles] { (user) } }
    }

    /// Returns why the last poll of a cluster lacks readers.
    pub(crate) fn poll_gaps<'b>(&self, board: &'b Board) -> Vec<&'b str> {
        let Some(poll) = &board.poll.value else { return Vec::new() };

        // The reasons may name readers, so they are only for people who may look at all readers.
        if !poll.problems.is_empty() && !self.may_look_at_all(&board.cluster) {
            return vec!["some readers could not be read"];
        }
        poll.problems.iter().map(String::as_str).collect()
    }

    fn may_look_at_all(&self, cluster: &WatchedCluster) -> bool {
        self.rights.allows(Act::Look, &cluster.name, None)
    }

    /// Whether the page allows changes, and the person may move any reader at all.
    fn may_change_any(&self) -> bool {
        self.allows_changes && self.rights.may_move_any()
    }

    /// Whether the person may acknowledge the findings of a rule about a reader, or without a reader about
    /// the cluster. For a skip, the cluster checks who acknowledges it.
    fn may_acknowledge(&self, cluster: &str, reader: Option<&str>, rule: &str) -> bool {
        self.allows_changes
            && (self.may_mark || rule == SKIPPED)
            && self.rights.allows(Act::Move, cluster, reader)
    }

    /// Whether the person may begin and end a silence of these readers.
    pub(crate) fn may_silence(&self, cluster: &str, readers: &Patterns) -> bool {
        self.allows_changes && self.may_mark && self.rights.allows_matching(Act::Move, cluster, readers)
    }

    /// Says "live", or how old the values are if a read has failed since, or if they are older than polls
    /// with this period explain.
    fn age(&self, read_ms: i64, period: Duration, problem: Option<&str>) -> Markup {
        let age_ms = self.now_ms - read_ms;
        let usual_age = (period * 2).min(self.interval * 2 + LIVE_MAX);
        let is_late = u128::try_from(age_ms).is_ok_and(|age_ms| age_ms > usual_age.as_millis() + 5000);
        html! {
            @if is_late || problem.is_some() { span.age.stale title=[problem] { "values are " (format_ms(age_ms)) " old" } }
            @else { span.age { "live" } }
        }
    }

    /// Returns the motion of a view of several clusters, which follows the cluster that is polled most often.
    fn motion_for(&self, boards: &[Board]) -> Motion {
        let shortest_period = boards.iter().map(|board| board.poll.period).min();
        Motion::Live(shortest_period.unwrap_or(self.interval))
    }
}

/// The form of the login. `next` is the view that opens afterwards.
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

/// The page that says why a request was refused, and where the person can go on.
pub(crate) fn refusal(frame: &Frame<'_>, why: &str, way_on: Option<&Link>) -> Markup {
    let content = html! {
        div.card.login {
            h1 { "That did not work" }
            p { (words::sentence(why)) }
            @if frame.rights.lack == Some(Lack::Token) {
                form.token action="./" {
                    label { "Token" input name="token" type="password" autocomplete="off" required; }
                    button.primary { "Use the token" }
                }
            }
            @if let Some(Link { label, url }) = way_on { a.button.primary href=(url) { (label) } }
            a.button href="./" { "Back to the list" }
        }
    };
    frame.around("Error", Motion::Still, &content)
}

/// Names a member. Its tag tells it from others with the same client id and host.
fn member_label(member: &Member, all: &[Member]) -> Markup {
    let alike = all.iter().filter(|other| other.client == member.client && other.host == member.host);
    let tag = if alike.count() > 1 { member.tag.as_ref() } else { None };
    html! {
        strong { (words::name(&member.client)) }
        @for detail in member.host.iter().chain(tag) { " " span.soft { (words::name(detail)) } }
    }
}

/// A command that people can copy.
fn command(text: &str) -> Markup {
    html! {
        div.command {
            code { @for word in text.split_inclusive(' ') { span { (word) } } }
            button.quiet.copy type="button" { "Copy" }
        }
    }
}

/// The link back to the list, followed by `more_links`.
fn breadcrumbs(more_links: &Markup) -> Markup {
    html! { nav.crumbs aria-label="Breadcrumb" { a #up href="./" { "Overview" } (more_links) } }
}

/// The top of a view that changes something: the way back to the reader, the title, and the cluster.
fn change_heading(cluster: &WatchedCluster, key: Option<&Key>, title: &Markup) -> Markup {
    let reader_link = html! {
        @if let Some(key) = key { a #back href=(Query::for_reader(key).link("reader")) { (words::name(&key.name)) } }
    };
    html! {
        (breadcrumbs(&reader_link))
        div.heading { h1 { span { (title) } } ul.clusters { li { (cluster_label(cluster)) } } }
    }
}

/// One of the figures at the top of a view.
fn figure(label: &str, value: &Markup, below: &Markup) -> Markup {
    html! { div { dt { (label) } dd.value { (value) } dd.below { (below) } } }
}

/// Says why a value is missing or old. It is empty for a current value.
fn why_not_current<T>(seen: &Seen<T>) -> Markup {
    html! {
        @match (&seen.problem, &seen.value) {
            (Some(problem), None) => p.empty { (problem.message) },
            (Some(problem), Some(_)) => p.empty { "From " (words::time(seen.time_ms)) ": " (problem.message) },
            (None, None) => p.empty { "Reading…" },
            (None, Some(_)) => {}
        }
    }
}

/// The buttons that turn the pages of a table with `count` rows, or only that count if one page is enough.
/// `page` counts from 1, `thing` is the noun for a row, and `link` returns the URL of a page.
fn pager(page: usize, per_page: usize, count: usize, thing: &str, link: impl Fn(usize) -> String) -> Markup {
    let rows_before = (page - 1) * per_page;
    let last_row = count.min(rows_before + per_page);
    html! {
        div.pages {
            @if count > per_page {
                span { (rows_before + 1) "–" (last_row) " of " (words::number(count as u64)) }
                @if page > 1 { a.button href=(link(page - 1)) { "Previous" } }
                @if last_row < count { a.button href=(link(page + 1)) { "Next" } }
            } @else { span { (counted(count, thing)) } }
        }
    }
}

/// The address of a cluster, with its name before it if that differs.
fn cluster_label(cluster: &WatchedCluster) -> Markup {
    html! { @if cluster.name != cluster.address { span.tag { (cluster.name) } " " } code { (cluster.address) } }
}
