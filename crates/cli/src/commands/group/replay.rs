//! `milepost group replay`.

use clap::Args;
use milepost_history::EventId;
use milepost_ops::change::Request;

use super::live::AlwaysLiveFlags;
use super::readers::MoveFlags;
use super::topics::{self, TopicList};
use crate::failure::Failure;

const EXAMPLE: &str = "Example: milepost group replay billing --dry-run";
const HELP: &str = "\
`group replay` rewinds a running group to the records that it skipped, waits until it has committed them, \
and then moves it forward to where it was.

If you interrupt `group replay`, or somebody else resets the group, the command does not move the group \
forward. The group then processes some records twice, but the replay loses none.

By default, `group replay` replays the records that the group skipped by accident, and not those that you \
skipped with milepost or accepted with `group acknowledge`. If there are none, it replays the latest \
deliberate skip. To choose a skip, pass its id from `milepost group history` to --event.

To reprocess records that the group has read, use `milepost group reset`.";

/// The flags of `group replay`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLE, after_long_help = format!("{EXAMPLE}\n\n{HELP}"))]
pub(crate) struct Replay {
    /// Name of the group
    pub(super) group: String,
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
    let request = Request::Replay {
        group: flags.group.clone(),
        event: flags.event,
        without_bad_record: flags.without_bad_record,
    };
    let options = MoveFlags::default().options(&flags.topics.concat());
    flags.change.run_with(&flags.change.flags.session()?, request, options)
}
