//! AlterConfigs and IncrementalAlterConfigs: changes of settings while the broker runs.
//!
//! A change is a record in the metadata log, and takes effect once that is durable. Invalid settings are
//! refused before anything is written, so a resource gets all of its changes or none. Some of the broker's
//! settings can only be set when it starts, as in Kafka.

use std::collections::{BTreeMap, BTreeSet};

use milepost_config::{
    BROKER_SETTINGS, GroupSettings, HOLD_BYTES, Kind, PlantedBug, TOPIC_SETTINGS, TopicSetting,
    TopicSettings, check_broker_configs, check_group_configs, check_topic_configs,
};
use milepost_metadata::Topic;
use milepost_model::Offset;
use milepost_wire::ErrorCode;

use crate::access::GroupPermit;
use crate::errors::Refusal;
use crate::node::Node;
use crate::node::durable::ChangeResult;
use crate::request::Context;
use crate::topics;

/// The kinds of resources that have settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ResourceType {
    Topic,
    Broker,
    BrokerLogger,
    ClientMetrics,
    Group,
}

impl ResourceType {
    /// Every kind, in the order of their numbers.
    pub(crate) const ALL: [Self; 5] =
        [Self::Topic, Self::Broker, Self::BrokerLogger, Self::ClientMetrics, Self::Group];

    /// The number on the wire.
    pub(crate) const fn code(self) -> i8 {
        match self {
            Self::Topic => 2,
            Self::Broker => 4,
            Self::BrokerLogger => 8,
            Self::ClientMetrics => 16,
            Self::Group => 32,
        }
    }

    /// The kind with this number.
    pub(crate) fn from_code(code: i8) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.code() == code)
    }
}

/// What a request does with one setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operation {
    Set,
    Delete,
    Append,
    Subtract,
}

impl Operation {
    /// The operation with this number on the wire.
    pub(crate) fn from_code(code: i8) -> Result<Self, i8> {
        match code {
            0 => Ok(Self::Set),
            1 => Ok(Self::Delete),
            2 => Ok(Self::Append),
            3 => Ok(Self::Subtract),
            unknown => Err(unknown),
        }
    }

    fn name(self) -> &'static str {
        match self {
            Self::Set => "SET",
            Self::Delete => "DELETE",
            Self::Append => "APPEND",
            Self::Subtract => "SUBTRACT",
        }
    }
}

/// One setting of a request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SettingChange<'a> {
    pub(crate) name: &'a str,
    /// The operation, or its unknown number.
    pub(crate) operation: Result<Operation, i8>,
    pub(crate) value: Option<&'a str>,
}

/// What happens to the settings that a request does not name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unnamed {
    /// They get their defaults.
    Reset,
    /// They keep their values.
    Keep,
}

/// One resource of a request.
#[derive(Clone, Debug)]
pub(crate) struct ResourceChange<'a> {
    pub(crate) resource_type: i8,
    pub(crate) name: &'a str,
    pub(crate) settings: Vec<SettingChange<'a>>,
}

/// The result for one resource, until the response is sent.
#[derive(Debug)]
pub(crate) struct Altered {
    pub(crate) resource_type: i8,
    pub(crate) name: String,
    pub(crate) result: Result<(), Refusal>,
}

impl ChangeResult for Altered {
    fn refuse(&mut self, code: ErrorCode) {
        self.result.refuse(code);
    }
}

/// Whether a request takes effect or is only checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ChangeMode {
    Apply,
    ValidateOnly,
}

/// Checks every resource and writes the changes. Returns the result for each, and the position of the last
/// record: the response must wait for it.
pub(crate) fn alter(
    node: &mut Node,
    context: Context<'_>,
    mode: ChangeMode,
    unnamed: Unnamed,
    resources: &[ResourceChange<'_>],
) -> (Vec<Altered>, Option<Offset>) {
    let mut seen = BTreeSet::new();
    let identity = |resource: &ResourceChange<'_>| (resource.resource_type, resource.name.to_owned());
    let repeated: BTreeSet<_> =
        resources.iter().map(identity).filter(|id| !seen.insert(id.clone())).collect();
    let mut last = None;
    let mut altered = Vec::new();
    let mut done = BTreeSet::new();
    for resource in resources.iter().filter(|resource| done.insert(identity(resource))) {
        let result = if repeated.contains(&identity(resource)) {
            Err(invalid_request("Each resource must appear at most once."))
        } else {
            alter_one(node, context, mode, unnamed, resource, &mut last)
        };
        altered.push(Altered {
            resource_type: resource.resource_type,
            name: resource.name.to_owned(),
            result,
        });
    }
    (altered, last)
}

fn invalid_request(why: impl Into<std::borrow::Cow<'static, str>>) -> Refusal {
    Refusal::with_message(ErrorCode::InvalidRequest, why)
}

fn invalid_config(why: impl Into<std::borrow::Cow<'static, str>>) -> Refusal {
    Refusal::with_message(ErrorCode::InvalidConfig, why)
}

fn alter_one(
    node: &mut Node,
    context: Context<'_>,
    mode: ChangeMode,
    unnamed: Unnamed,
    resource: &ResourceChange<'_>,
    last: &mut Option<Offset>,
) -> Result<(), Refusal> {
    check_names(resource)?;
    check_values(resource)?;
    // The permission comes before everything that depends on the state of the resource.
    match ResourceType::from_code(resource.resource_type) {
        Some(ResourceType::Topic) => alter_topic(node, context, mode, unnamed, resource, last),
        Some(ResourceType::Broker) => alter_broker(node, context, mode, unnamed, resource, last),
        Some(ResourceType::BrokerLogger) => {
            node.access(context.key).cluster()?;
            let why = "Log levels cannot be changed while the broker runs; set them when it starts.";
            Err(invalid_request(why))
        }
        Some(ResourceType::ClientMetrics) => {
            node.access(context.key).cluster()?;
            Err(invalid_request("This broker does not support client metrics."))
        }
        Some(ResourceType::Group) => alter_group(node, context, mode, unnamed, resource, last),
        None => Err(invalid_request(format!("Unknown resource type {}", resource.resource_type))),
    }
}

/// Each setting may be named once.
fn check_names(resource: &ResourceChange<'_>) -> Result<(), Refusal> {
    let mut names = BTreeSet::new();
    if resource.settings.iter().all(|setting| names.insert(setting.name)) {
        return Ok(());
    }
    Err(invalid_request("Error due to duplicate config keys"))
}

/// Every operation except a deletion needs a value.
fn check_values(resource: &ResourceChange<'_>) -> Result<(), Refusal> {
    let needs_value = |setting: &&SettingChange<'_>| setting.operation != Ok(Operation::Delete);
    let missing: Vec<&str> = resource
        .settings
        .iter()
        .filter(needs_value)
        .filter(|setting| setting.value.is_none())
        .map(|setting| setting.name)
        .collect();
    if missing.is_empty() {
        return Ok(());
    }
    Err(invalid_request(format!("Null value not supported for : {}", missing.join(", "))))
}

fn alter_broker(
    node: &mut Node,
    context: Context<'_>,
    mode: ChangeMode,
    unnamed: Unnamed,
    resource: &ResourceChange<'_>,
    last: &mut Option<Offset>,
) -> Result<(), Refusal> {
    let permit = node.access(context.key).cluster()?;
    let node_id = node.settings().node_id;
    let broker = resource.name;
    if !broker.is_empty() && !node.placement().answers_for_name(broker) {
        let why = format!("Unexpected broker id, expected {node_id}, but received {broker}");
        return Err(invalid_request(why));
    }
    let own =
        node.metadata().configs_of_broker(&permit, broker).map(|set| set.configs.clone()).unwrap_or_default();
    let values = &node.settings().values;
    let present_list = |name: &str| {
        let settings = BROKER_SETTINGS.iter().filter(|setting| matches!(setting.kind, Kind::List(_)));
        settings.into_iter().find(|setting| setting.name == name).map(|setting| values.get(setting).0)
    };
    let changed = apply(&own, unnamed, &resource.settings, present_list)?;
    check_broker_configs(&changed).map_err(invalid_request)?;
    let mut new = changed.iter().filter(|(name, value)| own.get(*name) != Some(value));
    new.try_for_each(|(name, _)| node.metadata().check_scope_of_change(broker, name))
        .map_err(invalid_request)?;
    node.metadata()
        .check_broker_change(broker, &changed)
        .map_err(|error| invalid_request(error.to_string()))?;
    if mode == ChangeMode::ValidateOnly {
        return Ok(());
    }
    // Also if nothing changes: the response must not overtake an earlier change that is not durable.
    node.metadata().check_broker_not_changing(broker)?;
    if changed != own {
        *last = Some(node.controller().change_broker_configs(broker, changed, context.now)?);
    }
    Ok(())
}

fn alter_topic(
    node: &mut Node,
    context: Context<'_>,
    mode: ChangeMode,
    unnamed: Unnamed,
    resource: &ResourceChange<'_>,
    last: &mut Option<Offset>,
) -> Result<(), Refusal> {
    let present = match node.metadata().topic(node.access(context.key).topic(resource.name)?) {
        Ok(topic) => Some(topic),
        Err(ErrorCode::UnknownTopicOrPartition) => None,
        Err(code) => return Err(code.into()),
    };
    let own = present.as_ref().map(|topic| topic.configs.clone()).unwrap_or_default();
    let values = &node.settings().values;
    let present_list = |name: &str| find_list(name).map(|list| TopicSettings::new(&own, values).get(list));
    let unnamed =
        if node.settings().planted.is(PlantedBug::OtherSettingReset) { Unnamed::Reset } else { unnamed };
    let changed = apply(&own, unnamed, &resource.settings, present_list)?;
    if resource.name.is_empty() {
        return Err(invalid_request("Default topic resources are not allowed."));
    }
    topics::check_name(resource.name)
        .map_err(|why| Refusal::with_message(ErrorCode::InvalidTopicException, why))?;
    check_topic_configs(&changed, values).map_err(|error| invalid_config(error.0))?;
    let Some(topic) = present else {
        let why = format!("The topic '{}' does not exist.", resource.name);
        return Err(Refusal::with_message(ErrorCode::UnknownTopicOrPartition, why));
    };
    check_offsets_are_kept(&topic, &TopicSettings::new(&changed, values))?;
    if mode == ChangeMode::ValidateOnly {
        return Ok(());
    }
    // Also if nothing changes: the response must not overtake an earlier change that is not durable.
    node.metadata().check_not_changing(&topic)?;
    if changed != own {
        *last = Some(node.controller().change_topic(&topic, context.now, |topic| topic.configs = changed)?);
    }
    Ok(())
}

/// How many groups may have settings of their own. The server keeps them in memory, also for groups that do
/// not exist.
const GROUPS_WITH_CONFIGS_MAX: usize = 100_000;

fn alter_group(
    node: &mut Node,
    context: Context<'_>,
    mode: ChangeMode,
    unnamed: Unnamed,
    resource: &ResourceChange<'_>,
    last: &mut Option<Offset>,
) -> Result<(), Refusal> {
    let group = node.access(context.key).group(resource.name)?;
    let own = node.metadata().configs_of_group(&group).map(|set| set.configs.clone()).unwrap_or_default();
    let mut changed = apply(&own, unnamed, &resource.settings, |_| None)?;
    if resource.name.is_empty() {
        return Err(invalid_request("Default group resources are not allowed."));
    }
    check_group_configs(&changed, &node.settings().values).map_err(invalid_config)?;
    check_hold(node, context, &group, &own, &mut changed)?;
    let is_new = own.is_empty() && !changed.is_empty();
    if is_new && node.metadata().groups_with_configs_count(&group) >= GROUPS_WITH_CONFIGS_MAX {
        return Err(invalid_request(format!(
            "Too many groups have their own configs; the limit is {GROUPS_WITH_CONFIGS_MAX}"
        )));
    }
    if mode == ChangeMode::ValidateOnly {
        return Ok(());
    }
    node.metadata().check_group_not_changing(&group)?;
    if changed != own {
        *last = Some(node.controller().change_group_configs(&group, changed, context.now)?);
    }
    Ok(())
}

/// A hold overrides the retention of its topics, so it needs the right to change that. It keeps the size with
/// which it was admitted.
fn check_hold(
    node: &Node,
    context: Context<'_>,
    group: &GroupPermit<'_>,
    own: &BTreeMap<String, String>,
    changed: &mut BTreeMap<String, String>,
) -> Result<(), Refusal> {
    let values = &node.settings().values;
    let Some(hold) = GroupSettings::new(changed, values).hold() else { return Ok(()) };
    let granted = GroupSettings::new(own, values).hold().filter(|old| old.max_bytes >= hold.max_bytes);
    for topic in
        hold.topics.iter().filter(|topic| granted.as_ref().is_none_or(|old| !old.topics.contains(*topic)))
    {
        topics::check_name(topic).map_err(invalid_config)?;
        let denied = |code| {
            Refusal::with_message(code, format!("a hold on the topic {topic} needs AlterConfigs on it"))
        };
        node.access(context.key).topic(topic).map_err(denied)?;
    }
    if granted.is_none() {
        node.holds().ok_or(ErrorCode::NotController)?.admit(group, &hold)?;
    }
    changed.insert(HOLD_BYTES.to_owned(), hold.max_bytes.to_string());
    Ok(())
}

/// Kafka allows the deletion of committed offsets by age. Consumers would then silently start from the
/// beginning or the end.
fn check_offsets_are_kept(topic: &Topic, changed: &TopicSettings<'_>) -> Result<(), Refusal> {
    let is_compacted_only =
        changed.has_word("cleanup.policy", "compact") && !changed.has_word("cleanup.policy", "delete");
    if !topic.is_internal || is_compacted_only {
        return Ok(());
    }
    Err(invalid_config(format!(
        "The cleanup.policy of {} must be compact; any other policy would lose committed offsets.",
        topic.name
    )))
}

/// The settings of a resource after a change, not yet checked. `present_list` returns the current value of a
/// setting that is a list.
fn apply<'v>(
    own: &BTreeMap<String, String>,
    unnamed: Unnamed,
    settings: &[SettingChange<'_>],
    present_list: impl Fn(&str) -> Option<&'v str>,
) -> Result<BTreeMap<String, String>, Refusal> {
    let mut changed = match unnamed {
        Unnamed::Reset => BTreeMap::new(),
        Unnamed::Keep => own.clone(),
    };
    for setting in settings {
        let operation = setting.operation.map_err(|code| {
            invalid_request(format!("Unknown config operation {code} for {}", setting.name))
        })?;
        let value = setting.value.unwrap_or_default();
        let value = match operation {
            Operation::Delete => {
                changed.remove(setting.name);
                continue;
            }
            Operation::Set => milepost_config::stored_value(value).to_owned(),
            Operation::Append | Operation::Subtract => {
                let present =
                    present_list(setting.name).ok_or_else(|| not_a_list(operation, setting.name))?;
                edit_list(operation, present, value)
            }
        };
        changed.insert(setting.name.to_owned(), value);
    }
    Ok(changed)
}

fn find_list(name: &str) -> Option<&'static TopicSetting> {
    TOPIC_SETTINGS.iter().find(|setting| setting.name == name && matches!(setting.kind, Kind::List(_)))
}

fn not_a_list(operation: Operation, name: &str) -> Refusal {
    let operation = operation.name();
    invalid_config(format!("Can't {operation} to key {name} because its type is not LIST."))
}

/// Appends the words of `change` to the list, each once, or removes them.
fn edit_list(operation: Operation, present: &str, change: &str) -> String {
    let mut words: Vec<&str> = present.split(',').map(str::trim).filter(|word| !word.is_empty()).collect();
    for word in change.split(',').map(str::trim).filter(|word| !word.is_empty()) {
        let at = words.iter().position(|present| *present == word);
        match (operation, at) {
            (Operation::Subtract, Some(at)) => drop(words.remove(at)),
            (Operation::Append, None) => words.push(word),
            _ => {}
        }
    }
    words.join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_are_added_once_and_taken_out() {
        assert_eq!(edit_list(Operation::Append, "delete", "compact"), "delete,compact");
        assert_eq!(edit_list(Operation::Append, "delete", "delete, compact"), "delete,compact");
        assert_eq!(edit_list(Operation::Append, "", "compact"), "compact");
        assert_eq!(edit_list(Operation::Subtract, "delete,compact", "delete"), "compact");
        assert_eq!(edit_list(Operation::Subtract, "compact", "delete"), "compact");
        assert_eq!(edit_list(Operation::Subtract, "compact", "compact"), "");
    }

    #[test]
    fn kinds_and_operations_have_kafkas_numbers() {
        for kind in ResourceType::ALL {
            assert_eq!(ResourceType::from_code(kind.code()), Some(kind));
        }
        assert_eq!(ResourceType::from_code(1), None);
        assert_eq!((0..5).map(Operation::from_code).filter(Result::is_ok).count(), 4);
    }
}
