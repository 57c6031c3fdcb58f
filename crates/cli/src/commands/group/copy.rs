//! `milepost group copy`.

use clap::Args;
use milepost_kafka_admin::TopicFilter;
use milepost_kafka_admin::gather::Places;
use milepost_ops::change::{self as ops, Request};

use super::live::LiveFlags;
use super::plan_view;
use super::readers::MoveFlags;
use crate::failure::Failure;

/// The flags of `group copy`.
#[derive(Debug, Args)]
#[command(after_long_help = plan_view::HELP)]
pub(crate) struct Copy {
    /// Group to copy from; it may have members
    ///
    /// It can also be the address of a Flink savepoint, or of a group in ZooKeeper. Name the cluster with kafka://HOST/GROUP then.
    from: String,
    /// Group to copy to; created if it does not exist
    to: String,
    /// Only this topic, or partitions of it: orders:0,1
    ///
    /// Can be given several times.
    #[arg(long = "topic", short, value_name = "TOPIC[:P,P]")]
    topics: Vec<TopicFilter>,
    #[command(flatten)]
    places: PlaceFlags,
    #[command(flatten)]
    change: LiveFlags,
}

/// Where copied offsets go.
#[derive(Debug, Args)]
pub(super) struct PlaceFlags {
    /// Write the offsets of topic OLD for NEW; repeatable
    ///
    /// An asterisk in both names stands for any text: '*=source.*' adds the prefix "source." to every topic.
    #[arg(long = "map-topic", value_name = "OLD=NEW", value_parser = topics)]
    maps: Vec<(String, String)>,
    /// Find positions by record time instead of offset
    ///
    /// Use this for topics whose records have other offsets, such as those of a mirrored cluster. The group may read some
    /// records again. A partition without a known record time is left out, and the exit code is 1; CSV files have no times.
    #[arg(long)]
    by_time: bool,
    /// Skip groups with members instead of failing
    #[arg(long)]
    skip_non_empty: bool,
}

impl PlaceFlags {
    pub(super) fn mapping(&self) -> ops::Mapping {
        let places = if self.by_time { Places::ByTime } else { Places::ByOffset };
        ops::Mapping { topics: self.maps.clone(), places, skip_non_empty: self.skip_non_empty }
    }
}

/// Parses `OLD=NEW`. Either may be the group with the empty name.
pub(super) fn groups(text: &str) -> Result<(String, String), String> {
    let (old, new) = text.split_once('=').ok_or("expected OLD=NEW")?;
    Ok((old.to_owned(), new.to_owned()))
}

/// Parses `OLD=NEW` of topics, whose names are never empty.
fn topics(text: &str) -> Result<(String, String), String> {
    groups(text).and_then(|pair| {
        if pair.0.is_empty() || pair.1.is_empty() { Err("expected OLD=NEW".to_owned()) } else { Ok(pair) }
    })
}

pub(super) fn run(copy: &Copy) -> Result<(), Failure> {
    let request =
        Request::Copy { from: copy.from.clone(), to: copy.to.clone(), mapping: copy.places.mapping() };
    copy.change.run(request, &copy.topics, &MoveFlags::default())
}
