//! The output of the subcommands that run one load: one figure per line, after its name.

use std::fmt::Write;
use std::time::Duration;

use crate::generator::Shares;
use crate::tally::Tally;

/// The output of a subcommand.
#[derive(Debug)]
pub(crate) struct Report {
    /// The text for standard output.
    pub(crate) text: String,
    /// How the measurement ended.
    pub(crate) verdict: Verdict,
}

/// How a measurement ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// Everything was measured.
    Complete,
    /// The server answered some requests with an error.
    ServerErrors,
    /// A part could not be measured.
    Incomplete,
}

impl Verdict {
    /// The verdict about a load.
    pub(crate) fn from_tally(tally: &Tally) -> Self {
        if tally.errors().is_empty() { Self::Complete } else { Self::ServerErrors }
    }
}

/// Adds a line.
pub(crate) fn line(text: &mut String, name: &str, figure: &str) {
    writeln!(text, "{name:<11} {figure}").expect("writing to a string never fails");
}

/// Adds a count and its rate per second.
pub(crate) fn rate(text: &mut String, name: &str, count: u64, time: Duration, what: &str) {
    let per_second = count as f64 / time.as_secs_f64();
    line(text, name, &format!("{per_second:.0} /s   ({count} in {:.2} s{what})", time.as_secs_f64()));
}

/// Adds the lines that every load has: latency, errors, and how busy this program was.
pub(crate) fn load(text: &mut String, tally: &Tally, shares: Shares) {
    let latency = format!(
        "p50 {:.3} ms   p99 {:.3} ms   max {:.3} ms",
        tally.latency_ms(50.0),
        tally.latency_ms(99.0),
        tally.latency_ms(100.0)
    );
    line(text, "latency", &latency);
    let errors: Vec<String> =
        tally.errors().iter().map(|(code, count)| format!("{} × {count}", code.name())).collect();
    line(text, "errors", &if errors.is_empty() { "none".to_owned() } else { errors.join(", ") });
    let percent = |share: f64| format!("{:.0} %", share * 100.0);
    let queued = shares.queued.map_or_else(|| "unknown".to_owned(), percent);
    let generator = format!(
        "busy {}, waiting for a CPU {queued}, waiting for the server {}",
        percent(shares.busy),
        percent(shares.idle())
    );
    line(text, "generator", &generator);
    if shares.is_limit() {
        line(text, "", "the load generator is the bottleneck; the server may be able to do more");
    }
}
