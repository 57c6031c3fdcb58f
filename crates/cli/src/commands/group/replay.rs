//! `milepost group replay`.

use clap::Args;
use milepost_history::EventId;
use milepost_ops::change::Request;

use super::live::AlwaysLiveFlags;
use super::readers::MoveFlags;
use super::topics::{self, TopicList};
use crate::failure::Failure;

const EXAMPLE: &str = "Example: milepost group replay billing --from @-2h --until @-1h --dry-run";
const HELP: &str = "\
`group replay` rewinds a running group to the window from --from up to --until, or else to the records \
that it skipped. It waits until the group has committed them, and then moves it forward to where it was. \
A fast consumer can repeat everything up to there before its next commit, so the plan says how many records that is.

If you interrupt `group replay`, or somebody else resets the group, the command does not move the group \
forward. The group then processes some records twice, but the replay loses none.

Without a window, `group replay` replays the records that the group skipped by accident, and not those that you \
skipped with milepost or accepted with `group acknowledge`. If there are none, it replays the latest \
deliberate skip. To choose a skip, pass its id from `milepost group history` to --event.

To reprocess all records from some point on, use `milepost group reset`.";

/// The flags of `group replay`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLE, after_long_help = format!("{EXAMPLE}\n\n{HELP}"))]
pub(crate) struct Replay {
    /// Name of the group
    pub(super) group: String,
    /// Start of a window: a target of `group reset`, such as @-2h or 100
    #[arg(long, value_name = "TARGET", allow_negative_numbers = true, requires = "until")]
    #[arg(conflicts_with_all = ["event", "without_bad_record"])]
    from: Option<String>,
    /// End of the window, which is not part of it
    #[arg(long, value_name = "TARGET", allow_negative_numbers = true, requires = "from")]
    #[arg(conflicts_with_all = ["event", "without_bad_record"])]
    until: Option<String>,
    /// Event that has skipped the records
    #[arg(long, short, value_name = "ID")]
    event: Option<EventId>,
    /// Leave out the record that `group skip` named
    #[arg(long)]
    without_bad_record: bool,
    /// Only this topic, or partitions of it: orders:0,1
    ///
    /// To select several topics, repeat --topic or use commas: orders:0,1,refunds.
    #[arg(long = "topic", short, value_name = "TOPIC[:P,P]", value_parser = topics::parse)]
    topics: Vec<TopicList>,
    #[command(flatten)]
    pub(super) change: AlwaysLiveFlags,
}

pub(super) fn run(flags: &Replay) -> Result<(), Failure> {
    let group = flags.group.clone();
    let request = match flags.from.clone().zip(flags.until.clone()) {
        Some((from, until)) => Request::ReplayWindow { group, from, until },
        None => Request::Replay { group, event: flags.event, without_bad_record: flags.without_bad_record },
    };
    let options = MoveFlags::default().options(&flags.topics.concat());
    flags.change.run_with(&flags.change.flags.session()?, request, options)
}
