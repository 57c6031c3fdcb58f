//! `milepost group reset`, and `milepost group create`, which does the same for a new group.

use clap::Args;
use milepost_kafka_admin::plan::Unchanged;
use milepost_kafka_admin::plan::reset::Metadata;
use milepost_kafka_admin::time::parse_time;
use milepost_kafka_admin::{Target, TargetError, shown_name};
use milepost_ops::addresses::is_address;
use milepost_ops::change::{self as ops, Request};

use super::change::ChangeFlags;
use super::live::{BeginFlags, LiveFlags};
use super::plan_view;
use super::readers::MoveFlags;
use super::select::Chosen;
use super::topics::{self, TopicList};
use crate::failure::Failure;
use crate::host;
use crate::typed;

/// The name of the operands of `group reset`, in the help and for completion.
pub(in crate::commands) const GROUPS_AND_TARGET: &str = "GROUP|TARGET";

const SHORT_TARGETS: &str = "\
Targets: earliest, latest, N, +N, -N, @TIME, position@TIME, group:G, file:F, …";

const RESET_EXAMPLE: &str = "Example: milepost group reset billing @-1h --topic orders --only-back";
const CREATE_EXAMPLE: &str = "Example: milepost group create billing earliest --topic orders";

const TARGETS: &str = "\
Targets:
  earliest, latest    the start or the end of the log
  N, +N, -N           offset N; N offsets forward; N offsets back
  @TIME               the first record at this time or later,
                      such as @2026-01-31T12:00Z or @-1h30m
  position@TIME       the last known position of the group up to this time,
                      from its history
  position:NAME@TIME  where another group was at this time
  group:NAME          the committed offsets of another group
  file:PATH           the offsets in a file, such as one of `group export`
  snapshot:NAME       the offsets in a snapshot";

const DETAILS: &str = "\
TIME can be a date with a time zone (2026-01-31T12:00Z or 2026-01-31T13:00+01:00), a duration before now \
(-1h30m), the word `now`, or a Unix timestamp in milliseconds.

If an offset is outside the log, the command uses the start or the end of the log instead, and reports it.";

fn short_help(example: &str) -> String {
    format!("{SHORT_TARGETS}\n\n{example}")
}

fn help(example: &str, plan_help: &str) -> String {
    format!("{example}\n\n{TARGETS}\n\n{DETAILS}\n\n{plan_help}")
}

/// The flags of `group reset`.
#[derive(Debug, Args)]
#[command(
    after_help = short_help(RESET_EXAMPLE),
    after_long_help = help(RESET_EXAMPLE, plan_view::LONG_HELP),
    override_usage = "milepost group reset [OPTIONS] [GROUP]... <TARGET>"
)]
pub(crate) struct Reset {
    /// Groups or addresses, then the target (see below)
    ///
    /// Instead of naming groups, you can select them with --match, --state, --type, --idle, --unused-for or
    /// --all-groups.
    #[arg(value_name = GROUPS_AND_TARGET, required = true, allow_negative_numbers = true)]
    pub(super) words: Vec<String>,
    /// Only this topic, or partitions of it: orders:0,1
    ///
    /// To select several topics, repeat --topic or use commas: orders:0,1,refunds.
    #[arg(long = "topic", short, value_name = "TOPIC[:P,P]", value_parser = topics::parse)]
    topics: Vec<TopicList>,
    /// Move all topics with committed offsets
    ///
    /// --all-topics resets every partition in which the group has a committed offset, except in the
    /// repartition topics of Kafka Streams. The targets `earliest` and `latest` also apply to the other
    /// partitions that the group reads; with any other target, see --begin-at. --all is short for this flag.
    ///
    /// When you reset a group to saved offsets, --all-topics resets every partition for which an offset was
    /// saved. This applies to offsets from a file, a snapshot, another group or the offset history.
    #[arg(long, alias = "all", conflicts_with = "topics")]
    all_topics: bool,
    /// Move only the partitions that go back
    #[arg(long)]
    only_back: bool,
    /// Move only the partitions that are at one of these offsets
    ///
    /// --if-at makes a reset safe to repeat. For example, `--if-at 25` resets a partition only while its
    /// committed offset is still 25. `--if-at invalid` selects the partitions whose offset is missing or out
    /// of range.
    #[arg(long, value_name = "OFFSET,...", value_delimiter = ',', hide_short_help = true)]
    if_at: Vec<ops::IfAt>,
    /// Leave out the partitions that were already rewound since this time
    ///
    /// --once-since makes the rewind of a running group safe to repeat. A partition stays as it is if the
    /// offset history or the operation log shows a move to the target, or before it, since TIME.
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, hide_short_help = true)]
    once_since: Option<String>,
    #[command(flatten)]
    chosen: Chosen,
    /// Keep the metadata of the committed offsets
    ///
    /// Without --keep-metadata, a reset clears the commit metadata, because the state that Kafka Streams or a
    /// parallel consumer stores there belongs to the old offset.
    #[arg(long, hide_short_help = true)]
    keep_metadata: bool,
    /// Commit all offsets again, so that they expire later
    ///
    /// A stopped classic group's offsets expire a fixed time after its last member left, even if you commit
    /// them again. --renew gets around this by requesting a longer retention in the commit. Only old versions
    /// of OffsetCommit allow that, and they do not store the leader epoch.
    #[arg(long, hide_short_help = true)]
    renew: bool,
    #[command(flatten)]
    moves: MoveFlags,
    #[command(flatten)]
    pub(super) change: LiveFlags,
}

/// The flags of `group create`.
#[derive(Debug, Args)]
#[command(after_help = short_help(CREATE_EXAMPLE), after_long_help = help(CREATE_EXAMPLE, plan_view::HELP))]
pub(crate) struct Create {
    /// Group to create; it must not exist
    pub(super) group: String,
    /// Where the group starts (see below)
    #[arg(allow_negative_numbers = true)]
    target: String,
    /// Topic of the group, or partitions of it: orders:0,1
    ///
    /// Repeat --topic to give the group several topics. You can omit the flag if the offsets come from a past
    /// position, another group, a file or a snapshot, because these already name their topics.
    #[arg(long = "topic", short, value_name = "TOPIC[:P,P]", value_parser = topics::parse)]
    topics: Vec<TopicList>,
    #[command(flatten)]
    begin: BeginFlags,
    #[command(flatten)]
    pub(super) change: ChangeFlags,
}

pub(super) fn run(reset: &Reset) -> Result<(), Failure> {
    let (target, names) = reset.words.split_last().ok_or_else(|| Failure::Usage("no target".to_owned()))?;
    let selection = reset.chosen.with_names(names);
    // A single word that is no target is probably the group, and the user has forgotten the target.
    if names.is_empty()
        && !selection.has_filters()
        && !is_address(target)
        && let Err(TargetError::Unreadable(group)) = Target::parse(target, host::now())
    {
        return Err(reset.missing_target_error(&group));
    }
    let request = Request::Reset(ops::Reset {
        selection,
        target: target.clone(),
        all_topics: reset.all_topics,
        metadata: if reset.keep_metadata { Metadata::Kept } else { Metadata::Cleared },
        unchanged: if reset.renew { Unchanged::Renewed } else { Unchanged::Skipped },
    });
    let once_since = reset.once_since.as_deref().map(|text| parse_time(text, host::now())).transpose();
    let options = ops::Options {
        once_since: once_since.map_err(|error| Failure::Usage(format!("--once-since: {error}")))?,
        only_back: reset.only_back,
        if_at: reset.if_at.clone(),
        ..reset.moves.options(&reset.topics.concat())
    };
    reset.change.run_with(&reset.change.session()?, request, options)
}

pub(super) fn run_create(create: &Create) -> Result<(), Failure> {
    let request = Request::Create { group: create.group.clone(), target: create.target.clone() };
    let options =
        ops::Options { begin: create.begin.get(), ..MoveFlags::default().options(&create.topics.concat()) };
    create.change.run_with(&create.change.session()?, request, options)
}

impl Reset {
    /// The error for a command line that names a group but no target. It suggests the command with a target.
    fn missing_target_error(&self, group: &str) -> Failure {
        let scope = if self.topics.is_empty() && !self.all_topics { " --all-topics" } else { "" };
        let message =
            format!("no target for the group {}: add where it continues, for example", shown_name(group));
        Failure::Usage(match typed::typed_with(group, &[group, "earliest"]) {
            Some(command) => format!("{message}\n  {command}{scope}"),
            None => format!("{message} earliest"),
        })
    }
}
