//! The flags that select groups.

use clap::Args;
use milepost_kafka_admin::time::parse_span_ms;
use milepost_ops::select::{Filter, Selection};
use milepost_records::connect_protocol::PROTOCOL_TYPE;
use regex::Regex;

/// The heading of the flags that select groups, in the help.
const HEADING: &str = "Filter options";

/// Which groups are selected.
#[derive(Clone, Debug, Args)]
pub(crate) struct FilterFlags {
    /// Only groups whose name matches this regular expression
    #[arg(long = "match", short = 'm', value_name = "REGEX", value_parser = parse_pattern, help_heading = HEADING, hide_short_help = true)]
    pattern: Option<Regex>,
    /// Leave out the groups whose name matches this regular expression
    #[arg(long = "exclude", value_name = "REGEX", value_parser = parse_exclusion, help_heading = HEADING, hide_short_help = true)]
    exclusion: Option<Regex>,
    /// Only groups in these states, such as Stable or Empty
    ///
    /// The states are Stable, Empty, Dead, PreparingRebalance, CompletingRebalance, Assigning, Reconciling
    /// and NotReady.
    #[arg(long, value_name = "STATE,STATE", value_delimiter = ',', value_parser = |name: &str| parse_known_name(name, &STATES))]
    #[arg(help_heading = HEADING, hide_short_help = true)]
    state: Vec<String>,
    /// Only groups of these types: classic, consumer, share, streams
    ///
    /// `--type connect` selects the groups of Kafka Connect workers, which are classic groups.
    #[arg(long = "type", value_name = "TYPE,TYPE", value_delimiter = ',', value_parser = |name: &str| parse_known_name(name, &KINDS))]
    #[arg(help_heading = HEADING, hide_short_help = true)]
    kind: Vec<String>,
    /// Only groups without members
    #[arg(long, help_heading = HEADING, hide_short_help = true)]
    idle: bool,
}

/// The states of groups of all kinds.
const STATES: [&str; 8] = [
    "Stable",
    "Empty",
    "Dead",
    "PreparingRebalance",
    "CompletingRebalance",
    "Assigning",
    "Reconciling",
    "NotReady",
];
const KINDS: [&str; 5] = ["classic", "consumer", "share", "streams", PROTOCOL_TYPE];

impl FilterFlags {
    pub(crate) fn with_names(&self, names: &[String]) -> Selection {
        let Self { pattern, exclusion, state, kind, idle } = self.clone();
        Selection {
            names: names.to_vec(),
            filter: Filter { pattern, exclusion, state, kind, idle },
            ..Selection::default()
        }
    }
}

/// Accepts one of `names`, in upper or lower case. A mistyped name must not select nothing, which would look
/// like a good answer.
fn parse_known_name(given: &str, names: &[&'static str]) -> Result<String, String> {
    let found = names.iter().find(|name| name.eq_ignore_ascii_case(given.trim()));
    found.map(|name| (*name).to_owned()).ok_or_else(|| format!("expected {}", names.join(", ")))
}

/// Refuses an empty expression: it matches every name, and an unset variable of a shell must not select all
/// groups.
fn parse_pattern(given: &str) -> Result<Regex, String> {
    if given.is_empty() {
        return Err("an empty expression matches every group; use --all for all groups".to_owned());
    }
    if given.starts_with('|') || given.contains("||") || (given.ends_with('|') && !given.ends_with("\\|")) {
        return Err("an empty alternative matches every group; remove the extra |".to_owned());
    }
    Regex::new(given).map_err(|error| error.to_string())
}

fn parse_exclusion(given: &str) -> Result<Regex, String> {
    if given.is_empty() {
        return Err("an empty expression leaves out every group".to_owned());
    }
    parse_pattern(given)
}

/// Groups selected by flags, for commands whose last operand is not a group.
#[derive(Clone, Debug, Args)]
pub(super) struct Chosen {
    /// Move all groups, or all readers below an address
    #[arg(long)]
    all_groups: bool,
    #[command(flatten)]
    filter: FilterFlags,
    #[command(flatten)]
    unused: Unused,
}

impl Chosen {
    pub(super) fn with_names(&self, names: &[String]) -> Selection {
        Selection {
            all: self.all_groups,
            unused_for_ms: self.unused.unused_for_ms,
            ..self.filter.with_names(names)
        }
    }
}

/// Groups given by name or selected by flags.
#[derive(Clone, Debug, Args)]
pub(crate) struct SelectionFlags {
    /// Names of groups, or addresses
    #[arg(value_name = "GROUP")]
    pub(super) names: Vec<String>,
    /// All groups
    #[arg(long, alias = "all-groups")]
    all: bool,
    #[command(flatten)]
    filter: FilterFlags,
    #[command(flatten)]
    unused: Unused,
}

impl SelectionFlags {
    pub(super) fn get(&self) -> Selection {
        Selection {
            all: self.all,
            unused_for_ms: self.unused.unused_for_ms,
            ..self.filter.with_names(&self.names)
        }
    }
}

/// Selects groups that are not in use.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct Unused {
    /// Only groups without members or commits for this long: 30d, 12h, 1h30m
    ///
    /// milepost reads __consumer_offsets to find when each group was last used. If a group's last use is
    /// unknown, --unused-for does not select the group, and names it on standard error.
    #[arg(long = "unused-for", value_name = "DURATION", value_parser = span, help_heading = HEADING, hide_short_help = true)]
    pub(super) unused_for_ms: Option<i64>,
}

fn span(text: &str) -> Result<i64, String> {
    let span = parse_span_ms(text.trim()).filter(|ms| *ms > 0);
    span.ok_or_else(|| "expected a duration such as 30d, 12h or 1h30m".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_parsed() {
        assert_eq!(["30d", "1h30m"].map(span), [Ok(30 * 86_400_000), Ok(5_400_000)]);
        for wrong in ["", "7", "-7d", "0s", "soon", "7 parsecs"] {
            assert!(span(wrong).is_err(), "{wrong:?}");
        }
    }
}
