//! What the documents of all changes have in common.

use milepost_client::Cluster;
use serde::Serialize;

use crate::{Code, Session};

/// The fields that every change of groups or readers adds to its plan and its result.
#[derive(Debug, Default, Serialize, schemars::JsonSchema)]
pub struct PlanFields {
    /// The clusters or servers that it changes.
    pub clusters: Vec<ClusterName>,
    /// What may go wrong. After the change, also what has gone wrong.
    pub warnings: Vec<Remark>,
    /// Why milepost does not apply the plan.
    pub refusals: Vec<Remark>,
}

/// A cluster or a server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
pub struct ClusterName {
    /// The brokers as they were named, or the address of another system.
    pub address: String,
    /// The id of a Kafka cluster; null if it has none.
    pub id: Option<String>,
    /// The profile; null without one.
    pub profile: Option<String>,
}

/// A warning or a refusal.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct Remark {
    /// Its kind.
    code: Code,
    /// What is wrong, in words.
    message: String,
    /// Whether a change with `--yes` needs `--accept` with this code.
    needs_consent: bool,
    /// What to do: the name of a flag, such as `live` or `only-back`, or else `create`, `command` or
    /// `manual`. A note has `none`.
    remedy: &'static str,
    /// The value of that flag, the command, or the advice in words; null if there is none.
    remedy_value: Option<String>,
}

impl From<&crate::Remark> for Remark {
    fn from(remark: &crate::Remark) -> Self {
        Self {
            code: remark.code,
            message: remark.message.clone(),
            needs_consent: remark.needs_consent(),
            remedy: remark.remedy.kind(),
            remedy_value: remark.remedy.value().map(str::to_owned),
        }
    }
}

impl ClusterName {
    /// Names the Kafka cluster that a session is connected to.
    pub(crate) fn for_kafka(session: &Session, cluster: &Cluster, id: Option<&str>) -> Self {
        let brokers: Vec<String> = cluster.bootstrap().iter().map(ToString::to_string).collect();
        Self { address: brokers.join(","), id: id.map(str::to_owned), profile: session.profile_in_use() }
    }

    /// Names the servers of these addresses, each once.
    pub(crate) fn for_addresses<'a>(
        addresses: impl Iterator<Item = &'a milepost_positions::Address>,
    ) -> Vec<Self> {
        let servers: std::collections::BTreeSet<String> =
            addresses.map(milepost_positions::Address::server).collect();
        servers.into_iter().map(|address| Self { address, id: None, profile: None }).collect()
    }
}
