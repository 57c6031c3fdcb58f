//! The output of the commands for users, ACLs, settings and brokers.

use milepost_client::acls::{Acl, PatternType, Permission, ResourceType};
use milepost_client::transactions::OpenTransaction;
use milepost_kafka_admin::plan::settings::Change;
use serde::Serialize;

/// The plan of a change, and its result.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Altered<Row> {
    /// Version of the document.
    pub(crate) version: u32,
    /// What the command changes, without what is already as requested.
    pub(crate) changes: Vec<Row>,
    /// Whether the cluster accepted the changes; false in a dry run, or if there are none.
    pub(crate) written: bool,
    /// Command line that undoes the changes; null if nothing was written, or no command can.
    pub(crate) undo: Option<String>,
}

/// A transaction that is open in a partition, and that no coordinator will end.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct HangingTransaction {
    /// Name of the topic.
    pub(crate) topic: String,
    /// Number of the partition.
    pub(crate) partition: i32,
    /// Offset of its first record.
    pub(crate) first_offset: i64,
    /// Id of its producer.
    pub(crate) producer_id: i64,
    /// Timestamp of its last record, in milliseconds since 1970.
    pub(crate) last_timestamp: i64,
}

impl From<&OpenTransaction> for HangingTransaction {
    fn from(open: &OpenTransaction) -> Self {
        Self {
            topic: open.partition.topic.to_string(),
            partition: open.partition.partition.0,
            first_offset: open.first_offset.0,
            producer_id: open.producer.id.0,
            last_timestamp: open.last_timestamp.0,
        }
    }
}

/// The SCRAM users of a cluster.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct UserList {
    /// Version of the document.
    pub(crate) version: u32,
    /// One entry for each user and mechanism.
    pub(crate) credentials: Vec<Credential>,
}

/// The password of a user for one mechanism.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Credential {
    /// User name.
    pub(crate) user: String,
    /// `SCRAM-SHA-256` or `SCRAM-SHA-512`.
    pub(crate) mechanism: &'static str,
    /// How often the password is hashed.
    pub(crate) iterations: i32,
}

/// The ACLs of a cluster.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct AclList {
    /// Version of the document.
    pub(crate) version: u32,
    /// The selected rules.
    pub(crate) acls: Vec<Rule>,
}

/// An ACL.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Rule {
    /// Principal, such as `User:alice`; `User:*` is everybody.
    pub(crate) principal: String,
    /// `allow` or `deny`.
    pub(crate) permission: &'static str,
    /// Operation, such as `Read`, `DescribeConfigs` or `All`.
    pub(crate) operation: String,
    /// `topic`, `group`, `cluster`, `transactional-id`, `delegation-token` or `user`.
    pub(crate) resource_type: &'static str,
    /// Name of the resource, or how names begin; the literal `*` is every resource of the type.
    pub(crate) name: String,
    /// `literal` or `prefixed`.
    pub(crate) pattern_type: &'static str,
    /// Address or range from which the client must connect; `*` is every address.
    pub(crate) host: String,
}

impl From<&Acl> for Rule {
    fn from(acl: &Acl) -> Self {
        Self {
            principal: acl.principal.clone(),
            permission: if acl.permission == Permission::Allow { "allow" } else { "deny" },
            operation: acl.operation.to_string(),
            resource_type: resource_word(acl.resource_type),
            name: acl.name.clone(),
            pattern_type: if acl.pattern_type == PatternType::Literal { "literal" } else { "prefixed" },
            host: acl.host.clone(),
        }
    }
}

/// The word for a type of resources, which is also the name of its flag.
pub(crate) const fn resource_word(resource: ResourceType) -> &'static str {
    match resource {
        ResourceType::Topic => "topic",
        ResourceType::Group => "group",
        ResourceType::Cluster => "cluster",
        ResourceType::TransactionalId => "transactional-id",
        ResourceType::DelegationToken => "delegation-token",
        ResourceType::User => "user",
    }
}

/// The settings of a topic or group.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct SettingList {
    /// Version of the document.
    pub(crate) version: u32,
    /// Its own settings; with `--all`, also the defaults.
    pub(crate) settings: Vec<Setting>,
}

/// A setting.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Setting {
    /// Name of the setting.
    pub(crate) name: String,
    /// The value that applies; null if there is none, or the broker hides it.
    pub(crate) value: Option<String>,
    /// Whether it was set for this topic or group.
    pub(crate) is_own: bool,
}

/// The change of a setting.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct SettingChange {
    /// Name of the setting.
    pub(crate) name: String,
    /// The value that applied before; null if there was none, or the broker hides it.
    pub(crate) old_value: Option<String>,
    /// Whether that was set for this topic or group.
    pub(crate) was_own: bool,
    /// The new value; null if the default applies again.
    pub(crate) new_value: Option<String>,
}

impl From<&Change> for SettingChange {
    fn from(change: &Change) -> Self {
        Self {
            name: change.name.clone(),
            old_value: change.old.as_ref().and_then(|old| old.value.clone()),
            was_own: change.old.as_ref().is_some_and(|old| old.is_own),
            new_value: change.new.clone(),
        }
    }
}

/// The brokers that a cluster names to its clients.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct BrokerList {
    /// Version of the document.
    pub(crate) version: u32,
    /// Id of the cluster; null if the broker does not report it.
    pub(crate) cluster_id: Option<String>,
    /// The brokers, by id.
    pub(crate) brokers: Vec<Broker>,
}

/// A broker.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Broker {
    /// Broker id.
    pub(crate) id: i32,
    /// Advertised address of the listener that this client uses.
    pub(crate) address: String,
    /// Rack or zone; null if it has none.
    pub(crate) rack: Option<String>,
}
