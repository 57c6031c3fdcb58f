//! Reads and changes the settings of one topic or group.

use std::collections::BTreeMap;

use milepost_wire::messages::describe_configs::DescribeConfigsResult;
use milepost_wire::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
};
use milepost_wire::{ApiKey, ErrorCode};

use crate::cluster::{Cluster, Target};
use crate::error::ClientError;
use crate::topics::describe_configs;

/// The operations of IncrementalAlterConfigs.
const SET: i8 = 0;
const DELETE: i8 = 1;

/// What has settings, with the resource types of Kafka's protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A topic.
    Topic = 2,
    /// A group, which need not exist.
    Group = 32,
}

impl Kind {
    /// `topic` or `group`.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Topic => "topic",
            Self::Group => "group",
        }
    }

    /// The config source of a value that was set for the resource itself.
    const fn own_source(self) -> i8 {
        match self {
            Self::Topic => 1,
            Self::Group => 8,
        }
    }
}

/// A setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Setting {
    /// The value that applies; `None` if there is none, or the broker hides it.
    pub value: Option<String>,
    /// Whether it was set for this topic or group.
    pub is_own: bool,
}

/// Whether the cluster applies a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// The cluster only checks the change.
    Check,
    /// The cluster applies the change.
    Write,
}

/// All settings by name, defaults included.
///
/// # Errors
/// If the cluster refuses or does not answer.
pub fn describe(
    cluster: &mut Cluster,
    kind: Kind,
    name: &str,
) -> Result<BTreeMap<String, Setting>, ClientError> {
    let read = |result: &DescribeConfigsResult<'_>| -> BTreeMap<String, Setting> {
        let settings = result.configs.iter().map(|config| {
            let value = if config.is_sensitive { None } else { config.value.map(str::to_owned) };
            (config.name.to_owned(), Setting { value, is_own: config.config_source == kind.own_source() })
        });
        settings.collect()
    };
    let deadline = cluster.deadline();
    let found = cluster.with(Target::Any, deadline, |connection| {
        let mut answers = describe_configs(connection, kind as i8, &[name], deadline, read)?;
        answers.pop().unwrap_or_else(|| Err(ClientError::incomplete("DescribeConfigs", name)))
    });
    match found {
        Err(error) if kind == Kind::Group && error.code() == Some(ErrorCode::InvalidRequest) => {
            let why = "groups have settings only since Kafka 4.0";
            Err(ClientError::refused(format!("settings of {name}"), ErrorCode::InvalidRequest, Some(why)))
        }
        found => found,
    }
}

/// Sets the settings that have a value, and removes the others. All changes take effect, or none.
///
/// # Errors
/// If the cluster refuses or does not answer.
pub fn alter(
    cluster: &mut Cluster,
    (kind, name): (Kind, &str),
    changes: &[(&str, Option<&str>)],
    mode: Mode,
) -> Result<(), ClientError> {
    let configs = changes.iter().map(|&(name, value)| AlterableConfig {
        name,
        config_operation: if value.is_some() { SET } else { DELETE },
        value,
    });
    let resource =
        AlterConfigsResource { resource_type: kind as i8, resource_name: name, configs: configs.collect() };
    let request =
        IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: mode == Mode::Check };
    let deadline = cluster.deadline();
    cluster.with(Target::Any, deadline, |connection| {
        let version = connection.version(ApiKey::IncrementalAlterConfigs)?;
        let answer: IncrementalAlterConfigsResponse<'_> =
            connection.call(&request, version, deadline)?.decode()?;
        let result = answer
            .responses
            .first()
            .ok_or_else(|| ClientError::incomplete("IncrementalAlterConfigs", name))?;
        let what = format!("cannot change the settings of {name}");
        ClientError::check_code(what, result.error_code, result.error_message)
    })
}
