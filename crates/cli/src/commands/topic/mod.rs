//! `milepost topic`: one file per command.

mod alter;
mod create;
mod delete;
mod describe;
mod list;

use clap::Subcommand;

use super::config;
use crate::failure::Failure;

/// The commands.
#[derive(Debug, Subcommand)]
pub(crate) enum Topic {
    /// Create a topic
    ///
    /// The command returns as soon as clients can use the topic.
    Create(create::Create),
    /// List topics
    List(list::List),
    /// Show the partitions, offsets and settings of topics
    Describe(describe::Describe),
    /// Show or change the settings of a topic
    Config(config::TopicConfig),
    /// Add partitions to a topic
    ///
    /// Partitions cannot be removed again. Producers choose the partition of a record from its key and the
    /// number of partitions. After the change, new records of many keys go to another partition than the old
    /// ones, and consumers may read them out of order.
    ///
    /// Consumers discover new partitions within 5 minutes (`metadata.max.age.ms`). With
    /// `auto.offset.reset=latest`, they skip the records that were written to a new partition before they
    /// discovered it. So milepost first commits the start of each new partition for their groups.
    Alter(alter::Alter),
    /// Delete topics and all their records
    Delete(delete::Delete),
}

/// Runs the command.
pub(crate) fn run(topic: &Topic) -> Result<(), Failure> {
    match topic {
        Topic::Create(create) => create::run(create),
        Topic::List(list) => list::run(list),
        Topic::Describe(describe) => describe::run(describe),
        Topic::Config(command) => config::run_for_topic(command),
        Topic::Alter(alter) => alter::run(alter),
        Topic::Delete(delete) => delete::run(delete),
    }
}
