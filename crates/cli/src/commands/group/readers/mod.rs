//! The commands of `group` for readers with addresses. Each command's own file has the flags, and calls this
//! module if the user names an address.

pub(super) mod history;
pub(super) mod show;

use clap::Args;
use milepost_kafka_admin::TopicFilter;
use milepost_ops::change::Options;
use milepost_positions::Consent;

use crate::help_topics::ADDRESS_HEADING;

/// The flags of moves by address.
#[derive(Debug, Default, Args)]
pub(super) struct MoveFlags {
    /// Move only this lane of the reader
    ///
    /// --lane limits the change to one partition, or to its equivalent in another system, such as a Kinesis
    /// shard. Use the name that `group describe` shows, and repeat the flag to select several. If you also
    /// pass --topic, the command changes everything that either flag selects.
    #[arg(long = "lane", value_name = "LANE", help_heading = ADDRESS_HEADING, hide_short_help = true)]
    pub(super) lanes: Vec<String>,
    /// Allow a move that cannot be undone
    #[arg(long, help_heading = ADDRESS_HEADING, hide_short_help = true)]
    pub(super) irreversible: bool,
    /// Move a reader by deleting it and creating it at the target
    ///
    /// NATS cannot always reset an existing consumer, and before version 2.14 it never can. With --recreate,
    /// milepost deletes the consumer and creates it again at the new position. That can change the consumer's
    /// deliver policy to by_start_sequence.
    #[arg(long, help_heading = ADDRESS_HEADING, hide_short_help = true)]
    pub(super) recreate: bool,
}

impl MoveFlags {
    /// The options of a change of these topics.
    pub(super) fn options(&self, topics: &[TopicFilter]) -> Options {
        Options {
            topics: topics.to_vec(),
            lanes: self.lanes.clone(),
            consent: Consent { irreversible: self.irreversible, recreate: self.recreate },
            ..Options::default()
        }
    }
}
