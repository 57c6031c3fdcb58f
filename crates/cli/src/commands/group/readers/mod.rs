//! The commands of `group` for addresses. Each command's own file has the flags, and comes here if its line names an address.

pub(super) mod history;
pub(super) mod show;

use clap::Args;

use super::select;
use crate::cluster_flags::SAFETY_HEADING;

/// What the help of a command says about addresses.
pub(crate) const HELP: &str = "\
In place of a group, you can give the address of a reader in another system, such as a NATS consumer. Leave out the end of the path to \
select several: nats://HOST/STREAM means all consumers of that stream. The forms are:
  postgres://USER@HOST/DATABASE/SLOT    connect+http://HOST:8083/CONNECTOR
  nats://HOST/STREAM/CONSUMER           kcl://REGION/TABLE?stream=NAME
  zookeeper://HOST/GROUP                flink:///PATH
  kafka://HOST:9092/GROUP               pulsar+http://HOST:8080/TENANT/NAMESPACE/TOPIC/SUBSCRIPTION";

/// The flags of moves by address.
#[derive(Debug, Default, Args)]
pub(super) struct MoveFlags {
    /// With an address: move only this lane of the reader
    ///
    /// A lane is a partition, a shard or a stream, as `group describe` shows it. Can be given several times. With --topic, the command
    /// moves the lanes that either flag chooses.
    #[arg(long = "lane", value_name = "LANE", help_heading = select::HEADING, hide_short_help = true)]
    pub(super) lanes: Vec<String>,
    /// Allow a move that cannot be undone
    #[arg(long, help_heading = SAFETY_HEADING, hide_short_help = true)]
    pub(super) irreversible: bool,
    /// Move a reader by deleting it and creating it at the target
    ///
    /// Old NATS servers have no other way to move a consumer. This changes its configuration.
    #[arg(long, help_heading = SAFETY_HEADING, hide_short_help = true)]
    pub(super) recreate: bool,
}
