//! Configuration: every setting by its Kafka name, from flags, environment and file, checked before anything
//! starts.
//!
//! `settings.rs` has the table of broker settings, `listener_settings.rs` that of settings that can differ
//! between listeners, `topic.rs` that of topics and `group.rs` that of groups. A name that is in no table is
//! an error, and the message suggests the nearest one. `unserved.rs` has the settings of Kafka that are
//! refused for a reason or have no effect, and `adapted.rs` the values of Kafka for which the server uses
//! others. The rest of the broker reads [`BrokerSettings`], which has types, and units in the names of its
//! fields.

mod adapted;
mod audit;
mod connections;
mod dynamic;
mod endpoint;
mod environment;
mod error;
mod group;
mod history;
mod jaas_file;
mod kind;
mod listener_settings;
mod listener_values;
mod listeners;
mod load;
mod logs;
mod lookup;
mod memory;
mod misspelling;
mod monitoring;
mod own_settings;
mod partition;
mod pem;
mod planted_bug;
mod protection;
pub mod random;
mod reported;
mod security;
mod setting;
mod settings;
mod shared;
#[cfg(test)]
mod tests;
mod tokens;
mod topic;
pub mod topics;
mod transaction_settings;
mod turns;
mod typed;
mod unserved;
mod value;

pub use audit::{AuditFormat, AuditSettings, AuditTarget};
pub use connections::ConnectionLimits;
pub use dynamic::{check_broker_configs, is_dynamic, is_without_effect};
pub use endpoint::Endpoint;
pub use error::ConfigError;
pub use group::{GROUP_SETTINGS, GroupSetting, GroupSettings, HOLD_BYTES, check_group_configs};
pub use history::HistorySettings;
pub use kind::Kind;
pub use kind::stored_value;
pub use listener_settings::LISTENER_SETTINGS;
pub use listeners::{Listener, ListenerId};
pub use load::Loader;
pub use logs::{cluster_log_settings, log_settings};
pub use lookup::broker_setting;
pub use memory::MemoryLimits;
pub use monitoring::{MonitoringSettings, parse_metrics_address};
pub use partition::partition_config;
pub use pem::Pem;
pub use planted_bug::{Planted, PlantedBug};
pub use protection::IGNORE_SETTING;
pub use protection::Protection;
pub use reported::{MIN_IN_SYNC, REPORTED_SETTINGS, ReportedSetting};
pub use security::{ClientAuth, LoginSettings, Security, TlsSettings, TlsVersion};
pub use setting::Setting;
pub use settings::BROKER_SETTINGS;
pub use shared::{OFFSETS_RETENTION, SHARED_SETTINGS, keeps_as_much};
pub use tokens::{KeySource, TokenSettings};
pub use topic::REPLICATION_SETTINGS;
pub use topic::{InvalidTopicConfig, TOPIC_SETTINGS, TopicSetting, TopicSettings, check_topic_configs};
pub use turns::TurnSizes;
pub use typed::BrokerSettings;
pub use unserved::{UNSERVED_SETTINGS, Unserved, UnservedSetting};
pub use value::{Source, StoreMemory, Values};
