//! `milepost group copy`.

use std::time::Duration;

use clap::Args;
use milepost_kafka_admin::by_record::Limits;
use milepost_kafka_admin::gather::Places;
use milepost_ops::change::{self as ops, Request};

use super::live::LiveFlags;
use super::plan_view;
use super::readers::MoveFlags;
use super::topics::{self, TopicList};
use crate::cluster_flags::parse_seconds_or_none;
use crate::failure::Failure;

/// The flags of `group copy`.
#[derive(Debug, Args)]
#[command(after_long_help = plan_view::HELP)]
pub(crate) struct Copy {
    /// Group to copy from; it may have members
    ///
    /// You can also copy offsets from a Flink savepoint or from a group in ZooKeeper, by giving its address
    /// as FROM. In that case, write the destination as `kafka://HOST/GROUP`.
    pub(super) from: String,
    /// Group to copy to; created if it does not exist
    ///
    /// To copy between two clusters, write both groups as kafka://HOST/GROUP, or use --from-profile.
    ///
    /// To copy offsets between two Kafka Connect source connectors, give their addresses as FROM and TO. The
    /// destination connector must be stopped.
    pub(super) to: String,
    /// Profile of the cluster to copy from
    ///
    /// With --from-profile, the other connection options, such as --bootstrap, apply only to the destination
    /// cluster.
    #[arg(long, value_name = "PROFILE", hide_short_help = true)]
    pub(super) from_profile: Option<String>,
    /// Only this topic, or partitions of it: orders:0,1
    ///
    /// To select several topics, repeat --topic or use commas: orders:0,1,refunds.
    #[arg(long = "topic", short, value_name = "TOPIC[:P,P]", value_parser = topics::parse)]
    topics: Vec<TopicList>,
    /// Copy only where the target is at one of these offsets
    #[arg(long, value_name = "OFFSET,...", value_delimiter = ',', hide_short_help = true)]
    if_at: Vec<ops::IfAt>,
    #[command(flatten)]
    places: PlaceFlags,
    #[command(flatten)]
    pub(super) change: LiveFlags,
    #[command(flatten)]
    moves: MoveFlags,
}

/// Where copied offsets go.
#[derive(Debug, Args)]
pub(super) struct PlaceFlags {
    /// Write the offsets of topic OLD for NEW; repeatable
    ///
    /// An asterisk in both names stands for any text: '*=source.*' adds the prefix "source." to every topic.
    #[arg(long = "map-topic", value_name = "OLD=NEW", value_parser = parse_topic_mapping)]
    maps: Vec<(String, String)>,
    /// Find positions by record time instead of offset
    ///
    /// Use --by-time if the same records have different offsets in the destination, as in a mirrored cluster.
    /// milepost then finds each offset by its record's timestamp, so the group may read some records again.
    ///
    /// --by-time needs the timestamp of the record at each source offset. If one is unknown, the command
    /// changes nothing, and exits with 1. CSV files contain no timestamps.
    #[arg(long)]
    by_time: bool,
    /// Find positions by the content of records
    ///
    /// Use --by-record for a mirrored topic, where records have different offsets. milepost finds the copy of
    /// the last record that the group read, and commits the offset after it. If it finds no safe offset in a
    /// partition, it changes nothing, and exits with 1. Check the assumptions that it prints
    /// before you confirm. To import a file this way, create it with `group export --fingerprints`.
    #[arg(long, conflicts_with = "by_time")]
    by_record: bool,
    /// With --by-record, wait this long for a mirror that lags
    #[arg(long, value_name = "SECONDS", value_parser = parse_seconds_or_none, requires = "by_record", conflicts_with = "by_time", hide_short_help = true)]
    wait: Option<Duration>,
    /// With --by-record, read at most this much in one pass over a partition
    #[arg(long, value_name = "MIB", default_value_t = Limits::DEFAULT_READ_MIB, value_parser = clap::value_parser!(u32).range(1..))]
    #[arg(requires = "by_record", conflicts_with = "by_time", hide_short_help = true)]
    search_mib: u32,
    /// Skip groups with members instead of failing
    #[arg(long)]
    skip_non_empty: bool,
}

impl PlaceFlags {
    pub(super) fn mapping(&self) -> ops::Mapping {
        let places = if self.by_record {
            Places::ByRecord(Limits { read_mib: self.search_mib, wait: self.wait.unwrap_or_default() })
        } else if self.by_time {
            Places::ByTime
        } else {
            Places::ByOffset
        };
        ops::Mapping { topics: self.maps.clone(), places, skip_non_empty: self.skip_non_empty }
    }
}

/// Parses `OLD=NEW` for groups. Either side may be empty, because Kafka allows a group with the empty name.
pub(super) fn parse_group_mapping(text: &str) -> Result<(String, String), String> {
    let (old, new) = text.split_once('=').ok_or("expected OLD=NEW")?;
    Ok((old.to_owned(), new.to_owned()))
}

/// Parses `OLD=NEW` for topics, whose names are never empty.
fn parse_topic_mapping(text: &str) -> Result<(String, String), String> {
    let (old, new) = parse_group_mapping(text)?;
    if old.is_empty() || new.is_empty() {
        return Err("expected OLD=NEW".to_owned());
    }
    Ok((old, new))
}

pub(super) fn run(copy: &Copy) -> Result<(), Failure> {
    let request = Request::Copy {
        from: copy.from.clone(),
        from_profile: copy.from_profile.clone(),
        to: copy.to.clone(),
        mapping: copy.places.mapping(),
    };
    let options = ops::Options { if_at: copy.if_at.clone(), ..copy.moves.options(&copy.topics.concat()) };
    copy.change.run_with(&copy.change.session()?, request, options)
}
