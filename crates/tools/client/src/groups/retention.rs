//! The retention of the offsets of single groups: a setting of groups that only milepost's server has.

use std::collections::BTreeSet;

use milepost_wire::messages::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResponse, DescribeConfigsResult,
};
use milepost_wire::messages::list_config_resources::{
    ListConfigResourcesRequest, ListConfigResourcesResponse,
};
use milepost_wire::{ApiKey, ErrorCode};

use super::{PROTECTED_TOPICS, PerGroup, protected_topics};
use crate::cluster::{Cluster, Target};
use crate::error::ClientError;
use crate::settings::{self, Kind, Mode};

const SETTING: &str = "offsets.retention.minutes";
/// The resource type of groups, and the config source of a value that was set for the group itself.
const GROUP: i8 = 32;
const SET_ON_THE_GROUP: i8 = 8;
/// The first version of ListConfigResources that knows groups. Every milepost server has it.
const LISTS_GROUPS_FROM: i16 = 1;
/// The most groups in one request.
const GROUPS_PER_REQUEST: usize = 500;

/// How long unused offsets are kept. A longer time is greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Retention {
    /// For this many minutes.
    Minutes(i32),
    /// They never expire.
    Forever,
}

/// The retention of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupRetention {
    /// What was set for the group.
    pub own: Option<Retention>,
    /// The retention of groups that have no setting of their own.
    pub default: Retention,
    /// Whether the group is protected, which overrides both.
    pub is_protected: bool,
}

impl GroupRetention {
    /// The retention that applies to the group.
    #[must_use]
    pub fn effective(self) -> Retention {
        self.overriding_default().unwrap_or(self.default)
    }

    /// The retention that the group's protection or its own setting gives it. `None` if the default applies.
    #[must_use]
    pub fn overriding_default(self) -> Option<Retention> {
        if self.is_protected { Some(Retention::Forever) } else { self.own }
    }
}

/// The groups that have any setting of their own.
///
/// # Errors
/// If the cluster does not answer, or refuses.
pub fn with_settings(cluster: &mut Cluster) -> Result<BTreeSet<String>, ClientError> {
    let request = ListConfigResourcesRequest { resource_types: vec![GROUP] };
    let deadline = cluster.deadline();
    cluster.with(Target::Any, deadline, |connection| {
        let version = connection.version(ApiKey::ListConfigResources)?;
        let answer: ListConfigResourcesResponse<'_> =
            connection.call(&request, version, deadline)?.decode()?;
        ClientError::check_code("groups with settings", answer.error_code, None)?;
        Ok(answer.config_resources.iter().map(|resource| resource.resource_name.to_owned()).collect())
    })
}

/// The retention of these groups, which need not exist. `None` if the cluster has no such setting.
///
/// # Errors
/// If the cluster does not answer. Each group has its own error.
pub fn retention(
    cluster: &mut Cluster,
    names: &[&str],
) -> Result<PerGroup<Option<GroupRetention>>, ClientError> {
    if names.is_empty() {
        return Ok(PerGroup::new());
    }
    let deadline = cluster.deadline();
    cluster.with(Target::Any, deadline, |connection| {
        // Kafka before 4.0 would log an error with a stack trace.
        let listing_version = connection.version(ApiKey::ListConfigResources);
        let knows_groups = listing_version.is_ok_and(|version| version >= LISTS_GROUPS_FROM);
        if !knows_groups {
            return Ok(names.iter().map(|&name| (name.to_owned(), Ok(None))).collect());
        }

        let version = connection.version(ApiKey::DescribeConfigs)?;
        let mut parts = names.chunks(GROUPS_PER_REQUEST);
        let mut found = PerGroup::new();
        connection.pipeline(parts.clone().map(request), version, deadline, |answer| {
            let answer: DescribeConfigsResponse<'_> = answer.decode()?;
            for &name in parts.next().into_iter().flatten() {
                let outcome = match answer.results.iter().find(|result| result.resource_name == name) {
                    Some(result) => read(result),
                    None => Err(ClientError::incomplete("DescribeConfigs", name)),
                };
                found.insert(name.to_owned(), outcome);
            }
            Ok(())
        })?;
        Ok(found)
    })
}

fn request<'a>(names: &[&'a str]) -> DescribeConfigsRequest<'a> {
    let resources = names.iter().map(|name| DescribeConfigsResource {
        resource_type: GROUP,
        resource_name: name,
        configuration_keys: Some(vec![SETTING, PROTECTED_TOPICS]),
    });
    DescribeConfigsRequest { resources: resources.collect(), include_synonyms: true, ..Default::default() }
}

fn read(result: &DescribeConfigsResult<'_>) -> Result<Option<GroupRetention>, ClientError> {
    // This broker does not know settings of groups.
    if result.error_code == ErrorCode::InvalidRequest {
        return Ok(None);
    }
    ClientError::check_code(
        format!("settings of {}", result.resource_name),
        result.error_code,
        result.error_message,
    )?;
    let Some(config) = result.configs.iter().find(|config| config.name == SETTING) else { return Ok(None) };

    // The synonyms have the setting's value at each level at which it is set: the group, and the levels below
    // it.
    let own = config.synonyms.iter().find(|synonym| synonym.source == SET_ON_THE_GROUP);
    let own = own.and_then(|synonym| parse_minutes(synonym.value?));
    let default = config.synonyms.iter().find(|synonym| synonym.source != SET_ON_THE_GROUP);
    let default = default.and_then(|synonym| parse_minutes(synonym.value?));
    let default = default.ok_or_else(|| ClientError::incomplete("DescribeConfigs", SETTING))?;

    let topics =
        result.configs.iter().find(|config| config.name == PROTECTED_TOPICS).and_then(|config| config.value);
    let is_protected = protected_topics(topics.unwrap_or_default()).next().is_some();
    Ok(Some(GroupRetention { own, default, is_protected }))
}

fn parse_minutes(value: &str) -> Option<Retention> {
    let minutes = value.trim().parse().ok()?;
    Some(if minutes < 0 { Retention::Forever } else { Retention::Minutes(minutes) })
}

/// Sets the retention of a group, or removes its own with `None`.
///
/// # Errors
/// If the cluster does not answer, or refuses.
pub fn set_retention(cluster: &mut Cluster, group: &str, own: Option<Retention>) -> Result<(), ClientError> {
    let value = own.map(|own| match own {
        Retention::Minutes(minutes) => minutes.to_string(),
        Retention::Forever => "-1".to_owned(),
    });
    settings::alter(cluster, (Kind::Group, group), &[(SETTING, value.as_deref())], Mode::Write)
}
