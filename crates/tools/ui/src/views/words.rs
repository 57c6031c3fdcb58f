//! Numbers, times and states as text.

use std::borrow::Cow;

use maud::{Markup, html};

use crate::listing::{Health, Line};
use crate::model::{Bound, CatchUp, Lag, Severity, When, Why};
use crate::stable_hash;

/// The longest name that is shown whole.
const NAME_CHARS_MAX: usize = 255;

/// With separators: `12,345`.
pub(crate) fn number(number: u64) -> String {
    let digits = number.to_string();
    let mut text = String::new();
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

pub(crate) fn counted(count: usize, thing: &str) -> String {
    format!("{} {thing}{}", number(count as u64), if count == 1 { "" } else { "s" })
}

/// In the two largest units: `3 h 20 min`.
pub(crate) fn span(ms: i64) -> String {
    let seconds = ms.max(0) / 1000;
    let (minutes, hours, days) = (seconds / 60, seconds / 3600, seconds / 86_400);
    let two = |large: i64, unit: &str, small: i64, part: &str| {
        if large >= 10 || small == 0 {
            format!("{large} {unit}")
        } else {
            format!("{large} {unit} {small} {part}")
        }
    };
    match seconds {
        0 if ms > 0 => "< 1 s".to_owned(),
        0..60 => format!("{seconds} s"),
        60..3600 => two(minutes, "min", seconds % 60, "s"),
        3600..86_400 => two(hours, "h", minutes % 60, "min"),
        _ => two(days, "d", hours % 24, "h"),
    }
}

pub(crate) fn amount(amount: u64, unit: &str) -> String {
    match unit {
        "milliseconds" => span(i64::try_from(amount).unwrap_or(i64::MAX)),
        "bytes" => {
            match [(30, "GiB"), (20, "MiB"), (10, "KiB")].into_iter().find(|(bits, _)| amount >> bits > 0) {
                Some((bits, name)) => format!("{:.1} {name}", amount as f64 / (1_u64 << bits) as f64),
                None => format!("{amount} B"),
            }
        }
        _ => number(amount),
    }
}

/// As [`amount`], short enough for the axis of a chart.
pub(super) fn short(count: u64, unit: &str) -> String {
    // The two ends of an axis of positions often differ only in their last digits.
    let scale = [(15, "P"), (12, "T")].into_iter().find(|(digits, _)| count >= 10_u64.pow(*digits));
    match scale.filter(|_| !matches!(unit, "bytes" | "milliseconds")) {
        Some((digits, name)) => format!("{:.6} {name}", count as f64 / 10_u64.pow(digits) as f64),
        None => amount(count, unit),
    }
}

/// The first letter in upper case, unless the text begins with a name.
pub(super) fn sentence(text: &str) -> String {
    let first = text.split(' ').next().unwrap_or_default();
    if first.is_empty() || first == "milepost" || !first.bytes().all(|byte| byte.is_ascii_lowercase()) {
        return text.to_owned();
    }
    text[..1].to_ascii_uppercase() + &text[1..]
}

/// Shows what stands between backticks as code.
pub(super) fn with_code(text: &str) -> Markup {
    if text.matches('`').count() % 2 == 1 {
        return html! { (text) };
    }
    html! { @for (index, part) in text.split('`').enumerate() { @if index % 2 == 1 { code { (part) } } @else { (part) } } }
}

/// In UTC. The script changes it to the reader's time zone.
pub(super) fn time(ms: i64) -> Markup {
    match jiff::Timestamp::from_millisecond(ms) {
        Ok(time) => html! { time datetime=(time) { (time.strftime("%Y-%m-%d %H:%M:%S UTC")) } },
        Err(_) => html! { (ms) },
    }
}

fn unknown_because(why: Why) -> Markup {
    html! { span.unknown title=(why.texts().1) { "unknown" } }
}

pub(super) fn unknown() -> Markup {
    html! { span.unknown { "unknown" } }
}

pub(super) fn lag(lag: Lag) -> Markup {
    html! {
        @match lag {
            Lag::Behind { amount: count, unit, bound } => {
                @match bound { Bound::Exact => {} Bound::AtMost => "≤ ", Bound::AtLeast => "≥ " }
                (amount(count, unit))
            }
            Lag::NeverCommitted => span.never { "never committed" },
            Lag::BeyondEnd => span.bad { "beyond the end" },
            Lag::Unknown(why) => (unknown_because(why)),
        }
    }
}

/// The lag in time. Without a position there is none, which is not the same as unknown.
pub(super) fn time_lag(line: &Line<'_>) -> Markup {
    match (line.row.time_lag_ms.get(), line.row.lag) {
        (Some(ms), _) => html! { (span(ms)) },
        (None, Lag::NeverCommitted | Lag::BeyondEnd) => none(),
        (None, _) => unknown(),
    }
}

pub(super) fn none() -> Markup {
    html! { span.soft { "–" } }
}

pub(super) fn rate(rate: Option<f64>, lag: Lag) -> Markup {
    let unit = if let Lag::Behind { unit: "bytes", .. } = lag { "bytes" } else { "" };
    match rate {
        None if lag == Lag::NeverCommitted => none(),
        None => unknown(),
        Some(rate) if rate > 0.0 && rate < 10.0 && unit.is_empty() => html! { (format!("{rate:.1}")) },
        Some(rate) => html! { (amount(rate.round() as u64, unit)) },
    }
}

/// The position of a reader that loses records also moves by what it has not read.
pub(super) fn read_rate(line: &Line<'_>) -> Markup {
    if line.is_being_overtaken() { unknown() } else { rate(line.row.consumed_per_second.get(), line.row.lag) }
}

pub(super) fn catch_up(line: &Line<'_>) -> Markup {
    if line.is_being_overtaken() {
        return unknown();
    }
    html! {
        @match line.row.catch_up {
            CatchUp::Unknown(_) if line.row.lag == Lag::NeverCommitted => (none()),
            CatchUp::Unknown(why) => (unknown_because(why)),
            CatchUp::Even => span.soft { "caught up" },
            CatchUp::KeepsUp => span.soft { "keeps up" },
            CatchUp::After(ms) => { "in " (span(ms)) }
            CatchUp::Never if line.row.is_behind || line.needs_action() => "never",
            CatchUp::Never => (none()),
        }
    }
}

pub(super) fn when(when: When, now_ms: i64, never: &str) -> Markup {
    html! {
        @match when {
            When::At(ms) if ms - now_ms < 1000 => "any time now",
            When::At(ms) => { "in " (span(ms - now_ms)) }
            When::Unknown(why) => (unknown_because(why)),
            When::Never => span.soft { (never) },
        }
    }
}

/// The time that is left. It stands out only beside a finding.
pub(super) fn deadline(left_ms: i64, may_be_sooner: bool, needs_action: bool) -> Markup {
    html! {
        span.warn[needs_action] {
            @if may_be_sooner && left_ms >= 1000 { "within " (span(left_ms)) } @else { (when(When::At(left_ms), 0, "")) }
        }
    }
}

/// When a reader loses something, and what.
pub(super) fn trouble(line: &Line<'_>, now_ms: i64) -> (Markup, &'static str) {
    if line.row.has_lost || line.has_lost() {
        return (html! { strong.bad[line.needs_action()] { "records lost" } }, "unread records are deleted");
    }
    if line.has_skipped() {
        return (html! { strong.bad { "records skipped" } }, "it has passed unread records");
    }
    if line.has_lost_offsets() {
        return (html! { strong.bad { "offsets lost" } }, "records wait, and it has no offset");
    }
    let trouble = line.trouble();
    // Between two commits, the rates of a healthy reader point to a loss.
    let is_running = line.row.members.as_ref().is_some_and(|members| !members.is_empty());
    let is_only_a_trend =
        trouble == line.row.loss && is_running && !line.row.is_behind && !line.needs_action();
    let time = when(trouble, now_ms, "none ahead");
    match trouble {
        When::At(_) | When::Unknown(Why::NoRates) if is_only_a_trend => {
            (none(), "it reads as it usually does")
        }
        When::At(ms) => {
            let what = if trouble == line.row.loss { "retention reaches it" } else { "its position expires" };
            (
                html! { span title=(what) { (deadline(ms - now_ms, line.may_be_sooner(), line.needs_action())) } },
                what,
            )
        }
        When::Unknown(Why::FarAhead) => (none(), Why::FarAhead.texts().1),
        When::Unknown(why) => (time, why.texts().1),
        When::Never => (time, "at the present rates"),
    }
}

/// A mark whose shape, not only its colour, tells how bad something is.
pub(super) fn mark(health: Health) -> Markup {
    let (class, label) = match health {
        Health::Critical => ("critical", "critical"),
        Health::AtRisk => ("warning", "warning"),
        Health::Unknown => ("unsure", "unknown"),
        Health::Well => ("well", "well"),
    };
    html! { span class={ "mark " (class) } role="img" aria-label=(label) {} }
}

pub(crate) const fn severity(severity: Severity) -> &'static str {
    match severity {
        Severity::Notice => "notice",
        Severity::Warning => "warning",
        Severity::Critical => "critical",
    }
}

/// The id of a rule is its finding in a few words.
pub(crate) fn rule(id: &str) -> String {
    sentence(&id.replace('-', " "))
}

/// Cuts the text to at most `chars_max` characters.
pub(crate) fn shortened(text: &str, chars_max: usize) -> String {
    text.char_indices()
        .nth(chars_max)
        .map_or_else(|| text.to_owned(), |(end, _)| format!("{}…", &text[..end]))
}

/// The name of a reader. A very long one loses its middle, and a hash of the whole keeps it apart from others.
pub(crate) fn name(name: &str) -> Cow<'_, str> {
    let at = |index: Option<(usize, char)>| index.map_or(0, |(at, _)| at);
    match name.chars().nth(NAME_CHARS_MAX) {
        None if name.is_empty() => "(empty name)".into(),
        None => name.into(),
        Some(_) => {
            let (head, tail) = (
                at(name.char_indices().nth(NAME_CHARS_MAX / 3)),
                at(name.char_indices().nth_back(NAME_CHARS_MAX / 3)),
            );
            format!("{}…{:08x}…{}", &name[..head], stable_hash([name]) >> 32, &name[tail..]).into()
        }
    }
}
