//! The operations on topics: create, list, describe, add partitions and delete.

mod add_partitions;
mod configs;
mod create;
mod delete;
mod delete_records;
mod describe;

pub use add_partitions::{add_partitions, check_partitions, time_until_quota};
pub(crate) use configs::ask as describe_configs;
pub use configs::{
    Settings, TopicConfig, inits_offsets, removal_defaults, settings_of_a_broker, settings_of_topics,
};
pub use create::{NewTopic, await_leaders, create};
pub use delete::{delete, missing};
pub use delete_records::delete_records;
pub use describe::{Described, PartitionDescription, TopicDescription, describe, list};
