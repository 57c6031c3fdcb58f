//! `milepost topic create`.

use clap::Args;
use milepost_client::topics::{self, NewTopic};

use crate::cluster_flags::{ClusterFlags, Format};
use crate::commands::config::parse_setting;
use crate::documents::topics::TopicCreate;
use crate::failure::Failure;
use crate::output;

/// The flags of `topic create`.
#[derive(Debug, Args)]
pub(crate) struct Create {
    /// Name of the topic
    name: String,
    /// Number of partitions [default: set by the cluster]
    #[arg(long, short, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Option<i32>,
    /// Replication factor [default: set by the cluster]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    replicas: Option<i16>,
    /// Set a topic setting, such as retention.ms=3600000; repeatable
    #[arg(long = "config", short, value_name = "NAME=VALUE", value_parser = parse_setting)]
    configs: Vec<(String, String)>,
    /// Succeed if the topic exists, and do not change it
    #[arg(long)]
    if_not_exists: bool,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
    #[command(flatten)]
    cluster: ClusterFlags,
}

pub(super) fn run(create: &Create) -> Result<(), Failure> {
    let mut cluster = create.cluster.connect()?;
    let topic = NewTopic {
        name: create.name.clone(),
        partitions: create.partitions,
        replicas: create.replicas,
        configs: create.configs.clone(),
    };
    let (word, id) = match topics::create(&mut cluster, &topic) {
        Err(error) if create.if_not_exists && error.is_existing_topic() => {
            let metadata = cluster.metadata(Some(&[topic.name.as_str()]))?;
            ("unchanged", metadata.existing_topic(&topic.name)?.id)
        }
        created => ("created", created?),
    };
    let id = id.map(|id| id.to_string());
    match create.format {
        Format::Text => output::print(&format!("{word} {}\n", topic.name)),
        Format::Json => output::print_json(&TopicCreate { name: topic.name, id }),
    }
}
