//! `milepost group protect`.

use clap::Args;
use milepost_ops::change::{self, Request};
use milepost_ops::inspect::protection::protected;

use super::change::ChangeFlags;
use super::plan_view::PROTECTIONS;
use super::readers::MoveFlags;
use crate::failure::Failure;
use crate::report::IfEmpty;

const EXAMPLE: &str = "Example: milepost group protect billing --max-bytes 20GB";

const HELP: &str = "\
`group protect` works only if your broker is a milepost server. A protected group's offsets never expire, \
and in a partition without a committed offset, its consumers start at the oldest record, regardless of \
auto.offset.reset.

Retention does not delete the records that a protected group has yet to read, up to --max-bytes. The server \
still deletes them if its disk is nearly full, or if somebody deletes records explicitly.

Deleting a group does not end its protection. By default, `group protect` covers only the topics that the \
group reads now, so run it again when the group subscribes to another topic.";

/// The flags of `group protect`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLE, after_long_help = format!("{HELP}\n\n{EXAMPLE}"))]
pub(crate) struct Protect {
    /// Group; omit it to list the protected groups
    pub(super) group: Option<String>,
    /// Topic to add or remove [default: all of the group]
    ///
    /// To select several topics, repeat --topic or use commas.
    #[arg(long = "topic", short, value_name = "TOPIC", value_delimiter = ',', requires = "group")]
    topics: Vec<String>,
    /// The most to keep past retention, such as 500MB or 2GiB
    ///
    /// --max-bytes limits the unread data that the server keeps beyond normal retention, for all the group's
    /// topics together. The default is the server setting milepost.hold.bytes.
    #[arg(long, value_name = "SIZE", value_parser = parse_size, requires = "group")]
    max_bytes: Option<i64>,
    /// End the protection
    #[arg(long, requires = "group", conflicts_with = "max_bytes")]
    off: bool,
    #[command(flatten)]
    pub(super) change: ChangeFlags,
}

/// Parses a size such as `500MB` or `2GiB` into bytes. The case of the unit does not matter.
fn parse_size(text: &str) -> Result<i64, &'static str> {
    const EXPECTED: &str = "expected a whole number of bytes, or one with a unit, such as 500MB or 2GiB";

    let digit_count = text.find(|character: char| !character.is_ascii_digit()).unwrap_or(text.len());
    let (number, unit) = text.split_at(digit_count);
    let number: i64 = number.parse().map_err(|_| EXPECTED)?;
    let bytes_per_unit: i64 = match unit.trim().to_ascii_lowercase().as_str() {
        "" | "b" => 1,
        "kb" => 1_000,
        "mb" => 1_000_000,
        "gb" => 1_000_000_000,
        "tb" => 1_000_000_000_000,
        "kib" => 1 << 10,
        "mib" => 1 << 20,
        "gib" => 1 << 30,
        "tib" => 1 << 40,
        _ => return Err(EXPECTED),
    };
    number.checked_mul(bytes_per_unit).ok_or(EXPECTED)
}

pub(super) fn run(command: &Protect) -> Result<(), Failure> {
    let Some(group) = command.group.clone() else {
        let all = protected(&command.change.cluster.session()?)?;
        return command.change.report.show(
            &all,
            PROTECTIONS,
            &all.groups,
            IfEmpty::Say("no group is protected"),
        );
    };
    let request = change::Protect {
        group,
        topics: command.topics.clone(),
        max_bytes: command.max_bytes,
        is_off: command.off,
    };
    command.change.run(Request::Protect(request), &[], &MoveFlags::default())
}

#[cfg(test)]
mod tests {
    use super::parse_size;

    #[test]
    fn a_size_has_a_decimal_or_binary_unit() {
        assert_eq!(["0", "7", "2kb", "2 GiB"].map(parse_size), [0, 7, 2_000, 2 << 30].map(Ok));
        assert!(["", "GB", "-1", "1.5GB", "2G", "9999999TiB"].map(parse_size).iter().all(Result::is_err));
    }
}
