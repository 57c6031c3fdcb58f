//! `milepost group retention`.

use clap::Args;
use milepost_client::groups::Retention;
use milepost_kafka_admin::time::parse_span_ms;
use milepost_ops::change::Request;

use super::change::ChangeFlags;
use super::readers::MoveFlags;
use crate::failure::Failure;

const MINUTE_MS: i64 = 60_000;

const EXAMPLE: &str = "Example: milepost group retention billing never";

const HELP: &str = "\
On Apache Kafka, stop the group first. `group retention` recommits its offsets with your retention time, \
which cannot be shorter than the cluster's. The new retention lasts until a consumer next commits in the \
partition. The recommitted offsets have no leader epochs.

On a milepost server, the command sets offsets.retention.minutes for this one group. The setting is tied to \
the group's name: you can set it before the group exists, and it stays when the group is deleted. If a \
shorter retention lets offsets expire within ten minutes, the command asks first, and saves them as a \
snapshot.";

/// The flags of `group retention`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLE, after_long_help = format!("{HELP}\n\n{EXAMPLE}"))]
pub(crate) struct GroupRetention {
    /// Group; on a milepost server it need not exist
    pub(super) group: String,
    /// A time such as 30d, `never`, or `default`; omit it to show
    #[arg(value_parser = parse)]
    retention: Option<Own>,
    #[command(flatten)]
    pub(super) change: ChangeFlags,
}

/// The retention to set; `None` for the cluster's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Own(Option<Retention>);

fn parse(text: &str) -> Result<Own, String> {
    match text {
        "default" => Ok(Own(None)),
        "never" | "forever" => Ok(Own(Some(Retention::Forever))),
        _ => parse_span_ms(text)
            .filter(|ms| *ms > 0 && ms % MINUTE_MS == 0)
            .and_then(|ms| i32::try_from(ms / MINUTE_MS).ok())
            .map(|minutes| Own(Some(Retention::Minutes(minutes))))
            .ok_or_else(|| {
                "expected a time in whole minutes, such as 90m or 30d, or never, or default".to_owned()
            }),
    }
}

pub(super) fn run(command: &GroupRetention) -> Result<(), Failure> {
    let request =
        Request::Retention { group: command.group.clone(), own: command.retention.map(|Own(own)| own) };
    command.change.run(request, &[], &MoveFlags::default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_retention_is_a_time_in_whole_minutes_or_a_word() {
        assert_eq!(parse("30d"), Ok(Own(Some(Retention::Minutes(43_200)))));
        assert_eq!((parse("never"), parse("default")), (Ok(Own(Some(Retention::Forever))), Ok(Own(None))));
        assert_eq!(parse("forever"), parse("never"));
        for text in ["", "30", "0m", "90s", "-1", "-1d", "5000000d", "always"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
